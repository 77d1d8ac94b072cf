//! Holds the clients of all members' poolers before the primary stops.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::health::monitor;
use crate::os::clock;
use crate::os::rng::random_id;
use surus_pure::cluster::pooler::Drain;
use surus_pure::operation::Report;
use surus_pure::problem::{Problem, problem};

/// Announces a hold, and waits until all poolers are drained or the timeout expires.
///
/// # Errors
/// Returns an error that names the poolers that are not drained.
pub(super) async fn hold_clients(
    context: &Rc<NodeContext>,
    drain: Drain,
) -> Result<Report, Problem> {
    let (hold, deadline) = (random_id(), clock::now() + drain.timeout_ms);
    context.seen.borrow_mut().pooler.hold = Some(hold);
    context.wake.poll.notify_one();
    let undrained = loop {
        let view = context.view();
        let reports = context.reports(&view);
        let progress = drain.progress(hold, &view.cluster, |id| reports.get(id));
        let left_ms = deadline.saturating_sub(clock::now());
        if !progress.is_pending || left_ms == 0 {
            break progress.undrained;
        }
        context.until_view_changes(Duration::from_millis(left_ms)).await;
    };
    context.seen.borrow_mut().pooler.undrained.clone_from(&undrained);
    let Some(undrained) = undrained else { return Ok(Report::Done) };
    // The member that answers the operator must have the reason before it sees the outcome.
    monitor::poll(context, 0).await;
    Err(problem!("could not drain the poolers: {undrained}"))
}
