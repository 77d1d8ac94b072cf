//! The arithmetic of the lease on both sides; the proof stands in [`super`].
use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use crate::cluster::{Millis, NEVER};

/// The guard's budget between a holder's deadline and the earliest next grant: SIGQUIT, 300 ms,
/// SIGKILL, and room for a machine under load.
pub const MARGIN_MS: Millis = 700;
/// Clock *rates* of two nodes differ by at most one part in this many.
const DRIFT: u64 = 100;
/// Unanswered renewals that are remembered.
const SENT_MAX: usize = 64;

/// 16 bytes that only the holder and the arbiter that it renewed its lease with know (SEC-9).
pub type Nonce = [u64; 2];

/// A renewal, as the holder sends it and the arbiter answers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Renewal {
    /// Of the lease.
    pub epoch: u64,
    /// Counted by the holder's process, from 1.
    pub serial: u64,
    /// To be returned by the answer.
    pub nonce: Nonce,
}

/// An arbiter's answer to a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ack {
    /// The one that is answered.
    pub renewal: Renewal,
    /// Index that the arbiter has applied; the holder does not lead on less.
    pub applied: u64,
    /// The longest ttl in ms that the answer speaks for; `None`: an arbiter that does not name it.
    pub ttl_ms: Option<Millis>,
}

/// `ttl` on the arbiter's side: what the holder counts on, plus drift, rounded up.
pub fn ttl_with_drift(ttl_ms: Millis) -> Millis {
    ttl_ms + ttl_ms.div_ceil(DRIFT)
}

/// Time between two renewals of a holder, in ms.
pub fn renew_every(ttl_ms: Millis) -> Millis {
    (ttl_ms / 6).clamp(150, 2000)
}

/// The same of a holder behind whose guard a watchdog device counts: PostgreSQL has to be down
/// before that resets the machine, so that less time is left for an answer.
pub fn renew_every_watched(ttl_ms: Millis) -> Millis {
    renew_every(ttl_ms) * 3 / 4
}

/// The holder's side.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Held {
    /// Of the lease.
    pub epoch: u64,
    /// Our deadline where nothing behind the guard needs time before the lease is over.
    latest: Option<Millis>,
    /// The time at which each unanswered renewal was sent, the ttl it counts on, and what its
    /// answer must return.
    sent: BTreeMap<u64, (Millis, Millis, Nonce)>,
    /// The secret in nonces; known to this process only.
    seed: u64,
    serial: u64,
    /// By the own clock; `None`: none was sent yet, or one is due at once.
    pub last_sent: Option<Millis>,
    /// The ttl of the last renewal that was sent, and of the last that was answered.
    carried_ms: Millis,
    answered_ttl_ms: Option<Millis>,
    /// The deadline that the guard is bound to, as the host last reported it.
    bound: Option<Millis>,
    /// Time in ms by which our deadline is earlier than `latest`: see [`super::Holder::reserve`].
    pub reserve_ms: Millis,
    /// Index that the arbiter had applied when it first answered this life of the node. A node that
    /// comes back knows only the entries that its disk calls committed: it may lack some that it
    /// proposed itself (the standbys that it waits for, for example), and must not act on less.
    pub caught_up_at: Option<u64>,
    /// Index that the arbiter had applied when it first answered on a log with the last pause; an earlier one while it
    /// has not.
    pub paused_at: Option<u64>,
}

impl Held {
    pub fn new(epoch: u64, seed: u64) -> Held {
        Held { epoch, seed, ..Held::default() }
    }

    /// No write may be acknowledged at or after this instant of our own clock.
    pub fn deadline(&self) -> Option<Millis> {
        let latest = self.latest?;
        Some(if latest == NEVER { NEVER } else { latest.saturating_sub(self.reserve_ms) })
    }

    /// A renewal leaves now; its serial, and what the answer must return.
    pub fn renewal(&mut self, now: Millis, ttl_ms: Millis) -> (u64, Nonce) {
        self.serial += 1;
        let nonce = self.nonce(now);
        self.sent.insert(self.serial, (now, ttl_ms, nonce));
        if self.sent.len() > SENT_MAX {
            self.sent.pop_first();
        }
        (self.last_sent, self.carried_ms) = (Some(now), ttl_ms);
        (self.serial, nonce)
    }

    /// The secret for a renewal: without the seed it cannot be computed.
    fn nonce(&self, now: Millis) -> Nonce {
        let mut hash = Sha256::new();
        for part in [self.seed, self.epoch, self.serial, now] {
            hash.update(part.to_be_bytes());
        }
        let bytes = hash.finalize();
        let word = |at: usize| u64::from_be_bytes(std::array::from_fn(|i| bytes[at + i]));
        [word(0), word(8)]
    }

