use super::*;
use crate::cluster::facts::Phase;
use crate::cluster::facts::slot_gap::{SlotClient, SlotGap};
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::failover::timelines::Timelines;
use crate::cluster::state::{FailoverRequest, Lease, Member, Purpose, Sync};
use crate::config::{Dynamic, SynchronousMode};
use crate::postgres::state::PgState;
use crate::postgres::wal::timeline_history::Switch;

fn election<'a>(cluster: &'a ClusterState, dynamic: &'a Dynamic) -> Election<'a> {
    let timelines = &cluster.timelines;
    Election {
        cluster,
        dynamic,
        timelines,
        optime: Lsn(2_000_000),
        timeline: 3,
        led_on: None,
        wanted: None,
        forced: false,
        is_scheduled: false,
        leader_runs: false,
    }
}

fn facts(timeline: u32, position: u64) -> Facts {
    let receive_lsn = Lsn(position);
    let sql = SqlFacts { in_recovery: true, timeline, receive_lsn, ..SqlFacts::default() };
    Facts { has_postgres: true, state: PgState::Running, sql: Some(sql), ..Facts::default() }
}

#[test]
fn rebuilding_member_is_ineligible() {
    let (cluster, dynamic) = (ClusterState::default(), Dynamic::from_value(None));
    for (phase, leads) in [(Phase::Following, true), (Phase::Rebuilding, false)] {
        let known = Facts { phase, ..facts(3, 2_000_000) };
        let candidate = Candidate { id: 1, member: &Member::default(), fresh: Some(&known) };
        assert_eq!(rank(&election(&cluster, &dynamic), &[candidate], None).0.is_some(), leads);
    }
}

/// Spec: TG-5.
#[test]
fn losing_verdict_uses_patroni_wording() {
    let (cluster, dynamic) = (ClusterState::default(), Dynamic::from_value(None));
    let rule = |at: u64, priority: i64| {
        let tagged = |position, priority: i64| Facts {
            tags: (&serde_json::json!({ "failover_priority": priority })).into(),
            ..facts(3, position)
        };
        let (a, b) = (tagged(at, priority), tagged(2_000_000, 2));
        let member = |name: &str| Member { name: name.to_owned(), ..Member::default() };
        let (first, second) = (member("a"), member("b"));
        let candidates = [
            Candidate { id: 1, member: &first, fresh: Some(&a) },
            Candidate { id: 2, member: &second, fresh: Some(&b) },
        ];
        let (winner, verdicts) = rank(&election(&cluster, &dynamic), &candidates, None);
        let loser = if winner == Some(1) { 1 } else { 0 };
        verdicts[loser].rule.clone()
    };
    assert_eq!(rule(1_999_000, 5), "Wal position of b is ahead of my wal position");
    assert_eq!(
        rule(2_000_000, 1),
        "b has equally tolerable WAL position and priority 2, while this node has priority 1"
    );
    assert_eq!(rule(2_000_000, 2), "ranks equally with a, whose name sorts first");
}

/// At equal WAL positions, the number of ready logical slots takes precedence over the failover
/// priority.
/// Spec: SL-47.
#[test]
fn more_ready_logical_slots_break_position_tie() {
    let (cluster, dynamic) = (ClusterState::default(), Dynamic::from_value(None));
    let winner = |position: u64, slots: usize| {
        let tags = (&serde_json::json!({"failover_priority": 9})).into();
        let a = Facts { tags, ..facts(3, 2_000_000) };
        let b = Facts { logical_slots_ready: slots, ..facts(3, position) };
        let member = Member::default();
        let one = |id, fresh| Candidate { id, member: &member, fresh: Some(fresh) };
        rank(&election(&cluster, &dynamic), &[one(1, &a), one(2, &b)], None).0
    };
    assert_eq!(winner(2_000_000, 1), Some(2));
    assert_eq!(winner(2_000_000, 0), Some(1), "priority decides");
    assert_eq!(winner(1_999_999, 1), Some(1), "slots never outweigh a commit");
}

