//! Defines a background task, and the scheduler that runs it. `daemon/tasks.rs` lists the tasks.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::pulse;
use surus_pure::problem::Problem;

/// A periodic background task. The value is the task's private state. The rounds of one
/// task never overlap, and a slow round delays no other task.
pub(crate) trait Task: Default {
    /// True if the first round does not wait for the schedule.
    const RUNS_AT_START: bool = false;

    /// Returns when the next round is due.
    fn schedule(&self, context: &NodeContext) -> Schedule;

    /// Runs one round. An error is logged as a warning, unless it repeats.
    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem>;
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

pub(crate) async fn run_once(task: &mut impl Task, context: &Rc<NodeContext>) {
    if let Err(problem) = task.run(context).await {
        context.warn_once(&problem.to_string());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::{FakeNode, within};

    /// Fails with the number of its round, after waiting for the next HA loop wakeup.
    #[derive(Default)]
    struct Slow(u32);

    impl Task for Slow {
        fn schedule(&self, _: &NodeContext) -> Schedule {
            Schedule::AfterHousekeeping
        }

        async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
            self.0 += 1;
            context.seen.borrow_mut().serial = self.0.into();
            context.wake.postmaster.notified().await;
            Err(format!("round {}", self.0).into())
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
