//! Lease timing calculations for the holder and the arbiter. The safety argument is in [`super`].
use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use crate::cluster::{Millis, NEVER};

/// The time in ms that the guard has between the holder's deadline and the earliest next grant. It
/// covers SIGQUIT, a 300 ms wait, SIGKILL, and slack for a machine under load.
pub const MARGIN_MS: Millis = 700;
/// The clock *rates* of two nodes differ by at most one part in `DRIFT`.
const DRIFT: u64 = 100;
/// The longest interval in ms between renewals. The expiry counts from the last renewal, so the
/// interval is subtracted from the stall that the holder survives.
const RENEW_MS_MAX: Millis = 750;
/// The time in ms after which an unanswered renewal is repeated.
const RETRY_MS: Millis = 200;
/// The maximum number of unacknowledged renewals that are tracked.
const SENT_MAX: usize = 64;

/// A 16-byte secret known only to the holder and the arbiter that received the renewal (SEC-9).
pub type Nonce = [u64; 2];

/// A lease renewal, sent by the holder and echoed in the arbiter's acknowledgment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Renewal {
    pub epoch: u64,
    /// The sequence number within the holder's process, starting at 1.
    pub serial: u64,
    /// The nonce that the acknowledgment must echo.
    pub nonce: Nonce,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ack {
    /// The acknowledged renewal.
    pub renewal: Renewal,
    /// The arbiter's applied index. The holder does not act as leader before it has applied it.
    pub applied: u64,
    /// The longest ttl in ms for which the acknowledgment is valid, or `None` if the arbiter omits
    /// it.
    pub ttl_ms: Option<Millis>,
}

/// Returns the ttl as the arbiter measures it: the holder's ttl plus clock drift, rounded up.
pub fn ttl_with_drift(ttl_ms: Millis) -> Millis {
    ttl_ms + ttl_ms.div_ceil(DRIFT)
}

/// Returns the interval between renewals that is needed to keep a lease, in ms. A holder with a
/// long ttl renews more often.
pub fn renew_every(ttl_ms: Millis) -> Millis {
    (ttl_ms / 6).clamp(150, 2000)
}

/// Returns the renewal interval for a holder whose guard is backed by a watchdog. PostgreSQL must
/// be down before the machine is reset, which leaves less time for an acknowledgment.
pub fn renew_every_with_watchdog(ttl_ms: Millis) -> Millis {
    renew_every(ttl_ms) * 3 / 4
}

/// The holder's timing state for one lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct HeldLease {
    pub epoch: u64,
    /// The deadline before `reserve_ms` is subtracted.
    latest: Option<Millis>,
    /// The send time, ttl and nonce of each unacknowledged renewal, keyed by serial.
    sent: BTreeMap<u64, (Millis, Millis, Nonce)>,
    /// The secret from which nonces are derived, known only to this process.
    seed: u64,
    serial: u64,
    /// The local send time of the last renewal. `None` if none was sent yet or one is due at once.
    pub last_sent: Option<Millis>,
    /// True if no acknowledgment has arrived since the last renewal was sent.
    is_unanswered: bool,
    /// The ttl of the last renewal sent, and the ttl of the last renewal acknowledged.
    sent_ttl_ms: Millis,
    acked_ttl_ms: Option<Millis>,
    /// The deadline that the guard enforces, as last reported by the host.
    bound: Option<Millis>,
    /// The time in ms by which the deadline precedes `latest`. See [`super::Holder::reserve`].
    pub reserve_ms: Millis,
    /// The arbiter's applied index in its first acknowledgment to this incarnation of the node. A
    /// restarted node knows only the entries that its disk records as committed. It may lack
    /// entries that it proposed itself (for example, the set of synchronous standbys), so it must
    /// not act before it has applied this index.
    pub caught_up_at: Option<u64>,
    /// The arbiter's applied index in the first acknowledgment sent after it applied the latest
    /// pause. Until that acknowledgment arrives, this is an earlier index.
    pub paused_at: Option<u64>,
    /// Whether the last due renewal was withheld so that another member can take over.
    pub(super) is_yielding: bool,
}

