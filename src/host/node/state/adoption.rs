//! The state of an adoption on this node. The rules are in [`surus_pure::adoption`].
use surus_pure::adoption::Plan;

/// What this node knows about data that existed before its cluster.
#[derive(Default)]
pub(crate) struct Adoption {
    /// The plan for the local data. `None` without data, and once a configuration is replicated.
    pub(crate) plan: Option<Plan>,
    /// Whether the adopted data's timeline history has yet to be read.
    pub(crate) lacks_history: bool,
}

impl Adoption {
    /// Returns the reason why the cluster cannot start from this node's data yet.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let plan = self.plan.as_ref().filter(|plan| plan.may_lead)?;
        plan.obstacle.as_ref().map(ToString::to_string)
    }
}
