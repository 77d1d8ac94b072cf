use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use serde_json::json;
use tokio::net::TcpListener;

use super::*;
use crate::config::bin_dir::PROGRAMS;
use crate::node::testing::FakeNode;
use crate::os::procfs;
use crate::postgres::datadir::inspect::COPIED;
use crate::postgres::testing::{install, server_with_row};
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::flow::node::Node;
use surus_pure::flow::replica_build::ReplicaBuild;
use surus_pure::machine::{Machine, Record};
use surus_pure::operation::ReinitOptions;

/// Otherwise an unresponsive source would cost two timeouts instead of one.
#[actix::test]
async fn method_check_does_not_query_tablespaces() {
    let node = FakeNode::new("");
    node.install_programs();
    node.install("pg_basebackup", "echo '  -D, --pgdata=DIRECTORY'");
    node.install("psql", "exit 2");
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a free port");
    let port = listener.local_addr().expect("the listener is bound").port();
    let source = Source { host: "127.0.0.1".into(), port, ..Source::default() };
    let checked = check_method(&node.context, BASEBACKUP, Some(source));
    let checked = tokio::time::timeout(Duration::from_secs(60), checked).await;
    assert!(checked.is_ok_and(|checked| checked.is_err()), "psql fails");
    let contacted = tokio::time::timeout(Duration::from_millis(50), listener.accept()).await;
    assert!(contacted.is_err(), "only psql contacts the source");
}

/// Otherwise the copy would fill the disk and fail after hours.
#[actix::test]
async fn copy_without_enough_space_is_not_started() {
    let logins = "{superuser: {username: boss, sslmode: disable}, replication: {username: rep}}";
    let tool = "  create_replica_methods: [tool]\n  tool: {command: 'true'}\n";
    let node = FakeNode::new(&format!("{tool}  authentication: {logins}\n"));
    node.install_programs();
    node.install("pg_basebackup", "echo '  -D, --pgdata=DIRECTORY'");
    node.install("psql", "echo '7000000000000000007|1|0/3000060|'");
    node.has_full_disk();
    let to = server_with_row(|_| vec![(1000_u64 << 20).to_string()]).await;
    let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
    for method in ["tool", BASEBACKUP] {
        let refused = check_method(&node.context, method, Some(source.clone())).await;
        let refused = refused.expect_err("there is no free space");
        assert!(refused.says("1064 MB required"), "{method}: {refused}");
    }
}

/// The method is an operator's command and may store the credentials that it receives.
#[actix::test]
async fn replica_method_gets_only_replication_password() {
    let more = "  authentication:\n    superuser: {username: boss, password: one}\n    \
        replication: {username: rep, password: other}\n";
    let node = FakeNode::new(more);
    node.install_programs();
    let source = Source { host: "h".into(), port: 5433, ..Source::default() };
    let given = login(&node.context, &source).await.expect("the version is known");
    assert_eq!(given.passfile, "h:5433:*:rep:other\n");
}

/// A custom replica method that does nothing.
const COPIES_NOTHING: &str =
    "  create_replica_methods: [tool]\n  tool: {command: 'true', keep_data: true}\n";

/// The newest binaries were selected because the cluster's version was unknown at daemon startup.
#[actix::test]
async fn new_node_selects_binaries_of_cluster_version() {
    let node = FakeNode::new(&format!("{COPIES_NOTHING}  bin_dir: DIR/old/bin\n"));
    let old = node.dir.path().join("old");
    std::fs::create_dir(&old).expect("mkdir");
    let says = "echo 'postgres (PostgreSQL) 15.18'";
    PROGRAMS.iter().for_each(|program| install(&old, program, says));
    node.install("postgres", "echo 'postgres (PostgreSQL) 18.1'");
    let sql = Some(SqlFacts { server_version: 150_018, ..SqlFacts::default() });
    node.receive_facts(Facts { raft_id: 2, name: "n2".into(), sql, ..Facts::default() });
    let source = Source { member: "n2".into(), ..Source::default() };
    assert_eq!(check_method(&node.context, "tool", Some(source)).await, Ok(Report::Done));
    assert_eq!(node.context.server().expect("the node has a server").bin_dir, old.join("bin"));
}

/// Otherwise the whole cluster would be copied first, and again after every backoff.
#[actix::test]
async fn source_of_other_major_version_is_not_copied() {
    let node = FakeNode::new(&format!("{COPIES_NOTHING}  bin_dir: DIR/bin\n"));
    node.install_programs();
    let checked = async |server_version| {
        let sql = Some(SqlFacts { server_version, ..SqlFacts::default() });
        node.receive_facts(Facts { raft_id: 2, name: "n2".into(), sql, ..Facts::default() });
        node.receive_own_facts();
        let source = Source { member: "n2".into(), ..Source::default() };
        check_method(&node.context, "tool", Some(source)).await
    };
    let refused = checked(150_018).await.expect_err("the local binaries are version 16");
    assert!(refused.says("could not copy from n2") && refused.says("bin_dir"), "{refused}");
    assert_eq!(checked(160_004).await, Ok(Report::Done));
}

