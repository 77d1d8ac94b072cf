//! Defines the replicated record of a restore or a major upgrade.
use std::collections::BTreeSet;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::purpose::{BeforeDrop, Findings, Purpose};
use crate::cluster::Millis;
use crate::cluster::diverged_wal::lost_rows::Lost;
use crate::cluster::state::CopyId;
use crate::postgres::drops::classify::DropCommit;
use crate::postgres::drops::time_text;

/// The current or last cutover. The fields from `origin` on are passed to the next record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cutover {
    /// Index of the entry that started the operation.
    pub id: u64,
    /// Index of the entry that last advanced the operation.
    pub version: u64,
    pub job: Job,
    /// The member that prepares the new data.
    pub member: String,
    pub stage: Stage,
    /// The start of the operation in seconds since the Unix epoch, for display only.
    pub started_at: u64,
    /// Epoch of the lease at the start, or `None` if there was no leader.
    pub epoch: Option<u64>,
    /// The timeline on which a restore ends its recovery, or 0 if none is reserved.
    pub timeline: u32,
    pub restored: Option<Restored>,
    /// The data to which the cluster switches. `None` after the switch.
    pub successor: Option<Side>,
    /// The data to which `--undo` returns.
    pub reserve: Option<Side>,
    /// The number of switches so far. Each undo is a switch.
    pub switches: u32,
    /// The error that ended the operation, its last undo, or the work after its last switch.
    pub problem: Option<String>,
    /// True from a switch until a leader has run `on_cutover`.
    pub needs_follow_up: bool,
    /// True until `member` streams again on the data that it has moved back.
    pub is_catching_up: bool,
    /// The last switch of any operation.
    pub origin: Option<Origin>,
    /// The members whose data predates that switch.
    pub outdated: BTreeSet<String>,
    /// The result of the last drill.
    pub drill: Option<Drill>,
}

