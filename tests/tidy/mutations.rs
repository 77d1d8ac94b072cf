//! Detects stale entries in `tests/faults/` without building the mutations.
use std::process::Command;

use super::prerequisite::has;

#[test]
fn mutation_catalog_matches_sources() {
    let python = Command::new("python3").args(["-c", "import tomllib"]).output();
    if !has("python", python.is_ok_and(|it| it.status.success()), "needs Python 3.11 or later") {
        return;
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/mutations");
    let output = Command::new(script).arg("--check").output().expect("scripts/mutations starts");
    assert!(output.status.success(), "\n{}", String::from_utf8_lossy(&output.stderr));
}
