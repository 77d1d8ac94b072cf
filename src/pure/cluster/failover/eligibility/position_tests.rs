//! Tests how a member's timeline and WAL position affect its eligibility for failover.
use super::tests::{Case, LIMIT, assert_eligible, healthy, ineligible_reason};
use super::*;
use crate::cluster::state::{Decision, Pause};
use crate::config::StandbyCluster;
use crate::postgres::wal::timeline_history::Switch;

#[test]
fn unknown_timeline_is_eligible_only_if_named() {
    let old = |c: &mut Case| {
        c.sql().timeline = 2;
        c.cluster.timelines.record(3, &[Switch { timeline: 1, at: Lsn(9) }]);
    };
    let (timeline, position) = (2, Lsn(5_000_000));
    assert_eq!(ineligible_reason(old), Ineligible::UnknownTimeline { timeline, position });
    assert_eligible(|c| {
        old(c);
        c.wanted = true;
    });
    assert_eligible(|c| c.cluster.timelines.record(6, &[Switch { timeline: 1, at: Lsn(9) }]));
}

/// No leader started timeline 4, so writes after the manual promotion would otherwise outrank
/// acknowledged commits.
#[test]
fn wal_after_manual_promotion_is_ignored() {
    let promote_manually = |c: &mut Case, left: Option<(u32, u64)>| {
        let left = left.map(|(timeline, at)| Switch { timeline, at: Lsn(at) });
        let sql = c.sql();
        (sql.in_recovery, sql.timeline, sql.left) = (false, 4, left);
        sql.flush_lsn = Lsn(9_000_000);
    };
    let evaluate = |left| {
        let mut case = healthy();
        promote_manually(&mut case, left);
        case.evaluate()
    };
    assert_eq!(
        evaluate(Some((3, 4_999_000))),
        Ok((3, Lsn(4_999_000))),
        "effective up to the switch point"
    );
    let (timeline, position, lag_bytes) = (3, Lsn(9), 5_000_000 - 9);
    assert_eq!(evaluate(Some((3, 9))), Err(Ineligible::Lags { timeline, position, lag_bytes }));
    let (timeline, position) = (4, Lsn(9_000_000));
    let unknown = Err(Ineligible::UnknownTimeline { timeline, position });
    assert_eq!((evaluate(None), evaluate(Some((4, 9)))), (unknown.clone(), unknown));
    assert_eligible(|c| {
        promote_manually(c, None);
        c.wanted = true;
    });
}

/// Without `standby.signal`, a standby becomes a primary without starting a new timeline, so its
/// WAL would be mistaken for the leader's.
#[test]
fn primary_sharing_leader_timeline_is_ineligible() {
    let evaluate = |winner: &str, timeline, is_paused: bool| {
        let mut case = healthy();
        let won_by = |winner: &str| {
            let (reason, verdicts, at) = (String::new(), Vec::new(), String::new());
            Decision { epoch: 1, winner: Some(winner.into()), reason, verdicts, at }
        };
        case.cluster.decisions.extend(["b", "c", winner].map(won_by));
        case.cluster.pause = is_paused.then(Pause::default);
        case.wanted = true;
        let sql = case.sql();
        (sql.in_recovery, sql.timeline, sql.flush_lsn) = (false, timeline, Lsn(5_000_000));
        case.evaluate().err()
    };
    assert_eq!(evaluate("a", 3, true), Some(Ineligible::SharesTimeline));
    assert_eq!(
        (evaluate("b", 3, true), evaluate("a", 4, true)),
        (None, None),
        "the timeline is not shared"
    );
    assert_eq!(evaluate("a", 3, false), None, "this can happen only during a pause");
}

/// The server was stopped when the pause ended, and the leader was lost before the server could
/// follow it. It may be the only member left.
#[test]
fn manually_promoted_standby_is_eligible() {
    let evaluate = |replayed: u64| {
        let mut case = healthy();
        let sql = case.sql();
        (sql.timeline, sql.receive_lsn, sql.replay_lsn) = (4, Lsn(0), Lsn(replayed));
        sql.left = Some(Switch { timeline: 3, at: Lsn(4_999_000) });
        case.evaluate()
    };
    assert_eq!(evaluate(9_000_000), Ok((3, Lsn(4_999_000))), "effective up to the switch point");
    assert_eq!(
        evaluate(4_998_000),
        Ok((3, Lsn(4_998_000))),
        "the remaining WAL has not been replayed yet"
    );
}

