//! The quality of the links between hosts: how late messages arrive, how many are lost or doubled.
use serde::{Deserialize, Serialize};

use crate::engine::rng::Rng;
use surus_pure::cluster::Millis;

/// The behaviour of every link between two hosts, until all faults have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LinkProfile {
    /// The shortest time that a message takes, in ms.
    pub delay_min: Millis,
    /// The longest time that a message takes, in ms, unless it is late.
    pub delay_max: Millis,
    /// Messages in a thousand that never arrive.
    pub lost: u64,
    /// Messages in a thousand that arrive twice.
    pub doubled: u64,
    /// Messages in a thousand that are so late that others overtake them.
    pub late: u64,
}

/// A link that loses nothing and keeps the order.
pub const FAIR: LinkProfile =
    LinkProfile { delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0 };

impl Default for LinkProfile {
    fn default() -> LinkProfile {
        FAIR
    }
}

impl LinkProfile {
    /// The delay of each copy of one message, in ms; none when it is lost.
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
