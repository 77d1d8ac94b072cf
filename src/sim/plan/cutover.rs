//! The schedule of the operator's restores and major upgrades.
use serde::{Deserialize, Serialize};
use surus_pure::cluster::Millis;

use super::Plan;
use crate::engine::rng::Rng;

/// The values of `--faults` that add a schedule to each plan.
pub(crate) const CUTOVER_KINDS: [&str; 2] = ["restore", "major_upgrade"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    Restore,
    /// A restore with `--overwrite`. Its method reuses the files if the plan `has_tool`.
    Overwrite,
    /// A restore to before a drop, in which the second of three candidates matches.
    BeforeDrop,
    Drill,
    Upgrade,
    Switch,
    Cancel,
    /// Requests the switch, and cancels it once the restored data is released.
    CancelSwitch,
    Undo,
    Finish,
}

/// A request, which the operator makes at `at_ms` or as soon afterwards as it applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scheduled {
    pub at_ms: Millis,
    pub request: Request,
}

const RESTORE_ENDINGS: [&[Request]; 5] = [
    &[Request::Cancel],
    &[Request::CancelSwitch],
    &[Request::Switch, Request::Finish],
    &[Request::Switch, Request::Undo, Request::Finish],
    &[Request::Switch, Request::Undo, Request::Cancel],
];
const UPGRADE_ENDINGS: [&[Request]; 3] =
    [&[Request::Cancel], &[Request::Finish], &[Request::Undo, Request::Finish]];

/// Generates one or two operations of the requested `kinds`, shortly before a fault of the plan.
/// It uses a separate random generator, so that the other parts of the plan are unchanged.
pub(super) fn generate(plan: &Plan, kinds: &[String]) -> Vec<Scheduled> {
    let wanted: Vec<&String> =
        kinds.iter().filter(|it| CUTOVER_KINDS.contains(&it.as_str())).collect();
    if wanted.is_empty() {
        return Vec::new();
    }
    let (mut rng, mut schedule) = (Rng::new(plan.seed ^ 0xC070_FE12), Vec::new());
    let fault = plan.faults.get(rng.below(plan.faults.len().max(1)));
    let mut at_ms = fault.map_or(0, |(at, _)| at.saturating_sub(rng.between(0, 6_000)));
    for _ in 0..rng.between(1, 2) {
        let starts = [Request::Restore, Request::BeforeDrop, Request::Overwrite, Request::Drill];
        let (start, ending) = match wanted[rng.below(wanted.len())] == CUTOVER_KINDS[0] {
            true => (starts[rng.below(starts.len())], RESTORE_ENDINGS[rng.below(5)]),
            false => (Request::Upgrade, UPGRADE_ENDINGS[rng.below(3)]),
        };
        for request in std::iter::once(start).chain(ending.iter().copied()) {
            schedule.push(Scheduled { at_ms, request });
            at_ms += rng.between(0, 4_000);
        }
    }
    schedule
}
