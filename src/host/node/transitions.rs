//! Handles the side effects of flow transitions: callbacks, responses to operators, and warnings.
use std::time::Instant;

use jiff::Timestamp;
use tracing::Level;

use crate::log;
use crate::node::hooks::callbacks;
use crate::node::state::context::NodeContext;
use crate::os::clock;
use surus_pure::chart::Name;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::failover::schedule::is_stale;
use surus_pure::cluster::stop::describe_unclean;
use surus_pure::config::{CreateMethod, Dynamic};
use surus_pure::flow::cluster_init::{self, ClusterInit};
use surus_pure::flow::cutover::{self, Cutover};
use surus_pure::flow::node::{Node, State};
use surus_pure::flow::rejoin::{self, Rejoin};
use surus_pure::flow::replica_build::{self, ReplicaBuild};
use surus_pure::flow::rollout::{self, Rollout};
use surus_pure::flow::standby_leader::{self, StandbyLeader};
use surus_pure::flow::switchover::{self, Switchover};
use surus_pure::machine::Flow;
use surus_pure::node::requests;
use surus_pure::node::requests::preparation::Outcome;
use surus_pure::node::requests::preparation::clients::Verdict;
use surus_pure::node::status::{self, why_blocked};
use surus_pure::postgres::state::PgState;

/// The published failure of a node that released its lease without an error.
const RELEASED: &str = "released the lease because this node has no usable data";
const CHECKPOINT_STALLED: &str = "the checkpoint stopped making progress";

/// Handles the side effects of a transition of `flow`, which is already in the journal. `cause` is
/// the error that caused the transition, or empty if there was none.
pub fn on_transition(context: &NodeContext, flow: &str, from: &str, to: &str, cause: &str) {
    if !cause.is_empty() && [Node::ID, Cutover::ID].contains(&flow) {
        context.seen.borrow_mut().server.failures.is_superseded = false;
    }
    record_fallbacks(context, flow, to, cause);
    if flow == Node::ID {
        return on_node_transition(context, from, to, cause);
    }
    if flow == Cutover::ID {
        return on_cutover_transition(context, to, cause);
    }
    if flow == Switchover::ID {
        return on_switchover_transition(context, from, to, cause);
    }
    if flow == Rollout::ID && rollout::State::from_text(to) == Some(rollout::State::Halted) {
        return log_rollout_halt(context);
    }
    let follows = standby_leader::State::from_text(to).filter(|_| flow == StandbyLeader::ID);
    if follows == Some(standby_leader::State::RejectingSwitchover) {
        report_dropped_switchover(context);
    }
    let creation = cluster_init::State::from_text(to).filter(|_| flow == ClusterInit::ID);
    if creation == Some(cluster_init::State::Adopting) {
        context.seen.borrow_mut().creation.adopts = true;
        warn_if_primary_becomes_standby(context);
    }
    if creation == Some(cluster_init::State::Initialised) {
        callbacks::created(context);
    }
    if creation == Some(cluster_init::State::Failed) {
        let config = context.config();
        let last = config.bootstrap.as_ref().and_then(|b| b.methods.last());
        let failed = match last {
            Some(CreateMethod::Custom(_)) => PgState::CustomBootstrapFailed,
            Some(CreateMethod::Initdb) | None => PgState::InitdbFailed,
        };
        context.seen.borrow_mut().shown.rest = failed;
        context.wake.poll.notify_one();
    }
}

/// Queues an event for a rewind that is given up, and for each failed method of a finished build.
fn record_fallbacks(context: &NodeContext, flow: &str, to: &str, cause: &str) {
    use replica_build::State::{Copied, Restored, Streaming};
    let is_built =
        matches!(replica_build::State::from_text(to), Some(Copied | Restored | Streaming));
    let needs_copy = flow == Rejoin::ID && to == rejoin::State::MovingAside.text();
    if needs_copy && !cause.is_empty() {
        let name = &context.config().name;
        let what = format!("{name} needs a new copy, because the rewind failed: {cause}");
        context.seen.borrow_mut().fallbacks.push(what);
    } else if flow == ReplicaBuild::ID
        && is_built
        && let Some((_, build)) = context.flows.borrow().running_build()
    {
        context.seen.borrow_mut().fallbacks.extend(replica_build::fallbacks(build));
    }
}

