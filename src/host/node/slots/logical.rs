//! Manages a node's logical slots. The leader creates the permanent ones, and the replicas copy
//! them and the undeclared ones. A copy is never offered to a consumer that would miss changes.
mod gap;
mod promotion;
pub(crate) mod synchronization;

use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Mutex;

use crate::node::NodeContext;
use crate::node::health::monitor;
use crate::node::source;
use crate::node::standby::repair;
use crate::node::task::{Schedule, Scope, Task, during};
use crate::os::clock;
use crate::os::procfs::{blocking, blocking_serialized};
use crate::postgres::Server;
use crate::postgres::conf::files::ConfFiles;
use crate::postgres::replication::logical_slots::SlotSessions;
use crate::postgres::replication::physical_slots::{NO_FREE_SLOT, REFUSALS_MAX};
use crate::state_files::LOGICAL_SLOTS;
use promotion::evaluate_slots;
use surus_pure::backoff::{Backoff, Limits};
use surus_pure::cluster::RaftId;
use surus_pure::cluster::facts::slot_copies::SlotCopies;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::slots::logical::{LogicalSlotTracker, Step};
use surus_pure::cluster::slots::replica::Replica;
use surus_pure::cluster::slots::successor::Successor;
use surus_pure::cluster::slots::undeclared::{are_copied, is_undeclared};
use surus_pure::cluster::slots::unusable::unusable;
use surus_pure::node::standby::repair::Symptom;
use surus_pure::operation::Source;
use surus_pure::postgres::version::Feature;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt};

pub use gap::promote_with_gap;
pub use promotion::{check_slots_after_promotion, drop_unready};
pub use surus_pure::cluster::slots::logical::wanted;

/// SQLSTATEs for a slot copy that cannot be advanced: its WAL is gone, or its state is unusable.
const UNUSABLE_SQLSTATES: [&str; 2] = ["58P01", "55000"];
/// The delays after a slot could not be created, copied or advanced.
const DELAYS: Limits = Limits::up_to_a_minute(1_000);

/// Held while a thread writes the slot record. The thread of a dropped round keeps running, and must
/// not replace a newer record.
static STATE_FILE: Mutex<()> = Mutex::const_new(());

/// Returns the number of logical slots whose consumers could resume on this node.
pub fn count_ready(context: &NodeContext) -> usize {
    known(context).map_or(0, |known| known.count_ready(&wanted(&context.dynamic())))
}

/// Returns the state of each logical slot for this node's facts.
pub fn report(context: &NodeContext) -> Option<Box<SlotCopies>> {
    known(context).ok()?.report()
}

/// Returns this node's record of the slots.
///
/// # Errors
/// Returns an error if the state file cannot be read. The readiness of the copies is then unknown,
/// and no decision may be based on it.
pub fn known(context: &NodeContext) -> Result<LogicalSlotTracker, Problem> {
    if let Some(known) = &context.seen.borrow().upkeep.logical.known {
        return Ok(known.clone());
    }
    let server = context.server()?;
    let note = server.state_dir.join(LOGICAL_SLOTS);
    let text = server.files().read(&note)?;
    let known: LogicalSlotTracker = text.map_or(Ok(LogicalSlotTracker::default()), |text| {
        serde_json::from_str(&text)
            .context(format_args!("{} is corrupt; remove it", note.display()))
    })?;
    context.seen.borrow_mut().upkeep.logical.known = Some(known.clone());
    Ok(known)
}

/// Stores the slot record if it has changed or the last write failed.
async fn store_slot_state(
    context: &NodeContext,
    server: &Server,
    now: LogicalSlotTracker,
) -> Result<(), Problem> {
    if known(context)? == now && !context.seen.borrow().upkeep.logical.is_unwritten {
        return Ok(());
    }
    let text = serde_json::to_string(&now).map_err(|error| error.to_string())?;
    {
        let upkeep = &mut context.seen.borrow_mut().upkeep.logical;
        (upkeep.known, upkeep.is_unwritten) = (Some(now.clone()), true);
    }
    let (server, path) = (server.clone(), server.state_dir.join(LOGICAL_SLOTS));
    blocking_serialized(&STATE_FILE, move || server.files().write_state_file(&path, &text))
        .await??;
    let upkeep = &mut context.seen.borrow_mut().upkeep.logical;
    // A newer record may be waiting for its own write.
    upkeep.is_unwritten &= upkeep.known != Some(now);
    Ok(())
}

/// Changes the current slot record and stores it.
async fn update<T>(
    context: &NodeContext,
    server: &Server,
    change: impl FnOnce(&mut LogicalSlotTracker) -> T,
) -> Result<T, Problem> {
    let mut known = known(context)?;
    let result = change(&mut known);
    store_slot_state(context, server, known).await.map(|()| result)
}

