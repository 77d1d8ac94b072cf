//! Tests a real node without its flows: what it reports, keeps and leaves untouched.
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;
use surus_host::node::diagnostics::host;
use surus_host::node::health::monitor;
use surus_host::node::slots::physical;
use surus_host::operations::guard;
use surus_host::postgres::Server;
use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::process::callback::{Action, Call};
use surus_pure::cluster::facts::sql::SqlFailure;
use surus_pure::config::Dynamic;
use surus_pure::operation::{Operation, StopMode, WipePermission};
use surus_pure::postgres::state::{PgState, Role};

use crate::contract::Site;
use crate::harness::{Fixture, LONG, files, kill, own, session, sql};
use crate::operations::RealNode;
use crate::provision::basebackup::script;
use crate::slow_start::{bootstrapped_node, execute_ok, stop};

/// The server accepts client connections, so it is not starting.
#[actix::test]
async fn server_that_rejects_surus_login_is_reported_as_running() {
    let Some(fixture) = Fixture::new() else { return };
    let daemon = RealNode::new(fixture.dir.path(), "").await;
    let reported = |failure: Option<SqlFailure>| {
        let mut observed = daemon.0.seen.borrow_mut();
        (observed.server.postmaster_alive, observed.server.sql_failure) = (true, failure);
        drop(observed);
        daemon.0.pg_state()
    };
    assert_eq!(reported(None), PgState::Starting);
    assert_eq!(reported(Some(SqlFailure::default())), PgState::Running);
}

/// Any client that may change the configuration can set callbacks, and the daemon may run as root.
#[actix::test]
async fn callbacks_run_as_postgres_os_user() {
    let Some(fixture) = Fixture::new() else { return };
    let daemon = RealNode::new(fixture.dir.path(), "").await;
    let (action, command, role) = (Action::OnStop, "sh -c 'test $(id -u) != 0'", "replica");
    let call = Call { action, command, role, scope: "s", epoch: 1, leader: "", waits: false };
    daemon.0.callbacks.borrow_mut().call(&call);
    let running = daemon.0.callbacks.borrow_mut().take_running();
    for callback in running {
        callback.await.expect("the callback finishes");
    }
    let code = daemon.0.callbacks.borrow().last_results()["on_stop"].code;
    assert_eq!(code, Some(0));
}

#[actix::test]
async fn healthy_guard_is_not_replaced() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = RealNode::new(fixture.dir.path(), "").await;
    let known =
        |daemon: &RealNode| daemon.0.guarding.process.borrow().as_ref().map(|guard| guard.pid());
    let first = known(&daemon);
    guard::replace_dead_guard(&daemon.0).await;
    assert_eq!(known(&daemon), first);
    let epoch = daemon.epoch();
    daemon.execute(Operation::ArmGuard { epoch }).await.expect("armed");
    guard::replace_dead_guard(&daemon.0).await;
    assert_eq!(known(&daemon), first);
}

/// PostgreSQL may be starting at that moment. A flow that stops it disarms the guard itself.
#[actix::test]
async fn guard_that_dies_before_start_is_replaced_and_armed() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = RealNode::new(fixture.dir.path(), "").await;
    let epoch = daemon.epoch();
    daemon.execute(Operation::ArmGuard { epoch }).await.expect("armed");
    let known = |daemon: &RealNode| daemon.0.guarding.process.borrow().clone().expect("a guard");
    let first = known(&daemon);
    let pid = rustix::process::Pid::from_raw(first.pid() as i32).expect("a pid");
    rustix::process::kill_process(pid, rustix::process::Signal::KILL).expect("kill the guard");
    while first.is_alive() {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    guard::must_be_armed(&daemon.0, epoch)
        .expect_err("no guard would stop a server that starts now");
    daemon.0.guarding.missing_since.set(Some(1));
    guard::replace_dead_guard(&daemon.0).await;
    let next = known(&daemon);
    assert!(next.pid() != first.pid() && next.armed().is_some());
    assert_eq!(
        daemon.0.guarding.missing_since.get(),
        None,
        "the next guard loss does not stop the server immediately"
    );
    guard::must_be_armed(&daemon.0, epoch).expect("a start may proceed");
}

