//! The single registry of flows. Looks up a flow by its ID and starts each flow from its input.
pub mod correction;

use std::io;

use serde_json::Value;

use super::bootstrap::{Bootstrap, Limits};
use super::cluster_init::ClusterInit;
use super::demote::Demote;
use super::node::{Node, State};
use super::planned_stop::PlannedStop;
use super::promote::Promote;
use super::rejoin::Rejoin;
use super::replica_build::ReplicaBuild;
use super::restart::Restart;
use super::rollout::Rollout;
use super::standby::Standby;
use super::standby_leader::StandbyLeader;
use super::switchover::Switchover;
use crate::chart::{Name, Names};
use crate::cluster::Millis;
use crate::cluster::pooler::Drain;
use crate::config;
use crate::config::dynamic::default_ttl::with_default_ttl;
use crate::flow::cutover::Cutover;
use crate::machine::any::{self, AnyEffect, AnyJournal, AnyMachine};
use crate::machine::{Flow, FollowsSituation};
use crate::operation::{FlowInput, StartAs, StopMode};

/// Time without progress after which the restart of a replica has failed.
pub(crate) const REPLICA_START_MS: Millis = 600_000;

/// An operation that is generic over the flow type.
pub trait Visitor {
    type Output;
    /// Runs the operation for the flow type `F`.
    fn visit<F: FollowsSituation>(self) -> Self::Output;
}

macro_rules! flows {
    ($($flow:ident),+ $(,)?) => {
        pub const IDS: &[&str] = &[$($flow::ID),+];

        /// Visits the flow with this ID. Returns `None` if there is no such flow.
        pub fn visit<V: Visitor>(id: &str, visitor: V) -> Option<V::Output> {
            match id {
                $($flow::ID => Some(visitor.visit::<$flow>()),)+
                _ => None,
            }
        }
    };
}

flows!(
    Node,
    ClusterInit,
    Bootstrap,
    ReplicaBuild,
    Rejoin,
    Promote,
    Demote,
    Switchover,
    Restart,
    StandbyLeader,
    Rollout,
    Cutover,
    Standby,
    PlannedStop,
);

/// The ID of the node flow, which is the parent of all other flows.
pub const NODE: &str = Node::ID;

/// Returns true if the flow has no operations and runs next to the stack of flows.
pub fn runs_beside_stack(flow: &str) -> bool {
    [Standby::ID, PlannedStop::ID].contains(&flow)
}

/// Returns the description of `name` in the flow's chart, or `None` if the chart has no such name.
pub fn description(flow: &str, name: &str) -> Option<&'static str> {
    struct Description<'a>(&'a str);
    impl Visitor for Description<'_> {
        type Output = Option<&'static str>;
        fn visit<F: FollowsSituation>(self) -> Option<&'static str> {
            F::Names::CHART.sentence(self.0)
        }
    }
    visit(flow, Description(name)).flatten()
}

/// Returns the event, delay or activity named in a record's cause, with its description. A cause
/// has the form `event`, `after x_delay`, `done activity` or `failed activity: …`.
pub fn cause_description<'a>(flow: &str, cause: &'a str) -> Option<(&'a str, &'static str)> {
    let named = cause.split(':').next().unwrap_or_default();
    named.split(' ').find_map(|name| Some((name, description(flow, name)?)))
}

/// The settings and state of this node that a flow needs in addition to its input.
#[derive(Clone, Debug, Default)]
pub struct Local {
    pub node: String,
    /// Whether a postmaster is running on this data directory.
    pub postgres_runs: bool,
    pub creation: Creation,
    /// The effective `primary_start_timeout`, in ms.
    pub primary_start_timeout_ms: Millis,
    /// The timeout in ms of a restart requested by an operator, or `None` for the default.
    pub restart_timeout_ms: Option<Millis>,
    /// The longest standstill of a fast shutdown of PostgreSQL on this node, in ms.
    pub fast_stop_ms: Millis,
    /// How to drain the poolers before a planned stop, or `None` if there is nothing to drain.
    pub drain: Option<Drain>,
}

/// The cluster creation settings from the configuration file.
#[derive(Clone, Debug, Default)]
pub struct Creation {
    /// `bootstrap.dcs` or the configuration of adopted data, or null if there is neither.
    pub dcs: Value,
    /// The names of the bootstrap methods, in order.
    pub methods: Vec<String>,
    pub has_script: bool,
    /// The configured timeouts of the bootstrap steps.
    pub limits: Limits,
}

impl Creation {
    pub fn of(section: &config::Bootstrap) -> Creation {
        let ms = |seconds: Option<u64>| seconds.map(|s| s.saturating_mul(1000));
        Creation {
            dcs: section.dcs.clone(),
            methods: section.methods.iter().map(|method| method.name().to_string()).collect(),
            has_script: section.post_bootstrap.is_some(),
            limits: Limits {
                method_ms: ms(section.method_timeout_s),
                recovery_ms: ms(section.recovery_timeout_s),
                script_ms: ms(section.post_bootstrap_timeout_s),
            },
        }
    }

    /// Returns the cluster's initial dynamic configuration.
    pub fn config(&self) -> Value {
        let mut config = with_default_ttl(&self.dcs);
        // `pause` has no effect and is refused in a request. Storing it would suggest an effect.
        config.as_object_mut().map(|keys| keys.shift_remove("pause"));
        config
    }
}