fn on_node_transition(context: &NodeContext, from: &str, to: &str, cause: &str) {
    let Some(to) = State::from_text(to) else { return };
    let from = State::from_text(from);
    context.seen.borrow_mut().node_state = Some(to);
    if from != Some(to) {
        context.seen.borrow_mut().pooler.node_moved(to == State::SwitchingOver);
        // The client of this request must not be given the outcome of an earlier one.
        if matches!(to, State::Restarting | State::SwitchingOver | State::RejectingSwitchover) {
            let notices = &mut context.seen.borrow_mut().remarks;
            (notices.unclean_stop, notices.abandoned_switchover) = (None, None);
        }
    }
    if to != State::Initialising {
        context.seen.borrow_mut().creation.recovery = None;
    }
    if let Some(from) = from {
        requests::clear_after_transition(&mut context.asked.requests.borrow_mut(), from, to);
        log_role_change(context, from, to);
        let why =
            if cause.is_empty() { "interrupted by a change of this node's role" } else { cause };
        if let Some(outcome) = requests::restart_outcome(from, to, why)
            && let Some(reply) = context.asked.restart_reply.borrow_mut().take()
        {
            let unclean = context.seen.borrow().remarks.unclean_stop.clone();
            let flaw =
                unclean.map(|(why, _)| format!("restarted, but {}", describe_unclean(&why)).into());
            reply.send(outcome.and_then(|()| flaw.map_or(Ok(()), Err))).ok();
        }
    }
    if to == State::RejectingSwitchover {
        report_dropped_switchover(context);
    }
    if status::phase(to).serves() {
        context.seen.borrow_mut().shown.failure.clear();
        context.seen.borrow_mut().remarks.set_blocked_upstream(None);
        context.wake.housekeeping.set(true);
    }
    if to == State::StandbyLeading {
        callbacks::became_standby_leader(context);
    }
    if to == State::ReleasingLease {
        // This also clears any earlier failure, which is obsolete.
        context.seen.borrow_mut().shown.failure = cause.to_owned();
    }
    if to == State::WaitingToRetry {
        record_failure(context, cause);
    }
    if to == State::Blocked {
        log_why_blocked(context);
    }
    context.wake.poll.notify_one();
}

fn on_cutover_transition(context: &NodeContext, to: &str, cause: &str) {
    let mut seen = context.seen.borrow_mut();
    match cutover::State::from_text(to) {
        Some(cutover::State::WaitingToRetry) => cause.clone_into(&mut seen.shown.failure),
        Some(cutover::State::Recording | cutover::State::Ready) => seen.shown.failure.clear(),
        _ => {}
    }
    context.wake.poll.notify_one();
}

fn log_rollout_halt(context: &NodeContext) {
    let view = context.view();
    if let Some(reason) = view.cluster.rollout.as_ref().and_then(|restart| restart.halt_reason()) {
        tracing::error!("the rolling restart has halted: {reason}; see `surus ctl doctor`");
    }
}

fn log_role_change(context: &NodeContext, from: State, to: State) {
    if from == to {
        return;
    }
    match (from, to) {
        // A switchover has already stopped PostgreSQL and released the lease.
        (State::SwitchingOver, State::Demoting) => {}
        (_, State::Demoting) if !context.seen.borrow().server.data_is_gone => {
            tracing::warn!("demoting this node because it does not hold a valid lease");
        }
        (State::Promoting, State::Leading) => tracing::info!("promoted this node to primary"),
        (_, State::SwitchingOver) => tracing::info!("starting the switchover"),
        (_, State::SteppingDown) => tracing::info!("demoting this cluster to a standby cluster"),
        (_, State::Rebuilding) => tracing::info!("reinitializing this replica"),
        _ => {}
    }
}

