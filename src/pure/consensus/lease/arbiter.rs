//! The arbiter's side of the lease protocol. Renewals are acknowledged after a majority has
//! confirmed the arbiter, and the lease is honored until it expires.
use std::collections::BTreeMap;

use super::arithmetic::{Ack, ExpiryTimer, Renewal};
use crate::cluster::state::Lease;
use crate::cluster::{Millis, RaftId};
use crate::consensus::context::{Context, tick_interval};

/// The maximum number of renewals in flight. A holder sends only a few per ttl.
const RENEWALS_MAX: usize = 256;

/// The arbiter's lease state for one Raft term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Arbiter {
    term: u64,
    expiry: ExpiryTimer,
    /// The last renewal that arrived before this arbiter knew who holds the lease.
    deferred: Option<(RaftId, Renewal)>,
    /// Renewals whose confirmation round is in progress, keyed by the round's context.
    renewals: BTreeMap<Vec<u8>, (RaftId, Renewal)>,
    /// Rounds confirmed by a majority, kept until the preceding entries are applied on this node.
    confirmed: Vec<(u64, Vec<u8>)>,
    next_context: u64,
    /// The last time at which this arbiter could acknowledge renewals.
    checked_at: Millis,
}

impl Arbiter {
    /// Creates the state for a term whose election was won at `now`.
    pub fn new(term: u64, now: Millis) -> Arbiter {
        Arbiter {
            term,
            expiry: ExpiryTimer::new(now),
            deferred: None,
            renewals: BTreeMap::new(),
            confirmed: Vec::new(),
            next_context: 0,
            checked_at: now,
        }
    }

    pub fn term(&self) -> u64 {
        self.term
    }

    /// Returns the time at which the election was won, plus the duration of later stalls.
    pub fn won_at(&self) -> Millis {
        self.expiry.won_at
    }

    /// Returns the earliest time at which the lease may be declared expired.
    pub fn not_before(&self, epoch: u64, ttl_ms: Millis) -> Millis {
        self.expiry.not_before(epoch, ttl_ms)
    }

    /// Returns true if the lease may be declared expired. By then the holder's guard has stopped
    /// PostgreSQL.
    pub fn is_expired(&self, now: Millis, lease: &Lease) -> bool {
        now >= self.not_before(lease.epoch, lease.ttl_ms)
    }

    /// Records that this arbiter can acknowledge renewals. While it can, this is called at least
    /// once per tick. A longer interval was a stall and does not count toward the expiry (P8).
    pub fn detect_suspension(&mut self, now: Millis, ttl_ms: Millis) {
        let interval = now.saturating_sub(self.checked_at);
        if interval > 2 * tick_interval(ttl_ms) {
            self.expiry.postpone(now, interval);
        }
        self.checked_at = now;
    }

    /// Returns true while a confirmed round waits for this node's disk.
    pub(crate) fn awaits_disk(&self) -> bool {
        !self.confirmed.is_empty()
    }

    /// Returns true if this arbiter has proposed to end the lease of `epoch`.
    pub fn is_ending(&self, epoch: u64) -> bool {
        self.expiry.ending == Some(epoch)
    }

    /// Returns a unique context for a confirmation round.
    pub fn fresh_context(&mut self) -> Vec<u8> {
        self.next_context += 1;
        [self.term.to_be_bytes(), self.next_context.to_be_bytes()].concat()
    }

    /// Defers a renewal until this arbiter has applied the entries committed before its election.
    /// Dropping it would be costly, because the holder sends the next one only after the renewal
    /// interval.
    pub fn defer_renewal(&mut self, from: RaftId, renewal: Renewal) {
        self.deferred = Some((from, renewal));
    }

    /// Removes and returns the deferred renewal.
    pub fn take_deferred(&mut self) -> Option<(RaftId, Renewal)> {
        self.deferred.take()
    }

