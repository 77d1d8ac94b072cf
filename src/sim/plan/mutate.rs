//! Generates variations of scenarios, with the same cluster and faults but different random numbers
//! and slightly shifted fault times.
//!
//! A scenario exposes a bug through one particular order of events. If the simulator consumes its
//! random numbers in a different order, the scenario may no longer hit that order, but some of its
//! variations still do.
use super::Plan;
use super::environment::Environment;
use crate::engine::rng::Rng;
use surus_pure::cluster::Millis;

/// The possible limits in ms by which one variation shifts its faults.
const SHIFT_MS_MAX: [Millis; 4] = [0, 20, 200, 1500];

/// The parts of a scenario file that prevent variations, for error messages.
pub(crate) const FIXED_PARTS: &str = "`cutovers`, `long_steps`, `revert`, `environment` and the \
    faults `fail_step`, `hang_step`, `promote_cluster` and `remote_failover`";

/// Returns true if the plan has none of the [`FIXED_PARTS`].
pub(crate) fn can_vary(plan: &Plan) -> bool {
    plan.cutovers.is_empty()
        && plan.long_steps.is_empty()
        && plan.revert.is_none()
        && plan.environment == Environment::default()
        && plan.faults.iter().all(|(_, fault)| fault.is_queued())
}

/// Returns a variation of one of the given scenarios.
pub fn varied(seed: u64, scenarios: &[Plan]) -> Plan {
    let mut rng = Rng::new(seed.wrapping_mul(0x9E37_79B9));
    let mut plan = Plan { seed, ..scenarios[rng.below(scenarios.len())].clone() };
    let by = SHIFT_MS_MAX[rng.below(SHIFT_MS_MAX.len())];
    for (at, _) in &mut plan.faults {
        *at = (*at + rng.between(0, 2 * by)).saturating_sub(by);
    }
    plan.faults.sort_by_key(|(at, _)| *at);
    plan
}
