//! Tests the contents and ownership of the data directory: moving aside, base backups, slots, roles
//! and mount points.
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal as Unix;
use surus_host::postgres::Server;
use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::provision::basebackup::Remote;
use surus_host::postgres::replication::status::Monitor;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::slots::Step;
use surus_pure::config::Decoding;
use surus_pure::operation::StopMode;
use surus_pure::postgres::wal::lsn::Lsn;

use crate::disk::{run, text};
use crate::harness::*;
use crate::prerequisite::require;

/// Spec: X-2.
#[tokio::test]
async fn move_aside_includes_wal_and_tablespace() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let (wal, space) = (server.state_dir.join("wal"), server.state_dir.join("space"));
    let waldir = format!("--waldir={}", wal.display());
    let password = server.connection.password.clone();
    server.initdb(&[waldir, no_sync()], "boss", password.as_ref()).await.expect("initdb");
    server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    std::fs::create_dir(&space).expect("mkdir");
    if let Some(account) = &server.run_as {
        account.own(&space).expect("chown");
    }
    std::fs::write(space.join("precious"), "not ours").expect("write");
    sql(&server, &format!("CREATE TABLESPACE s LOCATION '{}'", space.display())).await;
    sql(&server, "CREATE TABLE t TABLESPACE s AS SELECT 42 AS x").await;
    assert!(server.move_aside("failed").await.expect_err("runs").says("stop it"));
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");

    let aside = server.move_aside("failed").await.expect("moved");
    assert_eq!(server.inspect().await.expect("look").data, DataDirectory::Empty);
    assert!(space.join("precious").exists());
    let moved_wal = std::fs::read_link(aside.join("pg_wal")).expect("pg_wal is a symlink");
    assert_eq!(moved_wal, PathBuf::from(format!("{}.failed", wal.display())));
    // The moved-aside directory is still a complete database cluster.
    let old = Server { data_dir: aside.clone(), ..server.clone() };
    fixture.servers.push(old.clone());
    old.start(&files(&old, None), LONG, Ready::ReadWrite).await.expect("start");
    assert_eq!(sql(&old, "SELECT x::text FROM t").await.as_deref(), Some("42"));
    old.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    old.clear_data_directory().await.expect("cleared");
    assert!(moved_wal.is_dir() && space.join("precious").exists());
    assert_eq!(std::fs::read_dir(&moved_wal).expect("there").count(), 0);
    let spaces = std::fs::read_dir(format!("{}.failed", space.display())).expect("there");
    assert_eq!(spaces.count(), 0);
}

/// Spec: W-3.
#[tokio::test]
async fn foreign_data_is_not_cleared() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    std::fs::create_dir(&server.data_dir).expect("mkdir");
    std::fs::write(server.data_dir.join("thesis.txt"), "years").expect("write");
    own(&server, &server.data_dir);
    let error = server.clear_data_directory().await.expect_err("refused");
    assert!(error.says("do not belong to PostgreSQL"), "{error}");
    server.data().mark_unfinished("method").expect("marked");
    assert_eq!(server.inspect().await.expect("look").data, DataDirectory::Incomplete);
    server.clear_data_directory().await.expect("an unfinished copy may be cleared");
    assert_eq!(server.inspect().await.expect("look").data, DataDirectory::Empty);
}

/// Spec: T-2, EX-67.
#[tokio::test]
async fn canceled_basebackup_stops_and_is_marked_incomplete() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    let slow = ["--max-rate=32k".to_owned()];
    interrupt_basebackup(&replica, &remote(&primary, "replicator"), &slow).await;
    assert_eq!(replica.inspect().await.expect("look").data, DataDirectory::Incomplete);
    facts_when(&primary, |f| f.replication.is_empty()).await;
    replica.clear_data_directory().await.expect("cleared");
    assert_eq!(replica.inspect().await.expect("look").data, DataDirectory::Empty);
}

