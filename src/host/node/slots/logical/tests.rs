//! Tests logical slots across a leader change, on a node without PostgreSQL.
use std::sync::Arc;

use serde_json::json;

use super::*;
use crate::node::testing::FakeNode;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::Slot;
use surus_pure::cluster::state::Pause;
use surus_pure::flow::node::State;

pub(super) fn slot(name: &str) -> Slot {
    Slot { name: name.into(), catalog_xmin: 5, ..Slot::default() }
}

/// Returns the facts of a PostgreSQL 17 standby, where Surus need not copy slots itself.
pub(super) fn standby(slots: Vec<Slot>) -> SqlFacts {
    SqlFacts { in_recovery: true, server_version: 170_000, slots, ..SqlFacts::default() }
}

/// The leader n2 has two of three slots. One is copied to this node before it becomes leader.
#[actix::test]
async fn slot_lost_in_failover_is_not_recreated() {
    let node = FakeNode::new("");
    let context = &node.context;
    let server = context.server().expect("the node has a server");
    let logical = json!({"type": "logical", "database": "db", "plugin": "pgoutput"});
    let slots = json!({"copied": logical, "lost": logical, "new": logical});
    node.configure(&json!({"slots": slots}));
    node.lease(2);
    let ours = Slot { physical: true, active: true, ..slot("n1") };
    let leaders = vec![slot("copied"), Slot { failover: true, ..slot("lost") }, ours];
    let sql = Some(SqlFacts { slots: leaders, ..SqlFacts::default() });
    node.receive_facts(Facts { raft_id: 2, sql, ..Facts::default() });
    let own = standby(vec![slot("copied")]);
    follow(context, &server, &own).await.expect("the replica's slots are maintained");
    context.seen.borrow_mut().upkeep.logical = Default::default();
    let noted = known(context).expect("the slot state is readable");
    assert!(noted.is_ready("copied") && !noted.is_ready("lost"));
    assert_eq!(count_ready(context), 1);

    let now = evaluate_slots(context, &server, &own).await.expect("no slot needs to be dropped");
    assert!(now.is_ready("copied") && now.is_lost("lost") && !now.is_lost("copied"));
    assert_eq!(known(context), Ok(now.clone()));
    let missing = ["copied", "lost", "new"].map(|name| now.is_missing(name, &own.slots));
    assert_eq!(missing, [false, false, true]);
}

/// The slot is left over from this node's time as leader, and PostgreSQL replaces it with a
/// synchronized copy only later. Until then another replica is the better candidate.
#[actix::test]
async fn dropped_slot_copy_is_not_ready() {
    let (node, server) = with_ready_copy().await;
    let context = &node.context;
    enable_failover(&node);
    let own = SqlFacts { replay_lsn: Lsn(50), ..standby(vec![at(20)]) };
    let refused = follow(context, &server, &own).await;
    assert!(refused.is_err(), "no PostgreSQL is running to drop the slot");
    assert_eq!(count_ready(context), 0);
}

/// Returns a replica of n2 whose slot copy is at the same LSN as n2's slot.
async fn with_ready_copy() -> (FakeNode, Server) {
    let node = FakeNode::new("");
    let context = &node.context;
    let server = context.server().expect("the node has a server");
    n2_leads(&node);
    let own = standby(vec![at(50)]);
    follow(context, &server, &own).await.expect("the slot state is stored");
    assert_eq!(count_ready(context), 1);
    (node, server)
}

/// Returns the slot `cdc`, confirmed up to the given LSN.
fn at(position: u64) -> Slot {
    Slot { confirmed_flush_lsn: Lsn(position), ..slot("cdc") }
}

/// Makes n2 the leader and the replica's upstream. Nothing listens at its address.
fn n2_leads(node: &FakeNode) {
    let logical = json!({"type": "logical", "database": "db", "plugin": "pgoutput"});
    node.configure(&json!({"slots": {"cdc": logical}}));
    node.lease(2);
    node.update_view(|view| {
        let n2 = view.cluster.members.get_mut(&2).expect("a member");
        n2.conn_url = "postgres://127.0.0.1:1/postgres".into();
    });
    let ours = Slot { physical: true, active: true, ..slot("n1") };
    let sql = Some(SqlFacts { slots: vec![at(50), ours], ..SqlFacts::default() });
    node.receive_facts(Facts { raft_id: 2, sql, ..Facts::default() });
}

