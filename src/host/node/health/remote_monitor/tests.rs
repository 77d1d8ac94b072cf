use serde_json::json;

use super::*;
use crate::node::testing::MadeUp;
use surus_pure::cluster::facts::sql::SqlFacts;

/// Otherwise a base backup would start without a source, or from a different cluster.
#[actix::test]
async fn a_remote_that_does_not_answer_is_not_known_to_be_ours() {
    let node = MadeUp::new("");
    let none = must_be_same_cluster(&node.context).await.expect_err("no remote is configured");
    assert!(none.says("no longer a standby cluster"), "{none}");
    node.configure(&json!({"standby_cluster": {"host": "127.0.0.1", "port": 1}}));
    let silent = must_be_same_cluster(&node.context).await.expect_err("nothing listens");
    assert!(silent.says("127.0.0.1:1 does not respond"), "{silent}");
}

#[actix::test]
async fn looks_at_a_busy_slot_are_counted_under_one_configuration() {
    let node = MadeUp::new("");
    let busy = RemoteFacts { config_version: 3, slot_busy_looks: 2, ..RemoteFacts::default() };
    note(&node.context, Some(busy));
    assert_eq!([3, 4].map(|version| slot_busy_looks(&node.context, version)), [2, 0]);
    note(&node.context, None);
    assert_eq!(slot_busy_looks(&node.context, 3), 0);
}

/// Spec: SL-13.
#[test]
fn the_slot_is_made_at_the_host_that_answered() {
    let host = Some(String::from("a,b"));
    let section = StandbyCluster { host, port: Some(5433), ..StandbyCluster::default() };
    let at = |answered: Option<&str>| {
        let answered_by = answered.map(str::to_owned);
        let facts = RemoteFacts { answered_by, ..RemoteFacts::default() };
        answering_host(&section, &facts).map(|at| (at.host, at.port))
    };
    assert_eq!(at(Some("b:5433")), Some((String::from("b"), 5433)));
    assert_eq!((at(Some("c:5433")), at(None)), (None, None));
}

#[actix::test]
async fn only_a_leader_that_is_fed_watches_its_remote_calmly() {
    let node = MadeUp::new("");
    let standby = json!({"standby_cluster": {"host": "10.1.0.1", "port": 5432}});
    node.configure(&standby);
    assert_eq!(duty(&node.context), None, "there is no leader");
    node.lease(1);
    assert!(duty(&node.context).is_some());
    let well = RemoteFacts::default();
    let fed = |state: Option<&str>| {
        let replication_state = state.map(str::to_owned);
        node.answer(SqlFacts { replication_state, ..SqlFacts::default() });
        (is_calm(&node.context, &well), streams(&node.context))
    };
    assert_eq!(fed(None), (false, false));
    assert_eq!(fed(Some("in archive recovery")), (true, false));
    assert_eq!(fed(Some("streaming")), (true, true));
    let ill = RemoteFacts { problems: vec!["it is away".into()], ..RemoteFacts::default() };
    assert!(!is_calm(&node.context, &ill));
}
