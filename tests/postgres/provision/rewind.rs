//! Tests pg_rewind after a crash. Crash recovery runs first, which requires the configuration files
//! and no signal file. Also tests that a failed rewind does not leave data that appears valid.
use std::os::unix::fs::{PermissionsExt, symlink};
use std::time::Duration;

use surus_host::postgres::Server;
use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::provision::basebackup::Remote;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::failover::data_loss::divergence_point;
use surus_pure::operation::{Operation, Report, Source, StopMode};

use crate::contract::Site;
use crate::harness::*;
use crate::operations::RealNode;
use crate::slow_start::{bootstrapped_node, execute_ok, standby, stop};

fn is_streaming(facts: &SqlFacts) -> bool {
    facts.replication_state.as_deref() == Some("streaming")
}

/// Promotes the replica and writes to both servers, so that they diverge.
async fn diverge(old: &Server, new: &Server) {
    facts_when(new, is_streaming).await;
    new.promote(None, LONG).await.expect("promoted");
    new.checkpoint().await.expect("checkpoint");
    sql(old, "CREATE TABLE lost AS SELECT 1 AS x").await;
    sql(new, "CREATE TABLE kept AS SELECT 1 AS x").await;
}

/// Returns a primary and its promoted replica, which have diverged.
async fn diverged_servers(fixture: &mut Fixture) -> (Server, Server) {
    let one = fixture.primary("one").await;
    let two = fixture.replica("two", &one).await;
    diverge(&one, &two).await;
    (one, two)
}

/// PostgreSQL would archive such a segment after a promotion, although its end has diverged.
fn abandoned_segments_without_status(server: &Server) -> Vec<String> {
    let wal = server.data_dir.join("pg_wal");
    let entries = std::fs::read_dir(&wal).expect("pg_wal is readable").flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let has_status = |name: &String| {
        ["done", "ready"].iter().any(|it| wal.join(format!("archive_status/{name}.{it}")).exists())
    };
    names.filter(|it| it.len() == 24 && it.starts_with("00000001") && !has_status(it)).collect()
}

async fn rewind_and_verify(server: &Server, leader: &Server) {
    server.rewind_once(&remote(leader, "rewinder"), &[], LONG).await.expect("rewound");
    assert_eq!(abandoned_segments_without_status(server), [""; 0]);
    server.write_passfile(&remote(leader, "replicator").passfile).await.expect("passfile");
    server.start(&files(server, Some(leader)), LONG, Ready::Accepting).await.expect("start");
    facts_when(server, |facts| is_streaming(facts) && facts.timeline == 2).await;
    let found = "SELECT to_regclass('lost') IS NULL AND to_regclass('kept') IS NOT NULL";
    assert_eq!(sql(server, found).await.as_deref(), Some("t"));
}

/// Some distributions keep the configuration files outside the data directory. Every failover would
/// otherwise require a new base backup there.
#[tokio::test]
async fn crashed_primary_with_external_config_is_rewound() {
    let Some(mut fixture) = Fixture::new() else { return };
    let mut one = fixture.server("one");
    let etc = one.state_dir.join("etc");
    std::fs::create_dir(&etc).expect("mkdir");
    own(&one, &etc);
    one.config_dir = Some(etc);
    let password = one.connection.password.clone();
    let options = ["--data-checksums".to_owned(), no_sync()];
    one.initdb(&options, "boss", password.as_ref()).await.expect("initdb");
    one.start(&files(&one, None), LONG, Ready::ReadWrite).await.expect("start");
    one.create_roles(&roles(), &[]).await.expect("roles");
    std::fs::remove_file(one.data_dir.join("postgresql.conf"))
        .expect("initdb created postgresql.conf");
    let two = fixture.replica("two", &one).await;
    diverge(&one, &two).await;
    one.stop(StopMode::Immediate, None).await.expect("stop");
    rewind_and_verify(&one, &two).await;
}

/// Crash recovery ends with a checkpoint, which must not remove WAL that pg_rewind reads next.
#[tokio::test]
async fn crashed_primary_without_wal_keep_size_is_rewound() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (one, two) = diverged_servers(&mut fixture).await;
    sql(&one, "ALTER SYSTEM SET wal_keep_size = 0").await;
    for _ in 0..3 {
        sql(&one, "INSERT INTO lost VALUES (2)").await;
        sql(&one, "SELECT pg_catalog.pg_switch_wal()").await;
    }
    one.stop(StopMode::Immediate, None).await.expect("stop");
    rewind_and_verify(&one, &two).await;
}

