//! Repeats a failing action at a decreasing rate.
pub mod outage;

use crate::cluster::Millis;

/// The longest delay, unless the manual documents a longer one for an action.
pub const LONGEST_DELAY_MS: Millis = 60_000;

/// The delays of one action. The delay doubles with each failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub first_ms: Millis,
    pub longest_ms: Millis,
}

impl Limits {
    pub const fn up_to_a_minute(first_ms: Millis) -> Limits {
        Limits { first_ms, longest_ms: LONGEST_DELAY_MS }
    }

    /// Returns the delay after a failure that follows `earlier` others. An action whose failures
    /// are counted in a stored format uses this function instead of a [`Backoff`].
    pub fn delay_ms(self, earlier: u32) -> Millis {
        self.first_ms.saturating_mul(2_u64.saturating_pow(earlier)).min(self.longest_ms)
    }
}

/// The circumstances whose change may have repaired a fault, and therefore ends a delay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    /// The number of reloads that an operator has requested.
    pub reloads: u64,
    /// The version of the dynamic configuration that is in effect.
    pub config_version: u64,
    /// The epoch of the cluster's lease, or `None` while there is no leader.
    pub lease_epoch: Option<u64>,
}

/// The failures of one action. The default value has none, so that the action is due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backoff {
    /// The number of failures since the last reset.
    failures: u32,
    due_at: Millis,
    /// The furthest point that an attempt has reached since the last success.
    furthest: u64,
    conditions: Conditions,
}

impl Backoff {
    /// Returns the value for an action whose first attempt begins under these conditions.
    pub fn new(conditions: Conditions) -> Backoff {
        Backoff { conditions, ..Backoff::default() }
    }

    /// Returns true if an attempt may begin. A change of the conditions ends the current delay, but
    /// does not shorten the next one.
    pub fn is_due(&mut self, now: Millis, conditions: Conditions) -> bool {
        if self.conditions != conditions {
            (self.conditions, self.due_at) = (conditions, 0);
        }
        now >= self.due_at
    }

    /// Returns true if the last attempt has failed.
    pub fn has_failed(&self) -> bool {
        self.failures > 0
    }

    /// Returns the end of the current delay.
    pub fn due_at(&self) -> Millis {
        self.due_at
    }

    /// Records an attempt that failed at `now`. `reached` measures how far it got, or is 0. The
    /// delays start again if the attempt got further than every earlier one.
    pub fn record_failure(&mut self, now: Millis, limits: Limits, reached: u64) {
        if reached > self.furthest {
            (self.furthest, self.failures) = (reached, 0);
        }
        self.due_at = now.saturating_add(limits.delay_ms(self.failures));
        self.failures = self.failures.saturating_add(1);
    }

    pub fn record_success(&mut self) {
        *self = Backoff::new(self.conditions);
    }

    /// Records the result of an attempt that has no measure of progress.
    pub fn record<T, E>(&mut self, now: Millis, limits: Limits, result: &Result<T, E>) {
        match result {
            Ok(_) => self.record_success(),
            Err(_) => self.record_failure(now, limits, 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits::up_to_a_minute(10_000);

    /// Records a failure at time 0, and returns the following delay in seconds.
    fn delay_after(backoff: &mut Backoff, reached: u64) -> Option<u64> {
        backoff.record_failure(0, LIMITS, reached);
        let conditions = backoff.conditions;
        (0..100).find(|seconds| backoff.is_due(seconds * 1000, conditions))
    }

    #[test]
    fn delay_grows_until_success_or_new_progress() {
        let mut backoff = Backoff::default();
        let delays = [5, 5, 3, 5, 0, 6, 6].map(|reached| delay_after(&mut backoff, reached));
        assert_eq!(delays, [10, 20, 40, 60, 60, 10, 20].map(Some));
        assert!(backoff.has_failed());
        assert_eq!(LIMITS.delay_ms(u32::MAX), LONGEST_DELAY_MS);
        backoff.record_success();
        assert!(!backoff.has_failed() && backoff.is_due(0, Conditions::default()));
        assert_eq!(delay_after(&mut backoff, 0), Some(10));
    }

    #[test]
    fn changed_conditions_end_delay_without_reset() {
        let same = Conditions::default();
        for changed in [
            Conditions { reloads: 1, ..same },
            Conditions { config_version: 1, ..same },
            Conditions { lease_epoch: Some(1), ..same },
        ] {
            let mut backoff = Backoff::default();
            backoff.record_failure(0, LIMITS, 0);
            assert!(!backoff.is_due(1, same) && backoff.is_due(1, changed), "{changed:?}");
            assert_eq!(delay_after(&mut backoff, 0), Some(20));
        }
    }
}
