//! Defines the symptoms of a standby and their repairs, and decides whether a new copy is useless.
//!
//! The daemon and the simulator only observe. They pass each [`Symptom`] to the
//! [`Supervisor`](super::standby::supervisor::Supervisor) and carry out the result. The symptoms
//! have no order, because one restart cures all that it can, and a standby that is restarting is
//! not following.
use super::archive_bypass::Start;
use super::held_replay::Sessions;
use super::recovery_timeline::Target;
use super::torn_record::Fork;
use crate::cluster::facts::Facts;
use crate::cluster::facts::contradiction::ObservedCopy;
use crate::cluster::{Millis, RaftId};
use crate::operation::StartFault;
use crate::postgres::version::Version;

/// An observation that may call for a repair.
#[derive(Clone, Copy, Debug)]
pub enum Symptom<'a> {
    /// The node's state in one round of observations.
    Round,
    /// PostgreSQL has exited. The next server starts with restore_command.
    ServerExited,
    /// The server is about to start without restore_command.
    ArchiveSkipped,
    /// What the startup process is doing while the archive is bypassed, or `None` if that is unknown.
    RecoveryActivity(Option<&'a str>),
    /// The check once per `loop_wait` of whether the standby streams.
    StreamingChecked,
    /// One run of restore_command has taken `running_ms` in a recovery that accepts no connections.
    /// No start operation awaits that recovery, because it would have its own timeout.
    BlockedRecovery { start: Start, version: Version, running_ms: Millis },
    /// Whether the file with the finding of unshared WAL is readable.
    StoredFinding { is_readable: bool },
    /// The upstream has this protected WAL too.
    WalMatched(&'a ObservedCopy),
    /// The data is that of a primary that crashed on this timeline, and is about to start as a
    /// standby. The start overwrites that state in the control file.
    CrashedPrimary { timeline: u32 },
    /// The local WAL has been compared with the leader's history.
    HistoryCompared { skips_restartpoint: bool },
    /// The new copy can never catch up.
    CopyStranded,
    /// The replica build has read the findings about its new copy.
    CopyExamined,
    /// Replay is paused, and the control file requires the value `needed` for a limit.
    PausedReplay { setting: &'a str, running: &'a str, needed: &'a str },
    /// The upstream accepts the login, but one run of restore_command does not return.
    HungRestoreCommand,
    /// Replay may be keeping the standby from connecting. `members` are all current reports. It
    /// must be reported in every round.
    HeldReplay { own: RaftId, members: &'a [&'a Facts] },
    /// The fork at which replay waits, and whether the record there continues in the next segment.
    /// It must be reported in every round, also if there is none.
    Fork(Option<(Fork, bool)>),
    /// [`Repair::BeginTimeline`] has been carried out.
    TimelineBegun(Fork),
    /// A delayed replica has WAL beyond a fork, and the files that make its next start avoid it.
    AbandonedWal,
    /// The fixed target timeline with which the server was started, if any, and the right target.
    TargetTimeline { running: Option<u32>, target: &'a Target },
    /// The copies of logical slots that the next start installs. `others` are the reports of the
    /// other reachable members. It must be reported in every round, also if there are no copies.
    StagedSlots { names: &'a [&'a str], own: RaftId, others: &'a [&'a Facts], has_clients: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    Restart,
    /// Rewrite the configuration files, because the sources of WAL have changed.
    Reconfigure,
    /// Resume replay. PostgreSQL then exits, and is started with higher limits.
    ResumeReplay,
    /// Create the first segment of the next timeline, and then report [`Symptom::TimelineBegun`].
    BeginTimeline(Fork),
    /// Terminate these sessions, if replay still waits for a query.
    EndConflict(Sessions),
    /// A repair is due, but the operator must act or the clients must finish first.
    Postpone,
}

/// A repair, and its reason as a log message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairOrder {
    pub repair: Repair,
    pub reason: String,
}

/// What is known about a new copy whose server has not become a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailedCopy {
    /// The data is incomplete or belongs to another cluster.
    Invalid,
    /// The upstream has removed WAL that the copy needs, or the copy has diverged from it.
    Stranded,
    /// The server runs, as a primary or waiting for a WAL file or neither.
    Running { is_primary: bool, awaits_wal: bool },
    /// The server has exited after it began to read the data.
    ExitedInRecovery { has_diverged: bool },
    /// The server has not read the data, for example because its port was in use.
    NotRead,
}

impl FailedCopy {
    /// Returns whether the copy is at fault, and must therefore be replaced.
    pub fn fault(self) -> StartFault {
        match self {
            FailedCopy::Invalid
            | FailedCopy::Stranded
            | FailedCopy::Running { is_primary: true, .. }
            | FailedCopy::Running { awaits_wal: true, .. }
            | FailedCopy::ExitedInRecovery { has_diverged: true } => StartFault::Copy,
            FailedCopy::ExitedInRecovery { .. } => StartFault::Unclear,
            FailedCopy::Running { .. } | FailedCopy::NotRead => StartFault::Elsewhere,
        }
    }
}
