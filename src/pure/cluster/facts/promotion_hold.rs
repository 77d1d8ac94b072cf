//! Defines the reported hold of a promotion. `standby_cluster::hold` decides when it applies.
use serde::{Deserialize, Serialize};

/// A hold, or the end of all earlier holds. The greater of two records supersedes the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HoldRecord {
    /// The version of the configuration under which a poll found a writable server, or with which
    /// the operator repeated or canceled the request.
    pub config_version: u64,
    pub is_held: bool,
}
