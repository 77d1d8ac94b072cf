//! The liveness and readiness probes for container platforms.
use super::{Query, parameter};
use crate::api::snapshot::Snapshot;
use crate::api::standby_cluster;
use crate::postgres::state::Role;

/// Returns true if the daemon is making progress. Always returns true during a pause, because a
/// container platform would kill PostgreSQL together with a hung daemon.
pub fn liveness(snapshot: &Snapshot) -> bool {
    snapshot.view.cluster.pause_is_active() || is_making_progress(snapshot)
}

/// Returns true if this node's view is recent enough. The check involves neither SQL nor Raft.
pub fn is_making_progress(snapshot: &Snapshot) -> bool {
    let primary = snapshot.facts().is_some_and(|f| f.role == Role::Primary && f.postmaster_alive);
    let grace_ms = snapshot.dynamic.ttl_ms * if primary { 1 } else { 2 };
    let next_loop = snapshot.view.now.saturating_add(snapshot.dynamic.loop_wait_ms);
    next_loop.saturating_add(grace_ms) > snapshot.now
}

/// Returns true if this node is ready for clients. A replica is ready if it is streaming and its
/// lag is within the limit. A leader is always ready, unless it is a standby leader whose remote is
/// a foreign cluster or has another history. Its data then becomes stale.
pub fn readiness(snapshot: &Snapshot, query: &Query) -> bool {
    if snapshot.lease() {
        let has_diverged = snapshot.in_standby_cluster() && snapshot.is_draining();
        return !standby_cluster::follows_foreign_cluster(snapshot) && !has_diverged;
    }
    let Some(sql) =
        snapshot.sql().filter(|_| !snapshot.is_draining() && !snapshot.has_unusable_indexes())
    else {
        return false;
    };
    let streaming = sql.replication_state.as_deref() == Some("streaming");
    let leader = snapshot.leader_lsn_received();
    if snapshot.state_text() != "running" || !streaming || leader.0 == 0 {
        return false;
    }
    let limit = super::query::lag(query);
    let limit = limit.unwrap_or(snapshot.dynamic.maximum_lag_on_failover as i64);
    let written = parameter(query, "mode") == Some("write");
    let position = if written { sql.receive_lsn.max(sql.replay_lsn) } else { sql.replay_lsn };
    let position = snapshot.shared_position(sql, position);
    i128::from(leader.0) - i128::from(position.0) <= i128::from(limit)
}
