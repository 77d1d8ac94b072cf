//! Storage for the Raft log. It is a separate database from the journal, so that damage to either
//! does not affect the other.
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

/// The changes of one `Ready`, written atomically.
///
/// They are applied in this order: `compact_to`, `entries`, then the rest. A snapshot from a leader
/// replaces the whole log, so pass `compact_to: Some(u64::MAX)` with it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogWrite {
    /// The new snapshot as protobuf bytes, or `None` to keep the stored one.
    pub snapshot: Option<Vec<u8>>,
    /// Contiguous entries to append. They replace all stored entries from the first one's index on.
    pub entries: Vec<LogEntry>,
    /// The new term, vote and commit index as protobuf bytes, or `None` to keep the stored ones.
    pub hard_state: Option<Vec<u8>>,
    /// The index up to which stored entries are removed (inclusive), or `None` to remove nothing.
    pub compact_to: Option<u64>,
    /// The new identity, or `None` to keep the stored one.
    pub identity: Option<Identity>,
    /// The new cluster formation record, or `None` to keep the stored one.
    pub genesis: Option<Value>,
    /// The node's new keys, the current one first, or `None` to keep the stored ones.
    pub keys: Option<Vec<PrivateKey>>,
}

/// A node's private key. It is stored with the Raft ID, so that neither can be lost alone.
#[derive(Clone, PartialEq, Eq)]
pub struct PrivateKey(pub [u8; 32]);

impl PrivateKey {
    /// Generates a random key.
    ///
    /// # Errors
    /// Returns an error if the kernel provides no random bytes.
    pub fn generate() -> io::Result<PrivateKey> {
        let mut key = [0; 32];
        // getrandom(2) always fills requests of up to 256 bytes completely.
        rustix::rand::getrandom(&mut key, rustix::rand::GetRandomFlags::empty())?;
        Ok(PrivateKey(key))
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}

/// Identity of this state directory. Its Raft ID is generated once and never reused by another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub raft_id: u64,
    /// ID of the cluster, or `None` until the node belongs to one.
    pub cluster_id: Option<String>,
    /// Number of `surus recover` runs in the history of the cluster.
    pub cluster_epoch: u64,
    /// The signature on the key of the snapshot from which this node started the cluster, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voucher: Option<Voucher>,
}

/// The validated contents of the store.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Loaded {
    /// Term, vote and commit index as protobuf bytes, or `None` before the first write.
    pub hard_state: Option<Vec<u8>>,
    /// The entries after the snapshot. They are contiguous and their terms never decrease.
    pub entries: Vec<LogEntry>,
    /// The latest snapshot as protobuf bytes, or `None` if none was written.
    pub snapshot: Option<Vec<u8>>,
    /// Identity of the state directory, or `None` if the directory is new.
    pub identity: Option<Identity>,
    /// The cluster formation record, or `None` until the node has taken part in forming a cluster.
    pub genesis: Option<Value>,
    /// The node's keys, the current one first. Empty until a version with node keys starts.
    pub keys: Vec<PrivateKey>,
}

/// A durable Raft log. An error from `write` is fatal.
pub trait LogStore: Send {
    /// Writes the changes, waits until they are on disk and returns the time that took.
    fn write(&mut self, write: LogWrite) -> io::Result<Duration>;
}
