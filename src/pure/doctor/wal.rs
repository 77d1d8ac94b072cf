//! Findings about missing WAL and timeline history files.
mod streamed;

use super::{Finding, critical, diagnosed, warning};
use crate::api::backups;
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::facts::Facts;
use crate::cluster::facts::failure::FailureKind;
use crate::cluster::state::Member;
use crate::why::diagnosis::of_error;

/// Returns the finding for a replica that needs a `segment` that `upstream` has removed.
pub fn wal_removed(upstream: &str, segment: &str) -> Finding {
    let text = format!(
        "the member cannot catch up: {upstream} has removed WAL segment {segment}, and no \
         restore_command provides it"
    );
    diagnosed(of_error(FailureKind::WalRemoved, &text))
}

/// Returns the finding for a new replica that receives no WAL for a reason other than its data.
pub fn build_stalled(upstream: &str, reason: &str) -> Finding {
    let text = format!("the new replica is not receiving WAL from {upstream}: {reason}");
    diagnosed(of_error(FailureKind::BuildStalled, &text))
}

/// Returns the finding for history `files` that the archive rejected with `error`.
pub fn history_not_archived(files: &str, error: &str) -> Finding {
    let text = format!(
        "a restore to the latest timeline may miss recent commits, because these history files \
         could not be archived: {files}; the last error was: {error}"
    );
    let remedy = "fix the archive; archiving is retried automatically. If the archive already has \
                  these files, set postgresql.recovery_conf.restore_command to let Surus check";
    warning("history_not_archived", text, remedy)
}

/// Returns the finding for a primary that lacks the history `file` of its own timeline.
pub fn history_missing(file: &str) -> Finding {
    let text = format!(
        "the history file {file} of the primary's timeline is missing from pg_wal, so it cannot be \
         archived, and no backup or replica can be made"
    );
    let remedy = "restore the file from the archive or from pg_wal of another member";
    warning("history_missing", text, remedy)
}

/// Returns the finding for history `files` in `place` that another server wrote.
pub fn foreign_history(files: &str, place: &str) -> Finding {
    let text = format!(
        "{place} contains {files}, which is not part of this cluster's history; a restore to the \
         latest timeline would fail or return another server's data"
    );
    // A site that returns after its loss finds the timeline that is now in production.
    let remedy = "if another site has been promoted, remove nothing until one site follows the \
                  other; if all hosts were restored from snapshots, that timeline has the later \
                  commits (see disaster-recovery.md); otherwise stop the other server from \
                  archiving there, remove its history files and WAL segments from the archive and \
                  from pg_wal, delete its backups, and take a new full backup";
    warning("foreign_history", text, remedy)
}

/// Returns the finding for an archived `segment` with another cluster's `system_identifier`.
pub fn foreign_wal(segment: &str, system_identifier: &str) -> Finding {
    let text = format!(
        "the WAL archive contains segment {segment} of another cluster, with the system identifier \
         {system_identifier}; standbys do not use that WAL, and a restore cannot pass it"
    );
    let remedy = "point archive_command and restore_command to an archive of this cluster only, or \
                  move the other cluster's files away; then take a new full backup";
    critical("foreign_wal", text, remedy)
}

/// Reports the streaming archivers that lack the history file of a skipped timeline ID.
pub(super) fn skipped_timeline(snapshot: &Snapshot) -> Vec<Finding> {
    let Some(facts) = snapshot.primary_facts() else { return Vec::new() };
    let reports = snapshot.view.facts.values();
    let backup_at = reports.filter_map(|it| it.facts.archive_progress.as_ref()?.backup_at).max();
    let listed = backups::known(snapshot).and_then(|summary| Some(summary.last()?.wal?.timeline));
    let report = |sql| streamed::findings(&snapshot.view.cluster, sql, (backup_at, listed));
    valid_sql_facts(facts).map(report).unwrap_or_default()
}

/// Reports the segments that `member` must archive. Its `last` report counts even after it has
/// expired, because the gap lasts while the host is down.
pub(super) fn unarchived(member: &Member, last: &Facts) -> Option<Finding> {
    let ((first, count), name) = (last.unarchived_wal.as_ref()?, &member.name);
    let host = member.host_port().map(|it| format!(" on host {}", it.host)).unwrap_or_default();
    let segments = match count {
        1 => format!("WAL segment {first}"),
        _ => format!("{count} WAL segments, beginning with {first}"),
    };
    let text = format!(
        "{name}{host} has not archived {segments}; a restore cannot pass a gap in the archive"
    );
    let remedy = format!(
        "make sure that Surus runs on {name} and that archiving works there (see \"The archive after \
         a failover\" in backup.md); if that host is lost, take a new backup"
    );
    Some(warning("wal_not_archived", text, remedy).of(name))
}
