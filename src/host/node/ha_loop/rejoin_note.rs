//! Records that a former primary is back in service, which ends the warning about its failure.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::standby::streaming_check::streams;
use crate::operations::propose::propose;
use crate::os::clock;
use surus_pure::why::milestones::note_rejoin;

/// Proposes the event if it is due. A failure is retried at the next call.
pub(super) async fn record(context: &Rc<NodeContext>) {
    let view = context.view();
    let is_in_service =
        view.lease.held && context.seen.borrow().phase().serves() || streams(context);
    if is_in_service && let Some(command) = note_rejoin(&view.cluster, &view.own_name, clock::wall)
    {
        propose(context, command).await.ok();
    }
}