/// Marks the slots as copies that are not ready before a former leader starts as a standby.
pub async fn mark_slots_unready(context: &NodeContext, server: &Server) {
    let recorded = update(context, server, LogicalSlotTracker::follow).await;
    let own = server.clone();
    let marked = server.held.changing(move || own.mark_slots_as_copies()).await;
    if let Err(problem) = recorded.and(marked.and_then(|it| it)) {
        tracing::warn!(
            "could not record that the copies of logical slots are not ready: {problem}"
        );
    }
}

/// Like [`mark_slots_unready`], for a former leader that keeps its data during a cutover. An undo
/// decides itself which undeclared slots are still valid.
pub async fn park_slots(context: &NodeContext, server: &Server) {
    mark_slots_unready(context, server).await;
    if let Err(problem) = update(context, server, LogicalSlotTracker::forget_undeclared).await {
        tracing::warn!("could not update the record of the logical slots: {problem}");
    }
}

/// Maintains the logical slots. PostgreSQL may take a long time to create or advance one.
#[derive(Default)]
pub(crate) struct LogicalSlots {
    /// The first copy that the last round had no time to advance.
    resume_at: Option<String>,
}

impl Task for LogicalSlots {
    // An advance may take minutes, and remains useful under another leader.
    const SCOPE: Scope = Scope::Role;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        match self.resume_at {
            Some(_) => Schedule::After(Duration::ZERO),
            None => Schedule::AfterHousekeeping,
        }
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let first = self.resume_at.take().unwrap_or_default();
        let is_idle = wanted(&context.dynamic()).is_empty()
            && known(context).is_ok_and(|known| known.is_empty())
            && !has_undeclared_work(context)
            && unusable_slots(context).is_empty()
            && synchronization::superseded(context).is_empty();
        if is_idle {
            self.withdraw(context);
            return Ok(());
        }
        let advances =
            reconcile_slots(context).await.context("could not maintain the logical slots")?;
        self.advance_copies(context, advances, &first).await
    }

    fn withdraw(&mut self, context: &NodeContext) {
        context.seen.borrow_mut().server.failures.logical_slots = None;
    }
}

/// A copy's name and database, and the position to which it must be advanced.
type Advance = (String, String, Lsn);

impl LogicalSlots {
    /// Advances the copies in the order of their names, beginning at `first`. No advance is
    /// interrupted, but none begins once the plan is older than `loop_wait`.
    async fn advance_copies(
        &mut self,
        context: &NodeContext,
        mut advances: Vec<Advance>,
        first: &str,
    ) -> Result<(), Problem> {
        advances.sort_by_key(|(name, ..)| (name.as_str() < first, name.clone()));
        let (server, stale_at) = (context.server()?, clock::now() + context.dynamic().loop_wait_ms);
        let (mut advances, mut outcome) = (advances.into_iter(), Ok(()));
        let mut sessions = SlotSessions::default();
        for (name, database, to) in advances.by_ref() {
            let advance = async {
                match server.advance_logical_slot(&mut sessions, &name, &database, to).await {
                    Err(problem) if is_unusable_error(&problem) => {
                        tracing::warn!(
                            name,
                            %problem,
                            "dropping an unusable copy of a logical slot"
                        );
                        drop_copy(context, &server, &name).await
                    }
                    advanced => advanced,
                }
            };
            let advanced = with_backoff(context, "advance", &name, advance).await;
            // A copy that cannot be advanced must not block the remaining copies.
            outcome = outcome
                .and(advanced.context(format_args!(
                    "could not advance the copy of the logical slot {name}"
                )));
            if clock::now() >= stale_at {
                break;
            }
        }
        self.resume_at = advances.next().map(|(name, ..)| name);
        outcome
    }
}

/// Runs one `step` for one slot. During the delay after a failure, returns that failure instead, so
/// that the other slots are maintained as often as before.
async fn with_backoff<T>(
    context: &NodeContext,
    step: &'static str,
    name: &str,
    work: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    let (key, conditions) = ((step, name.to_owned()), context.backoff_conditions());
    let mut backoff = Backoff::new(conditions);
    if let Some((earlier, problem)) = context.seen.borrow().upkeep.logical.failures.get(&key) {
        backoff = *earlier;
        if !backoff.is_due(clock::now(), conditions) {
            return Err(problem.clone());
        }
    }
    let result = Box::pin(work).await;
    backoff.record(clock::now(), DELAYS, &result);
    let failures = &mut context.seen.borrow_mut().upkeep.logical.failures;
    match &result {
        Ok(_) => failures.remove(&key),
        Err(problem) => failures.insert(key, (backoff, problem.clone())),
    };
    result
}

