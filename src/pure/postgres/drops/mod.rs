//! Finds the commits that dropped or truncated tables, and describes how to get such a table back.
//!
//! WAL has no names. A transaction shows only the OIDs that it locked exclusively, the files that it
//! created, and the files that its commit removed. A catalog supplies the rest: the present one for
//! a list, and the restored one for the decision whether a commit is the wanted one.
pub mod classify;
pub mod export;
pub mod first_segment;
pub mod records;
pub mod relation;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The times between which commits are searched. Both ends are included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Period {
    pub since: Timestamp,
    /// `None` means the end of the WAL.
    pub until: Option<Timestamp>,
}

impl Period {
    pub fn contains(&self, time: Timestamp) -> bool {
        self.since <= time && self.until.is_none_or(|until| time <= until)
    }
}

/// Formats a time so that PostgreSQL and the options of `surus ctl restore` read it exactly.
pub fn time_text(time: Timestamp) -> String {
    time.strftime("%Y-%m-%d %H:%M:%S%.f+00").to_string()
}

#[cfg(test)]
mod tests;
