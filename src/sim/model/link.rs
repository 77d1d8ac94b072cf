//! The quality of the links between hosts: message delay, loss and duplication.
use serde::{Deserialize, Serialize};

use crate::engine::rng::Rng;
use surus_pure::cluster::Millis;

/// The behavior of every link between two hosts until all faults have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LinkProfile {
    /// The minimum message delay in ms.
    pub delay_min: Millis,
    /// The maximum message delay in ms, except for late messages.
    pub delay_max: Millis,
    /// Lost messages per thousand.
    pub lost: u64,
    /// Duplicated messages per thousand.
    pub doubled: u64,
    /// Messages per thousand that are delayed enough to be reordered.
    pub late: u64,
}

/// A link that neither loses nor reorders messages.
pub const FAIR: LinkProfile =
    LinkProfile { delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0 };

impl Default for LinkProfile {
    fn default() -> LinkProfile {
        FAIR
    }
}

impl LinkProfile {
    /// Returns the delay in ms of each copy of one message. A lost message has no copies.
    pub fn delays(&self, rng: &mut Rng) -> [Option<Millis>; 2] {
        if rng.in_thousand(self.lost) {
            return [None; 2];
        }
        let mut delay = rng.between(self.delay_min, self.delay_max);
        if rng.in_thousand(self.late) {
            delay += rng.between(10, 400);
        }
        let doubled = rng.in_thousand(self.doubled);
        [Some(delay), doubled.then(|| delay + rng.between(1, 200))]
    }
}
