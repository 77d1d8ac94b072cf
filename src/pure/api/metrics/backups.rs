//! The series about the listing of the backups. They are absent while there is no listing.
use super::Page;
use crate::api::backups;
use crate::api::snapshot::Snapshot;

pub(super) fn add(page: &mut Page, snapshot: &Snapshot) {
    let Some(summary) = backups::known(snapshot) else { return };
    let help =
        "1 if the leader's last attempt to list the backups failed; absent without a listing.";
    page.flag("surus_backup_listing_failed", help, summary.problem.is_some());
    let Some(listed) = &summary.listed else { return };
    let help = "Unix time at which the leader last listed the backups.";
    page.gauge("surus_backup_listing_time_seconds", help, listed.at);
    let help = "Number of listed backups that belong to the leader's history.";
    page.gauge("surus_backups", help, listed.usable);
    let help = "1 if the listing shows a missing WAL segment after the last backup.";
    page.flag("surus_backup_wal_missing", help, summary.gap().is_some());
    let Some(period) = listed.periods.last() else { return };
    let help = "Unix time at which the last recoverable period begins; absent without a backup.";
    page.gauge("surus_recoverable_from_time_seconds", help, period.from);
    if let Some(until) = period.until {
        let help = "Unix time at which that period ended when it was listed; absent if unknown.";
        page.gauge("surus_recoverable_until_time_seconds", help, until);
    }
}
