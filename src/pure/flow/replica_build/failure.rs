//! A method that did not make a copy, as the operator sees it.
use serde::{Deserialize, Serialize};

use super::ReplicaBuild;
use crate::chart::Name;
use crate::machine::Input;

/// Failures that are remembered and shown.
const FAILURES_MAX: usize = 10;
/// Characters of a failed method's problem that are kept.
const PROBLEM_CHARS_MAX: usize = 600;

/// Rounds in which a node tries in vain to begin a cluster, before another one has its turn.
const ROUNDS_TO_CREATE: u32 = 5;

/// A method that did not work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The round, from 0.
    pub attempt: u32,
    /// Name of the method.
    pub method: String,
    /// The source that was copied from; empty without one.
    pub source: String,
    /// Its error, cut to 600 characters.
    pub problem: String,
}

impl Failure {
    pub fn sentence(&self) -> String {
        let from = if self.source.is_empty() { "" } else { " from " };
        format!("{}{from}{}: {}", self.method, self.source, self.problem)
    }
}

impl ReplicaBuild {
    pub(super) fn note_failure(&mut self, input: &Input<Self>) {
        let problem = match input {
            Input::Failed { problem, .. } => format!("{problem:.PROBLEM_CHARS_MAX$}"),
            Input::Elapsed { delay, .. } => format!("{} is over", delay.text()),
            Input::Event(_) if self.source_is_lost(input) => {
                "the source is unavailable, and another member has become the leader".into()
            }
            Input::Start | Input::Event(_) | Input::Done { .. } => return,
        };
        if self.trial.starts > 0 {
            // The same copy again: of its starts the last one is told, and the list has room for others.
            self.failures.pop();
        }
        self.failures.push(Failure {
            attempt: self.attempt,
            method: self.method().name.clone(),
            source: self.source().map(|source| source.member.clone()).unwrap_or_default(),
            problem,
        });
        let excess = self.failures.len().saturating_sub(FAILURES_MAX);
        self.failures.drain(..excess);
    }

    /// True where another member is to begin the cluster. What the operator's method has kept here would be moved
    /// away for it.
    pub(super) fn leaves_to_others(&self) -> bool {
        let keeps_data = self.methods.iter().any(|method| method.keep_data);
        self.creates && !keeps_data && self.attempt + 1 >= ROUNDS_TO_CREATE
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flow::replica_build::{Delay, State};
    use crate::machine::{Machine, Record};
    use crate::operation::{Method, ReinitOptions, WipePermission};

    /// The other site refused the login of one node, which had the right to begin the standby cluster, and kept it for
    /// ever. Promise P7.
    #[test]
    fn a_node_that_cannot_begin_a_cluster_leaves_that_to_another() {
        let after = |creates, attempt, keep_data| {
            let methods = vec![Method { name: "restore".into(), keep_data, no_leader: false }];
            let permission = WipePermission::OwnLeftovers;
            let build = ReplicaBuild::new("n1", permission, methods, ReinitOptions::default());
            let (_, step) = Machine::start(ReplicaBuild { creates, attempt, ..build });
            let record = Record { to: "backing_off".into(), ..step.record };
            let (mut machine, _) = Machine::resume(record);
            let visit = machine.visit();
            machine.handle(Input::Elapsed { visit, delay: Delay::RetryDelay });
            machine.state()
        };
        assert_eq!(after(true, 4, false), State::GivenUp);
        assert_eq!(after(true, 3, false), State::Waiting, "it may work yet");
        assert_eq!(after(false, 4, false), State::Waiting, "no other node makes its copy");
        assert_eq!(after(true, 4, true), State::Waiting, "its data stay where they are");
    }
}