impl HeldLease {
    pub fn new(epoch: u64, seed: u64) -> HeldLease {
        HeldLease { epoch, seed, ..HeldLease::default() }
    }

    /// Returns the time on this node's clock at and after which no write may be acknowledged.
    pub fn deadline(&self) -> Option<Millis> {
        let latest = self.latest?;
        Some(if latest == NEVER { NEVER } else { latest.saturating_sub(self.reserve_ms) })
    }

    /// Records a renewal sent at `now`, and returns its serial and the nonce that the
    /// acknowledgment must echo.
    pub fn renewal(&mut self, now: Millis, ttl_ms: Millis) -> (u64, Nonce) {
        self.serial += 1;
        let nonce = self.nonce(now);
        self.sent.insert(self.serial, (now, ttl_ms, nonce));
        if self.sent.len() > SENT_MAX {
            self.sent.pop_first();
        }
        (self.last_sent, self.sent_ttl_ms, self.is_unanswered) = (Some(now), ttl_ms, true);
        (self.serial, nonce)
    }

    /// Returns the nonce for a renewal. It cannot be computed without the seed.
    fn nonce(&self, now: Millis) -> Nonce {
        let mut hash = Sha256::new();
        for part in [self.seed, self.epoch, self.serial, now] {
            hash.update(part.to_be_bytes());
        }
        let bytes = hash.finalize();
        let word = |at: usize| u64::from_be_bytes(std::array::from_fn(|i| bytes[at + i]));
        [word(0), word(8)]
    }

    /// Handles an acknowledgment that is valid for at most `ttl_ms`. Returns true if the deadline
    /// was updated. The deadline can move earlier if the ttl was lowered. An acknowledgment that
    /// does not match a sent renewal is ignored and leaves that renewal pending.
    pub fn acknowledged(&mut self, epoch: u64, serial: u64, nonce: Nonce, ttl_ms: Millis) -> bool {
        if epoch != self.epoch || self.sent.get(&serial).is_none_or(|sent| sent.2 != nonce) {
            return false;
        }
        let Some((sent, carried, _)) = self.sent.remove(&serial) else { return false };
        let ttl_ms = carried.min(ttl_ms);
        self.latest = Some(latest_deadline(sent, ttl_ms));
        (self.acked_ttl_ms, self.is_unanswered) = (Some(ttl_ms), false);
        // The last report of the guard does not apply to the new deadline.
        self.bound = None;
        self.sent = self.sent.split_off(&serial);
        true
    }

    /// Extends the deadline in failsafe mode: every candidate has promised not to use another lease
    /// for at least `ttl_ms` after `sent`. Returns true if the deadline moved later.
    pub fn extend_by_promises(&mut self, sent: Millis, ttl_ms: Millis) -> bool {
        let latest = latest_deadline(sent, ttl_ms);
        let is_later = self.latest.is_some_and(|known| known < latest);
        if is_later {
            (self.latest, self.bound) = (Some(latest), None);
        }
        is_later
    }

    /// Returns true if the next renewal is due. A renewal is due immediately if the ttl differs
    /// from the one last sent. After the ttl is raised, the shorter interval applies until a
    /// renewal with the longer ttl is acknowledged.
    pub fn is_due(&self, now: Millis, ttl_ms: Millis) -> bool {
        now >= self.due_at(ttl_ms)
    }

    /// Returns the time from which [`HeldLease::is_due`] is true.
    pub(super) fn due_at(&self, ttl_ms: Millis) -> Millis {
        let Some(last) = self.last_sent.filter(|_| self.sent_ttl_ms == ttl_ms) else { return 0 };
        let shortest = self.acked_ttl_ms.map_or(ttl_ms, |acknowledged| acknowledged.min(ttl_ms));
        let every = match self.reserve_ms {
            0 => renew_every(shortest),
            _ => renew_every_with_watchdog(shortest),
        };
        last + every.min(RENEW_MS_MAX)
    }

    /// Returns the time at which the last renewal is repeated, or [`NEVER`] if it was answered.
    pub(super) fn retry_at(&self) -> Millis {
        self.last_sent.filter(|_| self.is_unanswered).map_or(NEVER, |last| last + RETRY_MS)
    }

