//! Adds the specific cause to a lease release, which the `node` flow proposes without knowing it.
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::procfs::blocking;
use surus_pure::chart::Name;
use surus_pure::cluster::failover::cause::Cause;
use surus_pure::cluster::state::command::Command;
use surus_pure::flow::node::{Node, State};
use surus_pure::machine::Flow;

/// Time limit for checking the free space. A disk that hangs must not delay the release.
const DISK_CHECK_MAX: Duration = Duration::from_millis(500);

/// Returns `command`, with the cause as its reason if it releases the lease after a failure.
pub(crate) async fn with_cause(context: &NodeContext, mut command: Command) -> Command {
    if let Command::Release { reason, .. } = &mut command
        && let Some(state) = failed_in(context)
    {
        let cause = match state {
            State::Recovering | State::Promoting if is_disk_full(context).await => Cause::DiskFull,
            State::Recovering => Cause::StartFailed,
            State::Promoting if context.facts(0).watchdog_failed => Cause::WatchdogUnusable,
            State::Promoting | State::Withdrawing => Cause::PromotionFailed,
            _ => Cause::DataUnusable,
        };
        *reason = cause.release_reason(&context.seen.borrow().shown.failure);
    } else if let Command::Release { reason, .. } = &mut command
        && has_led_before(context)
    {
        *reason = Cause::NotRenewed.release_reason("");
    }
    command
}

/// Returns the state from which the `node` flow went to `releasing_lease`, while it is there.
fn failed_in(context: &NodeContext) -> Option<State> {
    let machines = context.machines.borrow();
    let last = machines.get(Node::ID)?.1.transitions.last()?;
    State::from_text(&last.from).filter(|_| last.to == State::ReleasingLease.text())
}

/// Returns true if the node returns a lease because it has already been the primary under it. The
/// only other reason for that state is a failure of `pre_promote`.
fn has_led_before(context: &NodeContext) -> bool {
    let is_returning = context.seen.borrow().node_state == Some(State::ReturningLease);
    is_returning && context.facts(0).pre_promote_failed.is_none()
}

/// Checks the disk itself, because PostgreSQL may have had no space to log the cause.
async fn is_disk_full(context: &NodeContext) -> bool {
    let Ok(server) = context.server() else { return false };
    let check = blocking(move || server.has_space_for_segment());
    matches!(tokio::time::timeout(DISK_CHECK_MAX, check).await, Ok(Ok(false)))
}
