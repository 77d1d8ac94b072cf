//! Tests of changes to the Raft membership, and of recovery from lost state.
pub(crate) mod address;
pub(crate) mod joining;
pub(crate) mod members;
pub(crate) mod quorum_loss;
pub(crate) mod removal;
pub(crate) mod snapshot;
pub(crate) mod votes;