    /// Takes the answer to a renewal, which counts for `ttl_ms` at most. True if the deadline was
    /// set anew; it is earlier than before where the ttl was lowered. An answer to another renewal
    /// than the one that was sent counts for nothing, and leaves it open.
    pub fn answered(&mut self, epoch: u64, serial: u64, nonce: Nonce, ttl_ms: Millis) -> bool {
        if epoch != self.epoch || self.sent.get(&serial).is_none_or(|sent| sent.2 != nonce) {
            return false;
        }
        let Some((sent, carried, _)) = self.sent.remove(&serial) else { return false };
        let ttl_ms = carried.min(ttl_ms);
        self.latest = Some(latest_deadline(sent, ttl_ms));
        self.answered_ttl_ms = Some(ttl_ms);
        // A guard that is bound to the earlier deadline need not be bound to this one.
        self.bound = None;
        self.sent = self.sent.split_off(&serial);
        true
    }

    /// Whoever could lead next has promised not to for this long from the time at which a renewal was
    /// sent. True if the deadline is later by that.
    pub fn goes_on(&mut self, sent: Millis, ttl_ms: Millis) -> bool {
        let latest = latest_deadline(sent, ttl_ms);
        let is_later = self.latest.is_some_and(|known| known < latest);
        if is_later {
            (self.latest, self.bound) = (Some(latest), None);
        }
        is_later
    }

    /// The next renewal is due: at once when another ttl counts than the last one carried, and
    /// until one is answered under a longer ttl as often as the shorter needs it.
    pub fn is_due(&self, now: Millis, ttl_ms: Millis) -> bool {
        let Some(last) = self.last_sent else { return true };
        let shortest = self.answered_ttl_ms.map_or(ttl_ms, |answered| answered.min(ttl_ms));
        let every = match self.reserve_ms {
            0 => renew_every(shortest),
            _ => renew_every_watched(shortest),
        };
        self.carried_ms != ttl_ms || now >= last + every
    }

    /// The cluster is paused: writes end at no time, until a renewal is answered that counts again. False if they
    /// already did not.
    pub fn suspend(&mut self) -> bool {
        self.latest.replace(NEVER) != Some(NEVER)
    }

    /// An arbiter that knew of this pause has answered, and we have applied all that it had. It stays so under the next
    /// pause while our deadline is still [`NEVER`]: only we could have ended the one before.
    pub fn knows_pause(&mut self, pause: u64, applied: u64) -> bool {
        let is_answered = self.paused_at.is_some_and(|at| (pause..=applied).contains(&at));
        let is_known = is_answered || self.latest == Some(NEVER);
        if is_known {
            self.paused_at = Some(pause);
        }
        is_known
    }

    /// The guard has a deadline that came with a renewal, not [`NEVER`].
    pub fn is_bound_to_a_renewal(&self, ttl_ms: Millis) -> bool {
        self.deadline() != Some(NEVER) && self.is_bound_to(ttl_ms)
    }

    /// The guard of this epoch, if there is one, stops PostgreSQL at this deadline or earlier.
    pub fn guard_is_bound(&mut self, deadline: Millis) {
        self.bound = Some(deadline);
    }

    /// The guard is bound to a renewal that carried no more than this ttl.
    pub fn is_bound_to(&self, ttl_ms: Millis) -> bool {
        let (Some(bound), Some(deadline)) = (self.bound, self.deadline()) else { return false };
        bound <= deadline && self.answered_ttl_ms.is_some_and(|answered| answered <= ttl_ms)
    }

    pub fn is_live(&self, now: Millis) -> bool {
        self.deadline().is_some_and(|deadline| now < deadline)
    }
}

/// A holder's deadline by a renewal that it sent then, without any reserve.
fn latest_deadline(sent: Millis, ttl_ms: Millis) -> Millis {
    sent + ttl_ms.saturating_sub(MARGIN_MS)
}

/// The arbiter's side.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Respected {
    /// The instant of the won election, by the own clock.
    pub won_at: Millis,
    /// Epoch, and when a renewal of it (or its grant) was last confirmed.
    confirmed: Option<(u64, Millis)>,
    /// Epoch that we have proposed to end: its renewals are no longer answered.
    pub ending: Option<u64>,
}

impl Respected {
    pub fn new(won_at: Millis) -> Respected {
        Respected { won_at, ..Respected::default() }
    }

    /// A renewal (or the grant itself) was confirmed now. False if the epoch is being ended.
    pub fn confirm(&mut self, now: Millis, epoch: u64) -> bool {
        if self.ending == Some(epoch) {
            return false;
        }
        self.confirmed = Some((epoch, now));
        true
    }

    /// The earliest instant at which the lease `epoch` may be declared over, by the ttl agreed on:
    /// no renewal carries a longer one, because the holder's guard is bound before the log knows a
    /// shorter.
    pub fn not_before(&self, epoch: u64, ttl_ms: Millis) -> Millis {
        let known = self.confirmed.filter(|(known, _)| *known == epoch);
        known.map_or(self.won_at, |(_, at)| at.max(self.won_at)) + ttl_with_drift(ttl_ms)
    }
}

#[cfg(test)]
mod tests;
