//! Tests the lifecycle of a server: initdb, start, base backup, promotion, stop and rewind.
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal as Unix;
use surus_host::postgres::client::session::Session;
use surus_host::postgres::datadir::free_space::size_of;
use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::postmaster::stop::StoppedBy;
use surus_host::postgres::process::pidfd::PostmasterTracker;
use surus_host::postgres::provision::basebackup::Remote;
use surus_host::postgres::provision::progress::CopyEvent;
use surus_host::postgres::recovery::conflicts::terminate_blockers;
use surus_host::postgres::replication::status::Monitor;
use surus_host::postgres::wal::archive_history::Archiving;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::node::standby::held_replay::Sessions;
use surus_pure::operation::StopMode;

use crate::harness::*;

/// Spec: B-2, B-4, SL-46.
#[tokio::test]
async fn cluster_is_created_started_and_stopped() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    assert_eq!(server.inspect().await.expect("look").data, DataDirectory::Empty);
    let password = server.connection.password.clone();
    let refused = server.initdb(&["--pgdata=/x".into()], "boss", None).await;
    assert!(refused.expect_err("forbidden").says("pgdata"));
    server.initdb(&[no_sync()], "boss", password.as_ref()).await.expect("initdb");
    let pid = server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    let base = std::fs::read_to_string(server.data_dir.join("postgresql.base.conf"));
    assert!(base.expect("kept").contains("shared_buffers"));

    let found = server.inspect().await.expect("look");
    assert_eq!(found.postmaster, Some(pid));
    assert!(found.started_by_us && found.running_as_primary);
    let sql_facts = facts(&server).await;
    let control = found.control.expect("control");
    assert_eq!(sql_facts.system_identifier, control.system_identifier);
    assert_eq!((sql_facts.timeline, sql_facts.in_recovery), (1, false));
    assert!(sql_facts.flush_lsn >= control.checkpoint);
    server.checkpoint().await.expect("a checkpoint");
    assert!(server.control().await.expect("control").checkpoint > control.checkpoint);
    assert!(sql_facts.postmaster_start_time.ends_with("+00:00"));
    assert_eq!(sql_facts.server_version / 10_000, server.major().await.expect("version"));
    let bytes = size_of(&server.connection).await;
    assert!(bytes > Some(1_000_000), "a base backup would need {bytes:?} bytes");

    let client = session(&server).await;
    client.run("BEGIN").await.expect("begun");
    assert_eq!(server.is_busy().await, Ok(true), "a busy replica is not restarted for a slot");
    client.run("COMMIT").await.expect("ended");
    assert_eq!(server.is_busy().await, Ok(false));
    assert_eq!(server.archiving().await, Ok(Archiving::Off));

    let mut by_socket = server.connection.clone();
    by_socket.host = server.state_dir.display().to_string();
    Monitor::default().facts(&by_socket).await.expect("query the facts over the Unix socket");
    let mut changed = files(&server, None);
    let conf = changed.postgresql_conf.get_or_insert_default();
    conf.push_str("synchronous_standby_names = 'somebody'\n");
    server.reload_with(&changed).await.expect("reloaded");
    let name = "synchronous_standby_names";
    server.await_setting(name, "somebody", LONG).await.expect("the setting takes effect");
    let short = Duration::from_millis(50);
    assert!(server.await_setting(name, "nobody", short).await.is_err());

    let again = server.start(&files(&server, None), LONG, Ready::ReadWrite).await;
    assert!(again.expect_err("runs").says("is already running"));
    let stopped = server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    assert_eq!((stopped.clean, stopped.by, stopped.timeline), (true, StoppedBy::Fast, 1));
    let found = server.inspect().await.expect("look");
    let DataDirectory::Present { was_primary, clean, lsn, .. } = found.data else {
        panic!("{:?}", found.data)
    };
    assert!(was_primary && clean && lsn == stopped.checkpoint);
}