/// Periodic maintenance would replace a dead guard seconds later, leaving writes unguarded.
#[actix::test]
async fn dead_guard_is_replaced_immediately() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = RealNode::new(fixture.dir.path(), "").await;
    let epoch = daemon.epoch();
    execute_ok(&mut daemon, Operation::ArmGuard { epoch }).await;
    let present = || daemon.0.guarding.process.borrow().as_ref().map(|guard| guard.pid());
    let first = present().expect("the guard is running");
    let watching = actix::spawn(guard::watch_guard(daemon.0.clone()));
    kill(first as i32, Signal::KILL);
    let replaced = async {
        while present().is_none_or(|pid| pid == first) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        while guard::must_be_armed(&daemon.0, epoch).is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(LONG, replaced).await.expect("a new guard is armed");
    watching.abort();
}

/// Creates PG_VERSION, so that the data directory is recognized as a database cluster.
fn write_pg_version(server: &Server) -> PathBuf {
    let version = server.data_dir.join("PG_VERSION");
    fs::write(&version, "15").expect("written");
    own(server, &version);
    version
}

/// Otherwise repeatedly failing attempts would fill the disk.
#[actix::test]
async fn move_aside_keeps_three_failed_attempts_and_all_other_data() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = RealNode::new(fixture.dir.path(), "").await;
    let server = daemon.0.server().expect("the node has a server");
    for (suffix, kept) in [("failed", 3), ("kept", 4)] {
        for _ in 0..4 {
            let version = write_pg_version(&server);
            server.data().mark_unfinished("bootstrap restoring - initdb").expect("marked");
            let suffix = suffix.to_owned();
            let moved = daemon.execute(Operation::MoveDataDirectoryAside { suffix }).await;
            moved.expect("the directory is moved or removed");
            assert!(!version.exists());
        }
        assert_eq!(server.moved_aside_count(suffix), kept);
    }
}

/// An operator may need a member's partly rewound data, or a restore that took hours.
#[actix::test]
async fn partial_rewind_or_restore_is_moved_aside_not_removed() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = RealNode::new(fixture.dir.path(), "").await;
    let server = daemon.0.server().expect("the node has a server");
    let restored = "bootstrap restored 0123abcd backup";
    for (marker, suffix) in [("rewind", "rewind"), (restored, "failed_bootstrap")] {
        let version = write_pg_version(&server);
        server.data().mark_unfinished(marker).expect("marked");
        let permission = WipePermission::OwnLeftovers;
        daemon.execute(Operation::ClearDataDirectory { permission }).await.expect("cleared");
        assert_eq!((version.exists(), server.moved_aside_count(suffix)), (false, 1), "{marker}");
    }
}

/// Otherwise no earlier backup could be recovered past the WAL that only this node had.
#[actix::test]
async fn pending_wal_is_archived_before_data_is_moved_or_removed() {
    let Some(fixture) = Fixture::new() else { return };
    let archive = fixture.archive();
    let command = format!("cp %p {}/%f", archive.display());
    let more = format!("  parameters: {{archive_mode: 'on', archive_command: '{command}'}}\n");
    let mut daemon = RealNode::new(fixture.dir.path(), &more).await;
    let server = daemon.0.server().expect("the node has a server");
    let permission = WipePermission::OwnLeftovers;
    let operations = [
        Operation::MoveDataDirectoryAside { suffix: "kept".into() },
        Operation::ClearDataDirectory { permission },
    ];
    for (number, operation) in operations.into_iter().enumerate() {
        let segment = format!("0000000100000000{number:08X}");
        let wal = server.data_dir.join("pg_wal");
        let status = wal.join("archive_status");
        std::fs::create_dir_all(&status).expect("mkdir");
        let ready = status.join(format!("{segment}.ready"));
        let files = [server.data_dir.join("PG_VERSION"), wal.join(&segment), ready];
        files.iter().for_each(|file| std::fs::write(file, "15").expect("written"));
        files.iter().chain([&wal, &status]).for_each(|path| own(&server, path));
        server.data().mark_unfinished("copy").expect("marked");
        daemon.execute(operation).await.expect("the operation succeeds");
        assert!(archive.join(&segment).exists(), "{number}");
    }
}

/// With the port in use, the start would fail only after initdb. A restore may have taken hours.
#[actix::test]
async fn bootstrap_checks_port_and_keeps_restored_data() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = RealNode::new(fixture.dir.path(), "").await;
    let server = daemon.0.server().expect("the node has a server");
    write_pg_version(&server);
    server.data().mark_unfinished("bootstrap restored 0a0a0a0a pitr").expect("marked");
    let port = daemon.0.postgresql().expect("the postgresql section").port;
    let taken = TcpListener::bind(("127.0.0.1", port)).expect("the port is free");
    let create = Operation::CreateCluster { method: "initdb".into() };
    let refused = daemon.execute(create).await.expect_err("the port is in use");
    assert!(refused.says("is in use by another process"), "{refused}");
    assert_eq!(server.moved_aside_count("failed_bootstrap"), 1);
    drop(taken);
}

