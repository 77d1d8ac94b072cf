//! Restores the replicated state after the loss of a quorum or from a snapshot file.
pub mod quorum_loss;
pub mod snapshot_file;
