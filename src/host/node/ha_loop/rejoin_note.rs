//! Records that a former primary is back in service, which ends the warning about its failure.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::standby::streaming_check::streams;
use crate::node::task::{Schedule, Scope, Task};
use crate::operations::propose::propose;
use crate::os::clock;
use surus_pure::patroni::why::milestones::note_rejoin;
use surus_pure::problem::Problem;

const INTERVAL: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct RejoinNote;

impl Task for RejoinNote {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let view = context.view();
        let is_in_service =
            view.lease.held && context.seen.borrow().phase().serves() || streams(context);
        let due = is_in_service.then(|| note_rejoin(&view.cluster, &view.own_name, clock::wall));
        if let Some(command) = due.flatten() {
            propose(context, command).await.ok();
        }
        Ok(())
    }
}
