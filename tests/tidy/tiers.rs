//! Checks that `scripts/test` never reports success for tests that did not run.
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::prerequisite::require;

const COMMIT: &str = "git add . && git -c user.name=test -c user.email= commit -qm test";

/// A checkout of the test scripts in which every program that they call does nothing.
struct Checkout(TempDir);

impl Checkout {
    fn new() -> Option<Checkout> {
        require("git", Command::new("git").arg("--version").output())?;
        let checkout = Checkout(tempfile::tempdir().expect("a temporary directory"));
        let stubs = "bin/cargo bin/shellcheck scripts/build-release scripts/check-test-filters \
                     scripts/install-conda scripts/install-patroni scripts/install-postgresql \
                     scripts/install-test-programs scripts/mutations tests/package/run.py \
                     scripts/install-postgresql-19 packaging/licenses.py \
                     .ci/run scripts/package target/debug/surus target/release/surus \
                     tests/backup/run.py tests/kubernetes/run.py tests/soak/main.py \
                     tests/manual/run.py \
                     tests/watchdog/run.py target/lint/bin/python \
                     target/conda/actionlint/bin/actionlint target/conda/rust-1.0/bin/cargo \
                     target/lint/bin/mypy target/lint/bin/ruff target/patroni/bin/python \
                     target/lint-js/node_modules/.bin/eslint target/lint-js/node_modules/.bin/tsc";
        stubs.split(' ').for_each(|path| checkout.stub(path, "true"));
        let output = checkout.shell(&format!(
            "cp -R '{0}/scripts/test' '{0}/scripts/tiers' scripts && git init --quiet && \
             mkdir fuzz && touch Cargo.lock && echo 'rust-version = \"1.0\"' >Cargo.toml && \
             printf '%s\\n' .ci bin fuzz target scripts/install-conda >.gitignore && {COMMIT}",
            super::root().display()
        ));
        assert_eq!(output.0, Some(0));
        Some(checkout)
    }

    /// Replaces a program by `true` or `false`.
    fn stub(&self, path: &str, program: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().expect("a parent")).expect("mkdir succeeds");
        fs::remove_file(&path).ok();
        symlink(format!("/bin/{program}"), path).expect("symlink succeeds");
    }

    /// Returns the exit code and the standard output.
    fn shell(&self, command: &str) -> (Option<i32>, String) {
        let (home, mut bash) = (self.0.path(), Command::new("bash"));
        bash.args(["-c", command]).current_dir(home).env_clear().env("HOME", home);
        bash.env("PATH", format!("{}/bin:/usr/local/bin:/usr/bin:/bin", home.display()));
        let output = bash.output().expect("bash runs");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs `scripts/test`, and returns its exit code and the parts that it ran.
    fn run(&self, arguments: &str) -> (Option<i32>, Vec<String>) {
        let (code, output) = self.shell(&format!("scripts/test {arguments}"));
        let summaries = output.lines().filter(|line| line.contains("with PROPTEST_RNG_SEED"));
        (code, summaries.filter_map(|line| line.split(' ').next()).map(String::from).collect())
    }
}

#[test]
fn full_tier_repeats_only_parts_that_have_not_passed_on_this_commit() {
    let Some(checkout) = Checkout::new() else { return };
    checkout.stub("scripts/install-conda", "false");
    let (code, all) = checkout.run("full");
    assert_eq!(code, Some(1));
    checkout.stub("scripts/install-conda", "true");
    let failed = [
        "pg13", "pg14", "pg15", "pg16", "pg17", "pg18", "pg19", "trouble", "xfs", "btrfs", "builds",
    ];
    assert_eq!(checkout.run("full"), (Some(0), failed.map(String::from).to_vec()));
    assert_eq!(checkout.run("full"), (Some(0), Vec::new()));
    checkout.shell("mkdir src && touch src/new.rs && scripts/test part core 'test(one)'");
    assert_eq!(checkout.run("full"), (Some(0), all));
}

