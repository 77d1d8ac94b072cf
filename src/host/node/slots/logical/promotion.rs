//! Drops logical slot copies that are not ready at a promotion, before a consumer can use them.
use std::rc::Rc;
use std::time::Duration;

use super::{known, store_slot_state, update, wanted, with_copies};
use crate::node::NodeContext;
use crate::node::health::monitor;
use crate::os::clock;
use crate::postgres::Server;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::slots::logical::LogicalSlotTracker;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::Switch;
use surus_pure::problem::Problem;

/// Timeout for a new leader to report its slots. After that, clients are routed to it regardless.
const FACTS_TIMEOUT_MS: Millis = 5_000;
/// Interval between polls for the new leader's slots.
const FACTS_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Timeout for [`drop_unready`], which delays the promotion.
const DROP_TIMEOUT: Duration = Duration::from_secs(1);

/// Before a promotion to `timeline`, drops the slot copies that `evaluate_slots` would drop
/// afterwards, because a consumer that searches for the writable server connects immediately.
/// Failures are left to [`check_slots_after_promotion`].
pub async fn drop_unready(context: &Rc<NodeContext>, server: &Server, timeline: u32) {
    let dropping = async {
        let unusable = unready(context, server, timeline).await;
        let Some(unusable) = unusable.filter(|all| !all.is_empty()) else { return };
        // If this fails, the affected slot is reported below as in use.
        server.end_slot_advances().await.ok();
        for name in &unusable {
            if let Err(problem) = drop_before_promotion(context, server, name).await {
                tracing::warn!(name, %problem, "could not drop a logical slot that is not ready");
            }
        }
    };
    tokio::time::timeout(DROP_TIMEOUT, Box::pin(dropping)).await.ok();
}

/// Drops a slot copy and records the drop. A slot of the same name that exists after the promotion
/// was therefore created by its consumer.
async fn drop_before_promotion(
    context: &NodeContext,
    server: &Server,
    name: &str,
) -> Result<(), Problem> {
    if !server.drop_slot(name).await? {
        return Err("the slot is in use by a client".into());
    }
    log_lost_slot(name);
    update(context, server, |known| known.mark_lost(name)).await
}

fn log_lost_slot(name: &str) {
    tracing::error!(
        name,
        "this logical slot was lost in the leader change, so its consumer must resynchronize; \
         create the slot manually or, if it is under `slots`, remove it there and add it again"
    );
}

/// Returns the slot copies that would be unready if this standby led on `timeline`, if known.
async fn unready(context: &Rc<NodeContext>, server: &Server, timeline: u32) -> Option<Vec<String>> {
    let standby = || context.seen.borrow().server.sql.clone().filter(|sql| sql.in_recovery);
    if known(context).ok()?.is_empty() {
        return None;
    }
    let (view, own) = (context.view(), standby()?);
    // The former primary's last report can be newer than the last round of maintenance.
    let reports = view.facts.values().filter_map(|heard| heard.facts.sql.as_ref());
    let record = |known: &mut LogicalSlotTracker| {
        let primaries = reports.filter(|sql| sql.writes_on(own.timeline));
        primaries.for_each(|primary| known.record_positions(primary, &own));
    };
    update(context, server, record).await.ok();
    if known(context).ok()?.has_consumer_ahead() {
        monitor::poll(context, 0).await;
    }
    let sql = with_copies(server, &standby()?).await.ok()?;
    let at = if sql.end_is_unknown { Lsn(u64::MAX) } else { sql.position() };
    let left = Some(Switch { timeline: sql.timeline, at });
    let leads = SqlFacts { in_recovery: false, timeline, left, ..sql };
    let unusable =
        known(context).ok()?.update_on_leader(&context.dynamic(), &leads, &view.cluster.timelines);
    Some(unusable.into_iter().filter(|name| !has_keep_unready(context, name)).collect())
}

/// Returns true if the operator has set `keep_unready` for this slot.
fn has_keep_unready(context: &NodeContext, name: &str) -> bool {
    let dynamic = context.dynamic();
    dynamic.permanent_slots.iter().any(|slot| slot.keep_unready && slot.name == name)
}