/// A method may have restored whatever was in its archive (P3).
#[actix::test]
async fn copy_must_belong_to_this_cluster() {
    let node = FakeNode::new("");
    node.install_programs();
    std::fs::write(node.dir.path().join("data/PG_VERSION"), "16").expect("written");
    let server = node.context.server().expect("the node has a server");
    let before = server.assign_copy_id().await.expect("a copy ID is assigned");
    let system_identifier = String::from("7000000000000000007");
    let found = verify_copy(&node.context, None).await;
    assert_eq!(
        found,
        Ok(Report::Identified { system_identifier }),
        "the cluster does not exist yet"
    );
    let copy = node.context.seen.borrow().local_copy.id;
    assert_ne!(copy, before, "the replicated state may rely on commits that the previous data had");
    node.lease(2);
    let refused = verify_copy(&node.context, None)
        .await
        .expect_err("the data belongs to a different cluster");
    assert!(refused.says("this cluster has 7"), "{refused}");
}

#[actix::test]
async fn removed_method_does_not_fall_back_to_basebackup() {
    let node = FakeNode::new("  create_replica_methods: [tool]\n  tool: {command: copy}\n");
    let found = |name: &str| {
        let method = custom(&node.context, name).map_err(|problem| problem.to_string())?;
        Ok::<_, String>(method.map(|method| method.name))
    };
    assert_eq!((found(BASEBACKUP), found("tool")), (Ok(None), Ok(Some("tool".into()))));
    assert!(found("gone").is_err_and(|why| why.contains("is no longer listed in")));
}

/// Otherwise every build would fail before it starts.
#[actix::test]
async fn method_listed_only_in_standby_cluster_is_found() {
    let node = FakeNode::new("  archive: {command: copy}\n");
    let section = json!({"restore_command": "c", "create_replica_methods": ["archive"]});
    node.configure(&json!({"standby_cluster": section}));
    assert!(custom(&node.context, "archive").is_ok_and(|method| method.is_some()));
}

#[actix::test]
async fn custom_method_restore_command_is_kept_unless_declined_or_replaced() {
    let script = "for a; do case $a in --datadir=*) dir=${a#*=};; esac; done\n\
            echo \"restore_command = 'get %f'\" > $dir/postgresql.auto.conf\n\
            echo 15 > $dir/PG_VERSION";
    let configured = json!({"postgresql": {"parameters": {"restore_command": "other"}}});
    let standby = json!({"standby_cluster": {"host": "a", "create_replica_methods": ["tool"]}});
    // The last column tells whether the command applies in a primary and in a standby cluster.
    for (key, dynamic, expected) in [
        ("", json!({}), [true, true]),
        ("", configured, [false, false]),
        ("", standby.clone(), [false, true]),
        (", keep_existing_recovery_conf: true", standby, [true, true]),
        (", keep_existing_recovery_conf: false", json!({}), [false, false]),
    ] {
        let tool = format!("{{command: DIR/bin/tool{key}}}");
        let more = format!("  create_replica_methods: [tool]\n  tool: {tool}\n");
        let node = FakeNode::new(&more);
        node.configure(&dynamic);
        let check = check_method(&node.context, "tool", None).await;
        assert!(
            check.expect_err("the command is missing").says("does not exist or is not executable")
        );
        node.install("tool", script);
        let server = node.context.server().expect("the node has a server");
        std::fs::remove_dir_all(server.data_dir.join("pg_wal")).expect("pg_wal exists");
        let copied = copy_cluster(&node.context, "tool", None, false).await;
        assert_eq!(copied, Ok(Report::Done));
        assert_eq!(server.data().unfinished(), Ok(Some(COPIED.into())));
        let kept = [false, true].map(|follows| server.fallback_restore_command(follows));
        assert_eq!(
            kept,
            expected.map(|it| Ok(it.then(|| String::from("get %f")))),
            "{key} {dynamic}"
        );
    }
}

/// Otherwise the base backup would saturate the leader's network or put its WAL on the wrong disk.
#[actix::test]
async fn pg_basebackup_receives_configured_options() {
    let node = FakeNode::new("  basebackup: [{max-rate: 10M}]\n");
    node.install_programs();
    let given = node.dir.path().join("given");
    let record_arguments = format!("echo $* > {}; exit 1", given.display());
    let script =
        format!("case $1 in --help) echo ' --max-rate=RATE';; *) {record_arguments};; esac");
    node.install("pg_basebackup", &script);
    std::fs::remove_dir_all(node.dir.path().join("data/pg_wal")).expect("pg_wal exists");
    let source = Source { member: "n2".into(), host: "127.0.0.1".into(), port: 1, slot: None };
    let copied = copy_cluster(&node.context, BASEBACKUP, Some(source), false).await;
    let given = std::fs::read_to_string(given).expect("pg_basebackup ran");
    assert!(copied.is_err() && given.contains("--max-rate=10M"), "{given}");
}