/// Promise P11.
#[test]
fn gap_outweighs_priority_only_if_slot_is_in_use() {
    let (cluster, dynamic) = (ClusterState::default(), Dynamic::from_value(None));
    let wins_with_gap = |client, position, priority: i64| {
        let tags = (&serde_json::json!({"failover_priority": priority})).into();
        let (a, mut b) = (facts(3, 2_000_000), Facts { tags, ..facts(3, position) });
        let gap = SlotGap { slot: "site".into(), bytes: 1, client };
        b.slot_gaps.push(gap);
        let member = Member::default();
        let one = |id, fresh| Candidate { id, member: &member, fresh: Some(fresh) };
        rank(&election(&cluster, &dynamic), &[one(1, &a), one(2, &b)], None).0 == Some(2)
    };
    assert!(!wins_with_gap(SlotClient::Disconnected, 2_000_000, 9));
    assert!(wins_with_gap(SlotClient::Connected, 2_000_001, 1), "slots never outweigh a commit");
    assert!(wins_with_gap(SlotClient::Absent, 2_000_000, 9));
    assert!(!wins_with_gap(SlotClient::Absent, 2_000_000, 1));
}

/// After a planned switchover, the old leader and its successor have the same WAL. A successor that
/// cannot be promoted must not keep winning the tie by its name. Promise P7.
#[test]
fn failed_promotion_ranks_last_until_new_timeline_starts() {
    let (cluster, dynamic) = (ClusterState::default(), Dynamic::from_value(None));
    let winner = |failed: [u32; 2], wanted: Option<&str>| {
        let known = failed.map(|failed_timeline| Facts { failed_timeline, ..facts(3, 2_000_000) });
        let members = ["a", "b"].map(|name| Member { name: name.to_owned(), ..Member::default() });
        let one =
            |at: usize| Candidate { id: at as u64, member: &members[at], fresh: Some(&known[at]) };
        let election = Election { wanted, ..election(&cluster, &dynamic) };
        rank(&election, &[one(0), one(1)], None).0
    };
    assert_eq!(winner([0, 0], None), Some(0), "the name decides");
    assert_eq!(winner([4, 0], None), Some(1));
    assert_eq!(winner([4, 5], None), Some(0), "the other member failed later");
    assert_eq!(winner([3, 0], None), Some(0), "a leader has since started that timeline");
    assert_eq!(winner([4, 0], Some("a")), Some(0), "the operator named this member");
}

#[test]
fn winners_verdict_names_what_decided_a_tie() {
    let (cluster, dynamic) = (ClusterState::default(), Dynamic::from_value(None));
    let members = ["a", "b"].map(|name| Member { name: name.to_owned(), ..Member::default() });
    let rule = |first: Facts| {
        let known = [first, facts(3, 2_000_000)];
        let one =
            |at: usize| Candidate { id: at as u64, member: &members[at], fresh: Some(&known[at]) };
        rank(&election(&cluster, &dynamic), &[one(0), one(1)], None).1.remove(0).rule
    };
    assert_eq!(rule(facts(3, 2_000_000)), "ties with b at 0/1E8480 and is chosen by name");
    let ready = Facts { logical_slots_ready: 1, ..facts(3, 2_000_000) };
    assert!(rule(ready).ends_with("because it has more logical slots ready"));
}

/// The verdict explains to the operator why commits were lost.
#[test]
fn verdict_mentions_failed_promotion() {
    let (cluster, dynamic) = (ClusterState::default(), Dynamic::from_value(None));
    let members = ["a", "b"].map(|name| Member { name: name.to_owned(), ..Member::default() });
    let rules = |failed_timeline| {
        let known = [Facts { failed_timeline, ..facts(3, 2_000_000) }, facts(3, 1_999_999)];
        let one =
            |at: usize| Candidate { id: at as u64, member: &members[at], fresh: Some(&known[at]) };
        let (_, verdicts) = rank(&election(&cluster, &dynamic), &[one(0), one(1)], None);
        verdicts.into_iter().map(|verdict| verdict.rule).collect::<Vec<_>>()
    };
    let behind = "Wal position of a is ahead of my wal position";
    assert_eq!(rules(0), ["is furthest ahead", behind]);
    let failed = "is eligible, but ranks after b because its own last promotion failed";
    assert_eq!(
        rules(4),
        [
            failed,
            "is preferred over a member that is further ahead but whose last promotion failed"
        ]
    );
}