/// Runs `evaluate_slots` on the current slots after a promotion, before clients are routed to
/// this node. After a failure, housekeeping is triggered immediately and retries.
pub async fn check_slots_after_promotion(context: &Rc<NodeContext>, server: &Server) {
    if wanted(&context.dynamic()).is_empty() && known(context) == Ok(LogicalSlotTracker::default())
    {
        return;
    }
    let evaluated = match facts_after_promotion(context).await {
        Ok(sql) => evaluate_slots(context, server, &sql).await,
        Err(problem) => Err(problem),
    };
    if let Err(problem) = evaluated {
        tracing::error!(
            "could not check the logical slots after the promotion: {problem}; a slot that must \
             not be used may still exist"
        );
        context.wake.housekeeping.set(true);
        context.wake.cycle.notify_one();
    }
}

/// Returns the facts of the newly promoted server. Polls repeatedly, because the server may be too
/// busy to answer the first poll.
async fn facts_after_promotion(context: &Rc<NodeContext>) -> Result<SqlFacts, Problem> {
    let started = clock::now();
    loop {
        let sql = context.seen.borrow().server.sql.clone();
        match sql.filter(|sql| !sql.in_recovery) {
            Some(sql) => return Ok(sql),
            None if clock::now() > started + FACTS_TIMEOUT_MS => {
                return Err("timed out waiting for PostgreSQL to report its slots".into());
            }
            None => tokio::time::sleep(FACTS_POLL_INTERVAL).await,
        }
        monitor::poll(context, 0).await;
    }
}

