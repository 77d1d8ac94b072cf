use serde_json::{Value, json};

use super::publish::hide_private;
use super::recent::{LogLine, Logs, Severity, add_journal, add_logs};
use super::text::text;
use super::timeline::{DECISION, Entry, LOSS, Timeline};
use crate::cluster::failover::data_loss::{Found, Loss};
use crate::cluster::state::events::{Event, Operator};
use crate::cluster::state::{ClusterState, Decision, Member};
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

fn at(second: usize) -> String {
    let (hour, minute) = (second / 3600, second / 60 % 60);
    format!("2026-01-01T{hour:02}:{minute:02}:{:02}.000000+00:00", second % 60)
}

fn line(second: usize, text: &str) -> LogLine {
    LogLine { at: at(second), level: "INFO".into(), text: text.into(), repeated: None }
}

fn record(seq: usize, knowledge: Value) -> Value {
    json!({"seq": seq, "from": "a", "to": "b", "cause": "why", "knowledge": knowledge,
        "at_wall": at(seq)})
}

#[test]
fn configuration_has_top_level_keys_of_schema_and_no_password() {
    let text = "scope: s\nname: n\nrestapi: {listen: '127.0.0.1:1'}\n\
        raft: {data_dir: /r, self_addr: '127.0.0.1:2', dynamic_address: true}\n\
        postgresql: {listen: '127.0.0.1:3', data_dir: /d, cutover_task_timeout: 9, \
        callbacks: {on_cutover: 'd password=zebra'}, authentication: {replication: {username: r}}}\n\
        restore: {method: a, args: b, check: c}\n";
    let config = crate::config::load("f".as_ref(), text, &Default::default());
    let shown = super::configuration(&config.expect("the file is valid"));
    let expected = json!({"restore_method": "a", "restore_args": "b", "restore_check": "c",
        "on_cutover": "d password=<secret>", "cutover_task_timeout_s": 9,
        "requires_all_partners": true, "has_dynamic_address": true});
    for (key, value) in expected.as_object().expect("an object") {
        assert_eq!(&shown[key], value, "{key}");
    }
    assert!(!shown.to_string().contains("zebra"), "{shown}");
}

/// Returns a dump with one decision, one suspension and one request.
fn dump(node: &str, request: &str) -> Value {
    let event = |second, what: &str, by: &str, id: &str| {
        let operator = Operator { by: by.into(), request: id.into(), ..Operator::default() };
        Event { at: at(second), what: what.into(), operator: Some(operator) }
    };
    let mut cluster = ClusterState::default();
    let (winner, reason) = (Some("n1".into()), "creates the cluster".into());
    cluster.decisions.push(Decision { epoch: 1, winner, reason, verdicts: vec![], at: at(2) });
    cluster.events.push(event(3, "the guard of n1 suspended PostgreSQL", "Surus", "").into());
    cluster.events.push(event(5, request, "joe", "7a").into());
    json!({"node": node, "wall": at(9), "now_ms": 9000, "cluster": cluster, "machines": []})
}

#[test]
fn timeline_has_each_fact_once_and_in_order() {
    let [mut n1, mut n2] = ["n1", "n2"].map(|node| dump(node, "POST /reload"));
    add_journal(&mut n1, [("node".into(), vec![record(1, Value::Null)])].into());
    let shared = [line(2, "n1 creates the cluster"), line(6, "the quorum is back")];
    let own =
        [line(4, "the guard suspended PostgreSQL"), line(5, "POST /reload: 202 (request 7a)")];
    add_logs(&mut n1, Logs { surus: [&own[..], &shared[..]].concat(), ..Logs::default() });
    let postgresql = [4, 7, 8].map(|second| line(second, "redo done")).to_vec();
    add_logs(
        &mut n2,
        Logs { surus: shared.to_vec(), postgresql, gaps: vec!["a gap".into()], ..Logs::default() },
    );
    let mut timeline = Timeline::default();
    for file in [&json!({"dumps": [n2, n1]}), &n1] {
        timeline.add(file).expect("the file is valid");
    }
    let entries = timeline.entries();
    let shown = entries.iter().map(|it| format!("{} {}", it.members.join(","), it.source));
    let expected =
        ["n1 node", " arbiter decision", " event", "n2 postgresql", " request", "n1,n2 surus"];
    assert_eq!(Vec::from_iter(shown), [&expected[..], &["n2 postgresql"][..]].concat());
    assert_eq!(entries[6].details, [format!("and 1 more until {}", at(8))]);
    let gaps = timeline.gaps();
    assert!(
        gaps.len() == 2 && gaps[0] == "n2: a gap" && gaps[1].contains("on each host"),
        "{gaps:?}"
    );
    let printed = text(&json!({"dumps": [n1, n2]}));
    assert!(entries.iter().all(|it| printed.matches(&it.to_string()).count() == 1), "{printed}");
}