/// One standby has received all WAL but delays replay, and the other has restored all WAL from an
/// archive. A single byte decides, and the smaller backlog wins a tie. The leader that hands over
/// and the arbiter must choose the same member.
#[test]
fn leader_and_arbiter_break_ties_alike() {
    let (cluster, dynamic) = (ClusterState::default(), Dynamic::from_value(None));
    let standby = |received, replayed| {
        let mut facts = facts(3, received);
        facts.sql.iter_mut().for_each(|sql| sql.replay_lsn = Lsn(replayed));
        facts
    };
    let chosen = |late: (&str, u64), restored: (&str, u64)| {
        let member = |name: &str| Member { name: name.to_owned(), ..Member::default() };
        let members = [member(late.0), member(restored.0)];
        let known = [standby(late.1, 9), standby(9, restored.1)];
        let one =
            |at: usize| Candidate { id: at as u64, member: &members[at], fresh: Some(&known[at]) };
        let (all, election) = ([one(0), one(1)], election(&cluster, &dynamic));
        let by_leader = furthest(&election, &all, all.iter()).map(str::to_owned);
        let (by_arbiter, _) = rank(&election, &all, None);
        let by_arbiter = by_arbiter.map(|id| members[id as usize].name.clone());
        assert_eq!(by_leader, by_arbiter);
        by_leader.expect("both members are eligible")
    };
    assert_eq!(chosen(("a", 2_000_000), ("b", 2_000_000)), "b");
    assert_eq!(chosen(("b", 2_000_000), ("a", 2_000_000)), "a");
    assert_eq!(chosen(("a", 1_999_999), ("b", 2_000_000)), "b");
    assert_eq!(chosen(("b", 2_000_000), ("a", 1_999_999)), "b");
}

/// The member keeps its name, but its new data directory has never acknowledged a commit.
#[test]
fn sync_member_with_replaced_data_is_ineligible() {
    let sync = Sync {
        leader: String::from("a"),
        sync_standby: vec![String::from("b")],
        copies: [(String::from("a"), 3), (String::from("b"), 7)].into(),
        ..Sync::default()
    };
    let cluster = ClusterState { sync: Some(sync), ..ClusterState::default() };
    let mode = SynchronousMode::On;
    let dynamic = Dynamic { synchronous_mode: mode, ..Dynamic::from_value(None) };
    let leads = |name: &str, copy| {
        let known = Facts { copy, ..facts(3, 2_000_000) };
        let member = Member { name: name.to_owned(), ..Member::default() };
        let candidate = Candidate { id: 1, member: &member, fresh: Some(&known) };
        rank(&election(&cluster, &dynamic), &[candidate], None).0.is_some()
    };
    assert!(leads("a", 3) && leads("b", 7));
    assert!(!leads("a", 4) && !leads("b", 3) && !leads("b", 0) && !leads("c", 7));
}

/// The operator named `b`, which lags. It was granted the lease but was never promoted. As soon as
/// `b` may have acknowledged commits, those commits must be preserved.
/// Spec: QC-14, QC-54, QC-37.
#[test]
fn previous_sync_set_applies_after_unused_grant() {
    let mode = SynchronousMode::On;
    let dynamic = Dynamic { synchronous_mode: mode, ..Dynamic::from_value(None) };
    let old = Sync { leader: String::from("a"), sync_standby: vec![], ..Sync::default() };
    let sync = old.granted(String::from("b"), Some(7), 4);
    let cluster = ClusterState { sync: Some(sync), ..ClusterState::default() };
    let member = |name: &str| Member { name: name.to_owned(), ..Member::default() };
    let (a, b) = (member("a"), member("b"));
    let winner = |b_is: Option<Facts>| {
        let a_is = facts(3, 2_000_000);
        let candidates = [
            Candidate { id: 1, member: &a, fresh: Some(&a_is) },
            Candidate { id: 2, member: &b, fresh: b_is.as_ref() },
        ];
        rank(&election(&cluster, &dynamic), &candidates, None).0
    };
    let copy = |copy, timeline| Some(Facts { copy, ..facts(timeline, 500_000) });
    assert_eq!(winner(copy(7, 3)), Some(1), "b reports that it never led");
    assert_eq!(winner(copy(7, 4)), Some(2), "b led and has the commits that it acknowledged");
    assert_eq!((winner(copy(8, 3)), winner(None)), (None, None), "it is unknown whether b led");
}