/// The daemon's sessions keep their settings regardless of what an operator sets for the role.
#[tokio::test]
async fn role_settings_apply_only_to_user_sessions() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    sql(&server, "ALTER ROLE boss SET statement_timeout TO '7min'").await;
    let own = server.session("own").await.expect("connected");
    let timeout_setting = own.value("SHOW statement_timeout").await.expect("answered");
    assert_ne!(timeout_setting.as_deref(), Some("7min"));
    let user_session = Session::open_for_user(&server.connection, "user").await.expect("connected");
    let table =
        user_session.table("SHOW statement_timeout").await.expect("answered").expect("a row");
    assert_eq!(table.names, ["statement_timeout"]);
    assert_eq!(table.rows, [[Some(String::from("7min"))]]);
    let made = user_session.table("CREATE TABLE t (x int)").await.expect("made");
    assert!(made.is_none() && !user_session.is_closed());
    server.stop(StopMode::Immediate, None).await.expect("stop");
    let closes = async {
        while !user_session.is_closed() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(LONG, closes).await.expect("the session closes after the server stops");
}

#[tokio::test]
async fn failed_start_reports_reason() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    let mut wrong = files(&server, None);
    wrong.postgresql_conf = Some("no_such_setting = 1\n".into());
    let started = std::time::Instant::now();
    let error = server.start(&wrong, LONG, Ready::ReadWrite).await.expect_err("wrong");
    assert!(error.says("no_such_setting"), "{error}");
    assert!(
        started.elapsed() < LONG / 2,
        "the failure is detected without waiting for the timeout"
    );
    let standby = files(&server, Some(&server));
    let short = Duration::from_millis(300);
    let early = server.start(&standby, short, Ready::ReadWrite).await;
    let error = early.expect_err("a standby accepts no writes");
    assert!(error.says("not ready after 300ms but is still running"), "{error}");
}

#[tokio::test]
async fn replica_is_copied_streams_and_is_promoted() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let bulk = "CREATE TABLE bulk AS SELECT repeat('x', 1000) FROM generate_series(1, 20000)";
    sql(&primary, bulk).await;
    let mut replica = fixture.server("two");
    replica.held = PostmasterTracker::with_state_dir(fixture.dir.path());
    let unknown_option = ["--no-such-option".to_owned()];
    let from = remote(&primary, "replicator");
    let error = replica.basebackup(&from, &unknown_option, &mut |_| {}).await.expect_err("unknown");
    assert!(error.says("no-such-option") && !replica.data_dir.exists());
    let mut reports = Vec::new();
    std::fs::create_dir_all(replica.data_dir.join("lost+found")).expect("mkdir");
    let mut on_progress = |news| {
        if let CopyEvent::Bytes(progress) = news {
            reports.push(progress);
        }
    };
    replica.basebackup(&from, &[], &mut on_progress).await.expect("copied");
    let last = reports.last().expect("progress was reported");
    assert!(last.bytes_done > 20_000_000 && last.bytes_total >= last.bytes_done, "{last:?}");
    let system_identifier = facts(&primary).await.system_identifier;
    assert!(replica.verify_copy(Some("1")).await.expect_err("another").says("cluster"));
    assert_eq!(replica.verify_copy(Some(&system_identifier)).await, Ok(system_identifier));

    let wanted = files(&replica, Some(&primary));
    replica.start(&wanted, LONG, Ready::Accepting).await.expect("start");
    let streaming = |f: &SqlFacts| f.replication_state.as_deref() == Some("streaming");
    let before = facts_when(&replica, streaming).await;
    assert!(before.in_recovery && before.receive_lsn.0 > 0 && before.timeline == 1);
    let sender = facts_when(&primary, |f| !f.replication.is_empty()).await;
    assert_eq!(sender.replication[0].usename, "replicator");
    assert!(!replica.inspect().await.expect("look").running_as_primary);

    let (timeline, lsn) = replica.promote(None, LONG).await.expect("promoted");
    assert_eq!(timeline, 2);
    assert!(lsn >= before.receive_lsn);
    sql(&replica, "CREATE TABLE written (x int)").await;
    let after = facts(&replica).await;
    assert_eq!((after.in_recovery, after.timeline), (false, 2));
    assert!(replica.inspect().await.expect("look").running_as_primary);
    assert_eq!(replica.promote(None, LONG).await.expect("again").0, 2);
    let after_restart = PostmasterTracker::with_state_dir(fixture.dir.path());
    let pid = after_restart
        .recorded_pid()
        .expect("read the state file")
        .expect("the postmaster is running");
    assert_eq!(
        after_restart.is_promoted(pid),
        Ok(true),
        "the server may accept writes regardless of its files"
    );
}

