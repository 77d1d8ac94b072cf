//! Repairs a standby that waits for the rest of a torn WAL record, by the rule in
//! [`surus_pure::node::standby::torn_record`].
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::standby::check::Check;
use crate::node::standby::repair;
use crate::node::task::Scope;
use surus_pure::node::standby::repair::{Repair, Symptom};
use surus_pure::node::standby::torn_record::suspect_position;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt};

#[derive(Default)]
pub(crate) struct TornRecordCheck {
    /// The suspect replay position of the previous round.
    previous: Option<Lsn>,
}

impl Check for TornRecordCheck {
    const SCOPE: Scope = Scope::Epoch;

    fn is_due(&self, context: &NodeContext) -> bool {
        self.previous.is_some() || suspect(context).is_some()
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let position = suspect(context);
        // pg_wal is read only while replay does not advance or is at the leader's switch point.
        let stalled_at =
            position.filter(|_| position == self.previous || position == switch(context));
        self.previous = position;
        repair_if_due(context, stalled_at)
            .await
            .context("could not check or repair stalled WAL replay")
    }
}

/// Returns the LSN at which the leader's timeline begins.
fn switch(context: &NodeContext) -> Option<Lsn> {
    let view = context.view();
    let leader = context.reports(&view).named(view.cluster.leader()?)?;
    Some(leader.sql.as_ref()?.left?.at)
}

fn suspect(context: &NodeContext) -> Option<Lsn> {
    let is_paused = context.view().cluster.is_paused();
    let seen = context.seen.borrow();
    suspect_position(seen.server.sql.as_ref()?, seen.phase(), is_paused)
}

async fn repair_if_due(context: &NodeContext, stalled_at: Option<Lsn>) -> Result<(), Problem> {
    let fork = match stalled_at {
        Some(position) => context.server()?.fork_at(position).await?,
        None => None,
    };
    if let Some(Repair::BeginTimeline(fork)) = repair::report(context, Symptom::Fork(fork)) {
        context.server()?.begin_timeline(fork).await?;
        repair::report(context, Symptom::TimelineBegun(fork));
    }
    Ok(())
}
