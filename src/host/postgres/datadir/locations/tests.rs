use std::fs::Permissions;
use std::os::unix::fs::{PermissionsExt, symlink};

use super::*;
use crate::os::account::Account;
use crate::postgres::Server;
use crate::postgres::testing::Process;
use surus_pure::cluster::facts::DataDirectory;

/// After a reboot without the mount, a base backup would fill the underlying disk.
#[tokio::test]
async fn unmounted_data_directory_is_not_treated_as_empty() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    fs::remove_dir_all(&server.data_dir).expect("the directory exists");
    fs::create_dir(&server.data_dir).expect("mkdir");
    let found = async || server.inspect().await.expect("the inspection succeeds").data;
    server.data().record_locations();
    assert_eq!(found().await, DataDirectory::Empty, "the file system is mounted");
    let wal = dir.path().join("wal");
    fs::create_dir(&wal).expect("mkdir");
    fs::write(wal.join("000000010000000000000001"), "").expect("written");
    // The data directory itself is not a mount point.
    let record_at = |data: &Path, mount: &Path| {
        let (data, mount, wal) = (data.display(), mount.display(), wal.display());
        let text = format!("data {data}\nmount {mount}\nwal {wal}\n");
        fs::write(server.data().locations_file(), text).expect("written");
    };
    let record = |data: &Path| record_at(data, &server.data_dir);
    record_at(&server.data_dir, dir.path());
    assert_eq!(found().await, DataDirectory::Empty, "the state file was on the same file system");
    record_at(&server.data_dir, Path::new("/proc"));
    assert_eq!(found().await, DataDirectory::Empty, "something is mounted there");
    record(&server.data_dir);
    let message = found().await.to_string();
    assert!(message.contains("nothing is mounted at"), "{message}");
    assert_eq!(server.data().left_behind(), Ok(Vec::new()), "the unmounted cluster needs its WAL");
    record(Path::new("/other"));
    assert_eq!(found().await, DataDirectory::Empty, "postgresql.data_dir has changed");
    record(&server.data_dir);
    for result in [server.begin_populate("copy").await, server.begin_restore("delta").await] {
        let refused = result.err().expect("the operation resumes after a reboot");
        assert!(refused.says("nothing is mounted at"), "{refused}");
    }
    server.clear_data_directory().await.expect("the operator requests a new copy");
    assert_eq!(found().await, DataDirectory::Empty);
    fs::write(server.data_dir.join("PG_VERSION"), "15").expect("written");
    server.clear_data_directory().await.expect("the cluster is removed for a new copy");
    assert_eq!(
        server.data().recorded(MOUNT).map(|found| found.len()),
        Ok(1),
        "the mount point stays recorded"
    );
}

/// Otherwise no base backup succeeds until the operator also empties the external directories.
/// Source: patroni/patroni#3635.
#[tokio::test]
async fn external_files_of_emptied_cluster_are_moved_aside() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let [wal, space] = ["wal", "space"].map(|name| dir.path().join(name));
    let (segment, version) = ("000000010000000000000001", "PG_15_202209061");
    fs::remove_dir_all(&server.data_dir).expect("the directory exists");
    fs::create_dir_all(server.data_dir.join("pg_tblspc")).expect("mkdir");
    fs::create_dir(&wal).expect("mkdir");
    fs::create_dir_all(space.join(version)).expect("mkdir");
    fs::write(wal.join(segment), "").expect("written");
    fs::write(server.data_dir.join("PG_VERSION"), "15\n").expect("written");
    symlink(&wal, server.data_dir.join("pg_wal")).expect("a link");
    symlink(&space, server.data_dir.join("pg_tblspc/16384")).expect("a link");
    server.assign_copy_id().await.expect("an ID is assigned");
    assert_eq!(server.data().left_behind(), Ok(Vec::new()), "the cluster is in place");
    let kept = dir.path().join("kept");
    fs::rename(&server.data_dir, &kept).expect("moved");
    assert_eq!(
        server.data().left_behind(),
        Ok(Vec::new()),
        "the moved cluster still needs the files"
    );
    fs::remove_dir_all(&kept).expect("removed");
    server.clear_data_directory().await.expect("a new copy is requested, regardless of the mount");
    server.begin_populate("basebackup").await.expect("the next base backup starts");
    let is_free = |dir: &Path| fs::read_dir(dir).expect("the directory remains").next().is_none();
    assert!(is_free(&wal) && is_free(&space));
    assert!(dir.path().join("wal.left").join(segment).exists());
    assert!(dir.path().join("space.left").join(version).exists());
}

