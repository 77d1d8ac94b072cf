//! Defines a check of a standby, which the observer starts whenever it is due.
use std::cell::Cell;
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::task::{Scope, detach, during};
use surus_pure::problem::Problem;

/// An inspection that may wait for PostgreSQL, the upstream or the archive. The value is its private
/// state.
pub(crate) trait Check: Default + 'static {
    /// The period for which a run is valid.
    const SCOPE: Scope;

    /// Returns true if the node's last poll gives a reason to run. It must not block.
    fn is_due(&self, context: &NodeContext) -> bool;

    /// Inspects the standby and reports the result. An error is logged, unless it repeats.
    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem>;

    /// Withdraws what the check has published, after its scope has prevented or ended a run.
    fn withdraw(&mut self, _: &NodeContext) {}
}

/// Holds a check between its runs. It is empty during a run, so that runs never overlap.
pub(super) struct Runner<C>(Rc<Cell<Option<C>>>);

impl<C: Check> Default for Runner<C> {
    fn default() -> Runner<C> {
        Runner(Rc::new(Cell::new(Some(C::default()))))
    }
}

impl<C: Check> Runner<C> {
    /// Starts the check in the background, if it is due and not running.
    pub(super) fn start_if_due(&self, context: &Rc<NodeContext>) {
        let Some(mut check) = self.0.take() else { return };
        if !check.is_due(context) {
            return self.0.set(Some(check));
        }
        let (idle, context) = (self.0.clone(), context.clone());
        detach(async move {
            run_once(&mut check, &context).await;
            idle.set(Some(check));
        });
    }
}

pub(crate) async fn run_once<C: Check>(check: &mut C, context: &Rc<NodeContext>) {
    match during(context, C::SCOPE, check.run(context)).await {
        Some(Ok(())) => {}
        Some(Err(problem)) => context.warn_of_failure(&problem.to_string()),
        None => check.withdraw(context),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::node::testing::{FakeNode, within};

    /// Adds `WEIGHT` to the serial number, and then hangs if `HANGS` is true.
    #[derive(Default)]
    struct Counting<const WEIGHT: u64, const HANGS: bool>;

    impl<const WEIGHT: u64, const HANGS: bool> Check for Counting<WEIGHT, HANGS> {
        const SCOPE: Scope = Scope::Always;

        fn is_due(&self, context: &NodeContext) -> bool {
            context.seen.borrow().serial < 103
        }

        async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
            context.seen.borrow_mut().serial += WEIGHT;
            if HANGS {
                std::future::pending::<()>().await;
            }
            Ok(())
        }
    }

    #[actix::test]
    async fn hanging_check_runs_once_and_delays_no_other_check() {
        let node = FakeNode::new("");
        let hanging = Runner::<Counting<100, true>>::default();
        let quick = Runner::<Counting<1, false>>::default();
        let has_reached = |serial: u64| {
            hanging.start_if_due(&node.context);
            quick.start_if_due(&node.context);
            node.context.seen.borrow().serial == serial
        };
        assert!(within(Duration::from_secs(30), || has_reached(103)).await);
        assert!(!within(Duration::from_millis(50), || !has_reached(103)).await, "none is due");
    }
}
