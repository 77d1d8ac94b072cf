//! Describes the contents of a node's data directory.
use serde::{Deserialize, Serialize};

use crate::postgres::wal::lsn::Lsn;

/// The contents of the data directory, as far as they are known without starting PostgreSQL.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum DataDirectory {
    #[default]
    Unknown,
    Empty,
    /// A base backup or restore that never completed. Only the flow that created it may touch it.
    Incomplete,
    Present {
        /// The system identifier of its cluster, in decimal.
        system_identifier: String,
        /// The timeline of `lsn`.
        timeline: u32,
        /// The latest checkpoint, or the minimum recovery point if that is later. While there is no
        /// primary, a crashed standby reports the end of its WAL.
        lsn: Lsn,
        /// Whether the server last ran outside recovery, and neither a signal file nor a backup
        /// label would start it in recovery.
        was_primary: bool,
        /// Whether the server was shut down cleanly, as a primary or as a standby.
        clean: bool,
    },
    Broken {
        /// A description of the damage.
        problem: String,
    },
}

impl std::fmt::Display for DataDirectory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            DataDirectory::Unknown => f.write_str("contents that have not been inspected"),
            DataDirectory::Empty => f.write_str("nothing"),
            DataDirectory::Incomplete => f.write_str("incomplete data"),
            DataDirectory::Broken { problem } => write!(f, "damaged data ({problem})"),
            DataDirectory::Present { system_identifier, timeline, lsn, was_primary, .. } => {
                let of = if *was_primary { "primary" } else { "standby" };
                write!(
                    f,
                    "a {of}'s data (system identifier {system_identifier}, timeline {timeline}, \
                     {lsn})"
                )
            }
        }
    }
}
