//! The inputs from which child flows start, for states whose operation is another flow.
use serde::{Deserialize, Serialize};

use super::{Remote, Source, StartAs, StopMode, WipePermission};
use crate::cluster::Millis;

/// The input from which a child flow starts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FlowInput {
    /// Creates the cluster, or adopts the existing data.
    ClusterInit {
        /// The epoch of the lease granted for the creation.
        epoch: u64,
        /// Whether data already exists, which is then adopted.
        has_data: bool,
        /// Whether a PostgreSQL server that Surus did not start is running on that data.
        runs: bool,
        /// The remote server to initialize from, or `None` for a primary cluster.
        remote: Option<Remote>,
        /// The number of this node's earlier attempts to create the cluster.
        earlier_attempts: u32,
    },
    /// Creates the initial data of a primary cluster and starts it.
    Bootstrap {
        /// The epoch of the lease granted for the creation.
        epoch: u64,
    },
    /// Populates the data directory with a base backup and starts it as a standby.
    ReplicaBuild {
        /// The permission to empty the data directory.
        permission: WipePermission,
        /// The configured methods, in order. An empty list means `basebackup`.
        methods: Vec<Method>,
        /// The operator's reinitialization options, or the defaults if there is no request.
        reinit: ReinitOptions,
        /// Whether this build creates the cluster, which another member could do instead.
        creates: bool,
        /// The number of this node's earlier attempts to create the cluster.
        earlier_attempts: u32,
    },
    /// Starts a stopped server as a standby, rewinding it first if it has diverged.
    Rejoin {
        /// The server to follow.
        source: Source,
        /// The settings for diverged data.
        rules: RejoinRules,
    },
    /// Promotes this server to primary.
    Promote {
        /// The epoch of the lease under which the server becomes the primary.
        epoch: u64,
        pre_promote: bool,
        /// Whether PostgreSQL must be started first.
        start_needed: bool,
        /// The lowest acceptable ID of the new timeline, or 0 for the next timeline.
        #[serde(default)]
        set_aside: u32,
    },
    /// Stops PostgreSQL and releases the lease.
    Demote {
        /// The initial shutdown mode.
        mode: StopMode,
        /// The lease to release, or `None` if it has expired or this node keeps it.
        release: Option<Release>,
    },
    /// Stops the leader so that another member takes over.
    Switchover {
        /// The epoch of the lease that is handed over.
        epoch: u64,
        /// The member that takes over, or `None` if the arbiter chooses.
        candidate: Option<String>,
    },
    /// Restarts PostgreSQL, or starts it after a crash.
    Restart {
        /// The role to start in.
        start_as: StartAs,
        /// Whether PostgreSQL exited unexpectedly, so that there is nothing to stop.
        crashed: bool,
        /// The part of the start timeout that an earlier flow has used for the same start, in ms.
        waited_ms: Millis,
    },
    /// Runs this node as the leader of a standby cluster.
    StandbyLeader {
        /// The epoch of the lease under which this node is the leader.
        epoch: u64,
        /// The remote to follow.
        remote: Remote,
    },
    /// Shuts down a primary cleanly and without a preparation, because another site has taken over.
    Yield {
        /// The lease to release afterwards.
        release: Release,
    },
    /// Stops a leader whose cluster is becoming a standby cluster.
    StepDown {
        /// The epoch of the leader's lease.
        epoch: u64,
    },
}

/// The release of a lease after a demotion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    pub epoch: u64,
    pub reason: String,
    /// The member that should become the next leader, or `None` for the best candidate.
    pub hand_over_to: Option<String>,
}

/// The name of the built-in method `delta` in flows and operations. It differs from the
/// configured name, because the operator may also define a custom method named `delta`.
pub const BUILT_IN_DELTA: &str = "built-in delta";

/// The properties of a replica creation method that the flow needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Method {
    /// `basebackup`, or the name of the method's configuration section.
    pub name: String,
    /// Whether the method uses the existing data. Otherwise the directory is emptied first.
    pub keep_data: bool,
    /// Whether the method can run while there is no leader.
    pub no_leader: bool,
}

/// The options of a reinitialization request. An absent option takes its configured value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReinitOptions {
    /// Whether to copy from the leader with `basebackup`.
    #[serde(default)]
    pub from_leader: bool,
    /// The only method to use, or `None` for all configured methods.
    #[serde(default)]
    pub method: Option<String>,
    /// The only member to copy from, or `None` for any suitable member.
    #[serde(default)]
    pub source: Option<String>,
    /// An override for the methods' `keep_data`, or `None` for the configured value.
    #[serde(default)]
    pub keep_data: Option<bool>,
}

/// The settings that control how a node rejoins its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejoinRules {
    /// Whether diverged data is repaired with pg_rewind.
    pub use_pg_rewind: bool,
    /// Whether data that pg_rewind could not repair may be removed.
    pub remove_on_rewind_failure: bool,
    /// Whether diverged data may be removed without pg_rewind. Always false in a standby cluster.
    pub remove_on_diverged_timelines: bool,
    /// The configured replica creation methods, in order.
    pub methods: Vec<Method>,
    /// The cluster's system identifier in decimal, or empty before the cluster exists.
    pub system_identifier: String,
    /// The epoch of the newest lease.
    pub leader_epoch: u64,
}
