//! Tests of two replicated states that learn each other and take over from each other.
use serde_json::{Value, json};

use super::*;
use crate::cluster::facts::sql::Walsender;
use crate::cluster::standby_cluster::peer::{NAMED_BY_OPERATOR, PEER_WRITES};
use crate::cluster::standby_cluster::site_record::{announced, announcement};
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::state::{
    Decision, HistoryRow, Initialize, Lease, Member, PromotionOrder, Purpose, Status,
};
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// A cluster with one member, whose address is `sID:5432`.
#[derive(Clone)]
struct Site {
    id: SiteId,
    state: ClusterState,
}

impl Site {
    fn new(id: SiteId) -> Site {
        let member = Member { conn_url: format!("postgres://s{id}:5432/x"), ..Member::default() };
        let state = ClusterState {
            members: [(1, member)].into(),
            initialize: Initialize::Done { system_identifier: "771".into() },
            config: Some(json!({})),
            lease: Some(Lease::new(1, 1, 6_000, Purpose::Lead)),
            epoch: 1,
            ..ClusterState::default()
        };
        Site { id, state }
    }

    fn at(&self) -> HostPort {
        HostPort { host: format!("s{}", self.id), port: 5432 }
    }

    fn apply(&mut self, command: Command) -> Outcome {
        self.state.apply(self.state.applied + 1, command)
    }

    fn patch(&mut self, patch: Value) {
        assert_eq!(self.apply(Command::PatchConfig { patch }), Outcome::Done);
    }

    /// Reads the record of `other`, which responds at the address of `place`.
    fn survey(&self, other: &Site, place: &Site) -> Survey {
        let text = SiteRecord::of(&other.state, other.id).map(|it| it.text()).unwrap_or_default();
        let answer = Answer {
            system_identifier: "771".into(),
            accepts_writes: other.state.standby.is_none(),
            record: SiteRecord::parse(&text),
        };
        let polled = targets(&self.state).into_iter().filter(|at| *at == place.at());
        let answers = polled.map(|at| (at.to_string(), Ok(answer.clone()))).collect();
        Survey { own: self.id, answers }
    }

    /// Returns true if this site is stopped afterwards.
    fn poll_at(&mut self, other: &Site, place: &Site) -> bool {
        for change in self.survey(other, place).changes(&self.state) {
            assert_eq!(self.apply(Command::Peers(change)), Outcome::Done);
        }
        self.state.takeover().is_some()
    }

    fn poll(&mut self, other: &Site) -> bool {
        self.poll_at(other, other)
    }

    fn demote(&mut self, source: &Site) {
        self.patch(json!({"standby_cluster": {"host": source.at().host}}));
        self.apply(Command::Demoted { epoch: self.state.epoch, shutdown: Status::default() });
    }

    fn follow(&mut self, source: &mut Site) {
        self.demote(source);
        self.poll(source);
        if self.survey(source, source).unaware_source(&self.state, &self.at()).is_some() {
            let sender = sender("rep", &announcement(self.id, &self.at()));
            let change = announced(&source.state, source.id, "rep", &sender).expect("news");
            source.apply(Command::Peers(change));
        }
        assert_eq!(self.survey(source, source).unaware_source(&self.state, &self.at()), None);
    }

    fn promote(&mut self, followed: u32, even_if_remote_writes: bool) {
        let order = PromotionOrder { token: None, even_if_remote_writes };
        self.apply(Command::PromoteCluster { order });
        let (epoch, timeline) = (self.state.epoch, Some(followed));
        let leave = Command::LeaveStandby { epoch, timeline, config_version: None };
        assert_eq!(self.apply(leave), Outcome::Done);
    }

    fn record_timeline(&mut self, timeline: u32) {
        let way = (1..timeline).map(|timeline| Switch { timeline, at: Lsn(9) }).collect();
        let row = HistoryRow {
            timeline: timeline - 1,
            lsn: Lsn(9),
            reason: String::new(),
            timestamp: String::new(),
            new_leader: "n1".into(),
        };
        assert_eq!(self.apply(Command::AddHistory { row, timeline, way }), Outcome::Done);
    }

    fn decision(&self, reason: &str) -> Decision {
        let (epoch, reason) = (self.state.epoch + 1, reason.into());
        Decision { epoch, winner: None, reason, verdicts: Vec::new(), at: String::new() }
    }

