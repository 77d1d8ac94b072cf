//! Tests the handling of primaries that were created manually during a pause.
use serde_json::json;

use super::*;
use crate::cluster::facts::Facts;
use crate::cluster::state::{ClusterState, Initialize, Lease, Member, Pause, Purpose};
use crate::config::load;
use crate::postgres::state::PgState;
use crate::view::{LocalView, PeerView, ReceivedFacts, View};

fn paused(sql: [Option<SqlFacts>; 2]) -> View {
    let member = |name: &str| Member { name: name.into(), ..Member::default() };
    let heard = sql.into_iter().enumerate().map(|(at, sql)| {
        let facts = Facts { state: PgState::Running, sql, ..Facts::default() };
        (at as u64 + 1, ReceivedFacts { facts: facts.into(), heard_at: 100 })
    });
    let facts = heard.collect();
    let cluster = ClusterState {
        members: [(1, member("n1")), (2, member("n2"))].into(),
        initialize: Initialize::Done { system_identifier: "73".into() },
        lease: Some(Lease::new(1, 1, 2000, Purpose::Lead)),
        pause: Some(Pause::default()),
        ..ClusterState::default()
    };
    View { own_id: 1, cluster, facts, ..View::default() }
}

fn server(in_recovery: bool, timeline: u32, cluster: &str) -> Option<SqlFacts> {
    let flush_lsn = Lsn(0x1000);
    let system_identifier = cluster.to_owned();
    Some(SqlFacts { in_recovery, timeline, system_identifier, flush_lsn, ..SqlFacts::default() })
}

fn look<T>(view: &View, check: impl FnOnce(&Snapshot) -> T) -> T {
    let dynamic = Dynamic { pause: true, ..Dynamic::default() };
    let text = "scope: s\nname: n1\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380}\n\
                restapi: {listen: 127.0.0.1:8008, connect_address: 127.0.0.1:8008}\n";
    let config =
        load("surus.yml".as_ref(), text, &Default::default()).expect("the configuration is valid");
    let local = LocalView::default();
    check(&Snapshot { view, local: &local, dynamic: &dynamic, config: &config, now: 200 })
}

/// Spec: PA-46.
#[test]
fn second_primary_is_reported_during_pause() {
    let named = |view: &View| -> Vec<String> {
        look(view, |look| second_primaries(look).iter().map(ToString::to_string).collect())
    };
    let mut view = paused([server(false, 1, "73"), server(false, 2, "73")]);
    assert_eq!(named(&view), ["n2 (timeline 2 at 0/1000)"]);
    assert_eq!(named(&paused([server(false, 1, "73"), server(true, 1, "73")])), [""; 0]);
    assert_eq!(named(&paused([server(false, 1, "73"), server(false, 1, "666")])), [""; 0]);
    view.cluster.pause = None;
    assert_eq!(named(&view), [""; 0], "outside a pause the node stops the server");
    let mut alone = paused([None, server(false, 2, "73")]);
    assert_eq!(
        named(&alone),
        ["n2 (timeline 2 at 0/1000)"],
        "the leader's server was stopped manually"
    );
    alone.cluster.lease = None;
    assert_eq!(named(&alone).len(), 1, "there is no leader");
}

/// Spec: PA-54.
#[test]
fn resume_requires_naming_second_primary() {
    let mut view = paused([server(false, 1, "73"), server(false, 2, "73")]);
    let refused = |view: &View| {
        look(view, |look| may_resume(look, &json!({}), &[]))
            .expect_err("the second primary must be named")
            .text
    };
    assert!(refused(&view).ends_with("--demote n2, or make it a standby first"));
    view.cluster.lease = None;
    assert!(refused(&view).contains("n1") && refused(&view).ends_with("with a failover first"));
    view.cluster.lease = Some(Lease::new(1, 1, 2000, Purpose::Lead));
    let may =
        |next: Value, demote: &[&str]| look(&view, |look| may_resume(look, &next, demote).is_ok());
    assert!(may(json!({"pause": true}), &[]), "the pause continues");
    assert!(!may(json!({}), &[]) && !may(json!({}), &["n1"]));
    assert!(may(json!({}), &["n2"]) && may(json!({}), &["n1", "n2"]));
    view.own_id = 2;
    view.raft.peers = vec![PeerView { id: 1, ..PeerView::default() }];
    assert!(refused(&view).ends_with("failover --candidate n2 --leader-is-down n1`"));
}

/// Each of these primaries has commits that no other member has.
/// Spec: PA-54.
#[test]
fn every_second_primary_must_be_named() {
    let mut view = paused([server(false, 2, "73"), server(false, 3, "73")]);
    view.cluster.lease = None;
    let resumes = |demote: &[&str]| look(&view, |look| may_resume(look, &json!({}), demote));
    let message = resumes(&["n1"]).expect_err("n2 is not named").text;
    assert!(message.starts_with("n2") && message.contains("--demote n1 --demote n2"), "{message}");
    assert_eq!(resumes(&["n2", "n1"]), Ok(()));
}

/// One of them would become the next leader, and the other would follow it despite its own commits.
#[test]
fn resume_is_refused_for_two_primaries_on_one_timeline() {
    let resumes = |view: &View| {
        look(view, |look| may_resume(look, &json!({}), &["n1", "n2"])).map_err(|answer| answer.text)
    };
    let mut view = paused([server(false, 2, "73"), server(false, 2, "73")]);
    assert_eq!(resumes(&view), Ok(()), "n1 is the leader");
    view.cluster.lease = None;
    let message = resumes(&view).expect_err("there is no leader");
    assert!(
        message.ends_with("Make one of them the leader first: `surus ctl failover --candidate n1`"),
        "{message}"
    );
}

/// Making the only primary a standby would leave the cluster without one.
#[test]
fn resume_suggests_failover_if_leader_is_not_a_primary() {
    for leader in [None, server(true, 2, "73")] {
        let view = paused([leader, server(false, 2, "73")]);
        let refusal = look(&view, |look| may_resume(look, &json!({}), &[])).expect_err("refused");
        assert!(refusal.text.ends_with("--candidate n2 --leader-is-down n1`"), "{}", refusal.text);
    }
}
