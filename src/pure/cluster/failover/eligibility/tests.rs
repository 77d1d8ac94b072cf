//! Tests failover eligibility: one case for every reason why a member is ineligible, and for every
//! input that differs between callers.
use serde_json::json;

use super::*;
use crate::cluster::facts::sql::{SqlFacts, SqlFailure};
use crate::cluster::state::{Failsafe, Initialize, Lease, Pause, Purpose, Status};
use crate::postgres::state::PgState;

pub(super) const LIMIT: u64 = 1_048_576;

/// A healthy member with its facts and its cluster, which each test modifies.
pub(super) struct Case {
    pub(super) cluster: ClusterState,
    pub(super) dynamic: Dynamic,
    pub(super) member: Member,
    pub(super) facts: Option<Facts>,
    pub(super) wanted: bool,
    pub(super) forced: bool,
    pub(super) leader_runs: bool,
}

pub(super) fn healthy() -> Case {
    let sql = SqlFacts {
        in_recovery: true,
        system_identifier: "771".into(),
        timeline: 3,
        receive_lsn: Lsn(5_000_000),
        ..SqlFacts::default()
    };
    let facts = Facts {
        has_postgres: true,
        state: PgState::Running,
        copy: 7,
        sql: Some(sql),
        ..Facts::default()
    };
    Case {
        cluster: ClusterState {
            initialize: Initialize::Done { system_identifier: "771".into() },
            ..ClusterState::default()
        },
        dynamic: Dynamic::from_value(None),
        member: Member { name: "b".into(), ..Member::default() },
        facts: Some(facts),
        wanted: false,
        forced: false,
        leader_runs: false,
    }
}

impl Case {
    pub(super) fn facts(&mut self) -> &mut Facts {
        self.facts.as_mut().expect("facts")
    }

    pub(super) fn sql(&mut self) -> &mut SqlFacts {
        self.facts().sql.as_mut().expect("SQL facts")
    }

    pub(super) fn evaluate(&self) -> Result<EffectivePosition, Ineligible> {
        let candidate = Candidate { id: 2, member: &self.member, fresh: self.facts.as_ref() };
        let election = Election {
            cluster: &self.cluster,
            dynamic: &self.dynamic,
            timelines: &self.cluster.timelines,
            optime: Lsn(5_000_000),
            timeline: 3,
            led_on: Some(3),
            wanted: self.wanted.then_some("b"),
            forced: self.forced,
            is_scheduled: false,
            leader_runs: self.leader_runs,
        };
        eligible(&election, &[candidate], &candidate)
    }
}

pub(super) fn ineligible_reason(modify: impl FnOnce(&mut Case)) -> Ineligible {
    let mut case = healthy();
    modify(&mut case);
    case.evaluate().expect_err("the member is ineligible")
}

pub(super) fn assert_eligible(modify: impl FnOnce(&mut Case)) {
    let mut case = healthy();
    modify(&mut case);
    assert!(case.evaluate().is_ok(), "{:?}", case.evaluate());
}

#[test]
fn healthy_member_is_eligible_at_its_position() {
    assert_eq!(healthy().evaluate(), Ok((3, Lsn(5_000_000))));
}

/// Spec: HK-3.
#[test]
fn failed_pre_promote_makes_member_ineligible() {
    let declined = ineligible_reason(|c| c.facts().pre_promote_failed = Some("10:00".into()));
    assert_eq!(declined.to_string(), "failed its pre_promote at 10:00");
}