/// Returns true if this node or its leader has an undeclared slot, or if this replica has yet to
/// record which slots preceded it.
fn has_undeclared_work(context: &NodeContext) -> bool {
    let (view, dynamic) = (context.view(), context.dynamic());
    let lacks_survey = known(context).is_ok_and(|known| known.lacks_survey());
    let seen = context.seen.borrow();
    let Some(own) = seen.server.sql.as_ref().filter(|_| are_copied(&dynamic)) else { return false };
    let leader = view.cluster.lease.as_ref().and_then(|lease| view.facts.get(&lease.holder));
    let servers = leader.and_then(|heard| heard.facts.sql.as_ref()).into_iter().chain([own]);
    own.in_recovery && lacks_survey
        || servers.flat_map(|sql| &sql.slots).any(|slot| is_undeclared(slot, &dynamic))
}

fn successor(context: &NodeContext, sql: &SqlFacts) -> Option<Successor> {
    let view = context.view();
    let reports = context.reports(&view);
    Successor::of(context.id, &view.cluster, sql, |id| reports.get(*id))
}

fn unusable_slots(context: &NodeContext) -> Vec<String> {
    let seen = context.seen.borrow();
    let Some(sql) = &seen.server.sql else { return Vec::new() };
    unusable(successor(context, sql), sql, &context.dynamic())
}

/// Creates, copies and drops slots, and returns the advances that are due.
async fn reconcile_slots(context: &Rc<NodeContext>) -> Result<Vec<Advance>, Problem> {
    monitor::poll(context, 0).await;
    let Some(sql) = context.seen.borrow().server.sql.clone() else { return Ok(Vec::new()) };
    let server = context.server()?;
    for name in unusable_slots(context).iter().filter(|_| !context.view().cluster.is_paused()) {
        tracing::warn!(
            name,
            "dropping a logical slot that no consumer can use on this standby; list a slot in \
             `ignore_slots` to leave it unmanaged"
        );
        server.drop_slot_on_standby(name).await?;
    }
    synchronization::drop_superseded(context, &server).await?;
    if sql.in_recovery {
        if successor(context, &sql) == Some(Successor::Site) {
            update(context, &server, LogicalSlotTracker::forget_undeclared).await?;
        }
        return follow(context, &server, &sql).await;
    }
    during(context, Scope::Primary, lead(context, &server, &sql)).await.transpose()?;
    Ok(Vec::new())
}

async fn lead(context: &Rc<NodeContext>, server: &Server, sql: &SqlFacts) -> Result<(), Problem> {
    let (known, wanted) = (evaluate_slots(context, server, sql).await?, wanted(&context.dynamic()));
    // A slot that cannot be created must not block the remaining slots.
    let mut refused = Vec::new();
    let mut missing = wanted.iter().filter(|(name, _)| known.is_missing(name, &sql.slots));
    for (name, decoding) in missing.by_ref() {
        match with_backoff(context, "create", name, server.create_logical_slot(name, decoding))
            .await
        {
            Ok(()) => {
                match known.is_ready(name) {
                    true => tracing::warn!(
                        "created the logical slot {name} again because it was dropped; its \
                         consumer has missed the changes in between and must resynchronize"
                    ),
                    false => tracing::info!("created the logical slot {name}"),
                }
                monitor::poll(context, 0).await;
            }
            Err(problem) => {
                refused.push(format!("could not create slots.{name}: {problem}"));
                if problem.sqlstate() == Some(NO_FREE_SLOT) && refused.len() >= REFUSALS_MAX {
                    break;
                }
            }
        }
    }
    let unlisted = missing.count() + refused.len().saturating_sub(REFUSALS_MAX);
    refused.truncate(REFUSALS_MAX);
    refused.extend((unlisted > 0).then(|| format!("{unlisted} more slots are missing")));
    let refusal = (!refused.is_empty()).then(|| refused.join("; "));
    context.seen.borrow_mut().server.failures.logical_slots.clone_from(&refusal);
    refusal.map_or(Ok(()), |text| Err(text.into()))
}

