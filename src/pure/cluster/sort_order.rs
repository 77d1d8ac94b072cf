//! Defines how a member sorts text, and the order in which the cluster's indexes were built.
//!
//! An index is valid only under the order that built it, and the C library or ICU of each host
//! defines that order. Each member therefore reports a hash of its order for every collation in
//! use. The replicated state records the leader's hash when a collation comes into use. Afterwards,
//! only the operator or the source of a standby cluster changes that hash.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::postgres::wal::lsn::Lsn;

mod comparison;
pub mod watch;

/// The steps that make the primary's order the cluster's.
pub(crate) const REBUILD: &str = "run REINDEX DATABASE in every affected database, and \
    then `surus ctl record-sort-order`";

/// The order of each collation. A key describes the collation independently of its name in a
/// database, as in `en_US.UTF-8 (libc, UTF8)`.
pub type Orders = BTreeMap<String, Order>;

/// The order of one collation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    /// A database that uses the collation. Members measure it there.
    pub database: String,
    /// The hash of the ranks of the probe strings.
    pub hash: String,
}

/// The order in which the cluster's indexes were built.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecordedOrder {
    /// The number of this record, starting at 1.
    pub version: u64,
    pub collations: Orders,
    /// The primary's timeline and LSN when the operator last recorded a new order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuilt_at: Option<(u32, Lsn)>,
}

impl fmt::Display for RecordedOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.collations.keys().map(String::as_str)).join(", ");
        let names = if names.is_empty() { "no collation" } else { &names };
        write!(f, "the sort order is recorded for {names}")
    }
}

/// What a member has measured on its running server. An absent collation is unknown.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct OrderReport {
    pub own: Orders,
    /// The hashes of the other site's primary. Only a standby leader reports them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub source: BTreeMap<String, String>,
    /// The recorded collations that no database uses. Only a leader reports them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unused: BTreeSet<String>,
    /// Whether a database or a collation could not be examined for a long time.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_incomplete: bool,
}

/// Describes a difference in these `collations` as a phrase that follows a member's name.
pub(crate) fn difference(collations: &str) -> String {
    format!("sorts text differently from the cluster's indexes: {collations}")
}

/// Returns the warning before the promotion of a member whose order differs in these `collations`.
pub fn promotion_warning(member: &str, collations: &str) -> String {
    format!(
        "{member} {}; after its promotion, queries miss rows and unique indexes admit duplicates \
         until you {REBUILD}",
        difference(collations)
    )
}

#[cfg(test)]
pub(crate) mod tests;
