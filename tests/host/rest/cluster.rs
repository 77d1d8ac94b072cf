//! `GET /cluster`.
use serde_json::{Value, json};
use surus_pure::api::cluster;
use surus_pure::api::format::python_json::dumps;
use surus_pure::cluster::facts::{Phase, RemoteFacts};
use surus_pure::cluster::state::FailoverRequest;
use surus_pure::config::SynchronousMode;
use surus_pure::postgres::state::PgState;

use super::node::{LEADER_LSN, Node, leader, replica};

fn member(node: &Node, index: usize) -> String {
    dumps(&cluster::body(&node.snapshot())["members"][index])
}

#[test]
fn cluster_body_lists_members() {
    let wanted = r#"{"name": "pg1", "role": "replica", "state": "streaming", "api_url": "http://127.0.0.1:18009/patroni", "host": "127.0.0.1", "port": 15433, "timeline": 1, "tags": {"clonefrom": true}, "receive_lag": 0, "receive_lsn": "0/4000060", "replay_lag": 0, "replay_lsn": "0/4000060", "lag": 0, "lsn": "0/4000060"}"#;
    assert_eq!(member(&replica(), 1), wanted);
    let wanted = r#"{"name": "pg0", "role": "leader", "state": "running", "api_url": "http://127.0.0.1:18008/patroni", "host": "127.0.0.1", "port": 15432, "timeline": 1, "tags": {"clonefrom": true}}"#;
    assert_eq!(member(&replica(), 0), wanted);
    let body = cluster::body(&leader().snapshot());
    let keys: Vec<_> = body.as_object().expect("an object").keys().collect();
    assert_eq!(keys, ["members", "scope", "surus"]);
    assert_eq!(body["scope"], "batman");
}

/// Scripts use this endpoint to find the primary. A server that is promoted accepts no
/// writes, and a partitioned member does not know the current leader.
#[test]
fn cluster_body_reports_only_quorum_confirmed_leader() {
    let reported = |node: &Node| {
        let body = cluster::body(&node.snapshot());
        ["role", "state"].map(|key| body["members"][0][key].as_str().map(str::to_owned))
    };
    let is = |role: &str, state: &str| [role, state].map(|word| Some(word.to_owned()));
    let mut next = leader();
    assert_eq!(reported(&next), is("leader", "running"));
    next.sql().in_recovery = true;
    assert_eq!(reported(&next), is("leader", "promoting"));
    assert_eq!(reported(&replica().stale()), is("replica", "running"));
}

/// `patronictl list` marks the members that need a restart, and `surus ctl restart --pending`
/// selects members by this field.
#[test]
fn cluster_body_reports_pending_restarts() {
    let mut node = replica();
    assert!(!member(&node, 1).contains("pending_restart"));
    node.facts().pending_restart.insert("max_connections".into(), json!({}));
    let reported = r#""pending_restart": true, "pending_restart_reason": {"max_connections": {}}"#;
    assert!(member(&node, 1).contains(reported), "{}", member(&node, 1));
}

#[test]
fn unreachable_member_is_listed_separately_and_departed_is_omitted() {
    let mut node = leader();
    node.view.facts.get_mut(&3).expect("pg2").heard_at = 1;
    assert_eq!(member(&node, 2), "null", "clients that count the members notice the missing one");
    let unreachable = cluster::body(&node.snapshot())["surus"]["silent_members"][0].clone();
    assert_eq!(unreachable["name"], "pg2");
    assert_eq!(
        (&unreachable["state"], &unreachable["lag"]),
        (&json!("unknown"), &json!("unknown"))
    );
    assert_eq!(unreachable["receive_lsn"], "unknown");
    node.view.cluster.members.get_mut(&3).expect("pg2").left = true;
    assert_eq!(cluster::body(&node.snapshot())["surus"]["silent_members"], json!([]));
}

