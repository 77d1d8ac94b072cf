//! Tests the explanations, and their use by other responses, on synthetic cluster states.
use serde_json::{Value, json};

use super::*;
use crate::api::format::strip_output;
use crate::api::{cluster, events};
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{self, DataDirectory, Facts};
use crate::cluster::failover::bounds::saved::SavedPosition;
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::data_loss::{Found, Loss};
use crate::cluster::failover::phases::LeaderChange;
use crate::cluster::failover::previous::Previous;
use crate::cluster::standby_cluster::handover::Token;
use crate::cluster::state::events::{Event, Operator};
use crate::cluster::state::{
    Decision, HistoryRow, Initialize, InitializeFailure, Lease, Member, MemberVerdict, Purpose,
    Status,
};
use crate::config::{Config, Dynamic, load};
use crate::doctor::{self, Finding, Severity};
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;
use crate::view::{LocalView, PeerView, ReceivedFacts, View};

const NOW: u64 = 100_000;
const END: u64 = 100 << 20;
const LEFT: Switch = Switch { timeline: 1, at: Lsn(END) };

/// A cluster of three, seen from n2, which has replaced n1 as the primary.
struct Fixture {
    view: View,
    local: LocalView,
    dynamic: Dynamic,
    config: Config,
}

fn verdict(member: &str, outcome: &str, at: u64) -> MemberVerdict {
    let inputs = format!("timeline=1 position={}", Lsn(at));
    MemberVerdict { member: member.into(), outcome: outcome.into(), rule: "is best".into(), inputs }
}

fn grant(epoch: u64, winner: &str, verdicts: Vec<MemberVerdict>) -> Decision {
    let at = format!("2026-12-22T12:0{epoch}:00+00:00");
    Decision { epoch, winner: Some(winner.into()), reason: String::new(), verdicts, at }
}

fn unreachable() -> Previous {
    let (name, end) = ("n1".into(), Some((1, Lsn(END))));
    Previous {
        name,
        cause: Cause::Unreachable,
        ttl_ms: 5_000,
        end,
        reserved: 2,
        ..Previous::default()
    }
}

fn after(previous: Previous) -> Fixture {
    let mut view = View { now: NOW, own_id: 2, own_name: "n2".into(), ..View::default() };
    for id in 1..=3 {
        let name = format!("n{id}");
        let sql = SqlFacts {
            in_recovery: id != 2,
            timeline: 2,
            flush_lsn: Lsn(END),
            receive_lsn: Lsn(END),
            replay_lsn: Lsn(END),
            replication_state: Some("streaming".into()),
            system_identifier: "7".into(),
            ..SqlFacts::default()
        };
        let facts = Facts {
            raft_id: id,
            name: name.clone(),
            has_postgres: true,
            state: PgState::Running,
            phase: if id == 2 { facts::Phase::Leading } else { facts::Phase::Following },
            sql: Some(sql),
            ..Facts::default()
        };
        view.cluster.members.insert(id, Member { name, ..Member::default() });
        view.facts
            .extend((id != 1).then(|| (id, ReceivedFacts { facts: facts.into(), heard_at: NOW })));
        view.raft.peers.push(PeerView { id, connected: id != 1, ..PeerView::default() });
    }
    (view.raft.voters, view.raft.quorum_at) = (vec![1, 2, 3], NOW);
    let cluster = &mut view.cluster;
    cluster.initialize = Initialize::Done { system_identifier: "7".into() };
    (cluster.epoch, cluster.lease) = (2, Some(Lease::new(2, 2, 5_000, Purpose::Lead)));
    let verdicts = vec![
        verdict("n2", "chosen", END),
        verdict("n3", "eligible", END - 312),
        previous.to_verdict(),
    ];
    cluster.decisions =
        vec![grant(1, "n1", vec![verdict("n1", "eligible", 0)]), grant(2, "n2", verdicts)];
    cluster.timelines.record(2, &[LEFT]);
    let text = "scope: s\nname: n2\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380}\n\
                restapi: {listen: 127.0.0.1:8008}\n";
    let config = load("surus.yml".as_ref(), text, &Default::default()).expect("a valid file");
    Fixture { view, local: LocalView::default(), dynamic: Dynamic::from_value(None), config }
}

