use serde_json::{Value, json};

use super::super::Election;
use super::*;
use crate::cluster::facts::Phase;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::{ClusterState, FailoverRequest, Lease, Purpose, Sync};
use crate::consensus::context::Example;
use crate::consensus::io::Outbox;
use crate::consensus::message::Greeting;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// An election between the running standby n1, at position 500, and n2, which is not running yet.
/// The last primary may also be n3, which is not a member.
pub(super) struct Case {
    pub example: Example,
    pub seen: LeaderSeen,
    election: Election,
    pub n2: Facts,
    pub is_n2_connected: bool,
    pub n1_at: Lsn,
}

pub(super) fn report(raft_id: RaftId, state: PgState) -> Facts {
    let name = format!("n{raft_id}");
    Facts { raft_id, name, round: 1, has_postgres: true, state, ..Facts::default() }
}

impl Case {
    pub fn new(last_primary: &str, lsn: u64, clean: bool) -> Case {
        let member = |id: RaftId| (id, Member { name: format!("n{id}"), ..Member::default() });
        let (winner, reason, at) = (Some(last_primary.into()), String::new(), String::new());
        let decisions = vec![Decision { epoch: 4, winner, reason, verdicts: Vec::new(), at }];
        let members = (1..=2).map(member).collect();
        let cluster = ClusterState { members, decisions, epoch: 4, ..ClusterState::default() };
        let data = DataDirectory::Present {
            system_identifier: "7".into(),
            timeline: 3,
            lsn: Lsn(lsn),
            was_primary: false,
            clean,
        };
        let n2 = Facts { data, ..report(2, PgState::Starting) };
        let (seen, election) = (LeaderSeen::default(), Election::new(0));
        Case {
            example: Example::of(cluster),
            seen,
            election,
            n2,
            is_n2_connected: true,
            n1_at: Lsn(500),
        }
    }

    pub fn configured(mut self, config: Value) -> Case {
        self.example.cluster.config = Some(config);
        self.example.dynamic = self.example.cluster.dynamic();
        self
    }

    /// Lets the arbiter remember a report that its sender made while it held the lease.
    pub fn remembering(mut self, facts: &Facts) -> Case {
        let lease = Some(Lease::new(facts.raft_id, 4, 6_000, Purpose::Lead));
        let before = Example::of(ClusterState { lease, ..self.example.cluster.clone() });
        self.seen.observe(&before.at(0), facts);
        self
    }

    pub fn remembering_primary(self, id: RaftId) -> Case {
        let sql = Some(SqlFacts { timeline: 3, flush_lsn: Lsn(500), ..SqlFacts::default() });
        self.remembering(&Facts { sql, ..report(id, PgState::Running) })
    }

    /// Lets n2 report the end of the WAL in its data directory.
    pub fn with_wal_end(mut self, end: u64) -> Case {
        self.n2.wal_end = Some((3, Lsn(end)));
        self.seen.observe(&self.example.at(0), &self.n2);
        self
    }

    pub fn decide(&mut self, now: Millis) -> (Option<RaftId>, Decision) {
        let (ctx, mut gossip, mut out) = (self.example.at(now), Gossip::new(1), Outbox::default());
        let n2 = self.is_n2_connected.then(|| self.n2.clone());
        if n2.is_some() {
            gossip.on_handshake(&ctx, &mut out, Greeting { id: 2, ..Greeting::default() });
        }
        self.election.round = 0;
        self.election.ask(&ctx, &mut gossip, &mut out, [1, 2].into());
        let (in_recovery, receive_lsn) = (true, self.n1_at);
        let sql = Some(SqlFacts { in_recovery, timeline: 3, receive_lsn, ..SqlFacts::default() });
        for facts in n2.into_iter().chain([Facts { sql, ..report(1, PgState::Running) }]) {
            gossip.receive(&ctx, &mut out, facts.into());
        }
        assert!(self.election.has_collected(&ctx, &mut gossip, &mut out));
        self.election.decide(&ctx, &gossip, &self.seen)
    }

    /// Returns the number of seconds until n1 is chosen.
    pub fn wait_s(mut self) -> Option<u64> {
        (0..400).find(|second| self.decide(1_000 + second * 1_000).0 == Some(1))
    }
}