/// The last leader reported writing on timeline 4, which is not recorded yet.
#[test]
fn ranking_uses_switch_point_reported_by_last_leader() {
    let (cluster, dynamic) = (ClusterState::default(), Dynamic::from_value(None));
    let mut timelines = Timelines::default();
    timelines.record(4, &[Switch { timeline: 3, at: Lsn(500_000) }]);
    let (old, member) = (facts(3, 2_000_000), Member::default());
    let candidate = || Candidate { id: 1, member: &member, fresh: Some(&old) };
    let election = election(&cluster, &dynamic);
    assert_eq!(rank(&election, &[candidate()], None).0, Some(1));
    let election = Election { timelines: &timelines, ..election };
    assert_eq!(
        rank(&election, &[candidate()], None).0,
        None,
        "WAL beyond the switch point is not progress"
    );
}

/// A switchover is scheduled for 2030, and the leader fails today. The lag limit applies to the
/// scheduled candidate as to any other. The verdict explains why the request did not apply.
/// Spec: SD-6, SW-5, HA-2.
#[test]
fn scheduled_request_does_not_waive_lag_limit() {
    let request = FailoverRequest {
        leader: Some(String::from("a")),
        candidate: Some(String::from("b")),
        scheduled_at: Some(String::from("2030-01-01T00:00:00+00:00")),
    };
    let mut cluster = ClusterState { failover: Some(request), ..ClusterState::default() };
    let dynamic = Dynamic::from_value(None);
    let (near, far) = (facts(3, 1_999_000), facts(2, 500_000));
    let member = |name: &str| Member { name: name.to_owned(), ..Member::default() };
    let (b, c) = (member("b"), member("c"));
    let decide = |cluster: &ClusterState| {
        let wanted = cluster.active_request().and_then(|f| f.candidate.as_deref());
        let election = Election { wanted, ..election(cluster, &dynamic) };
        let far = Candidate { id: 1, member: &b, fresh: Some(&far) };
        rank(&election, &[far, Candidate { id: 2, member: &c, fresh: Some(&near) }], None)
    };
    let (winner, verdicts) = decide(&cluster);
    assert_eq!(winner, Some(2), "{verdicts:?}");
    assert_eq!(verdicts[1].rule, "is the only eligible member");
    assert!(verdicts[0].inputs.ends_with("order=\"scheduled for 2030-01-01T00:00:00+00:00\""));
    cluster.failover_in_force = true;
    let (winner, verdicts) = decide(&cluster);
    assert_eq!(winner, Some(1), "the leader handed over");
    let rules = [&*verdicts[0].rule, &*verdicts[1].rule];
    assert_eq!(
        rules,
        ["was named by the operator", "is eligible, but b was named by the operator"]
    );
}

