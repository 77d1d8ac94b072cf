//! Applies a Raft log that may begin with entries written by Surus 0.1.0.
//!
//! Some commands have changed their meaning since 0.1.0 (see [`rules`]). The right way to apply
//! such an entry depends on the version that ran the cluster next:
//!
//! - If 0.2.0 did, it applied the entry by its own rules. Its later entries were validated against
//!   the resulting state, and members that still run 0.2.0 hold that state, so it must be kept.
//! - Otherwise the entry keeps the meaning that it had in 0.1.0.
//!
//! The next version is not known until a member reports it, so both states are computed while
//! all members are recorded as 0.1.0. The choice depends on the log alone, and is therefore the
//! same on all members.
mod rules;

use crate::cluster::RaftId;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::state::{ClusterState, HistoryRow, Member};
use crate::config::HISTORY_MAX;
use crate::postgres::wal::timeline_history::Switch;

impl Member {
    /// Returns true if the member last ran Surus 0.1.0.
    pub fn is_legacy(&self) -> bool {
        self.version == "0.1.0"
    }
}

/// Applies committed entries to a state. Use a new value after the state has been replaced.
#[derive(Default)]
pub(crate) struct Applier {
    /// The state as 0.2.0 computes it; present while all members are recorded as 0.1.0.
    state_of_0_2: Option<Box<ClusterState>>,
    needs_snapshot: bool,
}

impl Applier {
    /// Applies `command`, which was decoded from `json`.
    pub(crate) fn entry(
        &mut self,
        cluster: &mut ClusterState,
        (origin, index): (RaftId, u64),
        command: Command,
        json: &[u8],
    ) -> Outcome {
        let Some(other) = self.other_state(cluster) else {
            return apply_current(cluster, (origin, index), command);
        };
        other.apply_of(origin, index, command.clone());
        let outcome = match rules::is_legacy(&command, json) {
            true => rules::apply(cluster, (origin, index), command),
            false => apply_current(cluster, (origin, index), command),
        };
        self.choose_state(cluster);
        outcome
    }

    /// Applies a membership change that adds a member.
    pub(crate) fn admit(
        &mut self,
        cluster: &mut ClusterState,
        id: RaftId,
        member: Member,
        token: Option<NodeKey>,
    ) {
        if let Some(other) = self.other_state(cluster) {
            other.admit(id, member.clone(), token);
        }
        cluster.admit(id, member, token);
        self.choose_state(cluster);
    }

    /// Applies a membership change that removes a member.
    pub(crate) fn forget(&mut self, cluster: &mut ClusterState, id: RaftId) {
        match self.other_state(cluster) {
            Some(other) => {
                other.forget_member(id);
                // 0.1.0 did not record removed IDs, so its snapshots do not have them.
                cluster.members.remove(&id);
            }
            None => cluster.forget_member(id),
        }
    }

    /// Returns true once after the state has been chosen. A snapshot keeps the entries of 0.1.0
    /// from being applied again, in particular by 0.2.0 after a downgrade.
    pub(crate) fn take_snapshot_request(&mut self) -> bool {
        std::mem::take(&mut self.needs_snapshot)
    }

    /// Returns the state of 0.2.0, or `None` if some member has run a version after 0.1.0.
    fn other_state(&mut self, cluster: &ClusterState) -> Option<&mut ClusterState> {
        if !has_only_legacy_members(cluster) {
            return None;
        }
        Some(self.state_of_0_2.get_or_insert_with(|| Box::new(cluster.clone())).as_mut())
    }

    fn choose_state(&mut self, cluster: &mut ClusterState) {
        let Some(other) = self.state_of_0_2.take_if(|_| !has_only_legacy_members(cluster)) else {
            return;
        };
        if has_member_of_0_2(cluster) {
            *cluster = *other;
        }
        self.needs_snapshot = true;
    }
}

fn has_only_legacy_members(cluster: &ClusterState) -> bool {
    !cluster.members.is_empty() && cluster.members.values().all(Member::is_legacy)
}

fn has_member_of_0_2(cluster: &ClusterState) -> bool {
    cluster.members.values().any(|member| member.version.starts_with("0.2."))
}

/// Applies an entry by the current rules, but preserves the history rows of 0.1.0.
///
/// Those rows hold the flush position after the promotion instead of the switch point, so
/// `AddHistory` would discard them as rows of abandoned timelines. It still does while a member
/// runs 0.2.0, because that member discards them.
fn apply_current(
    cluster: &mut ClusterState,
    (origin, index): (RaftId, u64),
    command: Command,
) -> Outcome {
    let mut rows = match &command {
        Command::AddHistory { row, .. } if !has_member_of_0_2(cluster) => {
            legacy_rows(cluster, row.timeline)
        }
        _ => Vec::new(),
    };
    let outcome = cluster.apply_of(origin, index, command);
    rows.retain(|row| cluster.history.iter().all(|kept| kept.timeline != row.timeline));
    if !rows.is_empty() {
        cluster.history.splice(..0, rows);
        let configured = cluster.dynamic_of(&["max_timelines_history"]).max_timelines_history;
        let limit = if configured == 0 { HISTORY_MAX } else { configured };
        let excess = cluster.history.len().saturating_sub(limit);
        cluster.history.drain(..excess);
    }
    outcome
}

/// Returns 0.1.0's rows for timelines below `before`. They come first and match no recorded switch.
fn legacy_rows(cluster: &ClusterState, before: u32) -> Vec<HistoryRow> {
    let is_legacy = |row: &&HistoryRow| {
        let switch = Switch { timeline: row.timeline, at: row.lsn };
        row.timeline < before && !cluster.timelines.contains(switch)
    };
    cluster.history.iter().take_while(is_legacy).cloned().collect()
}

#[cfg(test)]
mod tests;
