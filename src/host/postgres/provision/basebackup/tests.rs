use std::fs;
use std::os::unix::fs::symlink;

use super::*;
use crate::postgres::testing::{Process, control_data, with_programs};

#[test]
fn long_options_are_parsed_from_help() {
    let help = "  -D, --pgdata=DIRECTORY receive\n      --no-slot   x\n  -w, --no-password   y";
    let options = long_options(help);
    assert!(options.contains("pgdata") && options.contains("no-slot"));
    assert!(options.contains("no-password") && !options.contains("slot"));
}

/// Patroni passes options on unchecked, so files contain abbreviations such as `data-checksum`.
#[test]
fn unambiguous_abbreviation_is_expanded() {
    let known = long_options("--checkpoint=X --no-sync --no-slot --waldir --waldir-mode");
    assert_eq!(expand_option("--check=check", &known), "--checkpoint=check");
    for unchanged in ["--no-s", "--waldir=/w", "--other"] {
        assert_eq!(expand_option(unchanged, &known), unchanged);
    }
}

/// Such a copy would start but be corrupt. Data on which a server has run recovers without a label.
#[tokio::test]
async fn only_fresh_copy_of_running_server_needs_backup_label() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let label = server.data_dir.join("backup_label");
    let recovers = async |state: &str| {
        let control = Control { state: state.to_owned(), ..Control::default() };
        server.recoverable(&control).await.expect("the copy can be inspected").is_ok()
    };
    assert!(recovers("in production").await);
    server.data().mark_unfinished(COPIED).expect("marked");
    assert!(!recovers("in production").await && recovers("shut down").await);
    fs::write(&label, "").expect("written");
    assert!(recovers("in production").await);
}

/// A copy that took hours must not be discarded because pg_controldata ran out of memory once.
#[tokio::test]
async fn verification_is_retried_after_transient_failure() {
    let dir = tempfile::tempdir().expect("a directory");
    let marker = dir.path().join("seen");
    let once = format!("test -e {0} || {{ touch {0}; kill -9 $$; }}", marker.display());
    let control = format!("{once}\n{}", control_data("shut down"));
    let version = "echo 'postgres (PostgreSQL) 16.1'";
    let programs = [("postgres", version), ("pg_controldata", control.as_str())];
    let server = with_programs(dir.path(), &programs);
    fs::write(server.data_dir.join("PG_VERSION"), "16\n").expect("written");
    assert_eq!(server.verify_copy(None).await, Ok("7000000000000000007".into()));
    let refused =
        server.verify_copy(Some("7")).await.expect_err("the copy belongs to another cluster");
    assert!(marker.exists() && refused.says("this cluster has 7"), "{refused}");
}

#[test]
fn waldir_with_wal_of_replaced_cluster_is_accepted() {
    let dir = tempfile::tempdir().expect("a directory");
    let home = dir.path().canonicalize().expect("the directory exists");
    let (server, segment) = (Server::example(&home), "000000010000000000000001");
    let [ours, theirs] = ["ours", "theirs"].map(|name| home.join(name));
    for waldir in [&ours, &theirs] {
        fs::create_dir(waldir).expect("mkdir");
        fs::write(waldir.join(segment), "").expect("written");
    }
    let link = server.data_dir.join("pg_wal");
    fs::remove_dir_all(&link).and_then(|()| symlink(&ours, &link)).expect("a link");
    assert_eq!(server.data().waldir_is_free(&ours), Ok(()));
    let refused =
        server.data().waldir_is_free(&theirs).expect_err("the WAL belongs to another cluster");
    assert!(refused.says(segment), "{refused}");
    let nested = home.join("volume/pg_wal");
    fs::create_dir_all(nested.join("walg_data")).expect("mkdir");
    assert_eq!(server.data().waldir_is_free(&home.join("volume")), Ok(()));
    fs::write(nested.join(".unknown"), "").expect("written");
    let refused = server.data().waldir_is_free(&home.join("volume")).expect_err("a hidden file");
    assert!(refused.says(".unknown"), "{refused}");
    server.data().record_locations();
    fs::remove_dir_all(&server.data_dir).expect("the directory exists");
    assert_eq!(
        server.data().waldir_is_free(&ours),
        Ok(()),
        "the operator has emptied the data directory"
    );
}

/// pgBackRest does not create its target directory, so it would fail and the next method would run.
#[tokio::test]
async fn data_directory_is_created_for_keep_data_method() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let command = format!("test -d {}", server.data_dir.display());
    for (keep_data, finds_it) in [(true, true), (false, false), (false, true)] {
        if finds_it == keep_data {
            fs::remove_dir_all(&server.data_dir).expect("the directory exists");
        }
        let call = Call { name: "delta", command: &command, arguments: Vec::new(), keep_data };
        let result = server.run_method_alone(&call, &Remote::default(), &mut |_| {}).await;
        assert_eq!(result.is_ok(), finds_it, "keep_data: {keep_data}");
    }
}