#[tokio::test]
async fn divergence_is_detected_from_leader_history() {
    let Some(mut fixture) = Fixture::new() else { return };
    let one = fixture.primary("one").await;
    let two = fixture.replica("two", &one).await;
    let mut three = fixture.replica("three", &one).await;
    let streaming = |f: &SqlFacts| f.replication_state.as_deref() == Some("streaming");
    facts_when(&two, streaming).await;
    facts_when(&three, streaming).await;
    let before = three.lineage(&remote(&one, "replicator")).await.expect("lineage");
    assert_eq!((before.timeline, before.history.len()), (1, 0));
    // Perform a clean switchover: all WAL reaches the standbys before the primary stops.
    let end = one.stop(StopMode::Fast, Some(LONG)).await.expect("stop").checkpoint;
    facts_when(&two, |f| f.replay_lsn > end).await;
    three.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    two.promote(None, LONG).await.expect("promoted");
    let leader = one.lineage(&remote(&two, "replicator")).await.expect("lineage");
    assert_eq!((leader.timeline, leader.history.len()), (2, 1));
    assert!(leader.history[0].at > end && leader.position >= leader.history[0].at);
    assert_eq!(leader.system_identifier, before.system_identifier);
    let verdict = one.check_divergence(&leader, None).await.expect("verdict");
    assert!(!verdict.yes, "{verdict:?}");
    let verdict = three.check_divergence(&leader, None).await.expect("verdict");
    assert!(!verdict.yes, "{verdict:?}");
    // A standby's control file reflects only its last restartpoint. The standby may have replayed
    // more WAL than the leader has.
    let replayed = Some(Lsn(leader.history[0].at.0 + 1));
    let verdict = three.check_divergence(&leader, replayed).await.expect("verdict");
    assert!(verdict.yes && verdict.because.contains("the local WAL extends to"), "{verdict:?}");

    // A server that continued writing on the old timeline has diverged.
    one.start(&files(&one, None), LONG, Ready::ReadWrite).await.expect("start");
    sql(&one, "CREATE TABLE alone AS SELECT 1 AS x").await;
    one.stop(StopMode::Immediate, None).await.expect("stop");
    let verdict = one.check_divergence(&leader, None).await.expect("verdict");
    assert!(verdict.yes && verdict.because.contains("crashed"), "{verdict:?}");
    one.start(&files(&one, None), LONG, Ready::ReadWrite).await.expect("start");
    one.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    let verdict = one.check_divergence(&leader, None).await.expect("verdict");
    assert!(verdict.yes && verdict.because.contains("before the local WAL ends"), "{verdict:?}");

    three.connection.password = None;
    let wrong = Remote { passfile: String::new(), ..remote(&two, "replicator") };
    let error = fixture.server("four").lineage(&wrong).await.expect_err("no password");
    assert!(error.says("password"), "{error}");
}

#[tokio::test]
async fn remote_slot_is_created_once() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("primary").await;
    let from = remote(&primary, "replicator");
    let client = fixture.server("asking");
    assert_eq!(client.ensure_remote_slot(&from, "upstream").await, Ok(true));
    let reserves_wal = "SELECT restart_lsn IS NOT NULL FROM pg_replication_slots";
    assert_eq!(
        sql(&primary, reserves_wal).await.as_deref(),
        Some("t"),
        "the slot reserves WAL for its first client"
    );
    assert_eq!(
        client.ensure_remote_slot(&from, "upstream").await,
        Ok(false),
        "the slot already exists"
    );
    let refused =
        client.ensure_remote_slot(&from, "Upstream").await.expect_err("the slot name is invalid");
    assert!(refused.says("psql ended with exit code 1: ERROR:  42602"), "{refused}");
}

#[tokio::test]
async fn slots_are_created_and_only_named_slots_are_dropped() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let make = |names: &[&str]| -> Vec<_> {
        names.iter().map(|name| ((*name).to_owned(), Step::Make)).collect()
    };
    let changes = server.change_slots(&make(&["two", "three"]), &[]).await.expect("slots");
    assert_eq!((changes.created.len(), changes.problems.len()), (2, 0));
    let changes = server.change_slots(&make(&["two"]), &[]).await.expect("slots");
    assert_eq!(changes, Default::default());
    let slots = facts(&server).await.slots;
    assert!(slots.iter().all(|slot| slot.physical && slot.restart_lsn.0 > 0));
    assert_eq!(slots.len(), 2);
    let changes = server.change_slots(&[], &["three".to_owned()]).await.expect("slots");
    assert_eq!(changes.dropped, ["three"]);
    let end = facts(&server).await.flush_lsn;
    for (step, made) in [(Step::Advance(end), false), (Step::Remake, true)] {
        let changes = server.change_slots(&[("two".to_owned(), step)], &[]).await.expect("slots");
        assert_eq!((changes.created.len(), changes.problems.len()), (usize::from(made), 0));
        let slot_position = facts(&server).await.slots[0].restart_lsn;
        assert_eq!(slot_position < end, made, "{slot_position} {end}");
    }
    let changes = server.change_slots(&make(&["Not A Slot"]), &[]).await.expect("slots");
    assert!(changes.problems[0].contains("Not A Slot"), "{changes:?}");
    let many = Vec::from_iter((0..1000).map(|number| (format!("s{number}"), Step::Make)));
    let changes = server.change_slots(&many, &[]).await.expect("slots");
    let skipped = format!("{} more slots do not fit", 990 - changes.created.len());
    assert_eq!(changes.problems[10..], [skipped]);
}

