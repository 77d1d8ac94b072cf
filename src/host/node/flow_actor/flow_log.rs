//! Logs what the flows do and why they fail, in the operator's terms.
//!
//! A failure is logged by the flow that handles it, because only that flow knows what happens next.
//! Flows may retry every few seconds for hours, so a repeated line is logged once a minute.
use std::time::Instant;

use tracing::Level;

use crate::log::{self, rate_limit::LogRateLimiter};
use crate::node::NodeContext;
use surus_pure::chart::Name;
use surus_pure::cluster::Millis;
use surus_pure::flow::bootstrap::{self, Bootstrap};
use surus_pure::flow::cluster_init::ClusterInit;
use surus_pure::flow::node::{self, Node};
use surus_pure::flow::rejoin::Rejoin;
use surus_pure::flow::replica_build::{self, BASEBACKUP, ReplicaBuild};
use surus_pure::machine::Flow;
use surus_pure::operation::{Operation, StartAs, StopMode};

/// A transition of a flow that has not failed as a whole.
pub(super) struct Transition<'a> {
    pub(super) flow: &'a str,
    pub(super) from: &'a str,
    pub(super) to: &'a str,
    /// The flow's most recent failure, which may have caused an earlier transition.
    pub(super) failure: &'a str,
    /// Whether `failure` caused this transition.
    pub(super) has_failed: bool,
    /// The delay that the target state has started, in ms.
    pub(super) delay_ms: Millis,
    /// Whether there is no leader that is ready, or this node must finish its recovery before it
    /// can be compared with the leader.
    pub(super) must_wait: bool,
}

/// The logging state that all flows of a node share.
#[derive(Default)]
pub(super) struct FlowLog {
    operations: LogRateLimiter,
    failures: LogRateLimiter,
    /// Whether an operator must act if the most recently started operation fails.
    needs_operator: bool,
}

impl FlowLog {
    /// Logs the start of an operation that changes the state or the data of PostgreSQL.
    pub(super) fn operation_started(&mut self, context: &NodeContext, operation: &Operation) {
        self.needs_operator = needs_operator(operation);
        let seen = context.seen.borrow();
        let Some(text) = announcement(operation, seen.server.postmaster_alive) else { return };
        let is_retry = !seen.shown.failure.is_empty();
        let is_due = self.operations.is_due(&text, Instant::now());
        log::emit!(if is_due || !is_retry { Level::INFO } else { Level::DEBUG }, "{text}");
    }

    /// Logs the failure that a transition handles, if any.
    pub(super) fn transition(&mut self, transition: &Transition<'_>) {
        if let Some((level, text)) = self.failure_line(transition) {
            log::emit!(level, "{text}");
        }
    }

    fn failure_line(&mut self, transition: &Transition<'_>) -> Option<(Level, String)> {
        let (level, text) = self.describe(transition)?;
        // The attempts of one failure differ in their timestamps and PIDs.
        let key = format!("{level} {}", transition.failure).replace(char::is_numeric, "");
        let is_due = self.failures.is_due(&key, Instant::now());
        Some((if is_due { level } else { Level::DEBUG }, text))
    }

    fn describe(&self, transition: &Transition<'_>) -> Option<(Level, String)> {
        use replica_build::State as Build;
        let Transition { flow, from, to, failure, has_failed, delay_ms, must_wait } = *transition;
        let retry = format!("retrying in {} s", delay_ms.div_ceil(1000));
        if flow == ReplicaBuild::ID {
            let failed = format!("could not build this replica: {failure}");
            return match (Build::from_text(from)?, Build::from_text(to)?) {
                (_, Build::WaitingToStart) => Some((Level::ERROR, format!("{failure}; {retry}"))),
                (_, Build::BackingOff) => Some((Level::ERROR, format!("{failed}; {retry}"))),
                (Build::Waiting | Build::Leaderless, _) => None,
                (_, Build::Checking) => {
                    Some((Level::WARN, format!("{failed}; trying the next source or method")))
                }
                // The build examines and stops the copy before it decides how to continue.
                (_, Build::Examining | Build::Stopping) => None,
                _ => has_failed.then_some((Level::WARN, failed)),
            };
        }
        if !has_failed {
            return None;
        }
        let plain = format!("failure while {}: {failure}", from.replace('_', " "));
        // The lack of a leader has its own line, and is normal during a switchover or a start.
        let follows = [node::State::Rejoining, node::State::Comparing].map(node::State::text);
        let needs_leader = flow == Rejoin::ID || flow == Node::ID && follows.contains(&from);
        let of_wait = if needs_leader && must_wait { Level::INFO } else { Level::WARN };
        let serious = |next: &str| match self.needs_operator {
            true => (Level::ERROR, format!("{failure}; {next}")),
            false => (of_wait, format!("{plain}; {next}")),
        };
        let is = |id: &str, state: &str| flow == id && to == state;
        Some(if is(Bootstrap::ID, bootstrap::State::Clearing.text()) {
            (Level::WARN, format!("a bootstrap method failed: {failure}; trying the next method"))
        } else if flow == ClusterInit::ID
            || flow == Node::ID && from == node::State::Initialising.text()
        {
            (Level::ERROR, format!("could not bootstrap the cluster: {failure}"))
        } else if is(Node::ID, node::State::WaitingToRetry.text()) {
            serious(&retry)
        } else if is(Node::ID, node::State::ReleasingLease.text()) {
            serious("releasing the lease")
        } else {
            (of_wait, plain)
        })
    }
}