/// An orphaned process of an earlier daemon run would also write to the data, and no other node has
/// the pending WAL.
#[actix::test]
async fn keep_data_method_runs_after_cleanup_and_archiving() {
    let node = FakeNode::new(
        "  parameters: {archive_mode: 'on', archive_command: 'DIR/bin/archive'}\n  \
         create_replica_methods: [delta]\n  delta: {command: DIR/bin/delta, keep_data: true}\n",
    );
    node.install_programs();
    node.install("delta", "exit");
    let [pid, early] = ["pid", "early"].map(|name| node.dir.path().join(name));
    let (running, seen) = (format!("/proc/$(cat {})/cmdline", pid.display()), early.display());
    node.install("archive", &format!("grep -q 600 {running} && echo > {seen}; true"));
    let server = node.context.server().expect("the node has a server");
    let waits = "pg_wal/archive_status/000000010000000000000001.ready";
    std::fs::write(server.data_dir.join(waits), "").expect("written");
    let mut orphan = Command::new("sleep");
    orphan.arg("600").env(procfs::OPERATION_VARIABLE, &server.state_dir).env(procfs::RUN_ID, "1-1");
    let mut orphan = orphan.process_group(0).spawn().expect("the process starts");
    std::fs::write(pid, orphan.id().to_string()).expect("written");
    let copied = copy_cluster(&node.context, "delta", None, true).await;
    let ended = orphan.try_wait().expect("the process is a child of the test");
    orphan.kill().and_then(|()| orphan.wait()).expect("the process exits");
    assert_eq!((copied, ended.is_some()), (Ok(Report::Done), true));
    assert_eq!(server.wal().waiting_for_archive(), Ok(Vec::new()));
    assert!(!early.exists(), "the orphan was killed before the data was touched");
}

/// Returns a node whose pg_rewind failed midway, and whose replica method deletes its files.
fn after_failed_rewind() -> (FakeNode, Server) {
    let node = FakeNode::new(
        "  create_replica_methods: [delta]\n  delta: {command: DIR/bin/delta, keep_data: true}\n  \
         authentication: {superuser: {username: boss, sslmode: disable}, \
         replication: {username: rep}}\n",
    );
    node.install_programs();
    let server = node.context.server().expect("a server");
    std::fs::write(server.data_dir.join("PG_VERSION"), "16").expect("write");
    std::fs::write(server.data_dir.join("table"), "").expect("write");
    node.install("delta", &format!("cd {} && rm -f PG_VERSION table", server.data_dir.display()));
    server.data().mark_unfinished("rewind").expect("marked");
    (node, server)
}

/// Promise P4.
#[actix::test]
async fn delta_restore_after_failed_rewind_moves_data_aside() {
    let (node, _) = after_failed_rewind();
    assert_eq!(copy_cluster(&node.context, "delta", None, true).await, Ok(Report::Done));
    assert!(node.dir.path().join("data.rewind/table").exists());
}

#[actix::test]
async fn delta_restore_after_failed_rewind_needs_space_unless_reinitialized() {
    let (node, server) = after_failed_rewind();
    let to = server_with_row(|_| vec![(u64::MAX / 2).to_string()]).await;
    let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
    let check = async || check_method(&node.context, "delta", Some(source.clone())).await;
    let problem = check().await.expect_err("no second copy fits");
    assert!(problem.says("MB required") && problem.says("surus ctl reinit"), "{problem}");

    let permission = WipePermission::Operator { what: "reinitialize".into() };
    let build = ReplicaBuild::new("n1", permission, Vec::new(), ReinitOptions::default());
    let started = Machine::start(Node::default()).1.record;
    let builds = Machine::resume(Record { to: "building".into(), ..started }).0;
    node.context.flows.borrow_mut().update(&builds);
    node.context.flows.borrow_mut().update(&Machine::start(build).0);
    assert_eq!(check().await, Ok(Report::Done));
    assert_eq!(copy_cluster(&node.context, "delta", None, true).await, Ok(Report::Done));
    assert_eq!(
        (server.data_dir.join("table").exists(), server.moved_aside_count("rewind")),
        (false, 0)
    );
}

/// Promise P4.
#[actix::test]
async fn delta_restore_with_data_moved_aside_inside_is_rejected() {
    let (node, server) = after_failed_rewind();
    server.data().mark_finished().expect("unmarked");
    let aside = server.data_dir.join(".surus-aside/pgsql_tmp.data.diverged");
    std::fs::create_dir_all(aside).expect("mkdir");
    let problem = copy_cluster(&node.context, "delta", None, true).await.expect_err("refused");
    assert!(problem.says("was moved aside") && server.data_dir.join("table").exists(), "{problem}");
}
