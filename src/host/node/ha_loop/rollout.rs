//! Runs the `rollout` flow while this node leads a rolling restart, and the preflight check when it
//! is this node's turn.
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::Actor;
use tokio::sync::oneshot;

use super::inputs::situation;
use crate::node::NodeContext;
use crate::node::flow_actor::{FlowActor, SituationChanged};
use crate::node::provision::preflight;
use crate::node::task::detach;
use crate::operations::propose::propose;
use surus_pure::cluster::rollout::Change;
use surus_pure::cluster::state::command::Command;
use surus_pure::doctor::preflight::Action;
use surus_pure::node::situation::builder::Built;

/// The longest interval between two situations for the `rollout` flow.
const SITUATION_INTERVAL: Duration = Duration::from_millis(50);

/// The HA loop's handle to the `rollout` flow.
#[derive(Default)]
pub(super) struct RolloutFlow {
    is_running: Rc<Cell<bool>>,
}

impl RolloutFlow {
    /// Starts the flow and the preflight check if the situation calls for them.
    pub(super) fn attend(&self, context: &Rc<NodeContext>, built: &Built) {
        if built.situation.rollout.has_work() && !self.is_running.replace(true) {
            detach(run_flow(context.clone(), self.is_running.clone()));
        }
        if let Some(version) = built.turn_to_check {
            detach(check_turn(context.clone(), version));
        }
    }
}

async fn run_flow(context: Rc<NodeContext>, is_running: Rc<Cell<bool>>) {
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
    is_running.set(false);
    context.wake.cycle.notify_one();
}

/// Permits the restart, or halts the rolling restart if PostgreSQL would not come back.
async fn check_turn(context: Rc<NodeContext>, version: u64) {
    match preflight::for_running(&context, Action::Restart).await.result() {
        Ok(()) => {
            tracing::info!("restarting PostgreSQL for the rolling restart");
            context.seen.borrow_mut().situations.permit_turn(version);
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