    /// Registers a renewal and returns the context of the round in which a majority must confirm
    /// this arbiter.
    pub fn renewal(&mut self, from: RaftId, renewal: Renewal) -> Vec<u8> {
        if self.renewals.len() >= RENEWALS_MAX {
            self.renewals.pop_first();
        }
        let context = self.fresh_context();
        self.renewals.insert(context.clone(), (from, renewal));
        context
    }

    /// Records that a majority confirmed this arbiter in a round that started after the renewal
    /// arrived. If the local disk is slow, other voters may commit entries before they are applied
    /// here. The acknowledgment waits for those entries, because one of them may affect this lease.
    pub fn confirmed(&mut self, index: u64, context: Vec<u8>) {
        self.confirmed.push((index, context));
    }

    /// Acknowledges the renewals whose round is confirmed and whose preceding entries are applied.
    pub fn take_acks(&mut self, ctx: &Context) -> Vec<(RaftId, Ack)> {
        if self.confirmed.is_empty() {
            return Vec::new();
        }
        let applied = ctx.cluster.applied;
        let confirmed = std::mem::take(&mut self.confirmed);
        let (ready, waiting): (Vec<_>, Vec<_>) =
            confirmed.into_iter().partition(|(index, _)| *index <= applied);
        self.confirmed = waiting;
        ready.iter().filter_map(|(_, context)| self.ack_for(ctx, context)).collect()
    }

    fn ack_for(&mut self, ctx: &Context, context: &[u8]) -> Option<(RaftId, Ack)> {
        let (from, renewal) = self.renewals.remove(context)?;
        let lease = ctx.cluster.lease.as_ref()?;
        let is_current_lease = ctx.lease_is(from, renewal.epoch);
        if !is_current_lease || !self.expiry.confirm(ctx.now, renewal.epoch) {
            return None;
        }
        let ttl_ms = Some(lease.renewal_ttl_ms());
        Some((from, Ack { renewal, applied: ctx.cluster.applied, ttl_ms }))
    }

    /// Records that the lease of `epoch` was granted at `now`.
    pub fn granted(&mut self, now: Millis, epoch: u64) {
        self.expiry.confirm(now, epoch);
    }

    /// Cancels a proposed lease expiry because of a pause. Renewals are acknowledged again.
    pub fn cancel_expiry(&mut self) {
        self.expiry.ending = None;
    }

