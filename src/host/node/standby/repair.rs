//! Passes a symptom of this standby to the `standby` flow, and carries out the restarts and changes
//! of configuration that it orders.
use crate::node::flow_actor::ledger::{
    Ledger, exit_on_write_error, last_record, publish_side_flow,
};
use crate::node::{NodeContext, config_files};
use surus_pure::flow::standby::Standby;
use surus_pure::machine::Flow;
use surus_pure::machine::any::JournalEntry;
use surus_pure::node::standby::repair::{Repair, RepairOrder, Symptom};
use surus_pure::node::standby::supervisor::Supervisor;
use surus_pure::view::Recorded;

/// Continues the flow of an earlier daemon.
pub(super) fn resume(context: &NodeContext) {
    let last = last_record(context, Standby::ID);
    context.with_standby(|supervisor, _| *supervisor = Supervisor::resume(last.as_ref()));
    publish(context, Vec::new());
}

/// Returns the findings that apply to the current data and server.
pub(crate) fn findings(context: &NodeContext) -> Standby {
    context.with_standby(|supervisor, node| supervisor.findings(node))
}

/// Returns the repair for `symptom`, after logging its reason. A restart or a rewrite of the
/// configuration has then been requested, and the caller must carry out any other repair.
pub(crate) fn report(context: &NodeContext, symptom: Symptom) -> Option<Repair> {
    let mut ledger = Ledger { context, written: Vec::new() };
    let orders =
        context.with_standby(|supervisor, node| supervisor.observe(node, symptom, &mut ledger));
    let orders = orders.unwrap_or_else(|error| exit_on_write_error(&error));
    if !ledger.written.is_empty() {
        publish(context, ledger.written);
    }
    for order in &orders {
        log(context, order, symptom);
        match order.repair {
            Repair::Restart => {
                context.asked.requests.borrow_mut().repair_restart = true;
                context.wake.cycle.notify_one();
            }
            Repair::Reconfigure => config_files::request_rewrite(context),
            _ => {}
        }
    }
    orders.first().map(|order| order.repair)
}

fn log(context: &NodeContext, RepairOrder { repair, reason }: &RepairOrder, symptom: Symptom) {
    match (repair, symptom) {
        (Repair::Postpone, _) => context.warn_once(reason),
        (Repair::Reconfigure, _) if findings(context).protection.is_some() => {
            tracing::warn!("{reason}");
        }
        (Repair::BeginTimeline(_) | Repair::Reconfigure, _) | (_, Symptom::StagedSlots { .. }) => {
            tracing::info!("{reason}");
        }
        _ => tracing::warn!("{reason}"),
    }
}

fn publish(context: &NodeContext, written: Vec<(JournalEntry, Recorded)>) {
    publish_side_flow(context, |seen| seen.standby.machine(), written);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::cluster::state::Pause;
    use surus_pure::flow::node::State;
    use surus_pure::node::standby::recovery_timeline::Target;

    fn standby(more: &str, server_version: u32) -> FakeNode {
        let node = FakeNode::new(more);
        node.set_sql_facts(SqlFacts { in_recovery: true, server_version, ..SqlFacts::default() });
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        node
    }

    fn restarts(node: &FakeNode, symptom: Symptom) -> bool {
        report(&node.context, symptom);
        std::mem::take(&mut node.context.asked.requests.borrow_mut().repair_restart)
    }

    #[actix::test]
    async fn restart_for_slots_depends_on_pause_failsafe_and_configuration() {
        let staged =
            Symptom::StagedSlots { names: &["cdc"], own: 1, others: &[], has_clients: false };
        let nodes = [(); 4].map(|()| standby("", 160_000));
        nodes[1].update_view(|view| view.cluster.pause = Some(Pause::default()));
        nodes[2].update_view(|view| view.lease.failsafe = true);
        nodes[3].configure(&json!({"slots_copy": "wait"}));
        assert_eq!(nodes.map(|node| restarts(&node, staged)), [true, false, false, false]);
    }

    #[actix::test]
    async fn restart_without_archive_depends_on_version_tags_and_phase() {
        let cases = [("", 14), ("", 13), ("tags: {nostream: true}\n", 14), ("", 14)];
        let nodes = cases.map(|(more, major)| standby(more, major * 10_000));
        nodes[3].context.seen.borrow_mut().node_state = Some(State::Promoting);
        let restarted = nodes.map(|node| restarts(&node, Symptom::HungRestoreCommand));
        assert_eq!(restarted, [true, false, false, false]);
    }

    #[actix::test]
    async fn restart_for_timeline_is_requested_once_per_copy() {
        let (node, target) = (standby("", 160_000), Target { timeline: 2, foreign: Vec::new() });
        let restarted = [7, 7, 8].map(|copy| {
            node.context.seen.borrow_mut().local_copy.id = copy;
            restarts(&node, Symptom::TargetTimeline { running: Some(1), target: &target })
        });
        assert_eq!(restarted, [true, false, true]);
    }

    #[actix::test]
    async fn finding_is_journaled_published_and_resumed() {
        let node = standby("", 160_000);
        let context = &node.context;
        let state = || context.machines.borrow()[Standby::ID].1.state.clone();
        report(context, Symptom::Round);
        assert_eq!(state(), "replicating");
        assert!(restarts(&node, Symptom::HungRestoreCommand));
        assert_eq!(state(), "restarting");
        context.seen.borrow_mut().server.postmaster_alive = true;
        resume(context);
        assert!(restarts(&node, Symptom::Round), "the request was lost with the daemon");
        assert!(!restarts(&node, Symptom::HungRestoreCommand));
    }

    #[test]
    fn record_of_0_10_0_is_resumed() {
        let path = crate::testing::golden("0.10.0/markers").join("standby-record.json");
        let text = std::fs::read_to_string(path).expect("the sample exists");
        let supervisor = Supervisor::resume(Some(&text.parse().expect("the sample is JSON")));
        assert_eq!(supervisor.machine().map(|it| it.state()), Some("protecting_wal"));
        assert!(supervisor.recorded_evidence().is_some_and(|it| it.standby.end > it.primary.end));
    }
}
