//! Terminates the queries that keep a standby from connecting to a primary that needs it, by the
//! rules in [`surus_pure::node::standby::held_replay`].
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::standby::check::Check;
use crate::node::standby::repair;
use crate::node::task::Scope;
use crate::postgres::recovery::conflicts::terminate_blockers;
use surus_pure::node::standby::repair::{Repair, Symptom};
use surus_pure::problem::{Problem, ResultExt};

#[derive(Default)]
pub(crate) struct HeldReplayCheck;

impl Check for HeldReplayCheck {
    const SCOPE: Scope = Scope::Epoch;

    fn is_due(&self, context: &NodeContext) -> bool {
        context.seen.borrow().server.sql.as_ref().is_some_and(|sql| sql.in_recovery)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let Some(Repair::EndConflict(sessions)) = decide(context) else { return Ok(()) };
        let terminated = terminate_blockers(&context.server()?, sessions).await;
        terminated.context("could not terminate the sessions that block WAL replay")
    }
}

fn decide(context: &NodeContext) -> Option<Repair> {
    let view = context.view();
    let members: Vec<_> = context.reports(&view).all().collect();
    repair::report(context, Symptom::HeldReplay { own: context.id, members: &members })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::flow::node::State;
    use surus_pure::postgres::wal::lsn::Lsn;

    #[actix::test]
    async fn sessions_are_terminated_only_for_reachable_primary() {
        let node = FakeNode::new("");
        node.lease(2);
        node.configure(&serde_json::json!({"synchronous_mode": true}));
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        let own = SqlFacts { in_recovery: true, replay_conflict: true, ..SqlFacts::default() };
        node.set_sql_facts(own.clone());
        let receive_reports = || {
            let sql = Some(SqlFacts::default());
            node.receive_facts(Facts { raft_id: 2, name: "n2".into(), sql, ..Facts::default() });
            let facts = node.context.own_facts();
            node.update_view(|view| view.facts.entry(1).or_default().facts = facts.into());
        };
        receive_reports();
        assert_eq!(decide(&node.context), None, "the grace period of 5 s has just begun");
        tokio::time::sleep(Duration::from_secs(5)).await;
        receive_reports();
        assert!(matches!(decide(&node.context), Some(Repair::EndConflict(_))));
        // A conflict at a new position would be resolved immediately.
        node.set_sql_facts(SqlFacts { replay_lsn: Lsn(7), ..own });
        node.expire_reports();
        assert_eq!(decide(&node.context), None);
    }
}
