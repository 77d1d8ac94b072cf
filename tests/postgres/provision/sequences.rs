//! Tests operations in the order in which the flows run them: building a replica, rejoining a
//! former leader, and restoring a cluster.
use std::time::Duration;

use serde_json::json;
use surus::host::node::health::monitor;
use surus::host::postgres::Server;
use surus::host::postgres::datadir::inspect::STARTED;
use surus::host::postgres::replication::roles::{Role, RoleKind};
use surus::pure::cluster::state::command::Command;
use surus::pure::config::Secret;
use surus::pure::operation::{Operation, Report, Source, StartAs, StopMode};
use surus::pure::postgres::wal;

use crate::contract::Site;
use crate::harness::*;
use crate::operations::Real;
use crate::provision::basebackup::script;
use crate::provision::rewind::{former_leader, source};
use crate::slow_start::{must, primary, standby, stop};

fn follow(source: &Source) -> Operation {
    Operation::StartPostgres { start_as: StartAs::Standby { source: Some(source.clone()) } }
}

/// Returns a server that has the roles used by the node that will copy it.
async fn leader(place: &mut Place) -> Server {
    let mut leader = place.primary("leader").await;
    let role = |name: &str, password: &str, kind| Role {
        name: name.into(),
        password: Some(Secret(password.into())),
        kind,
    };
    let users = [
        role("boss", "a-secret", RoleKind::Superuser),
        role("rep", "b-secret", RoleKind::Replication),
    ];
    leader.create_roles(&users).await.expect("roles");
    leader.connection.password = Some(Secret("a-secret".into()));
    leader
}

#[actix::test]
async fn replica_is_built_repointed_and_stopped() {
    let Some(mut place) = Place::new() else { return };
    let leader = leader(&mut place).await;
    let archive = place.archive();
    let command = format!("cp %p {}/%f", archive.display());
    let more = format!("  parameters: {{archive_mode: 'on', archive_command: '{command}'}}\n");
    let mut site = Real::new(place.dir.path(), &more).await;
    let server = site.0.server().expect("the node has a server");
    let (from, method) = (source(&leader, "127.0.0.1"), String::from("basebackup"));
    let check = Operation::CheckMethod { method: method.clone(), source: Some(from.clone()) };
    must(&mut site, check.clone()).await;
    let copy = Operation::CopyCluster { method, source: Some(from.clone()), keep_data: false };
    server.keep_restore_command(Some("of a method before".into())).await.expect("kept");
    must(&mut site, copy).await;
    assert_eq!(
        server.kept_restore_command(),
        Ok(None),
        "a stale restore_command could fetch WAL of another cluster"
    );
    let verified = must(&mut site, Operation::VerifyCopy { system_identifier: None }).await;
    let system_identifier =
        leader.control().await.expect("read the control file").system_identifier;
    assert_eq!(verified, Report::Identified { system_identifier });
    must(&mut site, follow(&from)).await;
    assert_eq!(
        server.unfinished(),
        Ok(Some(STARTED.into())),
        "the build may still remove the copy"
    );
    must(&mut site, Operation::WatchReplay).await;
    must(&mut site, Operation::InspectNode).await;
    assert_eq!(server.unfinished(), Ok(None));
    let compared = must(&mut site, Operation::CheckDivergence { source: from }).await;
    assert!(matches!(compared, Report::Diverged { yes: false, .. }), "{compared:?}");

    stops_streaming(&mut site, &server).await;
    let conf = server.config_dir().join("postgresql.conf");
    let names =
        |host: &str| std::fs::read_to_string(&conf).expect("read postgresql.conf").contains(host);
    assert!(!names("localhost"));
    let to = Some(source(&leader, "localhost"));
    must(&mut site, Operation::PointUpstream { source: to }).await;
    assert!(names("localhost"));
    let passwords = std::fs::read_to_string(&server.pgpass).expect("read the password file");
    assert!(
        passwords.contains("localhost:"),
        "the new upstream would reject the login without this entry"
    );

    belongs_to_another_cluster(&mut site).await;
    let elsewhere = Operation::PointUpstream { source: Some(source(&leader, "127.0.0.1")) };
    is_refused(&mut site, elsewhere, "refusing to start it").await;
    must(&mut site, stop(StopMode::Fast)).await;
    let control = server.control().await.expect("read the control file");
    let (timeline, lsn) = (control.timeline, control.checkpoint);
    must(&mut site, Operation::ShipWal { timeline, lsn }).await;
    let file = wal::file_name(timeline, lsn, control.wal_segment_bytes);
    assert!(archive.join(&file).exists(), "{file}");
    is_refused(&mut site, check, "not copying from it").await;
    is_refused(&mut site, standby(), "refusing to start it").await;
}

