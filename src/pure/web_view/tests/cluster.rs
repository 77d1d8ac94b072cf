//! Tests what the page says about a cluster of three servers, which n2 has dumped.
use serde_json::{Value, json};

use super::{data, states};
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::previous::Previous;
use crate::cluster::state::{Decision, Initialize, Lease, Member, Purpose, Sync};
use crate::config::dynamic::safe_defaults::SafeDefaults;
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;
use crate::view::{PeerView, ReceivedFacts, View};

const NOW: u64 = 100_000;
const END: Lsn = Lsn(100 << 20);

fn at(second: u64) -> String {
    format!("2026-01-01T00:00:{second:02}Z")
}

fn grant(epoch: u64, winner: &str, second: u64) -> Decision {
    let (winner, reason) = (Some(winner.into()), String::new());
    Decision { epoch, winner, reason, verdicts: Vec::new(), at: at(second) }
}

/// Returns the view of a healthy cluster whose primary is n1.
fn healthy() -> View {
    let mut view = View::default();
    for id in 1..=3 {
        let sql = SqlFacts {
            in_recovery: id != 1,
            timeline: 1,
            flush_lsn: END,
            receive_lsn: END,
            replay_lsn: END,
            replication_state: (id != 1).then(|| "streaming".into()),
            system_identifier: "7".into(),
            ..SqlFacts::default()
        };
        let (name, state, sql) = (format!("n{id}"), PgState::Running, Some(sql));
        view.cluster.members.insert(id, Member { name: name.clone(), ..Member::default() });
        let facts = Facts { raft_id: id, name, has_postgres: true, state, sql, ..Facts::default() };
        view.facts.insert(id, ReceivedFacts { facts: facts.into(), heard_at: NOW });
        view.raft.peers.push(PeerView { id, connected: true, ..PeerView::default() });
    }
    (view.raft.id, view.raft.voters, view.raft.quorum_at) = (2, vec![1, 2, 3], NOW);
    view.cluster.initialize = Initialize::Done { system_identifier: "7".into() };
    (view.cluster.epoch, view.cluster.lease) = (1, Some(Lease::new(1, 1, 5_000, Purpose::Lead)));
    view.cluster.decisions = vec![grant(1, "n1", 0)];
    view
}

fn dump(view: &View) -> Value {
    json!({"node": "n2", "schema": 1, "wall": at(50), "now_ms": NOW, "cluster": view.cluster,
        "raft": view.raft, "lease": view.lease, "facts": view.facts, "machines": []})
}

fn page(view: &View) -> Value {
    data(&dump(view).to_string())
}

#[test]
fn headline_counts_every_replica_and_trusts_only_current_reports() {
    let headline = |change: &dyn Fn(&mut View)| {
        let mut view = healthy();
        change(&mut view);
        let text = page(&view)["summary"].as_str().expect("a text").to_owned();
        text.split("; waiting").next().expect("a clause").to_owned()
    };
    assert_eq!(headline(&|_| ()), "n1 is writable; replicas streaming: 2 of 2");
    let stop = |view: &mut View| {
        view.facts.remove(&3);
        view.cluster.members.get_mut(&3).expect("n3").left = true;
    };
    assert_eq!(headline(&stop), "n1 is writable; replicas streaming: 1 of 2");
    assert_eq!(headline(&|view| view.raft.peers[2].connected = false), headline(&stop));
    let without_primary = "no member is known to be writable; replicas streaming: 2 of 2";
    assert_eq!(headline(&|view| view.raft.peers[0].connected = false), without_primary);
    assert_eq!(headline(&|view| view.cluster.lease = None), without_primary);
    let hang = |view: &mut View| view.facts.get_mut(&1).expect("n1").facts.disk_hangs = true;
    assert_eq!(headline(&hang), without_primary);
}

#[test]
fn replay_lag_is_separate_from_receive_lag() {
    let mut view = healthy();
    let sql = view.facts.get_mut(&3).and_then(|it| it.facts.sql.as_mut()).expect("n3");
    sql.replay_lsn = Lsn(END.0 - 37_000_000);
    let member = &page(&view)["members"][2];
    assert_eq!([&member["lag_bytes"], &member["replay_lag_bytes"]], [0, 37_000_000]);
}

#[test]
fn dump_shows_the_quorum_standbys_of_the_default_mode() {
    let mut view = healthy();
    view.cluster.safe_defaults = Some(SafeDefaults::FIRST);
    let (leader, sync_standby) = ("n1".into(), ["n3".into()].into());
    view.cluster.sync = Some(Sync { leader, sync_standby, ..Sync::default() });
    assert_eq!(page(&view)["members"][2]["sync"], "quorum");
}

fn machine(flow: &str, state: &str, second: u64) -> Value {
    json!({"flow": flow, "state": state, "transitions": [{"to": state, "at_wall": at(second)}]})
}

#[test]
fn standby_flow_is_hidden_while_the_server_does_not_replicate() {
    for (state, shown) in
        [("following", "following replicating"), ("building", "building"), ("leading", "leading")]
    {
        let mut dump = dump(&healthy());
        dump["machines"] = json!([machine("standby", "replicating", 1), machine("node", state, 2)]);
        let data = data(&dump.to_string());
        assert_eq!(states(&data["members"][1]["flows"]), shown);
        assert_eq!(states(&data["history"][1]["flows"]), shown);
    }
}

#[test]
fn killed_primary_is_absent_from_its_last_heartbeat_and_its_journal_is_outdated() {
    let mut view = healthy();
    let old = Previous {
        name: "n1".into(),
        cause: Cause::Unreachable,
        ttl_ms: 5000,
        ..Previous::default()
    };
    view.cluster
        .decisions
        .push(Decision { verdicts: vec![old.to_verdict()], ..grant(2, "n2", 30) });
    let (mut n1, mut n2) = (dump(&healthy()), dump(&view));
    (n1["node"], n1["verdict"]) = ("n1".into(), json!({"running": false}));
    n1["machines"] = json!([machine("node", "recovering", 10)]);
    n2["machines"] =
        json!([machine("standby", "replicating", 24), machine("node", "deciding", 26)]);
    let data = data(&json!({"dumps": [n1, n2]}).to_string());
    let absent = [1, 2].map(|step| data["history"][step]["absent"].clone());
    assert_eq!(absent, [json!([]), json!(["n1"])]);
    let ages = [0, 1].map(|member| data["members"][member]["flows_age_ms"].clone());
    assert_eq!(ages, [json!(40_000), Value::Null]);
}
