//! Observes the clients of slots, and runs the background checkpoint that precedes a planned stop.
use super::long_step::prolong;
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::model::daemon::Progress::Again;
use crate::model::daemon::Work;
use crate::model::host::Host;
use crate::plan::long_steps::Kind;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::progress::{Measure, Progress, Step};
use surus_pure::cluster::slots::watch::Observation;
use surus_pure::consensus::Consensus;
use surus_pure::flow::planned_stop::Outcome;

/// The serial number in the events of the checkpoint. No flow has this number.
pub(crate) const SERIAL: u64 = 0;
/// The delay before the checkpoint begins. Some scenario files time a fault within a switchover, and
/// depend on this value.
const START_MS: u64 = 10;
/// The size of a simulated WAL segment, which contains about 40 records.
const SEGMENT_BYTES: u64 = 4096;

/// Returns what the wait for the clients of slots observes. `reports` are the unexpired reports.
pub(super) fn observation<'a>(
    core: &'a Consensus,
    reports: &'a [&'a Facts],
    now: Millis,
) -> Observation<'a> {
    let (own, cluster, dynamic) = (core.id(), core.cluster(), core.dynamic());
    Observation { own, cluster, dynamic, reports, segment_bytes: SEGMENT_BYTES, now }
}

/// Records the leader's slots. No situation is built while only WAL positions change.
pub(super) fn watch_slots(host: &mut Host, ctx: &Context) {
    let now = host.local(ctx);
    let Some(daemon) = &mut host.daemon else { return };
    let reports = Vec::from_iter(daemon.core.reports(now).all());
    daemon.preparation.slots.observe(&observation(&daemon.core, &reports, now));
}

/// Starts the `checkpoint` with this number, and abandons one for which no request waits any more.
pub(super) fn attend(host: &mut Host, ctx: &mut Context, checkpoint: Option<u64>) {
    let now = host.local(ctx);
    let Some(daemon) = &mut host.daemon else { return };
    if let Some(number) = checkpoint {
        let (token, wait) = (ctx.next_serial(), START_MS + ctx.rng.between(20, 400));
        let work = Work { requested_at: ctx.now, ..Work::new(token, number, None) };
        daemon.checkpoint = Some((work, Progress::begin(Step::Checkpoint, now)));
        ctx.log(host.at, "writing a checkpoint before PostgreSQL is stopped");
        ctx.for_daemon(host.at, wait, DaemonEvent::Work { serial: SERIAL, token });
    }
    let preparation = &daemon.preparation;
    daemon.checkpoint.take_if(|(work, _)| preparation.standstill_ms(work.visit).is_none());
}

/// Polls the checkpoint, which makes no progress while the disk is stuck.
pub(crate) fn proceed(host: &mut Host, token: u64, ctx: &mut Context) {
    let Some(daemon) = &mut host.daemon else { return };
    let Some((work, mut progress)) = daemon.checkpoint.take_if(|it| it.0.token == token) else {
        return;
    };
    let standstill_ms = daemon.preparation.standstill_ms(work.visit).unwrap_or_default();
    let (now, advances) = (host.local(ctx), !host.disk.stuck && !ctx.stands_still(host.at));
    progress.observe(Measure { work: advances.then_some(now), share: None }, now);
    let accepts = host.postgres.server.as_ref().is_some_and(|it| it.accepts && !it.stopping);
    let next = match () {
        () if !accepts => Err(Outcome::Failed),
        () if progress.check(standstill_ms, now).is_err() => Err(Outcome::Stalled),
        () if host.disk.stuck => Ok(200),
        () => match prolong(host, &work, (Kind::Checkpoint, None), ctx) {
            Some(Again(wait)) => Ok(wait),
            _ => Err(Outcome::Written),
        },
    };
    let Some(daemon) = &mut host.daemon else { return };
    match next {
        Ok(wait) => {
            daemon.checkpoint = Some((work, progress));
            ctx.for_daemon(host.at, wait, DaemonEvent::Work { serial: SERIAL, token });
        }
        Err(outcome) => {
            daemon.preparation.end(work.visit, outcome);
            host.notify_soon(ctx);
        }
    }
}