/// A partitioned former leader kept writing. Its successor had started timeline 3 and is now down.
#[test]
fn wal_beyond_switch_point_is_not_counted() {
    let mut cluster = ClusterState::default();
    cluster.timelines.record(3, &[Switch { timeline: 2, at: Lsn(500_000) }]);
    let dynamic = Dynamic { check_timeline: false, ..Dynamic::default() };
    let (old, member) = (facts(2, 1_900_000), Member::default());
    let candidate = Candidate { id: 1, member: &member, fresh: Some(&old) };
    let (winner, verdicts) = rank(&election(&cluster, &dynamic), &[candidate], None);
    assert_eq!(winner, None, "{verdicts:?}");
    assert!(verdicts[0].inputs.contains("lag_bytes=1500000"), "{verdicts:?}");
    // Timeline 3 was reserved for a leader that failed, so 4 branches directly off 2.
    let mut skipped = ClusterState::default();
    skipped.timelines.record(4, &[Switch { timeline: 2, at: Lsn(500_000) }]);
    let candidate = Candidate { id: 1, member: &member, fresh: Some(&old) };
    assert_eq!(rank(&election(&skipped, &dynamic), &[candidate], None).0, None);
    let unknown = ClusterState::default();
    let candidate = Candidate { id: 1, member: &member, fresh: Some(&old) };
    assert_eq!(rank(&election(&unknown, &dynamic), &[candidate], None).0, Some(1));
}

/// n0 led in dc1. n1 is in dc1, and n2 and n3 are in dc2 and have higher priorities.
/// Spec: SIT-2.
#[test]
fn last_leaders_site_outranks_priority_but_not_data() {
    let member = |(id, site): (u64, &str)| {
        let mut member = Member { name: format!("n{id}"), ..Member::default() };
        member.tags.set_site(Some(site));
        (id, member)
    };
    let members = [(0, "dc1"), (1, "dc1"), (2, "dc2"), (3, "dc2")].map(member).into();
    let (reason, verdicts, at) = (String::new(), Vec::new(), String::new());
    let winner = Some("n0".into());
    let decisions =
        vec![crate::cluster::state::Decision { epoch: 1, winner, reason, verdicts, at }];
    let cluster = ClusterState { members, decisions, ..ClusterState::default() };
    let dynamic = Dynamic::default();
    let ranked = |n1: Option<u64>, slots_in_dc2: usize, leader_runs: bool| {
        let remote = |priority: i64| Facts {
            tags: (&serde_json::json!({ "failover_priority": priority })).into(),
            logical_slots_ready: slots_in_dc2,
            ..facts(3, 2_000_000)
        };
        let known = [None, n1.map(|at| facts(3, at)), Some(remote(3)), Some(remote(4))];
        let all = cluster.members.iter().zip(&known);
        let all: Vec<_> = all
            .map(|((id, member), it)| Candidate { id: *id, member, fresh: it.as_ref() })
            .collect();
        rank(&Election { leader_runs, ..election(&cluster, &dynamic) }, &all, None)
    };
    let (winner, verdicts) = ranked(Some(2_000_000), 0, false);
    assert_eq!(winner, Some(1));
    assert!(verdicts[1].rule.ends_with("is chosen because it is in site dc1"), "{verdicts:?}");
    assert_eq!(verdicts[3].rule, "ties with n1, which is preferred because it is in site dc1");
    assert_eq!(ranked(Some(1_999_999), 0, false).0, Some(3), "n1 lacks WAL");
    assert_eq!(ranked(Some(2_000_000), 1, false).0, Some(3), "n1 lacks a logical slot");
    assert_eq!(ranked(None, 0, false).0, Some(3), "no member of dc1 is left");
    assert_eq!(ranked(Some(1_999_999), 0, true).0, Some(1), "a switchover sends n1 the rest");
}

