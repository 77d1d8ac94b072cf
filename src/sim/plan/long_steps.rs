//! The steps of a run that take minutes or hours, as they do on a large and slow server.
use serde::{Deserialize, Serialize};
use surus_pure::cluster::Millis;
use surus_pure::cluster::progress::Step;

use super::Plan;
use crate::engine::rng::Rng;
use crate::fault::{Fault, Target};

/// The value of `--faults` that adds long steps to each plan.
pub const LONG_STEP_KIND: &str = "long_step";
/// Without `--faults`, one in this many seeds has long steps.
const ONE_IN: u64 = 32;
const MINUTE_MS: Millis = 60_000;

/// A step that the simulator can prolong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The writing of dirty buffers. A fast shutdown that comes first has to write them itself.
    Checkpoint,
    Shutdown,
    Recovery,
    Promotion,
    Rewind,
    BaseBackup,
    Restore,
    Upgrade,
}

impl Kind {
    const ALL: [Kind; 8] = [
        Kind::Checkpoint,
        Kind::Shutdown,
        Kind::Recovery,
        Kind::Promotion,
        Kind::Rewind,
        Kind::BaseBackup,
        Kind::Restore,
        Kind::Upgrade,
    ];

    pub(crate) fn step(self) -> Step {
        match self {
            Kind::Checkpoint => Step::Checkpoint,
            Kind::Shutdown => Step::Shutdown,
            Kind::Recovery => Step::Recovery,
            Kind::Promotion => Step::Promotion,
            Kind::Rewind => Step::Rewind,
            Kind::BaseBackup => Step::BaseBackup,
            Kind::Restore => Step::Restore,
            Kind::Upgrade => Step::Upgrade,
        }
    }
}

/// Prolongs the first such step that begins on any host at `at_ms` or later, even after `heal_at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LongStep {
    pub at_ms: Millis,
    pub step: Kind,
    /// The duration of the step, unless it is ended earlier.
    pub ms: Millis,
    /// The time after which the step stands still for the rest of its duration, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress_ms: Option<Millis>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub during: Option<SecondEvent>,
}

/// A fault or request that follows the beginning of a long step, even after `heal_at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SecondEvent {
    pub after_ms: Millis,
    pub fault: Fault,
}

impl SecondEvent {
    /// Only the first three nodes are named, because a minimized plan may have no others.
    fn generate(plan: &Plan, step_ms: Millis, rng: &mut Rng) -> SecondEvent {
        let node = Target::Node(rng.below(plan.nodes.min(3)));
        let target = if rng.in_thousand(300) { Target::Holder } else { node };
        let ms = rng.between(1_000, MINUTE_MS);
        let fault = match rng.below(10) {
            0..3 => Fault::PowerCut { target, ms },
            3 | 4 => Fault::Order { target: node, failover: true, in_ms: 0 },
            5 => Fault::Switchover,
            6 => Fault::Stop { target, ms },
            7 => Fault::Restart { target },
            8 => Fault::KillPostgres { target },
            _ => Fault::KillDaemon { target, back_ms: ms / 20 },
        };
        SecondEvent { after_ms: rng.between(0, (step_ms / 2).min(20_000)), fault }
    }
}

/// Generates the long steps of a plan with these fault `kinds`. It uses a separate random
/// generator, so that the other parts of the plan are unchanged.
pub(super) fn generate(plan: &Plan, kinds: &[String]) -> Vec<LongStep> {
    let is_wanted = match kinds {
        [] => plan.seed % ONE_IN == ONE_IN - 1,
        kinds => kinds.iter().any(|kind| kind == LONG_STEP_KIND),
    };
    if !is_wanted {
        return Vec::new();
    }
    let mut rng = Rng::new(plan.seed ^ 0x1046_57E9);
    let draw = |step| {
        let fault = plan.faults.get(rng.below(plan.faults.len() + 1));
        let ms = match rng.below(50) {
            0 => rng.between(60 * MINUTE_MS, 180 * MINUTE_MS),
            1..15 => rng.between(3 * MINUTE_MS, 15 * MINUTE_MS),
            _ => rng.between(5_000, 3 * MINUTE_MS),
        };
        let progress_ms = rng.in_thousand(300).then(|| rng.between(0, ms / 2));
        let at_ms = fault.map_or(0, |(at_ms, _)| *at_ms);
        let during = Some(SecondEvent::generate(plan, ms, &mut rng));
        rng.in_thousand(400).then_some(LongStep { at_ms, step, ms, progress_ms, during })
    };
    Kind::ALL.into_iter().filter_map(draw).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_is_drawn_for_hours_with_and_without_progress() {
        let kinds = [LONG_STEP_KIND.to_owned()];
        let all: Vec<LongStep> =
            (0..3_000).flat_map(|seed| generate(&Plan::quiet(seed, 3), &kinds)).collect();
        for (kind, stands_still) in Kind::ALL.into_iter().flat_map(|it| [(it, false), (it, true)]) {
            let matches =
                |it: &&LongStep| (it.step, it.progress_ms.is_some()) == (kind, stands_still);
            assert!(all.iter().filter(matches).any(|it| it.ms >= 60 * MINUTE_MS), "{kind:?}");
        }
    }

    #[test]
    fn few_seeds_have_long_steps_unless_requested() {
        let count = |kinds: &[String]| {
            (0..320).filter(|seed| !generate(&Plan::quiet(*seed, 3), kinds).is_empty()).count()
        };
        assert!((1..=10).contains(&count(&[])));
        assert_eq!(count(&["freeze".to_owned()]), 0);
    }
}