/// PostgreSQL does not start if `wal_level` is lowered while a logical slot exists. An operator who
/// does this must not lose the server.
#[tokio::test]
async fn logical_slot_is_detected_while_server_is_down() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    assert_eq!(server.has_logical_slots(), Ok(false));
    let mut files = files(&server, None);
    files.postgresql_conf.get_or_insert_default().push_str("wal_level = logical\n");
    server.start(&files, LONG, Ready::ReadWrite).await.expect("start");
    let of = Decoding { database: "postgres".into(), plugin: "test_decoding".into() };
    for name in ["cdc", "gone"] {
        server.create_logical_slot(name, &of).await.expect("a slot");
    }
    server.drop_slot("gone").await.expect("the slot is not in use");
    sql(&server, "CREATE TABLE t AS SELECT 1 AS x").await;
    let end = facts(&server).await.flush_lsn;
    server
        .advance_logical_slot(&mut Default::default(), "cdc", "postgres", end)
        .await
        .expect("the server has all the WAL");
    let slot_position = format!(
        "SELECT string_agg((confirmed_flush_lsn >= '{end}')::text, ' ') FROM pg_replication_slots"
    );
    assert_eq!(
        sql(&server, &slot_position).await.as_deref(),
        Some("true"),
        "exactly one slot exists, and it has advanced"
    );
    assert!(!server.is_busy().await.expect("the query succeeds"));
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    assert_eq!(server.has_logical_slots(), Ok(true));
}

/// PostgreSQL would not start with a truncated slot state file.
#[tokio::test]
async fn truncated_slot_state_is_not_installed() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    std::fs::write(server.state_dir.join("slot.cdc"), "oRxRAQ==").expect("written");
    let refused = server
        .install_slots(&["cdc".to_owned()], 10)
        .expect_err("the state file has only four bytes");
    assert!(refused.says("invalid replication slot state file"), "{refused}");
    assert!(!server.data_dir.join("pg_replslot/cdc").exists());
}

/// Spec: P-1, P-2, P-3, P-5.
#[tokio::test]
async fn role_creation_is_idempotent_and_post_bootstrap_script_runs() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    server.create_roles(&roles(), &[]).await.expect("again");
    // PostgreSQL also logs statements that fail.
    let mut reserved = roles();
    reserved.iter_mut().for_each(|role| role.name.insert_str(0, "pg_"));
    server.create_roles(&reserved, &[]).await.expect_err("PostgreSQL reserves these role names");
    let log = || std::fs::read_to_string(server.log().log_path()).expect("read the server log");
    assert!(!log().contains("SCRAM") && !log().contains("secret"), "{}", log());
    sql(&server, "ALTER DATABASE postgres SET default_transaction_read_only TO on").await;
    let script = fixture.dir.path().join("post.sh");
    let body = "[ \"$PGOPTIONS\" = '-c synchronous_commit=local -c statement_timeout=0 \
        -c default_transaction_read_only=off' ] || exit 3\n\
        psql -w -c 'CREATE DATABASE made' \"$1\"\n";
    std::fs::write(&script, body).expect("write");
    open_to_all(&script);
    let dsn = format!("dbname=postgres user=boss host=127.0.0.1 port={}", server.connection.port);
    let line = "127.0.0.1:*:*:boss:it's\\:\\\\secret";
    let command = format!("sh {}", script.display());
    server.post_bootstrap(&command, &dsn, line).await.expect("finished");
    let made = sql(&server, "SELECT 1 FROM pg_database WHERE datname = 'made'").await;
    assert_eq!(made.as_deref(), Some("1"));
    // Surus's own statements are not logged, even if users' statements are.
    assert!(log().contains("statement: CREATE DATABASE made"), "{}", log());
    assert!(!log().contains("FROM pg_database"), "{}", log());
    let error = server.post_bootstrap("sh -c 'exit 5'", &dsn, line).await.expect_err("exit 5");
    assert!(error.says("exit code 5"), "{error}");
}