/// Spec: TG-4, WD-5.
#[test]
fn member_and_host_conditions_are_checked_first() {
    assert_eq!(ineligible_reason(|c| c.member.witness = true), Ineligible::Witness);
    assert_eq!(ineligible_reason(|c| c.facts().has_postgres = false), Ineligible::Witness);
    assert_eq!(ineligible_reason(|c| c.facts = None), Ineligible::NotHeard);
    assert_eq!(ineligible_reason(|c| c.facts().leaving = true), Ineligible::Leaving);
    let tag = |c: &mut Case| c.facts().tags.insert("nofailover".into(), json!(true));
    assert_eq!(ineligible_reason(tag), Ineligible::Nofailover);
    assert_eq!(
        ineligible_reason(|c| c.facts().watchdog_failed = true),
        Ineligible::WatchdogUnusable
    );
    assert_eq!(ineligible_reason(|c| c.facts().disk_hangs = true), Ineligible::DiskHangs);
    assert_eq!(
        ineligible_reason(|c| c.facts().postmaster_hangs = true),
        Ineligible::PostmasterHangs
    );
    assert_eq!(ineligible_reason(|c| c.facts().phase = Phase::Rebuilding), Ineligible::Rebuilding);
    // An operator's request does not override these conditions.
    let ordered = |c: &mut Case| {
        (c.wanted, c.forced) = (true, true);
        c.facts().watchdog_failed = true;
    };
    assert_eq!(ineligible_reason(ordered), Ineligible::WatchdogUnusable);
    let tagged = |c: &mut Case| {
        ordered(c);
        tag(c);
    };
    assert_eq!(ineligible_reason(tagged), Ineligible::Nofailover);
    let mut broken = healthy();
    broken.facts().watchdog_failed = true;
    let creates = |case: &Case| may_create(&case.member, case.facts.as_ref()).err();
    assert_eq!(creates(&broken), None, "the bootstrap attempt reports the device");
    broken.facts().leaving = true;
    assert_eq!(creates(&broken), Some(Ineligible::Leaving));
}

/// The last leader may keep writing as long as the members that it named keep responding.
#[test]
fn failsafe_mode_allows_only_named_members() {
    let named = |c: &mut Case, id| {
        c.cluster.failsafe = Some(Failsafe { members: [id].into(), ..Failsafe::default() });
    };
    assert_eligible(|c| named(c, 2));
    assert_eq!(ineligible_reason(|c| named(c, 1)), Ineligible::OutsideFailsafe { released: false });
    let ordered = |c: &mut Case| {
        c.cluster.members.insert(2, c.member.clone());
        c.wanted = true;
        named(c, 1);
    };
    assert_eq!(ineligible_reason(ordered), Ineligible::OutsideFailsafe { released: false });
}

/// No member is writing, and only the operator can know whether the new member's data is current.
/// Spec: FS-4.
#[test]
fn late_joiner_needs_explicit_failover_after_release() {
    let released = |c: &mut Case| {
        c.cluster.members.insert(2, c.member.clone());
        c.cluster.failsafe = Some(Failsafe { released: true, ..Failsafe::default() });
    };
    assert_eq!(ineligible_reason(released), Ineligible::OutsideFailsafe { released: true });
    assert_eligible(|c| {
        released(c);
        c.wanted = true;
    });
}

/// Otherwise the arbiter would choose the member and the grant would be refused, repeatedly. A
/// leader would even stop for it.
#[test]
fn member_being_removed_is_ineligible() {
    let removes = |c: &mut Case, id| drop(c.cluster.removing.insert(id, String::from("b")));
    assert_eq!(ineligible_reason(|c| removes(c, 2)), Ineligible::IsRemoved);
    assert_eligible(|c| removes(c, 1));
}

#[test]
fn unresponsive_postgres_is_ineligible() {
    let state = PgState::Stopped;
    let down = |c: &mut Case| c.facts().state = PgState::Stopped;
    assert_eq!(ineligible_reason(down), Ineligible::NotAnswering { state });
    let empty = |c: &mut Case| {
        (c.facts().state, c.facts().sql) = (PgState::Stopped, None);
        c.facts().data = DataDirectory::Incomplete;
    };
    assert_eq!(ineligible_reason(empty), Ineligible::NoCompleteCopy { state });
    assert_eligible(|c| c.facts().data = DataDirectory::Incomplete);
    let denied = |c: &mut Case| {
        c.facts().sql = None;
        c.facts().sql_failure = Some(SqlFailure { text: "no".into(), denied: true });
    };
    assert_eq!(ineligible_reason(denied), Ineligible::Denied { failure: "no".into() });
}

