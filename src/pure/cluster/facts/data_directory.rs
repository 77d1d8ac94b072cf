//! What lies in a node's data directory.
use serde::{Deserialize, Serialize};

use crate::postgres::wal::lsn::Lsn;

/// Content of the data directory, as far as it shows without starting anything.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum DataDirectory {
    #[default]
    Unknown,
    Empty,
    /// A copy that was never finished: only its own flow may touch it.
    Incomplete,
    Present {
        /// Decimal digits: the identity of the cluster that it belongs to.
        system_identifier: String,
        /// The timeline of `lsn`.
        timeline: u32,
        /// Latest checkpoint, or the minimum recovery point where that is later.
        lsn: Lsn,
        /// It ended outside recovery, and neither a signal file nor a backup label would start it in recovery.
        was_primary: bool,
        /// Stopped in an orderly way, as a primary or as a standby.
        clean: bool,
    },
    Broken {
        /// The fault, one sentence.
        problem: String,
    },
}

impl std::fmt::Display for DataDirectory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            DataDirectory::Unknown => f.write_str("what nobody has looked at"),
            DataDirectory::Empty => f.write_str("nothing"),
            DataDirectory::Incomplete => f.write_str("an unfinished copy"),
            DataDirectory::Broken { problem } => write!(f, "broken data ({problem})"),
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
