//! Terminates the queries that keep a standby from connecting to a primary that needs it, by the
//! rules in [`surus_pure::node::held_replay`].
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::standby::repair;
use crate::node::task::{Schedule, Scope, Task};
use crate::postgres::recovery::conflicts::terminate_blockers;
use surus_pure::node::repair::{Repair, Symptom};
use surus_pure::problem::{Problem, ResultExt};

const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct HeldReplayCheck;

impl Task for HeldReplayCheck {
    const SCOPE: Scope = Scope::Epoch;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let Some(Repair::EndConflict(sessions)) = decide(context) else { return Ok(()) };
        let terminated = terminate_blockers(&context.server()?, sessions).await;
        terminated.context("could not terminate the sessions that block WAL replay")
    }
}

fn decide(context: &NodeContext) -> Option<Repair> {
    let view = context.view();
    let members: Vec<_> = context.reports(&view).all().collect();
    repair::report(context, Symptom::HeldReplay { own: context.id, members: &members })
}
