//! Tests which changes the REST API rejects and how it applies the accepted ones.
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use serde_json::{Value, json};
use surus_pure::cluster::facts::BuildProgress;
use surus_pure::cluster::state::FailoverRequest;
use surus_pure::config::load;

use super::live::Live;
use super::node::{LOGIN, leader, replica};

#[test]
fn malformed_bodies_change_nothing() {
    let live = Live::start(replica());
    for (method, path) in
        [("POST", "/reinitialize"), ("POST", "/restart"), ("PATCH", "/config"), ("PUT", "/config")]
    {
        for body in ["{", "[1]", "5", "\"x\""] {
            assert_eq!(live.send(method, path, "", body).0, 400, "{method} {path} {body}");
        }
    }
    assert_eq!(live.send("PATCH", "/config", "", "{}").0, 400);
    assert_eq!(live.raw("PATCH /config HTTP/1.0\r\n\r\n").0, 411);
    let huge = format!("{{\"x\": \"{}\"}}", "y".repeat(1 << 20));
    let head = format!("PATCH /config HTTP/1.0\r\nContent-Length: {}\r\n\r\n", huge.len());
    assert_eq!(live.raw(&head).0, 413);
    assert_eq!(live.send("PATCH", "/config", "", r#"{"ttl": "abc"}"#).0, 400);
    let bad = r#"{"postgresql": {"parameters": {"work_mem": "abc"}}}"#;
    assert_eq!(live.send("PATCH", "/config", "", bad).0, 400);
    assert_eq!(live.send("PUT", "/config", "", bad).0, 400);
    assert_eq!(live.send("PATCH", "/config", "", r#"{"pause": "maybe"}"#).0, 400);
    let slot = r#"{"slots": {"cdc": {"type": "logical", "database": "app"}}}"#;
    assert_eq!(["PATCH", "PUT"].map(|method| live.send(method, "/config", "", slot).0), [400, 400]);
    assert_eq!(live.received(), Vec::<String>::new());
    let wanted = (200, "reinitialize started".to_owned());
    assert_eq!(live.send("POST", "/reinitialize", "", ""), wanted);
    let forced = r#"{"force": true, "from-leader": true}"#;
    assert_eq!(live.send("POST", "/reinitialize", "", forced), wanted);
    assert_eq!(live.received(), ["Reinitialize false false", "Reinitialize true true"]);
}

/// Tests `Transfer-Encoding: chunked`, which is sent by `curl -T -`, by Python's requests with a
/// generator, and by some load balancers.
#[test]
fn chunked_body_is_handled_like_any_other() {
    let live = Live::start(leader());
    let head = "HTTP/1.1\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n";
    let send = |request: &str, chunks: &[&str]| {
        let encode_chunk = |text: &&str| format!("{:x}\r\n{text}\r\n", text.len());
        let body: String = chunks.iter().map(encode_chunk).collect();
        live.raw(&format!("{request} {head}{body}0\r\n\r\n")).0
    };
    let later = [r#"{"schedule": "2230"#, r#"-01-01T00:00Z"}"#];
    assert_eq!(send("POST /restart", &later), 202, "the restart is scheduled, not immediate");
    assert_eq!(send("PATCH /config", &[r#"{"loop_wait": 5}"#]), 200);
    assert_eq!(send("POST /restart", &["{"]), 400);
    assert_eq!(send("PATCH /config", &[]), 400);
    let requests = live.received();
    assert!(!requests.iter().any(|requests| requests.starts_with("Restart")), "{requests:?}");
    assert_eq!(send("POST /restart", &[]), 200, "the request has no body");
}

/// A truncated request may mean the opposite of the complete one. Without a content length, only
/// the final chunk shows that the body is complete.
#[test]
fn oversized_or_truncated_chunked_body_changes_nothing() {
    let live = Live::start(leader());
    let head = "POST /restart HTTP/1.1\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n";
    let long = " ".repeat((1 << 20) + 1);
    // Send the complete body. Otherwise the connection stays open for 30 seconds.
    assert_eq!(live.raw(&format!("{head}{:x}\r\n{long}\r\n0\r\n\r\n", long.len())).0, 413);
    let mut socket =
        TcpStream::connect(("127.0.0.1", live.port)).expect("the server accepts connections");
    socket.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    socket.write_all(head.as_bytes()).expect("send the request");
    socket.shutdown(Shutdown::Write).expect("the socket is open");
    socket.read_to_end(&mut Vec::new()).expect("the server responds and closes the connection");
    assert_eq!(live.received(), Vec::<String>::new());
}

/// The node connects to its own server from 127.0.0.1.
#[test]
fn pg_hba_that_locks_out_surus_is_rejected() {
    let text = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\nraft: {data_dir: /r, self_addr: 'h:2'}\n\
        postgresql: {listen: '*:5432', connect_address: 'h:5432', data_dir: /p, authentication: \
        {superuser: {username: a}, replication: {username: b}}}\n";
    let mut node = leader();
    let file = load("f".as_ref(), text, &Default::default()).expect("a valid configuration file");
    node.config.postgresql = file.postgresql;
    let live = Live::start(node);
    let closed = r#"{"postgresql": {"pg_hba": ["host all all 10.0.0.0/8 md5"]}}"#;
    for method in ["PATCH", "PUT"] {
        let (code, response) = live.send(method, "/config", "", closed);
        assert!(code == 400 && response.contains("locks Surus out"), "{method}: {code} {response}");
    }
    assert_eq!(live.received(), Vec::<String>::new());
}

/// The warning in the response to the original change is no longer available to later readers.
/// Spec: PR-19.
#[test]
fn ineffective_config_key_is_reported_on_every_read() {
    let has_warning = |config: Value| {
        let mut node = leader();
        node.view.cluster.config = Some(config);
        let (_, head, _) = Live::start(node).get("/config");
        head.contains("199 surus \"") && head.contains("loopwait")
    };
    assert!(has_warning(json!({"loopwait": 5})) && !has_warning(json!({"loop_wait": 5})));
}

/// Otherwise a new remote would be contacted on the previous remote's port, where another cluster
/// may be listening.
#[test]
fn put_config_is_validated_without_omitted_keys() {
    let mut node = leader();
    node.view.cluster.config = Some(json!({"standby_cluster": {"host": "a", "port": 5433}}));
    let live = Live::start(node);
    let next = r#"{"standby_cluster": {"host": "b"}}"#;
    assert_eq!(live.send("PUT", "/config", "", next).0, 200);
    assert_eq!(live.received()[0], r#"Vet {"standby_cluster":{"port":null,"host":"b"}}"#);
}

/// PostgreSQL parameter names are case-insensitive, so PostgreSQL would read both spellings.
#[test]
fn patch_replaces_parameter_case_insensitively() {
    let patch = r#"{"ttl": null, "postgresql": {"parameters": {"Work_Mem": "8MB"}}}"#;
    let (code, body) = Live::start(leader()).send("PATCH", "/config", "", patch);
    let merged = r#"{"ttl": 10, "postgresql": {"parameters": {"Work_Mem": "8MB"}}}"#;
    assert_eq!((code, body.as_str()), (200, merged));
}

#[test]
fn changes_are_forwarded_to_node() {
    let live = Live::start(leader());
    let (code, body) = live.send("PATCH", "/config", "", r#"{"loop_wait": 5, "ttl": null}"#);
    let merged =
        r#"{"ttl": 10, "postgresql": {"parameters": {"work_mem": "4MB"}}, "loop_wait": 5}"#;
    assert_eq!((code, body.as_str()), (200, merged));
    let misspelled = r#"{"loopwait": 5}"#;
    let request = format!(
        "PATCH /config HTTP/1.0\r\nContent-Length: {}\r\n\r\n{misspelled}",
        misspelled.len()
    );
    let (code, head, _) = live.raw(&request);
    assert!(code == 200 && head.contains("199 surus \"") && head.contains("loopwait"), "{head}");
    let (code, body) = live.send("POST", "/restart", "", r#"{"timeout": "1min"}"#);
    assert_eq!((code, body.as_str()), (200, "restarted successfully"));
    let (code, body) = live.send("POST", "/restart", "", r#"{"role": "replica"}"#);
    assert_eq!((code, body.as_str()), (503, "restart conditions are not satisfied"));
    let later = r#"{"schedule": "2230-01-01T00:00Z"}"#;
    assert_eq!(live.send("POST", "/restart", "", later), (202, "Restart scheduled".into()));
    let is_shown = || live.get("/patroni").2.contains("scheduled_restart");
    assert!(is_shown(), "a client may query the schedule immediately");
    let second = (409, "Another restart is already scheduled".to_owned());
    assert_eq!(live.send("POST", "/restart", "", later), second);
    assert_eq!(live.send("DELETE", "/restart", "", ""), (200, "scheduled restart deleted".into()));
    assert!(!is_shown());
    let not_found = (404, "no restarts are scheduled".to_owned());
    assert_eq!(live.send("DELETE", "/restart", "", ""), not_found);
    let reload_message = "reload scheduled\npostgresql.listen needs a restart";
    assert_eq!(
        live.send("POST", "/reload", "", ""),
        (202, reload_message.into()),
        "the response lists settings that did not take effect"
    );
    let requests = live.received();
    assert!(requests[0].starts_with("PatchConfig"), "{requests:?}");
    assert_eq!(requests[2], "Restart Some(60000)");
}

#[test]
fn switchover_request_waits_for_completion() {
    let live = Live::start(leader());
    let body = r#"{"leader": "pg0", "candidate": "pg1"}"#;
    let wanted = (200, "Successfully switched over to \"pg1\"".to_owned());
    assert_eq!(live.send("POST", "/switchover", "", body), wanted);
    let live = Live::start(leader());
    let body = r#"{"leader": "pg0", "scheduled_at": "2230-01-01T00:00Z"}"#;
    assert_eq!(live.send("POST", "/switchover", "", body), (202, "Switchover scheduled".into()));
    let none = (404, "no switchover is scheduled".to_owned());
    assert_eq!(live.send("DELETE", "/switchover", "", ""), none);
}

/// Spec: SD-5.
#[test]
fn only_scheduled_switchover_can_be_canceled() {
    let answer = |at: Option<&str>| {
        let mut node = leader();
        let scheduled_at = at.map(str::to_owned);
        node.view.cluster.failover = Some(FailoverRequest { scheduled_at, ..Default::default() });
        let live = Live::start(node);
        (live.send("DELETE", "/switchover", "", ""), live.received())
    };
    let (response, requests) = answer(Some("2230-01-01T00:00Z"));
    assert_eq!(response, (200, "scheduled switchover deleted".into()));
    assert!(
        requests[0].contains("expected: Some("),
        "another request may have replaced the scheduled one: {requests:?}"
    );
    assert_eq!(answer(None).0, (404, "no switchover is scheduled".into()));
}

#[test]
fn changes_require_authentication_and_reads_do_not() {
    let mut node = leader().with_password();
    let problem = "get.sh ended with exit code 3: key geheim".to_owned();
    let last_lines = vec!["key geheim".to_owned()];
    let build = BuildProgress { problem, last_lines, ..BuildProgress::default() };
    node.facts().build = Some(build.into());
    let live = Live::start(node);
    assert_eq!(live.get("/config").0, 200);
    for path in ["/cluster", "/patroni", "/replica-build", "/dump"] {
        let body = live.get(path).2;
        assert!(body.contains("exit code 3") && !body.contains("geheim"), "{path}: {body}");
    }
    for path in ["/why/cluster", "/why/replica-build"] {
        assert_eq!(live.get(path).0, 403, "{path}");
        let (_, body) = live.send("GET", path, LOGIN, "");
        assert!(body.contains("exit code 3: key geheim"), "{path}: {body}");
    }
    assert_eq!(live.get("/why/unlogged").0, 401, "the names of tables need a login");
    let (code, head, body) = live.raw("POST /reload HTTP/1.0\r\nContent-Length: 0\r\n\r\n");
    assert_eq!((code, body.as_str()), (401, "no auth header received"));
    assert!(head.to_lowercase().contains("www-authenticate: basic realm=\"patroni\""), "{head}");
    let wrong = live.send("POST", "/reload", "Authorization: Basic eDp5\r\n", "");
    assert_eq!(wrong, (401, "not authenticated".into()));
    assert_eq!(live.send("POST", "/reload", LOGIN, "").0, 202);
}
