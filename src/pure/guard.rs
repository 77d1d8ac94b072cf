//! The contents of the memory page that the daemon shares with the guard: the lease under which
//! PostgreSQL may accept writes, and its deadline.
//!
//! This is the only implementation of that logic. The daemon and the guard process apply it to
//! shared memory, and the simulator to a plain value.
use super::cluster::{Millis, NEVER};
use super::problem::{Problem, problem};

/// A deadline uses the low 42 bits (139 years in ms). The epoch's low 22 bits are stored above it.
const DEADLINE_BITS: u32 = 42;
const DEADLINE_MASK: u64 = (1 << DEADLINE_BITS) - 1;
const _: () = assert!(NEVER == DEADLINE_MASK);

/// The epoch of the lease under which PostgreSQL may accept writes, and its deadline in ms on the
/// host's clock. Both share one word, so that a deadline is never read with the wrong epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Grant(u64);

impl Grant {
    /// The disarmed state: PostgreSQL may not accept writes, and the guard does not stop it.
    pub const NONE: Grant = Grant(0);

    /// Packs an epoch and a deadline. Epochs are distinguished by their low 22 bits, because no
    /// cluster goes through four million epochs in one run.
    pub fn new(epoch: u64, deadline: Millis) -> Grant {
        Grant(epoch << DEADLINE_BITS | deadline.clamp(1, DEADLINE_MASK))
    }

    /// Interprets a word read from the shared page.
    pub fn of_word(word: u64) -> Grant {
        Grant(word)
    }

    pub fn word(self) -> u64 {
        self.0
    }

    pub fn is_armed(self) -> bool {
        self != Grant::NONE
    }

    pub fn deadline(self) -> Millis {
        self.0 & DEADLINE_MASK
    }

    pub fn is_of(self, epoch: u64) -> bool {
        self.is_armed() && self.0 >> DEADLINE_BITS == epoch << DEADLINE_BITS >> DEADLINE_BITS
    }

    /// Returns true if both grants are armed for the same epoch.
    pub(crate) fn has_epoch_of(self, other: Grant) -> bool {
        other.is_armed() && self.is_of(other.0 >> DEADLINE_BITS)
    }

    /// Returns true if the daemon has set the deadline 0, because the cluster continues without it.
    pub(crate) fn is_revoked(self) -> bool {
        self.deadline() == 1
    }

    /// Returns true if the guard is armed with a deadline that can expire, unlike during a pause.
    pub fn can_expire(self) -> bool {
        self.is_armed() && self.deadline() != NEVER
    }

    /// Returns true if the guard is armed and past its deadline, so PostgreSQL must not run.
    pub fn is_expired(self, now: Millis) -> bool {
        self.is_armed() && now >= self.deadline()
    }

    /// Returns the grant with a new deadline, which may be earlier if the ttl was lowered. Returns
    /// `None` if the guard is not armed for `epoch`.
    pub fn moved(self, epoch: u64, deadline: Millis) -> Option<Grant> {
        self.is_of(epoch).then(|| Grant::new(epoch, deadline))
    }

    /// Returns a grant for `epoch` until `deadline`. `armed_epoch` is the untruncated epoch that
    /// the guard is currently armed for.
    ///
    /// # Errors
    /// Returns an error if the deadline has passed or the guard is armed for a later epoch.
    pub fn armed_for(
        self,
        armed_epoch: u64,
        epoch: u64,
        deadline: Millis,
        now: Millis,
    ) -> Result<Grant, Problem> {
        if deadline <= now {
            return Err(problem!("the deadline of epoch {epoch} has already passed"));
        }
        if self.is_armed() && !self.is_of(epoch) && armed_epoch > epoch {
            return Err(problem!("the guard is armed for an epoch later than {epoch}"));
        }
        Ok(Grant::new(epoch, deadline))
    }
}

/// Returns true if a guard `armed` with this epoch and deadline still allows writes under `epoch`.
pub fn covers(armed: Option<(u64, Millis)>, epoch: u64, now: Millis) -> bool {
    armed.is_some_and(|(of, deadline)| of == epoch && deadline > now)
}

/// Returns true while a promotion should wait for its lease. Until a restarted daemon's first
/// acknowledged renewal, `epoch` is 0, while the existing `armed` guard still lets PostgreSQL run.
pub fn awaits_lease(armed: Option<(u64, Millis)>, epoch: u64, now: Millis) -> bool {
    epoch == 0 && armed.is_some_and(|(_, deadline)| deadline > now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_is_awaited_while_guard_covers_server() {
        assert!(awaits_lease(Some((7, 100)), 0, 99));
        for (armed, epoch, now) in
            [(None, 0, 99), (Some((7, 100)), 7, 99), (Some((7, 100)), 0, 100)]
        {
            assert!(!awaits_lease(armed, epoch, now), "{armed:?} for {epoch} at {now}");
        }
    }

    #[test]
    fn guard_covers_only_its_epoch_until_deadline() {
        assert!(covers(Some((7, 100)), 7, 99));
        for (armed, now) in
            [(None, 0), (Some((6, 100)), 99), (Some((8, 100)), 99), (Some((7, 100)), 100)]
        {
            assert!(!covers(armed, 7, now), "{armed:?} at {now}");
        }
    }

    #[test]
    fn deadline_moves_in_both_directions_within_epoch() {
        assert_eq!(Grant::NONE.moved(0, 100), None, "disarmed stays disarmed");
        let grant = Grant::new(7, 100);
        assert_eq!((grant.moved(6, 200), grant.moved(8, 200)), (None, None));
        assert_eq!(grant.moved(7, 200), Some(Grant::new(7, 200)));
        assert_eq!(grant.moved(7, 50), Some(Grant::new(7, 50)), "the ttl was lowered");
        assert!(grant.is_expired(100) && !grant.is_expired(99) && !Grant::NONE.is_expired(100));
    }

    #[test]
    fn arming_rejects_past_deadline_and_earlier_epoch() {
        assert!(Grant::NONE.armed_for(0, 7, 100, 100).is_err());
        assert_eq!(Grant::NONE.armed_for(0, 7, 100, 99), Ok(Grant::new(7, 100)));
        assert!(Grant::new(7, 100).armed_for(7, 6, 300, 99).is_err());
        assert_eq!(Grant::new(7, 100).armed_for(7, 8, 300, 99), Ok(Grant::new(8, 300)));
    }

    #[test]
    fn large_epochs_and_deadlines_fit() {
        let grant = Grant::new(u64::MAX, u64::MAX);
        assert!(grant.is_of(u64::MAX) && !grant.is_of(0));
        assert_eq!(grant.deadline(), DEADLINE_MASK);
        assert!(
            Grant::new(7, NEVER - 1).can_expire()
                && !grant.can_expire()
                && !Grant::NONE.can_expire()
        );
        assert!(Grant::new(0, 0).is_armed(), "a long-expired deadline still arms the guard");
    }
}
