//! Prepares a planned stop: waits for the clients of slots, and runs a background checkpoint.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::task::detach;
use crate::operations::start_stop::write_checkpoints;
use crate::os::clock;
use crate::progress::RunningStep;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::progress::Step;
use surus_pure::cluster::slots::watch::Observation;
use surus_pure::cluster::stop::is_in_service;
use surus_pure::flow::node::State;
use surus_pure::node::requests::preparation::Outcome;
use surus_pure::node::requests::preparation::clients::Verdict;
use surus_pure::node::situation::Situation;
use surus_pure::postgres::wal::DEFAULT_SEGMENT_BYTES;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Withholds the requests in `current` that must wait, and starts the checkpoint.
pub(super) fn attend(context: &Rc<NodeContext>, current: &mut Situation) {
    let (view, now) = (context.view(), clock::now());
    let is_node_flow = context.flows.borrow().cutover().is_none();
    let state = context.seen.borrow().node_state.filter(|_| is_node_flow);
    let before = context.seen.borrow().preparation.phase();
    await_clients(context, current, state);
    let mut preparation = context.seen.borrow().preparation.clone();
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

/// Withholds a leader change that must wait for the clients of slots, and logs each new verdict.
fn await_clients(context: &NodeContext, current: &mut Situation, state: Option<State>) {
    let (view, dynamic, now) = (context.view(), &*context.dynamic(), clock::now());
    let reports = &Vec::from_iter(context.reports(&view).all());
    let seen = &mut *context.seen.borrow_mut();
    let segment_bytes = seen.server.segment_bytes.as_ref().map_or(DEFAULT_SEGMENT_BYTES, |it| it.1);
    let (own, cluster) = (context.id, &view.cluster);
    let observation = Observation { own, cluster, dynamic, reports, segment_bytes, now };
    seen.preparation.slots.observe(&observation);
    let clients = &mut seen.preparation.clients;
    let before = clients.verdict();
    clients.review(current, state, &observation, seen.stop_signals.is_repeated);
    let Some(verdict) = clients.verdict().filter(|it| Some(*it) != before) else { return };
    let reason = clients.reason();
    match verdict {
        Verdict::Wait => tracing::info!("{reason}"),
        Verdict::Proceed => tracing::warn!("{reason}"),
        Verdict::Cancel => tracing::warn!("switchover cancelled: {reason}"),
    }
    seen.remarks.abandoned_switchover = (verdict == Verdict::Cancel).then_some((reason, now));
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