/// Returns a node with the restore method `pitr` and with `rules` in `bootstrap.pg_hba`.
async fn node_with_restore_method(fixture: &Fixture, rules: &str) -> RealNode {
    let bin_dir =
        Server::find_bin_dir(None, None).expect("the PostgreSQL binaries were found earlier");
    let body = format!(
        "for a; do case $a in --datadir=*) dir=${{a#*=}};; esac; done\n\
         exec {}/initdb --no-locale -D $dir",
        bin_dir.display()
    );
    let command = script(fixture, "restore.sh", &body);
    // If a key appears twice, the last value wins.
    let more = format!(
        "bootstrap: {{dcs: {{ttl: 30}}, pg_hba: [{rules}], method: pitr, pitr: {{command: {command}}}}}\n"
    );
    RealNode::new(fixture.dir.path(), &more).await
}

/// The new cluster's replicas connect from different addresses than the backed-up cluster's.
#[actix::test]
async fn configured_hba_rules_are_appended_to_restored_rules() {
    let Some(fixture) = Fixture::new() else { return };
    let rule = "host replication all 10.9.0.0/16 md5";
    let mut daemon = node_with_restore_method(&fixture, rule).await;
    let create = Operation::CreateCluster { method: "pitr".into() };
    daemon.execute(create).await.expect("the restore succeeds");
    for _ in 0..2 {
        let verify = Operation::VerifyRestored { method: "pitr".into() };
        daemon.execute(verify).await.expect("the restored cluster is complete");
    }
    let file = daemon.0.server().expect("the node has a server").data_dir.join("pg_hba.conf");
    let rules = fs::read_to_string(file).expect("initdb created pg_hba.conf");
    assert_eq!(rules.matches(rule).count(), 1, "{rules}");
    assert!(rules.contains("127.0.0.1/32"), "initdb's rules are kept: {rules}");
}

/// Exit code 0 from the restore command proves nothing.
#[actix::test]
async fn restored_cluster_is_verified_before_start() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = node_with_restore_method(&fixture, "").await;
    let verify = || Operation::VerifyRestored { method: "pitr".into() };
    let nothing = daemon.execute(verify()).await.expect_err("nothing was restored");
    assert!(nothing.says("did not create a cluster"), "{nothing}");
    let create = Operation::CreateCluster { method: "pitr".into() };
    daemon.execute(create).await.expect("the restore succeeds");
    let server = daemon.0.server().expect("the node has a server");
    fs::set_permissions(&server.data_dir, PermissionsExt::from_mode(0o755)).expect("chmod");
    daemon.execute(verify()).await.expect("the restored cluster is complete");
    let mode =
        fs::metadata(&server.data_dir).expect("the data directory exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o700, "PostgreSQL requires this mode");
    let copy = server.copy_id().await.expect("read the copy ID");
    assert_eq!(
        server.knows_copy(copy).await,
        Ok(true),
        "the copy ID contained in a backup is replaced"
    );
}

#[actix::test]
async fn replay_watch_fails_when_server_has_exited() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = RealNode::new(fixture.dir.path(), "").await;
    let ended = daemon.execute(Operation::WatchReplay).await.expect_err("no server is running");
    assert!(ended.says("exited before it started streaming"), "{ended}");
}

/// A primary serves clients even if it rejects Surus's login, and load balancers route by its role.
#[actix::test]
async fn primary_that_rejects_surus_login_is_reported_as_primary() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = bootstrapped_node(fixture.dir.path(), "").await;
    let server = daemon.0.server().expect("the node has a server");
    let session = session(&server).await;
    session.run("ALTER ROLE boss NOLOGIN").await.expect("altered");
    let others = "SELECT pg_catalog.pg_terminate_backend(pid) FROM pg_catalog.pg_stat_activity \
        WHERE usename = 'boss' AND pid <> pg_catalog.pg_backend_pid()";
    session.run(others).await.expect("ended");
    let is_denied = || {
        let observed = daemon.0.seen.borrow();
        observed.server.sql_failure.as_ref().is_some_and(|failure| failure.denied)
    };
    while !is_denied() {
        daemon.0.seen.borrow_mut().shown.role = Role::Replica;
        monitor::poll(&daemon.0, 0).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(daemon.0.seen.borrow().shown.role, Role::Primary);
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}

