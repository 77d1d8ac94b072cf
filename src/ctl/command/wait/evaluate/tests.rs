//! Tests the conditions of `wait`.
use serde_json::{Value, json};

use super::*;
use crate::ctl::testing::typed;

/// A [`super::Observation`] whose bodies are still JSON.
#[derive(Default)]
struct Observation {
    cluster: Value,
    dynamic: Dynamic,
    statuses: BTreeMap<String, Result<Status, String>>,
}

struct Status {
    leads: bool,
    body: Value,
}

/// Returns a healthy cluster with the primary `a` and the replicas `b` and `c`.
fn healthy() -> Observation {
    let row = |name: &str| json!({"name": name, "role": "replica", "lag": 0});
    let voter = json!({"vote": true});
    let cluster = json!({"members": [{"name": "a", "role": "leader"}, row("b"), row("c")],
        "surus": {"quorum": true, "initialize": "7", "members": {"a": voter, "b": voter, "c": voter},
            "votes": {"voters": 3, "majority": 2, "dead": []}}});
    let senders = ["b", "c"].map(|name| json!({"application_name": name, "state": "streaming"}));
    let primary = json!({"state": "running", "timeline": 2, "replication": senders});
    let replica = json!({"state": "running", "timeline": 2, "replication_state": "streaming"});
    let statuses = [("a", &primary), ("b", &replica), ("c", &replica)].map(|(name, body)| {
        (name.to_owned(), Ok(Status { leads: name == "a", body: body.clone() }))
    });
    Observation { cluster, statuses: statuses.into(), ..Observation::default() }
}

fn status<'a>(seen: &'a mut Observation, name: &str) -> &'a mut Status {
    seen.statuses.get_mut(name).and_then(|status| status.as_mut().ok()).expect("a status")
}

fn strict(seen: &mut Observation) {
    let config = json!({"synchronous_mode": true, "synchronous_mode_strict": true});
    seen.dynamic = Dynamic::from_value(Some(&config));
}

/// Removes `c` from the listing, as a clean stop does after `ttl`.
fn unlist_c(seen: &mut Observation) {
    seen.cluster["members"].as_array_mut().expect("a list").pop();
    seen.statuses.remove("c");
}

fn make_c_witness(seen: &mut Observation) {
    unlist_c(seen);
    seen.cluster["surus"]["members"]["c"]["witness"] = true.into();
}

/// Returns the obstacles of the condition after `change` is applied to the healthy cluster.
fn missing(condition: &str, change: impl FnOnce(&mut Observation)) -> String {
    let mut seen = healthy();
    change(&mut seen);
    let status = |Status { leads, body }| super::Status { leads, body: typed(&body) };
    let statuses = seen.statuses.into_iter().map(|(name, it)| (name, it.map(status))).collect();
    let seen =
        super::Observation { cluster: typed(&seen.cluster), dynamic: seen.dynamic, statuses };
    obstacles(&condition.parse().expect("a condition"), &seen).join(" | ")
}

const ALL: [&str; 5] = ["leader", "leader=a", "streaming=2", "no-pending-restart", "may-stop=b"];

#[test]
fn healthy_cluster_meets_all_conditions_but_only_with_quorum() {
    for condition in ALL {
        assert_eq!(missing(condition, |_| ()), "", "{condition}");
        let stale = missing(condition, |seen| seen.cluster["surus"]["quorum"] = false.into());
        assert_eq!(stale, "no member that responds has a quorum");
        let new = missing(condition, |seen| seen.cluster["surus"]["initialize"] = "".into());
        assert_eq!(new, "the cluster is not initialized yet");
    }
}

/// `/cluster` still lists a primary that has just been killed as running.
#[test]
fn leader_that_does_not_respond_meets_no_condition() {
    for condition in ALL {
        let text =
            missing(condition, |seen| drop(seen.statuses.insert("a".into(), Err("x".into()))));
        assert_eq!(text, "could not check a: x", "{condition}");
    }
}

#[test]
fn leader_must_accept_writes() {
    assert_eq!(missing("leader=b", |_| ()), "the leader is a, not b");
    assert_eq!(missing("leader=z", |_| ()), "z is not a member of the cluster");
    let promoting = missing("leader", |seen| status(seen, "a").leads = false);
    assert_eq!(promoting, "a is not serving as the leader yet");
    let none = missing("leader", |seen| seen.cluster["members"][0]["role"] = "replica".into());
    assert_eq!(none, "there is no leader");
    let step = json!({"phase": "a stops PostgreSQL"});
    let changing = missing("leader", |seen| seen.cluster["surus"]["switchover"] = step);
    assert_eq!(changing, "a leader change is in progress: a stops PostgreSQL");
    let standby =
        |seen: &mut Observation| seen.cluster["members"][0]["role"] = "standby_leader".into();
    assert_eq!(missing("leader=a", standby), "");
}

