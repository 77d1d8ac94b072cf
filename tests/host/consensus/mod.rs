//! Tests of nodes that run Raft in one process, over real connections.
pub(crate) mod agreement;
pub(crate) mod certificates;
pub(crate) mod hostile;
pub(crate) mod keys;
pub(crate) mod peers;
pub(crate) mod quorum_loss;
pub(crate) mod relay;
pub(crate) mod tokens;
