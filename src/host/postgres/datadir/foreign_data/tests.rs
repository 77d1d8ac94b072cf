use std::fs::Permissions;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;

use super::*;
use crate::os::account::Account;
use crate::os::procfs::with_suffix;
use crate::postgres::datadir::external_dirs::external_dirs;
use crate::postgres::datadir::inspect::COPIED;
use crate::postgres::testing::Process;
use surus_pure::postgres::restore::manual_backup::BACKUP_LABEL;

/// Creates an empty file in the data directory, including its parent directories.
fn put(server: &Server, name: &str) {
    let path = server.data_dir.join(name);
    fs::create_dir_all(path.parent().expect("the path has a parent")).expect("mkdir");
    fs::write(path, "").expect("written");
}

/// Returns the server as a restarted daemon sees it.
fn after_restart(server: &Server) -> Server {
    Server { held: Default::default(), ..server.clone() }
}

/// Otherwise the data would be removed as the remains of the earlier operation. Promise P4.
#[test]
fn foreign_data_under_unfinished_marker_is_detected() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let is_foreign =
        || after_restart(&server).has_foreign_data().expect("the directory is readable");
    server.data().mark_unfinished("basebackup").expect("marked");
    put(&server, "backup_label");
    assert!(!is_foreign(), "a partial base backup has no control file");
    put(&server, "global/pg_control");
    assert!(is_foreign(), "a backup was restored");
    assert_eq!(
        server.has_foreign_data(),
        Ok(false),
        "this run of the daemon started the base backup"
    );
    put(&server, "backup_manifest.tmp");
    assert!(!is_foreign(), "pg_basebackup exited with the daemon, and some WAL is missing");
    fs::remove_file(server.data_dir.join("backup_manifest.tmp")).expect("the file exists");
    put(&server, "backup_manifest");
    assert!(!is_foreign(), "pg_basebackup outlived the daemon");
    put(&server, "postmaster.opts");
    assert!(is_foreign(), "a server has run here");
    server.data().mark_unfinished(COPIED).expect("marked");
    assert!(!is_foreign(), "the marker refers to this copy");
    put(&server, "global/new");
    let [new, control] = ["global/new", "global/pg_control"].map(|name| server.data_dir.join(name));
    fs::rename(new, control).expect("replaced");
    assert!(is_foreign());
}

/// If the marker of a move cannot be written, for example for lack of file descriptors, the next
/// attempt must not remove the data as its own. Promise P4.
#[test]
fn failed_marker_write_does_not_claim_foreign_data() {
    let dir = tempfile::tempdir().expect("a directory");
    // The marker's name has the maximum length, so the name of its temporary file is too long.
    let data_dir = dir.path().join("d".repeat(255 - ".surus-incomplete".len()));
    let server = Server { data_dir, ..Server::example(dir.path()) };
    put(&server, "global/pg_control");
    put(&server, "postmaster.opts");
    fs::write(with_suffix(&server.data_dir, ".surus-incomplete"), "basebackup\n").expect("written");
    assert_eq!(server.has_foreign_data(), Ok(true));
    server
        .data()
        .mark_unfinished("move-aside unknown /data")
        .expect_err("the temporary file name is too long");
    assert_eq!(server.has_foreign_data(), Ok(true));
}

/// Otherwise the data would be removed as the remains of an interrupted base backup. Promise P4.
#[test]
fn inaccessible_data_is_not_treated_as_unfinished() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    server.data().mark_unfinished("basebackup").expect("marked");
    put(&server, "global/1262");
    let control = server.data_dir.join("global/pg_control");
    symlink(&control, &control).expect("a symlink loop");
    assert!(after_restart(&server).has_foreign_data().is_err());
    assert!(
        server.data().mark_unfinished("copy").is_err(),
        "the marker would not identify the data"
    );
}

/// Otherwise an empty cluster would be created in place of the data. Promise P4.
#[test]
fn interrupted_initdb_does_not_claim_foreign_data() {
    for (file, is_obsolete) in [("postgresql.conf", false), ("backup_label", true)] {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        server.data().mark_unfinished(&BootstrapMarker::of_initdb().text()).expect("marked");
        put(&server, "global/pg_control");
        put(&server, file);
        assert_eq!(after_restart(&server).forget_initdb(), Ok(is_obsolete), "{file}");
        assert_eq!(
            server.data().unfinished().expect("the marker is readable").is_none(),
            is_obsolete,
            "{file}"
        );
    }
}

/// A nested cluster would lose its data if it were removed or moved with the data directory (P4).
#[tokio::test]
async fn nested_cluster_is_not_moved_or_removed() {
    for subdirectory in ["second", "15/main"] {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        put(&server, "PG_VERSION");
        put(&server, &format!("{subdirectory}/global/pg_control"));
        let moved = server.move_aside("failed").await.map(drop);
        for done in [moved, server.clear_data_directory().await] {
            let refused = done.expect_err("there is a nested cluster");
            assert!(refused.says("move it elsewhere"), "{refused}");
        }
    }
}

