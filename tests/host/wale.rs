//! Tests `surus wale-restore`: how it invokes WAL-E, when it restores, and its exit codes. A script
//! replays recorded WAL-E output. The cluster tests build a replica with the real WAL-E.
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

const LISTING: &str = "name\tlast_modified\texpanded_size_bytes\twal_segment_backup_start\t\
    wal_segment_offset_backup_start\twal_segment_backup_stop\twal_segment_offset_backup_stop\n\
    base_000000010000000000000002_00000040\t2026-11-22T20:00:00.000Z\t1048576000\t\
    000000010000000000000002\t00000040\t000000010000000000000002\t00000100\n";

struct Fixture(tempfile::TempDir);

impl Fixture {
    fn new() -> Fixture {
        let fixture = Fixture(tempfile::tempdir().expect("a directory"));
        fs::create_dir_all(fixture.path("bin")).expect("mkdir");
        fs::create_dir_all(fixture.path("env")).expect("mkdir");
        fs::create_dir_all(fixture.path("data")).expect("mkdir");
        fs::write(fixture.path("listing"), LISTING).expect("write");
        fs::write(fixture.path("distance"), "0").expect("write");
        fixture.program("envdir", "shift; exec \"$@\"");
        fixture.program(
            "wal-e",
            "echo \"$@\" >> $HERE/asked\ncase \"$*\" in *backup-list*) cat $HERE/listing;; \
             *backup-fetch*) exit $(cat $HERE/fetch 2>/dev/null || echo 0);; esac",
        );
        fixture.program(
            "psql",
            "echo \"$@\" >> $HERE/asked\n[ -e $HERE/distance ] && cat $HERE/distance",
        );
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn program(&self, name: &str, body: &str) {
        let path = self.path("bin").join(name);
        let here = self.0.path().display();
        fs::write(&path, format!("#!/bin/sh\nHERE={here}\n{body}\n")).expect("write");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("chmod");
    }

    fn run(&self, more: &[&str]) -> i32 {
        self.run_at(&self.path("env"), "dbname=postgres host=nowhere", more)
    }

    fn run_at(&self, envdir: &Path, connstring: &str, more: &[&str]) -> i32 {
        let _ = fs::remove_file(self.path("asked"));
        let path = format!("{}:/usr/bin:/bin", self.path("bin").display());
        // Simulates a service manager that ignores SIGCHLD. Exit codes must still be collected.
        let mut surus = Command::new("env");
        surus.args(["--ignore-signal=CHLD", env!("CARGO_BIN_EXE_surus")]);
        surus.arg("wale-restore").args(["--scope=demo", "--role=replica", "--retries=1"]);
        surus.arg(format!("--datadir={}", self.path("data").display()));
        surus.arg(format!("--connstring={connstring}"));
        surus.arg(format!("--envdir={}", envdir.display())).args(more).env("PATH", path);
        let output = surus.output().expect("the command runs");
        output.status.code().expect("the command was not killed by a signal")
    }

    fn invocations(&self) -> String {
        fs::read_to_string(self.path("asked")).unwrap_or_default()
    }
}

/// Spec: WE-1, WE-3, WE-4, WE-6.
#[test]
fn backup_is_fetched_only_within_wal_threshold() {
    let fixture = Fixture::new();
    symlink("/nowhere/on/this/machine", fixture.path("data/pg_wal")).expect("symlink");
    assert_eq!(fixture.run(&["--use_iam=1"]), 0);
    let invocations = fixture.invocations();
    assert!(
        invocations.contains("--aws-instance-profile backup-list --detail LATEST"),
        "{invocations}"
    );
    assert!(invocations.contains("'0/2000028'"), "the start LSN has all its digits: {invocations}");
    assert!(
        invocations.ends_with(&format!("backup-fetch {} LATEST\n", fixture.path("data").display()))
    );
    let wal = fixture.path("data/pg_wal");
    assert!(wal.is_dir() && !wal.is_symlink(), "a broken link became a directory");
    // 300 MiB is 30 percent of this backup.
    for (megabytes, code) in [(299, 0), (300, 2)] {
        fs::write(fixture.path("distance"), (megabytes << 20_u64).to_string()).expect("write");
        assert_eq!(fixture.run(&[]), code, "{megabytes} MiB");
    }
    assert_eq!(fixture.run(&["--threshold_backup_size_percentage=31"]), 0);
    let both = ["--threshold_backup_size_percentage=31", "--threshold_megabytes=300"];
    assert_eq!(fixture.run(&both), 2);
    fs::write(fixture.path("distance"), "0").expect("write");
    fs::write(fixture.path("fetch"), "7").expect("write");
    assert_eq!(fixture.run(&[]), 7, "the exit code of backup-fetch is passed on");
}

/// The OOM killer may terminate the fetch, for example, which leaves an incomplete data directory.
#[test]
fn killed_fetch_is_reported_as_failure() {
    let fixture = Fixture::new();
    let killed = "case \"$*\" in *backup-list*) cat $HERE/listing;; *) kill -9 $$;; esac";
    fixture.program("wal-e", killed);
    assert_eq!(fixture.run(&[]), 1);
}

/// Spec: WE-1, WE-2, WE-3, WE-6.
#[test]
fn exit_code_is_2_if_permanent_and_1_if_retryable() {
    let fixture = Fixture::new();
    assert_eq!(fixture.run_at(&fixture.path("absent"), "", &[]), 2);
    assert_eq!(fixture.run(&["--keep_data=True"]), 2, "unknown arguments");
    assert_eq!(
        fixture.run(&["--no_leader=true"]),
        2,
        "the value must be a number, for compatibility"
    );
    fs::remove_file(fixture.path("distance")).expect("removed");
    assert_eq!(fixture.run(&[]), 2, "the leader does not respond");
    for option in ["--no_leader=1", "--no_master=1", "--no_master=True"] {
        assert_eq!(fixture.run(&[option]), 0, "{option}");
    }
    assert_eq!(fixture.run_at(&fixture.path("env"), "", &[]), 0, "there is no leader to query");
    assert!(!fixture.invocations().contains("pg_wal_lsn_diff"));
    fs::write(fixture.path("listing"), LISTING.lines().next().expect("a header")).expect("write");
    assert_eq!(fixture.run(&[]), 2, "no backup");
    fs::write(fixture.path("listing"), "").expect("write");
    assert_eq!(fixture.run(&[]), 1, "incomplete listing");
    assert_eq!(fixture.invocations().matches("backup-list").count(), 2, "the listing was retried");
}
