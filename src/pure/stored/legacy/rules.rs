//! The meaning in Surus 0.1.0 of the commands that are applied differently today.
//!
//! The result equals the state in a snapshot of 0.1.0, so a member that replays the log agrees with
//! a member that has such a snapshot. Standby clusters are an exception: they get today's values of
//! `owes_demotion` and `binds_from`, on which their elections depend.
use serde_json::Value;

use crate::cluster::RaftId;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::state::{ClusterState, HistoryRow};

/// Returns true if the command needs [`apply`]: its meaning has changed, and 0.1.0 can have written
/// it. `entry` is the JSON from which it was decoded.
pub(super) fn is_legacy(command: &Command, entry: &[u8]) -> bool {
    // Later versions always write these fields.
    let lacks = |pointer: &str| {
        serde_json::from_slice::<Value>(entry).is_ok_and(|json| json.pointer(pointer).is_none())
    };
    match command {
        Command::SetMember { member, .. } => member.is_legacy(),
        Command::Grant { .. } => lacks("/command/Grant/config_version"),
        Command::Release { .. } => lacks("/command/Release/carried_out"),
        Command::Retime { .. } => lacks("/command/Retime/expected"),
        Command::AddHistory { way, .. } => way.is_empty(),
        // 0.1.0 refused requests to pause.
        Command::SetConfig { value: change, .. } | Command::PatchConfig { patch: change } => {
            change.get("pause").is_none()
        }
        _ => false,
    }
}

/// Applies a command for which [`is_legacy`] is true.
pub(super) fn apply(
    cluster: &mut ClusterState,
    (origin, index): (RaftId, u64),
    mut command: Command,
) -> Outcome {
    cluster.applied = index;
    match command {
        // Similar member names were allowed.
        Command::SetMember { id, member } => {
            cluster.members.insert(id, member);
            return Outcome::Done;
        }
        // Changes of the ttl were not counted.
        Command::Retime { epoch, ttl_ms, .. } => {
            return cluster.with_lease(epoch, |cluster| {
                if let Some(lease) = &mut cluster.lease {
                    (lease.ttl_ms, lease.lowest_ms) = (ttl_ms, None);
                }
            });
        }
        Command::AddHistory { row, .. } => return add_history(cluster, row),
        Command::Grant { .. } => return grant(cluster, (origin, index), command),
        // A release ended a request without a candidate even if it was scheduled.
        Command::Release { ref mut carried_out, .. } => {
            *carried_out = cluster.failover.as_ref().is_some_and(|it| it.candidate.is_none());
        }
        Command::PatchConfig { ref mut patch } => remove_new_nulls(patch, cluster.config.as_ref()),
        _ => {}
    }
    // `pause: true` in `bootstrap.dcs` had no effect.
    let pause = (cluster.pause.clone(), cluster.last_pause);
    let outcome = cluster.apply_of(origin, index, command);
    (cluster.pause, cluster.last_pause) = pause;
    outcome
}

/// A grant ended any scheduled switchover, and did not keep the previous synchronous set.
fn grant(cluster: &mut ClusterState, (origin, index): (RaftId, u64), command: Command) -> Outcome {
    let outcome = cluster.apply_of(origin, index, command);
    if outcome == Outcome::Done {
        cluster.failover = None;
        if let Some(sync) = &mut cluster.sync {
            (sync.timeline, sync.before) = (0, None);
        }
    }
    outcome
}

fn add_history(cluster: &mut ClusterState, row: HistoryRow) -> Outcome {
    match cluster.history.binary_search_by_key(&row.timeline, |known| known.timeline) {
        Ok(position) => cluster.history[position] = row,
        Err(position) => cluster.history.insert(position, row),
    }
    Outcome::Done
}

/// Removes the nulls from objects that `patch` adds to `target`. 0.1.0 did not store them, whereas
/// today a null below `slots` defines a physical slot.
fn remove_new_nulls(patch: &mut Value, target: Option<&Value>) {
    let Value::Object(fields) = patch else { return };
    let existing = target.and_then(Value::as_object);
    if existing.is_none() {
        fields.retain(|_, value| !value.is_null());
    }
    for (key, value) in fields {
        remove_new_nulls(value, existing.and_then(|object| object.get(key)));
    }
}
