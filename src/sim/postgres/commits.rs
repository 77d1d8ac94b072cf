//! Simulates commits, from a client's transaction to its acknowledgment.
//!
//! A commit waits for the primary's local WAL flush. It also waits for synchronous standbys once
//! the checkpointer has read a nonempty synchronous_standby_names.
use super::{Sender, Server};
use crate::check::safety::durability::{self, first_commit};
use crate::check::safety::{leader_completeness, strict_sync};
use crate::engine::event::{Event, HostEvent};
use crate::engine::world::{World, newest};
use crate::model::client::Commit;
use crate::model::host::Host;
use surus_pure::postgres::guc::sync_standby_names;

/// The retry interval for a flush on a stuck disk, in ms.
const STUCK_MS: u64 = 50;

/// Sends a transaction to every primary that accepts writes, and schedules the next client write.
pub fn write(world: &mut World) {
    let wait = world.ctx.rng.between(5, world.ctx.plan.write_ms_max);
    world.ctx.after(wait, Event::Client);
    if world.checks.identity.is_none() {
        return;
    }
    for at in 0..world.hosts.len() {
        let host = &world.hosts[at];
        let writes = host.postgres.accepts_writes() && !world.network.is_suspended(at);
        if !writes || !world.is_of_this_cluster(host) {
            continue;
        }
        let id = world.ctx.next_serial();
        world.client.writes += 1;
        let postgres = &mut world.hosts[at].postgres;
        let Some(cluster) = postgres.cluster_mut() else { continue };
        cluster.wal.push(cluster.wal.timeline(), id);
        let index = cluster.wal.len() - 1;
        postgres.server.iter_mut().for_each(|server| server.waiting.push_back((index, id)));
        flush_soon(world, at);
    }
}

/// Requests the WAL flush for a commit. Later commits share a pending flush.
fn flush_soon(world: &mut World, at: usize) {
    let is_stuck = world.hosts[at].data_is_stuck(&world.ctx);
    let (postgres, ctx) = (&mut world.hosts[at].postgres, &mut world.ctx);
    if ctx.plan.wal_flush_ms_max == 0 && !is_stuck {
        postgres.flush_all();
        return release(world, at);
    }
    let wait = ctx.rng.between(0, ctx.plan.wal_flush_ms_max);
    let Some(server) = &mut postgres.server else { return };
    if !std::mem::replace(&mut server.flush_is_due, true) {
        ctx.on_host(at, wait, HostEvent::WalFlush { generation: server.generation });
    }
}

/// Flushes the primary's WAL unless its data disk is stuck. The state directory may be elsewhere.
pub fn flush(world: &mut World, at: usize, generation: u64) {
    let host = &mut world.hosts[at];
    if !host.postgres.is_generation(generation) {
        return;
    }
    if host.data_is_stuck(&world.ctx) {
        return world.ctx.on_host(at, STUCK_MS, HostEvent::WalFlush { generation });
    }
    host.postgres.server.iter_mut().for_each(|server| server.flush_is_due = false);
    host.postgres.flush_all();
    release(world, at);
}

/// Records on the primary how many records a standby has flushed.
pub fn standby_flushed(
    world: &mut World,
    at: usize,
    generation: u64,
    (from, flushed): (usize, usize),
) {
    let seen_at = world.ctx.now;
    let server = world.hosts[at].postgres.server.as_mut();
    let Some(server) = server.filter(|server| server.generation == generation) else { return };
    server.senders.insert(from, Sender { flushed, seen_at });
    release(world, at);
}

/// Applies the synchronous_standby_names that the checkpointer has just read, which determines
/// whether commits wait for standbys.
pub fn apply_sync_names(world: &mut World, at: usize, generation: u64) {
    let postgres = &mut world.hosts[at].postgres;
    if !postgres.is_generation(generation) {
        return;
    }
    let cluster = postgres.cluster();
    let waits = cluster.is_some_and(|cluster| !cluster.synchronous_standby_names.is_empty());
    postgres.server.iter_mut().for_each(|server| server.waits = waits);
    release(world, at);
}