#[test]
fn huge_journal_and_logs_are_bounded() {
    let mut dump = dump("n1", "POST /reload");
    let records = (0..200).map(|seq| record(seq, "x".repeat(50_000).into()));
    add_journal(&mut dump, [("node".into(), records.collect())].into());
    let surus = (0..3000).map(|second| line(second, &second.to_string())).collect();
    let retries = (1..3000).map(|second| line(second, ["refused", "waiting"][second % 2]));
    let postgresql = [line(0, "the cause")].into_iter().chain(retries).collect();
    add_logs(&mut dump, Logs { surus, postgresql, ..Logs::default() });
    assert!(dump.to_string().len() < 3 << 20);
    let rows = &dump["machines"][0]["transitions"];
    assert!(rows[0]["to"] == "b" && rows[0]["record"]["knowledge"].is_null());
    assert!(rows[199]["record"]["knowledge"].is_string());
    assert_eq!(dump["logs"]["surus"][999]["text"], "2999");
    assert_eq!(dump["logs"]["postgresql"][0]["text"], "the cause");
}

#[test]
fn published_dump_has_no_copy_of_a_private_value() {
    let command = "fetch -k marzipan --id=Hn4wZc8pYd --node db-07x";
    let change = json!({"postgresql": {"parameters": {"archive_command": "put butterfly"}}});
    let mut dump = dump("n1", &format!("PATCH /config {change}"));
    dump["config"] = json!({"name": "db-07x",
        "postgresql": {"create_replica_methods": [{"name": command, "command": command}]}});
    let failure = "fetch ended with exit code 1: marzipan and Vq7mLr2xTk have expired on db-07x";
    let knowledge = json!({"method": command, "problem": failure, "tail": ["Vq7mLr2xTk"],
        "remark": "Hn4wZc8pYd is invalid",
        "config": {"postgresql": {"parameters": {"app.pin": "butterfly"}}}});
    add_journal(&mut dump, [("node".into(), vec![record(1, knowledge)])].into());
    let surus = vec![line(1, "callback on_start succeeded: marzipan"), line(2, "saw Vq7mLr2xTk")];
    add_logs(&mut dump, Logs { surus, ..Logs::default() });
    hide_private(&mut dump);
    let published = dump.to_string();
    for secret in ["marzipan", "Hn4wZc8pYd", "Vq7mLr2xTk", "butterfly"] {
        assert!(!published.contains(secret), "{secret}: {published}");
    }
    assert!(published.contains("code 1: <secret> and <secret> have expired on db-07x"));
    hide_private(&mut dump);
    assert_eq!(dump.to_string(), published, "the daemon and the command both hide");
}

#[test]
fn text_starts_with_each_distinct_problem() {
    let logged =
        |level: &str, second, text: &str| LogLine { level: level.into(), ..line(second, text) };
    let mut surus =
        vec![line(1, "started"), logged("WARNING", 4, "the guard suspended PostgreSQL")];
    surus.extend((10..23).map(|it| logged("ERROR", it, &format!("attempt {it} failed: no key"))));
    let printed = |surus: Vec<LogLine>| {
        let mut dump = dump("n1", "POST /reload");
        add_logs(&mut dump, Logs { surus, ..Logs::default() });
        text(&dump).split_once("\n\n").expect("a paragraph").0.to_owned()
    };
    let event = format!("{} event: the guard of n1 suspended PostgreSQL", at(3));
    let error = format!("{} n1 surus: ERROR: attempt 10 failed: no key (first of 13)", at(10));
    assert_eq!(printed(surus.clone()), format!("Errors and warnings\n  {event}\n  {error}"));
    let later = logged("ERROR", 9000, "attempt 1 failed: no key");
    assert!(printed([surus.clone(), vec![later]].concat()).ends_with("attempt 1 failed: no key"));
    surus.extend((30..60).map(|it| logged("WARNING", it, &format!("n{it} is slow"))));
    let long = printed(surus);
    assert!(long.contains(&error) && long.ends_with("has 21 more."), "{long}");
}