/// PostgreSQL ignores a promotion request during `restore_command`, and exits if that is killed.
#[tokio::test]
async fn hung_restore_command_is_detected_and_bypassed() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.replica("two", &primary).await;
    let stuck = fixture.dir.path().join("stuck");
    let mut with_restore_command = files(&replica, Some(&primary));
    let command = format!("if test -e {}; then exec sleep 600; fi; exit 1", stuck.display());
    let conf = with_restore_command.postgresql_conf.get_or_insert_default();
    conf.push_str(&format!(
        "restore_command = '{command}'\nwal_retrieve_retry_interval = '100ms'\n"
    ));
    // PostgreSQL 13 does not apply this setting in a reload.
    replica.stop(StopMode::Fast, Some(LONG)).await.expect("stopped");
    replica.start(&with_restore_command, LONG, Ready::Accepting).await.expect("start");
    primary.stop(StopMode::Fast, Some(LONG)).await.expect("stopped");
    facts_when(&replica, |facts| facts.replication_state.as_deref() != Some("streaming")).await;
    std::fs::write(&stuck, "").expect("written");
    let child = tokio::select! {
        promoted = replica.promote(None, LONG) => panic!("{promoted:?}"),
        child = replica.restore_command_hangs(Duration::from_secs(1)) => child,
    };
    let name =
        std::fs::read_to_string(format!("/proc/{child}/comm")).expect("the process is running");
    assert_eq!(name.trim(), "sleep");
    let stopped = replica.stop(StopMode::Fast, Some(LONG)).await.expect("stopped");
    assert_eq!((stopped.by, stopped.clean), (StoppedBy::Fast, true));
    replica.start(&files(&replica, Some(&primary)), LONG, Ready::Accepting).await.expect("start");
    assert_eq!(replica.promote(None, LONG).await.expect("promoted").0, 2);
}

/// Replay waits for conflicting queries, without a limit on servers that are configured to let
/// reports finish. Source: cityofaustin/atd-data-tech#11380,
/// ministryofjustice/modernisation-platform-environments#11837.
#[tokio::test]
async fn promotion_does_not_wait_for_conflicting_standby_queries() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    sql(&primary, "CREATE TABLE t AS SELECT 1 AS x").await;
    let replica = fixture.replica("two", &primary).await;
    let mut unlimited_delay = files(&replica, Some(&primary));
    let conf = unlimited_delay.postgresql_conf.get_or_insert_default();
    conf.push_str("max_standby_streaming_delay = -1\n");
    replica.reload_with(&unlimited_delay).await.expect("reloaded");
    replica
        .await_setting("max_standby_streaming_delay", "-1", LONG)
        .await
        .expect("the setting takes effect");
    let reader = session(&replica).await;
    reader.run("BEGIN").await.expect("begun");
    reader.run("SELECT x FROM public.t").await.expect("the reader acquires a lock");
    sql(&primary, "DROP TABLE t").await;
    let end = facts(&primary).await.flush_lsn;
    facts_when(&replica, |facts| facts.receive_lsn >= end).await;
    let busy = session(&replica).await;
    let reads = async { while busy.run("SELECT pg_catalog.pg_sleep(0.1)").await.is_ok() {} };
    let promoted = tokio::select! {
        promoted = replica.promote(None, LONG) => promoted,
        never = replica.terminate_conflicting_sessions() => match never {},
        () = reads => panic!("a session with short transactions does not block replay and must not be terminated"),
    };
    assert_eq!(promoted.expect("promoted").0, 2);
    assert!(reader.run("SELECT 1").await.is_err(), "the conflicting session was terminated");
}

