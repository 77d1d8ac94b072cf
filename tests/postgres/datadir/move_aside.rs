//! Tests that a database cluster stays complete when it is moved aside, whichever system call of
//! the move fails or is followed by a crash.
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use surus_host::postgres::Server;
use surus_pure::cluster::facts::DataDirectory;

use crate::failing_disk::{ALL_FAILURE_MODES, FailingDisk, How};
use crate::harness::*;

const HOME: &str = "SURUS_MOVED_ASIDE";
const FINISHED: &str = "SURUS_FINISHED";
const BEGUN: &str = "SURUS_BEGUN";
const HOW: &str = "SURUS_MOVED_HOW";

/// Not a test: the helper process that moves the data directory and exits partway through.
#[tokio::test]
#[ignore = "a helper process, not a test"]
async fn mover() {
    let Some(home) = std::env::var_os(HOME).map(PathBuf::from) else { return };
    let mut fixture = Fixture::new().expect("PostgreSQL is installed");
    relocated(&fixture.server("one"), &home).move_aside("failed").await.ok();
}

/// Not a test: the helper process that repeats the move and survives each failed system call.
#[tokio::test]
#[ignore = "a helper process, not a test"]
async fn survivor() {
    let Ok(mode_name) = std::env::var(HOW) else { return };
    let how = ALL_FAILURE_MODES
        .into_iter()
        .find(|how| format!("{how:?}") == mode_name)
        .expect("a known failure mode");
    let home = PathBuf::from(std::env::var_os(HOME).expect("the directory variable is set"));
    let mut fixture = Fixture::new().expect("PostgreSQL is installed");
    fail_each_call(
        &FailingDisk::from_environment(),
        &relocated(&fixture.server("one"), &home),
        how,
    )
    .await;
}

/// Returns a command that runs one of the helper processes from this test binary.
fn helper_command(test: &str, home: &Path, disk: &FailingDisk) -> Command {
    let mut process =
        Command::new(std::env::current_exe().expect("the test executable has a path"));
    let test = format!("datadir::move_aside::{test}");
    process.args([test.as_str(), "--exact", "--ignored", "--nocapture"]).stdout(Stdio::null());
    process.env(HOME, home).envs(disk.variables(home));
    process
}

fn relocated(server: &Server, home: &Path) -> Server {
    Server { data_dir: home.join("data"), state_dir: home.to_owned(), ..server.clone() }
}

/// Not a test: the helper process that removes the marker file.
#[test]
#[ignore = "a helper process, not a test"]
fn finisher() {
    let Some(home) = std::env::var_os(FINISHED).map(PathBuf::from) else { return };
    let mut fixture = Fixture::new().expect("PostgreSQL is installed");
    relocated(&fixture.server("one"), &home).data().mark_finished().expect("removed");
}

/// Otherwise a power failure could restore the marker, and valid data would count as incomplete.
#[test]
fn marker_removal_is_durable() {
    let Some(mut fixture) = Fixture::new() else { return };
    let disk = FailingDisk::make(fixture.dir.path());
    let server = fixture.server("one");
    server.data().mark_unfinished("bootstrap").expect("marked");
    disk.fail_call(0, How::Fails);
    let finisher = Command::new(std::env::current_exe().expect("the test executable has a path"))
        .args(["datadir::move_aside::finisher", "--exact", "--ignored"])
        .env(FINISHED, &server.state_dir)
        .envs(disk.variables(&server.state_dir))
        .stdout(Stdio::null())
        .status();
    assert!(finisher.expect("the helper process exits").success());
    assert_eq!(server.data().unfinished(), Ok(None));
    assert_eq!(
        disk.call_count(),
        3,
        "two possible marker paths, and one fsync for the marker that existed"
    );
}

/// Not a test: the helper process that creates the marker file.
#[test]
#[ignore = "a helper process, not a test"]
fn beginner() {
    let Some(home) = std::env::var_os(BEGUN).map(PathBuf::from) else { return };
    let mut fixture = Fixture::new().expect("PostgreSQL is installed");
    relocated(&fixture.server("one"), &home).data().mark_unfinished("rewind").expect("marked");
}

/// Otherwise a power failure could lose the marker, and partly rewound data would count as valid.
#[test]
fn marker_creation_is_durable() {
    let Some(mut fixture) = Fixture::new() else { return };
    let disk = FailingDisk::make(fixture.dir.path());
    let server = fixture.server("one");
    disk.fail_call(0, How::Fails);
    let beginner = Command::new(std::env::current_exe().expect("the test executable has a path"))
        .args(["datadir::move_aside::beginner", "--exact", "--ignored"])
        .env(BEGUN, &server.state_dir)
        .envs(disk.variables(&server.state_dir))
        .stdout(Stdio::null())
        .status();
    assert!(beginner.expect("the helper process exits").success());
    assert_eq!(server.data().unfinished(), Ok(Some("rewind".into())));
    // The six calls: create, write, chmod and fsync a temporary file; rename it; fsync the rename.
    assert_eq!(disk.call_count(), 6);
}

/// Returns the files of a database cluster, including those behind its symlinks.
fn listing(dir: &Path) -> BTreeSet<PathBuf> {
    fn add(dir: &Path, relative: &Path, found: &mut BTreeSet<PathBuf>) {
        for entry in fs::read_dir(dir).expect("read the directory").flatten() {
            let (path, name) = (entry.path(), relative.join(entry.file_name()));
            if path.is_dir() {
                add(&path, &name, found);
            }
            found.insert(name);
        }
    }
    let mut found = BTreeSet::new();
    add(dir, Path::new(""), &mut found);
    found
}

