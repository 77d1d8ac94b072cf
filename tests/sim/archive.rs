//! Clusters whose archive holds WAL, and standby clusters that follow the other site's archive.
use crate::long_steps::run_scenarios;

#[test]
fn scenario_files_with_an_archive_meet_their_expectations() {
    run_scenarios(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenario/archive"));
}
