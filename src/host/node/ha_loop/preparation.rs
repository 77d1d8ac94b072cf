//! Runs the background checkpoint that precedes a planned stop, and reports what that stop awaits.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::task::detach;
use crate::operations::start_stop::write_checkpoints;
use crate::os::clock;
use crate::progress::RunningStep;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::progress::Step;
use surus_pure::flow::planned_stop::{ClientDecision, Outcome};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The progress of the preparation, as far as the operator is told about it.
#[derive(Clone, Copy)]
pub(super) struct Status {
    phase: Option<Phase>,
    decision: Option<ClientDecision>,
}

impl Status {
    pub(super) fn of(context: &NodeContext) -> Status {
        let preparation = &context.seen.borrow().preparation;
        Status { phase: preparation.phase(), decision: preparation.clients.decision() }
    }
}

/// Starts the `checkpoint` with this number, and reports how the latest situation has changed the
/// status from `before`.
pub(super) fn attend(context: &Rc<NodeContext>, before: Status, checkpoint: Option<u64>) {
    if let Some(number) = checkpoint {
        detach(run(context.clone(), number, RunningStep::begin(Step::Checkpoint)));
    }
    let current = Status::of(context);
    let is_withdrawn =
        before.phase == Some(Phase::Demoting) && context.view().cluster.failover.is_none();
    {
        let seen = &mut *context.seen.borrow_mut();
        let notice = &mut seen.remarks.abandoned_switchover;
        if let Some(decision) = current.decision
            && current.decision != before.decision
        {
            let reason = seen.preparation.clients.reason();
            log_decision(decision, &reason);
            *notice = (decision == ClientDecision::Cancel).then_some((reason, clock::now()));
        }
        if is_withdrawn {
            *notice = Some((String::from("its request was deleted or replaced"), clock::now()));
        }
    }
    if current.phase != before.phase {
        context.publish();
        context.wake.poll.notify_one();
    }
}

fn log_decision(decision: ClientDecision, reason: &str) {
    match decision {
        ClientDecision::Wait => tracing::info!("{reason}"),
        ClientDecision::Proceed => tracing::warn!("{reason}"),
        ClientDecision::Cancel => tracing::warn!("switchover cancelled: {reason}"),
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