/// Logs why the node leaves its data directory alone, once while that reason persists.
fn log_why_blocked(context: &NodeContext) {
    let (view, data) = (context.view(), context.observed_data());
    let cluster = view.cluster.system_identifier();
    // A standby only waits for its primary's node to create the cluster.
    let waits =
        cluster.is_none() && matches!(data, DataDirectory::Present { was_primary: false, .. });
    let (text, mut seen) = (why_blocked(&data, cluster), context.seen.borrow_mut());
    if seen.warnings.is_new(&text, Instant::now()) {
        log::emit!(if waits { Level::WARN } else { Level::ERROR }, "{text}");
    }
    seen.warned = text;
}

/// Warns about a `standby_cluster` section that may be obsolete. It remains in `bootstrap.dcs`
/// after a promotion of the cluster, and applies again after a major upgrade.
fn warn_if_primary_becomes_standby(context: &NodeContext) {
    if Dynamic::from_value(context.first_config().as_ref()).standby_cluster.is_some()
        && matches!(context.observed_data(), DataDirectory::Present { was_primary: true, .. })
    {
        context.warn_once(
            "the data directory belongs to a primary, but bootstrap.dcs contains standby_cluster, \
             so it is adopted as a read-only standby cluster; if that is not intended, run `surus \
             ctl promote-cluster` and remove standby_cluster from bootstrap.dcs",
        );
    }
}

/// Reports why a switchover was abandoned.
fn on_switchover_transition(context: &NodeContext, from: &str, to: &str, cause: &str) {
    use switchover::State::*;
    let [Some(from), Some(to)] = [from, to].map(switchover::State::from_text) else { return };
    let obstacle = std::mem::take(&mut context.seen.borrow_mut().remarks.switchover_obstacle);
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
    let (notices, now) = (&mut context.seen.borrow_mut().remarks, clock::now());
    match scheduled.filter(|_| from == AwaitingCandidate) {
        Some(at) => {
            notices.record_dropped(
                "switchover",
                at,
                &format!("found no ready candidate ({reason})"),
                now,
            );
        }
        None => notices.abandoned_switchover = Some((reason.to_owned(), now)),
    }
    context.wake.poll.notify_one();
}

/// Publishes why the `node` flow is waiting to retry. Without a new error, it has released the
/// lease, and the reason for that release remains.
fn record_failure(context: &NodeContext, cause: &str) {
    let failure = &mut context.seen.borrow_mut().shown.failure;
    if !cause.is_empty() {
        cause.clone_into(failure);
    } else if failure.is_empty() {
        failure.push_str(RELEASED);
    }
}

