//! Builds the series about the guard's suspensions and stops of PostgreSQL.
use super::Page;
use crate::api::snapshot::Snapshot;
use crate::suspension::episode::{Cause, Totals};

/// Returns the series. Only the daemon knows their values, which are not part of the snapshot.
pub fn text(snapshot: &Snapshot, totals: &Totals) -> String {
    let mut page = Page::new(snapshot);
    let by_cause = |counts: [u64; Cause::ALL.len()]| {
        Cause::ALL.into_iter().map(move |cause| (cause.label(), counts[cause as usize].to_string()))
    };
    let help = "1 while the guard has suspended PostgreSQL.";
    page.flag("surus_guard_suspended", help, totals.current.is_some());
    let help = "Number of finished suspensions of PostgreSQL, by why the lease was not renewed.";
    let name = "surus_guard_suspensions_total";
    page.labeled("counter", name, help, "cause", by_cause(totals.suspensions));
    let help = "Total duration of the finished suspensions of PostgreSQL.";
    let seconds = format!("{}.{:03}", totals.suspended_ms / 1000, totals.suspended_ms % 1000);
    page.series("counter", "surus_guard_suspended_seconds_total", help, "", seconds);
    let help = "Number of stops of PostgreSQL by the guard, by why the lease was not renewed.";
    page.labeled("counter", "surus_guard_stops_total", help, "cause", by_cause(totals.stops));
    page.text
}
