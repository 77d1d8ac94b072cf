//! Resumes replay that has paused because the primary's limits were raised above this standby's, by
//! the rules in [`surus_pure::node::standby::paused_replay`].
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::standby::repair;
use surus_pure::node::standby::paused_replay::needs_check;
use surus_pure::node::standby::repair::{Repair, Symptom};
use surus_pure::problem::Problem;

/// Resumes replay if it is paused because a limit is too low. PostgreSQL then shuts down and is
/// restarted.
pub async fn check_paused_replay(context: &Rc<NodeContext>) {
    let is_due = {
        let (seen, pause) = (context.seen.borrow(), context.dynamic().pause);
        seen.server.sql.as_ref().is_some_and(|sql| needs_check(sql, seen.phase(), pause))
    };
    if is_due && let Err(problem) = resume_if_settings_too_low(context).await {
        context
            .warn_of_failed_query(&format!("could not determine why replay is paused: {problem}"));
    }
}

async fn resume_if_settings_too_low(context: &NodeContext) -> Result<(), Problem> {
    let server = context.server()?;
    let session = server.session("Surus settings").await?;
    for (name, needed) in server.control().await?.settings {
        let running =
            session.value(&format!("SELECT pg_catalog.current_setting('{name}')")).await?;
        let running = &running.unwrap_or_default();
        let symptom = Symptom::PausedReplay { setting: &name, running, needed: &needed };
        if repair::report(context, symptom) == Some(Repair::ResumeReplay) {
            return session.run("SELECT pg_catalog.pg_wal_replay_resume()").await;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::flow::node::State;

    /// PostgreSQL is queried for the reason, which fails in this test.
    #[actix::test]
    async fn only_standby_with_paused_replay_is_queried() {
        let node = FakeNode::new("");
        let is_queried = async |state: State, in_recovery: bool, replay_paused: bool| {
            node.set_sql_facts(SqlFacts { in_recovery, replay_paused, ..SqlFacts::default() });
            node.context.seen.borrow_mut().node_state = Some(state);
            node.context.seen.borrow_mut().warned.clear();
            check_paused_replay(&node.context).await;
            !node.context.seen.borrow().warned.is_empty()
        };
        assert!(is_queried(State::Following, true, true).await);
        assert!(is_queried(State::StandbyLeading, true, true).await);
        assert!(!is_queried(State::Following, true, false).await);
        assert!(!is_queried(State::Following, false, true).await);
        assert!(!is_queried(State::Leading, true, true).await);
        node.configure(&json!({"pause": true}));
        assert!(!is_queried(State::Following, true, true).await, "the cluster is paused");
    }
}