    /// Stops acknowledging renewals of `epoch`.
    pub fn end(&mut self, epoch: u64) {
        self.expiry.ending = Some(epoch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::{ClusterState, Purpose};
    use crate::consensus::context::{Example, Role, Settings};

    fn renewal(serial: u64) -> Renewal {
        Renewal { epoch: 4, serial, nonce: [serial, 0] }
    }

    /// Returns the serials of the renewals that are acknowledged when node 1 holds the lease and
    /// entry 9 is applied.
    fn acked_serials(arbiter: &mut Arbiter) -> Vec<u64> {
        let lease = Some(Lease::new(1, 4, 6_000, Purpose::Lead));
        let cluster = ClusterState { lease, applied: 9, ..ClusterState::default() };
        let (own, dynamic, role) = (Settings::example(3), cluster.dynamic(), Role::default());
        let ctx =
            Context { now: 1, wall: "", own: &own, cluster: &cluster, dynamic: &dynamic, role };
        arbiter.take_acks(&ctx).iter().map(|(_, ack)| ack.renewal.serial).collect()
    }

    /// A majority that confirmed the arbiter before a renewal arrived proves nothing about it (P1).
    #[test]
    fn round_acknowledges_only_its_own_renewal() {
        let mut arbiter = Arbiter::new(2, 0);
        let [one, two, three] = [1, 2, 3].map(|serial| arbiter.renewal(1, renewal(serial)));
        assert_ne!(one, Arbiter::new(3, 0).fresh_context(), "each term has its own rounds");
        arbiter.confirmed(9, one);
        arbiter.confirmed(10, three);
        assert_eq!(
            acked_serials(&mut arbiter),
            [1],
            "the third renewal waits for an unapplied entry"
        );
        arbiter.confirmed(9, two);
        assert_eq!(acked_serials(&mut arbiter), [2]);
        let another = arbiter.renewal(2, renewal(4));
        arbiter.confirmed(9, another);
        assert!(acked_serials(&mut arbiter).is_empty(), "node 2 does not hold the lease");
    }

    /// Another member may become leader as soon as the expiry is committed (P1).
    #[test]
    fn lease_is_not_renewed_after_expiry_is_proposed() {
        let mut arbiter = Arbiter::new(2, 0);
        let is_acked = |arbiter: &mut Arbiter, serial: u64| {
            let round = arbiter.renewal(1, renewal(serial));
            arbiter.confirmed(9, round);
            acked_serials(arbiter) == [serial]
        };
        assert!(is_acked(&mut arbiter, 1));
        arbiter.end(4);
        assert!(!is_acked(&mut arbiter, 2));
        arbiter.cancel_expiry();
        assert!(is_acked(&mut arbiter, 3), "pausing the cluster cancels the proposed expiry");
    }

    #[test]
    fn lease_expiry_counts_from_last_renewal_or_election() {
        let mut arbiter = Arbiter::new(2, 5_000);
        assert_eq!((arbiter.term(), arbiter.won_at()), (2, 5_000));
        assert_eq!(
            arbiter.not_before(4, 2_000),
            7_020,
            "an earlier arbiter may have acknowledged a renewal"
        );
        arbiter.granted(6_000, 4);
        assert_eq!((arbiter.not_before(4, 2_000), arbiter.not_before(5, 2_000)), (8_020, 7_020));
        let lease = Lease::new(1, 4, 2_000, Purpose::Lead);
        assert!(!arbiter.is_expired(8_019, &lease) && arbiter.is_expired(8_020, &lease));
    }

    #[test]
    fn stall_of_arbiter_does_not_count_toward_expiry() {
        let not_before = |granted_at, check_times: &[Millis]| {
            let mut arbiter = Arbiter::new(2, 0);
            arbiter.granted(granted_at, 4);
            check_times.iter().for_each(|now| arbiter.detect_suspension(*now, 10_000));
            arbiter.not_before(4, 10_000)
        };
        assert_eq!(not_before(100, &[400, 1_200]), 10_200, "one tick was late");
        assert_eq!(not_before(100, &[400, 3_400, 3_800, 63_800]), 73_200);
        assert_eq!(not_before(60_000, &[60_000]), 70_100, "the stall preceded the renewal");
    }

    #[test]
    fn deferred_renewal_is_processed_once() {
        let mut arbiter = Arbiter::new(2, 0);
        arbiter.defer_renewal(1, renewal(3));
        assert_eq!(arbiter.take_deferred(), Some((1, renewal(3))));
        assert_eq!(arbiter.take_deferred(), None);
        assert!(!arbiter.is_ending(4));
        arbiter.end(4);
        assert!(arbiter.is_ending(4) && !arbiter.is_ending(5));
    }

    /// The holder may already have proposed the shorter ttl, and its guard enforces that ttl (P1).
    #[test]
    fn ack_carries_pending_shorter_ttl() {
        let lease = Lease { lowest_ms: Some(2_000), ..Lease::new(1, 4, 6_000, Purpose::Lead) };
        let example = Example::of(ClusterState { lease: Some(lease), ..ClusterState::default() });
        let mut arbiter = Arbiter::new(2, 0);
        let round = arbiter.renewal(1, renewal(1));
        arbiter.confirmed(0, round);
        let take_acks = arbiter.take_acks(&example.at(1));
        assert_eq!(take_acks.first().and_then(|(_, ack)| ack.ttl_ms), Some(2_000));
    }
}
