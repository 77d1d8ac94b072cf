//! Tests how `synchronous_standby_names` takes effect and how a restarted daemon recovers it.
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;
use surus_host::node::config_files;
use surus_host::postgres::Server;
use surus_host::postgres::client::session::Session;
use surus_host::postgres::postmaster::start::Ready;
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::sync::STRICT_PLACEHOLDER;
use surus_pure::operation::{Operation, StopMode};
use surus_pure::postgres::state::Role;

use crate::contract::Site;
use crate::facts_when;
use crate::harness::{Fixture, LONG, files, kill, no_sync, sql};
use crate::operations::RealNode;
use crate::slow_start::{bootstrapped_node, execute_ok, standby, stop};

/// Returns a primary whose replicated configuration enables synchronous mode.
async fn synchronous_primary(fixture: &Fixture, strict: bool) -> RealNode {
    let mut daemon = bootstrapped_node(fixture.dir.path(), "").await;
    let epoch = daemon.epoch();
    let config = json!({"ttl": 30, "synchronous_mode": true, "synchronous_mode_strict": strict});
    let control = daemon
        .0
        .server()
        .expect("the node has a server")
        .control()
        .await
        .expect("read the control file");
    let system_identifier = control.system_identifier;
    let command =
        Command::Initialised { epoch, system_identifier, config, defaults: None, copy: 0 };
    execute_ok(&mut daemon, Operation::Propose { command }).await;
    while daemon.0.view().cluster.config.is_none() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let dynamic = daemon.0.view().cluster.dynamic();
    daemon.0.dynamic.send_replace(Arc::new(dynamic));
    daemon
}

/// Sets the names and retries until they take effect. The operation times out after seconds, and a
/// real node also retries in its next HA loop iteration.
async fn apply_sync_names(daemon: &mut RealNode, names: &str) {
    let started = Instant::now();
    let set = || Operation::SetSynchronousStandbyNames { value: names.into() };
    while let Err(problem) = daemon.execute(set()).await {
        assert!(started.elapsed() < LONG, "the names did not take effect: {problem}");
    }
}

/// The former leader may be relied on only while the new leader has acknowledged no commit.
/// Spec: QC-22, QC-23.
#[actix::test]
async fn strict_mode_blocks_first_commit_of_new_leader() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = synchronous_primary(&fixture, true).await;
    for operation in [stop(StopMode::Fast), standby(), Operation::Promote { timeline: 0 }] {
        execute_ok(&mut daemon, operation).await;
    }
    assert_eq!(
        daemon.0.seen.borrow().called.role,
        Some(Role::Primary),
        "callbacks were notified of the primary role"
    );
    let server = daemon.0.server().expect("the node has a server");
    let commit = sql(&server, "CREATE TABLE t (id int)");
    let answer = tokio::time::timeout(Duration::from_secs(1), commit).await;
    assert!(answer.is_err(), "the commit must wait because there is no standby: {answer:?}");

    // That commit is waiting, so it has not finished. A commit that opts out does finish.
    let from_the_start = |daemon: &RealNode| {
        let sql = daemon.0.seen.borrow().server.sql.clone().expect("the server has SQL facts");
        sql.names_from_the_start
    };
    execute_ok(&mut daemon, Operation::SetSynchronousStandbyNames { value: "n2".into() }).await;
    assert!(from_the_start(&daemon), "no commit was acknowledged before the names were set");
    apply_sync_names(&mut daemon, STRICT_PLACEHOLDER).await;
    sql(&server, "SET synchronous_commit TO local; CREATE TABLE u (id int)").await;
    apply_sync_names(&mut daemon, "n2").await;
    assert!(!from_the_start(&daemon), "a commit was acknowledged before the names were set");
    assert_names_cleared_after_reload(&mut daemon).await;
}

/// Checks that the names are treated as cleared only after PostgreSQL has reloaded. Otherwise
/// commits would wait forever for standbys that are no longer in the replicated state.
async fn assert_names_cleared_after_reload(daemon: &mut RealNode) {
    let clear = Operation::SetSynchronousStandbyNames { value: String::new() };
    let server = daemon.0.server().expect("the node has a server");
    let postmaster = server
        .postmaster()
        .presence()
        .expect("scan for processes")
        .postmaster
        .expect("the postmaster is running");
    kill(postmaster, Signal::STOP);
    let outcome = daemon.execute(clear).await;
    kill(postmaster, Signal::CONT);
    assert!(outcome.is_err(), "the frozen postmaster has not reloaded its configuration");
    apply_sync_names(daemon, "").await;
    let setting = sql(&server, "SHOW synchronous_standby_names").await;
    assert_eq!(setting.as_deref(), Some(""));
}

