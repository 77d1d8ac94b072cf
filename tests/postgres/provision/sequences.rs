//! Tests operations in the order in which the flows run them: building a replica, rejoining a
//! former leader, and restoring a cluster.
use std::time::Duration;

use serde_json::json;
use surus_host::node::health::monitor;
use surus_host::postgres::Server;
use surus_host::postgres::datadir::inspect::STARTED;
use surus_host::postgres::replication::roles::{Role, RoleKind};
use surus_pure::cluster::state::command::Command;
use surus_pure::config::Secret;
use surus_pure::operation::{Operation, Report, Source, StartAs, StopMode};
use surus_pure::postgres::wal;

use crate::contract::Site;
use crate::harness::*;
use crate::operations::RealNode;
use crate::provision::basebackup::script;
use crate::provision::rewind::{former_leader, source};
use crate::slow_start::{execute_ok, primary, standby, stop};

fn follow(source: &Source) -> Operation {
    Operation::StartPostgres { start_as: StartAs::Standby { source: Some(source.clone()) } }
}

/// Returns a server that has the roles used by the node that will copy it.
async fn leader(fixture: &mut Fixture) -> Server {
    let mut leader = fixture.primary("leader").await;
    let role = |name: &str, password: &str, kind| Role {
        name: name.into(),
        password: Some(Secret(password.into())),
        kind,
    };
    let users = [
        role("boss", "a-secret", RoleKind::Superuser),
        role("rep", "b-secret", RoleKind::Replication),
    ];
    leader.create_roles(&users, &[]).await.expect("roles");
    leader.connection.password = Some(Secret("a-secret".into()));
    leader
}

#[actix::test]
async fn replica_is_built_repointed_and_stopped() {
    let Some(mut fixture) = Fixture::new() else { return };
    let leader = leader(&mut fixture).await;
    let archive = fixture.archive();
    let command = format!("cp %p {}/%f", archive.display());
    let more = format!("  parameters: {{archive_mode: 'on', archive_command: '{command}'}}\n");
    let mut daemon = RealNode::new(fixture.dir.path(), &more).await;
    let server = daemon.0.server().expect("the node has a server");
    let (from, method) = (source(&leader, "127.0.0.1"), String::from("basebackup"));
    let check = Operation::CheckMethod { method: method.clone(), source: Some(from.clone()) };
    execute_ok(&mut daemon, check.clone()).await;
    let copy = Operation::CopyCluster { method, source: Some(from.clone()), keep_data: false };
    server.save_restore_command(Some("of a method before".into())).await.expect("kept");
    execute_ok(&mut daemon, copy).await;
    assert_eq!(
        server.saved_restore_command(),
        Ok(None),
        "a stale restore_command could fetch WAL of another cluster"
    );
    let verified = execute_ok(&mut daemon, Operation::VerifyCopy { system_identifier: None }).await;
    let system_identifier =
        leader.control().await.expect("read the control file").system_identifier;
    assert_eq!(verified, Report::Identified { system_identifier });
    execute_ok(&mut daemon, follow(&from)).await;
    assert_eq!(
        server.data().unfinished(),
        Ok(Some(STARTED.into())),
        "the build may still remove the copy"
    );
    execute_ok(&mut daemon, Operation::WatchReplay).await;
    execute_ok(&mut daemon, Operation::InspectNode).await;
    assert_eq!(server.data().unfinished(), Ok(None));
    let compared = execute_ok(&mut daemon, Operation::CheckDivergence { source: from }).await;
    assert!(matches!(compared, Report::Diverged { yes: false, .. }), "{compared:?}");

    assert_streaming_stops(&mut daemon, &server).await;
    let conf = server.config_dir().join("postgresql.conf");
    let conf_mentions =
        |host: &str| std::fs::read_to_string(&conf).expect("read postgresql.conf").contains(host);
    assert!(!conf_mentions("localhost"));
    let to = Some(source(&leader, "localhost"));
    execute_ok(&mut daemon, Operation::PointUpstream { source: to }).await;
    assert!(conf_mentions("localhost"));
    let passwords = std::fs::read_to_string(&server.pgpass).expect("read the password file");
    assert!(
        passwords.contains("localhost:"),
        "the new upstream would reject the login without this entry"
    );

    initialize_other_cluster(&mut daemon).await;
    let elsewhere = Operation::PointUpstream { source: Some(source(&leader, "127.0.0.1")) };
    assert_refused(&mut daemon, elsewhere, "refusing to start it").await;
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    let control = server.control().await.expect("read the control file");
    let (timeline, lsn) = (control.timeline, control.checkpoint);
    execute_ok(&mut daemon, Operation::ShipWal { timeline, lsn }).await;
    let file = wal::file_name(timeline, lsn, control.wal_segment_bytes);
    assert!(archive.join(&file).exists(), "{file}");
    assert_refused(&mut daemon, check, "not copying from it").await;
    assert_refused(&mut daemon, standby(), "refusing to start it").await;
}

