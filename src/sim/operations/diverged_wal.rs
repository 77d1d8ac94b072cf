//! Simulates the save of diverged WAL before a rewind or a removal.
use super::rewind::conflicting_history;
use crate::check::safety::last_copy::diverged_wal::{Save, replacement};
use crate::engine::world::World;
use crate::model::remote_site::REMOTE;
use crate::postgres::data_directory::Cluster;
use crate::postgres::replication::{copy_of, responding_source};
use crate::postgres::wal::length_at;
use surus_pure::cluster::diverged_wal::Replaced;
use surus_pure::node::running_flows::Flows;

/// Applies the daemon's rule to the data of node `at`, and checks the result. Every record counts
/// as a commit and as a segment. No simulated step reads a save, so it is not stored.
pub(super) fn save(world: &mut World, at: usize, source: &Cluster, collides: bool) {
    let host = &world.hosts[at];
    let Some((ours, daemon)) = host.postgres.cluster().zip(host.daemon.as_ref()) else { return };
    let (cluster, history) = (daemon.core.cluster(), ours.wal.history());
    let own = Replaced { member: &host.name, timeline: ours.wal.timeline(), history: &history };
    let save = own.diverged_wal(cluster, &source.lineage(), collides).map(|wal| {
        let first = wal.fork.map_or(0, |fork| length_at(fork.at));
        let commits = ours.wal.len().saturating_sub(first) as u64;
        Save { first, is_permanent: wal.may_be_acknowledged(cluster, Some(commits)) }
    });
    let finding = replacement(world, at, &source.wal, save);
    world.checks.record("P4", finding);
}

/// Like [`save`], for the source of the running rejoin. Returns false if that does not respond.
pub(super) fn save_before_removal(world: &mut World, at: usize) -> bool {
    let mut flows = Flows::default();
    let running = world.hosts[at].daemon.iter().flat_map(|daemon| &daemon.flows);
    running.for_each(|flow| flows.update(flow.frame.machine()));
    let Some(source) = flows.rejoin_source() else { return true };
    let remote = world.remote.is_source(source).then_some(REMOTE);
    let Some(from) = responding_source(world, at, source).or(remote) else { return false };
    let Some(theirs) = copy_of(world, from) else { return false };
    let collides = conflicting_history(world, at, from, &theirs.lineage(), true).is_some();
    save(world, at, &theirs, collides);
    true
}
