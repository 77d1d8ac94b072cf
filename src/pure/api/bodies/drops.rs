//! The response to `POST /list-drops`.
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Drops {
    /// The start of the period that was searched.
    pub since: String,
    /// Its end, or `None` for the present.
    pub until: Option<String>,
    pub commits: Vec<ListedCommit>,
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListedCommit {
    pub time: String,
    pub xid: u32,
    pub lsn: String,
    pub database: Object,
    pub dropped: Vec<Object>,
    pub truncated: Vec<Object>,
}

/// A database or a relation. It has no name if it no longer exists.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Object {
    pub oid: u32,
    pub name: Option<String>,
}