/// Gives the leader's slot `cdc` the `failover` property.
fn enable_failover(node: &FakeNode) {
    let mut facts = Facts::clone(&node.context.view().facts[&2].facts);
    facts.sql.as_mut().expect("n2 has SQL facts").slots[0].failover = true;
    node.receive_facts(facts);
}

fn before_17(slots: Vec<Slot>) -> SqlFacts {
    SqlFacts { server_version: 150_000, ..standby(slots) }
}

/// Before version 17, PostgreSQL does not copy or advance slots itself. No server is running in
/// this test, so every attempt fails.
#[actix::test]
async fn slots_are_copied_and_advanced_unless_postgres_syncs_them() {
    let node = FakeNode::new("");
    let context = &node.context;
    let server = context.server().expect("the node has a server");
    n2_leads(&node);
    node.update_view(|view| view.cluster.pause = Some(Pause::default()));
    let fails = async |own: SqlFacts| follow(context, &server, &own).await.is_err();
    assert!(fails(before_17(vec![])).await && fails(standby(vec![])).await);
    assert!(!fails(before_17(vec![at(50)])).await, "the copy is at the leader's LSN");
    node.set_sql_facts(SqlFacts { replay_lsn: Lsn(50), ..before_17(vec![at(20)]) });
    let advanced = LogicalSlots::default().run(context).await;
    assert!(advanced.is_err_and(|problem| problem.says("could not advance the copy")));
    assert_eq!(count_ready(context), 1, "a failed advance does not drop the copy");
    enable_failover(&node);
    assert!(!fails(standby(vec![])).await, "PostgreSQL copies the slot");
    let failure = |code| Problem::new("slot 55000 (SQLSTATE 58P01)").with_sqlstate(code);
    assert!(is_unusable_error(&failure("58P01")) && !is_unusable_error(&failure("55006")));
}

/// With many slow slots, the last ones would otherwise get an outdated target, or none at all.
#[actix::test]
async fn outdated_round_is_continued_with_next_copy() {
    let (node, mut task) = (FakeNode::new(""), LogicalSlots::default());
    let mut round = async |loop_wait_ms| {
        node.context.dynamic.send_modify(|all| Arc::make_mut(all).loop_wait_ms = loop_wait_ms);
        let advances = ["a", "b", "c"].map(|name| (name.to_owned(), String::new(), Lsn(50)));
        let first = task.resume_at.take().unwrap_or_default();
        let advanced = task.advance_copies(&node.context, advances.into(), &first).await;
        assert!(advanced.is_err(), "no PostgreSQL is running");
        task.resume_at.clone()
    };
    for next in ["b", "c", "a"] {
        assert_eq!(round(0).await.as_deref(), Some(next));
    }
    assert_eq!(round(3_600_000).await, None, "a failure does not block the other copies");
}

/// The promotion validates the copies itself, and a consumer may already be using them.
#[actix::test]
async fn copies_are_left_alone_during_promotion() {
    let node = FakeNode::new("");
    n2_leads(&node);
    node.set_sql_facts(before_17(vec![at(20)]));
    assert!(polls(&node).await);
    node.context.seen.borrow_mut().node_state = Some(State::Promoting);
    assert!(!polls(&node).await);
}

/// Returns true if slot maintenance has work to do, which fails because no PostgreSQL is running.
async fn has_work(node: &FakeNode, sql: SqlFacts) -> bool {
    node.set_sql_facts(sql);
    reconcile_slots(&node.context).await.is_err()
}

#[actix::test]
async fn leader_creates_slots_and_eligible_replica_copies_them() {
    let [replica, leader] = [(); 2].map(|()| FakeNode::new(""));
    n2_leads(&replica);
    assert!(has_work(&replica, before_17(vec![])).await);
    assert!(!has_work(&replica, SqlFacts::default()).await, "the node is not the leader");
    let never_leads = FakeNode::new("tags: {nofailover: true}\n");
    n2_leads(&never_leads);
    assert!(
        !has_work(&never_leads, before_17(vec![])).await,
        "no consumer will resume on a nofailover node"
    );
    n2_leads(&leader);
    leader.lease(1);
    assert!(has_work(&leader, SqlFacts::default()).await);
    assert!(!has_work(&leader, SqlFacts { slots: vec![slot("cdc")], ..SqlFacts::default() }).await);
}

