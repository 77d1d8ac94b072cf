//! Tracks how long the cluster has been undisturbed and healthy. A change during such a steady
//! state has no external cause.
use surus_pure::cluster::Millis;
use surus_pure::config::Dynamic;
use surus_pure::flow::node::State;

/// The time in ms after which all consequences of a disturbance are over. The last of them are
/// changes to the synchronous set.
pub const SETTLES_MS: Millis = 20_000;

/// Returns true for one in ten periodic checks, enough for expensive checks of lasting conditions.
pub fn is_next_second(now: Millis) -> bool {
    now % 1_000 < 100
}

/// The time of the last disturbance and the time since which the cluster has been healthy.
#[derive(Debug, Default)]
pub struct SteadyState {
    /// The real time in ms of the last fault or operator request, or of the last check at which one
    /// was still in effect.
    pub disturbed_at: Millis,
    /// The real time in ms since which the cluster has been healthy, or `None` if it is unhealthy
    /// or fault injection has not ended.
    pub well_since: Option<Millis>,
}

impl SteadyState {
    /// Returns true if the cluster has been undisturbed for `ms` milliseconds.
    pub fn has_lasted(&self, ms: Millis, now: Millis) -> bool {
        now >= self.disturbed_at + ms
    }

    /// Returns true if the cluster has been healthy and undisturbed for so long that no work
    /// remains.
    pub fn is_settled(&self, now: Millis) -> bool {
        let is_healthy = self.well_since.is_some_and(|since| now >= since + SETTLES_MS);
        is_healthy && self.has_lasted(SETTLES_MS, now)
    }

    /// Records a transition of a node's top-level flow. The leader replaces a synchronous standby
    /// that lags behind another standby by more than `maximum_lag_on_syncnode`. With a low limit,
    /// any burst of writes can cause that, so the cluster has to settle again.
    pub fn node_moved(&mut self, dynamic: &Dynamic, to: State) {
        if to == State::AdjustingSync && dynamic.maximum_lag_on_syncnode > 0 {
            self.well_since = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_settles_some_time_after_last_disturbance() {
        let settled = |disturbed_at, well_since| {
            let steady = SteadyState { disturbed_at, well_since };
            steady.is_settled(100_000)
        };
        assert!(settled(80_000, Some(80_000)) && !settled(80_001, Some(0)));
        assert!(!settled(0, Some(80_001)) && !settled(0, None));
    }

    /// Without a limit, only a bug in Surus would replace a settled cluster's synchronous standbys.
    #[test]
    fn only_lag_limit_justifies_replacing_sync_standbys() {
        let stays_settled = |maximum_lag_on_syncnode: i64, to: State| {
            let mut steady = SteadyState { disturbed_at: 0, well_since: Some(0) };
            let dynamic = Dynamic { maximum_lag_on_syncnode, ..Dynamic::default() };
            steady.node_moved(&dynamic, to);
            steady.is_settled(30_000)
        };
        assert!(!stays_settled(960, State::AdjustingSync));
        assert!(stays_settled(-1, State::AdjustingSync) && stays_settled(960, State::Leading));
    }
}
