//! Adds the specific cause to a lease release, which the `node` flow proposes without knowing it.
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::procfs::blocking;
use surus_pure::cluster::state::command::Command;
use surus_pure::node::release_cause;
use surus_pure::node::running_flows::lease_use;

/// Time limit for checking the free space. A disk that hangs must not delay the release.
const DISK_CHECK_MAX: Duration = Duration::from_millis(500);

/// Returns `command`, with the cause as its reason if it releases the lease after a failure. The
/// reason also states whether the lease's timeline is unused.
pub(crate) async fn with_cause(context: &NodeContext, mut command: Command) -> Command {
    if let Command::Release { reason, hand_over_to: None, .. } = &mut command {
        let flows = context.flows.borrow().clone();
        let is_disk_full = release_cause::depends_on_disk(&flows) && is_disk_full(context).await;
        let (own, failure) = (context.own_facts(), context.seen.borrow().shown.failure.clone());
        if let Some(specific) = release_cause::reason(&flows, &own, is_disk_full, &failure) {
            *reason = specific;
        }
    }
    lease_use(&context.flows.borrow()).declare(&mut command);
    command
}

/// Checks the disk itself, because PostgreSQL may have had no space to log the cause.
async fn is_disk_full(context: &NodeContext) -> bool {
    let Ok(server) = context.server() else { return false };
    let check = blocking(move || server.has_space_for_segment());
    matches!(tokio::time::timeout(DISK_CHECK_MAX, check).await, Ok(Ok(false)))
}
