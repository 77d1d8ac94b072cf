//! Tests disks with too little free space for a base backup or a rewind.
use std::fs;
use std::path::Path;

use surus_host::node::provision::free_space;
use surus_host::postgres::Server;
use surus_host::postgres::datadir::free_space::size_of;
use surus_host::postgres::wal::archive_pending::Originals;
use surus_host::postgres::wal::prune::retained_wal_bytes;
use surus_pure::flow::node::State;
use surus_pure::operation::Operation;

use crate::contract::Site;
use crate::datadir::contents::Mount;
use crate::harness::*;
use crate::operations::RealNode;

const MB: u64 = 1024 * 1024;

fn fill(dir: &Path, mb: u64) {
    fs::create_dir_all(dir).expect("mkdir");
    fs::write(dir.join("file"), vec![1; (mb * MB) as usize]).expect("written");
}

/// The error lists what can be removed, and the check passes after the removal. Data that will be
/// replaced is counted as free space.
#[tokio::test]
async fn free_space_check_fails_until_space_is_freed() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let disk = server.data_dir.with_file_name("disk");
    let Some(_mount) = Mount::tmpfs_of(&disk, "200m") else { return };
    let server = Server { data_dir: disk.join("data"), ..server };
    server
        .check_free_space(None, false)
        .await
        .expect("the disk is empty and the data directory does not exist yet");
    server.check_free_space(Some(100 * MB), false).await.expect("100 MB fits");
    let refused = server.check_free_space(Some(150 * MB), false).await.expect_err("larger");
    assert!(refused.says("no directories were moved aside"), "{refused}");

    fill(&server.data_dir, 30);
    let (aside, foreign) = (disk.join("data.diverged.2"), disk.join("data.old"));
    fill(&aside, 110);
    fill(&foreign, 1);
    let refused = server.check_free_space(None, false).await.expect_err("only 59 MB is free");
    assert!(refused.says(&format!("{} (110 MB)", aside.display())), "{refused}");
    assert!(
        !refused.says("data.old"),
        "foreign directories are not suggested for removal: {refused}"
    );
    server
        .check_free_space(None, true)
        .await
        .expect("there is enough space with the 30 MB being replaced");
    fs::remove_dir_all(&aside).expect("removed");
    server.check_free_space(None, false).await.expect("there is enough free space again");
}

/// The archive has been unavailable for days, and the pending WAL does not fit on the disk twice.
#[tokio::test]
async fn pending_wal_without_space_for_copy_is_moved_or_left() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let disk = server.data_dir.with_file_name("disk");
    let Some(_mount) = Mount::tmpfs_of(&disk, "100m") else { return };
    own(&server, &disk);
    let server = Server { data_dir: disk.join("data"), run_as: None, ..server };
    let (wal, name) = (server.data_dir.join("pg_wal"), String::from("000000010000000000000001"));
    fs::create_dir_all(wal.join("archive_status")).expect("mkdir");
    fs::write(wal.join(&name), vec![1; (30 * MB) as usize]).expect("written");
    let ready = wal.join(format!("archive_status/{name}.ready"));
    fs::write(&ready, "").expect("written");
    let files = [name.clone()];
    let refused =
        server.preserve_unarchived(&files, Originals::Stay).await.expect_err("70 MB left");
    assert!(refused.says("70 MB available, 94 MB required"), "{refused}");
    assert!(ready.exists() && !server.wal().unarchived_dir().exists());
    let kept = server.preserve_unarchived(&files, Originals::Go).await.expect("moved");
    assert_eq!(fs::metadata(kept.join(&name)).expect("there").len(), 30 * MB);
    assert!(!wal.join(&name).exists() && !ready.exists());
    assert_eq!(server.data().unfinished(), Ok(Some("clear".into())));
}

#[tokio::test]
async fn source_reports_its_size() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let bytes = size_of(&server.connection).await.expect("the size query succeeds");
    assert!((MB..1024 * MB).contains(&bytes), "{bytes}");
    let wal = retained_wal_bytes(&server.connection).await;
    assert!((16 * MB..1024 * MB).contains(&wal), "{wal}");
}

/// Data that is moved aside still occupies space, while data that is removed for the base backup
/// does not. 64 MB must remain free.
#[actix::test]
async fn node_checks_free_space_before_repairing_data() {
    let Some(mut fixture) = Fixture::new() else { return };
    let mut daemon = RealNode::new(fixture.dir.path(), "  use_pg_rewind: true\n").await;
    let server = fixture.server("one");
    let disk = server.data_dir.with_file_name("disk");
    let Some(_mount) = Mount::tmpfs_of(&disk, "100m") else { return };
    let server = Server { data_dir: disk.join("data"), run_as: None, ..server };
    fill(&server.data_dir, 50);
    let copy = async || free_space::for_copy(&daemon.0, &server, None).await.is_ok();
    assert!(copy().await);
    for kept in ["rewind", "bootstrap restored 0123abcd backup"] {
        server.data().mark_unfinished(kept).expect("marked");
        assert!(!copy().await, "{kept}");
        server.data().mark_finished().expect("unmarked");
    }
    assert!(free_space::for_copy_keeping_data(&daemon.0, &server).await.is_err());
    let rewind = async || free_space::for_rewind(&daemon.0, &server).await.is_ok();
    assert!(rewind().await, "no rewind is pending");
    daemon.0.seen.borrow_mut().node_state = Some(State::Rejoining);
    assert!(!rewind().await);

    // If the data were moved aside without space for the next base backup, the node would have no
    // data until an operator frees some.
    *daemon.0.server.borrow_mut() = Some(server.clone());
    let aside = Operation::MoveDataDirectoryAside { suffix: "diverged".into() };
    let refused = daemon
        .execute(aside)
        .await
        .expect_err("a base backup does not fit next to the existing data");
    assert!(refused.says("MB required") && server.data_dir.join("file").exists(), "{refused}");
}
