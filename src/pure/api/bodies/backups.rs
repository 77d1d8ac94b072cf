//! The response to `GET /backups`.
use serde::{Deserialize, Serialize};

use crate::cluster::backups::summary::Period;
use crate::cluster::cutover::DrillReport;

/// Times are in seconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Backups {
    /// The time of the last listing that could be read, or `None` if there is none.
    pub listed_at: Option<i64>,
    /// The reason why the last attempt to list the backups failed, entirely or in part.
    pub problem: Option<String>,
    /// The number of backups in the leader's history.
    pub count: Option<usize>,
    pub last: Option<LastBackup>,
    /// The latest recoverable periods, oldest first.
    pub periods: Vec<Period>,
    /// The reports of the recent drills, oldest first.
    pub drills: Vec<DrillReport>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LastBackup {
    pub label: String,
    pub ended_at: i64,
}
