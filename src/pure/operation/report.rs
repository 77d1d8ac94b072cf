//! The results of operations.
use serde::{Deserialize, Serialize};

use crate::cluster::facts::DataDirectory;
use crate::postgres::guc::recovery_target::RecoveryEnd;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Report {
    Done,
    Inspected(Inspection),
    /// The server's position after a start or a stop.
    At {
        /// The timeline of the position.
        timeline: u32,
        /// After a stop: the shutdown checkpoint.
        lsn: Lsn,
    },
    /// PostgreSQL left recovery.
    Promoted {
        /// The timeline that it began.
        timeline: u32,
        /// History of that timeline, oldest switch first.
        way: Vec<Switch>,
    },
    /// PostgreSQL was not promoted: this node has led under the same lease already.
    HasLed,
    /// The identity of the data was read.
    Identified {
        /// Decimal digits.
        system_identifier: String,
    },
    /// Two histories were compared.
    Diverged {
        /// True when our WAL is not part of the source's history.
        yes: bool,
        /// The reason, one sentence.
        because: String,
    },
    /// A copy was examined on which PostgreSQL does not run.
    Examined(StartFault),
    /// A program of the operator's ended well.
    Ran(Ran),
    /// Recovery of a restored cluster ended.
    Recovered(RecoveryEnd),
    /// A child flow ended in a state that is no failure.
    Ended {
        /// Id of the flow's chart.
        flow: String,
        /// Name of the final state.
        state: String,
    },
    /// A member has received all that was waited for.
    Received {
        /// Its name.
        by: String,
    },
    /// The command was applied.
    Applied,
}

/// The reason for which PostgreSQL does not run on a new copy, as far as it can be told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartFault {
    /// Not the copy: PostgreSQL ended before it read the data, for want of its port, of memory, of a
    /// library or of a setting that can be used.
    Elsewhere,
    /// PostgreSQL ended while it recovered the copy or served it.
    Unclear,
    /// The copy: it is not whole, lacks WAL that no server has, or has WAL that the newest timeline did not take over.
    Copy,
}

/// The end of a program: exit code and last lines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ran {
    /// `initdb`, a method's name, `post_bootstrap`.
    pub program: String,
    /// Its exit code.
    pub code: i32,
    /// The last lines of its output.
    pub tail: Vec<String>,
}

/// The result of an inspection of the node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Inspection {
    /// Content of the data directory.
    pub data: DataDirectory,
    /// A postmaster of this data directory is alive.
    pub postmaster_alive: bool,
    /// Started as a primary, as far as its files show.
    pub running_as_primary: bool,
    /// The running PostgreSQL was not started by Surus.
    pub unmanaged: bool,
    /// The data has a number of its own: Surus has managed it before.
    #[serde(default)]
    pub numbered: bool,
}
