//! Tests that PostgreSQL's OS user cannot gain privileges through a daemon that runs as root. The
//! user creates symlinks wherever it can write, and root's files must keep their content and owner.
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

use surus_host::config::bin_dir::program_version;
use surus_host::postgres::Server;
use surus_host::postgres::datadir::remove::make_data_dir;
use surus_host::postgres::postmaster::start::Ready;

use crate::harness::*;
use crate::prerequisite::has_root;

const CANARY: &str = "root's own words\n";

/// A file and an empty directory, both owned by root.
struct Canary {
    file: PathBuf,
    dir: PathBuf,
}

impl Canary {
    fn place(at: &Path) -> Canary {
        let canary = Canary { file: at.join("canary"), dir: at.join("roost") };
        std::fs::write(&canary.file, CANARY).expect("write");
        std::fs::set_permissions(&canary.file, PermissionsExt::from_mode(0o600)).expect("chmod");
        std::fs::create_dir(&canary.dir).expect("mkdir");
        canary
    }

    fn assert_unchanged(&self) {
        assert_eq!(std::fs::read_to_string(&self.file).expect("there"), CANARY);
        let file = std::fs::symlink_metadata(&self.file).expect("there");
        assert_eq!((file.uid(), file.gid(), file.mode() & 0o7777), (0, 0, 0o600));
        let dir = std::fs::symlink_metadata(&self.dir).expect("there");
        assert_eq!((dir.uid(), dir.gid(), dir.mode() & 0o7777), (0, 0, 0o755));
        assert_eq!(std::fs::read_dir(&self.dir).expect("there").count(), 0);
    }
}

/// Creates a symlink owned by PostgreSQL's OS user.
fn create_user_symlink(server: &Server, target: &Path, link: &Path) {
    let _ = std::fs::remove_file(link);
    symlink(target, link).expect("symlink");
    server.run_as.as_ref().expect("the test runs as root").own(link).expect("lchown");
}

fn root_fixture() -> Option<Fixture> {
    let place = Fixture::new()?;
    has_root().then_some(place)
}

/// Asserts that no file in `dir` contains the content of root's canary file.
fn assert_no_leak(dir: &Path) {
    for entry in std::fs::read_dir(dir).expect("there").flatten() {
        let is_file = entry.file_type().is_ok_and(|kind| kind.is_file());
        let text = if is_file { std::fs::read(entry.path()).expect("reads") } else { Vec::new() };
        let told = String::from_utf8_lossy(&text).contains(CANARY.trim());
        assert!(!told, "{} contains the content of root's file", entry.path().display());
    }
}

/// Spec: SEC-1, SEC-3.
#[tokio::test]
async fn root_does_not_follow_symlinks_of_postgres_user() {
    let Some(mut place) = root_fixture() else { return };
    let canary = Canary::place(place.dir.path());
    let server = place.server("one");
    server.initdb(&[no_sync()], "boss", server.connection.password.as_ref()).await.expect("initdb");
    let wanted = files(&server, None);
    let log = server.log().log_path();
    create_user_symlink(&server, &canary.file, &log);
    server.start(&wanted, LONG, Ready::ReadWrite).await.expect_err("the log file is a symlink");
    canary.assert_unchanged();
    std::fs::remove_file(&log).expect("the link is removed");
    for name in [
        "postgresql.conf",
        "postgresql.base.conf",
        "postgresql.conf.backup",
        "pg_hba.conf",
        "pg_hba.conf.backup",
        "pg_ident.conf",
        "pg_ident.conf.backup",
        "postgresql.auto.conf",
        "PG_VERSION",
        "standby.signal",
        "surus.copy",
    ] {
        let path = server.data_dir.join(name);
        let original = std::fs::read(&path).ok();
        create_user_symlink(&server, &canary.file, &path);
        let _ = server.write_conf_files(&wanted);
        let _ = server.assign_copy_id().await;
        let _ = server.complete_restored(Vec::new()).await;
        let _ = server.inspect().await;
        canary.assert_unchanged();
        assert_no_leak(&server.data_dir);
        std::fs::remove_file(&path).ok();
        if let Some(bytes) = original {
            std::fs::write(&path, bytes).expect("write");
            server.run_as.as_ref().expect("root").own(&path).expect("chown");
        }
    }
    create_user_symlink(&server, &canary.file, &server.pgpass);
    let _ = server.write_passfile("h:1:*:u:p\n").await;
    canary.assert_unchanged();
    assert_no_leak(&server.state_dir);
}

