//! Runs the `standby` flow of a simulated daemon, and carries out its orders.
use std::io;

use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::daemon::Daemon;
use crate::model::disk::Disk;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::flow::standby::Standby;
use surus_pure::machine::Flow;
use surus_pure::machine::any::{AnyJournal, JournalEntry};
use surus_pure::node::repair::{Order, Repair, Symptom};
use surus_pure::node::standby::observed::Observed;
use surus_pure::node::standby::supervisor::Supervisor;
use surus_pure::node::status;
use surus_pure::postgres::version::Version;

/// The version of a simulated server, as far as the bypass of its archive depends on it.
pub(crate) const VERSION: Version = Version(150_000);

/// Continues the flow of an earlier daemon. The simulator has no `ahead.json`, and reads that
/// file's finding from the journal.
pub(crate) fn resume(host: &mut Host) {
    let Some(daemon) = &mut host.daemon else { return };
    daemon.standby = Supervisor::resume(host.disk.last_record(Standby::ID).as_ref());
    daemon.contradictions.ahead.extend(daemon.standby.recorded_evidence().cloned());
}

/// Calls `read` with the flow and the node's state. Returns `None` if no daemon is running.
pub(crate) fn inspect<T>(host: &Host, read: impl FnOnce(&Supervisor, Observed) -> T) -> Option<T> {
    let daemon = host.daemon.as_ref()?;
    // Only a symptom depends on the time.
    Some(read(&daemon.standby, observed(host, daemon, 0)))
}

fn observed<'a>(host: &'a Host, daemon: &'a Daemon, now: Millis) -> Observed<'a> {
    let accepts = host.postgres.server.as_ref().is_some_and(|server| server.accepts);
    let published = if accepts { daemon.published.as_ref() } else { None };
    Observed {
        now,
        name: &host.name,
        tags: &host.member.tags,
        dynamic: daemon.core.dynamic(),
        cluster: daemon.core.cluster(),
        is_failsafe: daemon.core.founding_record().promise.is_some(),
        phase: host.state().map(status::phase).unwrap_or_default(),
        copy: host.postgres.cluster().map_or(0, |cluster| cluster.copy),
        is_running: host.postgres.runs(),
        sql: published.and_then(|facts| facts.sql.as_ref()),
        version: accepts.then_some(VERSION),
        contradictions: &daemon.contradictions,
        is_restart_pending: daemon.requests.restart,
    }
}

/// The records of one symptom, which reach the disk before any order is carried out.
struct Pending {
    entries: Vec<JournalEntry>,
    keeps_inputs: bool,
}

impl AnyJournal for Pending {
    fn append(&mut self, entry: JournalEntry) -> io::Result<()> {
        self.entries.push(entry);
        Ok(())
    }

    fn keeps_inputs(&self) -> bool {
        self.keeps_inputs
    }
}

/// Carries out the repairs that `symptom` calls for. Returns true if there is one.
pub(crate) fn report(host: &mut Host, symptom: Symptom, ctx: &mut Context) -> bool {
    let orders = decide(host, symptom, ctx).unwrap_or_default();
    for Order { repair, reason } in &orders {
        ctx.log(host.at, reason);
        match *repair {
            Repair::Restart => {
                host.daemon.iter_mut().for_each(|daemon| daemon.requests.restart = true);
                host.notify_soon(ctx);
            }
            Repair::ResumeReplay => host.end_postgres(false, ctx),
            Repair::BeginTimeline(fork) => return report(host, Symptom::TimelineBegun(fork), ctx),
            Repair::EndConflict(_) => {
                host.postgres.server.iter_mut().for_each(|server| server.recovery.end_conflict());
            }
            // Every round of maintenance applies the current sources.
            Repair::Reconfigure | Repair::Postpone => {}
        }
    }
    !orders.is_empty()
}

/// Returns `None` if no daemon is running, or if it could not write its journal.
fn decide(host: &mut Host, symptom: Symptom, ctx: &mut Context) -> Option<Vec<Order>> {
    let daemon = host.daemon.as_mut().filter(|daemon| daemon.journal_error.is_none())?;
    let mut supervisor = std::mem::take(&mut daemon.standby);
    let mut pending = Pending { entries: Vec::new(), keeps_inputs: host.disk.keeps_inputs() };
    let node = observed(host, host.daemon.as_ref()?, host.local(ctx));
    let orders = supervisor.observe(node, symptom, &mut pending);
    let daemon = host.daemon.as_mut()?;
    daemon.standby = supervisor;
    let written = pending.entries.into_iter().try_for_each(|entry| {
        ctx.log(host.at, &describe(&entry));
        write(daemon, &mut host.disk, entry)
    });
    written.and(orders).map_err(|error| daemon.journal_error = Some(error)).ok()
}

fn describe(JournalEntry { flow, from, to, cause, .. }: &JournalEntry) -> String {
    match from {
        Some(from) => format!("{flow} {from} → {to}, because {cause}"),
        None => format!("{flow} begins in {to}"),
    }
}

fn write(daemon: &mut Daemon, disk: &mut Disk, entry: JournalEntry) -> io::Result<()> {
    let transition = entry.from.clone().map(|from| (from, entry.to.clone()));
    disk.append(entry)?;
    daemon.standby_transitions.extend(transition);
    Ok(())
}

/// Records the flow's transitions for the coverage, and fences a daemon whose write has failed.
/// Returns true if it did the latter.
pub(crate) fn finish_event(world: &mut World, at: usize) -> bool {
    let Some(daemon) = &mut world.hosts[at].daemon else { return false };
    for (from, to) in daemon.standby_transitions.drain(..) {
        world.checks.record_transition(Standby::ID, &from, &to);
        world.checks.costs.count_record(at);
    }
    let Some(error) = daemon.journal_error.take() else { return false };
    world.flows(at).fence(&error);
    true
}