/// Clients that verify the host name reject another server's certificate. Source:
/// hapostgres/pg_auto_failover#773.
#[tokio::test]
async fn rewind_and_basebackup_preserve_server_certificate() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (one, two) = diverged_servers(&mut fixture).await;
    for (server, text) in [(&one, "one's"), (&two, "two's")] {
        for name in ["server.crt", "server.key"] {
            let path = server.data_dir.join(name);
            std::fs::write(&path, text).expect("written");
            own(server, &path);
        }
    }
    let certificate = || std::fs::read_to_string(one.data_dir.join("server.crt")).expect("there");
    one.stop(StopMode::Immediate, None).await.expect("stop");
    rewind_and_verify(&one, &two).await;
    assert_eq!(certificate(), "one's");
    one.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    one.clear_data_directory().await.expect("cleared");
    one.basebackup(&remote(&two, "replicator"), &[no_sync()], &mut |_| {}).await.expect("copied");
    assert_eq!(certificate(), "two's");
    one.start(&files(&one, Some(&two)), LONG, Ready::Accepting).await.expect("start");
    assert_eq!(certificate(), "one's");
}

/// pg_rewind rejects a symlink where the source has a directory, and aborts midway at a file that
/// it cannot write. Source: sorintlab/stolon#468, cloudnative-pg/cloudnative-pg#3698.
#[tokio::test]
async fn server_with_symlinks_and_read_only_files_is_rewound() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (one, two) = diverged_servers(&mut fixture).await;
    for server in [&one, &two] {
        let (logs, key) = (server.state_dir.join("logs"), server.data_dir.join("server.key"));
        std::fs::create_dir(&logs).expect("mkdir");
        symlink(&logs, server.data_dir.join("log")).expect("create the symlink");
        std::fs::write(&key, "a key").expect("written");
        std::fs::set_permissions(&key, PermissionsExt::from_mode(0o400)).expect("chmod");
        own(server, &logs);
        own(server, &key);
    }
    one.stop(StopMode::Immediate, None).await.expect("stop");
    rewind_and_verify(&one, &two).await;
    let logs = std::fs::read_link(one.data_dir.join("log")).expect("the symlink is restored");
    assert_eq!(logs, one.state_dir.join("logs"));
}

/// Only the WAL of a crashed primary shows how far it had written.
#[tokio::test]
async fn commits_missing_on_new_leader_are_counted() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (one, two) = diverged_servers(&mut fixture).await;
    sql(&one, "INSERT INTO lost SELECT generate_series(1, 1000)").await;
    one.stop(StopMode::Immediate, None).await.expect("stop");
    let leader = one.lineage(&remote(&two, "replicator")).await.expect("lineage");
    let left =
        divergence_point(1, None, &leader, false).expect("the new leader branched off timeline 1");
    // The order of a directory is arbitrary, so many files make one of them the first.
    for number in 0..250 {
        let path = one.data_dir.join(format!("pg_wal/0000000100000001{number:08X}"));
        std::fs::File::create(path).and_then(|file| file.set_len(16 << 20)).expect("preallocated");
    }
    let (end, commits) = one.wal_from(1, left.at).await.expect("the WAL is in pg_wal");
    // Each row has a separate WAL record. Autovacuum may also commit.
    assert!((2..500).contains(&commits) && end > left.at, "{commits} up to {end}");
    assert_eq!(one.wal_from(1, end).await, Ok((end, 0)));
    let none = one.wal_from(9, left.at).await.expect_err("there is no such timeline");
    assert!(none.says("found no WAL"), "{none}");
}

/// PostgreSQL refuses to run crash recovery while a signal file exists.
#[tokio::test]
async fn crashed_standby_is_rewound() {
    let Some(mut fixture) = Fixture::new() else { return };
    let one = fixture.primary("one").await;
    let two = fixture.replica("two", &one).await;
    let three = fixture.replica("three", &one).await;
    diverge(&one, &two).await;
    let end = facts(&one).await.flush_lsn;
    facts_when(&three, |facts| facts.replay_lsn >= end).await;
    three.stop(StopMode::Immediate, None).await.expect("stop");
    three.data().mark_finished().expect("mark the base backup as complete");
    rewind_and_verify(&three, &two).await;

    // Crash recovery appends WAL that no other server has, even if nothing is rewound.
    three.stop(StopMode::Immediate, None).await.expect("stop");
    let unreachable = Remote { conninfo: "host=127.0.0.1 port=1".into(), ..Remote::default() };
    three.rewind_once(&unreachable, &[], LONG).await.expect_err("the source is unreachable");
    assert_eq!(
        three.data().unfinished(),
        Ok(Some("rewind".into())),
        "the server cannot follow any leader in this state"
    );
}

/// Replaces the server's pg_rewind with a shell script.
pub fn replace_pg_rewind(server: &mut Server, script: &str) {
    let fake_bin_dir = server.state_dir.join("bin");
    std::fs::create_dir(&fake_bin_dir).expect("mkdir");
    for name in ["postgres", "pg_controldata"] {
        symlink(server.bin_dir.join(name), fake_bin_dir.join(name)).expect("link");
    }
    let rewind = fake_bin_dir.join("pg_rewind");
    let text = format!("#!/bin/sh\ntest \"$1\" = --help && exit\n{script}\n");
    std::fs::write(&rewind, text).expect("written");
    std::fs::set_permissions(&rewind, PermissionsExt::from_mode(0o755)).expect("chmod");
    open_to_all(&fake_bin_dir);
    server.bin_dir = fake_bin_dir;
}

