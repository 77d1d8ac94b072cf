//! Prepares a planned stop: waits for the clients of slots, and runs a background checkpoint.
use super::long_step::prolong;
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::model::daemon::Progress::Again;
use crate::model::daemon::Work;
use crate::model::host::Host;
use crate::plan::long_steps::Kind;
use surus_pure::cluster::Millis;
use surus_pure::cluster::progress::{Measure, Progress, Step};
use surus_pure::cluster::slots::watch::Observation;
use surus_pure::cluster::stop::is_in_service;
use surus_pure::consensus::Consensus;
use surus_pure::node::requests::preparation::Outcome;
use surus_pure::node::situation::Situation;

/// The serial number in the events of the checkpoint. No flow has this number.
pub(crate) const SERIAL: u64 = 0;
/// The delay before the checkpoint begins. Some released scenarios time a fault within a switchover,
/// and depend on this value.
const START_MS: u64 = 10;
/// The size of a simulated WAL segment, which contains about 40 records.
const SEGMENT_BYTES: u64 = 4096;

fn observe(core: &Consensus, now: Millis, read: impl FnOnce(&Observation)) {
    let (own, cluster, dynamic) = (core.id(), core.cluster(), core.dynamic());
    let reports = &Vec::from_iter(core.reports(now).all());
    read(&Observation { own, cluster, dynamic, reports, segment_bytes: SEGMENT_BYTES, now });
}

/// Records the leader's slots. [`attend`] is not called while only WAL positions change.
pub(super) fn watch_slots(host: &mut Host, ctx: &Context) {
    let now = host.local(ctx);
    let Some(daemon) = &mut host.daemon else { return };
    observe(&daemon.core, now, |seen| daemon.preparation.slots.observe(seen));
}

/// Withholds the requests that must wait for a checkpoint, and starts that checkpoint. Returns true
/// if the situation may have been changed.
pub(super) fn attend(host: &mut Host, ctx: &mut Context, situation: &mut Situation) -> bool {
    let now = host.local(ctx);
    let Some(daemon) = &mut host.daemon else { return false };
    let is_node_flow = daemon.flows.first().is_some_and(|it| it.frame.cutover().is_none());
    let state = daemon.state().filter(|_| is_node_flow);
    let serves = daemon.published.as_ref().is_some_and(|own| is_in_service(own));
    let (preparation, cluster) = (&mut daemon.preparation, daemon.core.cluster());
    let was_active = preparation.is_active();
    observe(&daemon.core, now, |seen| {
        preparation.slots.observe(seen);
        preparation.clients.review(situation, state, seen, false);
    });
    if let Some(number) = preparation.review(situation, (state, cluster), || serves, now) {
        let (token, wait) = (ctx.next_serial(), START_MS + ctx.rng.between(20, 400));
        let work = Work { requested_at: ctx.now, ..Work::of(token, number, None) };
        daemon.checkpoint = Some((work, Progress::begin(Step::Checkpoint, now)));
        ctx.log(host.at, "writing a checkpoint before PostgreSQL is stopped");
        ctx.for_daemon(host.at, wait, DaemonEvent::Work { serial: SERIAL, token });
    }
    daemon.checkpoint.take_if(|(work, _)| preparation.standstill_ms(work.visit).is_none());
    was_active || preparation.is_active()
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
