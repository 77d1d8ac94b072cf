//! Maintains a node's physical replication slots.
use std::rc::Rc;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::node::archive::progress;
use crate::node::health::monitor;
use crate::node::slots::logical;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::clock;
use crate::postgres::Server;
use surus_pure::api::format::units;
use surus_pure::cluster::facts::sql::{Slot, SqlFacts};
use surus_pure::cluster::slots::Step;
use surus_pure::cluster::slots::retention::{Space, WalUse, retained_alone, retains_old_wal};
use surus_pure::node::slots::release::{RetentionDecision, Shortage};
use surus_pure::node::slots::{Node, Slots, keeps_unused_slots, release};
use surus_pure::postgres::slot::ARCHIVE_SLOT;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt};

/// The interval of [`WalRelease`] while a slot retains old WAL. `loop_wait` may be much longer.
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);

/// Calls `decide` with this node's last poll. Returns `None` if there is no poll, or if the
/// operator manages the slots.
fn with_node<T>(context: &NodeContext, decide: impl FnOnce(Node<'_>) -> Option<T>) -> Option<T> {
    if context.settings().use_slots == Some(false) {
        return None;
    }
    let sql = context.seen.borrow().server.sql.clone()?;
    let (view, dynamic) = (context.view(), context.dynamic());
    decide(Node {
        own: context.id,
        cluster: &view.cluster,
        heard: &view.facts.iter().map(|(id, heard)| (*id, &*heard.facts)).collect(),
        silent: &context.reports(&view).without_slot(&view.cluster),
        dynamic: &dynamic,
        sql: &sql,
        holds_lease: view.lease.held,
        never_leads: context.never_leads(),
    })
}

/// Creates, advances and drops this node's slots. Called by housekeeping.
pub async fn maintain_slots(context: &Rc<NodeContext>) {
    let Ok(server) = context.server() else { return };
    let archived = progress::current(context);
    let decide = |node: Node<'_>| {
        let begin_of = |number: u64, bytes: u64| Lsn(number.saturating_mul(bytes));
        let slots = node.slots()?.with_archive_slot(node, &archived, begin_of);
        Some((slots, release::holding_back_vacuum(node), node.sql.clone()))
    };
    let record_failure = |it| context.seen.borrow_mut().server.failures.physical_slots = it;
    let Some((mut slots, with_needless_xmin, sql)) = with_node(context, decide) else {
        return record_failure(None);
    };
    read_segment_size(context, &server, &sql).await;
    slots.steps.retain(|(name, _)| !context.seen.borrow().released_slots.contains(name));
    let is_lost = |name: &&String| sql.slots.iter().any(|s| s.lost && s.name == **name);
    for slot in slots.kept.iter().filter(|name| *name != ARCHIVE_SLOT).filter(is_lost) {
        tracing::warn!(
            "recreating {slot}, a slot that PostgreSQL has invalidated; the slot's member may \
             need to be reinitialized"
        );
    }
    let drop = to_drop(context, &slots, &sql);
    match server.change_slots(&slots.steps, &drop).await {
        Ok(changes) => {
            let is_missing = |(name, step): &(String, Step)| {
                *step == Step::Make && !changes.created.contains(name)
            };
            let is_refused = !changes.problems.is_empty() && slots.steps.iter().any(is_missing);
            record_failure(is_refused.then(|| changes.problems.join("; ")));
            for problem in &changes.problems {
                context.warn_of_failed_query(&format!(
                    "could not update a replication slot: {problem}"
                ));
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
        Err(problem) => context
            .warn_of_failed_query(&format!("could not update the replication slots: {problem}")),
    }
    for name in with_needless_xmin {
        if let Err(problem) = server.clear_xmin(&name).await {
            context.warn_of_failed_query(&format!(
                "could not clear the xmin of the unused replication slot {name}, which holds back \
                 VACUUM: {problem}"
            ));
        }
    }
}

/// Reads the WAL segment size once after each start of a standby, whose slot gaps depend on it.
async fn read_segment_size(context: &NodeContext, server: &Server, sql: &SqlFacts) {
    let started = &sql.postmaster_start_time;
    let is_known = context.seen.borrow().server.segment_bytes.iter().any(|(of, _)| of == started);
    if sql.in_recovery
        && !is_known
        && let Some(Some(bytes)) = server.segment_bytes().await.or_unknown("read the segment size")
    {
        context.seen.borrow_mut().server.segment_bytes = Some((started.clone(), bytes));
    }
}

/// Drops member slots before their WAL fills the disk. Logs the cause if that would not help.
#[derive(Default)]
pub(crate) struct WalRelease(Shortage);

impl Task for WalRelease {
    const SCOPE: Scope = Scope::Role;

    fn schedule(&self, context: &NodeContext) -> Schedule {
        match context.seen.borrow().server.sql.as_ref().is_some_and(retains_old_wal) {
            true => Schedule::Every(RELEASE_INTERVAL),
            false => Schedule::every_loop_wait(context),
        }
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let Some(space) = context.seen.borrow().wal_space.filter(|space| space.is_low()) else {
            self.0 = Shortage::default();
            return Ok(());
        };
        let server = context.server()?;
        let Some(wal) = inspect_if_endangered(context, &server, space).await? else {
            return Ok(());
        };
        let due = with_node(context, |node| match self.0.decide(node, space, wal) {
            RetentionDecision::Harmless => None,
            RetentionDecision::Warn(cause) => {
                context.warn_once(&cause.warning());
                None
            }
            RetentionDecision::Drop(due) => Some(announce_release(context, node, &due, space)),
        });
        let Some(due) = due else { return Ok(()) };
        context.seen.borrow_mut().released_slots = due.clone();
        let released = server.release_wal(&due).await;
        self.withdraw(context);
        monitor::poll(context, 0).await;
        released.context("could not free the WAL of a replication slot")
    }

    fn withdraw(&mut self, context: &NodeContext) {
        context.seen.borrow_mut().released_slots.clear();
    }
}

/// Returns the use of pg_wal if a slot retains more than the free space. pg_wal may have many
/// thousands of files, so it is not listed otherwise.
async fn inspect_if_endangered(
    context: &Rc<NodeContext>,
    server: &Server,
    space: Space,
) -> Result<Option<WalUse>, Problem> {
    if !context.seen.borrow().server.sql.as_ref().is_some_and(retains_old_wal) {
        return Ok(None);
    }
    monitor::poll(context, 0).await;
    let sql = with_node(context, |node| {
        let endangers = |slot| space.is_endangered_by(retained_alone(slot, node.sql));
        node.sql.slots.iter().any(endangers).then(|| node.sql.clone())
    });
    let Some(sql) = sql else { return Ok(None) };
    server.wal_use(&sql).await.map(Some).context("could not determine what is filling pg_wal")
}

/// Reports the slots that are about to be dropped, and returns their names.
fn announce_release(
    context: &NodeContext,
    node: Node<'_>,
    due: &[&Slot],
    space: Space,
) -> Vec<String> {
    for slot in due {
        let consequence = match slot.name == ARCHIVE_SLOT {
            true => "the archive has a gap unless another member archives that WAL",
            false => "its client may need the archive or a new copy",
        };
        let text = format!(
            "gave up the replication slot {} because it retained {} of WAL and only {} were free; \
             {consequence}",
            slot.name,
            units::size(slot.retained_bytes(node.sql.position())),
            units::size(space.free)
        );
        tracing::warn!("{text}");
        context.seen.borrow_mut().remarks.dropped_slot = Some((text, clock::now()));
    }
    due.iter().map(|slot| slot.name.clone()).collect()
}

/// Returns the slots to drop: idle slots, and slots that have been unclaimed for
/// `member_slots_ttl`. Warns about an unclaimed slot when it is first detected, halfway through
/// that time, and when it is dropped, then with the amount of WAL that it retained.
fn to_drop(context: &NodeContext, slots: &Slots, sql: &SqlFacts) -> Vec<String> {
    let dynamic = context.dynamic();
    // If the record is unreadable, no logical slot is dropped.
    let managed = logical::known(context).unwrap_or_default();
    let keeps_unused = with_node(context, |node| Some(keeps_unused_slots(node))) == Some(true);
    let mut seen = context.seen.borrow_mut();
    let now = clock::now();
    let (to_warn, due) = slots.orphans(
        &mut seen.upkeep.orphans,
        sql,
        &dynamic,
        &|name| managed.expires(name),
        keeps_unused,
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
    use surus_pure::cluster::slots::Orphans;
    use surus_pure::cluster::state::Pause;
    use surus_pure::postgres::state::PgState;

    /// An operator who alerts on warnings must not be woken by a planned stop.
    #[actix::test]
    async fn failed_query_is_no_warning_while_server_stops() {
        let node = FakeNode::new("");
        let stopping = node.context.override_state(PgState::Stopping);
        node.context.warn_of_failed_query("connection closed");
        assert_eq!(node.context.seen.borrow().warned, "");
        drop(stopping);
        node.context.warn_of_failed_query("connection closed");
        assert_eq!(node.context.seen.borrow().warned, "connection closed");
    }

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

    #[actix::test]
    async fn slot_rules_receive_lease_tags_and_reports() {
        for (holder, never_leads) in [(1, false), (2, true)] {
            let node = FakeNode::new(&format!("tags: {{nofailover: {never_leads}}}\n"));
            node.lease(holder);
            node.set_sql_facts(SqlFacts::default());
            let role = with_node(&node.context, |it| Some((it.holds_lease, it.never_leads)));
            assert_eq!(role, Some((holder == 1, never_leads)));
            let counts = || with_node(&node.context, |it| Some((it.heard.len(), it.silent.len())));
            node.receive_facts(Facts { raft_id: 2, ..Facts::default() });
            assert_eq!(counts(), Some((1, 0)));
            node.expire_reports();
            assert_eq!(counts(), Some((1, 1)));
        }
    }
}
