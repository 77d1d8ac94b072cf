//! Tests the queries to a remote and the handling of its responses, with a shell script as psql.
use std::fs;

use serde_json::{Value, json};

use super::*;
use crate::node::testing::{FakeNode, within};
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::state::Initialize;

const IDENTITY: &str = "7000000000000000007";

/// A fake `psql` for remotes. No server responds at 10.1.0.1, and a standby without the slot
/// responds at 10.1.0.2. While the file `taken` exists, the process that it names is streaming
/// through the slot.
const PSQL: &str = r#"echo "$*" >> DIR/asked
case "$*" in
*10.1.0.1*) exit 2;;
*IDENTIFY_SYSTEM*START_REPLICATION*10.1.0.2*) echo 'ERROR:  42704: no such slot' >&2; exit 1;;
*START_REPLICATION*) echo "ERROR:  55006: in use by $(cat DIR/taken)" >&2; exit 1;;
*CREATE_REPLICATION*) test ! -e DIR/taken || { echo 'ERROR:  42710: it exists' >&2; exit 1; };;
*) printf '7000000000000000007|3|0/3000148|\n160001\n'
   case "$*" in *10.1.0.2*) echo on;; *) echo off;; esac;;
esac"#;

fn section(hosts: &str) -> Value {
    json!({"standby_cluster": {"host": hosts, "port": 5432, "primary_slot_name": "site"}})
}

fn node(hosts: &str) -> FakeNode {
    let node = FakeNode::new("");
    node.install_programs();
    node.install("psql", &PSQL.replace("DIR", &node.dir.path().display().to_string()));
    node.configure(&section(hosts));
    node
}

fn query_count(node: &FakeNode, query: &str) -> usize {
    let all = fs::read_to_string(node.dir.path().join("asked")).unwrap_or_default();
    all.matches(query).count()
}

const CREATE: &str = "CREATE_REPLICATION_SLOT";

#[actix::test]
async fn writable_remote_host_is_followed_with_slot() {
    let three = node("10.1.0.1,10.1.0.2,10.1.0.3");
    three.update_view(|view| view.cluster.config_version = 7);
    let facts =
        must_be_same_cluster(&three.context).await.expect("the remote may be the same cluster");
    assert_eq!(facts.answered_by.as_deref(), Some("10.1.0.3:5432"));
    assert_eq!((facts.timeline, facts.accepts_writes), (3, Some(true)));
    assert_eq!(facts.config_version, 7, "the section may name another remote soon");
    assert_eq!((facts.problems.len(), query_count(&three, CREATE)), (0, 1), "{facts:?}");

    // A list should contain the primary, and its standbys get no slot.
    for (hosts, problems, creations) in [("10.1.0.1,10.1.0.2", 2, 0), ("10.1.0.2", 0, 1)] {
        let node = node(hosts);
        let facts =
            must_be_same_cluster(&node.context).await.expect("the remote may be the same cluster");
        assert_eq!(facts.answered_by.as_deref(), Some("10.1.0.2:5432"));
        let found = (facts.problems.len(), query_count(&node, CREATE));
        assert_eq!(found, (problems, creations), "{facts:?}");
    }
}

#[actix::test]
async fn busy_remote_slot_is_reported_until_free() {
    let node = node("10.1.0.3");
    let taken = node.dir.path().join("taken");
    fs::write(&taken, "1").expect("written");
    let inspect = async || {
        let before = query_count(&node, CREATE);
        let facts =
            must_be_same_cluster(&node.context).await.expect("the remote may be the same cluster");
        (facts.slot_busy_looks, facts.problems.len(), query_count(&node, CREATE) - before)
    };
    assert_eq!(
        inspect().await,
        (1, 0, 1),
        "the previous standby leader may still be using the slot"
    );
    let confirmation = || tokio::time::sleep(Duration::from_millis(2_100));
    confirmation().await;
    fs::write(&taken, "2").expect("written");
    assert_eq!(inspect().await, (1, 0, 1), "the local WAL receiver may be reconnecting");
    confirmation().await;
    assert_eq!(inspect().await, (2, 1, 1));
    assert_eq!(inspect().await, (2, 1, 1), "the count saturates");
    fs::remove_file(&taken).expect("the file exists");
    let replication_state = Some(String::from("streaming"));
    node.set_sql_facts(SqlFacts { in_recovery: true, replication_state, ..SqlFacts::default() });
    assert_eq!(inspect().await, (0, 0, 1), "the node streams without the slot");
    assert_eq!(inspect().await, (0, 0, 0), "the node streams through the slot");
}

/// No standby would use the slot, and it would retain the other site's WAL until the disk is full.
#[actix::test]
async fn remote_slot_is_not_created_without_use_slots() {
    let node = node("10.1.0.3");
    let mut config = section("10.1.0.3");
    config["postgresql"] = json!({"use_slots": false});
    node.configure(&config);
    must_be_same_cluster(&node.context).await.expect("the remote may be the same cluster");
    assert_eq!(query_count(&node, CREATE), 0);
}

/// Otherwise a standby's data would be replaced with that of a different cluster.
#[actix::test]
async fn different_cluster_is_never_followed() {
    let node = node("10.1.0.3");
    let change = section("10.1.0.2");
    assert_eq!(check_section(&node.context, &change).await, Ok(()));
    node.lease(1);
    let refused =
        check_section(&node.context, &change).await.expect_err("the remote is a different cluster");
    assert!(refused.says("it cannot be followed; nothing was changed"), "{refused}");
    let refused =
        must_be_same_cluster(&node.context).await.expect_err("the remote is a different cluster");
    assert!(refused.says("it is a different cluster and is not followed"), "{refused}");
    assert_eq!(query_count(&node, CREATE), 0);
}

#[actix::test]
async fn upgraded_remote_is_reported_once_with_rebuild_as_remedy() {
    let node = node("10.1.0.3");
    let psql = PSQL.replace("DIR", &node.dir.path().display().to_string());
    node.install("psql", &psql.replace("160001", "180001"));
    node.lease(1);
    must_be_same_cluster(&node.context).await.expect_err("the remote is a different cluster");
    let problems = node.context.seen.borrow().remote.clone().expect("a result").problems;
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].contains("set it up again with version 18"), "{problems:?}");
}

#[actix::test]
async fn standby_leader_inspects_remote_at_intervals() {
    let node = node("10.1.0.3");
    node.lease(1);
    let system_identifier = IDENTITY.to_owned();
    node.update_view(|view| view.cluster.initialize = Initialize::Done { system_identifier });
    let replication_state = Some(String::from("in archive recovery"));
    node.set_sql_facts(SqlFacts { in_recovery: true, replication_state, ..SqlFacts::default() });
    actix::spawn(watch_remote(node.context.clone()));
    let seen = &node.context.seen;
    let becomes =
        |known: bool| within(HEALTHY_INTERVAL / 2, move || seen.borrow().remote.is_some() == known);
    assert!(becomes(true).await);
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(query_count(&node, "IDENTIFY_SYSTEM"), 1);
    node.lease(2);
    assert!(becomes(false).await, "another member is the leader");
}

#[actix::test]
async fn changed_remote_facts_are_published_immediately() {
    let node = FakeNode::new("");
    let facts = || Some(RemoteFacts { timeline: 3, ..RemoteFacts::default() });
    record_remote_facts(&node.context, facts());
    assert!(node.is_woken().await);
    record_remote_facts(&node.context, facts());
    assert!(!node.is_woken().await);
}
