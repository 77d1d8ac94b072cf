use std::fs;
use std::path::Path;

use super::*;
use crate::postgres::testing::{control_data, install, with_programs};

/// Returns a cleanly stopped server.
fn stopped(dir: &Path) -> Server {
    let server = with_programs(dir, &[("pg_controldata", &control_data("shut down"))]);
    fs::create_dir(server.data_dir.join("global")).expect("mkdir");
    fs::write(server.data_dir.join("PG_VERSION"), "16").expect("written");
    fs::write(server.data_dir.join("global/pg_control"), "").expect("written");
    server
}

/// Returns a server whose delta copy was interrupted after its first write.
async fn interrupted(dir: &Path) -> Server {
    let server = stopped(dir);
    server.reuse_for_delta().await.expect("the data is reused");
    fs::remove_file(server.data_dir.join("global/pg_control")).expect("removed");
    server
}

async fn next_baseline(server: &Server) -> Option<Baseline> {
    server.reuse_for_delta().await.expect("the data is reused");
    server.delta_record().await.expect("the record is readable").baseline
}

/// Spec: CPY-8, CPY-10.
#[tokio::test]
async fn baseline_outlasts_control_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = interrupted(dir.path()).await;
    let restarted = Server { held: Default::default(), ..server };
    assert_eq!(restarted.inspect().await.expect("inspected").data, DataDirectory::Incomplete);
    assert_eq!(restarted.has_resumable_copy().await, Ok(true));
    assert!(next_baseline(&restarted).await.is_some());
}

/// Spec: CPY-10.
#[tokio::test]
async fn other_changes_to_directory_void_baseline() {
    for marker in ["delta", BASEBACKUP, "rewind", COPIED] {
        let dir = tempfile::tempdir().expect("a directory");
        let server = interrupted(dir.path()).await;
        server.data().mark_unfinished(marker).expect("marked");
        assert_eq!(next_baseline(&server).await, None, "{marker}");
    }
    let dir = tempfile::tempdir().expect("a directory");
    let server = interrupted(dir.path()).await;
    fs::write(server.data_dir.join("global/pg_control"), "").expect("written");
    install(dir.path(), "pg_controldata", &control_data("in production"));
    assert_eq!(next_baseline(&server).await, None, "the operator has replaced the data");
    fs::remove_file(server.data_dir.join("global/pg_control")).expect("removed");
    assert_eq!(next_baseline(&server).await, None, "the baseline does not return");
}

/// Spec: CPY-10.
#[tokio::test]
async fn reboot_voids_baseline_without_checksums() {
    for checksums in [false, true] {
        let dir = tempfile::tempdir().expect("a directory");
        let server = interrupted(dir.path()).await;
        let mut record = server.delta_record().await.expect("the record is readable");
        record.boot_id = "earlier".into();
        record.baseline.as_mut().expect("a baseline").checksums = checksums;
        server.save_delta_record(&record).await.expect("saved");
        assert_eq!(next_baseline(&server).await.is_some(), checksums);
    }
}

/// A base backup to a mount point is staged, because pg_basebackup rejects `lost+found`.
/// Spec: CPY-11.
#[tokio::test]
async fn large_staged_base_backup_is_moved_into_place() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = with_programs(dir.path(), &[("pg_controldata", "exit 1")]);
    fs::rename(server.data_dir.join("pg_wal"), server.data_dir.join("lost+found")).expect("moved");
    let target = server.begin_populate(BASEBACKUP).await.expect("begun");
    let table = fs::File::create(target.path.join("table")).expect("created");
    table.set_len(RESUMED_BYTES_MIN - 1).expect("extended");
    assert_eq!(server.has_resumable_copy().await, Ok(false));
    table.set_len(RESUMED_BYTES_MIN).expect("extended");
    assert_eq!(server.has_resumable_copy().await, Ok(true));
    let space = dir.path().join("space");
    server.data().record_tablespaces(std::slice::from_ref(&space), &[], 16).expect("recorded");
    fs::create_dir_all(space.join(STAGING).join("PG_16_1")).expect("mkdir");
    fs::create_dir(target.path.join("pg_tblspc")).expect("mkdir");
    symlink(space.join(STAGING), target.path.join("pg_tblspc/7")).expect("a link");
    assert_eq!(next_baseline(&server).await, None);
    assert!(space.join("PG_16_1").exists() && !server.data_dir.join("pg_tblspc/7").is_symlink());
    assert!(server.data_dir.join("table").exists() && !target.path.exists());
}

#[test]
fn record_of_0_4_0_is_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let data_dir = "/tmp/golden/c/node2/pg/data".into();
    let server = Server { data_dir, ..Server::example(dir.path()) };
    let sample = crate::testing::golden("0.4.0/markers").join(DELTA_RECORD);
    fs::create_dir_all(&server.state_dir).expect("mkdir");
    fs::copy(sample, server.state_dir.join(DELTA_RECORD)).expect("copied");
    let baseline = server.data().read_delta_record().expect("the record is readable").baseline;
    assert_eq!(baseline.map(|it| (it.timeline, it.bound.0)), Some((2, 50_333_240)));
}
