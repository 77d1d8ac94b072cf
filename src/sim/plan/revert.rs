//! The revert of one member's disks to a snapshot.
use serde::{Deserialize, Serialize};
use surus_pure::cluster::Millis;

use super::Plan;
use crate::engine::rng::Rng;
use crate::fault::Target;

/// The value of `--faults` that adds a revert to each plan.
pub(crate) const REVERT_KIND: &str = "revert";

/// The host loses power at `at_ms`, and boots `ms` later with the disks of `snapshot_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Revert {
    /// The member, by its role at the time of the snapshot.
    pub target: Target,
    pub snapshot_ms: Millis,
    pub at_ms: Millis,
    pub ms: Millis,
    /// Whether the state directory is on another disk, which is not reverted.
    #[serde(default)]
    pub data_only: bool,
}

impl Revert {
    /// Returns what is wrong with this revert in a cluster of `nodes` members, if anything.
    pub(super) fn mistake(&self, nodes: usize) -> Option<String> {
        match self.target {
            Target::Node(node) if node >= nodes => {
                Some(format!("revert.target: the cluster has only the nodes n0 to n{}", nodes - 1))
            }
            _ => (self.snapshot_ms > self.at_ms)
                .then(|| String::from("revert.snapshot_ms must not be later than revert.at_ms")),
        }
    }
}

/// Generates a revert if `kinds` lists it. It uses a separate random generator, so that the other
/// parts of the plan are unchanged.
pub(super) fn generate(plan: &Plan, kinds: &[String]) -> Option<Revert> {
    kinds.iter().find(|it| *it == REVERT_KIND)?;
    let mut rng = Rng::new(plan.seed ^ 0x2E7E_27ED);
    let any = Target::Node(rng.below(plan.nodes));
    let snapshot_ms = rng.between(plan.heal_at / 2, plan.heal_at);
    Some(Revert {
        target: [Target::Holder, Target::Holder, Target::Arbiter, any][rng.below(4)],
        snapshot_ms,
        at_ms: rng.between(snapshot_ms, plan.heal_at),
        ms: rng.between(0, plan.ttl_ms * 3 / 2),
        data_only: rng.in_thousand(300),
    })
}