impl Fixture {
    fn snapshot(&self) -> Snapshot<'_> {
        let Fixture { view, local, dynamic, config } = self;
        Snapshot { view, local, dynamic, config, now: NOW }
    }

    fn change(&self) -> Change {
        explain(&self.snapshot(), true).last_change.expect("there was a change")
    }

    fn loss(&self) -> DataLoss {
        self.change().loss.expect("there was a previous primary")
    }

    fn facts(&mut self, id: u64) -> &mut Facts {
        &mut self.view.facts.get_mut(&id).expect("the member has facts").facts
    }

    fn sql(&mut self, id: u64) -> &mut SqlFacts {
        self.facts(id).sql.as_mut().expect("the member has SQL facts")
    }

    fn record_loss(&mut self, member: &str, bytes: u64, commits: u64) {
        let found = Some(Found { member: member.into(), commits });
        self.view.cluster.losses = vec![Loss { at: String::new(), left: LEFT, bytes, found }];
    }

    fn events(&self, kind: &str) -> Vec<Value> {
        let all = events::body(&self.snapshot()).as_array().cloned().unwrap_or_default();
        all.into_iter().filter(|event| event["kind"] == kind).collect()
    }

    fn findings(&self) -> Vec<Finding> {
        let all = doctor::findings(&self.snapshot(), None, false).into_iter();
        all.filter(|finding| finding.member.is_none()).collect()
    }

    fn finding(&self, id: &str) -> Finding {
        let found = self.findings().into_iter().find(|finding| finding.id == id);
        found.unwrap_or_else(|| panic!("{id} is not in {:?}", self.findings()))
    }
}

#[test]
fn failover_is_explained_by_why_events_and_doctor() {
    let made = after(unreachable());
    let change = made.change();
    assert_eq!((&*change.title, change.cause), ("failover from n1 to n2", Cause::Unreachable));
    assert_eq!(change.candidates[1].reason, "is 312 bytes behind n2");
    let event = &made.events("leader")[1];
    assert_eq!(event["what"], "failover from n1 to n2: n1 was unreachable for 5 s; n2 is best");
    assert_eq!((&event["old_primary"], &event["cause"]), (&json!("n1"), &json!("unreachable")));
    assert!(made.finding("failover").remedy.starts_with("run `surus ctl why`"));
}

#[test]
fn loss_is_unknown_until_old_primary_is_compared() {
    let mut made = after(unreachable());
    assert_eq!((made.loss().status, made.loss().bytes), (Certainty::Unknown, None));
    made.record_loss("n3", 0, 0);
    assert_eq!((made.loss().status, made.loss().commits), (Certainty::Unknown, None));
    assert_eq!((made.events("loss").len(), made.events("loss_unknown").len()), (0, 1));
    made.record_loss("n1", 0, 0);
    assert_eq!(made.loss().status, Certainty::None);
    assert_eq!((made.events("loss").len(), made.events("loss_unknown").len()), (1, 0));
    made.record_loss("n1", 440, 3);
    assert_eq!((made.loss().status, made.loss().commits), (Certainty::Counted, Some(3)));
}

#[test]
fn saved_position_bounds_the_loss_of_a_recovery() {
    let given_up = Some((1, Lsn(END + (48 << 20))));
    let loss = after(Previous { cause: Cause::Recovery, given_up, ..unreachable() }).loss();
    assert_eq!(loss.bytes, Some(48 << 20));
    assert!(loss.description.starts_with("at least 48 MB of the WAL of n1"), "{loss:?}");
}

#[test]
fn no_loss_is_claimed_only_with_evidence() {
    let status = |previous| after(previous).loss().status;
    assert_eq!(status(Previous { clean: true, ..unreachable() }), Certainty::None);
    assert_eq!(status(Previous { synchronous: true, ..unreachable() }), Certainty::None);
    let ahead = Previous { clean: true, end: Some((1, Lsn(END + 9))), ..unreachable() };
    let loss = after(ahead).loss();
    assert_eq!((loss.status, loss.bytes), (Certainty::Unknown, Some(9)));
}

#[test]
fn error_and_author_are_hidden_from_anonymous_readers() {
    let error = Some(String::from("FATAL: geheim"));
    let mut made = after(Previous { error, requested: true, ..unreachable() });
    let operator = Some(Operator { by: "alice".into(), code: 200, ..Operator::default() });
    let (at, what) = ("2026-12-22T12:01:59+00:00".into(), "POST /failover".into());
    made.view.cluster.events.push(Event { at, what, operator }.into());
    let shown = |trusted| json!(explain(&made.snapshot(), trusted)).to_string();
    assert!(shown(true).contains("geheim") && shown(true).contains("alice"));
    assert!(!shown(false).contains("geheim") && !shown(false).contains("alice"));
    let mut dumped = json!(made.view.cluster.decisions);
    strip_output::remove(&mut dumped);
    assert!(!dumped.to_string().contains("geheim"), "{dumped}");
}

