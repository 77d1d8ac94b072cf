use super::*;

/// Otherwise a standby with the abandoned WAL of a failed leader could be handed the lease.
#[test]
fn position_on_other_timeline_is_not_received() {
    let at = |timeline, lsn| SqlFacts {
        in_recovery: true,
        timeline,
        receive_lsn: Lsn(lsn),
        ..SqlFacts::default()
    };
    assert!(at(2, 900).has_received(2, Lsn(900)));
    assert!(!at(2, 899).has_received(2, Lsn(900)));
    assert!(!at(1, 5000).has_received(2, Lsn(900)));
}

/// That WAL may contain commits that the standby acknowledged to a failed leader. Promise P2.
#[test]
fn wal_present_at_startup_counts_until_streaming() {
    let counted = |in_recovery, received, replayed| {
        let (receive_lsn, replay_lsn) = (Lsn(received), Lsn(replayed));
        let mut sql = SqlFacts { in_recovery, receive_lsn, replay_lsn, ..SqlFacts::default() };
        sql.account_for_local_wal(Lsn(90));
        (sql.receive_lsn.0, sql.position().0)
    };
    assert_eq!(counted(true, 0, 50), (90, 90));
    assert_eq!(counted(true, 0, 95), (0, 95), "more WAL was restored from an archive");
    assert_eq!(counted(true, 80, 80), (80, 80), "the standby is streaming");
    assert_eq!(counted(false, 0, 0), (0, 0), "the server is a primary");
}

/// A standby that is still streaming a former leader's WAL has nevertheless diverged.
#[test]
fn standby_streaming_other_timeline_may_have_diverged() {
    let streams = |timeline, state: Option<&str>, in_recovery| {
        let replication_state = state.map(str::to_owned);
        let sql = SqlFacts { timeline, replication_state, in_recovery, ..SqlFacts::default() };
        sql.streams_on(3)
    };
    assert!(streams(3, Some("streaming"), true) && !streams(2, Some("streaming"), true));
    assert!(!streams(3, Some("in archive recovery"), true) && !streams(3, None, true));
    assert!(!streams(3, Some("streaming"), false), "the server has been promoted");
}

/// PostgreSQL does not report since when commits have been waiting. A server restart or a changed
/// setting resets the value.
#[test]
fn waits_carry_over_only_for_same_server_and_setting() {
    let sql = |names: &str, started: &str, in_recovery| SqlFacts {
        synchronous_standby_names: names.into(),
        postmaster_start_time: started.into(),
        in_recovery,
        ..SqlFacts::default()
    };
    let kept = SqlFacts {
        waits_since: Lsn(7),
        waits_for: [("b".into(), 1)].into(),
        ..sql("b", "1", false)
    };
    let remembers = |mut now: SqlFacts, kept: &SqlFacts| {
        now.carry_over_waits(kept);
        (now.waits_since, now.waits_for.len()) == (Lsn(7), 1)
    };
    assert!(remembers(sql("b", "1", false), &kept));
    assert!(!remembers(sql("c", "1", false), &kept) && !remembers(sql("b", "2", false), &kept));
    let standby = SqlFacts { in_recovery: true, ..kept };
    assert!(!remembers(sql("b", "1", false), &standby));
}

/// The name is unknown while pg_database is locked.
#[test]
fn slot_in_unknown_database_is_not_dropped() {
    use crate::cluster::slots::logical::{Step, step};
    let slot = |database: &str| Slot { database: database.into(), ..Slot::default() };
    let rule = IgnoredSlot { name: None, kind: None, database: Some("app".into()), plugin: None };
    for (database, is_dropped) in [("other", true), ("\u{FFFD}", false)] {
        assert_eq!(slot(database).is_ignored(std::slice::from_ref(&rule)), !is_dropped);
        for (own, leaders) in [(database, "app"), ("app", database)] {
            let next = step(Some(&slot(own)), Some(&slot(leaders)), Lsn(0));
            assert_eq!(next, is_dropped.then_some(Step::Drop));
        }
    }
}
