//! The results of operations.
use serde::{Deserialize, Serialize};

use crate::cluster::Millis;
use crate::cluster::facts::DataDirectory;
use crate::postgres::guc::recovery_target::RecoveryEnd;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;
use crate::problem::Problem;

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Report {
    Done,
    Inspected(Inspection),
    /// The server's WAL position after a start or a stop.
    At {
        /// The timeline of the position.
        timeline: u32,
        /// The LSN. After a stop, this is the shutdown checkpoint.
        lsn: Lsn,
    },
    /// PostgreSQL left recovery.
    Promoted {
        timeline: u32,
        /// The history of the new timeline, oldest switch first.
        way: Vec<Switch>,
    },
    /// PostgreSQL was not promoted, because this node has already led under the same lease.
    HasLed,
    /// The system identifier of the data was read.
    Identified {
        /// The system identifier, in decimal.
        system_identifier: String,
    },
    /// Two timeline histories were compared.
    Diverged {
        /// Whether the local WAL is not part of the source's history.
        yes: bool,
        /// A one-sentence explanation.
        because: String,
    },
    /// The method can run, and a delta copy can use the contents of the data directory.
    Resumable,
    /// A new replica on which PostgreSQL does not run was examined.
    Examined(StartFault),
    /// A user-supplied command succeeded.
    Ran(Ran),
    /// The recovery of a restored cluster ended.
    Recovered(RecoveryEnd),
    /// A child flow ended in a state that is not a failure.
    Ended {
        /// The ID of the flow's chart.
        flow: String,
        /// The name of the final state.
        state: String,
    },
    /// A member has received all awaited WAL.
    Received {
        by: String,
    },
    /// The command was applied.
    Applied,
    /// The restored data cannot become the requested cluster, so repeating the step is useless.
    Rejected(Problem),
    /// Recovery can continue only after a restart, because the WAL raised a limit such as
    /// `max_connections`.
    LimitsTooLow,
    /// Recovery has paused at its target, and continues only after a restart with the next one.
    TargetMoved,
    /// A requested restart of the primary has failed after its start timeout of `waited_ms`.
    StartOverdue {
        waited_ms: Millis,
        problem: Problem,
    },
}

/// The reason why PostgreSQL does not run on a new replica, as far as it can be determined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartFault {
    /// The data is not the cause. PostgreSQL exited before reading it, because of its port, a lack
    /// of memory, a missing library or an invalid setting.
    Elsewhere,
    /// PostgreSQL exited while recovering or serving the data.
    Unclear,
    /// The data is the cause. It is incomplete, needs WAL that no server has, or contains WAL that
    /// is not in the newest timeline's history.
    Copy,
}

/// The exit code and last output lines of an external command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ran {
    /// `initdb`, a method's name, or `post_bootstrap`.
    pub program: String,
    pub code: i32,
    /// The last lines of the output.
    pub tail: Vec<String>,
}

/// The result of an inspection of the node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Inspection {
    pub data: DataDirectory,
    /// Whether a postmaster is running on this data directory.
    pub postmaster_alive: bool,
    /// Whether the server was started as a primary, according to its files.
    pub running_as_primary: bool,
    /// Whether the running PostgreSQL was not started by Surus.
    pub unmanaged: bool,
    /// Whether the data has a copy ID, which means that Surus has managed it before.
    #[serde(default)]
    pub numbered: bool,
    /// The replay position at this daemon's last poll of a standby, or 0 if there was none.
    #[serde(default)]
    pub replayed: Lsn,
}
