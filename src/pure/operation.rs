//! Every operation of a node on the world, and every report of one.
//!
//! An operation is plain data. A flow imports no other flow: it runs one by a [`Operation::Run`]
//! with a [`FlowInput`].
use serde::{Deserialize, Serialize};

use super::cluster::Millis;
use super::cluster::state::command::Command;
use super::postgres::wal::lsn::Lsn;

mod flow_input;
mod report;

pub use flow_input::{FlowInput, Method, ReinitOptions, RejoinRules, Release};
pub use report::{Inspection, Ran, Report, StartFault};

/// Limit in ms for [`Operation::GiveUpVote`]. The arbiter may be lost meanwhile, and the election of the next one takes
/// up to 5 s: a node that stops with its vote may take the majority along.
pub const VOTE_MS_MAX: Millis = 10_000;

/// Something to do in the world. Each operation is idempotent: after a crash it is begun again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Operation {
    /// Inspect the data directory and its postmaster; end the programs that an earlier life left
    /// running.
    InspectNode,
    /// Empty the data directory, if the permission covers its content. What was put in the place of our
    /// leftovers while no daemon ran is moved aside.
    ClearDataDirectory {
        /// The reason why the content may go.
        permission: WipePermission,
    },
    /// Rename the data directory to `<data_dir>.<suffix>`, with a number where that exists. Its
    /// content is kept; of attempts to create a cluster (`failed`) only the first few are, and what none
    /// of them has left stays in its place.
    MoveDataDirectoryAside {
        /// The end of the new name: `failed`, `failed_bootstrap` or `diverged`.
        suffix: String,
    },
    /// Create the first data, by initdb or by the custom bootstrap method of this name.
    CreateCluster {
        /// `initdb`, or the name of a section below `bootstrap`.
        method: String,
    },
    /// Check that a custom method left a whole cluster of our version, with all that a start needs.
    VerifyRestored {
        /// Name of the method.
        method: String,
    },
    /// Wait until a restored cluster is out of recovery; shows its progress.
    AwaitRecovery,
    /// Compare the end of recovery with the target that the operator set.
    CheckTarget,
    /// Give the superuser the file's name and password, by a connection that needs none.
    CreateSuperuser,
    /// Mark the creation as complete: the directory counts as whole from here on.
    SealCluster,
    /// Write configuration files and start; done when it accepts connections.
    StartPostgres {
        /// The role to start in.
        start_as: StartAs,
    },
    /// Stop PostgreSQL; done when no process of this data directory is left. Reports the shutdown
    /// checkpoint where there is one.
    StopPostgres {
        /// The shutdown to begin with.
        mode: StopMode,
    },
    /// Leave recovery and begin a new timeline; done when writes are possible. Reports that
    /// timeline. A node that has led under the same lease stays as it is, and reports that: another
    /// leader may have used the reserved number, and the log may count on standbys that it has named.
    Promote {
        /// The lowest number it may have, reserved with the grant; 0: the next one.
        timeline: u32,
    },
    /// Write a checkpoint, so that a stop after it is short. Reports its position.
    Checkpoint,
    /// Create the replication and rewind roles, where they are missing.
    CreateRoles,
    /// Run the operator's `post_bootstrap` in the new cluster.
    RunPostBootstrap,
    /// Run the operator's `pre_promote`; its failure prevents the promotion.
    RunPrePromote,
    /// Can this replica method run, and is the source of this cluster? Changes nothing.
    CheckMethod {
        /// Name of the method.
        method: String,
        /// The server to copy from; `None`: the method needs none.
        source: Option<Source>,
    },
    /// Fill the data directory by one replica method from one source.
    CopyCluster {
        /// Name of the method.
        method: String,
        /// The server to copy from; `None`: the method needs none.
        source: Option<Source>,
        /// The method uses the data that is there; else the directory is emptied first.
        keep_data: bool,
    },
    /// Check that the copied data is a cluster, of this identity and of the binaries' version.
    /// Reports its identity.
    VerifyCopy {
        /// The identity that it must have, decimal digits; `None`: that of the replicated state, if
        /// it has one.
        system_identifier: Option<String>,
    },
    /// Wait until the copy streams.
    WatchReplay,
    /// Find out whether a copy is to blame that PostgreSQL does not run on it. Each end of PostgreSQL
    /// is judged once: asked again, the copy is not to blame for it.
    ExamineCopy,
    /// Compare our WAL with the history of the source. Where it has diverged, the log is given the
    /// number of commits that the source lacks.
    CheckDivergence {
        /// The leader, or the remote of a standby cluster.
        source: Source,
    },
    /// Run pg_rewind against the source, on a stopped server. The report is `Diverged` as long as it cannot be
    /// tried: the data is as it was.
    Rewind {
        /// The server to become like.
        source: Source,
    },
    /// Follow another upstream, by a reload where PostgreSQL allows it, else by a restart.
    PointUpstream {
        /// The new upstream; `None`: follow none.
        source: Option<Source>,
    },
    /// Follow no upstream from now on. Done when nothing is received any more, and the position that this
    /// node publishes covers all that it has confirmed; refused where no standby runs.
    StopStreaming,
    /// Start (or find) the guard for this lease; done when it runs and has a deadline ahead.
    ArmGuard {
        /// Number of the lease.
        epoch: u64,
    },
    /// End the guard; refused while PostgreSQL here could still write.
    DisarmGuard,
    /// Put a command into the log; done when it was applied, failed when it was refused.
    Propose {
        /// The command; its expectations make a repetition harmless.
        command: Command,
    },
    /// Wait until a member that may lead has received all WAL up to this position. Unbounded: the
    /// flow's delay ends it.
    AwaitReceived {
        /// Name of the member; `None`: any.
        member: Option<String>,
        /// The timeline of the position.
        timeline: u32,
        /// Position of the shutdown checkpoint.
        lsn: Lsn,
    },
    /// Set synchronous_standby_names, and wait until it is in force.
    SetSynchronousStandbyNames {
        /// The new value; empty: commits wait for no standby.
        value: String,
    },
    /// Wait until commits do not wait for this standby, because its leader has taken it out of the
    /// synchronous set. Unbounded: the flow's delay ends it.
    LeaveSynchronousSet,
    /// Run archive_command for the WAL file that holds the shutdown checkpoint: PostgreSQL itself
    /// does not archive it.
    ShipWal {
        /// The timeline of the file.
        timeline: u32,
        /// Position of the shutdown checkpoint.
        lsn: Lsn,
    },
    /// Give up the vote (never the last one) before an orderly stop.
    GiveUpVote,
    /// Run another flow to its end.
    Run(FlowInput),
    /// Wait until the candidate of a switchover can take over quickly, and report its name. Fails
    /// if waiting cannot help. Unbounded: the flow's delay ends it.
    AwaitReady {
        /// Name of the preferred member; `None`: any.
        member: Option<String>,
        /// Timeline and position of the checkpoint before the stop; `None`: the checkpoint failed.
        checkpoint: Option<(u32, Lsn)>,
    },
}