#[test]
fn damaged_logs_are_reported() {
    let mut dump = dump("n1", "POST /reload");
    dump["logs"] = json!({"surus": [{"text": null}]});
    assert!(text(&dump).contains("incomplete: n1: could not read the logs: invalid type"));
}

#[test]
fn each_failover_and_loss_is_listed() {
    let entry = |second, source: &str, text: &str| Entry {
        at: at(second),
        source: source.into(),
        text: text.into(),
        severity: Some(Severity::Warning),
        ..Entry::default()
    };
    let entries = [
        entry(1, DECISION, "failover from n1 to n2"),
        entry(2, LOSS, "the new leader lacks 3 commits"),
        entry(3, DECISION, "failover from n2 to n1"),
        entry(4, LOSS, "the new leader lacks 9 commits"),
    ];
    let later = (10..40).map(|it| entry(it, "surus", &format!("n{it} is slow")));
    let listed = super::problems::text(&Vec::from_iter(entries.iter().cloned().chain(later)));
    assert!(entries.iter().all(|it| listed.contains(&format!("{it}\n"))), "{listed}");
}

#[test]
fn lost_commits_are_an_error_and_verdicts_have_no_empty_inputs() {
    let mut dump = dump("n1", "POST /reload");
    dump["cluster"]["decisions"][0]["verdicts"] =
        json!([{"member": "n2", "outcome": "refused", "rule": "is slow", "inputs": ""}]);
    let (left, found) =
        (Switch { timeline: 1, at: Lsn(8) }, Found { member: "n2".into(), commits: 3 });
    let lost = Loss { at: at(8), left, bytes: 312, found: Some(found) };
    let found = Some(Found { member: "n1".into(), commits: 0 });
    dump["cluster"]["losses"] = json!([lost.clone(), Loss { at: at(9), found, ..lost }]);
    let refused = line(10, "could not connect to the primary server: Connection refused");
    let postgresql = vec![LogLine { level: "FATAL".into(), ..refused }];
    add_logs(&mut dump, Logs { postgresql, ..Logs::default() });
    let mut timeline = Timeline::default();
    timeline.add(&dump).expect("the dump is valid");
    let entries = timeline.entries();
    assert_eq!(entries[0].details, ["n2: refused, is slow"]);
    let severities = Vec::from_iter(entries[3..].iter().map(|it| it.severity));
    assert_eq!(severities, [Some(Severity::Error), None, Some(Severity::Warning)]);
    let summary = super::summary::text(&dump, &entries);
    assert!(summary.contains("lacks 3 of n2's commits"), "{summary}");
}

#[test]
fn summary_of_all_members_fits_one_screen() {
    let mut dump = dump("n1", "POST /reload");
    for id in 1..=30 {
        let member = Member { name: format!("n{id}"), witness: true, ..Member::default() };
        dump["cluster"]["members"][id.to_string()] = json!(member);
    }
    dump["verdict"] = json!({"sentence": "no member is known to be writable"});
    let error = LogLine { level: "ERROR".into(), ..line(7, &"long\n".repeat(99)) };
    add_logs(&mut dump, Logs { surus: vec![error], ..Logs::default() });
    let printed = text(&json!({"dumps": [dump]}));
    let summary = printed.split_once("\n\n").expect("a paragraph").0;
    for words in [
        "According to n1: no member is known to be writable\n",
        "n10: no dump\n",
        "Other members: 23\n",
        "Last decision, at 2026-01-01 00:00:02 UTC:\n    n1 leads (epoch 1)",
        "Last error, at 2026-01-01 00:00:07 UTC on n1:\n    ERROR: long long",
        "4 (errors: 1, warnings: 0)",
    ] {
        assert!(summary.contains(words), "{words}: {summary}");
    }
    let rows: usize = summary.lines().map(|line| line.chars().count().div_ceil(80)).sum();
    assert!(summary.starts_with("Summary of ") && rows <= 24, "{summary}");
}