#[test]
fn member_that_can_serve_first_wins_tie() {
    let (cluster, dynamic) = (ClusterState::default(), Dynamic::from_value(None));
    let members = ["a", "b"].map(|name| Member { name: name.to_owned(), ..Member::default() });
    let standby = |change: &dyn Fn(&mut SqlFacts)| {
        let mut facts = facts(3, 2_000_000);
        facts.sql.iter_mut().for_each(|sql| sql.replay_lsn = Lsn(1_999_000));
        facts.sql.iter_mut().for_each(change);
        facts
    };
    let ranked = |first: Facts| {
        let known = [first, standby(&|_| {})];
        let one =
            |at: usize| Candidate { id: at as u64, member: &members[at], fresh: Some(&known[at]) };
        rank(&election(&cluster, &dynamic), &[one(0), one(1)], None)
    };
    let behind = || standby(&|sql| sql.replay_lsn = Lsn(1_000));
    let (winner, verdicts) = ranked(behind());
    assert_eq!(winner, Some(1));
    assert_eq!(verdicts[0].rule, "ties with b, which can finish WAL replay sooner");
    assert!(verdicts[1].rule.ends_with("because it can finish WAL replay sooner"));
    assert_eq!(ranked(standby(&|sql| sql.apply_delay_ms = 60_000)).0, Some(1));
    assert_eq!(ranked(standby(&|sql| sql.replay_paused = true)).0, Some(1));
    let blocked = standby(&|sql| (sql.replay_lsn, sql.replay_conflict) = (Lsn(1_999_900), true));
    assert_eq!(ranked(blocked).0, Some(1));
    let further = standby(&|sql| (sql.receive_lsn, sql.replay_conflict) = (Lsn(2_000_008), true));
    assert_eq!(ranked(further).0, Some(0), "WAL comes first");
    let tags = (&serde_json::json!({"failover_priority": 2})).into();
    assert_eq!(ranked(Facts { tags, ..behind() }).0, Some(0), "the operator prefers a");
}

/// Under load, b has a later position only because it reported after a.
#[test]
fn age_of_report_does_not_choose_switchover_candidate() {
    let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
    let cluster = ClusterState { lease, ..ClusterState::default() };
    let dynamic = Dynamic::from_value(None);
    let members = ["a", "b", "c"].map(|name| Member { name: name.to_owned(), ..Member::default() });
    let chosen = |flushed_by_a: u64| {
        let standby = |name: &str, position| {
            let mut facts = Facts { name: name.into(), ..facts(3, position) };
            for sql in facts.sql.iter_mut() {
                (sql.replay_lsn, sql.replication_state) = (Lsn(position), Some("streaming".into()));
            }
            facts
        };
        let row = |(name, flushed): (&str, u64)| Walsender {
            application_name: name.into(),
            state: "streaming".into(),
            flush_lsn: Lsn(flushed),
            ..Walsender::default()
        };
        let replication = [("a", flushed_by_a), ("b", 9_000_000)].map(row).into();
        let flush_lsn = Lsn(9_000_000);
        let sql = Some(SqlFacts { timeline: 3, flush_lsn, replication, ..SqlFacts::default() });
        let known =
            [standby("a", 2_000_000), standby("b", 9_500_000), Facts { sql, ..facts(3, 0) }];
        let all = [0, 1, 2].map(|at: usize| Candidate {
            id: at as u64,
            member: &members[at],
            fresh: Some(&known[at]),
        });
        let running = Election { leader_runs: true, ..election(&cluster, &dynamic) };
        furthest(&running, &all, all.iter()).map(str::to_owned)
    };
    assert_eq!(chosen(8_999_000).as_deref(), Some("a"));
    assert_eq!(chosen(2_000_000).as_deref(), Some("b"), "a really lags");
}

/// Otherwise a member whose promotion would now succeed might never be tried again. Promise P7.
#[test]
fn members_that_failed_on_one_timeline_take_turns() {
    let dynamic = Dynamic::from_value(None);
    let winner = |granted: [&str; 2]| {
        let decisions = (1..).zip(granted).map(|(epoch, name)| crate::cluster::state::Decision {
            epoch,
            winner: Some(name.to_owned()),
            reason: String::new(),
            verdicts: Vec::new(),
            at: String::new(),
        });
        let cluster = ClusterState { decisions: decisions.collect(), ..ClusterState::default() };
        let members = ["a", "b"].map(|name| Member { name: name.to_owned(), ..Member::default() });
        let failed =
            |name: &str| Facts { name: name.into(), failed_timeline: 4, ..facts(3, 2_000_000) };
        let known = [failed("a"), failed("b")];
        let one =
            |at: usize| Candidate { id: at as u64, member: &members[at], fresh: Some(&known[at]) };
        rank(&election(&cluster, &dynamic), &[one(0), one(1)], None).0
    };
    assert_eq!((winner(["a", "b"]), winner(["b", "a"])), (Some(0), Some(1)));
}
