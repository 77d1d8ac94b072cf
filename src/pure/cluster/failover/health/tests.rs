//! Tests the rule with real outages, and with the harmless situations that resemble them.
use super::Symptom::*;
use super::*;
use crate::cluster::failover::previous::Previous;

const ALL: [Symptom; 9] = Symptom::ALL;
const NEVER: Option<u64> = None;

/// What member 1 observes in one second.
struct Second {
    /// `None` if the daemon is not running.
    symptom: Option<Symptom>,
    guard_deadline: Option<Millis>,
    holder: Option<RaftId>,
    /// The report of member 2.
    other: Facts,
}

/// The leader of an idle cluster.
fn leader(symptom: Symptom) -> Second {
    let other = standby(0, 0, 0);
    Second { symptom: Some(symptom), guard_deadline: None, holder: Some(1), other }
}

fn standby(received: u64, replayed: u64, commit: u64) -> Facts {
    let sql = SqlFacts {
        in_recovery: true,
        receive_lsn: Lsn(received),
        replay_lsn: Lsn(replayed),
        replay_timestamp: Some(commit.to_string()),
        ..SqlFacts::default()
    };
    Facts { raft_id: 2, sql: Some(sql), ..Facts::default() }
}

/// Returns the seconds with an outage, with a `ttl` of 10 s.
fn outages(story: impl Fn(u64) -> Second) -> impl Iterator<Item = u64> {
    let dynamic = Dynamic { ttl_ms: 10_000, ..Dynamic::default() };
    let mut evidence = Evidence::default();
    (0..1000).filter(move |second| {
        let Second { symptom, guard_deadline, holder, other } = story(*second);
        let (now, others) = (second * 1000, vec![&other]);
        let conditions =
            Conditions { now, guard_deadline, own_id: 1, holder, dynamic: &dynamic, others };
        symptom.and_then(|symptom| evidence.observe(symptom, &conditions)).is_some()
    })
}

fn outage_at(story: impl Fn(u64) -> Second) -> Option<u64> {
    outages(story).next()
}

#[test]
fn lasting_symptom_without_commits_is_an_outage() {
    let seconds = ALL.map(|symptom| outage_at(|_| leader(symptom)));
    assert_eq!(seconds, [5, 10, 10, 10, 10, 10, 5, 10, 300].map(Some));
}

/// Overload, or a fault of something that the sessions do not use.
#[test]
fn commits_refute_a_symptom_unless_new_clients_are_locked_out() {
    for symptom in ALL {
        let at = outage_at(|s| Second { other: standby(s, s, s), ..leader(symptom) });
        let is_locked_out = [DiskFails, PostmasterHangs, LoginLacksSpace].contains(&symptom);
        assert_eq!(at.is_some(), is_locked_out, "{symptom:?}");
    }
}

#[test]
fn outage_is_counted_from_the_last_commit_and_ends_with_the_next() {
    let commits = |s: u64| s.min(30) + u64::from(s >= 43);
    let story =
        |s| Second { other: standby(commits(s), commits(s), commits(s)), ..leader(LogHangs) };
    assert_eq!(Vec::from_iter(outages(story).take(4)), [40, 41, 42, 53]);
}

#[test]
fn only_new_wal_with_a_possible_commit_is_progress() {
    let with = |other: fn(u64) -> Facts| {
        outage_at(|s| Second { other: other(s), ..leader(TablespaceHangs) })
    };
    assert_eq!(with(|s| standby(s, s, 0)), Some(10), "WAL of background processes");
    assert_eq!(with(|s| standby(5000, s, s)), Some(10), "the replay of old commits");
    assert_eq!(with(|s| standby(s, 0, 0)), NEVER, "a standby whose replay is paused");
}

#[test]
fn time_of_a_frozen_daemon_is_not_counted() {
    for frozen in [2..3, 2..200] {
        let story = |s| Second {
            symptom: (!frozen.contains(&s)).then_some(DiskHangs),
            ..leader(DiskHangs)
        };
        assert_eq!(outage_at(story), Some(frozen.end + 9));
    }
}

#[test]
fn time_after_the_guard_deadline_is_not_counted() {
    let deadline = |s| Some(if s < 200 { 3_500 } else { s * 1000 + 9_000 });
    let story = |s| Second { guard_deadline: deadline(s), ..leader(PostmasterHangs) };
    assert_eq!(outage_at(story), Some(207));
}