/// Publishes a notice for operators that a scheduled or stalled switchover was dropped.
fn report_dropped_switchover(context: &NodeContext) {
    if context.seen.borrow().preparation.clients.verdict() == Some(Verdict::Cancel) {
        let seen = &mut *context.seen.borrow_mut();
        seen.remarks.abandoned_switchover = Some((seen.preparation.clients.reason(), clock::now()));
        return;
    }
    if context.seen.borrow().preparation.outcome() == Some(Outcome::Stalled) {
        tracing::warn!("switchover cancelled, the primary was not stopped: {CHECKPOINT_STALLED}");
        let notice = (CHECKPOINT_STALLED.to_owned(), clock::now());
        context.seen.borrow_mut().remarks.abandoned_switchover = Some(notice);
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
    context.seen.borrow_mut().remarks.record_dropped("switchover", at, why, clock::now());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::cluster::state::{FailoverRequest, Pause};
    use surus_pure::postgres::state::Role;

    #[actix::test]
    async fn failed_bootstrap_state_depends_on_method() {
        let custom = "bootstrap: {dcs: {ttl: 30}, method: pitr, pitr: {command: restore}}\n";
        let cases = [("", PgState::InitdbFailed), (custom, PgState::CustomBootstrapFailed)];
        for (more, shown) in cases {
            let node = FakeNode::new(more);
            let rest = || node.context.seen.borrow().shown.rest;
            on_transition(&node.context, "restart", "starting", "failed", "");
            assert_eq!(rest(), PgState::Stopped, "the transition belongs to another flow");
            on_transition(&node.context, ClusterInit::ID, "bootstrapping", "failed", "");
            assert_eq!(rest(), shown);
        }
    }

    #[actix::test]
    async fn adopting_a_primary_as_standby_cluster_warns() {
        let warns = |dcs: &str, was_primary| {
            let node = FakeNode::new(&format!("bootstrap: {{dcs: {dcs}}}\n"));
            node.context.seen.borrow_mut().server.data = DataDirectory::Present {
                system_identifier: "7".into(),
                timeline: 1,
                lsn: Default::default(),
                was_primary,
                clean: true,
            };
            on_transition(&node.context, ClusterInit::ID, "arming", "adopting", "");
            node.context.seen.borrow().warned.contains("promote-cluster")
        };
        let standby = "{standby_cluster: {host: 127.0.0.1}}";
        assert!(warns(standby, true) && !warns(standby, false) && !warns("{ttl: 30}", true));
    }

    #[actix::test]
    async fn callbacks_run_once_cluster_is_initialized() {
        let node = FakeNode::new("");
        on_transition(&node.context, ClusterInit::ID, "arming", "adopting", "");
        assert!(node.context.seen.borrow().creation.adopts);
        assert_eq!(node.context.seen.borrow().called.role, None);
        on_transition(&node.context, ClusterInit::ID, "publishing", "initialised", "");
        assert_eq!(node.context.seen.borrow().called.role, Some(Role::Primary));
    }

    /// Otherwise, in the next pause, the member list would claim that the standby cannot follow the
    /// member that it streams from.
    #[actix::test]
    async fn following_clears_blocked_upstream_notice() {
        let node = FakeNode::new("");
        node.update_view(|view| view.cluster.pause = Some(Pause::default()));
        node.context.seen.borrow_mut().remarks.set_blocked_upstream(Some(("n2", "it has more")));
        let reported = || node.context.facts(0).remarks.len();
        assert_eq!(reported(), 1);
        on_transition(&node.context, Node::ID, "deciding", "following", "");
        assert_eq!(reported(), 0);
    }

    /// The node's status message includes the failure until then.
    #[actix::test]
    async fn failure_is_reported_until_node_is_in_service() {
        let node = FakeNode::new("");
        let failure = || node.context.seen.borrow().shown.failure.clone();
        on_transition(&node.context, Node::ID, "building", "waiting_to_retry", "no room");
        assert_eq!(failure(), "no room");
        on_transition(&node.context, Node::ID, "waiting_to_retry", "deciding", "");
        assert_eq!(failure(), "no room");
        assert!(!node.context.wake.housekeeping.get());
        on_transition(&node.context, Node::ID, "deciding", "following", "");
        assert!(failure().is_empty() && node.context.wake.housekeeping.get());
    }

    /// The member list must show the underlying failure, not the release, and must not
    /// repeat it for a later, unrelated release.
    #[actix::test]
    async fn released_lease_is_reported_with_its_cause() {
        let node = FakeNode::new("");
        let failure = || node.context.seen.borrow().shown.failure.clone();
        on_transition(&node.context, Node::ID, "recovering", "releasing_lease", "no room");
        on_transition(&node.context, Node::ID, "releasing_lease", "waiting_to_retry", "");
        assert_eq!(failure(), "no room");
        on_transition(&node.context, Node::ID, "deciding", "releasing_lease", "");
        on_transition(&node.context, Node::ID, "releasing_lease", "waiting_to_retry", "");
        assert_eq!(failure(), RELEASED, "the node has no data, or data of a different cluster");
        let runs_on = "PostgreSQL is still running";
        on_transition(&node.context, Node::ID, "recovering", "releasing_lease", "no room");
        on_transition(&node.context, Node::ID, "releasing_lease", "waiting_to_retry", runs_on);
        assert_eq!(failure(), runs_on);
    }

    #[actix::test]
    async fn callbacks_run_when_standby_becomes_standby_leader() {
        let node = FakeNode::new("");
        node.configure(&serde_json::json!({"standby_cluster": {"host": "10.1.0.1"}}));
        node.lease(1);
        node.set_sql_facts(SqlFacts { in_recovery: true, ..SqlFacts::default() });
        node.context.seen.borrow_mut().called.role = Some(Role::Replica);
        let reported = |to: &str| {
            on_transition(&node.context, Node::ID, "following", to, "");
            node.context.seen.borrow().called.role
        };
        assert_eq!(reported("deciding"), Some(Role::Replica));
        assert_eq!(reported("standby_leading"), Some(Role::StandbyLeader));
    }

    #[actix::test]
    async fn reason_for_blocked_state_is_logged() {
        let node = FakeNode::new("");
        let reported = |to: &str| {
            on_transition(&node.context, Node::ID, "deciding", to, "");
            !node.context.seen.borrow().warned.is_empty()
        };
        assert!(!reported("inspecting") && reported("blocked"));
    }

    /// The operator finds the old leader still in place the next morning and needs to know why.
    /// Spec: SD-10.
    #[actix::test]
    async fn dropped_scheduled_switchover_is_reported() {
        let node = FakeNode::new("");
        let reported = |at: Option<&str>| {
            let scheduled_at = at.map(str::to_owned);
            let request = FailoverRequest { scheduled_at, ..FailoverRequest::default() };
            node.update_view(|view| view.cluster.failover = Some(request));
            on_transition(&node.context, Node::ID, "leading", "rejecting_switchover", "");
            node.context.facts(0).remarks
        };
        assert!(
            reported(None).is_empty(),
            "the client of an immediate switchover gets the response directly"
        );
        let overdue = "the switchover that was scheduled for 2020-01-01T00:00:00Z is long overdue, and was dropped";
        assert_eq!(reported(Some("2020-01-01T00:00:00Z")), [overdue]);
        node.update_view(|view| view.cluster.pause = Some(Pause::default()));
        assert!(
            reported(Some("2230-01-01T00:00:00Z"))[0]
                .contains("became due while the cluster was paused")
        );
        node.update_view(|view| view.cluster.pause = None);
        on_transition(&node.context, StandbyLeader::ID, "streaming", "rejecting_switchover", "");
        assert!(node.context.facts(0).remarks[0].contains("found no member"));
    }

    #[actix::test]
    async fn cancelled_scheduled_switchover_is_shown_with_reason() {
        let node = FakeNode::new("");
        let request = FailoverRequest { scheduled_at: Some("23:30".into()), ..Default::default() };
        node.update_view(|view| view.cluster.failover = Some(request));
        let remarks = |to: &str| {
            node.context.seen.borrow_mut().remarks.switchover_obstacle = "replay is paused".into();
            on_transition(&node.context, Switchover::ID, "awaiting_candidate", to, "");
            node.context.facts(0).remarks.concat()
        };
        assert_eq!(remarks("stopping"), "");
        assert!(remarks("clearing").contains("found no ready candidate (replay is paused)"));
    }

    /// Otherwise the reinitialize would repeat every time it finishes.
    #[actix::test]
    async fn reinitialize_request_is_cleared_when_rebuild_starts() {
        let node = FakeNode::new("");
        let is_requested = || node.context.asked.requests.borrow().reinitialize;
        node.context.asked.requests.borrow_mut().reinitialize = true;
        on_transition(&node.context, Node::ID, "following", "deciding", "");
        assert!(is_requested());
        on_transition(&node.context, Node::ID, "deciding", "rebuilding", "");
        assert!(!is_requested());
    }
}