#[test]
fn lag_is_unknown_without_position_of_leader() {
    let [mut stopping, mut silent, mut absent] = [replica(), replica(), replica()];
    stopping.view.facts.get_mut(&1).expect("pg0").facts.state = PgState::Stopping;
    silent.view.facts.remove(&1);
    absent.view.cluster.lease = None;
    for row in [member(&stopping, 1), member(&silent, 0), member(&absent, 1)] {
        assert!(row.ends_with(r#""lag": "unknown", "lsn": "0/4000060"}"#), "{row}");
    }
}

#[test]
fn lag_is_never_negative() {
    let mut node = replica();
    node.sql().replay_lsn.0 = LEADER_LSN.0 - 100;
    node.sql().receive_lsn.0 = LEADER_LSN.0 + 100;
    let row: Value = serde_json::from_str(&member(&node, 1)).expect("JSON");
    assert_eq!((&row["receive_lag"], &row["replay_lag"]), (&json!(0), &json!(100)));
}

/// Without the phase, a slow shutdown looks like a failure.
/// Spec: SW-12.
#[test]
fn leader_change_reports_its_phase() {
    let reported = |state: PgState, phase: Phase, phase_ms: u64| {
        let mut node = leader();
        let facts = node.facts();
        (facts.state, facts.phase, facts.phase_ms) = (state, phase, phase_ms);
        cluster::body(&node.snapshot())["surus"]["switchover"].clone()
    };
    let step = |state: PgState, phase: Phase| {
        let reported = reported(state, phase, 2_700);
        assert!(reported.is_null() || reported["since"] == "3.2 s ago", "{reported}");
        reported["phase"].clone()
    };
    assert_eq!(step(PgState::Running, Phase::Leading), Value::Null);
    assert_eq!(step(PgState::Stopping, Phase::Demoting), "pg0 stops PostgreSQL");
    assert_eq!(step(PgState::Running, Phase::Promoting), "pg0 is promoted");
    let older = reported(PgState::Running, Phase::Promoting, 0);
    assert_eq!(older["since"], Value::Null, "an older version does not report the duration");
}

#[test]
fn cluster_body_reports_quorum_standby_and_scheduled_switchover() {
    let mut node = replica().synchronous(SynchronousMode::Quorum, &["pg2"]);
    node.view.cluster.failover = Some(FailoverRequest {
        leader: Some("pg0".into()),
        candidate: None,
        scheduled_at: Some("2030-01-01T00:00:00+00:00".into()),
    });
    let body = cluster::body(&node.snapshot());
    assert_eq!(body["members"][2]["role"], "quorum_standby");
    let scheduled = r#"{"at": "2030-01-01T00:00:00+00:00", "from": "pg0"}"#;
    assert_eq!(dumps(&body["scheduled_switchover"]), scheduled);
}

/// Spec: SC-22, SC-25, SC-31, EX-91.
#[test]
fn standby_cluster_reports_its_remote() {
    let mut node = replica().standby_cluster();
    let body = cluster::body(&node.snapshot());
    assert_eq!(
        body["members"][0]["role"], "leader",
        "the leader has not stopped accepting writes yet"
    );
    for member_facts in node.view.facts.values_mut() {
        member_facts.facts.sql.as_mut().expect("the member has SQL facts").in_recovery = true;
        let remote = RemoteFacts {
            address: "remote:5432".into(),
            answered_by: Some("remote:5432".into()),
            system_identifier: "999".into(),
            problems: vec!["it is another cluster".into()],
            config_version: 99, // from another configuration version
            ..RemoteFacts::default()
        };
        member_facts.facts.remote = Some(remote.into());
    }
    node.dynamic.leaves_standby = true;
    let body = cluster::body(&node.snapshot());
    assert_eq!(body["members"][0]["role"], "standby_leader");
    let own = &body["surus"]["standby"];
    assert_eq!((&own["remote"], &own["system_identifier"]), (&"remote:5432".into(), &"999".into()));
    assert_eq!(own["problems"][0], "it is another cluster");
    assert_eq!(own["promotion_waits_for"], "waiting for the result of polling the remote");
    let mut node = leader().standby_cluster();
    assert!(surus_pure::api::health::probe::readiness(&node.snapshot(), &Vec::new()));
    let remote = RemoteFacts {
        address: "remote:5432".into(),
        answered_by: Some("remote:5432".into()),
        system_identifier: "999".into(),
        ..RemoteFacts::default()
    };
    node.facts().remote = Some(remote.into());
    assert!(!surus_pure::api::health::probe::readiness(&node.snapshot(), &Vec::new()));
}
