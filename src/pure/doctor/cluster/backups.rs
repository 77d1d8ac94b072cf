//! Findings about the listing of the backups.
use crate::api::backups;
use crate::api::snapshot::Snapshot;
use crate::cluster::backups::summary::Listed;
use crate::cluster::backups::time_text;
use crate::doctor::{Finding, Severity, warning};

const TAKE_BACKUP: &str = "take a full backup; the leader lists the backups again within a minute";

pub(super) fn unreadable(snapshot: &Snapshot) -> Option<Finding> {
    let text =
        format!("could not list the backups: {}", backups::known(snapshot)?.problem.as_ref()?);
    let remedy = "let PostgreSQL's OS user on the leader's host read the repository, or correct \
                  restore.list (see \"Check the backups\" in backup.md)";
    Some(warning("backups_unlisted", text, remedy))
}

/// Reports the last backup and the recoverable period, or what prevents a restore to the present.
pub(super) fn coverage(snapshot: &Snapshot) -> Option<Finding> {
    let summary = backups::known(snapshot)?;
    let listed = summary.listed.as_ref()?;
    let found = match (&listed.last, listed.periods.last()) {
        (Some(last), Some(period)) => {
            let (label, time) = (&last.label, time_text(last.ended_at));
            let last = format!("the last backup, {label}, ended at {time}");
            let text = format!("{last}; a restore can reach any time {}", period.text());
            match period.gap {
                Some(_) => {
                    let text = format!("no backup can be recovered to the present: {text}");
                    warning("backup_wal_missing", text, TAKE_BACKUP)
                }
                None => {
                    let remedy = "run `surus ctl restore --verify` regularly to test the backups";
                    Finding::new(Severity::Info, "backups", text, remedy)
                }
            }
        }
        _ if summary.problem.is_some() => return None,
        _ => warning("no_backup", none_usable(listed), TAKE_BACKUP),
    };
    // Only the site that accepts writes can take a backup.
    let severity = if snapshot.in_standby_cluster() { Severity::Info } else { found.severity };
    Some(Finding { severity, ..found })
}

fn none_usable(listed: &Listed) -> String {
    let text = "the repository has no backup of this cluster";
    match listed.unusable {
        0 => format!("{text}, so the archived WAL cannot be restored"),
        count => format!(
            "{text} that can be restored; the listed backups ({count}) belong to an abandoned \
             history or lack their own WAL"
        ),
    }
}
