//! Defines the replicated record of a rolling restart, and the changes to it. The rules that choose
//! these changes are in [`crate::cluster::rollout`].
use std::fmt;

use serde::{Deserialize, Serialize};

use super::FailoverRequest;
use crate::cluster::{Millis, RaftId};
use crate::postgres::wal::lsn::Lsn;

/// The current or last rolling restart.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RollingRestart {
    /// Index of the entry that last changed this record.
    pub version: u64,
    pub options: Options,
    pub status: Status,
    /// Epoch of the lease under which the restart proceeds, or 0 until a leader has taken it up.
    pub epoch: u64,
    /// The member in turn. A halted restart keeps it, because that member may still be down.
    pub turn: Option<Turn>,
    /// The members that have been restarted, in that order.
    pub done: Vec<Restarted>,
    /// A WAL position after the record with which the leader announced its lowered limits.
    pub lowered_at: Option<Lsn>,
    /// The former leader, until the switchover back to it is requested.
    pub home: Option<RaftId>,
}

/// The operator's options.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Options {
    /// Whether only members with a pending restart are restarted.
    pub pending: bool,
    /// The `server_version_num` from which a member is left alone.
    pub older_than: Option<u32>,
    /// The start time in ISO 8601 with an offset, or `None` for an immediate start.
    pub scheduled_at: Option<String>,
    /// Whether the leader is restarted without a switchover.
    pub in_place: bool,
    /// Whether a second switchover returns the lease to the former leader.
    pub switch_back: bool,
    /// Whether a turn may leave `synchronous_mode_strict` without a standby.
    pub allow_waiting_commits: bool,
    /// How long a replica fails its health checks before it stops.
    pub drain_ms: Millis,
    /// The limit of each wait.
    pub timeout_ms: Millis,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            pending: false,
            older_than: None,
            scheduled_at: None,
            in_place: false,
            switch_back: false,
            allow_waiting_commits: false,
            drain_ms: 5_000,
            timeout_ms: 600_000,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Status {
    /// Scheduled or in progress.
    #[default]
    Running,
    /// The restart ends when the member in turn is back.
    Cancelling,
    /// Nothing happens until the operator continues or cancels the restart.
    Halted {
        reason: String,
    },
    Done,
    Cancelled,
}

/// The restart of one member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Turn {
    pub member: RaftId,
    pub name: String,
    pub way: Way,
    pub stage: Stage,
    /// The start time of the postmaster that is to be replaced. It is compared only for equality.
    pub postmaster: String,
    /// The version of the dynamic configuration that the member had applied.
    pub config_version: u64,
}

/// How a member is restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Way {
    Replica,
    /// The leader restarts and keeps the lease.
    InPlace,
    /// The same with a lowered limit, which the replicas can adopt only afterwards.
    Lowering,
    /// The leader hands over and returns as a replica.
    Switchover,
    /// The new leader hands over to the former one.
    SwitchBack,
}

impl Way {
    pub(crate) fn hands_over(self) -> bool {
        matches!(self, Way::Switchover | Way::SwitchBack)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The replica fails its health checks, so that load balancers stop using it.
    Draining,
    /// The member must restart or hand over.
    Ordered,
    /// The member has nothing more to do than to return to service.
    Returning,
}

/// A member whose turn is over.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Restarted {
    pub member: RaftId,
    pub name: String,
    /// The version of the dynamic configuration with which it was restarted.
    pub config_version: u64,
}

/// A change of the record. `version` is the record's version that the proposer saw, or 0 if there
/// was no record, so that a repeated or late proposal is refused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Change {
    /// The operator starts a rolling restart, or continues a halted one.
    Start { version: u64, options: Options },
    /// The operator cancels the rolling restart, whatever its progress.
    Cancel,
    /// The leader or the member in turn has found that the restart cannot continue.
    Halt { version: u64, reason: String },
    /// The holder of the lease `epoch` advances the restart.
    Step { epoch: u64, version: u64, step: Step },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Step {
    /// The leader takes up the restart, at its start or after its switchover.
    Lead,
    /// A turn begins. `request` is the leader change, if the turn is a switchover.
    Begin { turn: Turn, request: Option<FailoverRequest> },
    /// The replica has drained and must restart.
    Restart,
    /// The member runs under another postmaster.
    Started,
    /// The member is back. `position` is the end of the leader's WAL.
    Finish { position: Lsn },
    /// The turn ends without a restart.
    Skip,
    /// No member is left.
    Complete,
}

/// The most characters of the reason for a halt that are replicated.
const REASON_CHARS_MAX: usize = 1000;

impl Change {
    /// Returns the change that halts the restart, with a reason of bounded length.
    pub fn halt(version: u64, reason: &str) -> Change {
        Change::Halt { version, reason: reason.chars().take(REASON_CHARS_MAX).collect() }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::Start { .. } => f.write_str("requested"),
            Change::Cancel => f.write_str("cancellation requested"),
            Change::Halt { reason, .. } => write!(f, "halted: {reason}"),
            Change::Step { step, .. } => match step {
                Step::Lead => f.write_str("the leader takes it up"),
                Step::Begin { turn, .. } => write!(f, "the turn of {} begins", turn.name),
                Step::Restart => f.write_str("the replica has drained"),
                Step::Started => f.write_str("PostgreSQL has been restarted"),
                Step::Finish { .. } => f.write_str("the member is back"),
                Step::Skip => f.write_str("the turn ends without a restart"),
                Step::Complete => f.write_str("done"),
            },
        }
    }
}

impl RollingRestart {
    /// Returns the record after the operator's request. A halted restart keeps its progress, and
    /// its member in turn must be back before another one is stopped.
    pub(crate) fn started(previous: Option<&RollingRestart>, options: Options) -> RollingRestart {
        let halted = previous.filter(|it| it.halt_reason().is_some());
        let kept = halted.cloned().unwrap_or_default();
        let turn = kept.turn.map(|turn| Turn { stage: Stage::Returning, ..turn });
        let home = kept.home.filter(|_| options.switch_back);
        RollingRestart { options, status: Status::Running, epoch: 0, turn, home, ..kept }
    }

    /// Returns true if the restart is scheduled or in progress.
    pub fn is_active(&self) -> bool {
        matches!(self.status, Status::Running | Status::Cancelling)
    }

    pub fn halt_reason(&self) -> Option<&str> {
        match &self.status {
            Status::Halted { reason } => Some(reason),
            _ => None,
        }
    }

    /// Returns true if this replica is about to stop, so that it should get no new clients.
    pub(crate) fn drains(&self, member: RaftId) -> bool {
        let turn = self.turn.as_ref().filter(|turn| self.is_active() && turn.member == member);
        turn.is_some_and(|turn| turn.way == Way::Replica && turn.stage != Stage::Returning)
    }
}