/// The operator's request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Job {
    Restore(Restore),
    Upgrade(Upgrade),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Restore {
    pub target: Target,
    /// Whether recovery stops before the target instead of after it.
    pub exclusive: bool,
    /// The timeline that recovery follows.
    pub timeline: u32,
    /// The method, or `None` for the member's default.
    pub method: Option<String>,
    /// The value of the placeholder `{backup}`.
    pub backup: Option<String>,
    /// Whether the member's data is deleted instead of moved aside.
    pub overwrite: bool,
    /// Whether the switch follows without another request.
    pub switch: bool,
    /// Whether the restore only proves that it is possible.
    pub is_drill: bool,
    /// Whether the leader must first create the restore point that `target` names.
    pub creates_target: bool,
    /// How long the member fails its health checks before it stops.
    pub drain_ms: Millis,
    /// What the operator has asked for, if Surus has derived `target` from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<Box<Purpose>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Target {
    pub kind: TargetKind,
    /// The value in PostgreSQL's syntax.
    pub value: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TargetKind {
    #[default]
    Time,
    Lsn,
    Xid,
    Name,
}

impl TargetKind {
    /// Returns the suffix of the parameter `recovery_target_*`.
    pub fn name(self) -> &'static str {
        match self {
            TargetKind::Time => "time",
            TargetKind::Lsn => "lsn",
            TargetKind::Xid => "xid",
            TargetKind::Name => "name",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Upgrade {
    /// The major versions.
    pub from: u32,
    pub to: u32,
    /// The system identifier and the last timeline of the old data.
    pub system_identifier: String,
    pub timeline: u32,
    /// The replica that keeps the old data, or `None` in a cluster with one server.
    pub reserve: Option<String>,
    /// The value of pg_upgrade's `--jobs`, or `None` for the number of CPUs.
    pub jobs: Option<u32>,
    /// The time limit of pg_upgrade.
    pub timeout_ms: Millis,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The leader archives its current WAL segment.
    Archiving,
    /// The member leaves service, but can still be promoted.
    Draining,
    Preparing,
    /// The restored server waits for the operator.
    Ready,
    Switching,
    /// The cluster uses the new data, and the reserve keeps the previous data.
    Switched,
    Finished,
    /// The member discards the new data.
    Returning,
    Canceled,
}

/// The end of a restore's recovery.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Restored {
    /// The timeline that recovery started.
    pub timeline: u32,
    /// The reason in the timeline history, such as `before 2026-11-22 …`.
    pub reached: String,
    /// The time of the last replayed commit, if it is known.
    pub last_commit: Option<String>,
    /// The shell command that connects to the isolated server.
    pub psql: String,
    /// The result of the restore's purpose, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub findings: Option<Box<Findings>>,
    /// The last output of `restore.check` in a drill. Responses and dumps recognize a command's
    /// output by this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_lines: Option<Vec<String>>,
}

/// The data directory on one side of a switch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Side {
    pub member: String,
    pub system_identifier: String,
    /// The copy ID, once the member has stopped its server and confirmed the data.
    pub copy: Option<CopyId>,
}

/// The data directory from which all current data descends.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// Index of the entry that switched to it.
    pub index: u64,
    pub member: String,
    /// The copy ID, or `None` until an upgraded directory is in place.
    pub copy: Option<CopyId>,
    /// The lowest timeline that a leader can start after the switch. All older data is on lower
    /// timelines.
    pub timeline: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Drill {
    /// The end of the drill in seconds since the Unix epoch.
    pub ended_at: u64,
    pub seconds: u64,
    /// The reason why the backup could not be restored, or `None` after a success.
    pub problem: Option<String>,
}

impl Cutover {
    pub fn restore(&self) -> Option<&Restore> {
        if let Job::Restore(restore) = &self.job { Some(restore) } else { None }
    }

    pub fn upgrade(&self) -> Option<&Upgrade> {
        if let Job::Upgrade(upgrade) = &self.job { Some(upgrade) } else { None }
    }

    pub fn is_active(&self) -> bool {
        !matches!(self.stage, Stage::Finished | Stage::Canceled)
    }

    /// Returns true while the cluster is switching to its reserve.
    pub fn is_undoing(&self) -> bool {
        self.stage == Stage::Switching && self.switches > 0
    }
}

impl Target {
    pub(crate) fn of_time(time: Timestamp) -> Target {
        Target { kind: TargetKind::Time, value: time_text(time) }
    }
}

impl Restore {
    pub fn before_drop(&self) -> Option<&BeforeDrop> {
        match self.purpose.as_deref() {
            Some(Purpose::BeforeDrop(wanted)) => Some(wanted),
            Some(Purpose::Lost(_)) | None => None,
        }
    }

    /// Returns true if the restore recovers the commits that a failover has lost.
    pub fn is_lost(&self) -> bool {
        matches!(self.purpose.as_deref(), Some(Purpose::Lost(_)))
    }

    /// Makes this a restore that ends with the last of the `lost` commits.
    pub fn set_lost(&mut self, lost: Lost) {
        self.target = Target { kind: TargetKind::Lsn, value: lost.last.to_string() };
        self.purpose = Some(Box::new(Purpose::Lost(lost)));
    }

    /// Sets the result of the search. The method must restore a backup from before the first
    /// candidate, which therefore becomes the target.
    pub fn set_candidates(&mut self, candidates: Vec<DropCommit>) {
        if let Some(Purpose::BeforeDrop(wanted)) = self.purpose.as_deref_mut() {
            self.target = match candidates.first() {
                Some(first) => Target { kind: TargetKind::Lsn, value: first.lsn.to_string() },
                None => Target::of_time(wanted.period.since),
            };
            wanted.candidates = candidates;
        }
    }

    /// Returns the restore without what Surus has found out since the request.
    pub(crate) fn as_requested(&self) -> Restore {
        let mut restore = self.clone();
        restore.set_candidates(Vec::new());
        if self.is_lost() {
            restore.set_lost(Lost::default());
        }
        restore
    }
}

impl Job {
    /// Returns the job as the history of switches keeps it.
    pub(super) fn for_history(&self) -> Job {
        match self {
            Job::Restore(restore) => Job::Restore(restore.as_requested()),
            Job::Upgrade(_) => self.clone(),
        }
    }

    pub(crate) fn has_purpose(&self) -> bool {
        matches!(self, Job::Restore(restore) if restore.purpose.is_some())
    }

    /// Returns the suffix of the directory to which the member moves its previous data. It is
    /// unique, so that a repeated step recognizes the directory.
    pub fn previous_suffix(&self, id: u64) -> String {
        match self {
            Job::Restore(_) => format!("before-restore-{id}"),
            Job::Upgrade(_) => format!("before-upgrade-{id}"),
        }
    }
}
