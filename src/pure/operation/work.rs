//! Defines [`WorkUnit`], which lists everything that a driver runs for a flow.
//!
//! Match it without a wildcard, so that the compiler finds the code that a new operation needs.
use super::cutover_work::CutoverWork;
use super::{Operation, Source};
use crate::cluster::state::log_entry::LogEntry;
use crate::node::cutover_part::Assignment;
use crate::problem::Problem;

/// An action on the node's environment. It must be idempotent, because it is rerun after a crash.
#[derive(Clone, Debug, PartialEq)]
pub enum WorkUnit {
    Operation(Operation),
    /// Like [`Operation::Propose`], for any entry.
    Propose(LogEntry),
    /// A step of this node's part in a restore or major upgrade.
    Cutover(CutoverWork, Box<Assignment>),
    /// Writes checkpoints or a restartpoint while PostgreSQL serves clients, so that the following
    /// shutdown is short. Does nothing if they have run in the background, or if the stop is
    /// urgent. A failed checkpoint is not an error.
    WriteBuffers,
    /// Done when a stopped member can be compared with the source, which is at once unless the
    /// source is the leader. It has no effect and never fails.
    AwaitLeader(Source),
    /// Fails without an effect, because the flow lacks the knowledge that the activity needs.
    Fail(Problem),
}

impl WorkUnit {
    /// Returns the released operation, if this is one.
    pub fn operation(&self) -> Option<&Operation> {
        if let WorkUnit::Operation(operation) = self { Some(operation) } else { None }
    }
}
