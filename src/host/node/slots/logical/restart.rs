//! Restarts a replica so that copied logical slots take effect.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::os::clock;
use crate::postgres::Server;
use surus_pure::cluster::Millis;
use surus_pure::problem::Problem;

/// Restarts this replica for its staged slots. Replicas restart one at a time, and only while no
/// client is running a statement on them. Any other restart also installs the slots.
pub(super) async fn restart_for_slots(
    context: &Rc<NodeContext>,
    server: &Server,
    staged: &[&str],
) -> Result<(), Problem> {
    let (now, view) = (clock::now(), context.view());
    // An unreachable member does not block the restart, whatever it last reported.
    let others = context.reports(&view).others();
    // Without a majority, the leader cannot select another synchronous standby for the commits that
    // would wait for this replica.
    let (own, is_suspended) = (context.id, view.cluster.is_paused() || view.lease.failsafe);
    let is_due = {
        let restarts = &mut context.seen.borrow_mut().upkeep.logical.restarts;
        restarts.is_due(staged, own, &others, is_suspended, now)
    };
    if !is_due {
        return Ok(());
    }
    if !context.dynamic().restarts_for_slots {
        context.warn_once(
            "a logical slot is waiting for the next restart of this replica (slots_copy: wait)",
        );
        return Ok(());
    }
    if server.is_busy().await? {
        context.warn_once(
            "a logical slot is waiting for a restart of this replica, which is postponed while \
             clients are active",
        );
        return Ok(());
    }
    tracing::info!("restarting this replica so that the copied logical slots take effect");
    request_slot_restart(context, staged, now);
    Ok(())
}

/// Requests the restart and records it, so that another restart for the same slots is delayed.
fn request_slot_restart(context: &NodeContext, staged: &[&str], now: Millis) {
    context.seen.borrow_mut().upkeep.logical.restarts.record_restart(staged, now);
    context.asked.requests.borrow_mut().restart = true;
    context.wake.cycle.notify_one();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::slots::logical::tests::{slot, standby};
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::sql::Slot;
    use surus_pure::cluster::facts::{Facts, Phase};
    use surus_pure::cluster::state::Pause;

    /// Replicas restart one at a time, lowest ID first. When this replica is next, PostgreSQL is
    /// queried for active clients, which fails in this test.
    #[actix::test]
    async fn replicas_restart_for_slots_one_at_a_time() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let is_next = async |raft_id: u64, phase: Phase, slots: Vec<Slot>| {
            node.receive_facts(Facts {
                raft_id,
                phase,
                sql: Some(standby(slots)),
                ..Facts::default()
            });
            restart_for_slots(&node.context, &server, &["cdc"]).await.is_err()
        };
        assert!(is_next(2, Phase::Following, vec![]).await);
        assert!(!is_next(0, Phase::Following, vec![]).await, "the other replica is first");
        assert!(
            is_next(0, Phase::Following, vec![slot("cdc")]).await,
            "the other replica already has the slot"
        );
        assert!(!is_next(2, Phase::Restarting, vec![]).await, "another replica is restarting");
        assert!(!is_next(2, Phase::Promoting, vec![]).await);
        node.update_view(|view| view.facts.values_mut().for_each(|heard| heard.heard_at = 0));
        let staged = restart_for_slots(&node.context, &server, &["cdc"]).await;
        assert!(staged.is_err(), "the other replica has become unreachable");
        node.update_view(|view| view.cluster.pause = Some(Pause::default()));
        assert!(!is_next(2, Phase::Following, vec![]).await, "the cluster is paused");
        node.update_view(|view| view.cluster.pause = None);
        request_slot_restart(&node.context, &["cdc"], clock::now());
        assert!(node.context.asked.requests.borrow().restart);
        assert!(
            !is_next(2, Phase::Following, vec![]).await,
            "the replica has just restarted for this slot"
        );
        assert_eq!(
            restart_for_slots(&node.context, &server, &[]).await,
            Ok(()),
            "no slot is staged"
        );
    }

    /// Existing slots are still advanced; copying a new slot can wait.
    /// Spec: FS-6.
    #[actix::test]
    async fn replica_does_not_restart_for_slots_without_majority() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        // A restart is preceded by a query for active clients, which fails in this test.
        let restarts = async |failsafe: bool| {
            node.update_view(|view| view.lease.failsafe = failsafe);
            restart_for_slots(&node.context, &server, &["cdc"]).await.is_err()
        };
        assert!(restarts(false).await && !restarts(true).await);
    }

    /// Otherwise readers of the only replica would be disconnected at a time that the operator did
    /// not choose.
    /// Spec: SL-46.
    #[actix::test]
    async fn slots_copy_wait_defers_to_operator_restart() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        // A restart is preceded by a query for active clients, which fails in this test.
        let restarts = async |slots_copy: &str| {
            node.configure(&serde_json::json!({ "slots_copy": slots_copy }));
            restart_for_slots(&node.context, &server, &["cdc"]).await.is_err()
        };
        assert!(restarts("restart").await && !restarts("wait").await);
    }
}
