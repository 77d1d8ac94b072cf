//! The operations that a node can perform on its environment, and their reports.
//!
//! An operation is plain data. A flow never imports another flow, but runs it through
//! [`Operation::Run`] with a [`FlowInput`].
use serde::{Deserialize, Serialize};

use super::cluster::Millis;
use super::cluster::pooler::Drain;
use super::cluster::state::command::Command;
use super::postgres::wal::lsn::Lsn;
use super::problem::Problem;

mod cutover_work;
mod flow_input;
mod report;

pub use cutover_work::{Assignment, CutoverWork, Part};
pub use flow_input::{BUILT_IN_DELTA, FlowInput, Method, ReinitOptions, RejoinRules, Release};
pub use report::{Inspection, Ran, Report, StartFault};

/// The timeout in ms for [`Operation::GiveUpVote`]. The arbiter may be lost meanwhile, and an
/// election takes up to 5 s. A node that stops as a voter may cost the cluster its majority.
pub const VOTE_MS_MAX: Millis = 10_000;

/// An action on the node's environment. It must be idempotent, because it is rerun after a crash.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Operation {
    /// Inspects the data directory and its postmaster, and terminates external commands that an
    /// earlier daemon run left running.
    InspectNode,
    /// Empties the data directory if the permission covers its contents. Data that replaced this
    /// node's incomplete copy while no daemon was running is moved aside instead. If only a key of
    /// the configuration permits the removal, the diverged WAL is saved first.
    ClearDataDirectory {
        /// The reason why the contents may be deleted.
        permission: WipePermission,
    },
    /// Marks the contents of the data directory as an incomplete delta copy, under the conditions
    /// for [`Operation::ClearDataDirectory`]. Contents that cannot be reused are left to it.
    ReuseDataDirectory {
        /// The reason why the contents may be overwritten.
        permission: WipePermission,
    },
    /// Renames the data directory to `<data_dir>.<suffix>`, adding a number if that name exists.
    /// The contents are kept. For failed attempts to create a cluster (`failed`), only the first
    /// few directories are kept, and data that no such attempt created stays in place.
    MoveDataDirectoryAside {
        /// The suffix of the new name: `failed`, `failed_bootstrap` or `diverged`.
        suffix: String,
    },
    /// Creates the initial data with initdb or with the named custom bootstrap method.
    CreateCluster {
        /// `initdb`, or the name of a section under `bootstrap`.
        method: String,
    },
    /// Checks that a custom method produced a complete cluster of the expected version, with
    /// everything needed to start it.
    VerifyRestored { method: String },
    /// Waits until a restored cluster has left recovery, and reports its progress meanwhile.
    /// Reports `Rejected` if the data made recovery fail, and `LimitsTooLow` or `TargetMoved` if it
    /// needs a restart.
    AwaitRecovery,
    /// Compares the end of recovery with the configured recovery target, or with the end of the
    /// archive if there is none. Reports `Rejected` if they differ, and fails if that is unknown.
    CheckTarget,
    /// Sets the configured superuser name and password, using a passwordless connection.
    CreateSuperuser,
    /// Marks the creation as finished. From then on the data directory is considered complete.
    SealCluster,
    /// Writes the configuration files, starts PostgreSQL, and waits until it accepts connections.
    StartPostgres {
        /// The role to start in.
        start_as: StartAs,
    },
    /// Stops PostgreSQL. Completes when no process uses the data directory any more. Reports the
    /// shutdown checkpoint if there is one.
    StopPostgres {
        /// The initial shutdown mode.
        mode: StopMode,
    },
    /// Leaves recovery and reports the new timeline. Completes when the server accepts writes.
    ///
    /// A node that has already been the leader under the same lease is left unchanged and reports
    /// that instead. Another leader may have used the reserved timeline, and the Raft log may rely
    /// on standbys that it named.
    Promote {
        /// The lowest acceptable timeline ID, reserved with the grant, or 0 for the next timeline.
        timeline: u32,
    },
    /// Performs a checkpoint so that a subsequent shutdown is short. Reports its position, or
    /// `Done` if the request for the switchover has been withdrawn.
    Checkpoint,
    /// Creates the replication and rewind roles if they are missing.
    CreateRoles,
    /// Runs the operator's `post_bootstrap` script in the new cluster. Reports `Rejected` if the
    /// script failed and may have changed restored data.
    RunPostBootstrap,
    /// Runs the operator's `pre_promote` script. Its failure prevents the promotion.
    RunPrePromote,
    /// Checks that this replica method can run and that the source belongs to this cluster. Changes
    /// nothing. Reports `Resumable` if a delta copy can use the contents of the data directory.
    CheckMethod {
        method: String,
        /// The server to copy from, or `None` if the method needs none.
        source: Option<Source>,
    },
    /// Populates the data directory from one source, using one replica method. A delta copy
    /// finishes an interrupted copy that the method would otherwise remove.
    CopyCluster {
        method: String,
        /// The server to copy from, or `None` if the method needs none.
        source: Option<Source>,
        /// Whether the method uses the existing data. Otherwise the directory is emptied first.
        keep_data: bool,
    },
    /// Checks that the copied data is a cluster with this system identifier and the version of the
    /// binaries. Reports its system identifier.
    VerifyCopy {
        /// The required system identifier, in decimal. With `None`, the identifier in the
        /// replicated state is required, if there is one.
        system_identifier: Option<String>,
    },
    /// Waits until the new replica is streaming.
    WatchReplay,
    /// Determines whether the copied data keeps PostgreSQL from running. Each exit is evaluated
    /// once, so a repeated examination does not attribute the same exit to the data again.
    ExamineCopy,
    /// Compares the local WAL with the history of the source. If it has diverged, the number of
    /// commits that the source lacks is recorded in the log.
    CheckDivergence {
        /// The leader, or the remote of a standby cluster.
        source: Source,
    },
    /// Saves the diverged WAL, and runs pg_rewind against the source while the server is stopped.
    /// If pg_rewind cannot be attempted, the report is `Diverged` and the data is unchanged.
    Rewind {
        /// The server to synchronize with.
        source: Source,
    },
    /// Changes the upstream, with a reload if PostgreSQL allows it and otherwise with a restart.
    PointUpstream {
        /// The new upstream, or `None` to follow no server.
        source: Option<Source>,
    },
    /// Stops following any upstream. Completes when no more WAL is received and this node's
    /// published position covers everything it has acknowledged. Fails if no standby is running.
    StopStreaming,
    /// Starts or finds this lease's guard, and waits until it runs with a future deadline.
    ArmGuard { epoch: u64 },
    /// Terminates the guard. Fails while the local PostgreSQL could still accept writes.
    DisarmGuard,
    /// Proposes a command to the Raft log. Completes when the command is applied, and fails if it
    /// is refused.
    Propose {
        /// The command. Its preconditions make a repetition harmless.
        command: Command,
    },
    /// Waits until a member that may become leader has received all WAL up to this position. It has
    /// no timeout other than the flow's delay.
    AwaitReceived {
        /// The name of the member, or `None` for any member.
        member: Option<String>,
        /// The timeline of the position.
        timeline: u32,
        /// The LSN of the shutdown checkpoint.
        lsn: Lsn,
    },
    /// Sets synchronous_standby_names and waits until the value is in effect.
    SetSynchronousStandbyNames {
        /// The new value. If it is empty, commits wait for no standby.
        value: String,
    },
    /// Waits until the leader has removed this standby from the synchronous set, so that commits no
    /// longer wait for it. It has no timeout other than the flow's delay.
    LeaveSynchronousSet,
    /// Runs archive_command for the WAL file that contains the shutdown checkpoint, which
    /// PostgreSQL does not archive itself.
    ShipWal {
        /// The timeline of the file.
        timeline: u32,
        /// The LSN of the shutdown checkpoint.
        lsn: Lsn,
    },
    /// Gives up this node's vote before a clean shutdown, unless it is the last voter.
    GiveUpVote,
    /// Runs another flow to completion.
    Run(FlowInput),
    /// Waits until the switchover candidate can take over quickly, and reports its name. Fails if
    /// waiting cannot help. It has no timeout other than the flow's delay.
    AwaitReady {
        /// The name of the preferred member, or `None` for any member.
        member: Option<String>,
        /// The timeline and LSN of the checkpoint before the shutdown, or `None` if it failed.
        checkpoint: Option<(u32, Lsn)>,
    },
    /// Announces a hold, and waits until no member's pooler has an open transaction. Fails if that
    /// is not reached within the timeout. The hold lasts until a leader is in service again.
    HoldClients { drain: Drain },
    /// Shows why the bootstrap of a restored cluster is blocked, and waits until the next attempt
    /// is due. Fails if the operator has removed the data or changed the method.
    AwaitRepair {
        method: String,
        /// The error of the last attempt.
        obstacle: String,
        /// The time until the next attempt, in ms.
        delay_ms: Millis,
    },
    /// Runs a step of this node's part in a restore or major upgrade.
    Cutover { step: CutoverWork, assignment: Box<Assignment> },
    /// Writes checkpoints or a restartpoint while PostgreSQL serves clients, so that the following
    /// shutdown is short. Does nothing if they have run in the background, or if the stop is
    /// urgent. A failed checkpoint is not an error.
    WriteBuffers,
    /// Waits until a stopped member can be compared with the source. Returns immediately if the
    /// source is not the leader. The operation changes nothing and never fails.
    AwaitLeader { source: Source },
    /// Fails without an effect, because the flow lacks the knowledge that the activity needs.
    Fail { problem: Problem },
}

