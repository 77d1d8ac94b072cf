use super::*;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::MemberVerdict;
use crate::cluster::state::{ClusterState, FailoverRequest, Member, Sync};
use crate::consensus::context::Example;
use crate::consensus::message::Greeting;
use crate::postgres::wal::lsn::Lsn;

fn decision(winner: Option<&str>, rule: &str) -> Decision {
    let (winner, rule) = (winner.map(str::to_owned), rule.to_owned());
    let (member, outcome, inputs) = (String::from("a"), String::new(), String::new());
    let verdicts = vec![MemberVerdict { member, outcome, rule, inputs }];
    Decision { epoch: 1, winner, reason: String::new(), verdicts, at: String::new() }
}

/// The decision is repeated every second, and every entry stays in each member's Raft log.
#[test]
fn no_eligible_member_is_logged_only_when_reasons_change() {
    let example = Example::of(ClusterState::default());
    let mut election = Election::new(0);
    let writes = |election: &mut Election, rule: &str| {
        election.no_eligible_member(&example.at(1), decision(None, rule)).is_some()
    };
    let written = ["lags", "lags", "is not heard"].map(|rule| writes(&mut election, rule));
    assert_eq!(written, [true, false, true]);
    election.reset();
    assert!(writes(&mut election, "is not heard"), "a member has led since");
}

#[test]
fn proposal_is_repeated_after_timeout() {
    let mut election = Election::new(0);
    assert!(election.may_propose(5_000) && !election.may_propose(5_999));
    assert!(election.may_propose(6_000));
}

/// The last proposal was the previous lease's expiry. Throttling the grant would cost clients 1 s.
#[test]
fn decision_is_proposed_immediately() {
    let example = Example::of(ClusterState::default());
    let mut election = Election::new(0);
    assert!(election.may_propose(5_000));
    election.decide(&example.at(5_050), &Gossip::new(1), &LeaderSeen::default());
    assert!(election.may_propose(5_050));
}

#[test]
fn decision_already_in_log_is_not_repeated() {
    let writes = |last: Decision, rule: &str| {
        let mut example = Example::of(ClusterState::default());
        example.cluster.decisions.push(last);
        Election::new(0).no_eligible_member(&example.at(1), decision(None, rule)).is_some()
    };
    assert!(!writes(decision(None, "lags"), "lags"));
    assert!(writes(decision(None, "lags"), "is not heard"));
    assert!(writes(decision(Some("b"), "lags"), "lags"), "a member has led since");
}

#[test]
fn position_wait_doubles_after_each_incomplete_round() {
    // A witness has no position, and member 4 is not connected.
    let member = |id: RaftId| (id, Member { witness: id == 3, ..Member::default() });
    let members = (1..=4).map(member).collect();
    let example = Example::of(ClusterState { members, ..ClusterState::default() });
    let (mut gossip, mut out) = (Gossip::new(1), Outbox::default());
    let mut election = Election::new(0);
    for id in [2, 3] {
        let greeting = Greeting { id, addr: format!("n{id}"), ..Greeting::default() };
        gossip.on_handshake(&example.at(0), &mut out, greeting);
    }
    let is_over = |election: &mut Election, gossip: &mut Gossip, now| {
        election.has_collected(&example.at(now), gossip, &mut Outbox::default())
    };
    for (asked_at, waits_ms) in [(1_000, 400), (2_000, 800), (4_000, 1_600)] {
        assert!(!is_over(&mut election, &mut gossip, asked_at));
        assert!(!is_over(&mut election, &mut gossip, asked_at + waits_ms - 1));
        assert!(is_over(&mut election, &mut gossip, asked_at + waits_ms), "{waits_ms}");
        election.stop_asking();
    }
    election.reset();
    let next = [7_000, 7_399, 7_400].map(|now| is_over(&mut election, &mut gossip, now));
    assert_eq!(next, [false, false, true], "the next election starts with the initial wait");
    election.stop_asking();
    assert!(!is_over(&mut election, &mut gossip, 9_000));
    for raft_id in [1, 2] {
        assert!(!is_over(&mut election, &mut gossip, 9_001), "a response is missing");
        let name = format!("n{raft_id}");
        let facts = Facts { raft_id, name, round: 5, ..Facts::default() };
        gossip.receive(&example.at(9_001), &mut out, facts.into());
    }
    assert!(is_over(&mut election, &mut gossip, 9_002), "all members have responded");
}