#[test]
fn missing_synchronous_standby_blocks_leader_only_in_strict_mode() {
    let alone = |seen: &mut Observation| seen.cluster["surus"]["no_synchronous"] = "text".into();
    assert_eq!(missing("leader", alone), "");
    let blocked = missing("leader", |seen| {
        alone(seen);
        strict(seen);
    });
    assert_eq!(blocked, "commits are blocked until there is a synchronous standby");
}

#[test]
fn streaming_counts_replicas_on_timeline_of_leader() {
    assert_eq!(missing("streaming=3", |_| ()), "replicas streaming: 2 of 2");
    assert_eq!(missing("streaming=1", unlist_c), "");
    assert_eq!(missing("streaming=2", unlist_c), "replicas streaming: 1 of 2 | c is down");
    let old = missing("streaming=2", |seen| status(seen, "b").body["timeline"] = 1.into());
    assert!(old.ends_with("b is not on the leader's timeline yet"), "{old}");
}

#[test]
fn pending_restart_is_checked_on_every_server() {
    let pending = missing("no-pending-restart", |seen| {
        status(seen, "b").body["pending_restart"] = true.into();
        status(seen, "b").body["pending_restart_reason"] = json!({"max_connections": {}});
    });
    assert_eq!(pending, "b needs a restart for max_connections");
    assert_eq!(missing("no-pending-restart", unlist_c), "c is down");
    assert_eq!(missing("no-pending-restart", make_c_witness), "");
}

#[test]
fn may_stop_needs_other_servers_to_be_healthy() {
    type Change = fn(&mut Observation);
    let cases: [(Change, &str); 7] = [
        (unlist_c, "c is down"),
        (|seen| status(seen, "c").body["state"] = "starting".into(), "state \"starting\""),
        (|seen| status(seen, "c").body["replication_state"] = Value::Null, "c is not streaming"),
        (|seen| seen.cluster["members"][2]["lag"] = (2 << 20).into(), "c is 2.0 MB behind"),
        (|seen| seen.cluster["members"][2]["lag"] = "unknown".into(), "lag of c is unknown"),
        (|seen| seen.cluster["surus"]["members"]["c"]["build"] = json!({}), "c is being built"),
        (|seen| seen.cluster["pause"] = true.into(), "the cluster is paused"),
    ];
    for (change, wanted) in cases {
        let text = missing("may-stop=b", change);
        assert!(text.contains(wanted), "{wanted}: {text}");
    }
    assert_eq!(missing("may-stop=c", unlist_c), "", "a member that is down may be stopped");
    let archive = json!({"state": "running", "tags": {"nostream": true}});
    assert_eq!(missing("may-stop=b", |seen| status(seen, "c").body = archive), "");
    let delayed = json!({"state": "running", "surus": {"apply_delay_ms": 3_600_000}});
    assert_eq!(missing("may-stop=b", |seen| status(seen, "c").body = delayed.clone()), "");
    let text = missing("streaming=2", |seen| status(seen, "c").body = delayed);
    assert!(text.contains("c is not streaming until its recovery_min_apply_delay"), "{text}");
}

#[test]
fn may_stop_refuses_leader_and_unknown_member() {
    assert!(missing("may-stop=a", |_| ()).ends_with("first, with `surus ctl switchover`"));
    assert_eq!(missing("may-stop=z", |_| ()), "z is not a member of the cluster");
}

#[test]
fn may_stop_needs_majority_without_member() {
    assert_eq!(missing("may-stop=b", make_c_witness), "");
    assert_eq!(missing("may-stop=c", make_c_witness), "");
    let dead_witness = missing("may-stop=b", |seen| {
        make_c_witness(seen);
        seen.cluster["surus"]["votes"]["dead"] = json!(["c"]);
    });
    let wanted = "without b, only 1 of 3 voters would be running, which is not a majority; start c";
    assert_eq!(dead_witness, wanted);
    let learner = |seen: &mut Observation| {
        seen.cluster["surus"]["members"]["c"]["vote"] = false.into();
        seen.cluster["surus"]["votes"]["voters"] = 2.into();
    };
    assert!(missing("may-stop=b", learner).contains("only 1 of 2 voters"));
    assert_eq!(missing("may-stop=c", learner), "");
}

#[test]
fn may_stop_keeps_standby_for_strict_mode() {
    assert_eq!(missing("may-stop=b", strict), "");
    let changes: [fn(&mut Observation); 3] = [
        make_c_witness,
        |seen| status(seen, "c").body["tags"] = json!({"nosync": true}),
        |seen| status(seen, "a").body["replication"][1] = json!({}),
    ];
    for change in changes {
        let text = missing("may-stop=b", |seen| {
            strict(seen);
            change(seen);
        });
        assert!(text.starts_with("without b, synchronous_mode_strict would block"), "{text}");
    }
}
