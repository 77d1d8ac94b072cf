use super::*;
use crate::node::diagnostics::host;
use crate::node::testing::FakeNode;
use crate::postgres::testing::Process;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::flow::node::Node;
use surus_pure::flow::replica_build::{BASEBACKUP, ReplicaBuild};
use surus_pure::machine::{Machine, Record};
use surus_pure::operation::StartFault;
use surus_pure::operation::{Method, ReinitOptions, WipePermission};

/// In this test PostgreSQL responds but has no walreceiver.
#[actix::test]
async fn nostream_replica_is_ready_without_streaming() {
    let ready = async |more: &str| {
        let node = FakeNode::new(more);
        node.set_sql_facts(SqlFacts { in_recovery: true, ..SqlFacts::default() });
        watch_replay(&node.context).await.is_ok()
    };
    assert!(ready("tags: {nostream: true}\n").await && !ready("").await);
}

/// A backup that has not been restored for a long time may be unusable.
/// Spec: CON-18.
#[actix::test]
async fn replica_in_service_marks_method_as_tested() {
    let untried = async |made_by: &str| {
        let node = FakeNode::new(
            "  create_replica_methods: [tool, basebackup]\n  tool: {command: 'true'}\n\
             tags: {nostream: true}\n",
        );
        let methods = vec![Method { name: made_by.into(), keep_data: false, no_leader: false }];
        let (permission, reinit) = (WipePermission::OwnLeftovers, ReinitOptions::default());
        let build = ReplicaBuild::new("n1", permission, methods, reinit);
        let started = Machine::start(Node::default()).1.record;
        let builds = Machine::resume(Record { to: "building".into(), ..started }).0;
        node.context.flows.borrow_mut().update(&builds);
        node.context.flows.borrow_mut().update(&Machine::start(build).0);
        node.set_sql_facts(SqlFacts { in_recovery: true, ..SqlFacts::default() });
        assert_eq!(watch_replay(&node.context).await, Ok(Report::Done));
        host::collect_host_facts(&node.context).await.untried_methods
    };
    assert_eq!(untried(BASEBACKUP).await, ["tool"]);
    assert!(untried("tool").await.is_empty());
}

/// A new base backup may take hours and would hit the same port conflict.
#[actix::test]
async fn copy_is_not_blamed_if_postgres_never_read_it() {
    let node = FakeNode::new("");
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    let write = |name: &str, text: &str| {
        std::fs::write(server.data_dir.join(name), text).expect("written");
    };
    let examined = async || match examine_copy(&node.context).await {
        Ok(Report::Examined(fault)) => fault,
        other => panic!("{other:?}"),
    };
    assert_eq!(examined().await, StartFault::Copy, "there is no data");
    write("PG_VERSION", "16");
    assert_eq!(examined().await, StartFault::Elsewhere);
    write("postmaster.opts", "");
    assert_eq!(examined().await, StartFault::Unclear);
    assert_eq!(examined().await, StartFault::Elsewhere, "each exit is evaluated only once");
    write("standby.signal", "");
    let postmaster = Process::start(&server, "postgres", "");
    assert_eq!(examined().await, StartFault::Elsewhere, "the server is running now");
    let title = "postgres: demo: startup waiting for 000000010000000000000003";
    let startup = Process::start(&server, title, "");
    assert_eq!(examined().await, StartFault::Copy, "no member has that segment");
    drop((startup, postmaster));
    assert_eq!(examined().await, StartFault::Elsewhere);
    node.lease(2);
    assert_eq!(examined().await, StartFault::Copy, "the data belongs to a different cluster");
}

/// The data contains WAL that the next leader did not inherit. Otherwise PostgreSQL would reject it
/// for ten minutes before it is replaced.
#[actix::test]
async fn copy_past_fork_of_newer_timeline_is_blamed() {
    let node = FakeNode::new("");
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    let examined = async |history: &str| {
        let files =
            [("PG_VERSION", "16"), ("postmaster.opts", ""), ("pg_wal/00000002.history", history)];
        for (name, text) in files {
            std::fs::write(server.data_dir.join(name), text).expect("written");
        }
        examine_copy(&node.context).await
    };
    let found = |fault| Ok(Report::Examined(fault));
    assert_eq!(examined("1\t0/3000061\tb\n").await, found(StartFault::Unclear));
    assert_eq!(examined("1\t0/3000060\tb\n").await, found(StartFault::Copy));
}
