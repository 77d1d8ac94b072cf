//! Tests timeline histories after a second primary: a standby that was promoted manually, or an old
//! leader that was started manually.
use super::tests::on_timeline_2;
use super::*;
use crate::node::testing::FakeNode;
use surus_pure::cluster::facts::Facts;
use surus_pure::flow::node::Node;
use surus_pure::machine::Machine;
use surus_pure::postgres::wal::lsn::Lsn;

/// Returns true if member n2, reporting `sql`, has a different history than this node.
async fn differs(node: &FakeNode, sql: SqlFacts, lineage: &Lineage) -> bool {
    node.receive_facts(Facts { raft_id: 2, name: "n2".into(), sql: Some(sql), ..Facts::default() });
    node.receive_own_facts();
    let server = node.context.server().expect("the node has a server");
    let source = Source { member: "n2".into(), ..Source::default() };
    let found = timeline_collision(&node.context, &server, (&source, lineage)).await;
    found.expect("compared").is_some()
}

/// Reporting a collision in any of the other cases would needlessly rebuild this node.
#[actix::test]
async fn only_concurrent_writer_on_same_timeline_collides() {
    let node = FakeNode::new("");
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    let write = |name: &str| std::fs::write(server.data_dir.join(name), "16").expect("written");
    write("PG_VERSION");
    let lineage = Lineage { timeline: 1, ..Lineage::default() };
    let differs = async |in_recovery, timeline| {
        differs(&node, SqlFacts { in_recovery, timeline, ..SqlFacts::default() }, &lineage).await
    };
    assert!(!differs(false, 1).await, "the data is a copy of the stopped leader");
    server.assign_copy_id().await.expect("a copy ID is assigned");
    assert!(!differs(true, 1).await, "the source streams what this node wrote");
    assert!(!differs(false, 2).await, "the source has been promoted since");
    write("standby.signal");
    assert!(!differs(false, 1).await, "the first start of such a copy failed");
    std::fs::remove_file(server.data_dir.join("standby.signal")).expect("removed");
    assert!(differs(false, 1).await);
    write("standby.signal");
    assert!(differs(false, 1).await, "the node was a second primary and is a standby again");
}

/// Two standbys were promoted manually at the same LSN. The other one has since become leader and
/// started the next timeline. This node would follow with rows that only it has.
#[actix::test]
async fn manually_written_timeline_is_not_leader_history() {
    let node = FakeNode::new("");
    on_timeline_2(&node);
    let server = node.context.server().expect("the node has a server");
    std::fs::write(server.data_dir.join("PG_VERSION"), "16").expect("written");
    server.assign_copy_id().await.expect("a copy ID is assigned");
    let sql = SqlFacts { timeline: 3, ..SqlFacts::default() };
    let switch = |timeline, at| Switch { timeline, at: Lsn(at) };
    let history = vec![switch(1, 0x500_0000), switch(2, 0x700_0000)];
    let lineage = Lineage { timeline: 3, history, ..Lineage::default() };
    let differs = async || differs(&node, sql.clone(), &lineage).await;
    assert!(!differs().await, "an old leader is rewound");
    server.record_second_primary(2).await.expect("noted");
    assert!(differs().await);
    node.promoted(&node.context.config().name, 1, 0x500_0000);
    assert!(!differs().await, "the node has since led on that timeline");
}

/// pg_rewind relies on timeline IDs and would mix the two histories.
#[actix::test]
async fn leader_that_was_second_primary_has_different_history() {
    let node = FakeNode::new("");
    on_timeline_2(&node);
    let left = |timeline, at| Switch { timeline, at: Lsn(at) };
    let history = vec![left(1, 0x500_0000), left(2, 0x600_0000)];
    let lineage = Lineage { timeline: 3, history, ..Lineage::default() };
    node.promoted("n1", 1, 0x500_0000);
    let differs = async |beside_on| {
        differs(&node, SqlFacts { timeline: 3, beside_on, ..SqlFacts::default() }, &lineage).await
    };
    assert!(differs(2).await && !differs(0).await);
}

/// During a pause an operator started the cluster's first leader again, next to the current leader.
/// It must be rewound, not rebuilt.
#[actix::test]
async fn manually_started_old_leader_is_rewound() {
    let node = FakeNode::new("");
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    std::fs::write(server.data_dir.join("PG_VERSION"), "16").expect("written");
    server.assign_copy_id().await.expect("a copy ID is assigned");
    server.record_second_primary(1).await.expect("noted");
    let sql = SqlFacts { timeline: 2, ..SqlFacts::default() };
    let history = vec![Switch { timeline: 1, at: Lsn(0x500_0000) }];
    let lineage = Lineage { timeline: 2, history, ..Lineage::default() };
    let differs = async |led_on| {
        let known = Node { led_on, ..Node::default() };
        node.context.flows.borrow_mut().update(&Machine::start(known).0);
        differs(&node, sql.clone(), &lineage).await
    };
    assert!(differs(0).await, "the node was a standby until then");
    assert!(!differs(1).await);
}
