//! Tests that new or restored data, and WAL that could not be archived, survive a power failure.
use std::fs;
use std::os::unix::fs::MetadataExt;

use surus_host::postgres::datadir::bootstrap_marker::Phase;
use surus_host::postgres::wal::archive_pending::Originals;
use surus_pure::config::CustomMethod;

use crate::disk::{create_data_dir, disk_with_power, large_disk_with_power};
use crate::harness::*;
use crate::provision::rewind::replace_pg_rewind;

/// The command does not fsync, and a restore that is marked as finished is not repeated.
#[tokio::test]
async fn finished_restore_survives_power_failure() {
    let Some(mut fixture) = Fixture::new() else { return };
    let Some(disk) = disk_with_power(fixture.dir.path()) else { return };
    let mut server = fixture.server("one");
    own(&server, &disk.mount);
    server.data_dir = disk.mount.join("data");
    let dir = server.data_dir.display();
    let command = format!("sh -c 'mkdir {dir} && echo 15 > {dir}/PG_VERSION'");
    let method = CustomMethod { command, ..CustomMethod::default() };
    server.custom_bootstrap(&method, "demo").await.expect("the restore succeeds");
    disk.cut_power().expect("cut the power");
    disk.restore_power().expect("no process is using the disk");
    let marker = server.data().bootstrap_marker().expect("read the marker");
    assert_eq!(marker.map(|marker| marker.phase), Some(Phase::Restored));
    let version = std::fs::read_to_string(server.data_dir.join("PG_VERSION"));
    assert_eq!(version.expect("the file exists"), "15\n");
}

/// Surus flushes the files instead of the tool.
#[tokio::test]
async fn initdb_and_base_backup_survive_power_failure() {
    let Some(mut fixture) = Fixture::new() else { return };
    let Some(disk) = large_disk_with_power(fixture.dir.path(), 256) else { return };
    let from = remote(&fixture.primary("source").await, "replicator");
    for name in ["created", "copied"] {
        let mut server = fixture.server(name);
        own(&server, &disk.mount);
        server.data_dir = disk.mount.join(name);
        match name {
            "created" => server.initdb(&[], "boss", None).await.expect("initdb"),
            _ => server.basebackup(&from, &[], &mut |_| {}).await.expect("copied"),
        }
        let pg_class = || fs::read(server.data_dir.join("base/1/1259")).expect("the file exists");
        let before = pg_class();
        disk.cut_power().expect("cut the power");
        disk.restore_power().expect("no process is using the disk");
        assert!(pg_class() == before, "{name}");
    }
}

/// The WAL may be on a separate disk, which syncing the data directory does not cover.
#[tokio::test]
async fn wal_of_finished_restore_survives_power_failure() {
    let Some(mut fixture) = Fixture::new() else { return };
    let Some(disk) = disk_with_power(fixture.dir.path()) else { return };
    let server = fixture.server("one");
    own(&server, &disk.mount);
    let (dir, wal) = (server.data_dir.display(), disk.mount.join("wal"));
    let at = wal.display();
    let command = format!("sh -c 'mkdir {dir} {at} && ln -s {at} {dir}/pg_wal && echo 1 > {at}/1'");
    let method = CustomMethod { command, ..CustomMethod::default() };
    server.custom_bootstrap(&method, "demo").await.expect("the restore succeeds");
    disk.cut_power().expect("cut the power");
    disk.restore_power().expect("no process is using the disk");
    assert_eq!(fs::read_to_string(wal.join("1")).expect("the file exists"), "1\n");
}

/// On btrfs, the data directory is a subvolume with a separate device number.
#[tokio::test]
async fn move_aside_keeps_volume_and_survives_power_failure() {
    let Some(mut fixture) = Fixture::new() else { return };
    let Some(disk) = disk_with_power(fixture.dir.path()) else { return };
    let mut server = fixture.server("one");
    server.data_dir = disk.mount.join("data");
    create_data_dir(&server.data_dir).expect("create the directory");
    let version = server.data_dir.join("PG_VERSION");
    fs::write(&version, "15\n").expect("written");
    [&disk.mount, &server.data_dir, &version].into_iter().for_each(|path| own(&server, path));
    rustix::fs::syncfs(fs::File::open(&disk.mount).expect("opened")).expect("flushed");
    let device = || server.data_dir.metadata().expect("the directory exists").dev();
    let before = device();
    let aside = server.move_aside("failed").await.expect("moved");
    assert_eq!(device(), before);
    disk.cut_power().expect("cut the power");
    disk.restore_power().expect("no process is using the disk");
    assert!(aside.join("PG_VERSION").exists() && !version.exists());
}

/// pg_rewind does not fsync, while the marker of a rewind in progress is removed durably.
#[tokio::test]
async fn rewound_data_survives_power_failure() {
    let Some(mut fixture) = Fixture::new() else { return };
    let Some(disk) = large_disk_with_power(fixture.dir.path(), 256) else { return };
    let mut server = fixture.server("one");
    own(&server, &disk.mount);
    server.data_dir = disk.mount.join("data");
    server.initdb(&[], "boss", server.connection.password.as_ref()).await.expect("initdb");
    replace_pg_rewind(
        &mut server,
        "echo 'pg_rewind: need to copy 5 MB' >&2\necho new > \"${1#*=}/copied\"",
    );
    server.rewind_once(&remote(&server, "rewinder"), &[], LONG).await.expect("the rewind succeeds");
    disk.cut_power().expect("cut the power");
    disk.restore_power().expect("no process is using the disk");
    assert_eq!(server.data().unfinished(), Ok(None));
    let copied = fs::read_to_string(server.data_dir.join("copied"));
    assert_eq!(copied.expect("the file exists"), "new\n");
}

/// PostgreSQL removes the original segment as soon as it is marked as archived.
#[tokio::test]
async fn preserved_unarchived_wal_survives_power_failure() {
    let Some(mut fixture) = Fixture::new() else { return };
    let Some(disk) = large_disk_with_power(fixture.dir.path(), 256) else { return };
    let mut server = fixture.server("one");
    server.data_dir = disk.mount.join("data");
    let (name, wal) = (String::from("000000010000000000000001"), server.data_dir.join("pg_wal"));
    let status = wal.join("archive_status");
    let files = [wal.join(&name), status.join(format!("{name}.ready"))];
    fs::create_dir_all(&status).expect("mkdir");
    files.iter().for_each(|file| fs::write(file, "the only copy").expect("written"));
    let dirs = [&disk.mount, &server.data_dir, &wal, &status];
    dirs.into_iter().chain(&files).for_each(|path| own(&server, path));
    let names = std::slice::from_ref(&name);
    server.preserve_unarchived(names, Originals::Stay).await.expect("kept");
    disk.cut_power().expect("cut the power");
    disk.restore_power().expect("no process is using the disk");
    let kept = fs::read_to_string(server.wal().unarchived_dir().join(&name));
    assert_eq!(kept.expect("the file exists"), "the only copy");
}
