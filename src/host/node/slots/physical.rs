//! Maintains a node's physical replication slots.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::health::monitor;
use crate::node::slots::logical;
use crate::os::clock;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::node::slots::{Node, Slots};

/// Creates, advances and drops this node's slots. Called by housekeeping.
pub async fn maintain_slots(context: &Rc<NodeContext>) {
    if context.settings().use_slots == Some(false) {
        return;
    }
    let Some(sql) = context.seen.borrow().server.sql.clone() else { return };
    let Ok(server) = context.server() else { return };
    let (view, dynamic) = (context.view(), context.dynamic());
    let node = Node {
        own: context.id,
        cluster: &view.cluster,
        heard: &view.facts.iter().map(|(id, heard)| (*id, &*heard.facts)).collect(),
        silent: &context.reports(&view).without_slot(&view.cluster),
        dynamic: &dynamic,
        sql: &sql,
        holds_lease: view.lease.held,
        never_leads: context.never_leads(),
    };
    let Some(slots) = node.slots() else { return };
    for slot in
        slots.kept.iter().filter(|name| sql.slots.iter().any(|s| s.lost && s.name == **name))
    {
        tracing::warn!(
            "recreating {slot}, a slot that PostgreSQL has invalidated; the slot's member may \
             need to be reinitialized"
        );
    }
    let drop = to_drop(context, &slots, &sql);
    match server.change_slots(&slots.steps, &drop).await {
        Ok(changes) => {
            for problem in &changes.problems {
                context.warn_once(&format!("could not update a replication slot: {problem}"));
            }
            for (done, names) in [("created", &changes.created), ("dropped", &changes.dropped)] {
                if !names.is_empty() {
                    tracing::info!("{done} replication slots: {}", names.join(", "));
                }
            }
            if changes.created.len() + changes.dropped.len() > 0 {
                monitor::poll(context, 0).await;
            }
        }
        Err(problem) => {
            context.warn_once(&format!("could not update the replication slots: {problem}"))
        }
    }
}