#[test]
fn gate_adds_failed_and_affected_parts_and_status_shows_their_commits() {
    let Some(checkout) = Checkout::new() else { return };
    let head = || checkout.shell("git rev-parse --short=8 HEAD").1;
    checkout.stub("scripts/install-conda", "false");
    assert_eq!(["part soak", "part pg14"].map(|it| checkout.run(it).0), [Some(0), Some(1)]);
    let candidate = head();
    checkout.stub("scripts/install-conda", "true");
    checkout.shell(&format!("touch fix && {COMMIT}"));
    let parts = ["sample", "pg14", "upgrade-0.10.0", "package", "helm"].map(String::from);
    assert_eq!(checkout.run("gate helm"), (Some(0), parts.to_vec()));
    let row = |part: &str| checkout.shell(&format!("scripts/test status | grep '^{part} '")).1;
    assert!(row("soak").ends_with(&candidate) && row("pg14").ends_with(&head()));
    assert_eq!(checkout.run("gate hlem"), (Some(2), Vec::new()));
    checkout.stub(".ci/run", "false");
    assert_eq!(checkout.run("gate").0, Some(1));
}

#[test]
fn ci_stops_at_the_first_stage_that_fails() {
    let Some(checkout) = Checkout::new() else { return };
    checkout.shell(&format!("rm .ci/run && cp '{}/.ci/run' .ci", super::root().display()));
    let run_with_failing = |program: &str| {
        checkout.stub(program, "false");
        let (code, output) = checkout.shell(".ci/run");
        assert_eq!(code, Some(1), "{output}");
        output
    };
    let output = run_with_failing("scripts/check-test-filters");
    assert!(output.contains("+ cargo clippy"), "{output}");
    assert!(output.ends_with("\nFAILED: scripts/check-test-filters\n"), "{output}");
    let output = run_with_failing("bin/shellcheck");
    assert!(output.contains("Wall (s)") && !output.contains("+ cargo clippy"), "{output}");
}

#[test]
fn missing_postgresql_version_fails_unless_it_is_left_out() {
    let Some(checkout) = Checkout::new() else { return };
    checkout.stub("scripts/install-conda", "false");
    let (code, summary) = checkout.shell("SURUS_WITHOUT=postgresql-13 scripts/test versions");
    assert_eq!(code, Some(1), "{summary}");
    assert!(summary.contains("tests that need postgresql-13"), "{summary}");
    assert!(summary.ends_with("\nFAILED: on_postgresql 18 nextest versions\n"), "{summary}");
}

#[test]
fn default_command_fails_if_a_cluster_test_does_not_exist() {
    let Some(checkout) = Checkout::new() else { return };
    let (code, summary) = checkout.shell("scripts/test");
    assert_eq!(code, Some(1), "{summary}");
    assert!(summary.ends_with("\nFAILED: quick_clusters\n"), "{summary}");
}

#[test]
fn runner_reports_each_test_and_fails_if_one_fails() {
    let Some(checkout) = Checkout::new() else { return };
    let binary = r#"#!/bin/sh
        [ "$1" != --quiet ] || shift
        case $1 in
            --list) printf '%s: test\n' good bad killed needy ;;
            bad) echo the reason; exit 101 ;;
            killed) kill -9 $$ ;;
            needy) echo 'skipped needy, which needs root' ;;
        esac"#;
    fs::write(checkout.0.path().join("binary"), binary).expect("the directory is writable");
    for option in ["", "--quiet"] {
        let (code, output) = checkout.shell(&format!(
            "install -D binary deps/host-0 && '{}/scripts/test-runner' ./deps/host-0 {option}",
            super::root().display()
        ));
        assert_eq!(code, Some(101), "{output}");
        assert_eq!(output.contains("good"), option.is_empty(), "{output}");
        assert!(output.contains("test bad ... FAILED\nthe reason\n"), "{output}");
        assert!(output.contains("test needy ... skipped\n"), "{output}");
        assert!(output.contains("FAILED. 1 passed; 2 failed; 0 ignored; 1 skipped"), "{output}");
    }
}

#[test]
fn workflow_and_manual_name_every_part() {
    let Some(checkout) = Checkout::new() else { return };
    let status = checkout.shell("scripts/test status").1;
    let parts: Vec<&str> = status.lines().skip(1).filter_map(|it| it.split(' ').next()).collect();
    let workflow = super::read(".github/workflows/test.yml");
    let workflow: Value = serde_saphyr::from_str(&workflow).expect("valid YAML");
    assert_eq!(workflow["jobs"]["part"]["strategy"]["matrix"]["part"], serde_json::json!(parts));
    let manual = super::read("docs/dev/testing.md");
    let missing = parts.iter().filter(|part| !manual.contains(&format!("`{part}`")));
    super::assert_none(missing.map(|part| format!("docs/dev/testing.md lacks the part {part}")));
}
