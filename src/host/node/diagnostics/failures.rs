//! Turns the recent failures of this node into findings for `doctor`.
use crate::node::NodeContext;
use surus_pure::cluster::facts::Phase;
use surus_pure::doctor::Finding;
use surus_pure::doctor::failures::{
    cannot_stream, crashed, retrying, slots_not_created, start_failed,
};

pub(super) fn findings(context: &NodeContext) -> Vec<Finding> {
    let seen = context.seen.borrow();
    let failures = &seen.server.failures;
    // A replica build replaces the data that failed, and reports its own errors.
    if matches!(seen.phase(), Phase::Building | Phase::Rebuilding) {
        return failures.build_stalled.iter().cloned().collect();
    }
    let start = failures.start.as_deref();
    let error = seen.shown.failure.as_str();
    let other = Some(error).filter(|error| !error.is_empty() && Some(*error) != start);
    let found = [
        // A failure of another operation, such as a rewind, is the more recent obstacle.
        start.filter(|_| other.is_none()).map(|error| start_failed(&context.config(), error)),
        failures.crash.as_deref().map(crashed),
        other.map(retrying),
        failures.streaming.as_deref().map(cannot_stream),
        failures.wal_removed.clone(),
        failures.build_stalled.clone(),
        failures.history_not_archived.clone(),
        failures.foreign_history.clone(),
        failures.physical_slots.as_deref().map(slots_not_created),
        failures.logical_slots.as_deref().map(slots_not_created),
    ];
    found.into_iter().flatten().collect()
}
