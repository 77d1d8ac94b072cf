//! Tests that an unreadable file is not treated as absent and overwritten, removed or assumed new.
//!
//! A symlink that points to itself stands in for every such failure, because even root cannot read
//! it.
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use surus_host::os::fs::Files;
use surus_host::postgres::Server;
use surus_host::postgres::conf::files::{ConfFiles, Signal};
use surus_host::postgres::wal::archive_history::Archiving;

fn server(dir: &Path) -> Server {
    for name in ["data/pg_wal/archive_status", "data/global", "bin"] {
        fs::create_dir_all(dir.join(name)).expect("mkdir");
    }
    Server {
        data_dir: dir.join("data"),
        bin_dir: dir.join("bin"),
        bin_names: Default::default(),
        config_dir: None,
        conf_name: "postgresql".into(),
        run_as: None,
        pgpass: dir.join("pgpass"),
        connection: Default::default(),
        state_dir: dir.to_owned(),
        held: Default::default(),
    }
}

/// Creates an entry at `path` that exists but cannot be read.
fn make_unreadable(path: PathBuf) -> PathBuf {
    symlink(&path, &path).expect("symlink");
    path
}

fn is_untouched(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|meta| meta.is_symlink())
}

#[tokio::test]
async fn unreadable_timeline_history_is_preserved() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = server(dir.path());
    let own = server.data_dir.join("pg_wal/00000003.history");
    fs::write(own, "1\t0/3\ta\n2\t0/5\tb\n").expect("write");
    let older = make_unreadable(server.data_dir.join("pg_wal/00000002.history"));
    assert!(server.archive_histories_up_to(3, &Archiving::Off, None, None).await.is_err());
    assert!(is_untouched(&older));
    assert!(server.wal().history_text(2).is_err());
}

#[tokio::test]
async fn unreadable_bootstrap_marker_is_not_treated_as_missing() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = server(dir.path());
    make_unreadable(dir.path().join("data.surus-incomplete"));
    assert!(server.data().bootstrap_marker().is_err());
}

#[tokio::test]
async fn unreadable_copy_id_is_not_regenerated() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = server(dir.path());
    let number = make_unreadable(server.data_dir.join("surus.copy"));
    assert!(server.ensure_copy_id().await.is_err());
    assert!(is_untouched(&number));
}

#[test]
fn unreadable_directory_is_not_treated_as_empty() {
    let dir = tempfile::tempdir().expect("a directory");
    let files = Files::of(None);
    assert_eq!(files.entries(&dir.path().join("absent")), Ok(vec![]));
    assert!(files.entries(&make_unreadable(dir.path().join("data"))).is_err());
}

#[test]
fn unreadable_base_configuration_is_preserved() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = server(dir.path());
    fs::write(server.data_dir.join("postgresql.conf"), "include 'postgresql.base.conf'\n")
        .expect("write");
    let base = make_unreadable(server.data_dir.join("postgresql.base.conf"));
    let files = ConfFiles {
        postgresql_conf: Some("port = 1\n".into()),
        signal: Signal::Keep,
        ..ConfFiles::default()
    };
    assert!(server.write_conf_files(&files).is_err());
    assert!(is_untouched(&base));
}

/// A pg_controldata that is killed or runs out of file descriptors proves nothing about the data.
#[tokio::test]
async fn failed_inspection_does_not_mark_data_as_broken() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = server(dir.path());
    fs::write(server.data_dir.join("PG_VERSION"), "15\n").expect("write");
    let control = server.data_dir.join("global/pg_control");
    fs::write(&control, "x").expect("write");
    let fake_controldata = |script: &str| {
        let program = server.bin_dir.join("pg_controldata");
        fs::write(&program, format!("#!/bin/sh\n{script}\n")).expect("write");
        fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).expect("chmod");
    };
    fake_controldata("kill -9 $$");
    assert!(server.inspect().await.is_err());
    fake_controldata("exit 1");
    let found = server
        .inspect()
        .await
        .expect("the control file is readable, so its content is what is broken");
    assert!(found.data.to_string().contains("damaged"), "{}", found.data);
    fs::remove_file(&control).expect("remove");
    // The control file exists, but its content cannot be read.
    fs::create_dir(&control).expect("mkdir");
    assert!(server.inspect().await.is_err());
    fs::remove_dir(&control).expect("remove");
    make_unreadable(control);
    assert!(server.inspect().await.is_err());
}