/// The tool may not check, and could mix the existing cluster with its copy. Promise P4.
#[tokio::test]
async fn method_does_not_restore_over_existing_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let call = Call { name: "tool", command: "true", arguments: vec![], keep_data: false };
    let result = server.run_method_alone(&call, &Remote::default(), &mut |_| {}).await;
    let refused = result.expect_err("pg_wal exists");
    assert!(refused.says("is not empty"), "{refused}");
    assert_eq!(server.data().unfinished(), Ok(None));
}

/// A backup with client-side compression is not a data directory.
#[tokio::test]
async fn options_that_produce_no_data_directory_are_ignored() {
    let help = "echo ' --checkpoint=MODE --compress=METHOD --format=p|t --max-rate=RATE'";
    for (major, unpacks) in [(14, false), (15, true)] {
        let dir = tempfile::tempdir().expect("a directory");
        let version = format!("echo 'postgres (PostgreSQL) {major}.1'");
        let programs = [("pg_basebackup", help), ("postgres", version.as_str())];
        let server = with_programs(dir.path(), &programs);
        let server_compression = "--compress=server-gzip";
        let given =
            ["--format=t", "--compress=9", server_compression, "--max-rate=1M"].map(String::from);
        let options = server.basebackup_options(&given).await.expect("the options are supported");
        let mut wanted = vec!["--max-rate=1M", "--checkpoint=fast"];
        if unpacks {
            wanted.insert(0, server_compression);
        }
        assert_eq!(options, wanted);
        let spread = vec![String::from("--checkpoint=spread")];
        assert_eq!(server.basebackup_options(&spread).await, Ok(spread));
    }
}

/// A killed server leaves its lock file behind, and the guard identifies a server by its working
/// directory.
#[tokio::test]
async fn method_sees_no_stale_lock_and_may_not_create_symlink() {
    let dir = tempfile::tempdir().expect("a directory");
    let (server, real) = (Server::example(dir.path()), dir.path().join("real"));
    let (data, lock) = (server.data_dir.clone(), server.data_dir.join("postmaster.pid"));
    let run = async |command: String, keep_data: bool| {
        let call = Call { name: "tool", command: &command, arguments: vec![], keep_data };
        server.run_method_alone(&call, &Remote::default(), &mut |_| {}).await.map(drop)
    };
    let check_no_lock = format!("test ! -e {}", lock.display());
    fs::write(&lock, "7").expect("written");
    let orphan = Process::start(&server, "postgres: demo: checkpointer", "");
    let refused = run(check_no_lock.clone(), true).await.expect_err("a process uses the directory");
    assert!(refused.says("PostgreSQL is running on") && lock.exists(), "{refused}");
    drop(orphan);
    assert_eq!(run(check_no_lock, true).await, Ok(()));

    fs::remove_dir_all(&data).and_then(|()| fs::create_dir(&real)).expect("the directory is reset");
    let link = format!("ln -s {} {}", real.display(), data.display());
    let refused = run(link, false).await.expect_err("another directory would be guarded");
    assert!(refused.says("became a symbolic link"), "{refused}");
    assert_eq!(run("true".into(), false).await, Ok(()), "the symlink existed beforehand");
}

/// pg_basebackup reports this if the tablespace was populated after Surus checked it. The error
/// message of a failed command contains only the beginning of a long line.
#[tokio::test]
async fn tablespace_that_was_in_use_is_not_removed() {
    let long_path = format!("{} exists but is not empty", "/directory".repeat(60));
    for (reason, stays) in
        [("exists but is not empty", true), (&long_path, true), ("lost its source", false)]
    {
        let dir = tempfile::tempdir().expect("a directory");
        let copies = format!("test $1 = --help || {{ echo 'it {reason}' >&2; exit 1; }}");
        let version = "echo 'postgres (PostgreSQL) 15.1'";
        let programs = [("pg_basebackup", copies.as_str()), ("postgres", version)];
        let server = with_programs(dir.path(), &programs);
        fs::remove_dir_all(&server.data_dir).expect("the directory exists");
        let waldir = dir.path().join("tablespace");
        let from = Remote { tablespaces: vec![waldir.clone()], ..Remote::default() };
        server.basebackup(&from, &[], &mut |_| {}).await.expect_err("pg_basebackup fails");
        fs::create_dir_all(waldir.join("PG_15_1")).expect("mkdir");
        server.data().clear_tablespaces().expect("cleared");
        assert_eq!(waldir.join("PG_15_1").exists(), stays, "{reason}");
    }
}

/// Otherwise a power failure could leave empty files in a copy that is marked as complete.
#[tokio::test]
async fn copy_is_unfinished_if_sync_fails() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let spaces = server.data_dir.join("pg_tblspc");
    let command = format!("sh -c 'mkdir {0} && ln -s 7 {0}/7'", spaces.display());
    let call = Call { name: "tool", command: &command, arguments: vec![], keep_data: true };
    let result = server.run_method_alone(&call, &Remote::default(), &mut |_| {}).await;
    let refused = result.expect_err("the symlink cannot be resolved");
    assert!(refused.says("could not resolve symlink"), "{refused}");
    assert_eq!(server.data().unfinished(), Ok(Some("tool".into())));
}
