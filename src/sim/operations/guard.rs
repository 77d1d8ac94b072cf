//! Simulates `ArmGuard` and `DisarmGuard`.
use crate::engine::context::Context;
use crate::model::daemon::Progress::{self, Again, Done, Failed};
use crate::model::guard::GuardProcess;
use crate::model::host::Host;
use surus_pure::guard::Grant;
use surus_pure::operation::Report;
use surus_pure::suspension::GuardOrder;

pub fn arm(host: &mut Host, epoch: u64, ctx: &mut Context) -> Progress {
    let (local, incarnation) = (host.local(ctx), ctx.next_serial());
    let Some(daemon) = &host.daemon else { return Progress::failed("the daemon is not running") };
    let lease = daemon.core.live_lease(local).filter(|(of, _)| *of == epoch);
    // The daemon arms the guard with the deadline from an acknowledged renewal.
    let lease = lease.filter(|_| daemon.lease_epoch == epoch);
    let Some((_, deadline)) = lease else { return Again(50) };
    let process = &mut host.guard.process;
    if process.as_ref().is_some_and(|guard| guard.fires && !guard.spent) {
        return Again(50);
    }
    let armed = process.as_ref().map_or((Grant::NONE, 0), |guard| (guard.page, guard.epoch));
    let page = match armed.0.armed_for(armed.1, epoch, deadline, local) {
        Ok(page) => page,
        Err(problem) => return Failed(problem),
    };
    let is_other_lease = armed.1 != epoch;
    match process.as_mut().filter(|guard| guard.epoch == epoch && !guard.spent) {
        Some(guard) => guard.page = page,
        None => *process = Some(GuardProcess::new(epoch, deadline, incarnation)),
    }
    if is_other_lease && host.postgres.is_suspended() {
        // The real guard stays the same process, and kills the server when it sees the new epoch.
        host.end_postgres(false, ctx);
    }
    host.guard.found_at = 0;
    (host.guard.order, host.guard.is_instructed) = (GuardOrder::INITIAL, false);
    host.guard.set_timer(host.postgres.is_active(), ctx);
    host.notify_bound(epoch, deadline, ctx);
    host.open_watchdog(ctx);
    Done(Report::Done)
}

pub fn disarm(host: &mut Host, ctx: &mut Context) -> Progress {
    let promoted = host.postgres.server.as_ref().is_some_and(|server| server.is_promoted);
    // A restore has no standby.signal, and accepts writes at the end of its recovery.
    let restores = host.postgres.runs() && host.postgres.cluster().is_some_and(|it| it.recovers);
    if host.postgres.runs_as_primary() || promoted || restores {
        return Progress::failed("PostgreSQL is still running, so the guard stays armed");
    }
    // A disarmed guard has no grant of the suspended server's lease, so it kills that server.
    if host.postgres.is_suspended() {
        host.end_postgres(false, ctx);
    }
    host.guard.disarm();
    Done(Report::Done)
}
