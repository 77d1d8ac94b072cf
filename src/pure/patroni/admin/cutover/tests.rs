//! Tests the requests of `POST /cutover` on a healthy cluster.
use serde_json::{Value, json};

use super::*;
use crate::cluster::cutover::tests::{restore_steps, take, three};
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::state::ClusterState;
use crate::config::load;
use crate::postgres::state::PgState;
use crate::view::{LocalView, PeerView, ReceivedFacts, View};

fn facts(raft_id: RaftId) -> (RaftId, ReceivedFacts) {
    let sender = |name: &str| Walsender {
        application_name: name.into(),
        state: "streaming".into(),
        ..Walsender::default()
    };
    let sql = SqlFacts {
        server_version: 170_010,
        system_identifier: "7".into(),
        timeline: 1,
        in_recovery: raft_id != 1,
        replication: ["n2", "n3"].into_iter().filter(|_| raft_id == 1).map(sender).collect(),
        replication_state: Some("streaming".into()),
        ..SqlFacts::default()
    };
    let facts = Facts {
        raft_id,
        name: format!("n{raft_id}"),
        has_postgres: true,
        state: PgState::Running,
        postmaster_alive: true,
        sql: Some(sql),
        ..Facts::default()
    };
    (raft_id, ReceivedFacts { facts: facts.into(), heard_at: 100 })
}

fn request(cluster: &ClusterState, body: Value) -> Result<(Plan, Option<Change>), Answer> {
    let facts = (1..=3).map(facts).collect();
    let mut view = View { own_id: 1, cluster: cluster.clone(), facts, ..View::default() };
    view.raft.peers =
        [2, 3].map(|id| PeerView { id, connected: true, ..PeerView::default() }).into();
    let text = "scope: s\nname: n1\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380}\n\
                restapi: {listen: 127.0.0.1:8008, connect_address: 127.0.0.1:8008}\n";
    let config = load("surus.yml".as_ref(), text, &Default::default()).expect("a valid file");
    let config = NodeConfig::with_defaults(config.into());
    let (local, dynamic) = (LocalView::default(), cluster.dynamic());
    let snapshot =
        Snapshot { view: &view, local: &local, dynamic: &dynamic, config: &config, now: 200 };
    let now = "2030-01-01T12:00:00Z".parse().expect("a time");
    accept(&snapshot, &config, parse(body.as_object().expect("an object"), now)?)
}

fn restore(mut body: Value) -> Value {
    body["action"] = "restore".into();
    body
}

#[test]
fn bad_request_is_refused_with_its_cause() {
    let cases = [
        (json!({}), 400, "exactly one"),
        (json!({"to_lsn": "0/1", "to_xid": 700}), 400, "exactly one"),
        (json!({"to_time": "2030-01-01 12:01+00"}), 400, "in the future"),
        (json!({"to_time": "2030-01-01 11:00"}), 400, "with a zone"),
        (json!({"to_lsn": "7"}), 400, "not an LSN"),
        (json!({"to_xid": "-1"}), 400, "not a transaction ID"),
        (json!({"to_name": "a\nb"}), 400, "one line"),
        (json!({"to_name": "n".repeat(64)}), 400, "63 bytes"),
        (json!({"to_name": "a", "exclusive": true}), 400, "restore point"),
        (json!({"to_name": "a", "method": "delta"}), 400, "restores no backup"),
        (json!({"to_name": "a", "drain": "2d"}), 400, "at most one day"),
        (json!({"to_name": "a", "jobs": 2}), 400, "jobs"),
        (json!({"to_name": "a", "version": 5}), 409, "has changed"),
        (json!({"to_name": "a", "timeline": 4}), 412, "timeline 4 is unknown"),
        (json!({"to_name": "a", "member": "n9"}), 412, "no member named n9"),
        (json!({"to_name": "a", "member": "n1"}), 412, "is the leader"),
    ];
    for (body, code, cause) in cases {
        let answer = request(&three(json!({})), restore(body)).expect_err(cause);
        assert!(answer.code == code && answer.text.contains(cause), "{answer:?}");
    }
    let mut cluster = three(json!({}));
    cluster.members.get_mut(&3).expect("a member").witness = true;
    let answer = request(&cluster, restore(json!({"to_name": "a", "member": "n3"})));
    assert!(answer.is_err_and(|it| it.text.contains("is a witness")));
}

/// Spec: CUT-1, CUT-2.
#[test]
fn dry_run_and_repeated_request_change_nothing() {
    let (mut cluster, body) = (three(json!({})), restore(json!({"to_lsn": "0/1"})));
    let (plan, change) =
        request(&cluster, restore(json!({"to_lsn": "0/1", "dry_run": true}))).expect("valid");
    assert_eq!((plan.member.as_str(), change), ("n2", None));
    let (_, change) = request(&cluster, body.clone()).expect("valid");
    take(&mut cluster, change.map(|it| it.step));
    assert!(request(&cluster, body).is_ok_and(|(plan, change)| plan.resumes && change.is_none()));
    assert!(request(&cluster, restore(json!({"to_lsn": "0/2"}))).is_err_and(|it| it.code == 409));
    let other = request(&cluster, json!({"action": "cancel", "operation": "upgrade"}));
    assert!(other.is_err_and(|it| it.text.contains("use `surus ctl restore`")));
}

/// Spec: CUT-8.
#[test]
fn switch_in_strict_mode_needs_consent() {
    let mut cluster = three(json!({"synchronous_mode": true, "synchronous_mode_strict": true}));
    take(&mut cluster, restore_steps().into_iter().take(4));
    let refusal = request(&cluster, json!({"action": "switch"}));
    assert!(refusal.is_err_and(|it| it.text.contains("--allow-waiting-commits")));
    let consent = request(&cluster, json!({"action": "switch", "allow_waiting_commits": true}));
    assert!(consent.is_ok_and(|(_, change)| change.is_some()));
}
