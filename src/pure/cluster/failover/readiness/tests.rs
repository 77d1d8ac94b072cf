//! Readiness of the standbys `b` and `c` to take over from the primary `a`.
use std::collections::BTreeMap;

use serde_json::json;

use super::*;
use crate::cluster::facts::slot_gap::SlotGap;
use crate::cluster::state::{FailoverRequest, Lease, Member, Purpose, Sync};
use crate::postgres::state::PgState;

const MB: u64 = 1 << 20;
const CHECKPOINT: u64 = 500 * MB;

struct Fixture {
    cluster: ClusterState,
    facts: BTreeMap<RaftId, Facts>,
    wait: CandidateWait,
    checkpoint: Option<End>,
}

impl Fixture {
    /// All members are at the checkpoint, and the operator has named `b`.
    fn new() -> Fixture {
        let (mut cluster, mut facts) = (ClusterState::default(), BTreeMap::new());
        for (id, name) in [(1, "a"), (2, "b"), (3, "c")] {
            cluster.members.insert(id, Member { name: name.into(), ..Member::default() });
            let at = Lsn(CHECKPOINT);
            let sql = SqlFacts {
                in_recovery: id != 1,
                timeline: 1,
                flush_lsn: at,
                receive_lsn: at,
                replay_lsn: at,
                replication_state: Some("streaming".into()),
                ..SqlFacts::default()
            };
            let (state, sql) = (PgState::Running, Some(sql));
            facts.insert(id, Facts { has_postgres: true, state, sql, ..Facts::default() });
        }
        cluster.lease = Some(Lease::new(1, 1, 5_000, Purpose::Lead));
        cluster.failover =
            Some(FailoverRequest { candidate: Some("b".into()), ..FailoverRequest::default() });
        let checkpoint = Some((1, Lsn(CHECKPOINT)));
        Fixture { cluster, facts, wait: CandidateWait::default(), checkpoint }
    }

    fn facts(&mut self, id: RaftId) -> &mut Facts {
        self.facts.get_mut(&id).expect("the member exists")
    }

    fn sql(&mut self, id: RaftId) -> &mut SqlFacts {
        self.facts(id).sql.as_mut().expect("the member reports")
    }

    /// Sets the positions of the primary and of `b`'s replay, in MB after the checkpoint.
    fn advance(&mut self, written: u64, replayed: u64) {
        self.sql(1).flush_lsn = Lsn(CHECKPOINT + written * MB);
        self.sql(2).receive_lsn = Lsn(CHECKPOINT + written * MB);
        self.sql(2).replay_lsn = Lsn(CHECKPOINT + replayed * MB);
    }

    fn check(&mut self, now: Millis) -> Readiness {
        let facts_of = |id: &RaftId| self.facts.get(id);
        self.wait.check(now, &self.cluster, facts_of, Some("b"), self.checkpoint)
    }
}

fn ready(name: &str) -> Readiness {
    Readiness::Ready(name.into())
}

type Change = fn(&mut Fixture);

#[test]
fn candidate_with_temporary_obstacle_is_awaited() {
    let cases: [(Change, &str); 7] = [
        (|it| it.sql(2).replay_lsn = Lsn(380 * MB), "122880 kB of WAL remain"),
        (|it| it.sql(2).replay_lsn = Lsn(CHECKPOINT - 8), "1 kB of WAL remain"),
        (|it| it.sql(2).replay_conflict = true, "recovery conflict"),
        (|it| it.sql(2).replication_state = Some("in archive recovery".into()), "not streaming"),
        (|it| (it.sql(2).receive_lsn, it.sql(2).replay_lsn) = (Lsn(8), Lsn(8)), "not received"),
        (|it| (it.sql(2).apply_delay_ms, it.sql(2).replay_lsn) = (3_000, Lsn(8)), "(3000 ms)"),
        (|it| it.facts(2).sql = None, "running standby"),
    ];
    for (change, reason) in cases {
        let mut fixture = Fixture::new();
        change(&mut fixture);
        for now in [0, 5_000] {
            let found = fixture.check(now);
            assert!(matches!(&found, Readiness::Waiting(why) if why.contains(reason)), "{found:?}");
        }
        fixture.facts = Fixture::new().facts;
        assert_eq!(fixture.check(5_100), ready("b"));
    }
}

