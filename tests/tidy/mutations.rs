//! Detects stale entries in `tests/faults/` without building the mutations.
use std::process::Command;

#[test]
fn mutation_catalog_matches_sources() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/mutations");
    let output = Command::new(script).arg("--check").output().expect("scripts/mutations starts");
    assert!(output.status.success(), "\n{}", String::from_utf8_lossy(&output.stderr));
}