/// Returns the ID of the flow that this input starts.
pub fn id_of(input: &FlowInput) -> &'static str {
    match input {
        FlowInput::ClusterInit { .. } => ClusterInit::ID,
        FlowInput::Bootstrap { .. } => Bootstrap::ID,
        FlowInput::ReplicaBuild { .. } => ReplicaBuild::ID,
        FlowInput::Rejoin { .. } => Rejoin::ID,
        FlowInput::Promote { .. } => Promote::ID,
        FlowInput::Demote { .. } | FlowInput::Yield { .. } | FlowInput::StepDown { .. } => {
            Demote::ID
        }
        FlowInput::Switchover { .. } => Switchover::ID,
        FlowInput::Restart { .. } => Restart::ID,
        FlowInput::StandbyLeader { .. } => StandbyLeader::ID,
    }
}

/// A state machine with its initial effects.
pub type StartedMachine = (Box<dyn AnyMachine>, Vec<AnyEffect>);

/// Starts the node flow from its initial state.
///
/// # Errors
/// Returns an error if the journal cannot be written.
pub fn start_node(journal: &mut dyn AnyJournal) -> io::Result<StartedMachine> {
    any::start(Node::default(), journal)
}

/// Starts the rollout flow from its initial state.
pub(crate) fn start_rollout(journal: &mut dyn AnyJournal) -> io::Result<StartedMachine> {
    any::start(Rollout::default(), journal)
}

/// Starts the flow for `input` and writes its first journal record.
///
/// # Errors
/// Returns an error if the journal cannot be written.
pub fn start(
    input: FlowInput,
    local: Local,
    journal: &mut dyn AnyJournal,
) -> io::Result<StartedMachine> {
    match input {
        FlowInput::ClusterInit { epoch, has_data, runs, remote, earlier_attempts } => {
            let (config, node) = (local.creation.config(), local.node);
            let (system_identifier, problem) = (String::new(), String::new());
            let flow = ClusterInit {
                epoch,
                node,
                has_data,
                runs,
                remote,
                earlier_attempts,
                config,
                system_identifier,
                problem,
            };
            any::start(flow, journal)
        }
        FlowInput::Bootstrap { epoch } => {
            let Creation { methods, has_script, limits, .. } = local.creation;
            let flow = Bootstrap { epoch, has_script, methods, limits, ..Bootstrap::default() };
            any::start(flow, journal)
        }
        FlowInput::ReplicaBuild { permission, methods, reinit, creates, earlier_attempts } => {
            let build = ReplicaBuild::new(&local.node, permission, methods, reinit);
            any::start(ReplicaBuild { creates, earlier_attempts, ..build }, journal)
        }
        FlowInput::Rejoin { source, rules } => any::start(Rejoin::new(source, rules), journal),
        FlowInput::Promote { epoch, pre_promote, start_needed, set_aside } => {
            let start_needed = start_needed || !local.postgres_runs;
            let (node, timeline, way) = (local.node, 0, Vec::new());
            let flow = Promote { epoch, node, pre_promote, start_needed, set_aside, timeline, way };
            any::start(flow, journal)
        }
        FlowInput::Demote { mode, release } => {
            let is_planned = mode == StopMode::Fast && release.is_some();
            let drain = local.drain.filter(|_| is_planned).map(Drain::optional);
            any::start(Demote { drain, ..Demote::new(mode, release, local.fast_stop_ms) }, journal)
        }
        FlowInput::Yield { release } => {
            let stop = Demote::new(StopMode::Fast, Some(release), local.fast_stop_ms);
            any::start(Demote { is_urgent: true, ..stop }, journal)
        }
        FlowInput::StepDown { epoch } => {
            let stop = Demote::new(StopMode::Fast, None, local.fast_stop_ms);
            any::start(Demote { hands_over: Some(epoch), ..stop }, journal)
        }
        FlowInput::Switchover { epoch, candidate } => {
            let (stop_ms, drain) = (local.fast_stop_ms, local.drain);
            any::start(Switchover { stop_ms, drain, ..Switchover::new(epoch, candidate) }, journal)
        }
        FlowInput::Restart { start_as, crashed, waited_ms } => {
            any::start(restart(start_as, crashed, waited_ms, &local), journal)
        }
        FlowInput::StandbyLeader { epoch, remote } => {
            any::start(StandbyLeader::new(epoch, remote), journal)
        }
    }
}

fn restart(start_as: StartAs, crashed: bool, waited_ms: Millis, local: &Local) -> Restart {
    let is_primary = matches!(start_as, StartAs::Primary { .. });
    let left_ms = local.primary_start_timeout_ms.saturating_sub(waited_ms);
    let default_ms = if is_primary { left_ms } else { REPLICA_START_MS };
    let requested = local.restart_timeout_ms.filter(|_| !crashed);
    let flow = Restart::new(start_as, crashed, requested.unwrap_or(default_ms));
    Restart { stop_ms: local.fast_stop_ms, drain: local.drain.map(Drain::optional), ..flow }
}

/// Resumes a flow from its last journal record, or returns `None` if no current chart knows it.
pub fn resume(flow: &str, record: Value) -> Option<StartedMachine> {
    struct Resume(Value);
    impl Visitor for Resume {
        type Output = Option<StartedMachine>;
        fn visit<F: FollowsSituation>(self) -> Option<StartedMachine> {
            any::resume::<F>(self.0)
        }
    }
    visit(flow, Resume(record)).flatten()
}

/// Returns true if the node flow is stopping or has stopped because the daemon was asked to stop.
pub fn is_stopping(node: &dyn AnyMachine) -> bool {
    use State::{FailingOverAtStop, GivingUpVote, ShuttingDown, Stopped};
    let state = State::from_text(node.state());
    matches!(state, Some(ShuttingDown | FailingOverAtStop | GivingUpVote | Stopped))
}

#[cfg(test)]
mod tests;
