//! Tests what a node reports and accepts in a cluster with sites.
use serde_json::{Value, json};

use crate::api::admin::switchover::{Action, check};
use crate::api::sites::losses;
use crate::api::snapshot::Snapshot;
use crate::api::{cluster, keys, members, metrics, status};
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::{Member, Pause, Sync};
use crate::config::Dynamic;
use crate::doctor::Severity;
use crate::doctor::tests::{Fixture, NOW, fixture, found};

/// Returns three members in these sites (empty for none). n1 is the leader.
fn placed(sites: [&str; 3], config: &Value) -> Fixture {
    let mut made = fixture();
    for (member, site) in made.view.cluster.members.values_mut().zip(sites) {
        member.tags.set_site(Some(site));
        (member.version, member.key) = ("0.4.0".into(), Some(NodeKey([7; 32])));
    }
    made.config.tags.set_site(Some(sites[0]));
    made.dynamic = Dynamic::from_value(Some(config));
    made
}

fn synchronous(sites: [&str; 3], standbys: &[&str], quorum: u32) -> Fixture {
    let mode = if quorum > 0 { "quorum" } else { "on" };
    let mut made = placed(sites, &json!({ "synchronous_mode": mode }));
    let sync_standby = standbys.iter().map(|name| (*name).to_owned()).collect();
    made.view.cluster.sync =
        Some(Sync { leader: "n1".into(), sync_standby, quorum, ..Sync::default() });
    made
}

fn snapshot(made: &Fixture) -> Snapshot<'_> {
    let Fixture { view, local, dynamic, config, .. } = made;
    Snapshot { view, local, dynamic, config, now: NOW }
}

fn member(made: &mut Fixture, id: u64) -> &mut Member {
    made.view.cluster.members.get_mut(&id).expect("the member exists")
}

/// Returns a letter for each thing that the loss of a site keeps: the quorum, a leader, the
/// commits, and writes.
fn kept(made: &Fixture) -> Vec<String> {
    let letters = losses(&snapshot(made)).into_iter().map(|it| {
        let flags = [it.keeps_quorum, it.keeps_candidate, it.keeps_commits, it.keeps_writes];
        assert_eq!(it.survivable, !flags.contains(&false));
        flags.iter().zip("qlcw".chars()).map(|(on, one)| if *on { one } else { '-' }).collect()
    });
    letters.collect()
}

/// Spec: SIT-7.
#[test]
fn survivability_follows_votes_and_synchronous_set() {
    let (three, two) = (["a", "b", "c"], ["a", "a", "b"]);
    assert_eq!(kept(&synchronous(three, &["n2"], 0)), ["qlcw"; 3]);
    assert_eq!(kept(&placed(three, &json!({}))), ["ql-w", "qlcw", "qlcw"]);
    assert_eq!(kept(&synchronous(two, &["n3"], 0)), ["-lcw", "qlcw"]);
    assert_eq!(kept(&synchronous(two, &["n2"], 0))[0], "---w");
    assert_eq!(kept(&synchronous(two, &["n2", "n3"], 1))[0], "---w", "n2 alone may confirm");
    assert_eq!(kept(&synchronous(three, &["n2", "n3"], 1))[0], "qlcw");
    assert_eq!(kept(&synchronous(["a", "", "c"], &["n2"], 0))[0], "---w", "n2 may be in a");

    let mut made = synchronous(three, &["n2"], 0);
    made.view.raft.peers[1].connected = false;
    assert_eq!(kept(&made), ["-lcw", "-lcw", "qlcw"], "n3 is down");
    let mut made = synchronous(three, &["n2"], 0);
    made.view.cluster.sync.iter_mut().for_each(|sync| sync.copies = [("n2".into(), 9)].into());
    assert_eq!(kept(&made)[0], "q--w", "the data of n2 was replaced");
    let mut made = synchronous(three, &["n2"], 0);
    made.view.cluster.pause = Some(Pause::default());
    assert_eq!(kept(&made)[0], "q-cw");
    let mut made = synchronous(three, &["n2"], 0);
    made.dynamic.synchronous_mode_strict = true;
    made.facts(3).sql = None;
    assert_eq!(kept(&made), ["qlc-", "qlc-", "qlcw"], "n3 has no server");
}

/// Spec: SIT-1, SIT-7.
#[test]
fn sites_are_shown_in_responses() {
    let made = placed(["a", "b", "c\""], &json!({}));
    let snapshot = snapshot(&made);
    let body = cluster::body(&snapshot);
    assert_eq!((&body["members"][1]["site"], body["members"][1].get("tags")), (&json!("b"), None));
    assert_eq!(body["sites"][0]["has_leader"], true);
    assert_eq!(status::body(&snapshot)["site"], "a");
    assert_eq!(members::body(&snapshot)["sites"][1]["survivable"], true);
    let key = |name| keys::value(&snapshot, name).unwrap_or_default();
    assert!(key("status").contains(r#""current_site":"a""#));
    assert!(key("members/n2").contains(r#""site":"b""#));
    let page = metrics::text(&snapshot, &[]);
    assert!(page.contains(",site=\"a\"} 0\n") && page.contains(",site=\"c\\\"\"} 1\n"), "{page}");
}

/// Spec: SIT-5, SIT-7.
#[test]
fn settings_without_effect_are_reported() {
    let warnings = |made: &Fixture| -> Vec<String> {
        let found = found(made).into_iter().filter(|it| it.severity < Severity::Info);
        found.filter(|it| it.id.contains("site")).map(|it| it.id).collect()
    };
    let (three, rule) = (["a", "b", "c"], json!({"synchronous_cross_site": "remote_only"}));
    assert!(warnings(&placed(three, &json!({}))).is_empty());
    assert_eq!(warnings(&placed(["a", "A", "c"], &json!({}))), ["site_case"]);
    assert_eq!(warnings(&placed(["a", "a", "b"], &json!({}))), ["site_loss"]);
    assert_eq!(warnings(&placed(three, &rule)), ["cross_site_unused"]);
    assert!(warnings(&placed(["", "b", "b"], &rule)).contains(&"no_site".into()));
    let mut made = placed(["a", "", "a"], &rule);
    assert!(warnings(&made).contains(&"no_site".into()));
    member(&mut made, 2).tags.insert("nofailover".into(), true.into());
    assert!(!warnings(&made).contains(&"no_site".into()));
}

/// Spec: SIT-3.
#[test]
fn switchover_requires_eligible_member_in_site() {
    let code = |made: &Fixture, mut body: Value| {
        body["leader"] = "n1".into();
        let body = body.as_object().expect("an object");
        check(&snapshot(made), Action::Switchover, body, 0).map_or_else(|it| it.code, |_| 200)
    };
    let to = |made: &Fixture, site: &str| code(made, json!({ "site": site }));
    let mut made = placed(["a", "b", "c"], &json!({}));
    assert_eq!(["a", "b", "c", "B", "d"].map(|site| to(&made, site)), [412, 200, 200, 412, 412]);
    assert_eq!(code(&made, json!({"site": 7})), 400);
    assert_eq!(code(&made, json!({"site": "d", "candidate": "n2"})), 200, "the site is ignored");
    member(&mut made, 3).witness = true;
    assert_eq!(to(&made, "c"), 412);
    let made = synchronous(["a", "b", "c"], &["n2"], 0);
    assert_eq!([to(&made, "b"), to(&made, "c")], [200, 412]);
}
