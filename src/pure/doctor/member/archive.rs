//! Compares the members' reports with the record of the archived WAL.
use crate::api::snapshot::Snapshot;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::doctor::{Finding, warning};

/// Reports the inherited segments that neither the archive nor this primary has.
pub(super) fn gap(facts: &Facts, sql: &SqlFacts) -> Option<Finding> {
    let report = facts.archive_progress.as_ref()?.primary.filter(|it| sql.writes_on(it.timeline));
    let backlog = report?.backlog?;
    let (first, count) = backlog.gap?;
    let first = first.name(backlog.segment_bytes);
    let text = format!(
        "the archive has a gap from WAL segment {first} on ({count} in total): an earlier \
         primary has not archived that WAL, and this primary does not have it; a restore of an \
         earlier backup cannot pass the gap"
    );
    let remedy = "take a new backup, or start Surus on the earlier primary (see \"The archive \
                  after a failover\" in backup.md)";
    Some(warning("archive_gap", text, remedy))
}

/// Returns true if the archive has the segments that a member has last reported as unarchived.
pub(super) fn has_reported_segments(snapshot: &Snapshot, last: &Facts) -> bool {
    let Some((first, count)) = &last.unarchived_wal else { return false };
    let mut records =
        snapshot.view.facts.values().filter_map(|it| it.facts.archive_progress.as_ref());
    records.any(|progress| progress.has_all(first, *count as u64))
}
