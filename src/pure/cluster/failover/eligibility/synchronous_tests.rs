//! Tests of eligibility in synchronous mode.
use super::tests::{Case, assert_eligible, healthy, ineligible_reason};
use super::*;
use crate::cluster::facts::sql::{ANY_TIMELINE, SqlFacts};
use crate::cluster::state::Initialize;
use crate::cluster::state::lease_end::LeaseEnd;
use crate::postgres::state::PgState;
use crate::postgres::wal::timeline_history::Switch;

#[test]
fn non_synchronous_member_needs_explicit_failover() {
    let outside = |c: &mut Case| {
        c.dynamic.synchronous_mode = SynchronousMode::On;
        let sync_standby = vec![String::from("c")];
        c.cluster.sync = Some(Sync { leader: "a".into(), sync_standby, ..Sync::default() });
    };
    let sync_standby = vec![String::from("c")];
    assert_eq!(
        ineligible_reason(outside),
        Ineligible::NotSynchronous { sync_standby: sync_standby.clone() }
    );
    let switchover = |c: &mut Case| {
        outside(c);
        c.wanted = true;
    };
    assert_eq!(ineligible_reason(switchover), Ineligible::NotSynchronous { sync_standby });
    assert_eligible(|c| {
        switchover(c);
        c.forced = true;
    });
    let copied = |c: &mut Case| {
        outside(c);
        let sync = c.cluster.sync.as_mut().expect("one");
        sync.sync_standby = vec![String::from("b")];
        sync.copies = [(String::from("b"), 8)].into();
    };
    assert_eq!(ineligible_reason(copied), Ineligible::OtherCopy { copy: 7, synchronous: 8 });
}

/// The last leader's unacknowledged WAL must not keep its only synchronous standby from leading.
#[test]
fn synchronous_standby_may_lack_unacknowledged_wal() {
    let behind = |c: &mut Case| {
        c.dynamic.synchronous_mode = SynchronousMode::On;
        let sync_standby = vec![String::from("b")];
        c.cluster.sync = Some(Sync { leader: "a".into(), sync_standby, ..Sync::default() });
        c.sql().receive_lsn = Lsn(1);
    };
    assert_eligible(behind);
    assert_eligible(|c| {
        behind(c);
        (c.sql().timeline, c.dynamic.check_timeline) = (2, true);
    });
    let leader_runs = |c: &mut Case| {
        behind(c);
        c.leader_runs = true;
    };
    assert!(matches!(ineligible_reason(leader_runs), Ineligible::Lags { .. }));
    let with_local_commits = |c: &mut Case| {
        behind(c);
        c.cluster.sync.iter_mut().for_each(|sync| sync.has_local_commits = true);
    };
    assert!(matches!(ineligible_reason(with_local_commits), Ineligible::Lags { .. }));
    let without_a_set = |c: &mut Case| {
        behind(c);
        c.cluster.sync = None;
    };
    assert!(matches!(ineligible_reason(without_a_set), Ineligible::Lags { .. }));
}

/// The lease was granted to member a, with timeline 5 reserved. Until that timeline starts, a has
/// acknowledged nothing, and the previous set applies.
#[test]
fn unused_grant_keeps_previous_synchronous_set() {
    let sync_standby = vec![String::from("b")];
    let before = Sync { leader: "c".into(), sync_standby, ..Sync::default() };
    let granted = before.clone().granted("a".into(), Some(7), 5);
    let member = Member { name: "a".into(), ..Member::default() };
    let holds = |copy, data, timeline| {
        let sql = SqlFacts { in_recovery: true, timeline, ..SqlFacts::default() };
        let sql = Some(sql).filter(|_| timeline > 0);
        let facts = Facts { copy, data, sql, ..Facts::default() };
        let leader = Candidate { id: 1, member: &member, fresh: Some(&facts) };
        effective_set(&granted, &[leader]) == &before
    };
    assert!(holds(7, DataDirectory::Unknown, 4), "the member is still on the previous timeline");
    assert!(!holds(7, DataDirectory::Unknown, 5), "the member has started its timeline");
    assert!(
        !holds(7, DataDirectory::Unknown, 0),
        "an unresponsive member may have been the leader"
    );
    assert!(
        !holds(8, DataDirectory::Unknown, 4),
        "the replaced data directory may have been promoted"
    );
    assert!(
        holds(7, DataDirectory::Incomplete, 0),
        "an incomplete data directory is never promoted"
    );
    assert!(!holds(0, DataDirectory::Incomplete, 0), "there is no copy ID to compare");
    for (in_recovery, timeline) in [(false, 4), (true, 0)] {
        let sql = Some(SqlFacts { in_recovery, timeline, ..SqlFacts::default() });
        let facts = Facts { copy: 7, sql, ..Facts::default() };
        let leader = Candidate { id: 1, member: &member, fresh: Some(&facts) };
        assert_eq!(
            effective_set(&granted, &[leader]),
            &granted,
            "the member is writable or reports no timeline"
        );
    }
}