#[test]
fn slow_errors_add_up_but_one_error_does_not_shorten_a_wait() {
    let slow = |s: u64| leader(if s.is_multiple_of(3) { LoginFails } else { LoginHangs });
    assert!(outages(slow).eq(10..1000));
    assert_eq!(outage_at(|s| leader(if s == 0 { LoginFails } else { LoginHangs })), Some(304));
    assert_eq!(outage_at(|s| leader(if s == 50 { LoginFails } else { LoginHangs })), Some(354));
}

/// A lock on pg_authid reaches every standby, and remains there if the primary dies.
#[test]
fn doubtful_symptom_does_not_disqualify_a_standby() {
    for holder in [None, Some(2)] {
        let story = |symptom, s| Second { holder, other: standby(s, s, s), ..leader(symptom) };
        let seconds = ALL.map(|symptom| outage_at(|s| story(symptom, s)));
        let (short, ttl) = (Some(5), Some(10));
        assert_eq!(seconds, [short, ttl, NEVER, NEVER, ttl, ttl, short, ttl, NEVER]);
    }
}

/// The leader's deadline passes less than one `ttl` after it has reported its outage.
#[test]
fn candidate_reports_a_shared_fault_before_the_leader_gives_way() {
    let other = Facts { raft_id: 2, postmaster_hangs: true, ..Facts::default() };
    let story = |symptom| Second { holder: Some(2), other: other.clone(), ..leader(symptom) };
    let seconds = ALL.map(|symptom| outage_at(|_| story(symptom)));
    assert_eq!(seconds, [0, 3, 0, 3, 3, 3, 0, 0, 3].map(Some));
}

/// Returns the hold-off in minutes for a hung server, after these changes of primary.
fn hold_off_minutes(changes: &[(&str, Cause, &str)]) -> u64 {
    let decision = |(name, cause, winner): &(&str, Cause, &str)| Decision {
        epoch: 1,
        winner: Some(winner.to_string()).filter(|it| !it.is_empty()),
        reason: String::new(),
        verdicts: vec![
            Previous { name: name.to_string(), cause: *cause, ..Previous::default() }.to_verdict(),
        ],
        at: String::new(),
    };
    let decisions = changes.iter().map(decision).collect();
    hold_off_ms(&ClusterState { decisions, ..ClusterState::default() }, Cause::ServerHung) / 60_000
}

#[test]
fn hold_off_doubles_while_the_fault_follows_the_primary() {
    let hung = ("a", Cause::ServerHung, "b");
    assert_eq!([0, 1, 2, 3, 9].map(|n| hold_off_minutes(&vec![hung; n])), [0, 5, 10, 20, 60]);
    assert_eq!(hold_off_minutes(&[("a", Cause::ServerHung, ""), hung]), 5, "a failed election");
    assert_eq!(hold_off_minutes(&[hung, ("b", Cause::DiskHung, "c")]), 5, "alternating symptoms");
}

#[test]
fn unrelated_change_of_primary_causes_no_hold_off() {
    let hung = ("a", Cause::ServerHung, "b");
    assert_eq!(hold_off_minutes(&[("a", Cause::DiskHung, "b")]), 0);
    assert_eq!(hold_off_minutes(&[("a", Cause::ServerHung, "a")]), 0);
    assert_eq!(hold_off_minutes(&[hung, ("b", Cause::Switchover, "a")]), 0);
    assert_eq!(hold_off_minutes(&[hung, ("b", Cause::Unreachable, "c")]), 0);
}

#[test]
fn advice_mentions_the_password_only_for_a_refused_authentication() {
    for (sqlstate, is_denied, wanted) in [
        (Some("28P01"), true, "password"),
        (None, true, "password"),
        (Some("53300"), true, "max_connections"),
        (Some("55000"), true, "ALLOW_CONNECTIONS"),
        (Some("57014"), false, "lock"),
        (None, false, "lock"),
        (Some("XX000"), true, "log"),
    ] {
        let advice = advice(is_denied, sqlstate);
        assert!(advice.contains(wanted), "{sqlstate:?}: {advice}");
        assert_eq!(advice.contains("pg_hba"), wanted == "password", "{sqlstate:?}");
    }
}
