//! Logs the primaries other than the leader. During a pause, Surus does not stop a manually
//! promoted member, so an operator must be informed.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use surus_pure::api::admin::pause::second_primaries;
use surus_pure::problem::Problem;

#[derive(Default)]
pub(crate) struct SecondPrimaries {
    logged: String,
}

impl Task for SecondPrimaries {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, context: &NodeContext) -> Schedule {
        Schedule::every_loop_wait(context)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        if let Some(found) = self.changed(context) {
            tracing::error!(
                "a member other than the leader is running as a primary, and its commits exist on \
                 no other member: {found}"
            );
        }
        Ok(())
    }
}

impl SecondPrimaries {
    /// Returns the primaries other than the leader, if they have changed since the last call.
    pub(super) fn changed(&mut self, context: &NodeContext) -> Option<String> {
        let found = context.with_snapshot(|snapshot| {
            let found = second_primaries(snapshot);
            found.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        });
        let before = std::mem::replace(&mut self.logged, found.clone());
        (!found.is_empty() && found != before).then_some(found)
    }
}
