//! Defines the changes of the cutover record.
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Job, Restored};
use crate::api::format::strip_output::shorten;
use crate::cluster::state::CopyId;

/// The most characters of an error message that are replicated.
const PROBLEM_CHARS_MAX: usize = 2000;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Change {
    /// The record's version that the proposer saw, or 0 if there was no record, so that a repeated
    /// or late proposal is refused. See [`Step::Refreshed`] and [`Step::FollowedUp`] for exceptions.
    pub version: u64,
    /// The proposer's time in seconds since the Unix epoch, filled in by the host.
    pub at: u64,
    pub step: Step,
    /// Whether the rules of 0.6.0 apply: a switch is added to the history, and an outdated member
    /// may restore a backup. Without the flag, the change has the effect that it had in 0.5.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub extended: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Step {
    /// The operator starts an operation on this member.
    Start {
        job: Job,
        member: String,
    },
    /// The operator accepts the restored data.
    Accept,
    Cancel,
    Undo,
    Finish,
    /// The leader has archived the WAL up to the request.
    Archived,
    /// Commits no longer depend on the restoring member.
    Withdrawn,
    Restored(Restored),
    /// The data directory of the new major version is initialized.
    Staged {
        system_identifier: String,
    },
    /// The successor's server is stopped, and its data is complete.
    Released {
        copy: CopyId,
    },
    /// The lease `epoch` ends, and the successor becomes the cluster's data. The holder proposes
    /// this after stopping PostgreSQL. Without a lease, the successor does.
    Switch {
        epoch: Option<u64>,
        reserve: Option<String>,
    },
    /// The upgraded data directory is in place.
    Installed {
        copy: CopyId,
    },
    Failed {
        problem: String,
    },
    /// The member has discarded the new data.
    Returned,
    /// This member has current data. The version is the index of the switch, or the record's ID
    /// if the member has moved its data back.
    Refreshed {
        member: String,
    },
    /// The leader has done the work after a switch. The version is the index of the switch.
    FollowedUp {
        problem: Option<String>,
    },
}

impl Change {
    pub fn new(version: u64, step: Step) -> Change {
        let bounded = |text: String| shorten(&text, PROBLEM_CHARS_MAX);
        let step = match step {
            Step::Failed { problem } => Step::Failed { problem: bounded(problem) },
            Step::FollowedUp { problem } => Step::FollowedUp { problem: problem.map(bounded) },
            Step::Restored(mut restored) => {
                restored.last_lines.iter_mut().for_each(keep_last);
                Step::Restored(restored)
            }
            step => step,
        };
        Change { version, at: 0, step, extended: false }
    }
}

/// Removes the first lines of a command's output until it fits the limit for error messages.
fn keep_last(lines: &mut Vec<String>) {
    while lines.iter().map(|line| line.chars().count()).sum::<usize>() > PROBLEM_CHARS_MAX {
        lines.remove(0);
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.step {
            Step::Start { job: Job::Restore(_), member } => {
                write!(f, "restore on {member} requested")
            }
            Step::Start { job: Job::Upgrade(it), .. } => {
                write!(f, "upgrade to PostgreSQL {} requested", it.to)
            }
            Step::Accept => f.write_str("switch requested"),
            Step::Cancel => f.write_str("cancellation requested"),
            Step::Undo => f.write_str("undo requested"),
            Step::Finish => f.write_str("finished"),
            Step::Archived => f.write_str("the leader has archived its WAL"),
            Step::Withdrawn => f.write_str("the member has left service"),
            Step::Restored(_) => f.write_str("the backup is restored"),
            Step::Staged { .. } => f.write_str("the new data directory is initialized"),
            Step::Released { .. } => f.write_str("the successor is stopped"),
            Step::Switch { .. } => f.write_str("switched"),
            Step::Installed { .. } => f.write_str("the upgraded data is in place"),
            Step::Failed { .. } => f.write_str("failed"),
            Step::Returned => f.write_str("the new data is discarded"),
            Step::Refreshed { member } => write!(f, "{member} has current data"),
            Step::FollowedUp { .. } => f.write_str("the work after the switch is done"),
        }
    }
}
