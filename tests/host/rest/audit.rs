//! Tests that operator requests are audited with their user, source address and result.
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use surus_pure::cluster::state::events::Event;
use surus_pure::cluster::state::{Decision, HistoryRow};
use surus_pure::postgres::wal::lsn::Lsn;

use super::live::Live;
use super::node::{LOGIN, leader};

/// Returns the operator events, after waiting until there are at least `count`.
pub fn events(live: &Live, count: usize) -> Vec<Value> {
    let started = Instant::now();
    loop {
        let (code, _, body) = live.raw(&format!("GET /events HTTP/1.0\r\n{LOGIN}\r\n"));
        assert_eq!(code, 200, "{body}");
        let all: Vec<Value> = serde_json::from_str(&body).expect("a list");
        if all.len() >= count || started.elapsed() > Duration::from_secs(60) {
            return all;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Waits for at least `count` rejected requests in the audit file in `data_dir`, and returns them.
fn refusals(data_dir: &Path, count: usize) -> Vec<Value> {
    let text = || std::fs::read_to_string(data_dir.join("audit.jsonl")).unwrap_or_default();
    let started = Instant::now();
    while text().lines().count() < count && started.elapsed() < Duration::from_secs(60) {
        std::thread::sleep(Duration::from_millis(20));
    }
    text().lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Spec: SEC-36.
#[test]
fn changes_are_replicated_and_rejections_are_audited_locally() {
    let data_dir = tempfile::tempdir().expect("a directory");
    let mut node = leader().with_password();
    node.config.raft.data_dir = data_dir.path().into();
    let live = Live::start(node);
    assert_eq!(live.send("POST", "/restart", "", "{}").0, 401);
    assert_eq!(live.send("PATCH", "/config", LOGIN, r#"{"ttl": "never"}"#).0, 400);
    let change =
        r#"{"ttl": 30, "loop_wait": 5, "postgresql": {"parameters": {"work_mem": "4MB"}}}"#;
    assert_eq!(live.send("PUT", "/config", LOGIN, change).0, 200);
    assert_eq!(live.send("POST", "/restart", LOGIN, "").0, 200);
    let (config, restart) = match &events(&live, 2)[..] {
        [config, restart] => (config.clone(), restart.clone()),
        other => panic!("{other:?}"),
    };
    assert_eq!(
        config["what"], "PUT /config {\"loop_wait\": 5}",
        "only the changed keys are recorded"
    );
    for (key, value) in [("by", "admin"), ("from", "127.0.0.1"), ("member", "pg0")] {
        assert_eq!(config[key], value);
    }
    assert_eq!(
        (&restart["code"], &restart["answer"]),
        (&json!(200), &json!("restarted successfully"))
    );
    let lines = refusals(data_dir.path(), 2);
    let summary = |line: &Value| (line["what"].clone(), line["by"].clone(), line["code"].clone());
    let wanted = [
        (json!("POST /restart"), json!(""), json!(401)),
        (json!("PATCH /config {\"ttl\": \"never\"}"), json!("admin"), json!(400)),
    ];
    assert_eq!(lines.iter().map(summary).collect::<Vec<_>>(), wanted);
}

/// A node can be restarted without a quorum. Only its local audit file then records who requested
/// the restart.
/// Spec: SEC-36.
#[test]
fn event_rejected_by_raft_is_audited_locally() {
    let data_dir = tempfile::tempdir().expect("a directory");
    let mut node = leader().with_password();
    node.config.raft.data_dir = data_dir.path().into();
    let live = Live::refusing(node, "no majority");
    assert_eq!(live.send("POST", "/restart", LOGIN, "").0, 200);
    let records = refusals(data_dir.path(), 1);
    assert_eq!(
        (&records[0]["by"], &records[0]["what"]),
        (&json!("admin"), &json!("POST /restart"))
    );
}

/// The response alone is enough to find the audit record and the client that sent the request.
/// Spec: SEC-36.
#[test]
fn response_header_identifies_audit_record() {
    let data_dir = tempfile::tempdir().expect("a directory");
    let mut node = leader().with_password();
    node.config.raft.data_dir = data_dir.path().into();
    let live = Live::start(node);
    let id = |request: &str, login: &str| {
        let request = format!("{request} HTTP/1.0\r\n{login}Content-Length: 0\r\n\r\n");
        let head = live.raw(&request).1.to_lowercase();
        head.lines().find_map(|line| line.strip_prefix("x-surus-request: ").map(str::to_owned))
    };
    let done = id("POST /reload", LOGIN).expect("a mutating request has an ID");
    assert_eq!(events(&live, 1)[0]["request"], done);
    let refused = id("POST /reload", "").expect("a rejected mutating request has an ID");
    assert_ne!(refused, done);
    assert_eq!(refusals(data_dir.path(), 1)[0]["request"], refused);
    assert_eq!(id("GET /patroni", ""), None);
}

/// Once promoted, an elected leader also appears in PostgreSQL's timeline history.
#[test]
fn events_are_listed_once_in_chronological_order() {
    let at = |minute: u32| format!("2026-11-22T07:{minute:02}:00+00:00");
    let promoted = |minute: u32| HistoryRow {
        timeline: 1,
        lsn: Lsn(7),
        reason: String::new(),
        timestamp: at(minute),
        new_leader: "pg0".into(),
    };
    let (winner, reason) = (Some(String::from("pg0")), String::new());
    let chosen = Decision { epoch: 2, winner, reason, verdicts: Vec::new(), at: at(8) };
    let mut node = leader();
    node.view.cluster.history = vec![promoted(1), promoted(9)];
    node.view.cluster.decisions = vec![chosen];
    node.view.cluster.events = vec![Event { at: at(5), ..Event::default() }.into()];
    let summary = surus_pure::api::events::body(&node.snapshot());
    let summary = summary.as_array().into_iter().flatten().map(|event| event["at"].clone());
    assert_eq!(summary.collect::<Vec<_>>(), [1, 5, 8].map(at));
}

/// Operator names and addresses are useful to an attacker.
/// Spec: SEC-36, SEC-34.
#[test]
fn events_require_authentication() {
    let live = Live::start(leader().with_password());
    assert_eq!(live.send("POST", "/reload", LOGIN, "").0, 202);
    assert_eq!(events(&live, 1).len(), 1);
    assert_eq!(live.get("/events").0, 401);
    assert!(!live.get("/dump").2.contains("\"admin\", \"from\""));
    let full_dump = live.raw(&format!("GET /dump HTTP/1.0\r\n{LOGIN}\r\n")).2;
    assert!(full_dump.contains("\"by\": \"admin\", \"from\": \"127.0.0.1\""), "{full_dump}");
}

/// Otherwise a client that resets the connection immediately would leave no trace.
/// Spec: SEC-36.
#[test]
fn change_is_audited_after_client_disconnects() {
    let live = Live::start(leader().with_password());
    let mut socket =
        TcpStream::connect(("127.0.0.1", live.port)).expect("the server accepts connections");
    let body = r#"{"leader": "pg0", "candidate": "pg1"}"#;
    let head =
        format!("POST /switchover HTTP/1.1\r\n{LOGIN}Content-Length: {}\r\n\r\n", body.len());
    socket.write_all(format!("{head}{body}").as_bytes()).expect("send the request");
    while live.received().is_empty() {
        std::thread::sleep(Duration::from_millis(1));
    }
    rustix::net::sockopt::set_socket_linger(&socket, Some(Duration::ZERO)).expect("set SO_LINGER");
    drop(socket);
    let records = events(&live, 1);
    assert!(records[0]["what"].as_str().is_some_and(|what| what.starts_with("POST /switchover")));
    assert_eq!((&records[0]["code"], &records[0]["by"]), (&json!(200), &json!("admin")));
}
