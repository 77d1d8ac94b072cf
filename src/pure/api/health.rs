//! Computes the status code of each health check path.
//!
//! Load balancers poll these paths. One result deliberately differs from Patroni: a node whose
//! PostgreSQL is not running as a primary never returns 200 on a write path, even with a lease.
pub mod probe;
pub mod query;
pub mod tag_filter;

use super::snapshot::{Snapshot, SyncDuty};
use crate::postgres::state::{PgState, Role};

/// The query parameters, in the order in which they were sent.
pub type Query = [(String, String)];

/// Returns 200 or 503 for a health check path. Unknown paths return 503.
pub fn code(snapshot: &Snapshot, path: &str, query: &Query) -> u16 {
    // Joining a base URL and a path can produce two slashes. Patroni treats them as one.
    let slashes = path.len() - path.trim_start_matches('/').len();
    let path = &path[slashes.saturating_sub(1)..];
    let (healthy, reads_tags) = condition(snapshot, path, query);
    let is_locked_out = snapshot.facts().is_some_and(|facts| facts.hangs() && !facts.serves());
    // While the leader keeps its lease, no other member passes its checks. A failed check would only
    // make a load balancer close sessions that continue when the stall ends.
    let is_irreplaceable = snapshot.lease() && !path.contains("health");
    let healthy = healthy && (is_irreplaceable || !is_locked_out);
    let healthy = healthy && (!reads_tags || tags_match(snapshot, query));
    if healthy { 200 } else { 503 }
}

/// Returns whether the check passes, and whether tag filters apply. Patroni searches the path for
/// these substrings in this order, and matches exact names last.
fn condition(snapshot: &Snapshot, path: &str, query: &Query) -> (bool, bool) {
    let has = |word: &str| path.contains(word);
    if has("standby_leader") || has("standby-leader") {
        return (is_standby_leader(snapshot), false);
    }
    if has("leader") {
        return (snapshot.lease(), false);
    }
    if path == "/" || has("master") || has("primary") || has("read-write") {
        return (is_primary(snapshot), false);
    }
    let healthy = if has("replica") {
        is_replica(snapshot, query)
    } else if has("read-only") && !has("sync") && !has("quorum") {
        reads_as_leader(snapshot) || is_replica(snapshot, query)
    } else if has("health") {
        snapshot.state_text() == "running"
    } else {
        exact(snapshot, path, query)
    };
    (healthy, true)
}

/// Evaluates the health check paths that are matched as a whole, such as `/sync` and `/quorum`.
/// They fail unless the view of the cluster is fresh.
fn exact(snapshot: &Snapshot, path: &str, query: &Query) -> bool {
    let duty = snapshot.own_sync_duty();
    let with = |wanted: Option<SyncDuty>| duty == wanted && is_replica(snapshot, query);
    match path {
        _ if !snapshot.fresh() => false,
        "/sync" | "/synchronous" => with(Some(SyncDuty::Sync)),
        "/quorum" => with(Some(SyncDuty::Quorum)),
        "/async" | "/asynchronous" => with(None),
        "/read-only-sync" | "/read-only-synchronous" => {
            reads_as_leader(snapshot) || with(Some(SyncDuty::Sync))
        }
        "/read-only-quorum" => reads_as_leader(snapshot) || with(Some(SyncDuty::Quorum)),
        _ => false,
    }
}

fn is_primary(snapshot: &Snapshot) -> bool {
    snapshot.is_writable() && !snapshot.in_standby_cluster()
}

fn is_standby_leader(snapshot: &Snapshot) -> bool {
    let role = matches!(snapshot.role(), Role::Replica | Role::StandbyLeader);
    let is_stopping = snapshot.state() == PgState::Stopping;
    snapshot.lease() && snapshot.in_standby_cluster() && role && !is_stopping
}

fn reads_as_leader(snapshot: &Snapshot) -> bool {
    (is_primary(snapshot) || is_standby_leader(snapshot)) && !snapshot.has_unusable_indexes()
}

fn is_replica(snapshot: &Snapshot, query: &Query) -> bool {
    let leads_standby_cluster = snapshot.lease() && snapshot.in_standby_cluster();
    snapshot.state_text() == "running"
        && snapshot.role() == Role::Replica
        && !leads_standby_cluster
        && !snapshot.facts().is_some_and(|facts| facts.tags.noloadbalance())
        && !snapshot.is_draining()
        && !snapshot.has_unusable_indexes()
        && !is_lagging(snapshot, query)
        && replication_state_matches(snapshot, query)
}

/// Returns the first non-empty value of a parameter. As in Patroni, empty values are ignored.
pub fn parameter<'a>(query: &'a Query, name: &str) -> Option<&'a str> {
    let mut values = query.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_str());
    values.find(|value| !value.is_empty())
}

fn is_lagging(snapshot: &Snapshot, query: &Query) -> bool {
    let Some(lag_bytes_max) = query::lag(query) else {
        return false;
    };
    let replayed = snapshot.sql().map_or(0, |sql| snapshot.shared_position(sql, sql.replay_lsn).0);
    i128::from(snapshot.leader_lsn_received().0) > i128::from(replayed) + i128::from(lag_bytes_max)
}

fn replication_state_matches(snapshot: &Snapshot, query: &Query) -> bool {
    let Some(wanted) = parameter(query, "replication_state") else {
        return true;
    };
    snapshot.sql().and_then(|sql| sql.replication_state.as_deref()) == Some(wanted)
}

fn tags_match(snapshot: &Snapshot, query: &Query) -> bool {
    let tags = snapshot.tags();
    query
        .iter()
        .filter(|(_, wanted)| !wanted.is_empty())
        .filter_map(|(key, wanted)| key.strip_prefix("tag_").map(|tag| (tag, wanted)))
        .all(|(tag, wanted)| tag_filter::matches(tags.get(tag), wanted))
}