/// Other sessions are spared: those without the awaited lock, and those with a newer snapshot.
#[tokio::test]
async fn only_sessions_that_block_replay_are_terminated() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    sql(&primary, "CREATE TABLE t AS SELECT 1 AS x").await;
    let replica = fixture.replica("two", &primary).await;
    for (change, conflict) in [("DELETE FROM t", "VACUUM t"), ("CREATE TABLE u ()", "DROP TABLE t")]
    {
        let (reader, bystander) = (session(&replica).await, session(&replica).await);
        let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ";
        reader.run(&format!("{begin}; SELECT x FROM public.t")).await.expect("a transaction");
        sql(&primary, change).await;
        let end = facts(&primary).await.flush_lsn;
        facts_when(&replica, |facts| facts.replay_lsn >= end).await;
        bystander.run(&format!("{begin}; SELECT 1")).await.expect("a transaction");
        terminate_blockers(&replica, Sessions::All).await.expect("replay is not waiting");
        reader.run("SELECT 1").await.expect("there is no conflict yet");

        sql(&primary, conflict).await;
        facts_when(&replica, |facts| facts.replay_conflict).await;
        terminate_blockers(&replica, Sessions::Blocking).await.expect("the query succeeds");
        facts_when(&replica, |facts| !facts.replay_conflict).await;
        assert!(reader.run("SELECT 1").await.is_err(), "{conflict}");
        bystander.run("COMMIT").await.expect(conflict);
    }
}

/// PostgreSQL treats the highest reserved timeline ID as the latest and would refuse to start.
#[tokio::test]
async fn standby_restarts_after_abandoned_promotion() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.replica("two", &primary).await;
    replica.skip_timelines(5).await.expect("reserve timelines 2 to 4");
    assert!(replica.data_dir.join("pg_wal/00000004.history").exists());
    replica.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    replica.start(&files(&replica, Some(&primary)), LONG, Ready::Accepting).await.expect("start");
    facts_when(&replica, |f| f.replication_state.as_deref() == Some("streaming")).await;
}

/// The received WAL decides which standby leads next. The control file is updated only later.
#[tokio::test]
async fn disconnected_standby_reports_its_timeline() {
    let Some(mut fixture) = Fixture::new() else { return };
    let first = fixture.primary("one").await;
    let next = fixture.replica("two", &first).await;
    let third = fixture.replica("three", &first).await;
    third.write_passfile(&remote(&next, "replicator").passfile).await.expect("written");
    third.reload_with(&files(&third, Some(&next))).await.expect("reload");
    // The first server keeps writing WAL in the background. A standby that received more of it than
    // the next leader did could not follow that leader.
    let sends = |facts: &SqlFacts| facts.replication.iter().any(|one| one.state == "streaming");
    facts_when(&next, sends).await;
    assert_eq!(next.promote(None, LONG).await.expect("promoted").0, 2);
    sql(&next, "CREATE TABLE written AS SELECT 1").await;
    let end = facts(&next).await.flush_lsn;
    let caught_up = facts_when(&third, |f| f.receive_lsn >= end && f.timeline == 2).await;
    assert_eq!(caught_up.replication_state.as_deref(), Some("streaming"));
    next.stop(StopMode::Immediate, None).await.expect("stopped");
    let disconnected = facts_when(&third, |f| f.replication_state.is_none()).await;
    assert_eq!((disconnected.timeline, disconnected.in_recovery), (2, true));
}

