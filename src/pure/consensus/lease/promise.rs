//! A member's promise to a leader that cannot reach an arbiter. Until the promise expires, the
//! member does not use a lease of another epoch (FS-24).
use serde::{Deserialize, Serialize};

use super::arithmetic::ttl_with_drift;
use crate::cluster::Millis;

/// The durable part of a promise. It is written once per leader and ttl rather than for every
/// renewal, so a restarted node honors the promise for a full ttl from its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Promise {
    /// The epoch of the lease whose holder may continue.
    pub epoch: u64,
    /// The time in ms for which the holder relies on each response.
    pub ttl_ms: Millis,
}

/// The promise that this node made most recently.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Promised {
    /// The start time of this daemon on this node's clock.
    started_at: Millis,
    /// The persisted promise, or `None` if no promise is active.
    record: Option<Promise>,
    /// The expiry time of the promise on this node's clock.
    until: Millis,
}

impl Promised {
    /// Restores the state at startup. A persisted promise applies for its full duration again,
    /// because the clock may have been reset.
    pub fn restored(record: Option<Promise>, now: Millis) -> Promised {
        let until = record.map_or(0, |promise| now + ttl_with_drift(promise.ttl_ms));
        Promised { started_at: now, record, until }
    }

    /// Returns true while this node must not use a lease of `epoch`.
    pub fn blocks(&self, epoch: u64, now: Millis) -> bool {
        now < self.until && self.record.is_some_and(|promise| promise.epoch != epoch)
    }

    /// Assumes that a promise was made just before startup. A member that lost its state directory
    /// may have made one, so it waits until that promise would have expired.
    pub fn assume_lost_promise(&mut self, ttl_ms: Millis) {
        self.until = self.until.max(self.started_at + ttl_with_drift(ttl_ms));
        self.record.get_or_insert(Promise { epoch: 0, ttl_ms });
    }

    pub fn is_active(&self, now: Millis) -> bool {
        now < self.until
    }

    /// Makes or extends the promise. Returns `Some(true)` if the record changed, in which case it
    /// must be persisted before the response is sent. Returns `None` if a promise to a later leader
    /// is active.
    pub fn give(&mut self, promise: Promise, now: Millis) -> Option<bool> {
        let known = self.record.filter(|_| self.is_active(now));
        if known.is_some_and(|known| known.epoch > promise.epoch) {
            return None;
        }
        self.until = self.until.max(now + ttl_with_drift(promise.ttl_ms));
        let covers = |old: &Promise| old.epoch == promise.epoch && old.ttl_ms >= promise.ttl_ms;
        let is_new = !self.record.as_ref().is_some_and(covers);
        if is_new {
            self.record = Some(promise);
        }
        Some(is_new)
    }

    pub fn record(&self) -> Option<Promise> {
        self.record
    }

    /// Returns true once, when the promise has expired and its record must be removed.
    pub fn expire(&mut self, now: Millis) -> bool {
        !self.is_active(now) && self.record.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn promise(epoch: u64) -> Promise {
        Promise { epoch, ttl_ms: 2_000 }
    }

    /// Spec: FS-24.
    #[test]
    fn promise_blocks_other_leases_across_restart() {
        let mut promised = Promised::default();
        assert!(!promised.blocks(5, 1_000) && promised.give(promise(4), 1_000) == Some(true));
        assert_eq!(promised.give(promise(4), 1_500), Some(false), "nothing to write");
        assert!(
            promised.blocks(5, 3_519) && !promised.blocks(4, 3_519) && !promised.blocks(5, 3_520)
        );
        let restarted = Promised::restored(promised.record(), 9_000);
        assert!(restarted.blocks(5, 11_019) && !restarted.blocks(5, 11_020));
        assert!(promised.expire(3_520) && !promised.expire(3_521) && promised.record().is_none());
    }

    #[test]
    fn earlier_leader_gets_no_promise_while_later_is_active() {
        let mut promised = Promised::default();
        assert_eq!(promised.give(promise(6), 1_000), Some(true));
        assert_eq!(promised.give(promise(5), 1_100), None);
        assert_eq!(promised.give(promise(7), 1_200), Some(true));
        assert!(promised.blocks(6, 1_300));
    }

    /// The node's state directory is new. A promise that it made earlier may apply for one ttl
    /// after startup.
    /// Spec: FS-24.
    #[test]
    fn possibly_forgotten_promise_is_honored() {
        let mut promised = Promised::restored(None, 1_000);
        assert!(!promised.blocks(5, 1_000));
        promised.assume_lost_promise(2_000);
        assert!(promised.blocks(5, 3_019) && !promised.blocks(5, 3_020));
    }

    /// The leader may still be relying on the response to an earlier renewal.
    #[test]
    fn shorter_promise_does_not_shorten_previous_one() {
        let mut promised = Promised::default();
        assert_eq!(promised.give(Promise { epoch: 4, ttl_ms: 3_000 }, 1_000), Some(true));
        assert_eq!(promised.give(Promise { epoch: 4, ttl_ms: 1_000 }, 1_100), Some(false));
        assert!(promised.blocks(5, 4_029) && !promised.blocks(5, 4_030));
    }

    #[test]
    fn only_longer_promise_is_persisted_again() {
        let mut promised = Promised::default();
        let is_new = [2_000, 1_000, 2_000, 3_000]
            .map(|ttl_ms| promised.give(Promise { epoch: 4, ttl_ms }, 1_000));
        assert_eq!(is_new, [Some(true), Some(false), Some(false), Some(true)]);
        assert_eq!(promised.record(), Some(Promise { epoch: 4, ttl_ms: 3_000 }));
        assert!(promised.is_active(4_029) && !promised.is_active(4_030));
    }
}
