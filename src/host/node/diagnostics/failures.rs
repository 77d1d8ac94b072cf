//! Turns the recent failures of this node into findings for `doctor`.
use crate::node::NodeContext;
use surus_pure::cluster::facts::Phase;
use surus_pure::doctor::Finding;
use surus_pure::doctor::failures::{crashed, slots_not_created};
use surus_pure::doctor::next_start::commands::{archive_stalled, callback_failed};
use surus_pure::doctor::wal::foreign_wal;

pub(super) fn findings(context: &NodeContext) -> Vec<Finding> {
    let seen = context.seen.borrow();
    let failures = &seen.server.failures;
    // A replica build replaces the unusable data. Build errors are reported separately.
    if matches!(seen.phase(), Phase::Building | Phase::Rebuilding) {
        return Vec::new();
    }
    let found = [
        failures.crash.as_deref().map(crashed),
        failures.history_not_archived.clone(),
        failures.foreign_history.clone(),
        failures.foreign_segment.as_ref().map(|it| foreign_wal(&it.name, &it.system_identifier)),
        failures.physical_slots.as_deref().map(slots_not_created),
        failures.logical_slots.as_deref().map(slots_not_created),
        context.rest.handle.files().is_archive_failing.then(archive_stalled),
    ];
    let callbacks = context.callbacks.borrow().failures().into_iter();
    let callbacks = callbacks.map(|(action, it)| callback_failed(action, &it.at, it.code));
    found.into_iter().flatten().chain(callbacks).collect()
}