/// Spec: W-1.
#[tokio::test]
async fn symlinked_data_directory_stays_symlink() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let real = server.state_dir.join("real");
    std::fs::create_dir(&real).expect("mkdir");
    own(&server, &real);
    std::os::unix::fs::symlink(&real, &server.data_dir).expect("symlink");
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    let aside = server.move_aside("failed").await.expect("moved");
    assert_eq!(aside, server.state_dir.join("real.failed"));
    assert!(aside.join("PG_VERSION").exists() && server.data_dir.is_symlink());
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    let second = server.move_aside("failed").await.expect("moved");
    assert_eq!(second, server.state_dir.join("real.failed.2"));
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    server.clear_data_directory().await.expect("cleared");
    assert!(server.data_dir.is_symlink() && real.is_dir());
}

#[tokio::test]
async fn monitor_reconnects_after_lost_connection() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let mut monitor = Monitor::default();
    let first = monitor.facts(&server.connection).await.expect("facts");
    let which = "SELECT pid FROM pg_stat_activity WHERE application_name = 'Surus heartbeat'";
    let backend = sql(&server, which).await.expect("a pid").parse().expect("a number");
    kill(backend, Unix::TERM);
    // Sleep without running the reactor, so that the monitor notices the lost connection only when
    // it queries.
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(monitor.facts(&server.connection).await.expect("facts").timeline, first.timeline);
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    assert!(monitor.facts(&server.connection).await.is_err());
    server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    let again = monitor.facts(&server.connection).await.expect("facts");
    assert!(again.postmaster_start_time > first.postmaster_start_time);
}

/// The receive LSN decides which standby becomes the next leader, and the replay LSN decides what
/// readers see. Commits wait for one or the other.
#[tokio::test]
async fn standby_reports_receive_and_replay_lsn_separately() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (primary, replica, end) = fixture.lagging_standby().await;
    let late = facts(&replica).await;
    assert!(late.replay_paused && late.replay_lsn < end, "{late:?}");
    let has_flushed = |facts: &SqlFacts| facts.replication.iter().any(|one| one.flush_lsn >= end);
    let observed = facts_when(&primary, has_flushed).await;
    assert!(observed.replication[0].replay_lsn < end, "{observed:?}");
    let redo = sql(&replica, "SELECT redo_lsn FROM pg_control_checkpoint()").await;
    let redo = redo.and_then(|redo| redo.parse().ok());
    assert_eq!(Some(late.redo_lsn), redo, "the standby's slots must not advance beyond this LSN");
    let recovery = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'";
    let recovery = sql(&replica, recovery).await.and_then(|pid| pid.parse().ok());
    assert_eq!(
        Some(late.recovery_pid),
        recovery,
        "the next startup process may start with more WAL"
    );

    // WAL that was sent may never reach the standby's disk.
    let receiver = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walreceiver'";
    let receiver =
        sql(&replica, receiver).await.expect("the standby is streaming").parse().expect("a pid");
    kill(receiver, Unix::STOP);
    sql(&primary, "CREATE TABLE u AS SELECT 1 AS x").await;
    let end = facts(&primary).await.flush_lsn;
    let is_sent = format!("SELECT sent_lsn >= '{end}' FROM pg_stat_replication");
    while sql(&primary, &is_sent).await.as_deref() != Some("t") {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let observed = facts(&primary).await;
    kill(receiver, Unix::CONT);
    assert!(observed.replication[0].flush_lsn < end, "{observed:?}");
}

/// A mounted file system that is unmounted on drop.
pub struct Mount(PathBuf);

impl Mount {
    pub fn tmpfs(at: &Path) -> Option<Mount> {
        Mount::tmpfs_of(at, "50%")
    }

    pub fn bind(from: &Path, at: &Path) -> Option<Mount> {
        std::fs::create_dir(at).expect("mkdir");
        let mounted = run("mount", &["--bind", text(from), text(at)]);
        require("namespaces", mounted.map(|_| Mount(at.to_owned())))
    }

