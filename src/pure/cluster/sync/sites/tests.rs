//! Tests the synchronous standbys that each value of `synchronous_cross_site` selects.
use serde_json::{Value, json};

use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::state::ClusterState;
use crate::cluster::sync::tests::{LEADER, copy_of, member, with_standbys};
use crate::cluster::sync::{STRICT_PLACEHOLDER, SyncStep, next_step};
use crate::config::Dynamic;
use crate::postgres::guc::sync_standby_names;

/// A streaming standby's name, site (empty for none) and `sync_priority`.
type Standby = (&'static str, &'static str, i64);

const LOCAL: Standby = ("l", "dc2", 3);
const ALL: [Standby; 6] =
    [("x", "", 9), LOCAL, ("m", "dc2", 1), ("q", "dc1", 1), ("r", "dc1", 2), ("s", "dc3", 5)];

fn config(mode: &str, value: &str, count: u32) -> Value {
    json!({"synchronous_mode": mode, "synchronous_cross_site": value,
        "synchronous_node_count": count})
}

/// Runs the steps of a leader in `site` until none is left, and returns its setting.
fn settle(cluster: &mut ClusterState, config: &Value, site: &str, standbys: &[Standby]) -> String {
    let dynamic = Dynamic::from_value(Some(config));
    let known = cluster.sync.iter().flat_map(|sync| sync.sync_standby.clone()).collect();
    let mut setting = sync_standby_names::first_names(1, &known);
    for _ in 0..10 {
        let names = sync_standby_names::read(&setting).unwrap_or_default().1;
        let sender = |(name, ..): &Standby| Walsender {
            application_name: (*name).into(),
            state: "streaming".into(),
            sync_state: if names.iter().any(|it| it == name) { "sync" } else { "async" }.into(),
            ..Walsender::default()
        };
        let sql = SqlFacts {
            synchronous_standby_names: setting.clone(),
            replication: standbys.iter().map(sender).collect(),
            waits_for: names.iter().map(|name| (name.clone(), copy_of(name))).collect(),
            ..SqlFacts::default()
        };
        let facts = |(name, site, priority): &Standby| {
            let tags = (&json!({ "sync_priority": priority })).into();
            let mut facts = Facts { tags, ..member(name, sql.clone()) };
            facts.tags.set_site(Some(site));
            facts
        };
        let mut all: Vec<Facts> = standbys.iter().map(facts).collect();
        all.push(member(LEADER, sql.clone()));
        all[standbys.len()].tags.set_site(Some(site));
        let all: Vec<&Facts> = all.iter().collect();
        match next_step((LEADER, copy_of(LEADER)), cluster, &dynamic, &sql, &all) {
            Some(SyncStep::Apply(next)) => setting = next,
            Some(SyncStep::Publish(sync)) => cluster.sync = sync,
            None => return setting,
        }
    }
    panic!("the synchronous set keeps changing: {setting}");
}

/// Returns the names in the synchronous set of a leader in dc2, concatenated.
fn chosen(config: &Value, standbys: &[Standby]) -> String {
    let mut cluster = with_standbys(&[]);
    settle(&mut cluster, config, "dc2", standbys);
    cluster.sync.expect("a synchronous set").sync_standby.concat()
}

/// Spec: SIT-5.
#[test]
fn value_orders_and_filters_standbys() {
    for (value, count, on, quorum) in [
        ("any", 2, "sx", "lmqrsx"),
        ("local_only", 1, "l", "lm"),
        ("local_only", 3, "lm", "lm"),
        ("remote_only", 2, "rs", "qrs"),
        ("remote_only", 4, "qrs", "qrs"),
        ("prefer_local", 1, "l", "lm"),
        ("prefer_local", 3, "lms", "lms"),
        ("prefer_remote", 1, "s", "qrs"),
        ("prefer_remote", 4, "lqrs", "lqrs"),
        ("prefer_remote", 6, "lmqrsx", "lmqrsx"),
        ("balanced", 1, "s", "qrs"),
        ("balanced", 2, "rs", "lqrs"),
        ("balanced", 3, "lrs", "lmqrs"),
        ("balanced", 5, "lmqrs", "lmqrs"),
    ] {
        assert_eq!(chosen(&config("on", value, count), &ALL), on, "{value} {count}");
        assert_eq!(chosen(&config("quorum", value, count), &ALL), quorum, "{value} {count}");
    }
    assert_eq!(chosen(&config("quorum", "balanced", 1), &[LOCAL]), "l", "no remote is left");
}

/// The cases of Patroni's acceptance tests, in their order. The leader is in dc2.
/// Spec: SIT-5.
#[test]
fn standbys_match_those_of_patroni() {
    let [p0, p1, p2, p4] = [("p0", "dc1", 1), ("p1", "dc1", 2), ("p2", "dc2", 3), ("p4", "dc3", 5)];
    let cases: [(&str, &[Standby], &str); 9] = [
        ("any", &[p0, p1, p2], "p1p2"),
        ("balanced", &[p0, p1, p2, p4], "p1p4"),
        ("local_only", &[p0, p1, p2, p4], "p2"),
        ("prefer_local", &[p0, p1, p2, p4], "p2p4"),
        ("prefer_local", &[p0, p1, p4], "p1p4"),
        ("local_only", &[p0, p1, p4], ""),
        ("remote_only", &[p0, p1, p4], "p1p4"),
        ("remote_only", &[p0], "p0"),
        ("remote_only", &[p2, ("p5", "dc2", 6)], ""),
    ];
    for (value, standbys, expected) in cases {
        assert_eq!(chosen(&config("on", value, 2), standbys), expected, "{value} {standbys:?}");
    }
}

/// Spec: SIT-5.
#[test]
fn leader_without_site_accepts_every_standby() {
    let setting = settle(&mut with_standbys(&[]), &config("on", "remote_only", 1), "", &ALL);
    assert_eq!(setting, "x");
}

/// Strict mode keeps the last standby in the set while it is away. It must not keep a standby that
/// is in the wrong site, which would go on confirming commits.
/// Spec: SIT-6.
#[test]
fn without_permitted_standby_only_strict_mode_blocks_commits() {
    for (mode, is_strict) in [("on", true), ("on", false), ("quorum", true), ("quorum", false)] {
        let mut config = config(mode, "remote_only", 1);
        config["synchronous_mode_strict"] = is_strict.into();
        let mut cluster = with_standbys(&["l"]);
        let setting = settle(&mut cluster, &config, "dc2", &[LOCAL]);
        assert_eq!(setting.contains(STRICT_PLACEHOLDER), is_strict, "{mode}: {setting}");
        assert_eq!(setting.is_empty(), !is_strict, "{mode}: {setting}");
        assert!(cluster.sync.is_some_and(|sync| sync.sync_standby.is_empty()));
    }
}