/// The directory contains a mix of the leader's files and the original files, and PostgreSQL would
/// start on it.
#[tokio::test]
async fn partly_rewound_data_is_incomplete() {
    let Some(mut fixture) = Fixture::new() else { return };
    let mut server = fixture.primary("one").await;
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    replace_pg_rewind(&mut server, "echo 'pg_rewind: need to copy 5 MB' >&2; exit 1");
    server
        .rewind_once(&remote(&server, "rewinder"), &[], LONG)
        .await
        .expect_err("pg_rewind aborts");
    assert_eq!(server.data().unfinished(), Ok(Some("rewind".into())));
    assert_eq!(server.inspect().await.expect("inspect").data, DataDirectory::Incomplete);
}

pub fn source(of: &Server, host: &str) -> Source {
    let port = of.connection.port;
    Source { member: "other".into(), host: host.into(), port, slot: None }
}

/// Returns a node that runs as the primary, and a replica that streams from it.
async fn streaming_pair(fixture: &mut Fixture) -> (RealNode, Server) {
    let daemon = bootstrapped_node(fixture.dir.path(), "").await;
    let server = daemon.0.server().expect("the node has a server");
    server.create_roles(&roles(), &[]).await.expect("roles");
    let mut other = fixture.replica("other", &server).await;
    other.connection.password = server.connection.password.clone();
    facts_when(&other, is_streaming).await;
    (daemon, other)
}

/// Returns a running, diverged former leader, and the replica that was promoted to replace it.
pub async fn former_leader(fixture: &mut Fixture) -> (RealNode, Source) {
    let (daemon, other) = streaming_pair(fixture).await;
    assert_eq!(other.promote(None, LONG).await.expect("promoted").0, 2);
    let server = daemon.0.server().expect("the node has a server");
    sql(&server, "CREATE TABLE lost AS SELECT 1 AS x").await;
    (daemon, source(&other, "127.0.0.1"))
}

/// A rewind removes these commits, so they cannot be counted afterwards.
#[actix::test]
async fn lost_commits_are_recorded_before_rewind() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (mut daemon, source) = former_leader(&mut fixture).await;
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    let report = daemon.execute(Operation::CheckDivergence { source }).await.expect("compared");
    assert!(matches!(report, Report::Diverged { yes: true, .. }), "{report:?}");
    let recorded = async {
        while daemon.0.view().cluster.losses.is_empty() {
            daemon.0.until_view_changes(Duration::from_secs(1)).await;
        }
    };
    tokio::time::timeout(LONG, recorded).await.expect("the loss is in the replicated state");
    let found =
        daemon.0.view().cluster.losses[0].found.clone().expect("the former leader's WAL was read");
    assert!(found.member == "n1" && found.commits > 0, "{found:?}");
}

/// The leader was lost before the rewind, so this node may have the only data that can lead.
#[actix::test]
async fn rewind_leaves_data_intact_when_leader_is_unreachable() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (mut daemon, source) = former_leader(&mut fixture).await;
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
    let gone = Source { port: 1, ..source };
    let report =
        daemon.execute(Operation::Rewind { source: gone }).await.expect("no rewind is attempted");
    assert!(matches!(report, Report::Diverged { yes: true, .. }), "{report:?}");
    assert_eq!(daemon.0.server().expect("the node has a server").data().unfinished(), Ok(None));
    execute_ok(&mut daemon, standby()).await;
}

/// Two servers have each started a timeline 2 independently. pg_rewind compares only timeline IDs
/// and would mistake one server's WAL for the other's.
#[actix::test]
async fn rewind_is_refused_on_timeline_id_collision() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (mut daemon, source) = former_leader(&mut fixture).await;
    for operation in
        [stop(StopMode::Fast), standby(), Operation::Promote { timeline: 0 }, stop(StopMode::Fast)]
    {
        execute_ok(&mut daemon, operation).await;
    }
    let refused =
        daemon.execute(Operation::Rewind { source }).await.expect_err("the histories differ");
    assert!(refused.says("pg_rewind would mix two different timeline histories"), "{refused}");
}

/// A server was started without its `standby.signal` and accepted writes concurrently with the
/// leader on the same timeline. It would rejoin with rows that no other node has.
#[actix::test]
async fn second_primary_on_same_timeline_is_detected_as_diverged() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (mut daemon, other) = streaming_pair(&mut fixture).await;
    let server = daemon.0.server().expect("the node has a server");
    other.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    other.start(&files(&other, None), LONG, Ready::ReadWrite).await.expect("start as a primary");
    sql(&server, "CREATE TABLE alone AS SELECT 1 AS x").await;
    server.ensure_copy_id().await.expect("assign a copy ID");
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    let source = source(&other, "127.0.0.1");
    let compare = Operation::CheckDivergence { source: source.clone() };
    let report = daemon.execute(compare).await.expect("compared");
    assert!(matches!(report, Report::Diverged { yes: true, .. }), "{report:?}");
    let refused =
        daemon.execute(Operation::Rewind { source }).await.expect_err("the histories differ");
    assert!(refused.says("pg_rewind would mix two different timeline histories"), "{refused}");
}
