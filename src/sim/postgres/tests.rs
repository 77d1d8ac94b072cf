use super::*;
use crate::postgres::wal::Wal;

#[test]
fn standby_reports_progress_immediately_and_repeats_status() {
    let mut postgres = Postgres::new();
    assert!(!postgres.reports(true, 1_000, 200), "no server is running");
    postgres.data = Data::Present(Cluster::complete(7, Wal::default(), true));
    postgres.start(true, Some(0));
    let times = [(false, 1_000), (false, 1_199), (true, 1_199), (false, 1_398), (false, 1_399)];
    let reports = times.map(|(has_progress, now)| postgres.reports(has_progress, now, 200));
    assert_eq!(reports, [true, false, true, false, true]);
}