    fn grant(&mut self, reason: &str) -> bool {
        self.state.lease = None;
        let grant = Command::Grant {
            epoch: self.state.epoch + 1,
            holder: 1,
            ttl_ms: 6_000,
            purpose: Purpose::Lead,
            decision: self.decision(reason),
            timeline: 0,
            copy: None,
            config_version: None,
        };
        self.apply(grant) == Outcome::Done
    }
}

fn sender(user: &str, name: &str) -> Walsender {
    let client_addr = Some("10.0.0.9".into());
    Walsender {
        usename: user.into(),
        application_name: name.into(),
        client_addr,
        ..Default::default()
    }
}

/// Returns a primary cluster and its standby cluster.
fn pair() -> (Site, Site) {
    let (mut a, mut b) = (Site::new(1), Site::new(2));
    b.follow(&mut a);
    assert!(!a.poll(&b));
    (a, b)
}

#[test]
fn takeover_stops_source_until_failover_after_refusal() {
    let (mut a, mut b) = pair();
    b.promote(1, false);
    assert!(a.poll(&b) && !b.poll(&a));
    assert!(!a.grant("chosen automatically") && !a.grant(NAMED_BY_OPERATOR));
    a.apply(Command::NobodyEligible { decision: a.decision(PEER_WRITES) });
    assert!(!a.grant("chosen automatically") && a.grant(NAMED_BY_OPERATOR));
    assert!(!a.poll(&b), "the record is overruled");

    b.follow(&mut a);
    b.promote(2, false);
    assert!(a.poll(&b), "this is another takeover");
}

#[test]
fn rehearsal_and_clone_take_over_from_nobody() {
    let (mut a, b) = pair();
    let (mut rehearsal, mut detached, mut of_archive) = (b.clone(), b.clone(), b);
    rehearsal.promote(7, true);
    detached.patch(json!({"standby_cluster": {"host": "nowhere"}}));
    detached.promote(7, false);
    of_archive.patch(json!({"standby_cluster": {"host": null, "restore_command": "get"}}));
    of_archive.promote(7, false);
    assert!([rehearsal, detached, of_archive].iter().all(|b| !a.poll(b)));
}

#[test]
fn record_from_before_own_promotion_is_outdated() {
    for (is_seen, followed, is_forced) in [(true, 1, false), (false, 2, false), (false, 2, true)] {
        let (mut a, mut b) = pair();
        a.demote(&b);
        b.promote(1, false);
        assert!(!(is_seen && a.poll(&b)), "a standby cluster is not stopped");
        a.promote(followed, is_forced);
        assert!(!a.poll(&b));
        assert_eq!(b.poll(&a), !is_forced);
    }
}

#[test]
fn record_of_a_timeline_that_was_reached_during_own_promotion_is_outdated() {
    // Timeline 2 is that of the other site, unless a leader of this one has begun it.
    for (own_timelines, is_stopped) in [(3..=3, false), (2..=3, true)] {
        let (mut a, mut b) = pair();
        a.demote(&b);
        b.promote(1, false);
        a.promote(1, false);
        own_timelines.for_each(|timeline| a.record_timeline(timeline));
        assert_eq!(a.poll(&b), is_stopped);
        assert!(b.poll(&a));
    }
}

#[test]
fn sites_that_took_over_unaware_of_each_other_both_stop() {
    let (mut a, mut b) = pair();
    a.demote(&b);
    a.promote(1, false);
    b.promote(1, false);
    assert!(a.poll(&b) && b.poll(&a));
}

#[test]
fn timelines_from_before_a_major_upgrade_outdate_no_takeover() {
    let (mut b, mut a) = pair();
    a.promote(9, false);
    a.state.initialize = Initialize::Done { system_identifier: "772".into() };
    b.demote(&a);
    b.promote(1, false);
    assert!(a.poll(&b));
}

#[test]
fn other_cluster_at_address_of_peer_stops_nothing() {
    let (mut a, b) = pair();
    let (mut source, mut other) = (Site::new(3), Site::new(4));
    other.follow(&mut source);
    other.promote(1, false);
    assert!(!a.poll_at(&other, &b) && a.state.known_peers().len() == 1);
    let polls = a.survey(&other, &b).polls(&a.state);
    assert!(polls[0].problem.as_ref().is_some_and(|it| it.contains("another cluster")));
}

