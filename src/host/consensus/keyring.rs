//! This node's private keys, and new keys that are being written to disk.
use std::path::PathBuf;

use tokio::sync::oneshot;

use crate::storage::raft_log::PrivateKey;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::problem::Problem;

/// The pending keys and the channel on which the caller waits for them.
pub type Next = (Vec<PrivateKey>, oneshot::Sender<Result<NodeKey, Problem>>);

pub struct Keyring {
    /// The current key, followed by earlier keys that are still used for authentication.
    pub keys: Vec<PrivateKey>,
    /// The keys that take effect once they are on disk, or `None` if no rotation is in progress.
    pub next: Option<Next>,
    /// The directory that has a copy of the keys for `surus ctl`, if any.
    pub copied_to: Option<PathBuf>,
}

impl Keyring {
    pub fn new(keys: Vec<PrivateKey>) -> Keyring {
        Keyring { keys, next: None, copied_to: None }
    }
}