/// The role in which PostgreSQL is started.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum StartAs {
    /// Accepts writes. This requires a guard that is armed for this lease.
    Primary { epoch: u64 },
    /// In recovery, streaming from the source. Without a source, the server waits for an upstream.
    Standby { source: Option<Source> },
    /// Recovering to its target after a restore by this custom bootstrap method. The server ends up
    /// as a primary, so this requires a guard that is armed for this lease. The start completes
    /// when the postmaster is running, not when recovery ends.
    Restored { epoch: u64, method: String },
}

/// PostgreSQL's shutdown modes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopMode {
    Fast,
    Immediate,
}

/// A server to copy or stream from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The name of the member, or `remote HOST:PORT`.
    pub member: String,
    /// The host. For a remote, this may be a comma-separated list.
    pub host: String,
    pub port: u16,
    /// The slot on the source that retains WAL for this node, or `None` if slots are not used.
    pub slot: Option<String>,
}

/// A server from which a base backup can be taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub source: Source,
    /// The server's role, which determines whether a build prefers or avoids it.
    pub kind: OfferKind,
}

/// The role of a base backup source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OfferKind {
    /// Tagged `clonefrom`.
    CloneFrom,
    Leader,
    /// Any other healthy member. It is used only if the operator named it or there is no leader.
    Member,
}