/// Acknowledges every commit that no longer has to wait.
pub fn release(world: &mut World, at: usize) {
    let host = &world.hosts[at];
    let is_local = world.ctx.plan.environment.local_commits;
    let may_end = is_local || host.postgres.server.as_ref().is_some_and(may_release_commit);
    if !may_end || !host.postgres.accepts_writes() {
        return;
    }
    let (own, theirs) = (host.postgres.flushed(), flushed_by_standbys(&world.hosts, host));
    let theirs = theirs.filter(|_| !is_local);
    let flushed = theirs.map_or(own, |theirs| theirs.min(own));
    let epoch = host.guard.epoch();
    // Once the Raft log lists this leader's synchronous standbys, no commit may be lost.
    let protected =
        !is_local && epoch.is_some_and(|of| world.checks.synchronous_epochs.contains(&of));
    let (now, epoch) = (world.ctx.now, epoch.unwrap_or(0));
    // Just after a suspended host resumes, P2 depends on synchronous standbys. A leader that waits
    // for none, while another member holds the lease, acknowledges commits that are lost. So does
    // one whose successor the operator has named, because that need not be a synchronous standby.
    let wakes = now < host.guard.waking_until;
    let deposed = || newest(&world.hosts).is_some_and(|core| core.cluster().epoch > epoch);
    let is_overridden = || world.checks.failovers.iter().any(|(after, _)| *after >= epoch);
    let excused = wakes && (!protected || (theirs.is_none() || is_overridden()) && deposed());
    let is_tracked = !excused && !host.postgres.is_manually_promoted();
    let mut acknowledged = false;
    let Some(server) = &mut world.hosts[at].postgres.server else { return };
    while let Some((index, id)) = server.waiting.front().copied().filter(|w| w.0 < flushed) {
        server.waiting.pop_front();
        acknowledged = true;
        if is_tracked {
            world.client.commits.push(Commit { id, index, at: now, node: at, epoch, protected });
        }
    }
    server.has_acknowledged |= acknowledged;
    if acknowledged && protected {
        let finding = durability::acknowledged(world, at);
        world.checks.record("P2", finding);
        let finding = theirs.and_then(|_| leader_completeness::acknowledged(world, at));
        world.checks.record("P2", finding);
    }
    if acknowledged && theirs.is_none() && is_tracked && !is_local {
        let finding = first_commit::acknowledged_alone(world, at);
        world.checks.record("P2", finding);
    }
    if acknowledged {
        strict_sync::acknowledged(world, at, theirs.is_some());
    }
}

/// Returns false if no commit is waiting, or if no standby has the first waiting commit.
fn may_release_commit(server: &Server) -> bool {
    let has_it = |index: usize| server.senders.values().any(|sender| sender.flushed > index);
    server.waiting.front().is_some_and(|(index, _)| !server.waits || has_it(*index))
}

/// Returns the number of records that enough synchronous standbys have flushed, or `None` if
/// commits do not wait for standbys.
fn flushed_by_standbys(hosts: &[Host], primary: &Host) -> Option<usize> {
    let server = primary.postgres.server.as_ref().filter(|server| server.waits)?;
    let named = sync_standby_names::read(&primary.postgres.cluster()?.synchronous_standby_names);
    // The setting is now empty, but the checkpointer has not read it yet.
    let Some((number, names)) = named else { return Some(0) };
    let of = |name: &String| {
        let sender = server.senders.iter().find(|(other, _)| hosts[**other].name == *name);
        sender.map(|(_, sender)| sender.flushed)
    };
    // Surus makes PostgreSQL wait either for all listed standbys or for any `number` of them.
    let mut flushed: Vec<usize> = names.iter().filter_map(of).collect();
    flushed.sort_by_key(|flushed| std::cmp::Reverse(*flushed));
    Some(flushed.get(number - 1).copied().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::Postgres;
    use crate::postgres::data_directory::{Cluster, Data};
    use crate::postgres::wal::Wal;
    use crate::testing::quiet_cluster;

    /// The first waiting commit is the third record.
    #[test]
    fn waiting_commit_is_examined_only_if_it_may_complete() {
        let may_end = |waits: bool, flushed: usize| {
            let mut postgres = Postgres::new();
            postgres.data = Data::Present(Cluster::complete(7, Wal::default(), false));
            postgres.start(false, None);
            let server = postgres.server.as_mut().expect("the server was started");
            assert!(!may_release_commit(server), "no commit is waiting");
            server.waits = waits;
            server.waiting.extend([(2, 70), (3, 71)]);
            server.senders.insert(1, Sender { flushed, seen_at: 0 });
            may_release_commit(server)
        };
        assert!(may_end(false, 0), "the commit does not wait for standbys");
        assert_eq!([may_end(true, 2), may_end(true, 3)], [false, true]);
    }

    /// A stuck Raft log disk must not block clients unless it also holds the data. A stuck data
    /// disk must block commits even if flushes take no time.
    #[test]
    fn commits_wait_only_for_data_disk() {
        let (mut world, leader) = quiet_cluster();
        world.hosts[leader].disk.stuck = true;
        for (one_disk, flush_ms_max) in [(false, 0), (true, 0), (false, 5), (true, 5)] {
            let plan = &mut world.ctx.plan;
            (plan.one_disk, plan.wal_flush_ms_max) = (one_disk, flush_ms_max);
            let (before, until) = (world.client.commits.len(), world.ctx.now + 500);
            while world.ctx.now < until {
                world.step().expect("every promise holds");
            }
            let has_progressed = world.client.commits.len() > before;
            assert_eq!(has_progressed, !one_disk, "{flush_ms_max} ms");
        }
    }
}
