//! Tests `POST /failsafe`, by which a leader requests a promise if its Raft port is unreachable.
use serde_json::{Value, json};

use super::audit::events;
use super::live::Live;
use super::node::{LOGIN, Node, leader, replica};

/// Returns the node with `failsafe_mode` enabled in its cluster.
fn with_failsafe_mode(mut node: Node) -> Node {
    node.dynamic.failsafe_mode = true;
    node.view.raft.cluster_id = "c".into();
    node
}

fn request() -> Value {
    json!({"name": "pg0", "cluster_id": "c", "epoch": 1, "ttl_ms": 9_000})
}

/// The request that Patroni members send to each other specifies neither the lease nor a duration.
/// Spec: FS-3, FS-27, FS-30.
#[test]
fn failsafe_promise_requires_lease_and_duration() {
    let answer = |node: Node, body: &Value| {
        let live = Live::start(node);
        let answer = live.send("POST", "/failsafe", "", &body.to_string());
        assert_eq!(live.received(), Vec::<String>::new());
        answer
    };
    assert_eq!(answer(replica(), &request()).0, 502, "failsafe mode is off");
    let patroni_request = json!({"name": "pg0", "api_url": "http://h:1/patroni", "slots": {}});
    assert_eq!(answer(with_failsafe_mode(replica()), &patroni_request).0, 400);
    for (key, value, code) in
        [("epoch", Value::Null, 400), ("cluster_id", json!("d"), 412), ("name", json!("pg9"), 404)]
    {
        let mut wrong = request();
        wrong[key] = value;
        assert_eq!(answer(with_failsafe_mode(replica()), &wrong).0, code, "{key}");
    }
    let leader_response = (500, String::from("Running as a leader"));
    assert_eq!(answer(with_failsafe_mode(leader()), &request()), leader_response);
}

/// An unauthenticated client could keep the cluster without a leader. If promises were audited, a
/// one-hour outage would fill the audit log.
/// Spec: FS-27, FS-28.
#[test]
fn failsafe_promise_requires_authentication_and_is_not_audited() {
    let live = Live::start(with_failsafe_mode(replica()).with_password());
    let ask = |login: &str| live.send("POST", "/failsafe", login, &request().to_string());
    assert_eq!(ask("").0, 401);
    let (code, body) = ask(LOGIN);
    let body: Value = serde_json::from_str(&body).expect("JSON");
    assert_eq!((code, &body["ttl_ms"]), (200, &json!(9_000)));
    assert_eq!(body["raft_id"], 2, "the response identifies the member that promised");
    assert_eq!(body["facts"]["name"], "pg1", "slots are advanced based on these facts");
    assert_eq!(live.received(), ["Promise 1 1"]);
    assert_eq!(live.send("POST", "/reload", LOGIN, "").0, 202);
    assert_eq!(events(&live, 1)[0]["what"], "POST /reload");
}