/// The name prefix of a source that is not a member. Member names never contain a space.
const REMOTE: &str = "remote ";

impl Source {
    /// Returns the source for the remote cluster at this address, which a standby cluster follows.
    pub fn remote(host: &str, port: u16, slot: Option<String>) -> Source {
        Source { member: format!("{REMOTE}{host}:{port}"), host: host.to_string(), port, slot }
    }

    pub fn is_remote(&self) -> bool {
        self.member.starts_with(REMOTE)
    }
}

/// The cluster that a standby cluster follows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remote {
    /// The server to stream from, or `None` if WAL comes only from the archive.
    pub source: Option<Source>,
    /// The replica creation methods of the standby cluster, in order.
    pub methods: Vec<Method>,
}

/// The name of an operator's reinitialization request in [`WipePermission::Operator`].
pub const REINITIALIZE: &str = "reinitialize";

/// The reason why a data directory may be removed (promise P4).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WipePermission {
    /// The directory is empty or contains only an incomplete copy made by this node.
    OwnLeftovers,
    /// The operator authorized the removal under this name (`reinitialize`, or a
    /// remove_data_directory_* key).
    Operator { what: String },
    /// A leader with the same system identifier is ahead of this data under the given lease. No
    /// flow of this version uses this variant.
    NewerCopyElsewhere { leader: String, epoch: u64 },
}

impl std::fmt::Display for WipePermission {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::OwnLeftovers => f.write_str("it contains at most an incomplete copy"),
            Self::Operator { what } => write!(f, "the operator permitted this with {what}"),
            Self::NewerCopyElsewhere { leader, .. } => write!(f, "{leader} has newer data"),
        }
    }
}
