use std::sync::Arc;

use serde_json::{Value, json};

use super::*;
use crate::config::parse::diagnostics::Report;
use crate::config::parse::tree::Node;
use crate::config::section::log;

fn listening(text: &str) -> (String, u16, usize) {
    let report = Report::default();
    let node = Node::from_value(&json!({ "listen": text }), &Arc::from("f"));
    let (addresses, port) = listen(&Section::top(&node, &report), "listen");
    (addresses, port, report.finish().0.len())
}

#[test]
fn postgresql_can_listen_on_several_addresses() {
    let cases = [
        ("*:5433", "*", 5433),
        // The same shorthand as for the REST API and Raft.
        (":5433", "*", 5433),
        ("10.0.0.1, 127.0.0.1:5433", "10.0.0.1,127.0.0.1", 5433),
        ("10.0.0.1,[::1]:5433", "10.0.0.1,::1", 5433),
        ("[::1],10.0.0.1:5433", "::1,10.0.0.1", 5433),
        ("[::1]:5433", "::1", 5433),
        ("10.0.0.1", "10.0.0.1", 5432),
        // The last group of an IPv6 address is not mistaken for a port.
        ("127.0.0.1,::1", "127.0.0.1,::1", 5432),
        ("0.0.0.0,::", "0.0.0.0,::", 5432),
        ("fd00::1:5433,10.0.0.1", "fd00::1:5433,10.0.0.1", 5432),
        ("10.0.0.1:5433,10.0.0.2:5433,", "10.0.0.1,10.0.0.2", 5433),
    ];
    for (text, addresses, port) in cases {
        assert_eq!(listening(text), (addresses.into(), port, 0), "{text}");
    }
    for wrong in ["a:b", "", "a b,10.0.0.1", "10.0.0.1:5432,10.0.0.2:5433"] {
        assert_eq!(listening(wrong).2, 1, "{wrong}");
    }
}

/// Templates write every key and leave the unset ones empty.
/// Spec: CK-6.
#[test]
fn empty_values_yield_defaults() {
    let read = |value: Value| {
        let report = Report::default();
        let node = Node::from_value(&value, &Arc::from("f"));
        let section = Section::top(&node, &report);
        let addresses = (section.address("connect_address", 1), section.filled_path("pgpass"));
        let others = (section.flag("insecure"), section.lines("pg_hba"), section.map("parameters"));
        let read = (log::read(&section), watchdog(&section), addresses, others);
        (format!("{read:?}"), report.finish().0.len())
    };
    let texts = "type level dir dateformat device connect_address pgpass";
    let others = "mode file_size file_num safety_margin insecure pg_hba parameters";
    let keys = texts.split(' ').chain(others.split(' '));
    let empty: serde_json::Map<String, Value> =
        keys.map(|key| (key.to_owned(), json!(""))).collect();
    assert_eq!(read(Value::Object(empty)), read(json!({})));
    assert_eq!(read(json!({})).1, 0);
}

/// Empty credentials for the REST API itself remain an error, because it would be open to all.
#[test]
fn empty_credentials_are_treated_as_absent() {
    let read = |rest: &str| {
        let none = "{username: '', password: ''}";
        let text = format!(
            "scope: s\nname: n\nrestapi: {{listen: 'h:1', authentication: {rest}}}\n\
             ctl: {{authentication: {none}}}\nraft: {{data_dir: /d, self_addr: 'h:2'}}\n\
             postgresql: {{listen: 'h:3', data_dir: /p, authentication: {{superuser: {{username: a}}, \
             replication: {{username: b}}, rewind: {none}}}}}\n"
        );
        crate::config::load("f".as_ref(), &text, &Default::default())
    };
    let config = read("{username: u, password: p}").expect("the file is valid");
    assert_eq!(config.ctl.authentication, config.restapi.authentication);
    assert_eq!(config.postgresql.expect("the section").rewind, None);
    assert_eq!(read("{username: '', password: ''}").expect_err("two errors").len(), 2);
}

#[test]
fn watchdog_mode_aliases_are_parsed() {
    let mode = |value: serde_json::Value| {
        let report = Report::default();
        let node = Node::from_value(&json!({ "mode": value }), &Arc::from("f"));
        let mode = watchdog(&Section::top(&node, &report)).mode;
        (mode, report.finish().0.len())
    };
    assert_eq!(mode(json!(null)), ("automatic".into(), 0));
    assert_eq!(mode(json!(false)), ("off".into(), 0));
    assert_eq!(mode(json!("Require")), ("required".into(), 0));
    assert_eq!(mode(json!("never")), ("off".into(), 1));
}

#[test]
fn loopback_address_with_remote_partners_causes_warning() {
    let warned = |host: &str, partner: &str| {
        let report = Report::default();
        let node = Node::from_value(&json!({}), &Arc::from("f"));
        let partner = HostPort { host: partner.into(), port: 1 };
        let raft = Raft { partner_addrs: vec![partner], ..Raft::default() };
        check_loopback(&Section::top(&node, &report), "connect_address", host, &raft);
        report.finish().1.len()
    };
    assert_eq!(warned("127.0.0.1", "10.0.0.1"), 1);
    assert_eq!(warned("127.0.0.1", "127.0.0.2"), 0);
    assert_eq!(warned("10.0.0.2", "10.0.0.1"), 0);
}