/// After a restart PostgreSQL reports only the replayed WAL, but a lost leader may have
/// acknowledged the rest (promise P2).
#[actix::test]
async fn restarted_standby_reports_all_received_wal() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (primary, replica, end) = fixture.lagging_standby().await;
    replica.stop(StopMode::Immediate, None).await.expect("stop");
    let mut late = files(&replica, Some(&primary));
    let conf = late.postgresql_conf.as_mut().expect("postgresql.conf is generated");
    conf.push_str("primary_conninfo = ''\nrecovery_min_apply_delay = '1h'\n");
    replica.start(&late, LONG, Ready::Accepting).await.expect("start");

    let daemon = RealNode::new(fixture.dir.path(), "").await;
    *daemon.0.server.borrow_mut() = Some(replica);
    daemon.0.seen.borrow_mut().server.postmaster_alive = true;
    monitor::poll(&daemon.0, 0).await;
    let observed = daemon.0.seen.borrow();
    let reported = observed.server.sql.as_ref().expect("the server has SQL facts");
    assert!(reported.replay_lsn < end && reported.receive_lsn >= end, "{reported:?}");
}

/// A client that streams through a permanent slot must find the slot on the leader.
#[actix::test]
async fn leader_creates_permanent_slots() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = bootstrapped_node(fixture.dir.path(), "").await;
    let config = json!({"slots": {"kept": {"type": "physical"}}});
    daemon.0.dynamic.send_replace(Arc::new(Dynamic::from_value(Some(&config))));
    monitor::poll(&daemon.0, 0).await;
    physical::maintain_slots(&daemon.0).await;
    let server = daemon.0.server().expect("the node has a server");
    let names = "SELECT slot_name::text FROM pg_catalog.pg_replication_slots";
    assert_eq!(sql(&server, names).await.as_deref(), Some("kept"));
    let known = daemon.0.seen.borrow().server.sql.as_ref().map(|sql| sql.slots.len());
    assert_eq!(known, Some(1), "the slots are polled again after a change");
    let config = json!({"member_slots_ttl": 0});
    daemon.0.dynamic.send_replace(Arc::new(Dynamic::from_value(Some(&config))));
    physical::maintain_slots(&daemon.0).await;
    let known = daemon.0.seen.borrow().server.sql.as_ref().map(|sql| sql.slots.len());
    assert_eq!(known, Some(0), "the slots are also polled again after a drop");
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}

/// No leader is ahead of this data anymore, so it may be the most advanced copy (promise P4).
#[actix::test]
async fn data_is_not_removed_when_newer_copy_is_not_attested() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = RealNode::new(fixture.dir.path(), "").await;
    let server = daemon.0.server().expect("the node has a server");
    let version = write_pg_version(&server);
    let epoch = daemon.epoch();
    let permission = WipePermission::NewerCopyElsewhere { leader: "n2".into(), epoch };
    let refused = daemon.execute(Operation::ClearDataDirectory { permission }).await;
    assert!(refused.expect_err("there is no leader").says("no longer confirmed"));
    assert!(version.exists());
}

/// PostgreSQL keeps running while unarchived WAL fills the disk. Only its statistics reveal this.
#[actix::test]
async fn archiving_failure_is_reported_until_archiving_succeeds() {
    let Some(fixture) = Fixture::new() else { return };
    let fixed = fixture.dir.path().join("mended");
    let command = format!("test -e {}", fixed.display());
    let more = format!("  parameters: {{archive_mode: 'on', archive_command: '{command}'}}\n");
    let mut daemon = bootstrapped_node(fixture.dir.path(), &more).await;
    let server = daemon.0.server().expect("the node has a server");
    for is_failing in [true, false] {
        if !is_failing {
            fs::write(&fixed, "").expect("written");
        }
        // Each completed segment wakes the archiver.
        sql(&server, "SELECT pg_catalog.txid_current()").await;
        sql(&server, "SELECT pg_catalog.pg_switch_wal()").await;
        let observed = async {
            while host::collect_host_facts(&daemon.0).await.refused_wal.is_some() != is_failing {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::time::timeout(LONG, observed)
            .await
            .expect("the statistics reflect the archiver's state");
    }
    let observed = host::collect_host_facts(&daemon.0).await;
    assert!(observed.postmaster.is_some_and(|postmaster| postmaster.pid > 0));
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}