/// The limit applies to candidates that the arbiter chooses automatically. A member that streams
/// from a running leader receives the remaining WAL before that leader's shutdown completes. For a
/// member that does not stream, the leader would stop for nothing.
#[test]
fn lag_limit_applies_unless_named_or_streaming() {
    let lags = |c: &mut Case| c.sql().receive_lsn = Lsn(5_000_000 - LIMIT - 1);
    let (timeline, position, lag_bytes) = (3, Lsn(5_000_000 - LIMIT - 1), LIMIT + 1);
    let reason = Ineligible::Lags { timeline, position, lag_bytes };
    assert_eq!(ineligible_reason(lags), reason);
    assert_eligible(|c| c.sql().receive_lsn = Lsn(5_000_000 - LIMIT));
    let planned = |c: &mut Case, state: &str| {
        lags(c);
        c.leader_runs = true;
        c.sql().replication_state = Some(state.into());
    };
    assert_eq!(ineligible_reason(|c| planned(c, "in archive recovery")), reason);
    assert_eligible(|c| planned(c, "streaming"));
    let named = |c: &mut Case| {
        planned(c, "in archive recovery");
        c.wanted = true;
    };
    assert_eq!(ineligible_reason(named), reason, "the leader could not send the remaining WAL");
    assert_eligible(|c| {
        named(c);
        c.leader_runs = false;
    });
    let streamed = |c: &mut Case| {
        planned(c, "streaming");
        c.leader_runs = false;
    };
    assert_eq!(ineligible_reason(streamed), reason, "the member no longer receives WAL");
}

/// As in Patroni, a member that the operator names becomes the leader with the WAL that it has.
/// However, a running leader does not stop for it.
#[test]
fn check_timeline_rejects_older_timeline() {
    let old = |c: &mut Case| {
        c.sql().timeline = 2;
        c.dynamic.check_timeline = Dynamic::default().check_timeline;
    };
    let (timeline, position, lag_bytes) = (2, Lsn(5_000_000), 0);
    let reason = Ineligible::OlderTimeline { timeline, position, lag_bytes };
    assert_eq!(ineligible_reason(old), reason);
    let named = |c: &mut Case, leader_runs| {
        old(c);
        (c.wanted, c.leader_runs) = (true, leader_runs);
    };
    assert_eligible(|c| named(c, false));
    assert_eq!(ineligible_reason(|c| named(c, true)), reason);
    assert_eligible(|c| {
        old(c);
        c.dynamic.check_timeline = false;
    });
}

/// A standby cluster acknowledges no commits, and its most advanced member gets the remaining WAL
/// from the remote server.
#[test]
fn standby_cluster_ignores_lag_timeline_and_sync_mode() {
    let follows = |c: &mut Case| {
        c.dynamic.standby_cluster = Some(StandbyCluster::default());
        c.dynamic.synchronous_mode = SynchronousMode::On;
        c.dynamic.check_timeline = true;
        let sync_standby = vec![String::from("c")];
        c.cluster.sync = Some(Sync { leader: "a".into(), sync_standby, ..Sync::default() });
        (c.sql().timeline, c.sql().receive_lsn) = (2, Lsn(1));
        // The start of timeline 2 is not known.
        c.cluster.timelines.record(3, &[Switch { timeline: 1, at: Lsn(9) }]);
    };
    assert_eligible(follows);
    let leaves = |c: &mut Case| {
        follows(c);
        c.dynamic.standby_cluster = None;
    };
    assert!(matches!(ineligible_reason(leaves), Ineligible::UnknownTimeline { .. }));
}

#[test]
fn check_timeline_accepts_newest_timeline() {
    assert_eligible(|c| c.dynamic.check_timeline = true);
}
