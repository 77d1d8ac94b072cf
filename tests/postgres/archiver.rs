//! Tests that Surus archives history files without disturbing PostgreSQL's archiver.
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use surus_host::postgres::Server;
use surus_host::postgres::conf::files::{ConfFiles, Signal};
use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::wal::archive_history::{Archiving, HistoryArchiving};
use surus_host::postgres::wal::archive_pending::Originals;
use surus_pure::operation::StopMode;

use crate::harness::{Fixture, LONG, files, own, sql};

/// Returns a primary and its archive. The command creates the file `overlap` there if it runs twice
/// at the same time. It rejects a file that exists, as the example in PostgreSQL's manual does.
async fn archiving_primary(fixture: &mut Fixture) -> (Server, PathBuf) {
    let (server, archive) = (fixture.primary("one").await, fixture.archive());
    let command = format!(
        "mkdir {0}/busy || touch {0}/overlap; sleep 0.3; rmdir {0}/busy; \
         test ! -e {0}/%f && cp %p {0}/%f",
        archive.display()
    );
    restart_with(&server, "on", &command, Signal::None).await;
    (server, archive)
}

async fn restart_with(server: &Server, mode: &str, command: &str, signal: Signal) {
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    let ready = if signal == Signal::Standby { Ready::Accepting } else { Ready::ReadWrite };
    let mut files = ConfFiles { signal, ..files(server, None) };
    files.arguments.push(format!("--archive_mode={mode}"));
    files.arguments.push(format!("--archive_command={command}"));
    server.start(&files, LONG, ready).await.expect("start");
}

/// Gives the archiver three segments, and returns the name of the last one.
async fn complete_segments(server: &Server) -> String {
    let switch = "SELECT pg_walfile_name(pg_switch_wal()) FROM pg_create_restore_point('end')";
    sql(server, switch).await;
    sql(server, switch).await;
    sql(server, switch).await.expect("a name")
}

fn write_archived_history(server: &Server, timeline: u32, history: &str) {
    let name = format!("{timeline:08X}.history");
    for (path, text) in [(name.clone(), history), (format!("archive_status/{name}.done"), "")] {
        let path = server.data_dir.join("pg_wal").join(path);
        fs::write(&path, text).expect("written");
        own(server, &path);
    }
}

/// Archives the histories below `timeline`, whose own history is already archived.
async fn archive_below(server: &Server, timeline: u32, history: &str) -> HistoryArchiving {
    write_archived_history(server, timeline, history);
    let archiving = server.archiving().await.expect("the server responds");
    server
        .archive_histories_up_to(timeline, &archiving, None, None)
        .await
        .expect("pg_wal is usable")
}

async fn wait_for_file(path: &Path) {
    let appearance = async {
        while !path.exists() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LONG, appearance).await.expect("the file is archived");
}

/// PostgreSQL runs one archive_command at a time, so a command may use a fixed temporary file. An
/// overlap would then store a segment under the name of a history file, and every restore across
/// that timeline would fail.
#[tokio::test]
async fn history_is_not_archived_concurrently_with_wal() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (server, archive) = archiving_primary(&mut fixture).await;
    let (skips_2, follows_3) = ("1\t0/3\ta\n", "1\t0/3\ta\n3\t0/5\tb\n");
    // The archive already has the history of timeline 3, and rejects it.
    fs::write(archive.join("00000003.history"), skips_2).expect("written");
    for (timeline, history) in [(3, skips_2), (4, follows_3)] {
        let last = complete_segments(&server).await;
        assert_eq!(archive_below(&server, timeline, history).await, HistoryArchiving::Whole);
        wait_for_file(&archive.join(last)).await;
        assert!(!archive.join("overlap").exists(), "timeline {timeline}");
    }
    assert_eq!(fs::read_to_string(archive.join("00000002.history")).expect("archived"), skips_2);
}

/// A restore to the latest timeline would stop at the first missing file.
#[tokio::test]
async fn archiver_gets_history_of_every_skipped_id() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (server, archive) = (fixture.primary("one").await, fixture.archive());
    restart_with(&server, "on", &format!("cp %p {}/%f", archive.display()), Signal::None).await;
    write_archived_history(&server, 80, "1\t0/3\ta\n");
    // Surus makes the same requests whether the archiver calls a library or a command.
    let outcome = server.archive_histories_up_to(80, &Archiving::Library, None, None).await;
    assert_eq!(outcome, Ok(HistoryArchiving::Whole));
    assert!((2..80).all(|number| archive.join(format!("{number:08X}.history")).exists()));
}

/// A standby has an archiver with archive_mode=always. It has already removed the first segment.
#[tokio::test]
async fn archiver_of_primary_or_standby_takes_retained_wal() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (server, archive) = (fixture.primary("one").await, fixture.archive());
    let command = format!("cp %p {}/%f", archive.display());
    restart_with(&server, "on", "false", Signal::None).await;
    let switch = "SELECT pg_walfile_name(pg_switch_wal()) FROM pg_create_restore_point('end')";
    let mut names = Vec::new();
    for _ in 0..3 {
        names.push(sql(&server, switch).await.expect("a name"));
    }
    sql(&server, "CHECKPOINT").await;
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    for (signal, names) in [(Signal::Standby, &names[..2]), (Signal::None, &names[2..])] {
        server.preserve_unarchived(names, Originals::Stay).await.expect("retained");
        fs::remove_file(server.data_dir.join("pg_wal").join(&names[0])).expect("removed");
        restart_with(&server, "always", &command, signal).await;
        let outcome = server.archive_preserved(None, LONG, &mut String::new()).await;
        assert_eq!(outcome.expect("offered").archived, names);
        assert!(names.iter().all(|name| archive.join(name).exists()));
    }
}

/// PostgreSQL archives no WAL while it has a request for a history file.
#[tokio::test]
async fn rejected_history_does_not_block_wal() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (server, archive) = archiving_primary(&mut fixture).await;
    fs::write(archive.join("00000002.history"), "1\t0/2\tforeign\n").expect("written");
    match archive_below(&server, 3, "1\t0/3\ta\n").await {
        HistoryArchiving::Lacks(numbers, why) => {
            assert!(numbers == [2] && why.contains("could not archive"), "{numbers:?}: {why}");
        }
        other => panic!("{other:?}"),
    }
    wait_for_file(&archive.join(complete_segments(&server).await)).await;
}
