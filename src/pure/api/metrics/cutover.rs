//! The metrics of restores, drills and major upgrades.
use super::Page;
use crate::api::snapshot::Snapshot;

pub(super) fn add(page: &mut Page, snapshot: &Snapshot) {
    let record = snapshot.view.cluster.cutover();
    let drill = record.and_then(|record| record.drill.as_ref());
    page.gauge(
        "surus_cutover_in_progress",
        "1 from the start of a restore or major upgrade until it is finished or canceled.",
        u8::from(record.is_some_and(|record| record.is_active())),
    );
    page.gauge(
        "surus_restore_drill_end_time_seconds",
        "Unix time at which the last restore drill ended, 0 if there was none.",
        drill.map_or(0, |drill| drill.ended_at),
    );
    page.gauge(
        "surus_restore_drill_duration_seconds",
        "Duration of the last restore drill, 0 if there was none.",
        drill.map_or(0, |drill| drill.seconds),
    );
    page.gauge(
        "surus_restore_drill_failed",
        "1 if the last restore drill failed.",
        u8::from(drill.is_some_and(|drill| drill.problem.is_some())),
    );
}
