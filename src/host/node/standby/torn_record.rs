//! Repairs a standby that waits for the rest of a torn WAL record, by the rule in
//! [`surus_pure::node::torn_record`].
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::{clock, pulse};
use surus_pure::node::torn_record::{ForkWatch, suspect_position};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;

const INTERVAL: Duration = Duration::from_secs(1);

/// Checks the standby periodically, forever. This is a separate task as it may wait for the disk.
pub(crate) async fn keep_repairing(context: Rc<NodeContext>) {
    let (mut watch, mut previous) = (ForkWatch::default(), None);
    loop {
        pulse::wait(INTERVAL).await;
        let position = suspect(&context);
        // pg_wal is read only while replay does not advance or is at the leader's switch point.
        let stalled_at = position.filter(|_| position == previous || position == switch(&context));
        previous = position;
        if let Err(problem) = repair_if_due(&context, &mut watch, stalled_at).await {
            context.warn_once(&format!("could not check or repair stalled WAL replay: {problem}"));
        }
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

async fn repair_if_due(
    context: &NodeContext,
    watch: &mut ForkWatch,
    stalled_at: Option<Lsn>,
) -> Result<(), Problem> {
    let fork = match stalled_at {
        Some(position) => context.server()?.fork_at(position).await?,
        None => None,
    };
    let copy = context.seen.borrow().local_copy.id;
    let due = match fork {
        Some((fork, true)) => watch.observe_long_record(fork, copy),
        _ => watch.observe(clock::now(), fork.map(|(fork, _)| fork), copy),
    };
    let Some(fork) = due else { return Ok(()) };
    context.server()?.begin_timeline(fork).await?;
    // The standby may have advanced, or may have been chosen for promotion, during the copy.
    if suspect(context) == stalled_at {
        tracing::warn!(
            "WAL replay is waiting for an incomplete record at {} on timeline {}; restarting \
             PostgreSQL to follow timeline {}",
            fork.switch.at,
            fork.switch.timeline,
            fork.next
        );
        watch.record_repair(fork, copy);
        context.asked.requests.borrow_mut().restart = true;
        context.wake.cycle.notify_one();
    }
    Ok(())
}
