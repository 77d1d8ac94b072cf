//! Runs the `rollout` flow while this node leads a rolling restart, and the preflight check when it
//! is this node's turn.
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::Actor;
use tokio::sync::oneshot;

use super::situation;
use crate::node::NodeContext;
use crate::node::flow_actor::{FlowActor, SituationChanged};
use crate::node::provision::preflight;
use crate::node::task::detach;
use crate::operations::propose::propose;
use surus_pure::cluster::rollout::Change;
use surus_pure::cluster::state::command::Command;
use surus_pure::doctor::preflight::Action;
use surus_pure::node::situation::Situation;

/// The longest interval between two situations for the `rollout` flow.
const SITUATION_INTERVAL: Duration = Duration::from_millis(50);

/// Starts the work that `current` calls for. The restart of this node's turn is withheld from it
/// until the preflight check has passed.
pub(super) fn attend(context: &Rc<NodeContext>, current: &mut Situation) {
    let state = &mut context.seen.borrow_mut().rollout;
    if current.rollout.has_work() && !std::mem::replace(&mut state.flow_runs, true) {
        detach(run_flow(context.clone()));
    }
    let Some(version) = current.rollout.own_turn.filter(|it| *it != state.passed) else { return };
    current.requests.restart = context.asked.requests.borrow().restart;
    if std::mem::replace(&mut state.checked, version) != version {
        detach(check_turn(context.clone(), version));
    }
}

async fn run_flow(context: Rc<NodeContext>) {
    let (ended, mut end) = oneshot::channel();
    let on_end = Box::new(move |_| {
        ended.send(()).ok();
    });
    let flow = FlowActor::rollout(context.clone(), on_end).start();
    loop {
        flow.do_send(SituationChanged(Arc::new(situation(&context))));
        tokio::select! {
            _ = &mut end => break,
            () = context.until_view_changes(SITUATION_INTERVAL) => {}
        }
    }
    context.seen.borrow_mut().rollout.flow_runs = false;
    context.wake.cycle.notify_one();
}

/// Permits the restart, or halts the rolling restart if PostgreSQL would not come back.
async fn check_turn(context: Rc<NodeContext>, version: u64) {
    match preflight::for_running(&context, Action::Restart).await.result() {
        Ok(()) => {
            tracing::info!("restarting PostgreSQL for the rolling restart");
            context.seen.borrow_mut().rollout.passed = version;
            context.wake.cycle.notify_one();
        }
        Err(problem) => {
            let name = context.config().name.clone();
            let reason = format!("{name} was not stopped, because it would not start: {problem}");
            let change = Change::halt(version, &reason);
            // If the record has changed in the meantime, the new version is checked again.
            propose(&context, Command::Rollout { change }).await.ok();
        }
    }
}
