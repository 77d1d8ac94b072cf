//! Injects faults into entire hosts: suspension, loss of state or data, replacement and late start.
//!
//! Surus survives the loss of one disk at a time. Faults that it does not promise to survive are
//! not injected, so each function first checks whether the cluster can tolerate the loss now.
use crate::driver::consensus::propose;
use crate::engine::event::{Event, HostEvent};
use crate::engine::world::{World, newest};
use crate::fault::Fault;
use crate::model::disk::Disk;
use crate::model::host::{Host, key_of};
use crate::model::network::addr_of;
use crate::postgres::data_directory::Data;
use crate::postgres::foreign_data;
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::command::Command;
use surus_pure::consensus::raft::group::Group;
use surus_pure::flow::node::{Node as NodeFlow, State};
use surus_pure::machine::Flow;

/// The time from the loss of a host to the removal of its member, in ms.
const REMOVED_AFTER_MS: Millis = 3000;
/// The difference between the Raft IDs of a node's successive state directories.
const RAFT_ID_STEP: u64 = 1000;
/// The idle states of a node. Its data is replaced only in one of these states.
const IDLE_STATES: [State; 5] = [
    State::Following,
    State::Leading,
    State::StandingBy,
    State::WaitingToRetry,
    State::DivergenceUnknown,
];

/// Suspends a host. It runs nothing and receives nothing, but CLOCK_BOOTTIME keeps advancing.
pub fn suspend(world: &mut World, at: usize, ms: Millis) {
    if !world.hosts[at].powered || world.network.is_suspended(at) {
        return;
    }
    world.network.suspend(at);
    world.ctx.after(ms, Event::Fault(Box::new(Fault::Wake { node: at })));
}

/// Removes the state directory, so that the daemon restarts with an unknown identity. Returns false
/// if the cluster cannot tolerate the loss now.
pub fn wipe_state(world: &mut World, at: usize, ms: Millis) -> bool {
    let was_removed = is_removed(world, at) && is_awake(world, at) && others_have_state(world, at);
    if !was_removed && !may_lose_state(world, at) {
        return false;
    }
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    host.kill_daemon("the state directory was lost", &mut world.network, ctx);
    let recorded = host.disk.recorded.take();
    host.disk = Disk { recorded, stuck: host.disk.stuck, ..Disk::new() };
    host.raft_id += RAFT_ID_STEP;
    host.member.key = Some(key_of(host.raft_id));
    // No member knows the new identity, so it must listen at the address its peers have configured.
    host.member.raft_addr = addr_of(at);
    host.guard.process.iter_mut().for_each(|guard| guard.stray = true);
    ctx.on_host(at, ms, HostEvent::StartDaemon);
    true
}

/// Returns true if every other node knows the cluster. Two nodes without state can otherwise form a
/// second one, because the simulator runs with `raft.require_all_partners: false`.
fn others_have_state(world: &World, at: usize) -> bool {
    let has_state = |host: &Host| host.disk.founding_record.cluster_id.is_some();
    world.hosts.iter().all(|host| host.at == at || has_state(host))
}

/// Returns true if the node's member was removed. It can never rejoin with its old state.
pub fn is_removed(world: &World, at: usize) -> bool {
    let id = world.hosts[at].raft_id;
    newest(&world.hosts).is_some_and(|core| core.cluster().removed.contains(&id))
}

fn is_awake(world: &World, at: usize) -> bool {
    world.hosts[at].powered && !world.network.is_suspended(at)
}

/// Returns true if the cluster can tolerate the loss of this node's state directory, including its
/// vote and its cluster formation record. That is tolerated for one node at a time, once all nodes
/// have joined. Losing more than one node, or one of only two voters, requires `surus recover`. A
/// node that has moved could not be found again without its state.
pub fn may_lose_state(world: &World, at: usize) -> bool {
    let Some(core) = newest(&world.hosts) else { return false };
    let Some(group) = core.group() else { return false };
    let members = &core.cluster().members;
    let all = world.hosts.iter().all(|host| members.contains_key(&host.raft_id));
    let steady = all && members.len() == world.hosts.len() && !group.has_pending_conf();
    let is_in_place = is_awake(world, at) && world.hosts[at].member.raft_addr == addr_of(at);
    // A vote that is being given up will not be available to the remaining members.
    let stays = |host: &Host| {
        let stops = host.daemon.as_ref().is_some_and(|daemon| daemon.requests.stop);
        !host.is_away && !stops && !host.member.tags.novote()
    };
    let steady = steady && is_in_place && world.hosts.iter().all(stays);
    // A member counts a new voter only after it has applied that entry.
    let groups = world.hosts.iter().filter_map(|host| host.daemon.as_ref()?.core.group());
    let has_votes = groups.chain([group]).all(|group| has_enough_votes(&world.hosts, group, at));
    world.checks.identity.is_some() && steady && has_votes
}

fn has_enough_votes(hosts: &[Host], group: &Group, at: usize) -> bool {
    let voters = group.voters();
    let known = voters.iter().all(|voter| hosts.iter().any(|host| host.raft_id == *voter));
    known && (voters.len() > 2 || !voters.contains(&hosts[at].raft_id))
}

/// Returns true if another member has a stable copy and no disk was lost before.
fn may_lose_data(world: &World, at: usize) -> bool {
    let keeps = |host: &Host| {
        let wanted = host.daemon.as_ref().is_some_and(|daemon| !daemon.requests.reinitialize);
        let stays = matches!(host.state(), Some(State::Following | State::Leading));
        let postgres = &host.postgres;
        let is_usable = postgres.responds()
            && !postgres.is_unfinished_build()
            && !postgres.is_manually_promoted();
        host.at != at && wanted && stays && is_usable
    };
    world.checks.disks_lost == 0 && world.hosts.iter().any(keeps)
}