#[test]
fn failed_promotion_does_not_hide_original_cause() {
    let mut made = after(unreachable());
    let (name, cause) = ("n2".into(), Cause::PromotionFailed);
    let failed = Previous { name, cause, reserved: 3, ..Previous::default() };
    let cluster = &mut made.view.cluster;
    cluster.decisions.push(grant(3, "n3", vec![verdict("n3", "chosen", END), failed.to_verdict()]));
    cluster.timelines = Default::default();
    cluster.timelines.record(3, &[LEFT]);
    let change = made.change();
    assert_eq!((&*change.title, change.cause), ("failover from n1 to n3", Cause::Unreachable));
    assert_eq!(change.notes, ["n2 was chosen first, but n2 could not be promoted"]);
}

#[test]
fn decision_of_older_version_has_unknown_cause_and_loss() {
    let mut made = after(unreachable());
    made.view.cluster.decisions[1].verdicts.pop();
    let change = made.change();
    assert_eq!((change.old_primary.as_deref(), change.cause), (Some("n1"), Cause::Unknown));
    assert_eq!(made.loss().status, Certainty::Unknown);
}

#[test]
fn missing_primary_has_same_reasons_in_list_doctor_and_why() {
    let mut made = after(unreachable());
    made.view.cluster.lease = None;
    made.view.cluster.status = Status { optime: Lsn(END + (28 << 20)), timeline: 2 };
    made.sql(2).in_recovery = true;
    made.facts(3).tags = serde_json::from_value(json!({"nofailover": true})).expect("tags");
    let outage = explain(&made.snapshot(), true).no_primary.expect("there is no primary");
    let reasons = "n1 is unreachable; n2 is 28 MB behind, which exceeds maximum_lag_on_failover; \
                   n3 is tagged nofailover (28 MB behind)";
    assert_eq!(outage.reasons(), reasons);
    let remedy = "start n1, or remove the nofailover tag of n3, or accept the loss: `surus ctl \
                  failover --candidate n2`";
    let finding = made.finding("no_leader");
    assert!(finding.sentence.ends_with(reasons) && finding.remedy == remedy, "{finding:?}");
    assert_eq!(
        cluster::body(&made.snapshot())["surus"]["no_leader_members"],
        json!(outage.members)
    );
}

#[test]
fn lost_majority_names_missing_voters_and_remedy() {
    let mut made = after(unreachable());
    made.view.raft.quorum_at = 1;
    made.view.raft.peers[2].connected = false;
    made.facts(2).sql = None;
    let explanation = explain(&made.snapshot(), true);
    assert!(!explanation.quorum && explanation.last_change.is_some());
    assert_eq!(explanation.no_primary.map(|it| it.kind), Some(OutageKind::NoQuorum));
    let finding = made.finding("no_quorum");
    assert!(finding.sentence.contains("n2 cannot reach n1, n3"), "{finding:?}");
    assert!(finding.remedy.contains("disaster-recovery.md"), "{finding:?}");
    let listing = cluster::body(&made.snapshot()).to_string();
    assert!(!listing.contains("surus recover"), "n1 and n3 may be a majority: {listing}");
    made.view.raft.peers[2].connected = true;
    assert!(!made.finding("no_quorum").remedy.contains("recover"), "a majority is reachable");
}

#[test]
fn first_start_is_critical_only_if_it_fails() {
    let mut made = after(unreachable());
    let is_calm =
        |made: &Fixture| made.findings().iter().all(|it| it.severity != Severity::Critical);
    made.view.raft.voters = vec![2, 3];
    made.view.cluster.decisions = vec![grant(1, "n2", vec![verdict("n2", "eligible", 0)])];
    let building = made.facts(3);
    (building.phase, building.sql, building.data) =
        (facts::Phase::Building, None, DataDirectory::Incomplete);
    assert!(is_calm(&made) && made.finding("initializing").sentence.ends_with("built or started"));
    made.view.cluster.initialize = Initialize::Absent;
    made.view.cluster.lease = Some(Lease::new(2, 1, 5_000, Purpose::Initialise));
    assert_eq!(made.finding("initializing").sentence, "the cluster is being initialized on n2");
    assert!(is_calm(&made));
    (made.view.cluster.lease, made.view.raft.quorum_at) = (None, 0);
    assert!(is_calm(&made) && made.finding("initializing").sentence.contains("waiting for"));
    made.view.cluster.initialize_failure = Some(InitializeFailure::default());
    assert_eq!(made.finding("no_cluster").severity, Severity::Critical);
}

#[test]
fn late_failure_of_completed_creation_is_not_shown() {
    let mut made = after(unreachable());
    made.view.cluster.initialize_failure.get_or_insert_default().reason = "no reply".into();
    let is_shown = |made: &Fixture| {
        [cluster::body, crate::api::status::body]
            .map(|body| !body(&made.snapshot())["surus"]["initialize_failure"].is_null())
    };
    assert_eq!(is_shown(&made), [false; 2]);
    made.view.cluster.initialize = Initialize::Absent;
    assert_eq!(is_shown(&made), [true; 2]);
}