/// Drops the slot copies that are not ready at a promotion, and logs those whose consumers must
/// resynchronize. They are not recreated automatically, as a consumer would silently miss changes.
pub(super) async fn evaluate_slots(
    context: &NodeContext,
    server: &Server,
    sql: &SqlFacts,
) -> Result<LogicalSlotTracker, Problem> {
    let sql = &with_copies(server, sql).await?;
    let before = known(context)?;
    let mut now = before.clone();
    let unusable = now.update_on_leader(&context.dynamic(), sql, &context.view().cluster.timelines);
    let (kept, unusable): (Vec<String>, Vec<String>) =
        unusable.into_iter().partition(|name| has_keep_unready(context, name));
    for name in &kept {
        now.keep(name);
        tracing::error!(
            name,
            "the copy of this logical slot was not ready but is kept because of `keep_unready`; \
             if tables were altered recently, its consumer may get errors or incorrect rows"
        );
    }
    for name in now.lost().filter(|name| !before.is_lost(name)) {
        log_lost_slot(name);
    }
    store_slot_state(context, server, now.clone()).await?;
    for name in unusable {
        if server.drop_slot(&name).await? {
            now.record_dropped(&name);
            store_slot_state(context, server, now.clone()).await?;
        }
    }
    Ok(now)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::slots::logical::tests::slot;
    use crate::node::testing::FakeNode;
    use crate::operations::promote::promote;
    use crate::postgres::testing::server_with_row;

    /// Gives the replica a copy of its leader's slot from which no consumer could resume.
    async fn copy_unready(node: &FakeNode, server: &Server) {
        let logical = json!({"type": "logical", "database": "db", "plugin": "pgoutput"});
        node.configure(&json!({"slots": {"cdc": logical}}));
        let mut copied = LogicalSlotTracker::default();
        copied.observe(&["cdc"], &[slot("cdc")], &[slot("cdc")], 0);
        store_slot_state(&node.context, server, copied).await.expect("the slot state is stored");
    }

    /// PostgreSQL may be too busy for the first poll after a promotion, and a consumer connects
    /// immediately.
    #[actix::test]
    async fn slot_copies_are_evaluated_once_new_leader_responds() {
        let node = FakeNode::new("");
        let context = &node.context;
        let server = context.server().expect("the node has a server");
        copy_unready(&node, &server).await;
        let answers = async {
            tokio::time::sleep(FACTS_POLL_INTERVAL).await;
            node.set_sql_facts(SqlFacts { slots: vec![slot("cdc")], ..SqlFacts::default() });
        };
        tokio::join!(check_slots_after_promotion(context, &server), answers);
        assert!(
            known(context).expect("the slot state is readable").is_lost("cdc"),
            "the copy was not ready"
        );
        assert!(context.wake.housekeeping.get(), "no PostgreSQL is running to drop the slot");
    }

    /// Otherwise a consumer that searches for the writable server would resume from the copy.
    /// Spec: SL-48.
    #[actix::test]
    async fn unready_slot_copy_is_dropped_before_promotion() {
        let node = FakeNode::new("");
        let context = &node.context;
        let (query_sender, queries) = std::sync::mpsc::channel();
        let login = server_with_row(move |query| {
            query_sender.send(query.to_owned()).ok();
            vec![String::new()]
        });
        node.runs_at(login.await);
        let server = context.server().expect("the node has a server");
        copy_unready(&node, &server).await;
        let dropped = async |in_recovery| {
            let slots = vec![slot("cdc")];
            node.set_sql_facts(SqlFacts { in_recovery, timeline: 1, slots, ..SqlFacts::default() });
            drop_unready(context, &server, 2).await;
            queries
                .try_iter()
                .filter(|queries| queries.contains("pg_drop_replication_slot"))
                .count()
        };
        assert_eq!((dropped(false).await, dropped(true).await), (0, 1));
        assert!(
            known(context).expect("the slot state is readable").is_lost("cdc"),
            "the slot is not recreated"
        );
        let recreated = SqlFacts { timeline: 2, slots: vec![slot("cdc")], ..SqlFacts::default() };
        let evaluated = evaluate_slots(context, &server, &recreated).await;
        assert!(
            !evaluated.expect("the slot state is stored").is_lost("cdc"),
            "the consumer has created a new slot"
        );
    }

    /// Spec: SL-48.
    #[actix::test]
    async fn promotion_first_drops_unready_slot_copies() {
        let node = FakeNode::armed("");
        node.runs_at(server_with_row(|_| vec![String::new()]).await);
        copy_unready(&node, &node.context.server().expect("the node has a server")).await;
        let slots = vec![slot("cdc")];
        node.set_sql_facts(SqlFacts {
            in_recovery: true,
            timeline: 1,
            slots,
            ..SqlFacts::default()
        });
        promote(&node.context, 2).await.expect_err("no PostgreSQL is running");
        assert!(known(&node.context).expect("the slot state is readable").is_lost("cdc"));
    }

    /// The copy must not be mistaken for a slot that the consumer created, and kept.
    /// Spec: SL-48.
    #[actix::test]
    async fn active_slot_copy_is_dropped_once_released() {
        let node = FakeNode::new("");
        let context = &node.context;
        node.runs_at(server_with_row(|_| vec![String::from("cdc")]).await);
        let server = context.server().expect("the node has a server");
        copy_unready(&node, &server).await;
        let sql = SqlFacts { slots: vec![slot("cdc")], ..SqlFacts::default() };
        // Before the promotion, the active copy is left unchanged.
        node.set_sql_facts(SqlFacts { in_recovery: true, timeline: 1, ..sql.clone() });
        drop_unready(context, &server, 2).await;
        for _ in 0..2 {
            let evaluated = evaluate_slots(context, &server, &sql).await;
            assert!(
                evaluated.expect("the slot state is stored").is_lost("cdc"),
                "no consumer may resume from the copy"
            );
        }
    }

    /// The operator knows that no table was altered, and the consumer is unable to resynchronize.
    /// Spec: SL-48.
    #[actix::test]
    async fn keep_unready_retains_unready_slot_copy() {
        let node = FakeNode::new("");
        let context = &node.context;
        let server = context.server().expect("the node has a server");
        let logical = json!({"type": "logical", "database": "db", "plugin": "pgoutput"});
        let mut kept = logical.clone();
        kept["keep_unready"] = true.into();
        node.configure(&json!({"slots": {"cdc": logical, "kept": kept}}));
        let mut copied = LogicalSlotTracker::default();
        let slots = ["cdc", "kept"].map(slot);
        copied.observe(&["cdc", "kept"], &slots, &slots, 0);
        store_slot_state(context, &server, copied).await.expect("the slot state is stored");
        let sql = SqlFacts { slots: slots.to_vec(), ..SqlFacts::default() };
        let evaluated = evaluate_slots(context, &server, &sql).await;
        assert!(evaluated.is_err(), "no PostgreSQL is running to drop the other slot");
        let known = known(context).expect("the slot state is readable");
        assert!(known.is_lost("cdc") && known.is_ready("kept"));
    }

    /// Facts that the server reported as a standby do not describe its current slots.
    #[actix::test]
    async fn new_leader_is_evaluated_on_post_promotion_facts() {
        let node = FakeNode::new("");
        node.set_sql_facts(SqlFacts { in_recovery: true, ..SqlFacts::default() });
        let early =
            tokio::time::timeout(2 * FACTS_POLL_INTERVAL, facts_after_promotion(&node.context))
                .await;
        assert!(early.is_err(), "{early:?}");
        node.set_sql_facts(SqlFacts::default());
        assert!(facts_after_promotion(&node.context).await.is_ok());
    }
}