/// Checks that streaming stops even while replay is paused, because the next leader may then be
/// chosen by its LSN. Recovery stops the stream by itself only when it continues.
async fn assert_streaming_stops(daemon: &mut RealNode, server: &Server) {
    let session = session(server).await;
    let receivers = "SELECT count(pid) FROM pg_catalog.pg_stat_wal_receiver";
    assert_eq!(session.value(receivers).await, Ok(Some(String::from("1"))));
    session.run("SELECT pg_catalog.pg_wal_replay_pause()").await.expect("pause replay");
    monitor::poll(&daemon.0, 0).await;
    execute_ok(daemon, Operation::StopStreaming).await;
    let known = daemon.0.seen.borrow().server.sql.clone().expect("the server has SQL facts");
    assert_ne!(
        known.replication_state.as_deref(),
        Some("streaming"),
        "the facts reflect the final WAL position"
    );
    assert_eq!(session.value(receivers).await, Ok(Some(String::from("0"))));
    session.run("SELECT pg_catalog.pg_wal_replay_resume()").await.expect("resume replay");
}

async fn initialize_other_cluster(daemon: &mut RealNode) {
    let (epoch, config) = (daemon.epoch(), json!({"ttl": 30}));
    let command = Command::Initialised {
        epoch,
        system_identifier: "7".into(),
        config,
        defaults: None,
        copy: 0,
    };
    execute_ok(daemon, Operation::Propose { command }).await;
    while daemon.0.view().cluster.system_identifier().is_none() {
        daemon.0.until_view_changes(Duration::from_millis(50)).await;
    }
}

/// Asserts that `operation` is refused for the data of another cluster (promise P3).
async fn assert_refused(daemon: &mut RealNode, operation: Operation, reason: &str) {
    let refused = daemon.execute(operation).await.expect_err("the data belongs to another cluster");
    assert!(refused.says(reason), "{refused}");
}

/// The rewind removes the commits that the new leader does not have.
#[actix::test]
async fn diverged_former_leader_is_rewound_and_follows() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (mut daemon, source) = former_leader(&mut fixture).await;
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
    let compare = Operation::CheckDivergence { source: source.clone() };
    let compared = execute_ok(&mut daemon, compare).await;
    assert!(matches!(compared, Report::Diverged { yes: true, .. }), "{compared:?}");
    let server = daemon.0.server().expect("the node has a server");
    let before = server.copy_id().await.expect("read the copy ID");
    execute_ok(&mut daemon, Operation::Rewind { source: source.clone() }).await;
    let copy = server.copy_id().await.expect("read the copy ID");
    let has_new_id = copy != before && server.knows_copy(copy).await == Ok(true);
    assert!(
        has_new_id,
        "rewound data needs a new copy ID, because it lacks commits that the old ID may be relied \
         on to have"
    );
    execute_ok(&mut daemon, follow(&source)).await;
    execute_ok(&mut daemon, Operation::WatchReplay).await;
    let server = daemon.0.server().expect("the node has a server");
    let is_gone = sql(&server, "SELECT pg_catalog.to_regclass('lost') IS NULL").await;
    assert_eq!(is_gone.as_deref(), Some("t"));
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}

#[actix::test]
async fn cluster_is_restored_recovered_and_finalized() {
    let Some(fixture) = Fixture::new() else { return };
    let bin_dir =
        Server::find_bin_dir(None, None).expect("the PostgreSQL binaries were found earlier");
    let body = format!(
        "for a; do case $a in --datadir=*) dir=${{a#*=}};; esac; done\n\
         exec {}/initdb -U boss --no-locale -D $dir",
        bin_dir.display()
    );
    let (restore, post) =
        (script(&fixture, "restore.sh", &body), script(&fixture, "post.sh", "exit"));
    // If a key appears twice, the last value wins.
    let more = format!(
        "bootstrap:\n  dcs: {{ttl: 30}}\n  method: pitr\n  post_bootstrap: {post}\n  \
         pitr: {{command: {restore}, recovery_conf: {{restore_command: 'false'}}}}\n"
    );
    let mut daemon = RealNode::new(fixture.dir.path(), &more).await;
    let (epoch, method) = (daemon.epoch(), String::from("pitr"));
    for operation in [
        Operation::ArmGuard { epoch },
        Operation::CreateCluster { method: method.clone() },
        Operation::VerifyRestored { method: method.clone() },
        Operation::StartPostgres { start_as: StartAs::Restored { epoch, method } },
        Operation::AwaitRecovery,
    ] {
        execute_ok(&mut daemon, operation).await;
    }
    // A recovered cluster is not recovered again, which would create another timeline.
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
    let end = execute_ok(&mut daemon, Operation::CheckTarget).await;
    assert!(matches!(&end, Report::Recovered(end) if end.timeline == 2), "{end:?}");
    let start = primary(&daemon);
    for operation in
        [Operation::CreateSuperuser, stop(StopMode::Fast), start, Operation::CreateRoles]
    {
        execute_ok(&mut daemon, operation).await;
    }
    let ran = execute_ok(&mut daemon, Operation::RunPostBootstrap).await;
    assert!(matches!(ran, Report::Ran(_)), "{ran:?}");
    let again = execute_ok(&mut daemon, Operation::RunPostBootstrap).await;
    assert_eq!(
        again,
        Report::Done,
        "the script must not run twice, because it may not be idempotent"
    );
    execute_ok(&mut daemon, Operation::SealCluster).await;
    let server = daemon.0.server().expect("the node has a server");
    assert_eq!(server.data().unfinished(), Ok(None));
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}