/// The old leader may regain the lease. While a leader runs, a writable member is not a candidate.
#[test]
fn only_standby_is_eligible_while_leader_runs() {
    let writes = |c: &mut Case, leader_runs| {
        (c.sql().in_recovery, c.sql().flush_lsn) = (false, Lsn(5_000_000));
        c.leader_runs = leader_runs;
    };
    assert_eligible(|c| writes(c, false));
    assert_eq!(ineligible_reason(|c| writes(c, true)), Ineligible::NotStandby);
}

#[test]
fn foreign_system_identifier_is_ineligible() {
    let system_identifier = String::from("9");
    let foreign = |c: &mut Case| c.sql().system_identifier = "9".into();
    assert_eq!(ineligible_reason(foreign), Ineligible::ForeignCluster { system_identifier });
}

/// Choosing another member would discard manual writes on the named member, which may only be
/// restarting.
/// Spec: PA-30.
#[test]
fn pause_allows_no_substitute_for_named_candidate() {
    let evaluate = |handing_over, member: &str, wanted| {
        let mut case = healthy();
        case.cluster.pause = Some(Pause { handing_over, ..Pause::default() });
        (case.member.name, case.wanted) = (member.into(), wanted);
        case.evaluate().err()
    };
    assert_eq!(evaluate(false, "c", true), Some(Ineligible::NotNamed));
    assert_eq!(evaluate(false, "b", true), None);
    assert_eq!(evaluate(true, "c", true), None, "a leader has already stopped for the handover");
    assert_eq!(evaluate(false, "c", false), None, "no candidate was named");
}

/// The arbiter evaluates the same inputs once the leader has stopped.
#[test]
fn election_is_derived_from_request() {
    let lease = Some(Lease::new(1, 4, 6_000, Purpose::Lead));
    let status = Status { optime: Lsn(900), timeline: 5 };
    let (led, dynamic) =
        (ClusterState { lease, status, ..ClusterState::default() }, Dynamic::default());
    let free = ClusterState { lease: None, ..led.clone() };
    let of = |cluster: &ClusterState, on, leader: Option<&str>| {
        let (leader, candidate) = (leader.map(str::to_owned), Some(String::from("b")));
        let request = FailoverRequest { leader, candidate, scheduled_at: None };
        let last = LastLeader { epoch: 4, on, at: Lsn(700), left: None };
        let about = (&last, &cluster.timelines);
        let made = Election::of_request((cluster, &dynamic), about, &request);
        assert_eq!((made.wanted, made.optime), (Some("b"), Lsn(900)));
        (made.timeline, made.forced, made.leader_runs)
    };
    assert_eq!((of(&led, 3, Some("a")), of(&free, 6, None)), ((5, false, true), (6, true, false)));
}

/// An operator sees the rule as one message, with its values next to it.
/// Spec: QC-51.
#[test]
fn reason_has_message_and_inputs() {
    let lags = Ineligible::Lags { timeline: 3, position: Lsn(16), lag_bytes: 5 };
    assert_eq!(lags.to_string(), "lags more than maximum_lag_on_failover");
    assert_eq!(lags.inputs(), "timeline=3 position=0/10 lag_bytes=5");
    assert_eq!(Ineligible::Witness.inputs(), "");
    let few = Ineligible::NoQuorum { answered: 1, needed: 2 };
    assert_eq!(
        few.to_string(),
        "may lack commits because too few members of the synchronous set respond"
    );
    assert_eq!(few.inputs(), "answered=1 needed=2");
}

