//! Calm: for how long nothing has disturbed the cluster, and all has been well besides. A change in it has no cause
//! outside.
use surus_pure::cluster::Millis;
use surus_pure::config::Dynamic;
use surus_pure::flow::node::State;

/// The time in ms after which all is done that a disturbance has led to. The last steps are those of a synchronous set.
pub const SETTLES_MS: Millis = 20_000;

/// True at one look in ten: often enough for what lasts, where it costs something to find out.
pub fn is_next_second(now: Millis) -> bool {
    now % 1_000 < 100
}

/// The last disturbance of a run, and since when its cluster is well.
#[derive(Debug, Default)]
pub struct Calm {
    /// The real time of the last fault or order, or of the last look at which one was still at work, in ms.
    pub disturbed_at: Millis,
    /// The real time since which all has been well, in ms; `None`: it is not, or the faults have not ended yet.
    pub well_since: Option<Millis>,
}

impl Calm {
    /// True when nothing has disturbed the cluster for so many ms.
    pub fn has_lasted(&self, ms: Millis, now: Millis) -> bool {
        now >= self.disturbed_at + ms
    }

    /// True when all has been well and undisturbed for so long that nothing is left to do.
    pub fn is_settled(&self, now: Millis) -> bool {
        let is_well = self.well_since.is_some_and(|since| now >= since + SETTLES_MS);
        is_well && self.has_lasted(SETTLES_MS, now)
    }

    /// A node's own flow has moved. The leader exchanges a synchronous standby that is further behind another one than
    /// `maximum_lag_on_syncnode` allows: with a low limit each burst of writes can do that, and the cluster settles
    /// anew.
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
    fn a_cluster_settles_a_while_after_the_last_disturbance() {
        let settled = |disturbed_at, well_since| {
            let calm = Calm { disturbed_at, well_since };
            calm.is_settled(100_000)
        };
        assert!(settled(80_000, Some(80_000)) && !settled(80_001, Some(0)));
        assert!(!settled(0, Some(80_001)) && !settled(0, None));
    }

    /// Without a limit nothing but a fault of Surus exchanges the standbys of a settled cluster.
    #[test]
    fn only_a_limit_of_their_lag_excuses_an_exchange_of_standbys() {
        let stays_settled = |maximum_lag_on_syncnode: i64, to: State| {
            let mut calm = Calm { disturbed_at: 0, well_since: Some(0) };
            let dynamic = Dynamic { maximum_lag_on_syncnode, ..Dynamic::default() };
            calm.node_moved(&dynamic, to);
            calm.is_settled(30_000)
        };
        assert!(!stays_settled(960, State::AdjustingSync));
        assert!(stays_settled(-1, State::AdjustingSync) && stays_settled(960, State::Leading));
    }
}