    /// Removes the deadline because the cluster is paused, until a later acknowledgment sets one
    /// again. Returns false if the deadline was already removed.
    pub fn suspend(&mut self) -> bool {
        self.latest.replace(NEVER) != Some(NEVER)
    }

    /// Returns true if an arbiter that had applied this pause has acknowledged a renewal, and this
    /// node has caught up with that arbiter. The result carries over to the next pause while the
    /// deadline is still [`NEVER`], because only this node could have ended the previous pause.
    pub fn knows_pause(&mut self, pause: u64, applied: u64) -> bool {
        let is_acked = self.paused_at.is_some_and(|at| (pause..=applied).contains(&at));
        let is_known = is_acked || self.latest == Some(NEVER);
        if is_known {
            self.paused_at = Some(pause);
        }
        is_known
    }

    /// Returns true if the guard enforces a deadline derived from a renewal rather than [`NEVER`].
    pub fn is_bound_to_a_renewal(&self, ttl_ms: Millis) -> bool {
        self.deadline() != Some(NEVER) && self.is_bound_to(ttl_ms)
    }

    /// Records that the guard of this epoch, if any, stops PostgreSQL no later than `deadline`.
    pub fn guard_is_bound(&mut self, deadline: Millis) {
        self.bound = Some(deadline);
    }

    /// Returns true if the guard enforces the deadline of a renewal whose ttl was at most `ttl_ms`.
    pub fn is_bound_to(&self, ttl_ms: Millis) -> bool {
        let (Some(bound), Some(deadline)) = (self.bound, self.deadline()) else { return false };
        bound <= deadline && self.acked_ttl_ms.is_some_and(|acknowledged| acknowledged <= ttl_ms)
    }

    pub fn is_live(&self, now: Millis) -> bool {
        self.deadline().is_some_and(|deadline| now < deadline)
    }
}

/// Returns the holder's deadline for a renewal sent at `sent`, without any reserve.
fn latest_deadline(sent: Millis, ttl_ms: Millis) -> Millis {
    sent + ttl_ms.saturating_sub(MARGIN_MS)
}

/// The arbiter's timing state, which determines when a lease may be declared expired.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ExpiryTimer {
    /// The time at which the election was won, plus the duration of later stalls.
    pub won_at: Millis,
    /// The epoch and time of the last confirmed renewal or grant.
    confirmed: Option<(u64, Millis)>,
    /// The epoch whose expiry this arbiter has proposed. Its renewals are no longer acknowledged.
    pub ending: Option<u64>,
}

impl ExpiryTimer {
    pub fn new(won_at: Millis) -> ExpiryTimer {
        ExpiryTimer { won_at, ..ExpiryTimer::default() }
    }

    /// Records that a renewal or grant was confirmed at `now`. Returns false if the expiry of
    /// `epoch` has been proposed.
    pub fn confirm(&mut self, now: Millis, epoch: u64) -> bool {
        if self.ending == Some(epoch) {
            return false;
        }
        self.confirmed = Some((epoch, now));
        true
    }

    /// Delays the expiry by `ms`, but no further than a renewal at `now` would.
    pub(super) fn postpone(&mut self, now: Millis, ms: Millis) {
        let confirmed = self.confirmed.as_mut().map(|(_, at)| at);
        for at in confirmed.into_iter().chain([&mut self.won_at]) {
            *at += ms.min(now.saturating_sub(*at));
        }
    }

    /// Returns the earliest time at which the lease `epoch` may be declared expired, given the
    /// committed ttl. No renewal relies on a longer ttl, because the holder's guard enforces a
    /// shorter ttl before it is committed.
    pub fn not_before(&self, epoch: u64, ttl_ms: Millis) -> Millis {
        let known = self.confirmed.filter(|(known, _)| *known == epoch);
        known.map_or(self.won_at, |(_, at)| at.max(self.won_at)) + ttl_with_drift(ttl_ms)
    }
}

#[cfg(test)]
mod tests;