/// Checks that streaming stops even while replay is paused, because the next leader may then be
/// chosen by its LSN. Recovery stops the stream by itself only when it continues.
async fn stops_streaming(site: &mut Real, server: &Server) {
    let session = session(server).await;
    let receivers = "SELECT count(pid) FROM pg_catalog.pg_stat_wal_receiver";
    assert_eq!(session.value(receivers).await, Ok(Some(String::from("1"))));
    session.run("SELECT pg_catalog.pg_wal_replay_pause()").await.expect("pause replay");
    monitor::poll(&site.0, 0).await;
    must(site, Operation::StopStreaming).await;
    let known = site.0.seen.borrow().server.sql.clone().expect("the server has SQL facts");
    assert_ne!(
        known.replication_state.as_deref(),
        Some("streaming"),
        "the facts reflect the final WAL position"
    );
    assert_eq!(session.value(receivers).await, Ok(Some(String::from("0"))));
    session.run("SELECT pg_catalog.pg_wal_replay_resume()").await.expect("resume replay");
}

async fn belongs_to_another_cluster(site: &mut Real) {
    let (epoch, config) = (site.epoch(), json!({"ttl": 30}));
    let command = Command::Initialised { epoch, system_identifier: "7".into(), config };
    must(site, Operation::Propose { command }).await;
    while site.0.view().cluster.system_identifier().is_none() {
        site.0.until_view_changes(Duration::from_millis(50)).await;
    }
}

/// Asserts that `operation` is refused for the data of another cluster (promise P3).
async fn is_refused(site: &mut Real, operation: Operation, why: &str) {
    let refused = site.execute(operation).await.expect_err("the data belongs to another cluster");
    assert!(refused.says(why), "{refused}");
}

/// The rewind removes the commits that the new leader does not have.
#[actix::test]
async fn diverged_former_leader_is_rewound_and_follows() {
    let Some(mut place) = Place::new() else { return };
    let (mut site, source) = former_leader(&mut place).await;
    must(&mut site, stop(StopMode::Immediate)).await;
    let compare = Operation::CheckDivergence { source: source.clone() };
    let compared = must(&mut site, compare).await;
    assert!(matches!(compared, Report::Diverged { yes: true, .. }), "{compared:?}");
    let server = site.0.server().expect("the node has a server");
    let before = server.copy_id().await.expect("read the copy ID");
    must(&mut site, Operation::Rewind { source: source.clone() }).await;
    let copy = server.copy_id().await.expect("read the copy ID");
    let is_named = copy != before && server.knows_copy(copy).await == Ok(true);
    assert!(
        is_named,
        "rewound data needs a new copy ID, because it lacks commits that the old ID may be relied \
         on to have"
    );
    must(&mut site, follow(&source)).await;
    must(&mut site, Operation::WatchReplay).await;
    let server = site.0.server().expect("the node has a server");
    let is_gone = sql(&server, "SELECT pg_catalog.to_regclass('lost') IS NULL").await;
    assert_eq!(is_gone.as_deref(), Some("t"));
    must(&mut site, stop(StopMode::Immediate)).await;
}

#[actix::test]
async fn cluster_is_restored_recovered_and_finalized() {
    let Some(place) = Place::new() else { return };
    let programs =
        Server::find_bin_dir(None, None).expect("the PostgreSQL binaries were found earlier");
    let body = format!(
        "for a; do case $a in --datadir=*) dir=${{a#*=}};; esac; done\n\
         exec {}/initdb -U boss --no-locale -D $dir",
        programs.display()
    );
    let (restore, post) = (script(&place, "restore.sh", &body), script(&place, "post.sh", "exit"));
    // If a key appears twice, the last value wins.
    let more = format!(
        "bootstrap:\n  dcs: {{ttl: 30}}\n  method: pitr\n  post_bootstrap: {post}\n  \
         pitr: {{command: {restore}, recovery_conf: {{restore_command: 'false'}}}}\n"
    );
    let mut site = Real::new(place.dir.path(), &more).await;
    let (epoch, method) = (site.epoch(), String::from("pitr"));
    for operation in [
        Operation::ArmGuard { epoch },
        Operation::CreateCluster { method: method.clone() },
        Operation::VerifyRestored { method: method.clone() },
        Operation::StartPostgres { start_as: StartAs::Restored { epoch, method } },
        Operation::AwaitRecovery,
    ] {
        must(&mut site, operation).await;
    }
    // A recovered cluster is not recovered again, which would create another timeline.
    must(&mut site, stop(StopMode::Immediate)).await;
    let end = must(&mut site, Operation::CheckTarget).await;
    assert!(matches!(&end, Report::Recovered(end) if end.timeline == 2), "{end:?}");
    let start = primary(&site);
    for operation in
        [Operation::CreateSuperuser, stop(StopMode::Fast), start, Operation::CreateRoles]
    {
        must(&mut site, operation).await;
    }
    let ran = must(&mut site, Operation::RunPostBootstrap).await;
    assert!(matches!(ran, Report::Ran(_)), "{ran:?}");
    let again = must(&mut site, Operation::RunPostBootstrap).await;
    assert_eq!(
        again,
        Report::Done,
        "the script must not run twice, because it may not be idempotent"
    );
    must(&mut site, Operation::SealCluster).await;
    let server = site.0.server().expect("the node has a server");
    assert_eq!(server.unfinished(), Ok(None));
    must(&mut site, stop(StopMode::Immediate)).await;
}
