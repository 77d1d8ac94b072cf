//! Runs the checkpoint before a planned stop in the background.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::task::detach;
use crate::operations::start_stop::write_checkpoints;
use crate::os::clock;
use crate::progress::RunningStep;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::progress::Step;
use surus_pure::cluster::stop::is_in_service;
use surus_pure::node::requests::preparation::Outcome;
use surus_pure::node::situation::Situation;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Withholds the requests in `current` that must wait for a checkpoint, and starts that checkpoint.
pub(super) fn attend(context: &Rc<NodeContext>, current: &mut Situation) {
    let (view, now) = (context.view(), clock::now());
    let is_node_flow = context.flows.borrow().cutover().is_none();
    let state = context.seen.borrow().node_state.filter(|_| is_node_flow);
    let mut preparation = context.seen.borrow().preparation.clone();
    let before = preparation.phase();
    let serves = || is_in_service(&context.facts(0));
    let begun = preparation.review(current, (state, &view.cluster), serves, now);
    let has_changed = preparation.phase() != before;
    context.seen.borrow_mut().preparation = preparation;
    if let Some(number) = begun {
        detach(run(context.clone(), number, RunningStep::begin(Step::Checkpoint)));
    }
    if before == Some(Phase::Demoting) && view.cluster.failover.is_none() {
        let reason = String::from("its request was deleted or replaced");
        context.seen.borrow_mut().remarks.abandoned_switchover = Some((reason, now));
    }
    if has_changed {
        context.publish();
        context.wake.poll.notify_one();
    }
}

async fn run(context: Rc<NodeContext>, number: u64, step: RunningStep) {
    tracing::info!("writing a checkpoint before PostgreSQL is stopped");
    let standstill_ms = || context.seen.borrow().preparation.standstill_ms(number);
    let standstill = || standstill_ms().map_or(Duration::MAX, Duration::from_millis);
    let withdrawn = async {
        while standstill_ms().is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let result = tokio::select! {
        written = write_checkpoints(&context, &step) => written.map_err(|it| (Outcome::Failed, it)),
        problem = step.until_stalled(POLL_INTERVAL, standstill) => Err((Outcome::Stalled, problem)),
        () = withdrawn => return,
    };
    let outcome = match result {
        Ok(()) => Outcome::Written,
        Err((outcome, problem)) => {
            tracing::info!("no longer waiting for the checkpoint: {problem}");
            outcome
        }
    };
    context.seen.borrow_mut().preparation.end(number, outcome);
    context.wake.cycle.notify_one();
}