/// Runs one round of the task, and returns true if that polled PostgreSQL.
async fn polls(node: &FakeNode) -> bool {
    let before = node.context.seen.borrow().serial;
    crate::node::task::run_once(&mut LogicalSlots::default(), &node.context).await;
    node.context.seen.borrow().serial > before
}

/// Each run polls PostgreSQL, which is a large part of an idle daemon's CPU time.
#[actix::test]
async fn replica_without_logical_slots_starts_no_maintenance() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    mark_slots_unready(&node.context, &server).await;
    node.set_sql_facts(standby(vec![]));
    assert!(!polls(&node).await);
}

/// The slot retains WAL, and no consumer can resume from it.
#[actix::test]
async fn former_leader_slot_is_dropped_unless_paused() {
    let node = FakeNode::new("");
    assert!(!polls(&node).await, "there is nothing to do");
    assert!(!has_work(&node, before_17(vec![slot("left")])).await, "it may lead again");
    node.lease(2);
    node.receive_facts(Facts { raft_id: 2, sql: Some(SqlFacts::default()), ..Facts::default() });
    assert!(!has_work(&node, before_17(vec![])).await);
    assert!(has_work(&node, before_17(vec![slot("left")])).await);
    assert!(polls(&node).await);
    let warned = node.context.seen.borrow().warned.clone();
    assert!(warned.starts_with("could not maintain the logical slots"), "{warned}");
    node.update_view(|view| view.cluster.pause = Some(Pause::default()));
    assert!(!has_work(&node, before_17(vec![slot("left")])).await);
    node.set_sql_facts(SqlFacts::default());
    n2_leads(&node);
    assert!(polls(&node).await, "a slot is configured");
}

/// Otherwise the consumer would silently miss changes.
#[actix::test]
async fn new_leader_marks_uncopied_slots_as_lost() {
    let node = FakeNode::new("");
    let context = &node.context;
    let server = context.server().expect("the node has a server");
    n2_leads(&node);
    enable_failover(&node);
    follow(context, &server, &standby(vec![])).await.expect("the replica's slots are maintained");
    let is_lost = || known(context).expect("the slot state is readable").is_lost("cdc");
    assert!(!is_lost(), "the leader has the slot");
    node.set_sql_facts(SqlFacts::default());
    check_slots_after_promotion(context, &server).await;
    assert!(is_lost());
}

/// Staged slots were fetched for this start and would be stale at the next one.
#[actix::test]
async fn staged_slots_are_consumed_by_start() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    let staged = server.state_dir.join("slot.cdc");
    std::fs::write(&staged, "").expect("written");
    install(&node.context, &server, &ConfFiles::default()).await;
    assert!(!staged.exists());
}

/// Even before the state is stored, a replica with a ready copy must be preferred.
#[actix::test]
async fn slot_state_applies_even_if_it_cannot_be_stored() {
    let (node, server) = with_ready_copy().await;
    let state_file = server.state_dir.join(LOGICAL_SLOTS);
    std::fs::remove_file(&state_file)
        .and_then(|()| std::fs::create_dir(&state_file))
        .expect("a directory blocks the state file");
    mark_slots_unready(&node.context, &server).await;
    assert_eq!(count_ready(&node.context), 0);
}

#[actix::test]
async fn superseded_slot_is_dropped_only_on_managed_standby() {
    let node = FakeNode::new("");
    let is_dropped = || synchronization::superseded(&node.context) == ["cdc"];
    let own = standby(vec![Slot { failover: true, ..at(20) }]);
    node.set_sql_facts(own.clone());
    n2_leads(&node);
    enable_failover(&node);
    assert!(!is_dropped(), "the slot is permanent");
    node.configure(&json!({}));
    assert!(is_dropped());
    node.set_sql_facts(SqlFacts { in_recovery: false, ..own.clone() });
    assert!(!is_dropped(), "the server has been promoted");
    node.set_sql_facts(own);
    node.update_view(|view| view.cluster.pause = Some(Pause::default()));
    assert!(!is_dropped(), "the cluster is paused");
}