/// A data directory that was copied file by file still links to the original's WAL, which must not
/// be moved while the original server uses it. Promise P4.
#[tokio::test]
async fn wal_of_another_cluster_is_not_moved_or_removed() {
    let dir = tempfile::tempdir().expect("a directory");
    let [server, other] = ["one", "two"].map(|name| Server::example(&dir.path().join(name)));
    let wal = dir.path().join("wal");
    let segment = wal.join("000000010000000000000001");
    fs::create_dir(&wal).and_then(|()| fs::write(&segment, "")).expect("written");
    for server in [&server, &other] {
        put(server, "PG_VERSION");
        let link = server.data_dir.join("pg_wal");
        fs::remove_dir_all(&link).and_then(|()| symlink(&wal, &link)).expect("a link");
    }
    let running = Process::start(&other, "postgres", "");
    let moved =
        server.move_aside("failed").await.expect_err("a server is writing to the WAL directory");
    assert!(moved.says("belongs to the cluster in"), "{moved}");
    drop(running);
    fs::rename(&other.data_dir, dir.path().join("one/old")).expect("renamed");
    server.clear_data_directory().await.expect_err("the stopped cluster is in a sibling directory");
    assert!(segment.exists());
    fs::remove_file(dir.path().join("one/old/pg_wal")).expect("unlinked");
    server.clear_data_directory().await.expect("no other cluster uses the WAL");
    assert!(!segment.exists());
}

/// Otherwise no restore with a symlink could finish there, nor a partial base backup be removed.
#[test]
fn unlistable_parent_directory_is_not_an_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let is_root = rustix::process::geteuid().is_root();
    let run_as = Account::by_name("nobody").ok().filter(|_| is_root);
    run_as.iter().for_each(|account| account.own(dir.path()).expect("chown"));
    let server = Server { run_as, ..Server::example(dir.path()) };
    let (link, wal) = (server.data_dir.join("pg_wal"), dir.path().join("wal"));
    fs::create_dir(&wal).and_then(|()| fs::remove_dir_all(&link)).expect("made");
    symlink(&wal, &link).expect("a link");
    let change = |mode| fs::set_permissions(dir.path(), Permissions::from_mode(mode));
    change(0o311).expect("chmod");
    let links =
        external_dirs(server.files(), &server.data_dir, None).expect("the symlinks are readable");
    let refused = server.data().refuse_shared(&links);
    change(0o700).expect("chmod");
    assert_eq!((links.len(), refused), (1, Ok(())));
}

/// After a major upgrade, the old cluster is next to the new one and uses the same tablespace
/// locations. This must not block a base backup of the new cluster.
#[test]
fn clusters_of_different_versions_may_share_tablespace() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let old = Server { data_dir: dir.path().join("old"), ..server.clone() };
    let space = dir.path().join("space");
    for (server, major) in [(&server, 16), (&old, 15)] {
        put(server, "pg_tblspc/no_link");
        symlink(&space, server.data_dir.join("pg_tblspc/16384")).expect("a link");
        fs::write(server.data_dir.join("PG_VERSION"), format!("{major}\n")).expect("written");
        fs::create_dir_all(space.join(format!("PG_{major}_202209061"))).expect("mkdir");
    }
    let links =
        external_dirs(server.files(), &server.data_dir, None).expect("the symlinks are readable");
    assert_eq!(server.data().refuse_shared(&links), Ok(()));
    fs::write(old.data_dir.join("PG_VERSION"), "16\n").expect("written");
    assert!(
        server.data().refuse_shared(&links).is_err(),
        "the cluster is a copy that shares the symlinks"
    );
}

/// This test needs root.
mod slow {
    use super::*;
    use crate::testing::prerequisite::has;

    #[test]
    fn mount_inside_data_directory_is_not_emptied() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        for (name, is_foreign) in [("log", false), ("backups", true)] {
            put(&server, &format!("{name}/of/people"));
            assert_eq!(server.data().refuse_foreign_data_inside(), Ok(()));
            let subdirectory = server.data_dir.join(name);
            let mounted =
                Command::new("mount").args(["-t", "tmpfs", "none"]).arg(&subdirectory).output();
            let is_mounted = mounted.is_ok_and(|output| output.status.success());
            if !has("namespaces", is_mounted, "could not mount a tmpfs") {
                return;
            }
            let refused = server.data().refuse_foreign_data_inside();
            Command::new("umount").arg("-l").arg(&subdirectory).status().expect("umount runs");
            assert_eq!(refused.is_err(), is_foreign, "{name}");
        }
    }
}

/// Promise P4.
#[tokio::test]
async fn only_a_complete_manual_base_backup_is_accepted() {
    for (work, label, files, is_accepted) in [
        ("basebackup", "manual", &["backup_manifest"][..], true),
        ("basebackup", "rejected", &["backup_manifest.tmp"], false),
        ("basebackup", "without a manifest", &[], false),
        ("basebackup", "configured", &["backup_manifest", STAGING], false),
        ("basebackup", BACKUP_LABEL, &["backup_manifest"], false),
        ("script", "partly copied", &["backup_manifest"], false),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        server.data().mark_unfinished(work).expect("marked");
        files.iter().chain(&["global/pg_control"]).for_each(|name| put(&server, name));
        fs::write(server.data_dir.join("backup_label"), format!("LABEL: {label}\n"))
            .expect("written");
        assert_eq!(server.has_foreign_data(), Ok(is_accepted), "{label}");
        server.accept_manual_backup().await.expect("the directory is readable");
        assert_eq!(server.data().unfinished().expect("read").is_none(), is_accepted, "{label}");
    }
}
