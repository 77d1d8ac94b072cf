use super::*;

/// Guessing the next serial is not enough to forge an acknowledgment.
/// Spec: SEC-9.
#[test]
fn ack_must_echo_renewal_nonce() {
    let mut holder = HeldLease::new(4, 7);
    let (serial, nonce) = holder.renewal(1000, 6000);
    let (_, other) = holder.renewal(1000, 6000);
    assert_ne!(nonce, other);
    assert!(
        !holder.acknowledged(4, serial, [0, 0], 6000)
            && !holder.acknowledged(4, serial, other, 6000)
    );
    assert!(holder.deadline().is_none() && holder.acknowledged(4, serial, nonce, 6000));
    assert_eq!(holder.deadline(), Some(7000 - MARGIN_MS));
    let other_seed_nonce = HeldLease::new(4, 8).renewal(1000, 6000).1;
    assert_ne!(nonce, other_seed_nonce);
}

/// The guard needs to be notified only when the deadline moves later.
#[test]
fn failsafe_promises_only_extend_deadline() {
    let mut holder = HeldLease::new(4, 7);
    assert!(!holder.extend_by_promises(1_000, 6_000), "the lease was never confirmed");
    let (serial, nonce) = holder.renewal(1_000, 6_000);
    assert!(holder.acknowledged(4, serial, nonce, 6_000));
    assert!(!holder.extend_by_promises(1_000, 6_000) && !holder.extend_by_promises(900, 6_000));
    assert!(holder.extend_by_promises(2_000, 6_000));
    assert_eq!(holder.deadline(), Some(8_000 - MARGIN_MS));
}

/// A renewal with a 2 s ttl is acknowledged for a lease with a 30 s ttl, so the deadline moves
/// earlier. The new ttl may be committed only after the host reports that the guard enforces it.
#[test]
fn shorter_ttl_applies_from_first_ack_and_waits_for_guard() {
    let mut holder = HeldLease::new(4, 7);
    let (one, nonce) = holder.renewal(1_000, 30_000);
    assert!(holder.acknowledged(4, one, nonce, 30_000));
    holder.guard_is_bound(30_300);
    assert!(
        !holder.is_due(1_100, 30_000) && holder.is_due(1_100, 2_000),
        "a renewal is due immediately"
    );
    let (two, nonce) = holder.renewal(2_900, 2_000);
    assert!(
        !holder.is_bound_to(2_000) && holder.is_live(20_000),
        "the renewal is not acknowledged yet"
    );
    assert!(holder.acknowledged(4, two, nonce, 2_000));
    assert_eq!(holder.deadline(), Some(4_900 - MARGIN_MS));
    assert!(!holder.is_bound_to(2_000), "the guard does not enforce the new deadline yet");
    holder.guard_is_bound(4_900 - MARGIN_MS);
    assert!(holder.is_bound_to(2_000));
}

/// Spec: WD-10.
#[test]
fn holder_with_watchdog_renews_more_often() {
    let mut holder = HeldLease::new(4, 7);
    holder.renewal(1_000, 3_000);
    assert!(!holder.is_due(1_375, 3_000));
    holder.reserve_ms = 1_500;
    assert!(!holder.is_due(1_374, 3_000) && holder.is_due(1_375, 3_000));
}

/// Otherwise the watchdog could reset the machine while the guard still allows writes, until two
/// more renewals are acknowledged.
#[test]
fn reserve_applies_to_current_deadline() {
    let mut holder = HeldLease::new(4, 7);
    let (serial, nonce) = holder.renewal(1_000, 6_000);
    assert!(holder.acknowledged(4, serial, nonce, 6_000));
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
fn longer_ttl_keeps_short_interval_until_acknowledged() {
    let mut holder = HeldLease::new(4, 7);
    let (one, nonce) = holder.renewal(1_000, 2_000);
    assert!(holder.acknowledged(4, one, nonce, 2_000));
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
    assert!(
        holder.acknowledged(4, two, nonce, 2_000),
        "the arbiter still uses a ttl of two seconds"
    );
    assert_eq!(holder.deadline(), Some(3_100 - MARGIN_MS));
}

#[test]
fn oldest_pending_renewal_is_dropped_at_limit() {
    let mut holder = HeldLease::new(4, 7);
    let sent: Vec<(u64, Nonce)> = (0..=SENT_MAX).map(|_| holder.renewal(1_000, 6_000)).collect();
    let mut is_accepted = |at: usize| holder.acknowledged(4, sent[at].0, sent[at].1, 6_000);
    assert!(!is_accepted(0) && is_accepted(1));
}

/// A stale acknowledgment would move the deadline earlier and needlessly stop PostgreSQL.
#[test]
fn out_of_order_ack_is_ignored() {
    let mut holder = HeldLease::new(4, 7);
    let [(one, first), (two, second)] = [1_000, 2_000].map(|now| holder.renewal(now, 6_000));
    assert!(
        holder.acknowledged(4, two, second, 6_000) && !holder.acknowledged(4, one, first, 6_000)
    );
    assert_eq!(holder.deadline(), Some(8_000 - MARGIN_MS));
}

/// Until the host reports that the guard has dropped the deadline of the longer ttl, the shorter
/// ttl must not be committed (P1).
#[test]
fn guard_report_does_not_cover_later_ttl_changes() {
    let mut holder = HeldLease::new(4, 7);
    let renew = |holder: &mut HeldLease, now, ttl_ms| {
        let (serial, nonce) = holder.renewal(now, ttl_ms);
        assert!(holder.acknowledged(4, serial, nonce, ttl_ms));
    };
    renew(&mut holder, 1_000, 2_000);
    holder.guard_is_bound(3_000 - MARGIN_MS);
    assert!(holder.is_bound_to(2_000));
    renew(&mut holder, 1_500, 30_000);
    renew(&mut holder, 2_000, 2_000);
    assert!(!holder.is_bound_to(2_000), "the guard's last report precedes both renewals");
}
