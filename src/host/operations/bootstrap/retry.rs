//! Retries bootstrap steps after the guard has stopped PostgreSQL.
//!
//! A daemon that restarts close to its guard's deadline finds a server that has been stopped or is
//! about to be. This is not a failure of the bootstrap. The step waits until the lease is live
//! again, and is then retried on a running server. If the lease is lost instead, the flow leaves
//! the state, which cancels the step.
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use crate::guard::deadline::lock;
use crate::node::NodeContext;
use crate::operations::{bootstrap, guard, recovery_target, start_stop};
use crate::os::clock;
use surus_pure::operation::{Report, StartAs};
use surus_pure::problem::Problem;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time within which the guard stops a server and records the stop.
const FENCE_TIMEOUT: Duration = Duration::from_millis(700);

/// The server that a step requires.
#[derive(Clone, Copy, Debug)]
pub enum Needs {
    /// No server, or the step starts the server itself.
    Nothing,
    /// The restored server, during or after recovery.
    Restored,
    /// The restored server, after recovery.
    Recovered,
    /// A primary with its normal configuration.
    Primary,
}

/// Runs a bootstrap step, and retries it if it failed because the guard stopped PostgreSQL. This
/// function has no timeout of its own.
///
/// # Errors
/// Returns the step's error if the guard has not stopped the server in the meantime and the lease
/// is live.
pub async fn with_retry<F>(
    context: &Rc<NodeContext>,
    needs: Needs,
    step: impl Fn() -> F,
) -> Result<Report, Problem>
where
    F: Future<Output = Result<Report, Problem>>,
{
    loop {
        let fences = fences(context);
        let done = match ensure_server(context, needs).await {
            // Not every step can report a rejection. The flow's next launch reports it again.
            Ok(Report::Rejected(problem)) => Err(problem),
            Ok(Report::LimitsTooLow) => Err("recovery needs a restart with higher limits".into()),
            Ok(_) => step().await,
            Err(problem) => Err(problem),
        };
        if let Ok(Report::Rejected(why)) = &done {
            tracing::warn!("the restored data cannot be used: {why}");
        }
        let Err(problem) = done else { return done };
        tokio::time::sleep(FENCE_TIMEOUT).await;
        if failed_without_fencing(context, fences) {
            return Err(problem);
        }
        tracing::info!(%problem, "the guard stopped PostgreSQL; bootstrap continues when the lease is live again");
    }
}

/// Returns true if the guard's stop count is still `fences` and the lease is live.
fn failed_without_fencing(context: &NodeContext, fences: u64) -> bool {
    fences == self::fences(context) && is_live(context)
}

/// Waits for a live lease, arms the guard, and starts the server that the step needs.
async fn ensure_server(context: &Rc<NodeContext>, needs: Needs) -> Result<Report, Problem> {
    let epoch = live_epoch(context).await;
    guard::arm_guard(context, epoch).await?;
    let server = context.server()?;
    if server.postmaster_handle().await?.is_some() {
        return Ok(Report::Done);
    }
    let restart = async || {
        let method = server
            .data()
            .bootstrap_marker()?
            .ok_or("no cluster has been restored on this node")?
            .method;
        bootstrap::start_restored(context, &bootstrap::Mode::Member, epoch, &method).await
    };
    match needs {
        Needs::Nothing => Ok(Report::Done),
        Needs::Restored => restart().await,
        Needs::Recovered => match restart().await? {
            Report::Done => recovery_target::await_recovery(context).await,
            other => Ok(other),
        },
        Needs::Primary => start_stop::start(context, StartAs::Primary { epoch }).await,
    }
}

/// Waits until this node's lease has a deadline in the future, and returns its epoch.
async fn live_epoch(context: &Rc<NodeContext>) -> u64 {
    loop {
        if is_live(context) {
            return lock(&context.guarding.deadline).epoch;
        }
        context.until_view_changes(POLL_INTERVAL).await;
    }
}

/// Returns the number of times that the guard has stopped PostgreSQL.
fn fences(context: &NodeContext) -> u64 {
    context.guarding.process.borrow().as_ref().map_or(0, |guard| guard.view().fenced_count)
}

fn is_live(context: &NodeContext) -> bool {
    lock(&context.guarding.deadline).deadline.is_some_and(|at| at > clock::now())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::guard::Guard;
    use crate::node::testing::FakeNode;

    /// A daemon that restarted in the middle of a bootstrap may have no guard. Promise P1.
    #[actix::test]
    async fn bootstrap_step_does_not_start_without_guard() {
        let node = FakeNode::new("watchdog: {mode: off}\n");
        node.context
            .guarding
            .program
            .set("/bin/false".into())
            .expect("the guard program is not set yet");
        lock(&node.context.guarding.deadline).deadline = Some(clock::now() + 60_000);
        let step = || std::future::ready(Ok(Report::Done));
        let refused = with_retry(&node.context, Needs::Nothing, step)
            .await
            .expect_err("the guard does not start");
        assert!(refused.says("could not start the guard"), "{refused}");
    }

    /// The server exits first, and the guard records the stop a moment later. A later failure that
    /// the guard did not cause is not retried forever.
    #[actix::test]
    async fn step_is_retried_after_guard_stops_server() {
        let node = FakeNode::new("watchdog: {mode: off}\n");
        let deadline = clock::now() + 60_000;
        let guard = Rc::new(Guard::without_process(3, deadline));
        guard.start_acknowledging();
        *node.context.guarding.process.borrow_mut() = Some(guard.clone());
        {
            let mut shared = lock(&node.context.guarding.deadline);
            (shared.epoch, shared.deadline) = (3, Some(deadline));
        }
        let calls = Cell::new(0);
        let step = || {
            calls.set(calls.get() + 1);
            if calls.get() == 1 {
                let guard = guard.clone();
                actix::spawn(async move { guard.simulate_fence() });
            }
            let failure: Result<Report, Problem> = Err("PostgreSQL has ended".into());
            std::future::ready(if calls.get() < 3 { failure } else { Ok(Report::Done) })
        };
        let done = with_retry(&node.context, Needs::Nothing, step).await;
        assert!(done.is_err() && calls.get() == 2, "{done:?} after {} calls", calls.get());
    }

    /// Otherwise a bootstrap step would start under an expired lease.
    #[actix::test]
    async fn lease_is_live_only_with_future_deadline() {
        let node = FakeNode::new("");
        let live = |deadline| {
            lock(&node.context.guarding.deadline).deadline = deadline;
            is_live(&node.context)
        };
        assert!(!live(None) && !live(Some(clock::now())));
        assert!(!failed_without_fencing(&node.context, 0), "the guard is stopping the server");
        assert!(live(Some(clock::now() + 60_000)));
        lock(&node.context.guarding.deadline).epoch = 5;
        assert_eq!(live_epoch(&node.context).await, 5);
        assert!(
            failed_without_fencing(&node.context, 0) && !failed_without_fencing(&node.context, 1)
        );
    }
}