/// Moves the server's WAL to a new external directory, and returns the path of a segment in it.
fn move_wal(server: &Server, wal: &Path) -> PathBuf {
    fs::create_dir(wal).expect("mkdir");
    fs::remove_dir_all(server.data_dir.join("pg_wal")).expect("the directory exists");
    symlink(wal, server.data_dir.join("pg_wal")).expect("a link");
    let segment = wal.join("000000010000000000000001");
    fs::write(&segment, "").expect("written");
    segment
}

/// A sibling of a mount point is on a different file system, and the PostgreSQL OS user cannot
/// write everywhere. This must not block the base backup until the operator empties the directory.
#[tokio::test]
async fn failure_to_move_leftovers_does_not_block_base_backup() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    // The name is so long that a sibling with a suffix exceeds the file name limit.
    let segment = move_wal(&server, &dir.path().join("w".repeat(252)));
    server.data().record_locations();
    fs::remove_dir_all(&server.data_dir).expect("removed");
    server.begin_populate("basebackup").await.expect("the WAL can be stored elsewhere");
    assert!(segment.exists());
}

/// Otherwise the cluster's WAL would be missing when the cluster is moved back.
#[tokio::test]
async fn wal_is_kept_if_sibling_directory_is_unreadable() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let segment = move_wal(&server, &dir.path().join("wal"));
    server.data().record_locations();
    let kept = dir.path().join("kept");
    fs::rename(&server.data_dir, &kept).expect("moved");
    let endless = kept.join("pg_tblspc/7");
    fs::create_dir(kept.join("pg_tblspc")).expect("mkdir");
    symlink(&endless, &endless).expect("a link");
    let unknown = server.data().left_behind().expect_err("the symlink cannot be resolved");
    assert!(unknown.says("could not resolve symlink"), "{unknown}");
    server.begin_populate("basebackup").await.expect("the WAL can be stored elsewhere");
    assert!(segment.exists());
}

/// The PostgreSQL OS user may be able to traverse the parent directory but not list it. The WAL of
/// a cluster that was renamed within that directory must not be moved aside.
#[test]
fn wal_is_kept_if_parent_directory_cannot_be_listed() {
    let dir = tempfile::tempdir().expect("a directory");
    let run_as =
        geteuid().is_root().then(|| Account::by_name("nobody").expect("the OS user exists"));
    run_as.iter().for_each(|account| account.own(dir.path()).expect("chown"));
    let server = Server { run_as, ..Server::example(dir.path()) };
    move_wal(&server, &dir.path().join("wal"));
    server.data().record_locations();
    fs::rename(&server.data_dir, dir.path().join("kept")).expect("moved");
    let change = |mode| fs::set_permissions(dir.path(), Permissions::from_mode(mode));
    change(0o311).expect("chmod");
    let left = server.data().left_behind();
    change(0o700).expect("chmod");
    assert!(left.is_err(), "{left:?}");
}

/// Otherwise the cluster's WAL would be missing when the cluster is moved back.
#[test]
fn cluster_moved_next_to_symlink_target_keeps_its_wal() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    move_wal(&server, &dir.path().join("wal"));
    let link = dir.path().join("links/data");
    fs::create_dir(dir.path().join("links")).expect("mkdir");
    symlink(&server.data_dir, &link).expect("a link");
    let linked = Server { data_dir: link, ..server.clone() };
    linked.data().record_locations();
    fs::rename(&server.data_dir, dir.path().join("kept")).expect("moved");
    fs::create_dir(&server.data_dir).expect("mkdir");
    assert_eq!(linked.data().left_behind(), Ok(Vec::new()));
}

/// The operator has moved the data directory to another disk and started the server there. Its WAL
/// must not be moved aside while it is being written.
#[test]
fn wal_of_moved_server_is_kept_while_it_runs() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    move_wal(&server, &dir.path().join("wal"));
    server.data().record_locations();
    let moved = Server::example(&dir.path().join("other/disk"));
    fs::remove_dir_all(&moved.data_dir).expect("the directory exists");
    fs::rename(&server.data_dir, &moved.data_dir).expect("moved");
    fs::create_dir(&server.data_dir).expect("mkdir");
    let running = Process::start(&moved, "postgres", "");
    assert_eq!(server.data().left_behind(), Ok(Vec::new()));
    drop(running);
    assert_eq!(server.data().left_behind().map(|left| left.len()), Ok(1));
}

/// Otherwise a symlink next to the data directory would prevent the removal of a base backup that
/// was never started.
#[test]
fn inaccessible_path_is_not_a_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let (server, link) = (Server::example(dir.path()), dir.path().join("link"));
    symlink("/proc/1/root/absent", &link).expect("a link");
    assert_eq!(server.data().may_be_cluster(&link), Ok(false));
}
