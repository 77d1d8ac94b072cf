//! Handles the side effects of flow transitions: callbacks, responses to operators, and warnings.
mod record;

use std::time::Instant;

use tracing::Level;

use crate::log;
use crate::node::hooks::callbacks;
use crate::node::state::context::NodeContext;
use surus_pure::chart::Name;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::stop::describe_unclean;
use surus_pure::config::Dynamic;
use surus_pure::flow::cluster_init::{self, ClusterInit};
use surus_pure::flow::node::{Node, State};
use surus_pure::flow::rollout::{self, Rollout};
use surus_pure::machine::Flow;
use surus_pure::node::requests;
use surus_pure::node::status::{self, why_blocked};

/// Handles the side effects of a transition of `flow`, which is already in the journal. `cause` is
/// the error that caused the transition, or empty if there was none.
pub fn on_transition(context: &NodeContext, flow: &str, from: &str, to: &str, cause: &str) {
    record::record(context, flow, from, to, cause);
    match flow {
        Node::ID => on_node_transition(context, from, to, cause),
        Rollout::ID if Name::from_text(to) == Some(rollout::State::Halted) => {
            log_rollout_halt(context)
        }
        ClusterInit::ID if Name::from_text(to) == Some(cluster_init::State::Adopting) => {
            warn_if_primary_becomes_standby(context);
        }
        ClusterInit::ID if Name::from_text(to) == Some(cluster_init::State::Initialised) => {
            callbacks::created(context);
        }
        _ => {}
    }
}

fn on_node_transition(context: &NodeContext, from: &str, to: &str, cause: &str) {
    let Some(to) = State::from_text(to) else { return };
    if let Some(from) = State::from_text(from) {
        if from == to {
            return;
        }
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
    if status::phase(to).serves() {
        context.wake.housekeeping.set(true);
    }
    if to == State::StandbyLeading {
        callbacks::became_standby_leader(context);
    }
    if to == State::Blocked {
        log_why_blocked(context);
    }
}

fn log_rollout_halt(context: &NodeContext) {
    let view = context.view();
    if let Some(reason) = view.cluster.rollout.as_ref().and_then(|restart| restart.halt_reason()) {
        tracing::error!("the rolling restart has halted: {reason}; see `surus ctl doctor`");
    }
}

fn log_role_change(context: &NodeContext, from: State, to: State) {
    match (from, to) {
        // A switchover has already stopped PostgreSQL and released the lease.
        (State::SwitchingOver, State::Demoting) => {}
        (_, State::Demoting) if !context.seen.borrow().server.data_is_gone => {
            tracing::warn!("demoting this node because it does not hold a valid lease");
        }
        (State::Promoting, State::Leading) => tracing::info!("promoted this node to primary"),
        (_, State::SwitchingOver) => tracing::info!("starting the switchover"),
        (_, State::Yielding) => {
            tracing::error!("stopping the primary, because the other site has taken over");
        }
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

#[cfg(test)]
mod tests {
    use super::record::RELEASED;
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::cluster::state::{FailoverRequest, Pause};
    use surus_pure::flow::standby_leader::StandbyLeader;
    use surus_pure::flow::switchover::Switchover;
    use surus_pure::postgres::state::{PgState, Role};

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
        let reported = || node.context.own_facts().remarks.len();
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
            node.context.own_facts().remarks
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
        assert!(node.context.own_facts().remarks[0].contains("found no member"));
    }

    #[actix::test]
    async fn cancelled_scheduled_switchover_is_shown_with_reason() {
        let node = FakeNode::new("");
        let request = FailoverRequest { scheduled_at: Some("23:30".into()), ..Default::default() };
        node.update_view(|view| view.cluster.failover = Some(request));
        let remarks = |to: &str| {
            node.context.seen.borrow_mut().remarks.switchover_obstacle = "replay is paused".into();
            on_transition(&node.context, Switchover::ID, "awaiting_candidate", to, "");
            node.context.own_facts().remarks.concat()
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