/// A value that `SHOW` reports takes effect only after the checkpointer has read it. A restarted
/// daemon must also keep the names that the replicated state relies on.
#[actix::test]
async fn sync_names_are_confirmed_only_when_effective_and_persist() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = synchronous_primary(&fixture, false).await;
    let server = daemon.0.server().expect("the node has a server");
    let checkpointer = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'";
    let pid = sql(&server, checkpointer)
        .await
        .expect("the checkpointer is running")
        .parse()
        .expect("a pid");
    let set = Operation::SetSynchronousStandbyNames { value: "n2".into() };
    let stale_files = config_files::files(&daemon.0, &server, None).await.expect("files");

    kill(pid, Signal::STOP);
    let outcome = daemon.execute(set).await;
    kill(pid, Signal::CONT);
    assert!(outcome.is_err(), "commits do not wait yet");
    // The checkpointer reloads its configuration only after finishing its current flush.
    apply_sync_names(&mut daemon, "n2").await;

    // Simulate periodic maintenance that started writing the files before the names were set.
    assert_eq!(server.reload_with(&stale_files).await, Ok(false), "the newer files are kept");
    daemon.0.sync_names.take();
    let files = config_files::files(&daemon.0, &server, None).await.expect("files");
    let text = files.postgresql_conf.expect("postgresql.conf is generated");
    assert!(text.contains("synchronous_standby_names = 'n2'"), "{text}");

    // Another member leads for a while. Afterwards commits must not wait for the former standbys.
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
    execute_ok(&mut daemon, standby()).await;
    let files = config_files::files(&daemon.0, &server, None).await.expect("files");
    let text = files.postgresql_conf.expect("postgresql.conf is generated");
    assert!(!text.contains("synchronous_standby_names = 'n2'"), "{text}");
}

/// A prepared transaction commits quickly and may be acknowledged before the next check (P2).
#[tokio::test]
async fn prepared_transaction_is_treated_as_finished() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    server.initdb(&[no_sync()], "boss", server.connection.password.as_ref()).await.expect("initdb");
    let mut wanted = files(&server, None);
    let more = "max_prepared_transactions = 1\nsynchronous_standby_names = 'absent'\n";
    wanted.postgresql_conf.get_or_insert_default().push_str(more);
    server.start(&wanted, LONG, Ready::ReadWrite).await.expect("start");
    server
        .await_commits_wait(LONG, None)
        .await
        .expect("commits wait because no standby confirms them");
    // Take a transaction ID after that of the commit seen waiting, which may finish only now.
    let next = "SET synchronous_commit TO local; SELECT pg_catalog.txid_current() + 1";
    let first = sql(&server, next).await.and_then(|next| next.parse().ok());
    assert_eq!(server.await_commits_wait(LONG, first).await, Ok(true));
    let first = sql(&server, next).await.and_then(|next| next.parse().ok());
    let prepare = "BEGIN; CREATE TABLE t (x int); PREPARE TRANSACTION 'late'";
    sql(&server, &format!("SET synchronous_commit TO local; {prepare}")).await;
    assert_eq!(server.await_commits_wait(LONG, first).await, Ok(false));
}

/// Otherwise clients would hang for seconds after a leader change, until the next standby report.
#[tokio::test]
async fn waiting_commit_is_released_when_new_standby_already_has_it() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let standby = fixture.replica("two", &server).await;
    facts_when(&standby, |facts| facts.replication_state.as_deref() == Some("streaming")).await;
    disable_periodic_reports(&standby, &server).await;
    let name = async |names: &str| {
        let mut wanted = files(&server, None);
        let line = format!("synchronous_standby_names = '{names}'\nwal_sender_timeout = 0\n");
        wanted.postgresql_conf.get_or_insert_default().push_str(&line);
        server.reload_with(&wanted).await.expect("reload");
        server
            .await_setting("synchronous_standby_names", names, LONG)
            .await
            .expect("the setting takes effect");
    };
    name("absent").await;
    server
        .await_commits_wait(LONG, None)
        .await
        .expect("commits wait because no standby confirms them");
    let client = Session::open_for_user(&server.connection, "client").await.expect("a session");
    let commit = tokio::spawn(async move { client.run("CREATE TABLE waits ()").await });
    let waits = "SELECT FROM pg_catalog.pg_stat_activity WHERE wait_event = 'SyncRep'";
    while sql(&server, &format!("SELECT EXISTS ({waits})")).await.as_deref() != Some("t") {
        assert!(!commit.is_finished(), "the commit did not wait");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // Wait until the standby has reported all WAL and has no reason to report again. The last
    // trigger is the WAL writer's next cycle, 200 ms later.
    tokio::time::sleep(Duration::from_secs(1)).await;
    name("*").await;
    server.release_waiting().await.expect("the server responds");
    // A walreceiver that receives nothing would send a report anyway after 30 seconds.
    let ended = tokio::time::timeout(Duration::from_secs(20), commit).await;
    ended.expect("the commit finishes promptly").expect("no panic").expect("committed");
}

/// Makes the standby report only when it receives new WAL. By default it also reports every ten
/// seconds and whenever the background writer logs the running transactions.
async fn disable_periodic_reports(standby: &Server, primary: &Server) {
    let mut wanted = files(standby, Some(primary));
    let conf = wanted.postgresql_conf.get_or_insert_default();
    conf.push_str("wal_receiver_status_interval = 1h\n");
    standby.reload_with(&wanted).await.expect("reload");
    standby
        .await_setting("wal_receiver_status_interval", "1h", LONG)
        .await
        .expect("the setting takes effect");
    let writer = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'background writer'";
    let writer = sql(primary, writer).await.expect("the background writer is running");
    kill(writer.parse().expect("a pid"), Signal::STOP);
}
