//! Tests the procedures of two sites in a row, with lists of hosts as in the manual (P11).
use std::fs;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Spec, major_version, wait_until};
use crate::harness::{http, sites};

#[test]
fn handover_succeeds_after_rehearsal_outdated_list_and_outage() {
    let plan = |nodes| {
        let spec = Spec { nodes, ..Spec::steady() };
        Cluster::plan_at(spec, sites::loopback_hosts(nodes), |_| Vec::new())
    };
    let (Some(mut a), Some(mut b)) = (plan(2), plan(1)) else { return };
    sites::connect(&mut a, &mut b);
    (0..2).for_each(|k| a.start(k));
    a.wait_settled(120);
    a.make_table();
    b.start(0);
    replicate(&a, &b, 1);

    rehearse(&a, &b);
    omit_primary_from_list(&a, &b);
    hand_over_during_outage(&a, &mut b);

    let output = run(&b, &sites::demotion(&a));
    run(
        &a,
        &format!("promote-cluster --force --token {}", sites::token(&output).expect("a token")),
    );
    replicate(&a, &b, 7);
    assert_eq!(b.stored(0), (1..=7).collect());
    assert!(!b.nodes[0].dir.join("data.diverged").exists(), "site B was copied again");

    hand_over_to_diverged_site(&a, &b);
    assert_eq!(b.stored(0), (1..=9).collect());
    let is_copied = b.nodes[0].log_count("cannot read from a demoted site") > 0;
    assert_eq!(is_copied, major_version() == Some(13));
}

/// Site B has a commit that site A loses in a failover, and reaches site A only after its demotion.
fn hand_over_to_diverged_site(a: &Cluster, b: &Cluster) {
    let old = a.wait_settled(60);
    let patch = json!({"primary_start_timeout": 0}).to_string();
    assert_eq!(http::patch(&a.nodes[old].rest(), "/config", &patch).map(|it| it.0), Some(200));
    let sender = "SELECT pid FROM pg_stat_replication WHERE application_name NOT LIKE '%/%'";
    let sender = a.nodes[old].sql(sender).and_then(|pid| Pid::from_raw(pid.parse().ok()?));
    let sender = sender.expect("the replica streams");
    kill_process(sender, Signal::STOP).expect("the walsender exists");
    replicate(a, b, 101);
    follow(b, json!({"port": 1}));
    wait_until("the end of the stream", 60, || {
        let upstream = b.nodes[0].sql("SHOW primary_conninfo").unwrap_or_default();
        upstream.split(' ').any(|it| it == "port=1")
    });
    let postmaster = a.nodes[old].postmaster().and_then(Pid::from_raw).expect("a postmaster");
    for pid in [postmaster, sender] {
        kill_process(pid, Signal::KILL).expect("the process exists");
    }
    wait_until("the failover", 60, || a.settled() == Some(1 - old));
    insert(a, 8);
    follow(a, sites::section(b));
    wait_until("the token", 60, || status(a)["handover_token"].is_string());
    follow(b, sites::section(a));
    let token = status(a)["handover_token"].clone();
    let token = token.as_str().expect("a token");
    run(b, &format!("promote-cluster --force --timeout 120 --token {token}"));
    replicate(b, a, 9);
}

fn rehearse(a: &Cluster, b: &Cluster) {
    wait_until("the standby leader", 60, || {
        http::get(&b.nodes[0].rest(), "/standby-leader").is_some_and(|it| it.0 == 200)
    });
    run(b, "promote-cluster --force --even-if-remote-writes");
    insert(b, 100);
    let segment = b.nodes[0].sql("SELECT pg_walfile_name(pg_current_wal_lsn())").expect("a name");
    let segment = b.nodes[0].data().join("pg_wal").join(segment);
    let contents = fs::read(&segment).expect("the segment exists");
    insert(a, 2);
    run(b, &sites::demotion(a));
    replicate(a, b, 3);
    assert!(!segment.exists(), "the rewind has left {segment:?}");
    // A rewind by an earlier version or by the operator leaves this file.
    fs::write(&segment, contents).expect("written");
    b.chown_to_daemon_user(&segment);
}

/// The primary is idle during the request, so only its replica's connection shows it.
fn omit_primary_from_list(a: &Cluster, b: &Cluster) {
    let (primary, replica) = (a.address(a.leader()), a.address(1 - a.leader()));
    follow(b, json!({"host": format!("{},127.0.0.3", replica.host)}));
    let finding = format!("{}:{} is not in standby_cluster.host", primary.host, primary.postgresql);
    wait_until("the finding", 60, || b.surus(&["doctor", "-c"], 0).1.contains(&finding));
    follow(b, Value::Null);
    wait_until("the refusal", 60, || {
        assert_eq!(b.writable(), None, "both sites accept writes");
        let why = status(b)["promotion_waits_for"].to_string();
        why.contains(&finding) && why.contains("the promotion is held")
    });
    replicate(a, b, 4);
    assert!(run(b, &sites::demotion(a)).contains("promotion is canceled"));
}

fn hand_over_during_outage(a: &Cluster, b: &mut Cluster) {
    let has_slot = |k: usize| {
        let count = format!(
            "SELECT count(*) FROM pg_replication_slots WHERE slot_name = '{}'",
            sites::SLOT
        );
        a.nodes[k].sql(&count).map(|count| count == "1")
    };
    b.nodes[0].stop(60);
    insert(a, 5);
    follow(a, sites::section(b));
    wait_until("the token", 60, || status(a)["handover_token"].is_string());
    wait_until("the slot on both standbys", 60, || [0, 1].map(has_slot) == [Some(true); 2]);
    b.start(0);
    wait_until("the standby leader", 60, || status(b)["accepts_writes"] == false);
    let token = status(a)["handover_token"].clone();
    run(b, &format!("promote-cluster --force --token {}", token.as_str().expect("a token")));
    replicate(b, a, 6);
    wait_until("the removal of the slot", 60, || [0, 1].map(has_slot) == [Some(false); 2]);
}

#[track_caller]
fn run(site: &Cluster, command: &str) -> String {
    let (code, output) = site.ctl(0, &Vec::from_iter(command.split(' ')));
    assert_eq!(code, 0, "{output}");
    output
}

fn follow(site: &Cluster, section: Value) {
    let change = json!({"standby_cluster": section}).to_string();
    let (code, text) = http::patch(&site.nodes[0].rest(), "/config", &change).expect("a response");
    assert_eq!(code, 200, "{text}");
}

fn status(site: &Cluster) -> Value {
    http::get_json(&site.nodes[0].rest(), "/cluster").unwrap_or_default()["surus"]["standby"].take()
}

fn insert(site: &Cluster, id: u64) {
    let statement = format!("INSERT INTO acked VALUES ({id})");
    site.nodes[site.leader()].column(&statement).expect("the site accepts writes");
}

/// Commits a row, and waits until every member of the other site has it.
#[track_caller]
fn replicate(from: &Cluster, to: &Cluster, id: u64) {
    insert(from, id);
    let query = format!("SELECT id FROM acked WHERE id = {id}");
    wait_until(&query, 60, || to.nodes.iter().all(|node| node.sql(&query).is_some()));
}
