//! The response to `POST /cutover`, and the description of its operation in `GET /cluster`.
use serde::{Deserialize, Serialize};

use crate::cluster::cutover::purpose::Findings;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Plan {
    /// True if the requested operation is already in progress.
    pub resumes: bool,
    /// The version of the record on which the plan is based, or 0.
    pub version: u64,
    /// The member that prepares the new data.
    pub member: String,
    pub steps: Vec<String>,
    pub warnings: Vec<String>,
    /// The reasons why the plan cannot be carried out.
    pub obstacles: Vec<String>,
    /// The members of which one must have the new data before `finish` is accepted.
    pub awaited: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// `restore`, `restore drill` or `major upgrade`.
    pub operation: String,
    pub goal: String,
    pub state: String,
    pub id: u64,
    pub version: u64,
    pub member: String,
    pub step: String,
    /// What the operator can do now.
    pub next: Option<String>,
    pub problem: Option<String>,
    pub reserve: Option<String>,
    /// The members that do not follow the leader yet, except the reserve.
    pub refreshing: Vec<String>,
    /// The running members of which one must have the new data before `finish` is accepted.
    pub awaited: Vec<String>,
    /// The number of switches. Each undo counts as a switch.
    pub switches: u32,
    /// True until the leader has run `on_cutover`.
    pub is_following_up: bool,
    /// Where recovery stopped, in the words of the timeline history.
    pub reached: Option<String>,
    pub last_commit: Option<String>,
    /// The command that connects to the restored server while it is ready.
    pub psql: Option<String>,
    /// True if there are `findings`, even if the client may not read them.
    #[serde(skip_serializing_if = "super::is_default")]
    pub has_findings: bool,
    /// What the restore has found in the restored data, while that is ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub findings: Option<Findings>,
}

impl Progress {
    pub fn is_active(&self) -> bool {
        !matches!(self.state.as_str(), "finished" | "canceled")
    }
}