#[tokio::test]
async fn killed_postmaster_is_detected_and_restarted() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let watched = tokio::spawn({
        let server = server.clone();
        async move { server.watch_postmaster().await }
    });
    let pid = server.postmaster_pid().await.expect("look").expect("runs");
    tokio::time::sleep(Duration::from_millis(50)).await;
    // Frozen backends outlive their postmaster.
    let presence = server.postmaster().presence().expect("scan for processes");
    assert!(presence.others.len() >= 4);
    presence.others.iter().for_each(|pid| kill(*pid, Unix::STOP));
    kill(pid, Unix::KILL);
    let died = tokio::time::timeout(LONG, watched).await;
    assert_eq!(
        died.expect("surviving children do not hide the postmaster's exit").expect("joined"),
        Some(pid)
    );
    let left = server.postmaster().presence().expect("scan for processes");
    assert_eq!((left.postmaster, left.others.len()), (None, presence.others.len()));
    server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    for orphan in presence.others {
        let gone = !Path::new(&format!("/proc/{orphan}/cwd")).is_symlink()
            || std::fs::read_link(format!("/proc/{orphan}/cwd")).is_err();
        assert!(gone, "process {orphan} is still running");
    }
    assert_eq!(facts(&server).await.timeline, 1);
}

/// After a reboot, the PID in a socket lock file may belong to another process of the same OS user.
#[tokio::test]
async fn socket_lock_file_with_reused_pid_is_removed() {
    use std::os::unix::process::CommandExt;
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let socket = server.state_dir.join(format!(".s.PGSQL.{}", server.connection.port));
    let lock = server.state_dir.join(format!(".s.PGSQL.{}.lock", server.connection.port));
    let text = std::fs::read_to_string(&lock).expect("read PostgreSQL's socket lock file");
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    let mut other = std::process::Command::new("sleep");
    if let Some(account) = &server.run_as {
        other.uid(account.uid).gid(account.gid);
    }
    let mut other = other.arg("600").spawn().expect("sleep");
    let rest = text.split_once('\n').expect("lines").1;
    std::fs::write(&lock, format!("{}\n{rest}", other.id())).expect("written");
    std::fs::write(&socket, "").expect("written");
    let owner = server.run_as.as_ref().map(|account| account.uid);
    std::os::unix::fs::chown(&lock, owner, None).expect("given");
    std::os::unix::fs::chown(&socket, owner, None).expect("given");
    server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    other.kill().expect("killed");
    other.wait().expect("reaped");
}

/// A server that is killed during startup leaves an empty lock file.
#[tokio::test]
async fn empty_socket_lock_file_is_removed() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    let lock = server.state_dir.join(format!(".s.PGSQL.{}.lock", server.connection.port));
    std::fs::write(&lock, "").expect("written");
    let owner = server.run_as.as_ref().map(|account| account.uid);
    std::os::unix::fs::chown(&lock, owner, None).expect("given");
    server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
}

#[tokio::test]
async fn stop_escalates_to_sigkill() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let stopped = server.stop(StopMode::Immediate, None).await.expect("stop");
    assert_eq!((stopped.clean, stopped.by), (false, StoppedBy::Immediate));
    let pid = server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    // A frozen postmaster responds only to SIGKILL.
    kill(pid, Unix::STOP);
    let short = Some(Duration::from_millis(200));
    let stopped = server.stop(StopMode::Fast, short).await.expect("stop");
    assert_eq!(stopped.by, StoppedBy::Kill);
    assert_eq!(server.postmaster().presence(), Ok(Default::default()));
    assert_eq!(server.stop(StopMode::Fast, None).await.expect("no-op").by, StoppedBy::Nothing);
}