#[test]
fn candidate_with_permanent_obstacle_is_refused_after_first_round() {
    let cases: [(Change, &str); 3] = [
        (|it| it.sql(2).replay_paused = true, "paused"),
        (|it| (it.sql(2).apply_delay_ms, it.sql(2).replay_lsn) = (60_000, Lsn(8)), "apply_delay"),
        (|it| it.facts(2).tags = (&json!({"nostream": true})).into(), "nostream"),
    ];
    for (change, reason) in cases {
        let mut fixture = Fixture::new();
        change(&mut fixture);
        assert!(matches!(fixture.check(0), Readiness::Waiting(_)), "the report may be outdated");
        let found = fixture.check(2_000);
        assert!(matches!(&found, Readiness::Refused(why) if why.says(reason)), "{found:?}");
    }
}

#[test]
fn delayed_candidate_with_small_backlog_is_ready() {
    let mut fixture = Fixture::new();
    (fixture.sql(2).apply_delay_ms, fixture.sql(2).replay_lsn) = (60_000, Lsn(CHECKPOINT - MB));
    assert_eq!(fixture.check(0), ready("b"));
}

#[test]
fn candidate_under_write_load_is_ready_if_backlog_or_lag_is_small() {
    let mut fixture = Fixture::new();
    fixture.advance(10, 1);
    assert_eq!(fixture.check(0), ready("b"), "the backlog is small");

    let mut fixture = Fixture::new();
    fixture.advance(100, 0);
    assert!(matches!(fixture.check(0), Readiness::Waiting(_)));
    fixture.advance(400, 100);
    assert!(matches!(fixture.check(2_500), Readiness::Waiting(_)), "replay falls behind");
    fixture.advance(500, 400);
    assert_eq!(fixture.check(3_000), ready("b"), "the lag is half a second");
}

#[test]
fn failed_checkpoint_does_not_skip_the_check() {
    let mut fixture = Fixture::new();
    (fixture.checkpoint, fixture.facts(1).sql) = (None, None);
    fixture.sql(2).replication_state = None;
    fixture.sql(2).replay_lsn = Lsn(8);
    assert!(matches!(fixture.check(0), Readiness::Waiting(_)));
    fixture.sql(2).replay_lsn = Lsn(CHECKPOINT);
    assert_eq!(fixture.check(100), ready("b"), "an unresponsive primary serves no stream");
}

#[test]
fn unnamed_candidate_is_replaced_by_equivalent_member() {
    let add_gap: Change = |it| {
        let gap = SlotGap { slot: "site".into(), bytes: 1, client: SlotClient::Connected };
        it.facts(3).slot_gaps.push(gap);
    };
    let cases: [(Change, bool); 5] = [
        (|_| {}, true),
        (add_gap, false),
        (|it| it.facts(2).logical_slots_ready = 1, false),
        (|it| it.facts(3).tags = (&json!({"nofailover": true})).into(), false),
        (
            |it| it.cluster.sync = Some(Sync { sync_standby: vec!["b".into()], ..Sync::default() }),
            false,
        ),
    ];
    for (change, is_replaced) in cases {
        let mut fixture = Fixture::new();
        fixture.cluster.failover = Some(FailoverRequest::default());
        fixture.sql(2).replay_paused = true;
        change(&mut fixture);
        assert!(matches!(fixture.check(0), Readiness::Waiting(_)));
        assert_eq!(fixture.check(2_000) == ready("c"), is_replaced);
    }
}