/// On a busy machine, the standby may respond half a second late. Otherwise the next best standby
/// would lead, and WAL that only the first has received would be lost.
#[test]
fn furthest_standby_is_awaited_while_alive() {
    let members = (1..=2).map(|id| (id, Member::default())).collect();
    let example = Example::of(ClusterState { members, ..ClusterState::default() });
    let receive_facts = |gossip: &mut Gossip, now, (raft_id, round, received)| {
        let receive_lsn = Lsn(received);
        let sql = Some(SqlFacts { in_recovery: true, receive_lsn, ..SqlFacts::default() });
        let name = format!("n{raft_id}");
        let facts = Facts { raft_id, name, round, has_postgres: true, sql, ..Facts::default() };
        gossip.receive(&example.at(now), &mut Outbox::default(), facts.into());
    };
    let decides_at = |received: u64, is_silent: bool| {
        let (mut election, mut gossip) = (Election::new(0), Gossip::new(1));
        let greeting = Greeting { id: 2, addr: "n2".into(), ..Greeting::default() };
        gossip.on_handshake(&example.at(900), &mut Outbox::default(), greeting);
        receive_facts(&mut gossip, 900, (2, 0, received));
        let has_collected = |now: &Millis| {
            if !is_silent {
                gossip.record_response(*now, 2);
            }
            if *now == 1_100 {
                receive_facts(&mut gossip, 1_100, (1, 1, 500));
            }
            election.has_collected(&example.at(*now), &mut gossip, &mut Outbox::default())
        };
        (1_000..9_000).step_by(100).find(has_collected)
    };
    assert_eq!(decides_at(499, false), Some(1_400), "the standby is behind");
    assert_eq!(decides_at(500, false), Some(3_000));
    assert_eq!(decides_at(500, true), Some(2_900), "the standby has sent nothing since 900");
}

/// The member's position may have changed since that arbiter's request.
#[test]
fn response_to_earlier_arbiter_is_ignored() {
    let members = [(1, Member::default())].into();
    let example = Example::of(ClusterState { members, ..ClusterState::default() });
    let counts = |round| {
        let (mut election, mut gossip) = (Election::new(5_000), Gossip::new(1));
        let (ctx, mut out) = (example.at(5_000), Outbox::default());
        assert!(
            !election.has_collected(&ctx, &mut gossip, &mut out),
            "the first call sends the request"
        );
        gossip.receive(&ctx, &mut out, Facts { raft_id: 1, round, ..Facts::default() }.into());
        election.has_collected(&ctx, &mut gossip, &mut out)
    };
    assert_eq!([0, 1, 5_001].map(counts), [false, false, true]);
}

/// The last leader may only be suspended, so such a standby could acknowledge a commit that the
/// next leader lacks. Promise P2.
#[test]
fn standby_that_still_streams_is_awaited() {
    let members = [(1, Member::default())].into();
    let sync_standby = vec![String::from("n1")];
    let sync = Some(Sync { sync_standby, quorum: 1, ended_at: 30, ..Sync::default() });
    let example = Example::of(ClusterState { members, sync, ..ClusterState::default() });
    let (mut election, mut gossip) = (Election::new(0), Gossip::new(1));
    let mut is_over = |(now, detached_at)| {
        let (ctx, mut out) = (example.at(now), Outbox::default());
        let sql = Some(SqlFacts { in_recovery: true, ..SqlFacts::default() });
        let name = String::from("n1");
        let facts = Facts { raft_id: 1, name, round: 1, detached_at, sql, ..Facts::default() };
        gossip.receive(&ctx, &mut out, facts.into());
        election.has_collected(&ctx, &mut gossip, &mut out)
    };
    assert!(!is_over((1_000, 0)), "the first call sends the request");
    assert_eq!([(1_001, 30), (1_999, 29), (2_000, 29)].map(is_over), [true, false, true]);
}

