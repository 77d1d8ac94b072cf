//! Checks that `scripts/test` never reports success for tests that did not run.
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

/// Runs the full tier with every program replaced by `true`, and without other PostgreSQL versions.
/// Returns the exit code and the standard output.
fn run_full_tier(without: &str) -> (Option<i32>, String) {
    let checkout = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| checkout.path().join(name);
    let stubs = "bin/cargo bin/promtool bin/shellcheck target/lint/bin/ruff target/lint/bin/mypy \
                 target/lint-js/node_modules/.bin/eslint target/lint-js/node_modules/.bin/tsc \
                 scripts/install-postgresql scripts/install-wale scripts/mutations \
                 scripts/install-patroni scripts/unpack-package target/patroni/bin/python \
                 tests/package/run.py";
    for stub in stubs.split(' ').map(path) {
        fs::create_dir_all(stub.parent().expect("a parent")).expect("mkdir succeeds");
        symlink("/bin/true", stub).expect("symlink succeeds");
    }
    fs::write(path("scripts/test"), super::read("scripts/test")).expect("the copy succeeds");
    let mut bash = Command::new("bash");
    bash.arg(path("scripts/test")).arg("full").env_clear().env("HOME", checkout.path());
    bash.env("PATH", format!("{}:/usr/bin:/bin", path("bin").display()));
    bash.env("PG_VERSIONS_DIR", path("absent")).env("SURUS_WITHOUT", without);
    let output = bash.output().expect("bash runs");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn missing_postgresql_version_fails_full_tier() {
    let without = "previous-release,postgresql-13,postgresql-14,postgresql-16,postgresql-18";
    let (code, summary) = run_full_tier(without);
    assert_eq!(code, Some(1), "{summary}");
    assert!(summary.ends_with("\nFAILED: on_version 17\n"), "{summary}");
}

#[test]
fn summary_names_prerequisites_that_were_left_out() {
    let without = "previous-release,postgresql-13,postgresql-14,postgresql-16,postgresql-17,\
                   postgresql-18";
    let (code, summary) = run_full_tier(without);
    assert_eq!(code, Some(0), "{summary}");
    assert!(summary.contains(&format!("tests that need {without}")), "{summary}");
}