    pub fn tmpfs_of(at: &Path, size: &str) -> Option<Mount> {
        std::fs::create_dir(at).expect("mkdir");
        let size = format!("size={size}");
        let mounted = run("mount", &["-t", "tmpfs", "-o", &size, "none", text(at)]);
        require("namespaces", mounted.map(|_| Mount(at.to_owned())))
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = std::process::Command::new("umount").arg("-l").arg(&self.0).output();
    }
}

/// Spec, EX-27, E-2, W-2.
#[tokio::test]
async fn move_aside_on_mount_point_moves_contents() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let Some(_mount) = Mount::tmpfs(&server.data_dir) else { return };
    std::fs::create_dir(server.data_dir.join("lost+found")).expect("mkdir");
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    let first = server.control().await.expect("control").system_identifier;
    let aside = server.move_aside("failed").await.expect("moved");
    assert!(aside.starts_with(&server.data_dir) && aside.join("global/pg_control").exists());
    assert_eq!(server.inspect().await.expect("look").data, DataDirectory::Empty);
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    // The next operation completes an interrupted move instead of deleting the data.
    let target = server.data_dir.join(".surus-aside/pgsql_tmp.data.second");
    std::fs::create_dir(&target).expect("mkdir");
    own(&server, &target);
    let marker = format!("move-aside second {}", server.data_dir.display());
    server.data().mark_unfinished(&marker).expect("marked");
    std::fs::rename(server.data_dir.join("global"), target.join("global")).expect("moved");
    server.clear_data_directory().await.expect("finished");
    assert!(target.join("global/pg_control").exists() && target.join("PG_VERSION").exists());
    assert_eq!(server.inspect().await.expect("look").data, DataDirectory::Empty);
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    server.clear_data_directory().await.expect("cleared");
    let old = Server { data_dir: aside, ..server };
    assert_eq!(old.control().await.expect("control").system_identifier, first);
}

/// pg_rewind removes every file that the source does not have, but the moved-aside directory may be
/// the only copy of lost transactions.
#[tokio::test]
async fn data_moved_aside_within_data_directory_is_not_removed_or_copied() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let server = fixture.server("two");
    let Some(_mount) = Mount::tmpfs(&server.data_dir) else { return };
    let from = remote(&primary, "replicator");
    for _ in 0..2 {
        server.basebackup(&from, &[no_sync()], &mut |_| {}).await.expect("copied");
        server.start(&files(&server, Some(&primary)), LONG, Ready::Accepting).await.expect("start");
        server.data().mark_finished().expect("whole");
        if server.moved_aside_count("diverged") == 0 {
            server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
            server.move_aside("diverged").await.expect("moved");
        }
    }
    assert_eq!(server.moved_aside_count("diverged"), 1);
    let third = fixture.server("three");
    let from = remote(&server, "replicator");
    third.basebackup(&from, &[no_sync()], &mut |_| {}).await.expect("copied");
    assert_eq!(
        third.moved_aside_count("diverged"),
        0,
        "the moved-aside directory is not copied to replicas"
    );
    server.promote(None, LONG).await.expect("promoted");
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    let refused =
        server.rewind_once(&remote(&primary, "rewinder"), &[], LONG).await.expect_err("refused");
    assert!(refused.says("data.diverged was moved aside"), "{refused}");
    assert_eq!((server.moved_aside_count("diverged"), server.data().unfinished()), (1, Ok(None)));
}

/// Otherwise, with `waldir`, every later base backup would find the WAL directory non-empty.
#[tokio::test]
async fn interrupted_basebackup_does_not_block_wal_directory() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    std::fs::create_dir_all(replica.data_dir.join("lost+found")).expect("mkdir");
    own(&replica, &replica.data_dir);
    let waldir = format!("--waldir={}", replica.state_dir.join("wal").display());
    let from = remote(&primary, "replicator");
    let slow = [waldir.clone(), "--max-rate=1M".to_owned()];
    interrupt_basebackup(&replica, &from, &slow).await;
    assert!(std::fs::read_dir(replica.state_dir.join("wal")).expect("there").count() > 0);
    assert_eq!(replica.inspect().await.expect("look").data, DataDirectory::Empty);
    let options = [waldir];
    replica
        .check_basebackup(&options)
        .await
        .expect("the directory contains only WAL of the copy being replaced");
    replica.basebackup(&from, &options, &mut |_| {}).await.expect("copied");
    assert!(!replica.data_dir.join(".surus-copy").exists());
}