/// Its commits would be mistaken for that leader's, so more of the leader's commits could be lost
/// than is allowed. Promise P2.
#[test]
fn second_primary_with_timeline_collision_is_ineligible() {
    let left = |at| Switch { timeline: 2, at: Lsn(at) };
    let wrote = |c: &mut Case, leader: u64| {
        (c.sql().beside_on, c.sql().left) = (3, Some(left(4_990_000)));
        c.cluster.timelines.record(3, &[left(leader)]);
    };
    assert_eq!(ineligible_reason(|c| wrote(c, 4_990_000)), Ineligible::WroteBeside);
    let unread = |c: &mut Case| {
        wrote(c, 4_990_000);
        c.sql().beside_on = ANY_TIMELINE;
    };
    assert_eq!(
        ineligible_reason(unread),
        Ineligible::WroteBeside,
        "the member may have been a second primary"
    );
    assert_eligible(|c| {
        wrote(c, 4_990_000);
        c.wanted = true; // the operator chooses it explicitly
    });
    let mut apart = healthy();
    wrote(&mut apart, 4_995_000);
    apart.dynamic.check_timeline = false;
    assert_eq!(
        apart.evaluate(),
        Ok((2, Lsn(4_990_000))),
        "different switch points distinguish the timelines"
    );
}

#[test]
fn without_quorum_any_synchronous_standby_is_eligible() {
    let c = healthy();
    let evaluate = |quorum| {
        let mut case = healthy();
        let sync_standby = vec![String::from("b"), String::from("c")];
        let sync = Sync { leader: "a".into(), sync_standby, quorum, ..Sync::default() };
        case.cluster.sync = Some(sync);
        case.dynamic.synchronous_mode = SynchronousMode::On;
        case.sql().receive_lsn = Lsn(4_999_999);
        let other = Member { name: "c".into(), ..Member::default() };
        let all = [
            Candidate { id: 2, member: &case.member, fresh: case.facts.as_ref() },
            Candidate { id: 3, member: &other, fresh: c.facts.as_ref() },
        ];
        let election = Election {
            cluster: &case.cluster,
            dynamic: &case.dynamic,
            timelines: &case.cluster.timelines,
            optime: Lsn(5_000_000),
            timeline: 3,
            led_on: None,
            wanted: None,
            forced: false,
            is_scheduled: false,
            leader_runs: false,
        };
        eligible(&election, &all, &all[0])
    };
    assert_eq!(evaluate(0), Ok((3, Lsn(4_999_999))), "each standby holds every commit");
    let (name, position) = (String::from("c"), Lsn(5_000_000));
    assert_eq!(evaluate(1), Err(Ineligible::BehindAnother { name, position }));
}

