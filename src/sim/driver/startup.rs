//! Starts a daemon, which reads its disk and finds an earlier incarnation's server and guard.
use super::{monitor, pooler};
use crate::driver::supervision;
use crate::engine::event::DaemonEvent;
use crate::engine::world::World;
use crate::model::daemon::Daemon;
use crate::model::host::Host;
use crate::model::network::addr_of;
use surus_pure::cluster::Millis;
use surus_pure::cluster::failover::bounds::saver::Saver;
use surus_pure::consensus::Consensus;
use surus_pure::consensus::io::Options;

/// The possible delays in ms until a daemon finds the guard of an earlier incarnation.
const FINDS_GUARD_MS: [Millis; 4] = [5, 20, 150, 1_000];

/// Returns `raft.partner_addrs` of a node. The operator gives a new node the current addresses, but
/// does not update the file of a member when another member moves.
fn partners(hosts: &[Host], at: usize) -> Vec<String> {
    let is_new = hosts[at].disk.log.last() == 0;
    let addr = |host: &Host| if is_new { host.member.raft_addr.clone() } else { addr_of(host.at) };
    hosts.iter().filter(|host| host.at != at).map(addr).collect()
}

/// Starts a node's daemon, unless it is already running, has no power or must stay down.
pub fn start_daemon(world: &mut World, at: usize) {
    let partners = partners(&world.hosts, at);
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    if host.daemon.is_some() || !host.powered || host.is_away {
        return;
    }
    if host.forked_id == Some(host.raft_id) {
        host.has_halted = true;
        return;
    }
    ctx.next_incarnation(at);
    let finds_guard_in = FINDS_GUARD_MS[ctx.incarnation(at) as usize % FINDS_GUARD_MS.len()];
    host.guard.found_at = ctx.now + finds_guard_in;
    host.frozen = false;
    host.stalled.clear();
    host.polls.is_polling = false;
    host.polls.wanted.clear();
    let mut core = Consensus::new(Options {
        id: host.raft_id,
        member: host.member.clone(),
        partners,
        voters_max: ctx.plan.voters_max,
        ttl_ms: ctx.plan.ttl_ms,
        seed: ctx.plan.seed.wrapping_mul(31).wrapping_add((at as u64) << 8),
        founding_record: host.disk.founding_record.clone(),
        log: host.disk.read_log(),
        now: host.local(ctx),
    });
    let saved = &host.disk.bounds_file.durable.saved;
    core.restore_bounds(saved.clone());
    host.daemon = Some(Daemon { saver: Saver::new(saved.clone()), ..Daemon::new(core) });
    supervision::resume(host);
    ctx.log(at, "the daemon starts");
    pooler::start(host, ctx);
    world.network.reset_connections(at, ctx);
    ctx.for_daemon(at, 0, DaemonEvent::Tick);
    monitor::poll(world, at, 0);
    world.ctx.for_daemon(at, 200, DaemonEvent::Observe);
    world.ctx.for_daemon(at, 10, DaemonEvent::LoopWait);
    world.ctx.for_daemon(at, finds_guard_in, DaemonEvent::GuardFound);
    if !world.hosts[at].member.witness {
        world.flows(at).begin();
    }
}
