//! The faults that only scenario files contain and that the released [`Fault`] cannot hold.
use std::fmt;

use serde::Deserialize;
use surus_pure::cluster::Millis;

use super::flow_state::Step;
use super::target::Members;

/// The first paragraph of each variant's comment is its entry in `docs/reference/faults.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[rustfmt::skip]
pub enum AddedFault {
    /// The [step](../scenarios.md#steps-and-states) fails.
    FailStep { target: Members, step: Step, count: Option<u64>, ms: Option<Millis> },
    /// The step hangs.
    HangStep { target: Members, step: Step, count: Option<u64>, ms: Option<Millis> },
    /// The other site stops writing, and the operator promotes the standby cluster.
    PromoteCluster,
    /// The other site fails over and loses its last WAL records.
    RemoteFailover { lost_records: usize },
}

impl fmt::Display for AddedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AddedFault::FailStep { target, step, .. } => write!(f, "{} fails on {target}", step.0),
            AddedFault::HangStep { target, step, .. } => write!(f, "{} hangs on {target}", step.0),
            AddedFault::PromoteCluster => f.write_str("the operator promotes the standby cluster"),
            AddedFault::RemoteFailover { lost_records } => {
                write!(f, "the other site fails over and loses {lost_records} WAL records")
            }
        }
    }
}