#[test]
fn arbiter_retries_one_second_after_finding_no_candidate() {
    let example = Example::of(ClusterState::default());
    let (mut election, mut gossip) = (Election::new(0), Gossip::new(1));
    election.last_outcome = Some((String::new(), 5_000));
    let mut asks = |now| {
        let ctx = example.at(now);
        assert!(!election.has_collected(&ctx, &mut gossip, &mut Outbox::default()));
        election.asking.is_some()
    };
    assert!(!asks(5_999) && asks(6_000));
}

/// The candidate may have just restarted. Once it reconnects, it is polled like any other member.
#[test]
fn named_candidate_is_awaited_until_timeout() {
    let member = |id: RaftId| (id, Member { name: format!("n{id}"), ..Member::default() });
    let request = FailoverRequest { candidate: Some("n2".into()), ..Default::default() };
    let example = Example::of(ClusterState {
        members: (1..=2).map(member).collect(),
        failover: Some(request),
        failover_in_force: true,
        ..ClusterState::default()
    });
    let collected_at_times = |back_at, times: [Millis; 4]| {
        let (mut election, mut gossip) = (Election::new(0), Gossip::new(1));
        times.map(|now| {
            let (ctx, mut out) = (example.at(now), Outbox::default());
            if now == back_at {
                gossip.on_handshake(&ctx, &mut out, Greeting { id: 2, ..Greeting::default() });
            }
            election.has_collected(&ctx, &mut gossip, &mut out)
        })
    };
    assert_eq!(collected_at_times(0, [1_000, 1_500, 2_999, 3_000]), [false, false, false, true]);
    assert_eq!(
        collected_at_times(1_500, [1_000, 1_500, 1_899, 1_900]),
        [false, false, false, true]
    );

    // A candidate that responds to Raft is only slow, and gets the full time.
    let mut election = Election::new(0);
    let collected = [1_000, 1_400, 2_999, 3_000].map(|now| {
        let ctx = example.at(now);
        election.has_collected(&ctx, &mut Gossip::with_answers(&ctx, &[2]), &mut Outbox::default())
    });
    assert_eq!(collected, [false, false, false, true]);
}

#[test]
fn election_is_reset_while_lease_is_held() {
    let example = Example::of(ClusterState::default());
    let (mut election, gossip) = (Election::new(0), Gossip::new(1));
    election.decide(&example.at(700), &gossip, &LeaderSeen::default());
    assert_eq!(election.collected_at(), Some(700));
    election.reset();
    assert_eq!(election.collected_at(), None);
    assert!(election.may_propose(5_000) && !election.may_propose(5_001));
    election.clear_proposal();
    assert!(election.may_propose(5_002), "no proposal is in flight");
}

/// A release may take arbitrarily long to commit, and the members change in the meantime.
#[test]
fn early_positions_are_used_only_while_recent() {
    let members = [(1, Member::default())].into();
    let example = Example::of(ClusterState { members, ..ClusterState::default() });
    let is_collected_at = |now| {
        let (mut election, mut gossip) = (Election::new(0), Gossip::new(1));
        let mut out = Outbox::default();
        // The response is followed by an ordinary report.
        for round in [0, 1, 0] {
            let facts = Facts { raft_id: 1, round, ..Facts::default() };
            gossip.receive(&example.at(1_000), &mut out, facts.into());
            election.collect_early(&example.at(1_000), &mut gossip, &mut out);
        }
        election.has_collected(&example.at(now), &mut gossip, &mut out)
    };
    assert!(is_collected_at(1_399) && !is_collected_at(1_400));
}
