//! The private keys of this node, and those that are on their way to the disk.
use tokio::sync::oneshot;

use crate::storage::raft_log::PrivateKey;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::problem::Problem;

/// The next keys, and the caller that waits for them.
pub type Next = (Vec<PrivateKey>, oneshot::Sender<Result<NodeKey, Problem>>);

/// The keys of this node.
pub struct Keyring {
    /// The present one first, then those before it, which are still proved.
    pub keys: Vec<PrivateKey>,
    /// The keys that count once they are on the disk; `None`: no key is being changed.
    pub next: Option<Next>,
}

impl Keyring {
    pub fn new(keys: Vec<PrivateKey>) -> Keyring {
        Keyring { keys, next: None }
    }
}
