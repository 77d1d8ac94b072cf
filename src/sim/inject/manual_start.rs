//! Simulates an operator who runs `pg_ctl start` after PostgreSQL exited during a pause.
//!
//! Two cases are deliberately not simulated. One is a former primary that runs concurrently with
//! the leader, because a manually promoted standby already covers a second primary. The other is a
//! leader whose guard died with its host.
use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::host::Host;
use crate::postgres::postmaster;
use surus_pure::flow::node::State;

/// Starts a server in its previous role, on the leader or on a standby. Does nothing if the node is
/// not idle or does not know about the pause.
pub fn start(world: &mut World, at: usize) {
    let Some(leader) = world.holder().filter(|_| !world.ctx.plan.standby) else { return };
    let (host, leads) = (&world.hosts[at], leader == at);
    let lease = world.checks.lease.filter(|_| leads);
    let guarded = (host.guard.epoch(), host.guard.armed_epoch(world.ctx.now));
    let is_awake = !world.network.is_suspended(at);
    if !is_awake || guarded != (lease, lease) || !can_start(host, leads, &world.ctx) {
        return;
    }
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let upstream = (!leads).then_some(leader);
    let Some(generation) = host.postgres.start(!leads, upstream) else { return };
    host.postgres.server.iter_mut().for_each(|server| server.unmanaged = true);
    ctx.log(at, "the operator starts PostgreSQL manually");
    postmaster::ready(world, at, generation);
}

/// Returns true if the host has a complete copy of this cluster in the requested role and its node
/// is not acting on it.
fn can_start(host: &Host, as_primary: bool, ctx: &Context) -> bool {
    let Some(daemon) = &host.daemon else { return false };
    let is_idle = daemon.state() == Some(State::Deciding) && daemon.idle_situation().is_some();
    let is_paused = daemon.core.cluster().pause_is_active();
    let postgres = &host.postgres;
    let copy = postgres.cluster().filter(|_| !postgres.runs() && !postgres.is_unfinished_build());
    let is_complete = copy.is_some_and(|copy| copy.sealed && !copy.unripe && !copy.recovers);
    let has_role = copy.is_some_and(|copy| copy.standby != as_primary);
    let is_free = !host.disk.stuck && ctx.now >= host.port_taken_until;
    let is_ours = host.holds_known_cluster() == Some(true);
    !ctx.healed && is_idle && is_paused && is_complete && has_role && is_free && is_ours
}
