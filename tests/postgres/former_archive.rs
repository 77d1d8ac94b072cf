//! Tests that a promoted standby cluster replays WAL found only in the other site's archive.
use std::process::Command as Program;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use surus_host::node::config_files;
use surus_host::operations::execute;
use surus_pure::cluster::state::command::Command;
use surus_pure::flow::node::Node;
use surus_pure::machine::Machine;
use surus_pure::operation::{Operation, StopMode};

use crate::contract::Site;
use crate::harness::{Fixture, LONG, sql};
use crate::operations::RealNode;
use crate::slow_start::{bootstrapped_node, execute_ok, primary, standby, stop};

async fn commit_command(daemon: &mut RealNode, command: Command) {
    execute_ok(daemon, Operation::Propose { command }).await;
    let dynamic = daemon.0.view().cluster.dynamic();
    daemon.0.dynamic.send_replace(Arc::new(dynamic));
}

/// Returns a standby cluster whose table `t` (9000 rows) exists only in the archive. Creating a
/// file named `slow` or `half` in the archive makes restores slow or truncated.
async fn standby_cluster(fixture: &Fixture) -> RealNode {
    let dir = fixture.dir.path().to_owned();
    let archive = fixture.archive();
    let at = archive.display();
    let more = format!("  parameters: {{archive_mode: 'on', archive_command: 'cp %p {at}/%f'}}\n");
    let mut daemon = bootstrapped_node(&dir, &more).await;
    let server = daemon.0.server().expect("the node has a server");
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    let shell = |script: &str| {
        let done = Program::new("sh").args(["-ec", script]).current_dir(&dir).status();
        assert!(done.expect("sh").success(), "{script}");
    };
    shell("cp -a data copy");
    let start = primary(&daemon);
    execute_ok(&mut daemon, start).await;
    sql(&server, "CREATE TABLE public.t (x text)").await;
    // Each insert is larger than the amount that PostgreSQL reads ahead of a delayed replay.
    let bulk = "INSERT INTO public.t SELECT repeat('x', 1000) FROM generate_series(1, 3000)";
    for _ in 0..3 {
        sql(&server, bulk).await;
        sql(&server, "SELECT pg_catalog.pg_switch_wal()").await;
    }
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    assert_eq!(server.wal().waiting_for_archive(), Ok(Vec::new()));
    shell("find data -mindepth 1 -delete; cp -a copy/. data/");

    let system_identifier =
        server.control().await.expect("read the control file").system_identifier;
    let restore = format!(
        "if test -e {at}/slow; then sleep 2; fi; \
         if test -e {at}/half; then head -c 4096 {at}/%f > %p; else cp {at}/%f %p; fi"
    );
    let section = json!({"restore_command": restore, "recovery_min_apply_delay": "1h"});
    let config = json!({"ttl": 30, "loop_wait": 1, "retry_timeout": 1, "standby_cluster": section});
    let epoch = daemon.epoch();
    commit_command(
        &mut daemon,
        Command::Initialised { epoch, system_identifier, config, defaults: None, copy: 0 },
    )
    .await;
    daemon
}

/// Removes the `standby_cluster` section, which requests promotion of the cluster.
async fn leave_standby_mode(daemon: &mut RealNode) {
    let patch = json!({"standby_cluster": null});
    commit_command(daemon, Command::PatchConfig { patch }).await;
    let (epoch, config_version) = (daemon.epoch(), Some(daemon.0.view().cluster.config_version));
    commit_command(daemon, Command::LeaveStandby { epoch, timeline: Some(1), config_version })
        .await;
    assert_eq!(daemon.0.dynamic().standby_cluster, None);
    let (node, _) = Machine::start(Node::default());
    daemon.0.flows.borrow_mut().update(&node);
    config_files::apply_configuration(&daemon.0, false).await.expect("applied");
}

/// The newest WAL of a deliberately delayed standby cluster exists only in the other site's
/// archive. The `restore_command` must outlive the removal of the section until promotion, and a
/// run of two seconds must not be treated as a hang.
/// Spec: SC-30.
#[actix::test]
async fn promoted_standby_cluster_replays_entire_archive() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = standby_cluster(&fixture).await;
    let server = daemon.0.server().expect("the node has a server");
    execute_ok(&mut daemon, standby()).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let late = sql(&server, "SELECT to_regclass('public.t') IS NULL").await;
    assert_eq!(late.as_deref(), Some("t"), "replay is delayed by one hour");

    std::fs::write(fixture.dir.path().join("archive/slow"), "").expect("write");
    leave_standby_mode(&mut daemon).await;
    execute_ok(&mut daemon, Operation::Promote { timeline: 0 }).await;
    let rows = sql(&server, "SELECT count(*) FROM public.t").await;
    assert_eq!(rows.as_deref(), Some("9000"));
    assert!(
        config_files::former_archive_is_obsolete(&daemon.0),
        "the configuration files are rewritten"
    );
}

/// PostgreSQL exits when it restores a file that is still being copied to the archive. Skipping
/// that file would also lose all later WAL.
#[actix::test]
async fn promoted_standby_cluster_waits_for_incomplete_archive_files() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = standby_cluster(&fixture).await;
    let server = daemon.0.server().expect("the node has a server");
    let half = fixture.dir.path().join("archive/half");
    std::fs::write(&half, "").expect("write");
    execute_ok(&mut daemon, standby()).await;
    leave_standby_mode(&mut daemon).await;
    let complete_archive = async {
        server.watch_postmaster().await.expect("the server was running");
        std::fs::remove_file(&half).expect("the file exists");
    };
    let promotion = Box::pin(execute(daemon.0.clone(), Operation::Promote { timeline: 0 }));
    let both = async { tokio::join!(promotion, complete_archive) };
    let (promoted, ()) =
        tokio::time::timeout(LONG, both).await.expect("the promotion finishes in time");
    promoted.expect("promoted");
    let rows = sql(&server, "SELECT count(*) FROM public.t").await;
    assert_eq!(rows.as_deref(), Some("9000"));
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}
