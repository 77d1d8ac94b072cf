//! Answers questions about the backups from the leader's summary of the listing.
use super::bodies::backups::{Backups, LastBackup};
use super::snapshot::Snapshot;
use crate::cluster::Millis;
use crate::cluster::backups::Ancestry;
use crate::cluster::backups::summary::Summary;
use crate::postgres::wal::lsn::Lsn;

/// How long the summary of a lost leader remains in use while another leader reports none.
const FORMER_LEADER_MS: Millis = 10 * 60_000;

/// Returns the summary of the latest leader that has reported one.
pub fn known<'a>(snapshot: &Snapshot<'a>) -> Option<&'a Summary> {
    let (view, cluster) = (snapshot.view, &snapshot.view.cluster);
    let is_recent = |id, heard_at: Millis| {
        let is_gone = snapshot.now > heard_at.saturating_add(FORMER_LEADER_MS);
        cluster.lease.is_none() || !is_gone || snapshot.is_responsive(id)
    };
    let reports = view.facts.iter().filter(|(id, heard)| is_recent(**id, heard.heard_at));
    reports
        .filter_map(|(_, heard)| heard.facts.backups.as_deref())
        .filter(|it| cluster.system_identifier() == Some(it.system_identifier.as_str()))
        .max_by_key(|summary| summary.epoch)
}

/// Returns whether a backup in the history of `timeline` ends at or before `lsn`, or `None` if that
/// is unknown. Only the present leader's listing can show that there is none, because an earlier one
/// may lack that leader's last backup.
pub fn has_backup_before(snapshot: &Snapshot, timeline: u32, lsn: Lsn) -> Option<bool> {
    let (summary, cluster) = (known(snapshot)?, &snapshot.view.cluster);
    let history = Ancestry::of(&cluster.timelines, timeline);
    let exists = summary.listed.as_ref()?.has_backup_before(&history, lsn)?;
    (exists || summary.epoch == cluster.epoch).then_some(exists)
}

/// Returns the body of `GET /backups`, including the output of commands.
pub fn body(snapshot: &Snapshot) -> Backups {
    let summary = known(snapshot);
    let listed = summary.and_then(|it| it.listed.as_ref());
    let last = summary.and_then(Summary::last);
    Backups {
        listed_at: listed.map(|it| it.at),
        problem: summary.and_then(|it| it.problem.clone()),
        count: listed.map(|it| it.usable),
        last: last.map(|it| LastBackup { label: it.label.clone(), ended_at: it.ended_at }),
        periods: listed.map(|it| it.periods.clone()).unwrap_or_default(),
        drills: snapshot.view.cluster.drill_reports().to_vec(),
    }
}