#[test]
fn each_reason_formats_its_inputs() {
    let (timeline, position, state) = (3, Lsn(16), PgState::Stopped);
    let names = |names: [&str; 2]| names.map(str::to_owned).to_vec();
    for (reason, inputs) in [
        (Ineligible::NoCompleteCopy { state }, "stopped"),
        (Ineligible::NotAnswering { state }, "stopped"),
        (Ineligible::Denied { failure: "no".into() }, "no"),
        (Ineligible::UnknownTimeline { timeline, position }, "timeline=3 position=0/10"),
        (Ineligible::ForeignCluster { system_identifier: "7".into() }, "system_identifier=7"),
        (Ineligible::NotSynchronous { sync_standby: names(["a", "b"]) }, "sync_standby=a,b"),
        (Ineligible::StillStreams { name: "a".into() }, "member=a"),
        (Ineligible::BehindAnother { name: "a".into(), position }, "member=a position=0/10"),
        (
            Ineligible::OlderTimeline { timeline, position, lag_bytes: 5 },
            "timeline=3 position=0/10 lag_bytes=5",
        ),
        (
            Ineligible::OtherCopy { copy: 7, synchronous: 8 },
            "copy=0000000000000007 synchronous=0000000000000008",
        ),
    ] {
        assert_eq!(reason.inputs(), inputs, "{reason}");
    }
}

#[test]
fn diverged_member_needs_failover_that_names_it() {
    use crate::cluster::facts::contradiction::Stuck;
    for differs in [true, false] {
        let mut case = healthy();
        case.facts().contradictions.stuck = Some(Stuck { at: Lsn(8), differs });
        for request in [(false, false), (true, false), (false, true), (true, true)] {
            (case.wanted, case.forced) = request;
            assert_eq!(case.evaluate().is_ok(), !differs && request == (true, true), "{request:?}");
        }
    }
}

#[test]
fn member_with_another_sort_order_must_be_named_unless_it_only_follows() {
    let mut case = healthy();
    let facts = case.facts.as_mut().expect("facts");
    crate::cluster::sort_order::tests::make_different(&mut case.cluster, facts);
    assert_eq!(case.evaluate(), Err(Ineligible::SortsDifferently));
    assert!(!is_promotable(case.facts.as_ref().expect("facts"), &case.cluster));
    case.wanted = true;
    assert!(case.evaluate().is_ok());
    case.wanted = false;
    case.dynamic =
        Dynamic::from_value(Some(&serde_json::json!({"standby_cluster": {"host": "a"}})));
    assert!(case.evaluate().is_ok());
    case.dynamic.leaves_standby = true;
    assert_eq!(case.evaluate(), Err(Ineligible::SortsDifferently));
}

/// Promise P2.
#[test]
fn member_that_lost_wal_since_its_election_must_be_named() {
    use crate::cluster::state::{Decision, MemberVerdict};
    let elected_at = |timeline, lsn| {
        let (member, outcome) = (String::from("b"), String::from("chosen"));
        let mut chosen =
            MemberVerdict { member, outcome, rule: String::new(), inputs: String::new() };
        chosen.add_position(timeline, Lsn(lsn));
        let (winner, reason, at) = (Some("b".into()), String::new(), String::new());
        let mut case = healthy();
        case.cluster.decisions.push(Decision {
            epoch: 1,
            winner,
            reason,
            verdicts: vec![chosen],
            at,
        });
        case.cluster.members.insert(1, Member { name: "a".into(), ..Member::default() });
        case
    };
    let mut case = elected_at(3, 5_000_008);
    let lost =
        Ineligible::LostSinceElection { timeline: 3, position: Lsn(5_000_000), lag_bytes: 8 };
    assert_eq!(case.evaluate(), Err(lost));
    (case.wanted, case.forced) = (true, true);
    assert!(case.evaluate().is_ok());
    assert!(elected_at(3, 5_000_000).evaluate().is_ok());
    assert!(elected_at(2, 5_000_008).evaluate().is_ok(), "a later timeline has begun");
    let mut alone = elected_at(3, 5_000_008);
    alone.cluster.members.clear();
    assert!(alone.evaluate().is_ok());
}
