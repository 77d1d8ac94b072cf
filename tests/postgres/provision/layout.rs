//! Tests base backups and repairs on layouts that PostgreSQL accepts but its tools reject.
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use surus_host::postgres::Server;
use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::provision::basebackup::Remote;
use surus_pure::operation::StopMode;

use crate::datadir::contents::Mount;
use crate::harness::*;

fn make_dir(server: &Server, dir: PathBuf) -> PathBuf {
    fs::create_dir(&dir).expect("mkdir");
    own(server, &dir);
    dir
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("the directory exists").flatten();
    let mut names: Vec<_> =
        entries.map(|it| it.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// Creates a table in a tablespace at `from`. Returns the source, and the option that maps the
/// tablespace to `to`.
async fn tablespace(primary: &Server, from: PathBuf, to: &Path) -> (Remote, String) {
    let from = make_dir(primary, from);
    sql(primary, &format!("CREATE TABLESPACE s LOCATION '{}'", from.display())).await;
    sql(primary, "CREATE TABLE t TABLESPACE s AS SELECT 42 AS x").await;
    let mapping = format!("--tablespace-mapping={}={}", from.display(), to.display());
    (Remote { tablespaces: vec![from], ..remote(primary, "replicator") }, mapping)
}

async fn assert_serves_table(replica: &Server, primary: &Server) {
    replica.start(&files(replica, Some(primary)), LONG, Ready::Accepting).await.expect("start");
    assert_eq!(sql(replica, "SELECT x::text FROM t").await.as_deref(), Some("42"));
    replica.stop(StopMode::Immediate, None).await.expect("stop");
}

/// A mount point has `lost+found`, and pg_upgrade leaves the previous version's directory.
#[tokio::test]
async fn tablespace_and_waldir_with_other_entries_are_filled() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    let [space, wal] = ["space", "wal"].map(|it| make_dir(&replica, replica.state_dir.join(it)));
    for other in [space.join("lost+found"), space.join("PG_9_1"), wal.join("lost+found")] {
        fs::create_dir(other).expect("mkdir");
    }
    let (from, mapping) = tablespace(&primary, primary.state_dir.join("space"), &space).await;
    let options = [mapping, format!("--waldir={}", wal.display()), no_sync()];
    for _ in 0..2 {
        replica.basebackup(&from, &options, &mut |_| {}).await.expect("copied");
        assert_serves_table(&replica, &primary).await;
        let location = replica.data_dir.join("pg_tblspc");
        assert_eq!(fs::read_link(location.join(&names(&location)[0])).ok(), Some(space.clone()));
        assert_eq!(names(&space).len(), 3, "the staging directory is gone");
        replica.check_basebackup(&options).await.expect("the WAL is this replica's");
        replica.clear_data_directory().await.expect("cleared");
        assert_eq!(names(&space), ["PG_9_1", "lost+found"]);
    }
}

#[tokio::test]
async fn tablespace_inside_data_directory_is_copied() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    let inside = replica.data_dir.join("space");
    let (from, mapping) = tablespace(&primary, primary.data_dir.join("space"), &inside).await;
    let options = [mapping, no_sync()];
    for _ in 0..2 {
        replica.basebackup(&from, &options, &mut |_| {}).await.expect("copied");
        assert!(names(&inside)[0].starts_with("PG_"));
        assert_serves_table(&replica, &primary).await;
        replica.clear_data_directory().await.expect("cleared");
        assert!(!replica.data_dir.join(".surus-copy").exists());
        // The second copy is staged as a whole.
        fs::create_dir_all(replica.data_dir.join("lost+found")).expect("mkdir");
    }
}

fn fake_cluster(server: &Server) {
    make_dir(server, server.data_dir.clone());
    make_dir(server, server.data_dir.join("pg_tblspc"));
    fs::write(server.data_dir.join("PG_VERSION"), "15\n").expect("written");
}

/// The sibling directory has the same device number, but no file can be renamed into it.
#[tokio::test]
async fn tablespace_on_bind_mount_is_moved_aside_inside_it() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    fake_cluster(&server);
    let volume = make_dir(&server, server.state_dir.join("volume"));
    make_dir(&server, volume.join("PG_15_1"));
    let space = server.state_dir.join("space");
    let Some(_mount) = Mount::bind(&volume, &space) else { return };
    let link = server.data_dir.join("pg_tblspc/16384");
    let as_postgres = server.files().as_postgres_user(|| symlink(&space, &link));
    as_postgres.expect("a link");
    let aside = server.move_aside("diverged").await.expect("moved");
    assert!(aside.join("pg_tblspc/16384/PG_15_1").exists());
    assert_eq!(names(&space), [".surus-aside"]);
}

#[tokio::test]
async fn data_directory_with_mounted_wal_is_left_intact() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    fake_cluster(&server);
    let volume = make_dir(&server, server.state_dir.join("volume"));
    let Some(_mount) = Mount::bind(&volume, &server.data_dir.join("pg_wal")) else { return };
    let refused = server.clear_data_directory().await.expect_err("pg_wal cannot be removed");
    assert!(refused.says("pg_wal is a mount point"), "{refused}");
    assert!(server.data_dir.join("PG_VERSION").exists());
    assert_eq!(server.data().unfinished(), Ok(None));
}