#[test]
fn promotion_is_checked_for_election_and_for_requests() {
    let checks = |made: &Fixture| {
        let it = explain(&made.snapshot(), false).members.remove(2);
        let possible = |check: Option<Check>| check.expect("n3 is a replica").possible;
        (it.promotable, [it.automatic, it.switchover, it.failover].map(possible))
    };
    let mut made = after(unreachable());
    assert_eq!(checks(&made), (true, [true; 3]));
    made.sql(2).flush_lsn = Lsn(2 * END);
    made.sql(3).latest_end_lsn = Lsn(END);
    assert_eq!(checks(&made), (true, [true; 3]), "the primary's report is merely newer");
    made.sql(3).latest_end_lsn = Lsn(2 * END);
    assert_eq!(checks(&made), (false, [false, true, true]), "a switchover sends the missing WAL");
    made.sql(3).replay_paused = true;
    assert_eq!(checks(&made), (false, [false; 3]));
}

#[test]
fn dry_run_gives_candidates_verdict() {
    let made = after(unreachable());
    let run = |body: Value| dry_run(&made.snapshot(), body.as_object().expect("an object"), 0);
    let unnamed = run(json!({"leader": "n2", "candidate": ""}));
    assert_eq!((unnamed.accepted, unnamed.candidate.as_deref()), (true, Some("n3")));
    let refusal = run(json!({"leader": "n2", "candidate": "n1"})).refusal.expect("n1 is down");
    assert!(refusal.ends_with("(n1 is unreachable)"), "{refusal}");
}

/// `history --phases` matches changes with history rows by their switch point.
#[test]
fn leader_change_without_switch_point_gets_it_from_history() {
    let mut made = after(unreachable());
    for (timeline, leader) in [(1, "n2"), (2, "n3"), (3, "n2")] {
        let (reason, timestamp, new_leader) = (String::new(), String::new(), leader.into());
        let row = HistoryRow { timeline, lsn: Lsn(7), reason, timestamp, new_leader };
        made.view.cluster.history.push(row);
        let change = LeaderChange { leader: leader.into(), ..LeaderChange::default() };
        made.view.cluster.leader_changes.push(change);
    }
    let changes = cluster::leader_changes(&made.snapshot());
    assert_eq!([0, 1, 2].map(|index| changes[index]["timeline"].as_u64()), [1, 2, 3].map(Some));
}

#[test]
fn refusal_during_promotion_of_site_is_explained() {
    for (inputs, reason) in [("lacks_handover=true", "handover token"), ("lag_bytes=9", "exceeds")]
    {
        let mut fixture = after(unreachable());
        let refused =
            |name| MemberVerdict { inputs: inputs.into(), ..verdict(name, "refused", END) };
        let cluster = &mut fixture.view.cluster;
        (cluster.lease, cluster.binds_from) = (None, 3);
        cluster
            .decisions
            .push(Decision { winner: None, ..grant(3, "", vec![refused("n2"), refused("n3")]) });
        let outage = outage::current(&fixture.snapshot(), true).expect("there is no primary");
        assert!(outage.reasons().contains(reason), "{outage:?}");
        assert!(outage.remedy.starts_with("start n1, or accept the loss"), "{outage:?}");
    }
}

/// All daemons have restarted, and only n3 has saved the position of n1.
#[test]
fn lag_behind_saved_position_is_reported_with_failover_command() {
    let mut fixture = after(unreachable());
    let cluster = &mut fixture.view.cluster;
    (cluster.lease, cluster.decisions) = (None, vec![grant(2, "n1", Vec::new())]);
    fixture.sql(2).in_recovery = true;
    fixture.facts(3).derived.saved_position = Some(SavedPosition {
        system_identifier: "7".into(),
        epoch: 2,
        primary: "n1".into(),
        copy: 1,
        timeline: 2,
        lsn: Lsn(END + (64 << 20)),
    });
    let finding = format!("{:?}", fixture.finding("no_leader"));
    let lag = format!("n2 is {} behind", crate::api::format::units::size(64 << 20));
    let remedy = "start n1, or accept the loss: `surus ctl failover --candidate n2`";
    assert!(finding.contains(&lag) && finding.contains(remedy), "{finding}");
}

#[test]
fn token_without_a_position_is_not_shown() {
    let mut fixture = after(unreachable());
    let standby = json!({"section": {"host": "b"}});
    fixture.view.cluster.standby = serde_json::from_value(standby).expect("a standby record");
    let mut note = |timeline| {
        let token = Token { system_identifier: "7".into(), timeline, lsn: Lsn(0) };
        fixture.view.cluster.handover = Some(token);
        fixture.change().notes.concat()
    };
    assert!(note(2).ends_with("with handover token 7:2:0/0"));
    assert_eq!(note(0), "this cluster was demoted to a standby cluster");
}
