//! Applies the limits of a fast shutdown to a shutdown that no stop operation supervises.
use super::long_step::record_progress;
use super::senders;
use crate::engine::context::Context;
use crate::engine::event::HostEvent;
use crate::model::host::Host;
use crate::postgres::smart_shutdown::Sessions;
use surus_pure::cluster::progress::{Measure, Progress, Step};
use surus_pure::cluster::stop::{StopLimits, takes_over_shutdown};
use surus_pure::operation::Operation;

/// The duration in ms of a smart shutdown that no longer waits for a session.
const SHUTDOWN_MS: u64 = 300;

pub(super) fn watch(host: &mut Host, ctx: &mut Context) {
    watch_smart_shutdown(host, ctx);
    let Some(daemon) = &mut host.daemon else { return };
    let known = daemon.shutdown.take();
    let Some(server) = host.postgres.server.as_ref().filter(|it| it.stopping) else { return };
    let is_supervised = daemon
        .all_flows()
        .filter_map(|flow| flow.work.as_ref()?.operation.as_ref())
        .any(|operation| matches!(operation, Operation::StopPostgres { .. }));
    let own = daemon.published.as_ref().filter(|_| !is_supervised);
    if !own.is_some_and(|own| takes_over_shutdown(daemon.core.cluster(), own)) {
        return;
    }
    let (now, generation) = (ctx.now, server.generation);
    let known = known.filter(|(of, _)| *of == generation);
    let mut step = known.map_or_else(|| Progress::begin(Step::Shutdown, now), |(_, step)| step);
    let advances = now >= server.hangs_until && !ctx.stands_still(host.at);
    step.observe(Measure { work: advances.then_some(now), share: None }, now);
    let limits = StopLimits::of(daemon.core.dynamic(), host.postgres.runs_as_primary());
    let total = limits.check_total(step.report(now).elapsed_s * 1000);
    match total.and_then(|()| step.check(limits.standstill_ms, now)) {
        Ok(()) => daemon.shutdown = Some((generation, step)),
        Err(_) => ctx.on_host(host.at, 100, HostEvent::PgStopped { generation, clean: false }),
    }
    senders::supervise(host, None, ctx);
    if advances {
        record_progress(host, ctx);
    }
}

/// Closes the daemon's sessions during a smart shutdown. Requests a fast shutdown if the daemon
/// takes the shutdown over. The daemon notices a smart shutdown one round after it has begun.
fn watch_smart_shutdown(host: &mut Host, ctx: &mut Context) {
    let (Some(daemon), Some(server)) = (&host.daemon, &mut host.postgres.server) else { return };
    let now = ctx.now;
    let planned = &mut ctx.environment.smart_shutdown;
    if let Some(request) = planned.take_if(|it| it.node == host.at && now >= it.at_ms) {
        let clients_until = now + request.clients_ms;
        server.smart_shutdown = Some(Sessions { clients_until, has_daemon: true });
        return ctx.log(host.at, "the operator requests a smart shutdown");
    }
    let Some(sessions) = &mut server.smart_shutdown else { return };
    sessions.has_daemon = false;
    let own = daemon.published.as_ref();
    let is_fast = own.is_some_and(|own| takes_over_shutdown(daemon.core.cluster(), own));
    if !server.stopping && (is_fast || sessions.have_ended(now)) {
        server.stopping = true;
        let stopped = HostEvent::PgStopped { generation: server.generation, clean: true };
        ctx.on_host(host.at, SHUTDOWN_MS, stopped);
    }
}
