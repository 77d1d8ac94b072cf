//! Defines what a primary reports about its unlogged tables, which a change of primary empties.
use serde::{Deserialize, Serialize};

/// The result of the last search for unlogged tables that are not empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnloggedRows {
    /// True if the search found such a table, or failed.
    pub may_exist: bool,
    /// The version of the rolling restart that was active when the search began, or else 0.
    pub rollout_version: u64,
}
