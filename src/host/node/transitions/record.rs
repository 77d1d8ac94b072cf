//! Records a flow's transition in the node's published state and notices.
//!
//! The record is complete before any callback or response, so that those see all of it.
use jiff::Timestamp;

use crate::node::state::context::NodeContext;
use crate::node::state::local::LocalState;
use crate::node::state::notices::Notices;
use crate::os::clock;
use surus_pure::chart::Name;
use surus_pure::cluster::failover::schedule::is_stale;
use surus_pure::config::{Config, CreateMethod};
use surus_pure::flow::cluster_init::{self, ClusterInit};
use surus_pure::flow::cutover::{self, Cutover};
use surus_pure::flow::node::{Node, State};
use surus_pure::flow::planned_stop::{ClientDecision, Outcome};
use surus_pure::flow::rejoin::{self, Rejoin};
use surus_pure::flow::replica_build::{self, ReplicaBuild};
use surus_pure::flow::standby_leader::{self, StandbyLeader};
use surus_pure::flow::switchover::{self, Switchover};
use surus_pure::machine::Flow;
use surus_pure::node::requests::preparation::StopPreparation;
use surus_pure::node::status;
use surus_pure::postgres::state::PgState;

/// The published failure of a node that released its lease without an error.
pub(super) const RELEASED: &str = "released the lease because this node has no usable data";
const CHECKPOINT_STALLED: &str = "the checkpoint stopped making progress";

/// Records a transition of `flow`. `cause` is the error that caused it, or empty if there was none.
pub(super) fn record(context: &NodeContext, flow: &str, from: &str, to: &str, cause: &str) {
    let seen = &mut *context.seen.borrow_mut();
    if !cause.is_empty() && [Node::ID, Cutover::ID].contains(&flow) {
        seen.server.failures.is_superseded = false;
    }
    match flow {
        Node::ID => {
            let Some(to) = State::from_text(to) else { return };
            record_node(seen, State::from_text(from), to, cause);
            if to == State::RejectingSwitchover {
                report_dropped_switchover(context, &seen.preparation, &mut seen.remarks);
            }
            context.wake.poll.notify_one();
        }
        Cutover::ID => {
            match cutover::State::from_text(to) {
                Some(cutover::State::WaitingToRetry) => cause.clone_into(&mut seen.shown.failure),
                Some(cutover::State::Recording | cutover::State::Ready) => {
                    seen.shown.failure.clear();
                }
                _ => {}
            }
            context.wake.poll.notify_one();
        }
        Switchover::ID => report_abandoned_switchover(context, &mut seen.remarks, from, to, cause),
        StandbyLeader::ID
            if Name::from_text(to) == Some(standby_leader::State::RejectingSwitchover) =>
        {
            report_dropped_switchover(context, &seen.preparation, &mut seen.remarks);
        }
        ClusterInit::ID if Name::from_text(to) == Some(cluster_init::State::Adopting) => {
            seen.creation.adopts = true;
        }
        ClusterInit::ID if Name::from_text(to) == Some(cluster_init::State::Failed) => {
            seen.shown.rest = failed_bootstrap_state(&context.config());
            context.wake.poll.notify_one();
        }
        Rejoin::ID if to == rejoin::State::MovingAside.text() && !cause.is_empty() => {
            let name = &context.config().name;
            let event = format!("{name} needs a new copy, because the rewind failed: {cause}");
            seen.fallbacks.push(event);
        }
        ReplicaBuild::ID => seen.fallbacks.extend(failed_methods(context, to)),
        _ => {}
    }
}

fn record_node(seen: &mut LocalState, from: Option<State>, to: State, cause: &str) {
    seen.node_state = Some(to);
    if from != Some(to) {
        seen.pooler.node_moved(to == State::SwitchingOver);
        // The client of this request must not be given the outcome of an earlier one.
        if matches!(to, State::Restarting | State::SwitchingOver | State::RejectingSwitchover) {
            seen.remarks.unclean_stop = None;
            seen.remarks.abandoned_switchover = None;
        }
    }
    if to != State::Initialising {
        seen.creation.recovery = None;
    }
    let failure = &mut seen.shown.failure;
    if status::phase(to).serves() {
        failure.clear();
        seen.remarks.set_blocked_upstream(None);
    }
    match to {
        // This also clears any earlier failure, which is obsolete.
        State::ReleasingLease | State::FailingOver => cause.clone_into(failure),
        State::WaitingToRetry if !cause.is_empty() => cause.clone_into(failure),
        // Without a new error, the flow has released the lease, and the reason for that remains.
        State::WaitingToRetry if failure.is_empty() => failure.push_str(RELEASED),
        _ => {}
    }
}