#[tokio::test]
async fn diverged_primary_is_rewound() {
    let Some(mut fixture) = Fixture::new() else { return };
    let one = fixture.primary("one").await;
    let two = fixture.replica("two", &one).await;
    let streaming = |f: &SqlFacts| f.replication_state.as_deref() == Some("streaming");
    facts_when(&two, streaming).await;
    two.promote(None, LONG).await.expect("promoted");
    two.checkpoint().await.expect("checkpoint");
    sql(&one, "CREATE TABLE lost AS SELECT 1 AS x").await;
    sql(&two, "CREATE TABLE kept AS SELECT 1 AS x").await;
    // Test the harder case: a crashed primary that already has a `standby.signal`.
    one.stop(StopMode::Immediate, None).await.expect("stop");
    std::fs::write(one.data_dir.join("standby.signal"), "").expect("write");
    let leader = one.lineage(&remote(&two, "replicator")).await.expect("lineage");
    assert!(one.check_divergence(&leader, None).await.expect("verdict").yes);

    let unreachable = Remote { conninfo: "host=127.0.0.1 port=1".into(), ..Remote::default() };
    assert!(one.rewind_once(&unreachable, &[], LONG).await.is_err());
    assert_eq!(
        one.data().unfinished(),
        Ok(None),
        "nothing was changed, so the data is not marked incomplete"
    );
    one.rewind_once(&remote(&two, "rewinder"), &[], LONG).await.expect("rewound");
    let from = remote(&two, "replicator");
    one.write_passfile(&from.passfile).await.expect("passfile");
    one.start(&files(&one, Some(&two)), LONG, Ready::Accepting).await.expect("start");
    let after = facts_when(&one, |f| streaming(f) && f.timeline == 2).await;
    assert!(after.in_recovery);
    let found = sql(&one, "SELECT to_regclass('lost') IS NULL AND to_regclass('kept') IS NOT NULL");
    assert_eq!(found.await.as_deref(), Some("t"));
}

/// A directory without PG_VERSION is neither started nor treated as complete. Version-dependent
/// decisions use the version of the binaries.
/// Spec: EX-48.
#[tokio::test]
async fn missing_pg_version_falls_back_to_binary_version() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    assert!(server.major().await.expect("the version is known without any data") >= 13);
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    std::fs::remove_file(server.data_dir.join("PG_VERSION")).expect("PG_VERSION exists");
    let DataDirectory::Broken { problem } = server.inspect().await.expect("look").data else {
        panic!("the data directory should be reported as broken");
    };
    assert!(problem.contains("PG_VERSION is missing"), "{problem}");
    assert!(server.major().await.expect("the version of the binaries") >= 13);
    let error = server.start(&files(&server, None), LONG, Ready::ReadWrite).await;
    assert!(error.expect_err("PostgreSQL refuses to start").says("PG_VERSION"));
}

/// A base backup that was never recovered looks like a crashed server. pg_rewind starts with crash
/// recovery, which would turn the inconsistent backup into a primary.
/// Spec: M-22.
#[tokio::test]
async fn base_backup_is_never_crash_recovered() {
    let Some(mut fixture) = Fixture::new() else { return };
    let one = fixture.primary("one").await;
    let two = fixture.replica("two", &one).await;
    let three = fixture.server("three");
    let from = remote(&one, "replicator");
    three.basebackup(&from, &[no_sync()], &mut |_| {}).await.expect("copied");
    // Remove Surus's marker, as if an operator had put the backup there.
    three.data().mark_finished().expect("remove the marker");
    let found = three.inspect().await.expect("look").data;
    let could_lead =
        !matches!(found, DataDirectory::Present { was_primary: false, clean: false, .. });
    assert!(!could_lead, "a leader would start the backup as a primary: {found:?}");
    std::fs::write(three.data_dir.join("standby.signal"), "").expect("write");
    let control = three.data_dir.join("global/pg_control");
    let before = std::fs::read(&control).expect("read the control file");
    facts_when(&two, |f| f.replication_state.as_deref() == Some("streaming")).await;
    two.promote(None, LONG).await.expect("promoted");
    two.checkpoint().await.expect("checkpoint");
    let error = three
        .rewind_once(&remote(&two, "rewinder"), &[], LONG)
        .await
        .expect_err("a base backup is not a crashed server");
    assert!(error.says("backup_label"), "{error}");
    for name in ["backup_label", "standby.signal"] {
        assert!(three.data_dir.join(name).exists(), "{name}");
    }
    assert_eq!(
        std::fs::read(&control).expect("read the control file"),
        before,
        "the control file is unchanged"
    );
    assert_eq!(three.data().unfinished(), Ok(None));
    three
        .start(&files(&three, Some(&one)), LONG, Ready::Accepting)
        .await
        .expect("start as a standby");
}

