//! Defines a background task, and the scheduler that runs it and ends its work at a change of role.
//! `daemon/tasks.rs` lists the tasks.
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::pulse;
use surus_pure::node::tenure::Standing;
use surus_pure::problem::Problem;

pub(crate) use surus_pure::node::tenure::Scope;

/// A periodic background task. The value is the task's private state. The rounds of one
/// task never overlap, and a slow round delays no other task.
pub(crate) trait Task: Default {
    /// The period for which a round is valid. Unless it is [`Scope::Always`], a round can be dropped
    /// at any `await`; see [`during`].
    const SCOPE: Scope;
    /// True if the first round does not wait for the schedule.
    const RUNS_AT_START: bool = false;

    /// Returns when the next round is due.
    fn schedule(&self, context: &NodeContext) -> Schedule;

    /// Runs one round. An error is logged as a warning, unless it repeats.
    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem>;

    /// Withdraws what the task has published. Called after a round that its scope has prevented or
    /// ended.
    fn withdraw(&mut self, _: &NodeContext) {}
}

/// The time of a task's next round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Schedule {
    /// At the next [`pulse`] of this interval, which other tasks share.
    Every(Duration),
    /// After this whole duration.
    After(Duration),
    /// When housekeeping has next applied the cluster's configuration to the server.
    AfterHousekeeping,
}

impl Schedule {
    pub(crate) fn every_loop_wait(context: &NodeContext) -> Schedule {
        Schedule::Every(Duration::from_millis(context.dynamic().loop_wait_ms))
    }

    async fn wait(self, context: &NodeContext) {
        match self {
            Schedule::Every(interval) => pulse::wait(interval).await,
            Schedule::After(delay) => tokio::time::sleep(delay).await,
            Schedule::AfterHousekeeping => {
                let housekeeping = context.seen.borrow().housekeeping.clone();
                housekeeping.notified().await;
            }
        }
    }
}

/// Runs the task `T` on its schedule until the node has stopped.
pub(crate) async fn repeat<T: Task>(context: Rc<NodeContext>) {
    let mut task = T::default();
    if !T::RUNS_AT_START {
        task.schedule(&context).wait(&context).await;
    }
    while !context.is_over.get() {
        run_once(&mut task, &context).await;
        task.schedule(&context).wait(&context).await;
    }
}

pub(crate) async fn run_once<T: Task>(task: &mut T, context: &Rc<NodeContext>) {
    match during(context, T::SCOPE, task.run(context)).await {
        Some(Ok(())) => {}
        Some(Err(problem)) => context.warn_of_failure(&problem.to_string()),
        None => task.withdraw(context),
    }
}

/// Runs `work` in the background on this thread. Unlike `actix::spawn`, this function does not add
/// a copy of tokio's task code to the program for each caller.
pub(crate) fn detach(work: impl Future<Output = ()> + 'static) {
    let work: Pin<Box<dyn Future<Output = ()>>> = Box::pin(work);
    actix::spawn(work);
}

/// Runs `work` for as long as `scope` lasts. Returns `None` if the work could not begin or was
/// dropped. The scope is checked whenever the work is about to resume, so no step follows a change.
///
/// Dropping the work kills its programs and cancels its statements that have no timeout. A blocking
/// thread runs to its end, so one that changes files must hold a lock that orders it before later
/// changes, as `PostmasterTracker::changing` does.
pub(crate) async fn during<T>(
    context: &NodeContext,
    scope: Scope,
    work: impl Future<Output = T>,
) -> Option<T> {
    let began = standing(context);
    if !scope.may_begin(began) {
        return None;
    }
    let mut work = pin!(work);
    let mut checked = poll_fn(|waker| match scope.may_continue(began, standing(context)) {
        true => work.as_mut().poll(waker).map(Some),
        false => Poll::Ready(None),
    });
    let (mut view, mut local) = (context.view.clone(), context.local.subscribe());
    loop {
        tokio::select! {
            biased;
            done = &mut checked => return done,
            Ok(()) = view.changed(), if scope != Scope::Always => {}
            Ok(()) = local.changed(), if scope != Scope::Always => {}
        }
    }
}