/// Replaces the host with one that has no state or data. Data that only the old host had is lost.
pub fn replace(world: &mut World, at: usize, ms: Millis) {
    if may_lose_data(world, at) && wipe_state(world, at, ms) {
        lose_all_data(world, at);
        let guard = &mut world.hosts[at].guard;
        (guard.process, guard.watchdog) = (None, None);
    }
}

/// Loses a host and lets the operator remove its member. A new host replaces it after `ms`.
pub fn remove_member(world: &mut World, at: usize, ms: Millis) {
    let (id, before) = (world.hosts[at].raft_id, world.checks.disks_lost);
    replace(world, at, ms);
    if world.checks.disks_lost == before {
        return;
    }
    let awake = |host: &&Host| host.at != at && host.daemon.is_some() && !host.frozen;
    let Some(by) = world.hosts.iter().find(awake).map(|host| host.at) else { return };
    world.ctx.log(by, &format!("the operator removes {}", world.hosts[at].name));
    world.ctx.after(REMOVED_AFTER_MS, Event::Fault(Box::new(Fault::OrderRemoval { by, id })));
}

/// Requests a member's removal until it succeeds, because the request fails without an arbiter.
pub fn order_removal(world: &mut World, by: usize, id: u64) {
    let daemon = world.hosts[by].daemon.as_ref();
    if daemon.is_some_and(|daemon| daemon.core.cluster().removed.contains(&id)) {
        return;
    }
    world.ctx.after(REMOVED_AFTER_MS, Event::Fault(Box::new(Fault::OrderRemoval { by, id })));
    propose(world, by, Command::RemoveMember { id, even_if_alive: false });
}

/// Loses the disk that holds the data directory, including all data that no other copy has.
pub fn lose_all_data(world: &mut World, at: usize) {
    world.checks.disks_lost += 1;
    let host = &mut world.hosts[at];
    host.end_postgres(false, &mut world.ctx);
    host.wal_files.lose(&mut world.ctx.archives);
    host.wal_files.forget_written();
    host.postgres.empty();
    host.postgres.aside.clear();
    protect_only_stored(world);
}

/// Terminates the server and moves a complete data directory away for `ms`.
pub fn move_data(world: &mut World, at: usize, ms: Millis) {
    let host = &mut world.hosts[at];
    if host.postgres.cluster().is_none()
        || host.postgres.is_unfinished_build()
        || host.postgres.removed
    {
        return;
    }
    host.end_postgres(false, &mut world.ctx);
    host.postgres.move_aside();
    world.ctx.after(ms, Event::Fault(Box::new(Fault::PutDataBack { node: at })));
}

/// Restores the last moved-aside data, if the data directory is empty and no build is running.
pub fn put_data_back(world: &mut World, at: usize) {
    let postgres = &mut world.hosts[at].postgres;
    let is_free = postgres.data == Data::Empty && !postgres.is_unfinished_build();
    if let Some(cluster) = postgres.aside.pop_if(|_| is_free) {
        (postgres.data, postgres.is_put_back) = (Data::Present(cluster), true);
    }
}

/// Removes the data directory under a running server, which eventually crashes.
pub fn remove_data(world: &mut World, at: usize) {
    let server = world.hosts[at].postgres.server.as_ref();
    let Some(generation) = server.map(|server| server.generation) else { return };
    let exists = world.checks.identity.is_some() && !world.network.is_suspended(at);
    if !exists || !may_lose_data(world, at) {
        return;
    }
    world.checks.disks_lost += 1;
    let postgres = &mut world.hosts[at].postgres;
    postgres.removed = true;
    postgres.aside.clear();
    protect_only_stored(world);
    let dies = world.ctx.rng.between(300, 30_000);
    world.ctx.on_host(at, dies, HostEvent::PgStopped { generation, clean: false });
}

/// Withdraws protection from commits that are no longer on any disk.
pub(super) fn protect_only_stored(world: &mut World) {
    let postgres = world.hosts.iter().map(|host| &host.postgres).filter(|p| !p.removed);
    let copies = postgres.flat_map(|p| p.cluster().into_iter().chain(&p.aside));
    let kept: Vec<_> = copies.map(|cluster| &cluster.wal).collect();
    world.client.protect_only(|commit| kept.iter().any(|wal| commit.is_in(wal)));
}

/// Replaces the data directory with a foreign cluster and optionally starts it. The previous data
/// is lost.
pub fn install_foreign_cluster(world: &mut World, at: usize, runs: bool) {
    let exists = world.checks.identity.is_some() && !world.ctx.plan.standby;
    let is_idle = world.hosts[at].state().is_none_or(|state| IDLE_STATES.contains(&state));
    let is_witness = world.hosts[at].member.witness;
    if !exists
        || !is_idle
        || is_witness
        || !may_lose_data(world, at)
        || world.network.is_suspended(at)
    {
        return;
    }
    lose_all_data(world, at);
    let data = Data::Present(foreign_data::cluster(world.ctx.next_serial()));
    let leads = world.holder() == Some(at);
    let host = &mut world.hosts[at];
    host.postgres.data = data;
    if runs && host.powered && !leads {
        host.postgres.start_unmanaged(None);
    }
}

/// Delays the first start of a host by `ms`.
pub fn start_late(world: &mut World, at: usize, ms: Millis) {
    let host = &mut world.hosts[at];
    let begins = host.daemon.is_none() && !host.is_away;
    if begins && !host.disk.journal.contains_key(NodeFlow::ID) {
        host.is_away = true;
        world.ctx.after(ms, Event::Fault(Box::new(Fault::Start { node: at })));
    }
}
