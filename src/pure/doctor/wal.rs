//! Findings about missing WAL and timeline history files. Only the affected node can detect them.
use super::{Finding, diagnosed, warning};
use crate::cluster::facts::failure::FailureKind;
use crate::config::Config;
use crate::patroni::why::diagnosis::of_error;

/// Returns the finding for a replica that needs a `segment` that `upstream` has removed.
pub fn wal_removed(_config: &Config, upstream: &str, segment: &str) -> Finding {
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

/// Returns the finding for history `files` in `place` that another server wrote.
pub fn foreign_history(files: &str, place: &str) -> Finding {
    let text = format!(
        "{place} contains {files}, which is not part of this cluster's history; a restore to the \
         latest timeline would fail or return another server's data"
    );
    // A site that returns after its loss finds the timeline that is now in production.
    let remedy = "if another site has been promoted, remove nothing until one site follows the \
                  other; otherwise stop the other server from archiving there, remove its history \
                  files and WAL segments from the archive and from pg_wal, delete its backups, and \
                  take a new full backup";
    warning("foreign_history", text, remedy)
}
