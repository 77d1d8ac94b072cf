//! Checks that `cargo unit` compiles no dependency a second time.
use std::collections::BTreeSet;
use std::process::Command;

/// Returns each package that the tests of `selection` depend on, with its enabled features.
fn features(selection: &[&str]) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--locked", "--prefix=none", "--format={p} {f}"]).args(selection);
    let output = cargo.output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn this_package_enables_the_features_of_the_workspace() {
    let (workspace, own) = (features(&["--workspace"]), features(&["--package=surus-features"]));
    let differing = workspace.symmetric_difference(&own).filter(|line| !line.is_empty());
    let differing: Vec<_> = differing.collect();
    assert!(differing.is_empty(), "update tests/features/Cargo.toml; these differ: {differing:#?}");
}
