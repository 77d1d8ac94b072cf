//! Series that replace released ones whose names violate Prometheus's naming conventions.
//!
//! The released series remain, because dashboards and alert rules depend on them.
use super::{Page, Snapshot};

/// Returns the recommended series for a released one, or `None` if its name is conventional.
pub(super) fn of(released: &str) -> Option<&'static str> {
    Some(match released {
        "patroni_xlog_location"
        | "patroni_xlog_received_location"
        | "patroni_xlog_replayed_location" => "surus_wal_position_bytes",
        "surus_lease_epoch" => "surus_lease_grants_total",
        "surus_raft_term" => "surus_raft_terms_total",
        "surus_raft_commit_index" => "surus_raft_committed_entries_total",
        "surus_raft_applied_index" => "surus_raft_applied_entries_total",
        "surus_raft_fsync_max_microseconds" => "surus_raft_fsync_max_seconds",
        "surus_replica_build_bytes_total" => "surus_replica_build_source_bytes",
        _ => return None,
    })
}

pub(super) fn add(page: &mut Page, snapshot: &Snapshot) {
    let raft = &snapshot.view.raft;
    page.counter(
        "surus_lease_grants_total",
        "Number of times the leader lease has been granted in this cluster.",
        snapshot.view.cluster.epoch,
    );
    page.counter("surus_raft_terms_total", "Number of Raft terms so far.", raft.term);
    let help = "Number of Raft log entries that this node knows to be committed.";
    page.counter("surus_raft_committed_entries_total", help, raft.commit);
    let help = "Number of Raft log entries that this node has applied.";
    page.counter("surus_raft_applied_entries_total", help, raft.applied);
    page.gauge(
        "surus_raft_fsync_max_seconds",
        "Duration of the slowest durable write to the Raft log.",
        format!("{}.{:06}", raft.fsync_max_us / 1_000_000, raft.fsync_max_us % 1_000_000),
    );
    let build = snapshot.facts().and_then(|facts| facts.build.as_ref());
    page.gauge(
        "surus_replica_build_source_bytes",
        "Size of the replica build's source, 0 while unknown.",
        build.map_or(0, |build| build.bytes_total),
    );
    wal(page, snapshot);
}

/// Adds the WAL positions and the lag. Unknown values are omitted, because 0 would look healthy.
fn wal(page: &mut Page, snapshot: &Snapshot) {
    let Some(sql) = snapshot.sql() else { return };
    let positions = match sql.in_recovery {
        true => {
            vec![("received", sql.receive_lsn.max(sql.replay_lsn)), ("replayed", sql.replay_lsn)]
        }
        false => vec![("flushed", sql.flush_lsn)],
    };
    page.gauges(
        "surus_wal_position_bytes",
        "WAL position that a primary has flushed, or that a replica has received and replayed.",
        "stage",
        positions.into_iter().map(|(stage, lsn)| (stage, lsn.0.to_string())),
    );
    let leader = snapshot.leader_lsn_received();
    let is_known = sql.streams_on(sql.timeline)
        || snapshot.facts().and_then(|own| snapshot.lag(own, sql.replay_lsn)).is_some();
    if sql.in_recovery && is_known && leader.0 > 0 {
        page.gauge(
            "surus_replay_lag_bytes",
            "WAL that the leader has written and this replica has not replayed; absent if unknown.",
            leader.since(snapshot.shared_position(sql, sql.replay_lsn)),
        );
    }
}
