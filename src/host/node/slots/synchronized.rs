//! Maintains `synchronized_standby_slots` (PostgreSQL 17 and later), so that a failing leader has
//! not sent changes to logical decoding consumers that the next leader lacks.
use crate::node::NodeContext;
use crate::node::config_files::{self, AWAITED_SLOTS};
use surus_pure::cluster::slots::synchronized::awaited_slots;
use surus_pure::problem::Problem;

/// Makes the leader's logical decoding consumers wait for the standbys that could currently succeed
/// it. Runs during periodic maintenance.
pub async fn update_awaited_slots(context: &NodeContext) {
    if context.seen.borrow().server.sql.is_none() {
        return;
    }
    let slots = wanted(context);
    let before = context.seen.borrow().settings.awaited_slots.clone();
    if slots == before {
        return;
    }
    context.seen.borrow_mut().settings.awaited_slots = slots.clone();
    let Some(slots) = slots else { return };
    match apply(context).await {
        Ok(()) => {
            tracing::info!(
                slots,
                "set {AWAITED_SLOTS}; any value configured elsewhere overrides it"
            )
        }
        // The next periodic maintenance retries.
        Err(problem) => {
            context.seen.borrow_mut().settings.awaited_slots = before;
            context.warn_of_failed_query(&format!("could not set {AWAITED_SLOTS}: {problem}"));
        }
    }
}

fn wanted(context: &NodeContext) -> Option<String> {
    let view = context.view();
    if !view.lease.held || context.is_bootstrapping() {
        return None;
    }
    let seen = context.seen.borrow();
    let reports = context.reports(&view);
    awaited_slots(context.id, &view.cluster, seen.server.sql.as_ref()?, |id| reports.get(*id))
}

async fn apply(context: &NodeContext) -> Result<(), Problem> {
    let server = context.server()?;
    let files = config_files::files(context, &server, None).await?;
    server.reload_with(&files).await.map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::{Slot, SqlFacts, Walsender};
    use surus_pure::flow::node::State;

    /// Otherwise a consumer would wait forever for an unavailable standby.
    #[actix::test]
    async fn standby_slot_is_awaited_while_reachable_and_streaming() {
        let node = FakeNode::new("");
        let sender = Walsender {
            application_name: "n2".into(),
            state: "streaming".into(),
            ..Walsender::default()
        };
        let n2 = Slot { name: "n2".into(), physical: true, active: true, ..Slot::default() };
        let cdc = Slot { name: "cdc".into(), failover: true, ..Slot::default() };
        let (replication, slots) = (vec![sender], vec![n2, cdc]);
        node.set_sql_facts(SqlFacts { replication, slots, ..SqlFacts::default() });
        node.receive_facts(Facts { raft_id: 2, has_postgres: true, ..Facts::default() });
        assert_eq!(wanted(&node.context), None, "another member is the leader");
        node.lease(1);
        assert_eq!(wanted(&node.context).as_deref(), Some("n2"));
        update_awaited_slots(&node.context).await;
        let state = || {
            let seen = node.context.seen.borrow();
            (seen.warned.contains("could not set"), seen.settings.awaited_slots.clone())
        };
        assert_eq!(
            state(),
            (true, None),
            "there is no PostgreSQL to reload, so the change is retried"
        );
        node.context.seen.borrow_mut().node_state = Some(State::Initialising);
        assert_eq!(wanted(&node.context), None, "the cluster is being created");
        node.context.seen.borrow_mut().node_state = None;
        node.update_view(|view| view.facts.values_mut().for_each(|facts| facts.heard_at = 0));
        assert_eq!(wanted(&node.context).as_deref(), Some(""), "the standby is unreachable");
    }
}