fn failed_bootstrap_state(config: &Config) -> PgState {
    match config.bootstrap.as_ref().and_then(|section| section.methods.last()) {
        Some(CreateMethod::Custom(_)) => PgState::CustomBootstrapFailed,
        Some(CreateMethod::Initdb) | None => PgState::InitdbFailed,
    }
}

/// Returns an event for each failed method if the build has finished with the state `to`.
fn failed_methods(context: &NodeContext, to: &str) -> Vec<String> {
    use replica_build::State::{Copied, Restored, Streaming};
    let is_built =
        matches!(replica_build::State::from_text(to), Some(Copied | Restored | Streaming));
    match context.flows.borrow().running_build() {
        Some((_, build)) if is_built => replica_build::fallbacks(build),
        _ => Vec::new(),
    }
}

/// Publishes why the `switchover` flow has given up, if this transition does that.
fn report_abandoned_switchover(
    context: &NodeContext,
    notices: &mut Notices,
    from: &str,
    to: &str,
    cause: &str,
) {
    use switchover::State::*;
    let [Some(from), Some(to)] = [from, to].map(switchover::State::from_text) else { return };
    let obstacle = std::mem::take(&mut notices.switchover_obstacle);
    let reason = match (from, to) {
        (Checkpointing, Clearing) => CHECKPOINT_STALLED,
        (AwaitingCandidate, Clearing) => &obstacle,
        (Stopping | StoppingAtOnce, Clearing) => "PostgreSQL did not shut down cleanly",
        (AwaitingAny, Clearing) => "no replica received all WAL",
        (Holding, Clearing) | (StoppingAtOnce | Disarming, Abandoned) => cause,
        _ => return,
    };
    let view = context.view();
    let scheduled = view.cluster.failover.as_ref().and_then(|it| it.scheduled_at.as_ref());
    if from == AwaitingCandidate {
        tracing::warn!("switchover cancelled, the primary was not stopped: {reason}");
    }
    match scheduled {
        Some(at) if from == AwaitingCandidate => {
            let why = format!("found no ready candidate ({reason})");
            notices.record_dropped("switchover", at, &why, clock::now());
        }
        _ => notices.abandoned_switchover = Some((reason.to_owned(), clock::now())),
    }
    context.wake.poll.notify_one();
}

/// Publishes a notice for operators that a scheduled or stalled switchover was dropped.
fn report_dropped_switchover(
    context: &NodeContext,
    preparation: &StopPreparation,
    notices: &mut Notices,
) {
    if preparation.clients.decision() == Some(ClientDecision::Cancel) {
        notices.abandoned_switchover = Some((preparation.clients.reason(), clock::now()));
        return;
    }
    if preparation.outcome() == Some(Outcome::Stalled) {
        tracing::warn!("switchover cancelled, the primary was not stopped: {CHECKPOINT_STALLED}");
        notices.abandoned_switchover = Some((CHECKPOINT_STALLED.to_owned(), clock::now()));
        return;
    }
    let view = context.view();
    let Some(request) = &view.cluster.failover else { return };
    let Some(at) = &request.scheduled_at else { return };
    let is_overdue = |at| is_stale(at, Timestamp::now(), context.dynamic().loop_wait_ms);
    let why = match at.parse() {
        Ok(at) if is_overdue(at) => "is long overdue",
        _ if view.cluster.is_paused() => "became due while the cluster was paused",
        _ if request.leader.as_ref().is_some_and(|leader| *leader != view.own_name) => {
            "was requested for a different leader"
        }
        _ => "found no member that can take over",
    };
    notices.record_dropped("switchover", at, why, clock::now());
}
