//! The store of the Raft log: a database of its own, so that damage to it or to the journal does
//! not affect the other.
mod log;
mod writer;

use std::fmt;
use std::io;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use log::SledLog;
pub use writer::LogWriter;

use surus_pure::consensus::recovery::snapshot_file::Voucher;

/// Index, term and protobuf bytes of one entry.
pub type LogEntry = (u64, u64, Vec<u8>);

/// The changes of one `Ready`, written all or not at all.
///
/// Applied in this order: `compact_to`, `entries`, the rest. A snapshot from a leader replaces the
/// whole log: give `compact_to: Some(u64::MAX)` with it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogWrite {
    /// Snapshot that replaces the stored one, as protobuf bytes; `None` keeps that.
    pub snapshot: Option<Vec<u8>>,
    /// Entries to append, contiguous; stored ones from the first one's index on are replaced.
    pub entries: Vec<LogEntry>,
    /// Term, vote and commit index that replace the stored ones, as protobuf bytes; `None` keeps
    /// those.
    pub hard_state: Option<Vec<u8>>,
    /// Index up to which, inclusive, stored entries are removed; `None`: none is.
    pub compact_to: Option<u64>,
    /// Identity that replaces the stored one; `None` keeps that.
    pub identity: Option<Identity>,
    /// Record of the cluster's founding that replaces the stored one; `None` keeps that.
    pub genesis: Option<Value>,
    /// The node's keys, the present one first, that replace the stored ones; `None` keeps those.
    pub keys: Option<Vec<PrivateKey>>,
}

/// The private half of a node's key. It lies beside the Raft id, so that neither is lost alone.
#[derive(Clone, PartialEq, Eq)]
pub struct PrivateKey(pub [u8; 32]);

impl PrivateKey {
    /// A new one.
    ///
    /// # Errors
    /// The kernel gives no randomness.
    pub fn draw() -> io::Result<PrivateKey> {
        let mut key = [0; 32];
        // getrandom(2) fills requests of up to 256 bytes whole.
        rustix::rand::getrandom(&mut key, rustix::rand::GetRandomFlags::empty())?;
        Ok(PrivateKey(key))
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}

/// Identity of this state directory. The raft id is drawn once and never used by another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Raft id of this node.
    pub raft_id: u64,
    /// Id of the cluster; `None` until the node belongs to one.
    pub cluster_id: Option<String>,
    /// Number of `surus recover` runs in the history of the cluster; 0 before the first.
    pub cluster_epoch: u64,
    /// The signature under the key of the snapshot with which this node began the cluster; `None`: it did not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voucher: Option<Voucher>,
}

/// Content of the store, checked.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Loaded {
    /// Term, vote and commit index, as protobuf bytes; `None` before the first write.
    pub hard_state: Option<Vec<u8>>,
    /// Entries behind the snapshot, contiguous, terms never falling.
    pub entries: Vec<LogEntry>,
    /// The latest snapshot, as protobuf bytes; `None`: none was written.
    pub snapshot: Option<Vec<u8>>,
    /// Identity of the state directory; `None` in a new one.
    pub identity: Option<Identity>,
    /// Record of the cluster's founding; `None` before the node took part in one.
    pub genesis: Option<Value>,
    /// The node's keys, the present one first; none before the first start of a version that has
    /// them.
    pub keys: Vec<PrivateKey>,
}

/// A durable Raft log. An error of `write` is final.
pub trait LogStore: Send {
    /// Returns when everything is on the disk, with the time that took.
    fn write(&mut self, write: LogWrite) -> io::Result<Duration>;
}
