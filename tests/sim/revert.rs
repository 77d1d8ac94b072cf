//! Tests the revert of one member's disks to a snapshot.
use std::process::Command;

fn assert_promises_hold(args: &[&str]) {
    let dir = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    let output = command.current_dir(&dir).arg("sim").args(args).output().expect("surus runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn scenario_files_with_a_revert_meet_their_expectations() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenario/revert");
    assert_promises_hold(&["--scenario", folder]);
}

#[test]
fn random_reverts_keep_every_promise() {
    assert_promises_hold(&["--faults", "revert", "--seeds", "0..8"]);
}