/// Returns the slots to drop: idle slots, and slots that have been unclaimed for
/// `member_slots_ttl`. Warns about an unclaimed slot when it is first detected, halfway through
/// that time, and when it is dropped, then with the amount of WAL that it retained.
fn to_drop(context: &NodeContext, slots: &Slots, sql: &SqlFacts) -> Vec<String> {
    let dynamic = context.dynamic();
    // If the record is unreadable, no logical slot is dropped.
    let managed = logical::known(context).unwrap_or_default();
    let mut seen = context.seen.borrow_mut();
    let now = clock::now();
    let (to_warn, due) = slots.orphans(
        &mut seen.upkeep.orphans,
        sql,
        &dynamic,
        &|name| managed.is_managed(name),
        context.view().cluster.is_paused(),
        now,
    );
    for name in to_warn {
        let seconds = seen.upkeep.orphans.remaining_ms(&name, &dynamic, now).div_ceil(1000);
        let retains = format!(
            "replication slot {name} is unused and retains WAL; it will be dropped in {seconds} s \
             (member_slots_ttl)"
        );
        if slots.unclaimed.contains(&name) {
            tracing::warn!("{retains} unless its member returns");
        } else {
            tracing::warn!("{retains} unless it is listed in `slots` or `ignore_slots`");
        }
    }
    for slot in sql.slots.iter().filter(|slot| due.contains(&slot.name)) {
        let (name, held_bytes) = (&slot.name, slot.retained_bytes(sql.position()));
        tracing::warn!(
            "dropping the unused replication slot {name}, which retains {held_bytes} bytes of WAL"
        );
    }
    [slots.idle.clone(), due].concat()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::testing::server_with_facts;
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::Slot;
    use surus_pure::cluster::slots::Orphans;
    use surus_pure::cluster::state::Pause;
    use surus_pure::postgres::wal::lsn::Lsn;

    /// The operator manages the slots.
    #[actix::test]
    async fn slots_are_ignored_without_use_slots() {
        let checks_slots = async |use_slots: bool| {
            let node = FakeNode::new("");
            node.lease(1);
            node.configure(&json!({"postgresql": {"use_slots": use_slots}}));
            let old = Slot { name: "old".into(), physical: true, ..Slot::default() };
            node.set_sql_facts(SqlFacts { slots: vec![old], ..SqlFacts::default() });
            maintain_slots(&node.context).await;
            node.context.seen.borrow().upkeep.orphans != Orphans::default()
        };
        assert!(checks_slots(true).await && !checks_slots(false).await);
    }

    /// A lost member's slot retains WAL until the disk is full. An operator's temporarily absent
    /// consumer could not resume without its slot, and no slot is dropped during a pause (PA-43).
    #[actix::test]
    async fn slot_ttl_runs_only_for_unreachable_members() {
        let runs = async |name: &str, physical: bool, pause: Option<Pause>| {
            let node = FakeNode::new("");
            node.lease(1);
            node.update_view(|view| view.cluster.pause = pause);
            let restart_lsn = Lsn(7);
            let slot = Slot { name: name.into(), physical, restart_lsn, ..Slot::default() };
            node.set_sql_facts(SqlFacts { slots: vec![slot], ..SqlFacts::default() });
            maintain_slots(&node.context).await;
            node.context.seen.borrow().upkeep.orphans != Orphans::default()
        };
        assert!(runs("n2", true, None).await, "n2 is unreachable");
        assert!(!runs("n2", true, Some(Pause::default())).await);
        assert!(!runs("theirs", false, None).await, "the slot was not created through `slots`");
    }

    /// The slot retains WAL that no client needs.
    #[actix::test]
    async fn unclaimed_slot_is_dropped_after_ttl() {
        let node = FakeNode::new("");
        let slot = |name: &str| Slot { name: name.into(), physical: true, ..Slot::default() };
        let sql = SqlFacts { slots: vec![slot("n2"), slot("old")], ..SqlFacts::default() };
        let kept = vec![String::from("n2")];
        let mut slots = Slots { kept: kept.clone(), ..Slots::default() };
        assert!(to_drop(&node.context, &slots, &sql).is_empty(), "the slot's ttl has just started");
        node.context.dynamic.send_modify(|all| Arc::make_mut(all).member_slots_ttl_ms = 0);
        assert_eq!(to_drop(&node.context, &slots, &sql), ["old"]);
        slots.unclaimed = kept;
        assert_eq!(to_drop(&node.context, &slots, &sql), ["n2", "old"], "n2 is unreachable");
        slots.idle = vec![String::from("n3")];
        assert_eq!(to_drop(&node.context, &slots, &sql)[0], "n3", "n3 streams from another member");
    }

    /// The other members rely on the facts, and would count on dropped slots until the next poll.
    #[actix::test]
    async fn facts_are_refreshed_after_slot_changes() {
        let node = FakeNode::new("");
        node.lease(1);
        node.receive_facts(Facts { raft_id: 2, ..Facts::default() });
        node.context.dynamic.send_modify(|all| Arc::make_mut(all).member_slots_ttl_ms = 0);
        // The fake server returns a row for every statement, as if it had changed something.
        node.runs_at(server_with_facts(false, 1).await);
        let are_renewed = async |present: &[&str]| {
            let slot = |name: &str| Slot { name: name.into(), physical: true, ..Slot::default() };
            let slots = present.iter().map(|name| Slot { restart_lsn: Lsn(7), ..slot(name) });
            node.set_sql_facts(SqlFacts { slots: slots.collect(), ..SqlFacts::default() });
            maintain_slots(&node.context).await;
            node.context.seen.borrow().server.sql.as_ref().is_some_and(|sql| sql.timeline == 1)
        };
        assert!(are_renewed(&["old"]).await, "one slot was created and one was dropped");
        assert!(are_renewed(&["n2", "old"]).await, "one slot was dropped");
        assert!(!are_renewed(&["n2"]).await, "no change was needed");
    }
}