/// The role in which PostgreSQL is started.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum StartAs {
    /// Accepts writes; only under the armed guard of this lease.
    Primary { epoch: u64 },
    /// In recovery, streaming from the source; without one it waits for an upstream.
    Standby { source: Option<Source> },
    /// As restored by this custom bootstrap method, on its way to its target. It ends as a primary,
    /// so it is started only under the armed guard of this lease. Done when the postmaster runs,
    /// not when recovery ends.
    Restored { epoch: u64, method: String },
}

/// PostgreSQL's ways of shutting down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopMode {
    Fast,
    Immediate,
}

/// A server to copy or stream from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// Name of the member, or `remote HOST:PORT`.
    pub member: String,
    /// Its host, or several with commas for a remote.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The slot on the source that keeps WAL for us; `None`: slots are not used.
    pub slot: Option<String>,
}

/// A server that a copy can be made from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The server.
    pub source: Source,
    /// Its role, by which a build prefers or avoids it.
    pub kind: OfferKind,
}

/// The role of a server that can be copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OfferKind {
    /// Tagged `clonefrom`.
    CloneFrom,
    Leader,
    /// Any other healthy member: copied only where the operator named it, or no member leads.
    Member,
}

/// Beginning of the name of a source that is not a member; no member's name has a space.
const REMOTE: &str = "remote ";

impl Source {
    /// The cluster at this address, which a standby cluster follows.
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
    /// The server to stream from; `None`: WAL comes from the archive alone.
    pub source: Option<Source>,
    /// The methods to make a replica in a standby cluster, in order.
    pub methods: Vec<Method>,
}

/// Name of a person's order for a new copy, in [`WipePermission::Operator`].
pub const REINITIALIZE: &str = "reinitialize";

/// The reason why a data directory may be removed (promise P4).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WipePermission {
    /// It is empty or holds only an unfinished copy of our own making.
    OwnLeftovers,
    /// The operator ordered it by this name (`reinitialize`, or a key remove_data_directory_*).
    Operator { what: String },
    /// A leader of the same identity, under this lease, is ahead of it. No flow of this version
    /// orders it.
    NewerCopyElsewhere { leader: String, epoch: u64 },
}
