//! Records the failures of replica creation methods for the operator.
use serde::{Deserialize, Serialize};

use super::choice::configured_name;
use super::{BASEBACKUP, ReplicaBuild};
use crate::api::format::strip_output::shorten;
use crate::chart::Name;
use crate::machine::Input;

/// The maximum number of failures that are retained and shown.
const FAILURES_MAX: usize = 10;
/// The maximum number of characters retained from a method's error message.
const PROBLEM_CHARS_MAX: usize = 600;

/// The number of failed rounds after which a node lets another member try to create the cluster.
pub(super) const ROUNDS_TO_CREATE: u32 = 5;

/// A failed attempt of one method.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The round, starting at 0.
    pub attempt: u32,
    pub method: String,
    /// The source that was copied from, or empty if there was none.
    pub source: String,
    /// The error message, truncated to 600 characters.
    pub problem: String,
}

impl Failure {
    /// Describes the failure. The source of a custom method is not named, because the method may
    /// read a backup repository instead.
    pub fn message(&self) -> String {
        match self.method == BASEBACKUP && !self.source.is_empty() {
            true => format!("{} from {}: {}", self.method, self.source, self.problem),
            false => format!("{}: {}", self.method, self.problem),
        }
    }
}

/// Describes each method that failed before the current one in this round, with its last error.
pub fn fallbacks(build: &ReplicaBuild) -> Vec<String> {
    let Some(used) = build.methods.get(build.method).map(configured_name) else {
        return Vec::new();
    };
    let describe = |method: &str| {
        let mut round = build.failures.iter().filter(|it| it.attempt == build.attempt);
        let problem = &round.rfind(|it| it.method == method)?.problem;
        Some(format!("{} fell back to {used}, because {method} failed: {problem}", build.node))
    };
    build.methods.iter().take(build.method).map(configured_name).filter_map(describe).collect()
}

impl ReplicaBuild {
    pub(super) fn record_failure(&mut self, input: &Input<Self>) {
        let problem = match input {
            Input::Failed { problem, .. } => shorten(&problem.to_string(), PROBLEM_CHARS_MAX),
            Input::Elapsed { delay, .. } => crate::machine::describe_timeout(delay.text()),
            Input::Event(_) if self.source_is_lost(input) => {
                "the source is unavailable, and another member has become the leader".into()
            }
            Input::Start | Input::Event(_) | Input::Done { .. } => return,
        };
        if self.trial.starts > 0 {
            // Keep only a copy's last failed start, so that repeats do not displace other failures.
            self.failures.pop();
        }
        self.failures.push(Failure {
            attempt: self.attempt,
            method: configured_name(self.method()).to_owned(),
            source: self.source().map(|source| source.member.clone()).unwrap_or_default(),
            problem,
        });
        let excess = self.failures.len().saturating_sub(FAILURES_MAX);
        self.failures.drain(..excess);
    }

    /// Returns true if another member should try to create the cluster. A node with a keep_data
    /// method never gives up, because the data that the method kept would be moved aside.
    pub(super) fn should_yield_creation(&self) -> bool {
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

    /// Otherwise a node whose login the remote server refuses would keep the right to create the
    /// standby cluster forever (P7).
    #[test]
    fn node_that_cannot_create_cluster_yields_to_another() {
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
        assert_eq!(after(true, 3, false), State::Waiting, "the build may still succeed");
        assert_eq!(after(false, 4, false), State::Waiting, "no other node can build this replica");
        assert_eq!(after(true, 4, true), State::Waiting, "the kept data stays in place");
    }

    /// A tool prints the cause of its failure last.
    #[test]
    fn fallback_quotes_end_of_error_from_same_round() {
        let method = |name: &str| Method { name: name.into(), keep_data: false, no_leader: false };
        let methods = vec![method("tool"), method(BASEBACKUP)];
        let permission = WipePermission::OwnLeftovers;
        let mut build = ReplicaBuild::new("n1", permission, methods, ReinitOptions::default());
        let problem = format!("tool ended with exit code 1: {} no backup", "x".repeat(900)).into();
        build.record_failure(&Input::Failed { visit: 1, problem });
        assert!(fallbacks(&build).is_empty());
        build.method = 1;
        let text = fallbacks(&build).concat();
        assert!(text.starts_with("n1 fell back to basebackup, because tool failed: "), "{text}");
        assert!(text.ends_with("no backup"), "{text}");
        build.attempt = 1;
        assert!(fallbacks(&build).is_empty());
    }
}
