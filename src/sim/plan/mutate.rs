//! Stories told again: the same cluster and faults, other random numbers, and every fault a little
//! earlier or later.
//!
//! A story that shows a fault of the code does so by one order of events. When the simulator draws
//! its numbers in another order, that moment is over; some of the story's neighbours still have it.
use super::Plan;
use crate::engine::rng::Rng;
use surus_pure::cluster::Millis;

/// By how much the faults of one variation move at most, in ms.
const MOVED_MS: [Millis; 4] = [0, 20, 200, 1500];

/// A variation of one of the stories.
pub fn varied(seed: u64, stories: &[Plan]) -> Plan {
    let mut rng = Rng::new(seed.wrapping_mul(0x9E37_79B9));
    let mut plan = Plan { seed, ..stories[rng.below(stories.len())].clone() };
    let by = MOVED_MS[rng.below(MOVED_MS.len())];
    for (at, _) in &mut plan.faults {
        *at = (*at + rng.between(0, 2 * by)).saturating_sub(by);
    }
    plan.faults.sort_by_key(|(at, _)| *at);
    plan
}