async fn follow(
    context: &Rc<NodeContext>,
    server: &Server,
    sql: &SqlFacts,
) -> Result<Vec<Advance>, Problem> {
    let is_adopted = known(context)?.lacks_survey() && is_adopted(server).await?;
    let sql = &with_copies(server, sql).await?;
    let view = context.view();
    let report_of = |id: &RaftId| context.reports(&view).get(*id);
    let own = (context.id, context.never_leads());
    let Some(replica) = Replica::of_leader(own, &view.cluster, sql, report_of) else {
        return Ok(Vec::new());
    };
    let before = known(context)?;
    let mut now = before.clone();
    let steps = replica.plan(&context.dynamic(), is_adopted, &mut now);
    let is_new = |name: &str| now.is_ready(name) && !before.is_ready(name);
    for name in sql.slots.iter().map(|slot| slot.name.as_str()).filter(|name| is_new(name)) {
        tracing::info!(
            name,
            "the copy of this logical slot is ready; its consumer could resume on this node"
        );
    }
    store_slot_state(context, server, now.clone()).await?;
    let (mut staged, mut advances) = (Vec::new(), Vec::new());
    for (name, database, step) in &steps {
        match step {
            Step::Copy => {
                let is_staged =
                    with_backoff(context, "copy", name, stage(context, server, name)).await?;
                if is_staged && !now.awaits_operator(name) {
                    staged.push(name.as_str());
                }
            }
            Step::Drop => drop_copy(context, server, name).await?,
            Step::Advance(to) => advances.push((name.clone(), database.clone(), *to)),
        }
    }
    let has_clients = !staged.is_empty() && server.is_busy().await?;
    let view = context.view();
    // An unreachable member does not block the restart, whatever it last reported.
    let (own, others) = (context.id, &context.reports(&view).others());
    repair::report(context, Symptom::StagedSlots { names: &staged, own, others, has_clients });
    Ok(advances)
}

/// Returns `sql` with the copies among its slots identified.
async fn with_copies(server: &Server, sql: &SqlFacts) -> Result<SqlFacts, Problem> {
    Ok(SqlFacts { slots: server.find_copies(sql.slots.clone()).await?, ..sql.clone() })
}

/// Returns true if another program has started the running server.
async fn is_adopted(server: &Server) -> Result<bool, Problem> {
    let Some(postmaster) = server.postmaster_handle().await? else { return Ok(false) };
    let server = server.clone();
    Ok(!blocking(move || server.data().was_started_by_surus(postmaster.pid)).await??)
}

fn is_unusable_error(problem: &Problem) -> bool {
    problem.sqlstate().is_some_and(|code| UNUSABLE_SQLSTATES.contains(&code))
}

/// Drops this replica's copy of a slot. The slot is marked as not ready immediately, not at the
/// next check, so that a replica with a ready copy is preferred until a new copy exists.
async fn drop_copy(context: &NodeContext, server: &Server, name: &str) -> Result<(), Problem> {
    update(context, server, |known| known.drop_copy(name)).await?;
    if server.drop_slot_on_standby(name).await? {
        tracing::info!(name, "dropped the copy of a logical slot");
        update(context, server, |known| known.record_dropped(name)).await?;
    }
    Ok(())
}

/// Fetches the slot's state from the leader and stages it for the next start. Returns false while
/// this node lacks the required WAL.
async fn stage(context: &NodeContext, server: &Server, name: &str) -> Result<bool, Problem> {
    let view = context.view();
    let leader = view.cluster.leader().and_then(|leader| view.cluster.member_named(leader));
    let Some(at) = leader.and_then(|(_, member)| member.host_port()) else { return Ok(false) };
    let source = Source { host: at.host, port: at.port, ..Source::default() };
    server.stage_slot(&source::superuser_at(&context.postgresql()?, &source), name).await
}

/// Installs the staged slots before a start as a standby, if PostgreSQL can start with them under
/// `files`. A failure loses the slots but does not prevent the start.
pub async fn install(context: &NodeContext, server: &Server, files: &ConfFiles) {
    let setting = |name: &str| {
        let found = files.arguments.iter().find_map(|all| all.strip_prefix(&format!("--{name}=")));
        found.map(str::to_owned)
    };
    let is_logical = setting("wal_level").as_deref() == Some("logical");
    let max_slots =
        setting("max_replication_slots").and_then(|text| text.parse().ok()).unwrap_or(0);
    let usable = async {
        let names = update(context, server, |known| known.begin_start(&context.dynamic())).await?;
        let names = server.usable_staged(names).await?;
        let may_start = names.is_empty()
            || is_logical
            || server.version().await?.has(Feature::SLOTS_AT_REPLICA_LEVEL);
        Ok::<_, Problem>(if may_start { names } else { Vec::new() })
    };
    let (usable, own) = (Box::pin(usable).await, server.clone());
    // The other staged files are discarded, also after a failure.
    let names = usable.clone().unwrap_or_default();
    let work = server.held.changing(move || own.install_slots(&names, max_slots)).await;
    match usable.and(work.and_then(|installed| installed)) {
        Ok(names) if names.is_empty() => {}
        Ok(names) => tracing::info!("copied logical slots from the leader: {}", names.join(", ")),
        Err(problem) => {
            context.warn_of_failed_query(&format!("could not copy logical slots: {problem}"))
        }
    }
    synchronization::set_synced_flags(context, server).await;
}

#[cfg(test)]
mod tests;
