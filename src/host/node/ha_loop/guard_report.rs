//! Reports the guard's suspensions and stops of PostgreSQL in the log, the metrics and the history.
//! The events of crashes and fallbacks share the queue that waits for a majority. The task also
//! records the return of a former primary.
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::timeout;

use super::rejoin_note;
use crate::guard::suspension::{take_episodes, totals, wall_time};
use crate::node::NodeContext;
use crate::node::health::monitor::crash;
use crate::node::task::{Schedule, Scope, Task};
use crate::operations::propose::propose;
use crate::os::clock;
use surus_pure::cluster::state::command::Command;
use surus_pure::problem::Problem;
use surus_pure::stored::guard_event;
use surus_pure::why::milestones::{has_event, note_fallback};

const INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time for which a proposal delays the reports in the log and the metrics.
const PROPOSE_MAX: Duration = Duration::from_secs(3);
/// The maximum number of events that wait for a majority.
const PENDING_MAX: usize = 32;

#[derive(Default)]
pub(crate) struct GuardReport {
    /// The events that are not in the Raft log yet, oldest first.
    pending: VecDeque<Command>,
}

impl Task for GuardReport {
    const SCOPE: Scope = Scope::Always;
    const RUNS_AT_START: bool = true;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let (finished, current) = take_episodes(context.guarding.process.borrow().as_deref());
        for episode in finished {
            tracing::warn!("the guard {}", episode.text());
            totals().add(&episode);
            let name = &context.config().name;
            self.pending.push_back(guard_event::note(name, &episode, wall_time(&episode)));
        }
        let before = std::mem::replace(&mut totals().current, current);
        if let Some(episode) = current.filter(|it| before.is_none_or(|old| old.began != it.began)) {
            tracing::warn!("the guard {}", episode.current_text());
        }
        self.pending.extend(crash::take_event(context));
        for what in context.take_fallbacks() {
            self.pending.push_back(note_fallback(&context.config().name, &what, clock::wall()));
        }
        let view = context.view();
        // A proposal that seemed to fail may have been committed.
        self.pending.retain(|command| !has_event(&view.cluster, command));
        self.pending.drain(..self.pending.len().saturating_sub(PENDING_MAX));
        if let Some(command) = self.pending.front().filter(|_| view.raft.quorum)
            && timeout(PROPOSE_MAX, propose(context, command.clone())).await.is_ok()
        {
            self.pending.pop_front();
        }
        // This event does not wait in the queue, because it is true only at the time of its proposal.
        if view.raft.quorum {
            timeout(PROPOSE_MAX, rejoin_note::record(context)).await.ok();
        }
        Ok(())
    }
}