/// Two replicas each start timeline 2 independently. pg_rewind finds nothing to do until a further
/// timeline starts, and then mixes the WAL files of the two.
#[tokio::test]
async fn timeline_id_collision_is_detected() {
    let Some(mut fixture) = Fixture::new() else { return };
    let one = fixture.primary("one").await;
    let two = fixture.replica("two", &one).await;
    let three = fixture.replica("three", &one).await;
    let streaming = |f: &SqlFacts| f.replication_state.as_deref() == Some("streaming");
    facts_when(&two, streaming).await;
    two.promote(None, LONG).await.expect("promoted");
    sql(&two, "CREATE TABLE lost AS SELECT 1 AS x").await;
    two.checkpoint().await.expect("checkpoint");
    sql(&one, "CREATE TABLE kept AS SELECT 1 AS x").await;
    let end = facts(&one).await.flush_lsn;
    facts_when(&three, |f| f.receive_lsn >= end).await;
    three.promote(None, LONG).await.expect("promoted");
    three.checkpoint().await.expect("checkpoint");
    two.stop(StopMode::Fast, None).await.expect("stop");

    two.data().mark_finished().expect("mark the base backup as complete");
    let leader = two.lineage(&remote(&three, "replicator")).await.expect("lineage");
    assert_eq!(leader.timeline, 2);
    let verdict = two.check_divergence(&leader, None).await.expect("verdict");
    assert!(verdict.yes && verdict.because.contains("is in use twice"), "{verdict:?}");
    assert!(
        two.timeline_collision(&leader).await.expect("asked").is_some(),
        "the server must not be rewound"
    );

    let four = fixture.replica("four", &three).await;
    facts_when(&four, streaming).await;
    assert_eq!(four.promote(None, LONG).await.expect("promoted").0, 3);
    four.checkpoint().await.expect("checkpoint");
    let leader = two.lineage(&remote(&four, "replicator")).await.expect("lineage");
    assert!(two.check_divergence(&leader, None).await.expect("verdict").yes);
    assert!(
        two.timeline_collision(&leader).await.expect("asked").is_some(),
        "the server must not be rewound"
    );
    assert_eq!(three.timeline_collision(&leader).await, Ok(None));
}

/// The postmaster inherits the daemon's score, and backends get a higher one. Any OS user may raise
/// a score, so the test needs no privileges.
/// Spec: PKG-2.
#[tokio::test]
async fn oom_killer_prefers_backends_over_postmaster() {
    let Some(mut fixture) = Fixture::new() else { return };
    std::fs::write("/proc/self/oom_score_adj", "500").expect("raise the OOM score");
    let server = fixture.server("one");
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    let pid = server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    let score = |pid: &str| std::fs::read_to_string(format!("/proc/{pid}/oom_score_adj"));
    assert_eq!(score(&pid.to_string()).expect("the postmaster is running").trim(), "500");
    let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
    let children = children.expect("the postmaster is running");
    assert!(children.split(' ').filter(|pid| !pid.is_empty()).count() > 3, "{children}");
    for child in children.split_whitespace() {
        assert_eq!(score(child).expect("the child is running").trim(), "1000");
    }
}