/// Returns true if the operation depends only on this host, so that no change in the cluster can
/// fix its failure.
fn needs_operator(operation: &Operation) -> bool {
    use Operation::*;
    matches!(
        operation,
        InspectNode
            | ClearDataDirectory { .. }
            | ReuseDataDirectory { .. }
            | MoveDataDirectoryAside { .. }
            | StartPostgres { .. }
            | StopPostgres { .. }
            | Promote { .. }
            | ArmGuard { .. }
    )
}

fn announcement(operation: &Operation, postgres_runs: bool) -> Option<String> {
    use Operation::*;
    Some(match operation {
        CreateCluster { method } => format!("creating the cluster with {method}"),
        RunPostBootstrap => "running post_bootstrap".into(),
        RunPrePromote => "running pre_promote".into(),
        Promote { .. } => "promoting PostgreSQL".into(),
        StartPostgres { .. } if postgres_runs => return None,
        StartPostgres { start_as } => match start_as {
            StartAs::Primary { .. } => "starting PostgreSQL as the primary".into(),
            StartAs::Restored { .. } => "starting PostgreSQL to recover the restored data".into(),
            StartAs::Standby { source: None } => "starting PostgreSQL as a standby".into(),
            StartAs::Standby { source: Some(source) } => {
                format!("starting PostgreSQL as a standby of {}", source.member)
            }
        },
        StopPostgres { .. } if !postgres_runs => return None,
        StopPostgres { mode: StopMode::Fast } => "stopping PostgreSQL (fast shutdown)".into(),
        StopPostgres { .. } => "stopping PostgreSQL (immediate shutdown)".into(),
        CopyCluster { method, source: Some(source), .. } if method == BASEBACKUP => {
            format!("building this replica from a base backup of {}", source.member)
        }
        // A custom method receives a source, but usually restores from a backup.
        CopyCluster { method, .. } => format!("building this replica with {method}"),
        Rewind { source } => format!("rewinding the data directory to follow {}", source.member),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use surus_pure::operation::Source;

    fn failed<'a>(flow: &'a str, [from, to]: [&'a str; 2], failure: &'a str) -> Transition<'a> {
        Transition { flow, from, to, failure, has_failed: true, delay_ms: 2000, must_wait: false }
    }

    #[test]
    fn repeated_start_failure_is_an_error_once() {
        let mut log = FlowLog { needs_operator: true, ..FlowLog::default() };
        let mut line = |failure| {
            let transition = failed(Node::ID, ["rejoining", "waiting_to_retry"], failure);
            log.failure_line(&transition).expect("the failure is logged")
        };
        assert_eq!(line("[71] no file"), (Level::ERROR, "[71] no file; retrying in 2 s".into()));
        assert_eq!(line("[85] no file").0, Level::DEBUG);
        assert_eq!(line("[99] no memory").0, Level::ERROR, "the cause has changed");
    }

    #[test]
    fn failure_that_depends_on_another_member_is_a_warning() {
        let transition = failed(Node::ID, ["rejoining", "waiting_to_retry"], "n2 is down");
        let expected = "failure while rejoining: n2 is down; retrying in 2 s";
        assert_eq!(FlowLog::default().describe(&transition), Some((Level::WARN, expected.into())));
        let explained = Transition { must_wait: true, ..transition };
        assert_eq!(FlowLog::default().describe(&explained), Some((Level::INFO, expected.into())));
    }

    #[test]
    fn bootstrap_failure_cause_is_logged() {
        let transition = failed(ClusterInit::ID, ["bootstrapping", "quarantining"], "no space");
        let expected = (Level::ERROR, "could not bootstrap the cluster: no space".into());
        assert_eq!(FlowLog::default().describe(&transition), Some(expected));
        let cleanup = Transition { has_failed: false, ..transition };
        assert_eq!(FlowLog::default().describe(&cleanup), None);
    }

    #[test]
    fn replica_build_failure_is_an_error_when_no_method_remains() {
        let level = |states| {
            let line = FlowLog::default().describe(&failed(ReplicaBuild::ID, states, "no space"));
            line.map(|(level, _)| level)
        };
        assert_eq!(level(["copying", "checking"]), Some(Level::WARN));
        assert_eq!(level(["copying", "backing_off"]), Some(Level::ERROR));
    }

    #[test]
    fn start_failure_of_new_replica_is_logged() {
        let started = failed(ReplicaBuild::ID, ["starting", "examining"], "its port is in use");
        assert_eq!(FlowLog::default().describe(&started), None);
        let examined =
            Transition { from: "examining", to: "waiting_to_start", has_failed: false, ..started };
        let expected = (Level::ERROR, "its port is in use; retrying in 2 s".into());
        assert_eq!(FlowLog::default().describe(&examined), Some(expected));
    }

    #[test]
    fn custom_method_is_announced_without_a_source() {
        let text = |method: &str| {
            let source = Some(Source { member: "n2".into(), ..Source::default() });
            let copy = Operation::CopyCluster { method: method.into(), source, keep_data: false };
            announcement(&copy, false).expect("a copy is announced")
        };
        assert_eq!(text("pgbackrest"), "building this replica with pgbackrest");
        assert!(text(BASEBACKUP).ends_with("of n2"));
    }
}
