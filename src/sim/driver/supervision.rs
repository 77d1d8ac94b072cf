//! Runs the `standby` flow of a simulated daemon, and carries out its orders.
use super::side_flows::Pending;
use crate::engine::context::Context;
use crate::model::daemon::Daemon;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::flow::standby::Standby;
use surus_pure::machine::Flow;
use surus_pure::node::standby::observed::Observed;
use surus_pure::node::standby::repair::{Repair, RepairOrder, Symptom};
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
        is_restart_pending: daemon.requests.wants_restart(),
    }
}

/// Carries out the repairs that `symptom` calls for. Returns true if there is one.
pub(crate) fn report(host: &mut Host, symptom: Symptom, ctx: &mut Context) -> bool {
    let orders = decide(host, symptom, ctx).unwrap_or_default();
    for RepairOrder { repair, reason } in &orders {
        ctx.log(host.at, reason);
        match *repair {
            Repair::Restart => {
                host.daemon.iter_mut().for_each(|daemon| daemon.requests.repair_restart = true);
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
fn decide(host: &mut Host, symptom: Symptom, ctx: &mut Context) -> Option<Vec<RepairOrder>> {
    let daemon = host.daemon.as_mut().filter(|daemon| daemon.journal_error.is_none())?;
    let mut supervisor = std::mem::take(&mut daemon.standby);
    let mut pending = Pending::new(host);
    let node = observed(host, host.daemon.as_ref()?, host.local(ctx));
    let orders = supervisor.observe(node, symptom, &mut pending);
    host.daemon.as_mut()?.standby = supervisor;
    pending.write(orders, host, ctx)
}
