use serde_json::json;

use super::*;
use crate::node::standby_cluster::remote_choice::narrowed;
use crate::node::testing::FakeNode;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::state::Standby;
use surus_pure::config::Dynamic;
use surus_pure::operation::Source;

/// Otherwise a base backup would start without a source, or from a different cluster.
#[actix::test]
async fn unreachable_remote_is_not_accepted_as_same_cluster() {
    let node = FakeNode::new("");
    let none = must_be_same_cluster(&node.context).await.expect_err("no remote is configured");
    assert!(none.says("no longer a standby cluster"), "{none}");
    node.configure(&json!({"standby_cluster": {"host": "127.0.0.1", "port": 1}}));
    let unreachable = must_be_same_cluster(&node.context).await.expect_err("nothing listens");
    assert!(unreachable.says("127.0.0.1:1 does not respond"), "{unreachable}");
}

/// Spec: SL-13.
#[test]
fn slot_is_created_on_responding_host() {
    let at = |answered: Option<&str>| {
        let answered_by = answered.map(str::to_owned);
        let facts = RemoteFacts { answered_by, ..RemoteFacts::default() };
        narrowed(Source::remote("a, b", 5433, None), &facts).host
    };
    assert_eq!(at(Some("b:5433")), "b");
    assert_eq!([at(Some("c:5433")), at(None)], ["a, b"; 2]);
}

#[actix::test]
async fn remote_is_healthy_only_while_leader_receives_wal() {
    let node = FakeNode::new("");
    let standby = json!({"standby_cluster": {"host": "10.1.0.1", "port": 5432}});
    node.configure(&standby);
    assert_eq!(inspection_target(&node.context), None, "there is no leader");
    node.lease(1);
    assert!(inspection_target(&node.context).is_some());
    let healthy = RemoteFacts::default();
    let status_with = |state: Option<&str>| {
        let replication_state = state.map(str::to_owned);
        node.set_sql_facts(SqlFacts { replication_state, ..SqlFacts::default() });
        (is_healthy(&node.context, &healthy), streams(&node.context))
    };
    assert_eq!(status_with(None), (false, false));
    assert_eq!(status_with(Some("in archive recovery")), (true, false));
    assert_eq!(status_with(Some("streaming")), (true, true));
    let unhealthy = RemoteFacts { problems: vec!["it is away".into()], ..RemoteFacts::default() };
    assert!(!is_healthy(&node.context, &unhealthy));
}

/// Promise P1. Only the report that the consensus has published contains the hold.
#[actix::test]
async fn held_promotion_is_not_expected_after_the_loss_of_the_other_site() {
    let node = FakeNode::new("");
    node.configure(&json!({"standby_cluster": {"host": "10.1.0.1", "port": 5432}}));
    let mut dynamic = Dynamic::clone(&node.context.dynamic());
    let section = dynamic.standby_cluster.clone().expect("the section is configured");
    dynamic.leaves_standby = true;
    node.context.dynamic.send_replace(dynamic.into());
    node.update_view(|view| view.cluster.standby = Some(Standby::default()));
    node.set_sql_facts(SqlFacts { in_recovery: true, ..SqlFacts::default() });
    let lost = RemoteFacts { address: section.address(), ..RemoteFacts::default() };
    assert!(permits_promotion(&node.context, &section, &lost, None));

    let held = json!({"promotion_hold": {"config_version": 0, "is_held": true}});
    let derived = serde_json::from_value(held).expect("the facts are valid");
    node.receive_facts(Facts { raft_id: 1, derived, ..Facts::default() });
    assert!(!permits_promotion(&node.context, &section, &lost, None));
}
