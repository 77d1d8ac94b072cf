//! Passes a symptom of this standby to [`surus_pure::node::repair`], and requests the restart that
//! it decides.
use crate::node::NodeContext;
use crate::os::clock;
use surus_pure::node::repair::{Repair, Standby, Symptom};
use surus_pure::postgres::version::Version;

/// Returns the repair for `symptom`, after logging its reason. A restart has then been requested,
/// and the caller must carry out any other repair.
pub(crate) fn report(context: &NodeContext, symptom: Symptom) -> Option<Repair> {
    let (config, dynamic, view) = (context.config(), context.dynamic(), context.view());
    let (repair, reason) = {
        let seen = &mut *context.seen.borrow_mut();
        let sql = seen.server.sql.as_ref()?;
        let standby = Standby {
            now: clock::now(),
            tags: &config.tags,
            dynamic: &dynamic,
            cluster: &view.cluster,
            is_failsafe: view.lease.failsafe,
            phase: seen.phase(),
            copy: seen.local_copy.id,
            version: Version(sql.server_version),
            sql,
        };
        seen.repairs.decide(&mut seen.archive_bypass, standby, symptom)?
    };
    match (repair, symptom) {
        (Repair::Postpone, _) => context.warn_once(&reason),
        (Repair::BeginTimeline(_), _) | (_, Symptom::StagedSlots { .. }) => {
            tracing::info!("{reason}");
        }
        _ => tracing::warn!("{reason}"),
    }
    if repair == Repair::Restart {
        context.asked.requests.borrow_mut().restart = true;
        context.wake.cycle.notify_one();
    }
    Some(repair)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::cluster::state::Pause;
    use surus_pure::flow::node::State;
    use surus_pure::node::recovery_timeline::Target;

    fn standby(more: &str, server_version: u32) -> FakeNode {
        let node = FakeNode::new(more);
        node.set_sql_facts(SqlFacts { in_recovery: true, server_version, ..SqlFacts::default() });
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        node
    }

    fn restarts(node: &FakeNode, symptom: Symptom) -> bool {
        report(&node.context, symptom);
        std::mem::take(&mut node.context.asked.requests.borrow_mut().restart)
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
}