#[test]
fn starting_member_with_more_wal_is_awaited_until_primary_start_timeout() {
    for last_primary in ["n2", "n3"] {
        assert_eq!(Case::new(last_primary, 501, true).wait_s(), Some(300), "{last_primary}");
        assert_eq!(
            Case::new(last_primary, 500, true).with_wal_end(500).wait_s(),
            Some(0),
            "{last_primary}"
        );
    }
    for timeout in [0, 20] {
        let case = Case::new("n2", 501, true).configured(json!({"primary_start_timeout": timeout}));
        assert_eq!(case.with_wal_end(501).wait_s(), Some(timeout));
    }
}

#[test]
fn crashed_member_is_awaited_only_if_it_may_be_ahead() {
    let crashed = |last_primary| Case::new(last_primary, 100, false);
    assert_eq!(crashed("n2").wait_s(), Some(300), "the primary, after a power loss of all nodes");
    assert_eq!(crashed("n3").wait_s(), Some(300), "a standby, after a power loss of all nodes");
    assert_eq!(crashed("n1").wait_s(), Some(0), "the candidate is the last primary");
    assert_eq!(crashed("n2").remembering_primary(2).wait_s(), Some(300), "a witness survived");
    assert_eq!(crashed("n3").remembering_primary(3).wait_s(), Some(0), "an ordinary failover");
}

#[test]
fn synchronous_candidate_waits_only_for_proven_wal_of_a_synchronous_member() {
    let wait_s = |leader: &str, lsn| {
        let mut case = Case::new(leader, lsn, false).configured(json!({"synchronous_mode": true}));
        let sync =
            Sync { leader: leader.into(), sync_standby: vec!["n1".into()], ..Sync::default() };
        case.example.cluster.sync = Some(sync);
        case.wait_s()
    };
    assert_eq!([wait_s("n2", 501), wait_s("n2", 100)], [Some(300), Some(0)]);
    assert_eq!(wait_s("n3", 501), Some(0));
}

#[test]
fn member_that_does_not_launch_postgres_is_awaited_briefly() {
    let mut stopped = Case::new("n3", 501, true);
    stopped.n2.state = PgState::Stopped;
    let mut uninspected = Case::new("n3", 501, true);
    uninspected.n2 = report(2, PgState::Stopped);
    assert_eq!([stopped.wait_s(), uninspected.wait_s()], [Some(5), Some(5)]);
}

#[test]
fn member_that_cannot_win_is_not_awaited() {
    let mut tagged = Case::new("n2", 501, true);
    tagged.n2.tags = (&json!({"nofailover": true})).into();
    assert_eq!(tagged.with_wal_end(501).wait_s(), Some(0));
    let mut diverged = Case::new("n3", 900, true);
    diverged.example.cluster.timelines.record(4, &[Switch { timeline: 3, at: Lsn(500) }]);
    assert_eq!(diverged.wait_s(), Some(0));
}

#[test]
fn primary_that_failed_to_recover_gets_no_second_timeout() {
    let recovering = Facts { phase: Phase::Recovering, ..report(2, PgState::Starting) };
    let case = || Case::new("n2", 501, false).remembering(&recovering);
    assert_eq!(case().with_wal_end(501).wait_s(), Some(0));
    assert_eq!(case().remembering_primary(2).wait_s(), Some(300), "that recovery succeeded");
}

/// Promise P5.
#[test]
fn wait_names_its_reason_and_ends_on_failover() {
    let mut case = Case::new("n2", 501, true);
    let (winner, decision) = case.decide(1_000);
    assert_eq!((winner, decision.winner), (None, None));
    for part in ["waiting for n2, which has more WAL", "300 s", "surus ctl failover"] {
        assert!(decision.reason.contains(part), "{}", decision.reason);
    }
    assert_eq!(decision.verdicts[0].rule, "waits for n2, which has more WAL and is starting");
    let request = FailoverRequest { candidate: Some("n1".into()), ..FailoverRequest::default() };
    case.example.cluster.failover = Some(request);
    case.example.cluster.failover_in_force = true;
    assert_eq!(case.decide(2_000).0, Some(1));
}
