use super::*;

/// Guessing the next serial is not enough to forge an acknowledgment.
/// Spec: SEC-9.
#[test]
fn only_what_was_sent_with_a_beat_answers_it() {
    let mut holder = Held::new(4, 7);
    let (serial, nonce) = holder.renewal(1000, 6000);
    let (_, other) = holder.renewal(1000, 6000);
    assert_ne!(nonce, other);
    assert!(!holder.answered(4, serial, [0, 0], 6000) && !holder.answered(4, serial, other, 6000));
    assert!(holder.deadline().is_none() && holder.answered(4, serial, nonce, 6000));
    assert_eq!(holder.deadline(), Some(7000 - MARGIN_MS));
    let elsewhere = Held::new(4, 8).renewal(1000, 6000).1;
    assert_ne!(nonce, elsewhere);
}

/// The guard needs to be notified only when the deadline moves later.
#[test]
fn promises_of_others_move_the_deadline_forward_alone() {
    let mut holder = Held::new(4, 7);
    assert!(!holder.goes_on(1_000, 6_000), "the lease was never confirmed");
    let (serial, nonce) = holder.renewal(1_000, 6_000);
    assert!(holder.answered(4, serial, nonce, 6_000));
    assert!(!holder.goes_on(1_000, 6_000) && !holder.goes_on(900, 6_000));
    assert!(holder.goes_on(2_000, 6_000));
    assert_eq!(holder.deadline(), Some(8_000 - MARGIN_MS));
}

/// A renewal with a ttl of 2 s is acknowledged for a lease with a ttl of 30 s, so the deadline
/// moves earlier. The new ttl may be committed only after the host reports that the guard enforces
/// this deadline.
#[test]
fn a_shorter_ttl_counts_from_its_first_answer_and_binds_the_guard_first() {
    let mut holder = Held::new(4, 7);
    let (one, nonce) = holder.renewal(1_000, 30_000);
    assert!(holder.answered(4, one, nonce, 30_000));
    holder.guard_is_bound(30_300);
    assert!(
        !holder.is_due(2_900, 30_000) && holder.is_due(2_900, 2_000),
        "a renewal is due immediately"
    );
    let (two, nonce) = holder.renewal(2_900, 2_000);
    assert!(
        !holder.is_bound_to(2_000) && holder.is_live(20_000),
        "the renewal is not acknowledged yet"
    );
    assert!(holder.answered(4, two, nonce, 2_000));
    assert_eq!(holder.deadline(), Some(4_900 - MARGIN_MS));
    assert!(!holder.is_bound_to(2_000), "the guard does not enforce the new deadline yet");
    holder.guard_is_bound(4_900 - MARGIN_MS);
    assert!(holder.is_bound_to(2_000));
}

/// Spec: WD-10.
#[test]
fn a_holder_with_a_watchdog_renews_its_lease_more_often() {
    let mut holder = Held::new(4, 7);
    holder.renewal(1_000, 6_000);
    assert!(!holder.is_due(1_750, 6_000));
    holder.reserve_ms = 1_500;
    assert!(!holder.is_due(1_749, 6_000) && holder.is_due(1_750, 6_000));
}

/// Otherwise the watchdog could reset the machine while the guard still allows writes, until two
/// more renewals are acknowledged.
#[test]
fn a_reserve_counts_for_the_deadline_in_force() {
    let mut holder = Held::new(4, 7);
    let (serial, nonce) = holder.renewal(1_000, 6_000);
    assert!(holder.answered(4, serial, nonce, 6_000));
    let deadlines = [1_500, 9_000, 0].map(|reserve_ms| {
        holder.reserve_ms = reserve_ms;
        holder.deadline()
    });
    assert_eq!(deadlines, [Some(4_800), Some(0), Some(6_300)]);
    holder.suspend();
    holder.reserve_ms = 1_500;
    assert_eq!(holder.deadline(), Some(NEVER));
}

#[test]
fn a_longer_ttl_counts_for_what_carries_it_and_until_then_renewals_are_as_frequent_as_before() {
    let mut holder = Held::new(4, 7);
    let (one, nonce) = holder.renewal(1_000, 2_000);
    assert!(holder.answered(4, one, nonce, 2_000));
    assert!(
        !holder.is_due(1_100, 2_000) && holder.is_due(1_100, 30_000),
        "a renewal is due immediately"
    );
    let (two, nonce) = holder.renewal(1_100, 30_000);
    assert_eq!(holder.deadline(), Some(3_000 - MARGIN_MS));
    assert!(
        !holder.is_due(1_400, 30_000) && holder.is_due(1_500, 30_000),
        "the renewal may have been lost"
    );
    assert!(holder.answered(4, two, nonce, 2_000), "the arbiter still uses a ttl of two seconds");
    assert_eq!(holder.deadline(), Some(3_100 - MARGIN_MS));
}

#[test]
fn of_many_renewals_the_oldest_is_forgotten() {
    let mut holder = Held::new(4, 7);
    let sent: Vec<(u64, Nonce)> = (0..=SENT_MAX).map(|_| holder.renewal(1_000, 6_000)).collect();
    let mut counts = |at: usize| holder.answered(4, sent[at].0, sent[at].1, 6_000);
    assert!(!counts(0) && counts(1));
}

/// A stale acknowledgment would move the deadline earlier, and the guard would stop PostgreSQL
/// unnecessarily.
#[test]
fn an_answer_that_a_later_one_has_overtaken_counts_for_nothing() {
    let mut holder = Held::new(4, 7);
    let [(one, first), (two, second)] = [1_000, 2_000].map(|now| holder.renewal(now, 6_000));
    assert!(holder.answered(4, two, second, 6_000) && !holder.answered(4, one, first, 6_000));
    assert_eq!(holder.deadline(), Some(8_000 - MARGIN_MS));
}

/// Until the host reports that the guard has dropped the deadline of the longer ttl, the shorter
/// ttl must not be committed (P1).
#[test]
fn a_guard_is_bound_to_no_ttl_that_followed_its_last_report() {
    let mut holder = Held::new(4, 7);
    let renew = |holder: &mut Held, now, ttl_ms| {
        let (serial, nonce) = holder.renewal(now, ttl_ms);
        assert!(holder.answered(4, serial, nonce, ttl_ms));
    };
    renew(&mut holder, 1_000, 2_000);
    holder.guard_is_bound(3_000 - MARGIN_MS);
    assert!(holder.is_bound_to(2_000));
    renew(&mut holder, 1_500, 30_000);
    renew(&mut holder, 2_000, 2_000);
    assert!(!holder.is_bound_to(2_000), "the guard's last report precedes both renewals");
}