#[test]
fn takeover_from_relay_does_not_stop_its_source() {
    let (mut a, mut b) = pair();
    let mut c = Site::new(3);
    c.follow(&mut b);
    b.promote(1, true);
    c.promote(2, false);
    assert!(b.poll(&c) && !a.poll(&b) && !a.poll_at(&c, &b));
}

#[test]
fn disabled_or_forgotten_peer_stops_nothing() {
    let (a, mut b) = pair();
    b.promote(1, false);
    let (mut disabled, mut forgot) = (a.clone(), a);
    assert!(disabled.poll(&b));
    disabled.patch(json!({"peer_cluster": false}));
    assert!(!disabled.poll(&b) && SiteRecord::of(&disabled.state, 1).is_none());
    assert!(disabled.state.dynamic().warnings.is_empty());

    let late = Change::Update(forgot.state.known_peers()[0].clone());
    forgot.apply(Command::Peers(Change::Forget([b.id].into())));
    assert_ne!(forgot.apply(Command::Peers(late)), Outcome::Done);
    assert!(!forgot.poll(&b) && targets(&forgot.state).is_empty());
}

#[test]
fn site_that_was_set_up_again_replaces_its_predecessor() {
    let (mut a, old) = pair();
    let mut new = Site { id: 5, ..Site::new(2) };
    new.demote(&a);
    let hosts = [old.at().to_string()].into();
    a.apply(Command::Peers(Change::Learn(Peer { id: new.id, hosts })));
    a.poll_at(&new, &old);
    assert_eq!(Vec::from_iter(a.state.known_peers().iter().map(|it| it.id)), [5]);
}

#[test]
fn only_replication_user_announces_a_tcp_address() {
    let a = Site::new(1);
    let learned = |user: &str, id, host: &str| {
        let name = announcement(id, &HostPort { host: host.into(), port: 5433 });
        assert!(name.len() < 64);
        match announced(&a.state, a.id, "rep", &sender(user, &name))? {
            Change::Learn(peer) => Some(peer.to_string()),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(learned("rep", 2, "fd00::1").as_deref(), Some("[fd00::1]:5433"));
    assert_eq!(learned("rep", 2, &"h".repeat(60)).as_deref(), Some("10.0.0.9:5433"));
    assert_eq!((learned("backup", 2, "h"), learned("rep", 1, "h")), (None, None));
    for host in ["/tmp", "@socket", "a,b", "a sslmode=disable"] {
        assert_eq!(learned("rep", 2, host), None, "{host}");
    }
}

/// The texts are stored formats.
#[test]
fn entries_state_and_record_keep_their_encoding() {
    let (mut a, mut b) = pair();
    b.promote(1, false);
    let record = SiteRecord::of(&b.state, b.id).expect("a record").text();
    let expected = concat!(
        r#"{"id":2,"hosts":["s2:5432"],"peers":{"1":["s1:5432"]},"#,
        r#""took_over":{"from":[1],"index":5,"timeline":2}}"#
    );
    assert_eq!(record, expected);
    for entry in [
        r#"{"Peers":{"Learn":{"id":3,"hosts":["s3:1"]}}}"#,
        r#"{"Peers":{"Update":{"id":3,"hosts":["s3:2"]}}}"#,
        r#"{"Peers":{"Forget":[3]}}"#,
        r#"{"Peers":{"TakenOver":{"by":2,"index":5,"timeline":2}}}"#,
    ] {
        assert_eq!(a.apply(serde_json::from_str(entry).expect("an entry")), Outcome::Done);
    }
    let stored = |site: &Site| json!(site.state)["peers"].clone();
    assert_eq!(stored(&a)["taken_over"], json!({"by": 2, "index": 5, "timeline": 2}));
    let promotion = json!({
        "index": 5, "system_identifier": "771", "followed": 1, "timeline": 2, "takes_over_from": [1]
    });
    let known = json!([{"id": 1, "hosts": ["s1:5432"]}]);
    let peers =
        json!({"known": known, "promotion": promotion, "taken_over": null, "dismissed": []});
    assert_eq!((stored(&b), stored(&Site::new(1))), (peers, Value::Null));
    assert_eq!(b.state.feature_level(), "0.11.0");
}
