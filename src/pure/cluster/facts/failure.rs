//! Defines the error that keeps a member out of service. No decision depends on it.
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub kind: FailureKind,
    /// The message, which may end with the output of a program.
    pub error: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureKind {
    Start,
    Streaming,
    WalRemoved,
    BuildStalled,
    /// Surus does not touch the server or its data. The message includes the remedy.
    Blocked,
    /// An attempt failed, but a later one has made progress.
    Superseded,
    /// Any other operation failed, such as a rewind.
    #[serde(other)]
    Other,
}
