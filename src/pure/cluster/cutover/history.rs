//! Defines the replicated list of switches. The timeline history cannot serve as one, because it
//! omits the timelines that a restore or an undo has abandoned.
use serde::{Deserialize, Serialize};

use super::Job;
use crate::cluster::state::ClusterState;

const SWITCHES_MAX: usize = 100;

/// One switch of a restore, a major upgrade or an undo.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PastSwitch {
    /// The time of the switch in seconds since the Unix epoch.
    pub at: u64,
    pub job: Job,
    /// The number of this switch within its operation. Each switch after the first is an undo.
    pub switches: u32,
    /// The member to whose data the cluster switched.
    pub member: String,
    /// The newest timeline that a leader had started before the switch.
    pub left: u32,
    /// The system identifier before the switch.
    pub left_system_identifier: String,
    /// The timeline on which a restore ended its recovery, or 0 for an upgrade.
    pub restored: u32,
    /// The lowest timeline that a leader can start after the switch.
    pub first: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchKind {
    Restore,
    Upgrade,
    Undo,
}

impl SwitchKind {
    /// Returns the kind of an operation's switch with this number, counted from 1.
    pub(crate) fn of(job: &Job, number: u32) -> SwitchKind {
        match job {
            _ if number > 1 => SwitchKind::Undo,
            Job::Restore(_) => SwitchKind::Restore,
            Job::Upgrade(_) => SwitchKind::Upgrade,
        }
    }

    /// Returns the name that decisions store and `GET /history` shows.
    pub(crate) fn code(self) -> &'static str {
        match self {
            SwitchKind::Restore => "restore",
            SwitchKind::Upgrade => "upgrade",
            SwitchKind::Undo => "undo",
        }
    }

    pub(crate) fn of_code(code: &str) -> Option<SwitchKind> {
        let all = [SwitchKind::Restore, SwitchKind::Upgrade, SwitchKind::Undo];
        all.into_iter().find(|kind| kind.code() == code)
    }

    pub(crate) fn phrase(self) -> &'static str {
        match self {
            SwitchKind::Restore => "a restore",
            SwitchKind::Upgrade => "a major upgrade",
            SwitchKind::Undo => "an undo",
        }
    }
}

impl ClusterState {
    /// Returns the recent switches, oldest first. A switch is missing if a member ran 0.5.0 then.
    pub(crate) fn cutover_history(&self) -> &[PastSwitch] {
        self.cutover_history.as_deref().map_or(&[], Vec::as_slice)
    }

    pub(super) fn record_switch(&mut self, switch: PastSwitch) {
        let known = self.cutover_history();
        let kept = known[known.len().saturating_sub(SWITCHES_MAX - 1)..].iter().cloned();
        let all: Vec<PastSwitch> = kept.chain([switch]).collect();
        self.cutover_history = Some(all.into());
    }
}