/// Member a led on timeline 3, b and c are its quorum standbys, and c is down. Promise P2.
#[test]
fn last_primary_that_lost_wal_proves_nothing() {
    let are_eligible = |optime, positions: [u64; 2]| {
        let sync_standby = vec![String::from("b"), String::from("c")];
        let sync = Some(Sync { leader: "a".into(), sync_standby, quorum: 1, ..Sync::default() });
        let initialize = Initialize::Done { system_identifier: String::new() };
        let cluster = ClusterState { sync, initialize, ..ClusterState::default() };
        let dynamic = Dynamic { synchronous_mode: SynchronousMode::Quorum, ..Dynamic::default() };
        let last = LastLeader {
            epoch: 4,
            on: if optime == 0 { 0 } else { 3 },
            at: Lsn(optime),
            left: None,
        };
        let request = FailoverRequest::default();
        let election =
            Election::of_request((&cluster, &dynamic), (&last, &cluster.timelines), &request);
        let members = ["a", "b"].map(|name| Member { name: name.into(), ..Member::default() });
        let facts = positions.map(|at| {
            let sql = SqlFacts {
                in_recovery: true,
                timeline: 3,
                receive_lsn: Lsn(at),
                ..SqlFacts::default()
            };
            Facts {
                has_postgres: true,
                state: PgState::Running,
                sql: Some(sql),
                ..Facts::default()
            }
        });
        let all = [0, 1].map(|at: usize| Candidate {
            id: at as u64,
            member: &members[at],
            fresh: Some(&facts[at]),
        });
        all.map(|candidate| eligible(&election, &all, &candidate).is_ok())
    };
    assert_eq!(are_eligible(500, [500, 500]), [true, true]);
    assert_eq!(are_eligible(900, [500, 500]), [false, false]);
    assert_eq!(are_eligible(500, [500, 600]), [false, false]);
    assert_eq!(are_eligible(0, [500, 600]), [false, false], "all daemons have restarted");
    assert_eq!(are_eligible(8192, [500, 500]), [true, true], "the last record is incomplete");
}

/// No daemon remembers the leader's timeline, and a standby has followed its manual promotion.
#[test]
fn wal_after_manual_promotion_is_not_lost_wal() {
    let mut leader = healthy();
    leader.cluster.sync = Some(Sync { leader: "b".into(), ..Sync::default() });
    (leader.sql().beside_on, leader.sql().left) = (3, Some(Switch { timeline: 2, at: Lsn(100) }));
    let election = Election {
        cluster: &leader.cluster,
        dynamic: &leader.dynamic,
        timelines: &leader.cluster.timelines,
        optime: Lsn(0),
        timeline: 3,
        led_on: None,
        wanted: None,
        forced: false,
        is_scheduled: false,
        leader_runs: false,
    };
    for (timeline, lost) in [(3, 0), (2, 4_999_900)] {
        let mut standby = healthy();
        (standby.member.name, standby.sql().timeline) = ("c".into(), timeline);
        let all = [(2, &leader), (3, &standby)].map(|(id, it)| Candidate {
            id,
            member: &it.member,
            fresh: it.facts.as_ref(),
        });
        assert_eq!(reverted::lost_bytes(&election, &all, "b", Lsn(100)), lost, "{timeline}");
    }
}

#[test]
fn replica_outside_the_quorum_needs_the_end_of_a_clean_shutdown() {
    let stopped = |c: &mut Case, change: fn(&mut LeaseEnd)| {
        c.dynamic.synchronous_mode = SynchronousMode::Quorum;
        c.cluster.sync = Some(Sync { leader: "a".into(), ..Sync::default() });
        let (epoch, position) = (c.cluster.epoch, Some((c.sql().timeline, c.sql().position())));
        let mut end =
            LeaseEnd { epoch, holder: "a".into(), position, clean: true, ..LeaseEnd::default() };
        change(&mut end);
        c.cluster.lease_end = Some(end.into());
    };
    assert_eligible(|c| stopped(c, |_| ()));
    let doubts: [fn(&mut LeaseEnd); 5] = [
        |end| end.observed.position = end.position.map(|(on, lsn)| (on, Lsn(lsn.0 + 8))),
        |end| end.clean = false,
        |end| end.epoch += 1,
        |end| end.holder = "c".into(),
        |end| end.position = end.position.map(|(timeline, lsn)| (timeline, Lsn(lsn.0 + 1))),
    ];
    for doubt in doubts {
        let outside = Ineligible::NotSynchronous { sync_standby: Vec::new() };
        assert_eq!(ineligible_reason(|c| stopped(c, doubt)), outside);
    }
}