/// Spec: SEC-4.
/// Root also does not follow a symlink that replaces the data directory and points to a root-owned
/// directory.
#[tokio::test]
async fn symlink_to_root_owned_directory_is_rejected() {
    let Some(mut place) = root_fixture() else { return };
    let canary = Canary::place(place.dir.path());
    let server = place.server("one");
    create_user_symlink(&server, &canary.dir, &server.data_dir);
    let error = server.initdb(&[], "boss", None).await.expect_err("the directory is owned by root");
    assert!(error.says("another OS user"), "{error}");
    assert!(make_data_dir(&server.data_dir, server.run_as.as_ref()).is_err());
    let _ = server.move_aside("failed").await;
    let _ = server.clear_data_directory().await;
    canary.assert_unchanged();
}

/// An empty directory that root prepared for PostgreSQL is given to PostgreSQL's OS user. No other
/// root-owned directory is.
#[tokio::test]
async fn empty_root_owned_directory_is_given_to_postgres_user() {
    let Some(mut place) = root_fixture() else { return };
    let mut server = place.server("one");
    let account = server.run_as.clone().expect("the test runs as root");
    server.data_dir = place.dir.path().join("prepared");
    std::fs::create_dir(&server.data_dir).expect("mkdir");
    make_data_dir(&server.data_dir, Some(&account)).expect("given");
    assert_eq!(std::fs::metadata(&server.data_dir).expect("there").uid(), account.uid);
    chown(&server.data_dir, Some(0), Some(0)).expect("chown");
    std::fs::write(server.data_dir.join("mine"), "").expect("write");
    let error =
        make_data_dir(&server.data_dir, Some(&account)).expect_err("the directory is not empty");
    assert!(error.says("not empty"), "{error}");
}

/// With `initdb --allow-group-access`, the group can read Surus's files as well as the server's.
#[tokio::test]
async fn files_of_group_readable_cluster_are_group_readable() {
    let Some(mut place) = Fixture::new() else { return };
    let server = place.server("one");
    let options = ["--allow-group-access".to_owned()];
    server.initdb(&options, "boss", server.connection.password.as_ref()).await.expect("initdb");
    make_data_dir(&server.data_dir, server.run_as.as_ref())
        .expect("the existing directory is accepted");
    server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    let mode = |path: &Path| std::fs::metadata(path).expect("there").mode() & 0o777;
    assert_eq!(mode(&server.data_dir), 0o750);
    for name in ["postgresql.conf", "pg_hba.conf", "postgresql.base.conf"] {
        assert_eq!(mode(&server.data_dir.join(name)), 0o640, "{name}");
    }
}

/// Spec: SEC-1.
/// A binary in a directory of PostgreSQL's OS user is run as that user.
#[test]
fn binary_owned_by_postgres_user_is_not_run_as_root() {
    let Some(mut place) = root_fixture() else { return };
    let server = place.server("one");
    let account = server.run_as.clone().expect("the test runs as root");
    let (program, told) = (server.state_dir.join("postgres"), server.state_dir.join("told"));
    let script =
        format!("#!/bin/sh\nid -u > {}\necho 'postgres (PostgreSQL) 15.1'\n", told.display());
    std::fs::write(&program, script).expect("write");
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).expect("chmod");
    account.own(&program).expect("chown");
    let version = program_version(&server.state_dir).expect("the binary reports its version");
    assert_eq!(version.major(), 15);
    assert_eq!(std::fs::read_to_string(told).expect("told").trim(), account.uid.to_string());
}