fn standing(context: &NodeContext) -> Standing {
    let (view, seen) = (context.view.borrow(), context.seen.borrow());
    let in_recovery = seen.server.sql.as_ref().map(|sql| sql.in_recovery);
    Standing {
        state: seen.node_state,
        epoch: view.lease.epoch,
        is_holder: view.cluster.lease.as_ref().is_some_and(|lease| lease.holder == context.id),
        has_valid_lease: view.lease.held,
        is_running: (seen.server.postmaster_alive || in_recovery.is_some()) && !seen.is_stopping(),
        in_recovery,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::{FakeNode, within};
    use surus_pure::flow::node::State;

    /// Fails with the number of its round, after waiting for the next HA loop wakeup.
    #[derive(Default)]
    struct Slow(u32);

    impl Task for Slow {
        const SCOPE: Scope = Scope::Role;

        fn schedule(&self, _: &NodeContext) -> Schedule {
            Schedule::AfterHousekeeping
        }

        async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
            self.0 += 1;
            context.seen.borrow_mut().serial = self.0.into();
            context.wake.postmaster.notified().await;
            Err(format!("round {}", self.0).into())
        }

        fn withdraw(&mut self, context: &NodeContext) {
            context.seen.borrow_mut().serial = 0;
        }
    }

    /// The round is ended although its own wait is over at the same moment.
    #[actix::test]
    async fn round_takes_no_step_after_promotion_has_begun() {
        let (node, mut task) = (FakeNode::new(""), Slow::default());
        let context = &node.context;
        let promote = async {
            assert_eq!(context.seen.borrow().serial, 1, "the round is waiting");
            context.seen.borrow_mut().node_state = Some(State::Promoting);
            context.wake.postmaster.notify_one();
        };
        tokio::join!(biased; run_once(&mut task, context), promote);
        assert_eq!((context.seen.borrow().serial, &*context.seen.borrow().warned), (0, ""));
        run_once(&mut task, context).await;
        assert_eq!(task.0, 1, "no round begins during the promotion");
    }

    #[actix::test]
    async fn waiting_work_is_dropped_at_grant_and_at_transition() {
        let grant: fn(&FakeNode) = |node| node.lease(1);
        let demote: fn(&FakeNode) = |node| {
            node.context.seen.borrow_mut().node_state = Some(State::Demoting);
            node.context.publish();
        };
        for change in [grant, demote] {
            let node = FakeNode::new("");
            let context = node.context.clone();
            let running = actix::spawn(async move {
                context.seen.borrow_mut().serial = 1;
                during(&context, Scope::Role, std::future::pending::<()>()).await
            });
            let limit = Duration::from_secs(30);
            assert!(within(limit, || node.context.seen.borrow().serial == 1).await);
            change(&node);
            assert!(within(limit, || running.is_finished()).await);
        }
    }

    #[actix::test]
    async fn rounds_keep_state_do_not_overlap_and_end_with_node() {
        let (node, limit) = (FakeNode::new(""), Duration::from_secs(30));
        let (context, seen) = (&node.context, &node.context.seen);
        let running = actix::spawn(repeat::<Slow>(context.clone()));
        let rounds_after_housekeeping = || {
            seen.borrow().housekeeping.notify_waiters();
            seen.borrow().serial
        };
        for round in [1, 2] {
            assert!(within(limit, || rounds_after_housekeeping() == round).await);
            let overlaps = || rounds_after_housekeeping() > round;
            assert!(!within(Duration::from_millis(50), overlaps).await);
            context.wake.postmaster.notify_one();
            assert!(within(limit, || seen.borrow().warned == format!("round {round}")).await);
        }
        context.is_over.set(true);
        assert!(within(limit, || rounds_after_housekeeping() == 2 && running.is_finished()).await);
    }
}
