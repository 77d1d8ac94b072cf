//! Checks P2 for a new primary: its first commits wait for a replica that is ready to stream.
//!
//! The model decides which replica is ready. It must have been ready without interruption, from
//! before the primary chose its first standbys until the commit.
use crate::check::active_faults::is_impaired;
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::{DataDirectory, Facts, Phase};
use surus_pure::cluster::failover::eligibility::may_lead;
use surus_pure::cluster::sync::STRICT_PLACEHOLDER;
use surus_pure::config::{CrossSite, SynchronousMode};

/// The time for which a new primary must wait for a ready replica.
const WAIT_MS_MIN: Millis = 1_000;

/// Records the current state. Must be called periodically.
pub(crate) fn watch(world: &mut World) {
    let (now, before) = (world.ctx.now, std::mem::take(&mut world.checks.readiness.ready_since));
    for at in 0..world.hosts.len() {
        let replicas = ready_replicas(world, &world.hosts[at]);
        let readiness = &mut world.checks.readiness;
        let since = |replica| ((at, replica), before.get(&(at, replica)).copied().unwrap_or(now));
        readiness.ready_since.extend(replicas.into_iter().map(since));
        if !world.hosts[at].postgres.is_writable() {
            readiness.unwritable_at.insert(at, now);
        }
    }
}

/// Checks a commit that the node `at` has just acknowledged without a standby.
pub(crate) fn acknowledged_alone(world: &World, at: usize) -> Option<String> {
    let (host, readiness) = (&world.hosts[at], &world.checks.readiness);
    let named_at = host.postgres.server.as_ref()?.named_at?;
    let own = host.postgres.cluster()?;
    let is_new = world.ctx.now < readiness.unwritable_at.get(&at)? + WAIT_MS_MIN;
    // PostgreSQL acknowledges commits until its checkpointer has read the setting.
    if !is_new || own.synchronous_standby_names == STRICT_PLACEHOLDER {
        return None;
    }
    let replica = ready_replicas(world, host).into_iter().find(|replica| {
        let since = readiness.ready_since.get(&(at, *replica));
        since.is_some_and(|since| *since < named_at)
    })?;
    let (name, replica) = (&host.name, &world.hosts[replica].name);
    Some(format!("{name} acknowledges its first commits alone although {replica} can stream"))
}

/// Returns the nodes of the promotable standbys that `host` hears in a synchronous mode, and that
/// need no rewind to follow it.
fn ready_replicas(world: &World, host: &Host) -> Vec<usize> {
    let Some(core) = host.daemon.as_ref().map(|daemon| &daemon.core) else { return Vec::new() };
    let (cluster, dynamic, now) = (core.cluster(), core.dynamic(), world.ctx.now);
    let is_restricted =
        matches!(dynamic.synchronous_cross_site, CrossSite::LocalOnly | CrossSite::RemoteOnly);
    if dynamic.synchronous_mode == SynchronousMode::Off
        || is_restricted
        || cluster.cutover().is_some()
        || !cluster.removing.is_empty()
        || host.query_fails
        || !world.network.streams(now)
    {
        return Vec::new();
    }
    let ready = |report: &Facts| {
        let replica = world.hosts.iter().find(|it| it.raft_id == report.raft_id)?;
        let tags = &report.tags;
        let is_tagged = tags.nosync() || tags.nostream() || tags.replicatefrom().is_some();
        let is_ready = report.sql.as_ref().is_some_and(|sql| sql.in_recovery)
            && may_lead(cluster.members.get(&report.raft_id)?, Some(report)).is_ok()
            && !cluster.sorts_differently(report)
            // The set can name only a complete copy that has an ID.
            && matches!(report.data, DataDirectory::Present { .. })
            && report.copy != 0
            && report.contradictions.is_empty()
            && report.derived.has_quorum()
            && report.phase != Phase::Building
            && !is_tagged
            && replica.postgres.cluster()?.wal.is_prefix_of(&host.postgres.cluster()?.wal)
            && replica.postgres.responds()
            && world.is_of_this_cluster(replica)
            && !is_impaired(replica, now);
        is_ready.then_some(replica.at)
    };
    core.reports(host.local(&world.ctx))
        .running(core.disconnected())
        .into_iter()
        .filter_map(ready)
        .collect()
}