/// Creates a minimal database cluster with an external WAL directory and tablespace.
async fn make_cluster(server: &Server) {
    let waldir = format!("--waldir={}", server.state_dir.join("wal").display());
    server.initdb(&[waldir, no_sync()], "boss", None).await.expect("initdb");
    let catalog = server.control().await.expect("control").catalog_version;
    let major = fs::read_to_string(server.data_dir.join("PG_VERSION")).expect("PG_VERSION exists");
    let space = server.state_dir.join("space");
    let own_space = space.join(format!("PG_{}_{catalog}", major.trim()));
    fs::create_dir_all(own_space.join("5")).expect("mkdir");
    fs::write(own_space.join("5/16385"), "rows").expect("write the file");
    std::os::unix::fs::symlink(&space, server.data_dir.join("pg_tblspc/16384"))
        .expect("create the symlink");
    for entry in fs::read_dir(server.data_dir.join("base")).expect("read the directory").flatten() {
        fs::remove_dir_all(entry.path()).expect("remove the directory");
    }
    for entry in fs::read_dir(server.state_dir.join("wal")).expect("read the directory").flatten() {
        if entry.path().is_file() {
            fs::write(entry.path(), "wal").expect("write the file");
        }
    }
    let mut chown = Command::new("chown");
    let owner = server.run_as.as_ref().map(|account| format!("{}:", account.name));
    let Some(owner) = owner else { return };
    assert!(chown.args(["-hR", &owner]).arg(&server.state_dir).status().expect("chown").success());
}

/// Spec: X-2.
#[tokio::test]
async fn interrupted_move_aside_is_completed() {
    let Some(mut fixture) = Fixture::new() else { return };
    let disk = FailingDisk::make(fixture.dir.path());
    let server = fixture.server("one");
    make_cluster(&server).await;
    let home = server.state_dir.clone();
    fs::rename(&home, template_dir(&home)).expect("renamed");
    for how in ALL_FAILURE_MODES {
        disk.fail_call(0, how);
        if matches!(how, How::Ends) {
            fail_each_call(&disk, &server, how).await;
            continue;
        }
        // Use one process for all attempts, because starting a process takes longer than the move.
        let status = helper_command("survivor", &home, &disk).env(HOW, format!("{how:?}")).status();
        assert!(
            status.expect("the helper process starts").success(),
            "{how:?}: see the output above for the reason"
        );
    }
}

/// Returns the path of the template from which the cluster is copied before each move.
fn template_dir(home: &Path) -> PathBuf {
    home.with_file_name("kept")
}

fn restore_template(home: &Path) {
    fs::remove_dir_all(home).ok();
    let copied = Command::new("cp").arg("-a").arg(template_dir(home)).arg(home).status();
    assert!(copied.expect("cp").success());
}

/// Makes each system call of the move fail in turn.
async fn fail_each_call(disk: &FailingDisk, server: &Server, how: How) {
    restore_template(&server.state_dir);
    let expected_files = listing(&server.data_dir);
    assert!(
        expected_files.len() > 30 && expected_files.contains(Path::new("pg_tblspc/16384")),
        "{expected_files:?}"
    );
    let mut calls = 0;
    while move_with_failed_call(disk, server, calls + 1, how, &expected_files).await {
        calls += 1;
    }
    assert!(calls > 10, "{how:?}: only {calls} calls");
}

async fn move_with_failed_call(
    disk: &FailingDisk,
    server: &Server,
    call: i64,
    how: How,
    expected_files: &BTreeSet<PathBuf>,
) -> bool {
    let home = &server.state_dir;
    restore_template(home);
    disk.fail_call(call, how);
    if matches!(how, How::Ends) {
        helper_command("mover", home, disk)
            .stderr(Stdio::null())
            .status()
            .expect("the helper process exits");
    } else {
        let mover = Server { held: Default::default(), ..server.clone() };
        mover.move_aside("failed").await.ok();
    }
    let calls = disk.call_count();
    disk.fail_call(0, how);
    let data = async || server.inspect().await.expect("inspect").data;
    if data().await != DataDirectory::Empty {
        server.move_aside("failed").await.expect("the next attempt completes the move");
    }
    assert_eq!(data().await, DataDirectory::Empty);
    let aside: Vec<PathBuf> = fs::read_dir(home)
        .expect("read the directory")
        .map(|entry| entry.expect("read the directory entry").path())
        .filter(|path| path.join("PG_VERSION").exists())
        .collect();
    assert_eq!(aside, [home.join("data.failed")], "{how:?} {call}");
    let found = listing(&aside[0]);
    let differs: Vec<_> = found.symmetric_difference(expected_files).collect();
    assert!(differs.is_empty(), "{how:?} {call}: {differs:?}");
    calls >= call
}

/// An upgrade puts its new cluster inside the data directory if it cannot create a sibling. That
/// obstacle may be gone when the old cluster is moved aside.
#[tokio::test]
async fn cluster_inside_data_directory_is_not_moved() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let new = server.data_dir.join(".surus-aside/pgsql_tmp.data.upgrade-1");
    fs::create_dir_all(&new).expect("mkdir");
    new.ancestors().take(4).for_each(|dir| own(&server, dir));
    for dir in [&server.data_dir, &new] {
        fs::write(dir.join("PG_VERSION"), "15\n").expect("written");
    }
    let aside = server.move_aside("before-upgrade-1").await.expect("moved");
    let has_cluster = [&server.data_dir, &new, &aside].map(|dir| dir.join("PG_VERSION").exists());
    assert_eq!(has_cluster, [false, true, true]);
}
