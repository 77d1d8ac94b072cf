//! Prolongs the operations that perform a long step themselves, and reports their progress.
use crate::engine::context::Context;
use crate::model::daemon::Progress::{self, Again};
use crate::model::daemon::Work;
use crate::model::host::Host;
use crate::model::long_steps::Worker;
use crate::plan::long_steps::Kind;

/// The interval at which a long step is measured, in ms.
const MEASURE_MS: u64 = 500;

/// Polls an operation that would otherwise finish now. Returns `None` unless it is a long step that
/// has time left. `source` is the node from which it copies.
pub(crate) fn prolong(
    host: &mut Host,
    work: &Work,
    (kind, source): (Kind, Option<usize>),
    ctx: &mut Context,
) -> Option<Progress> {
    ctx.begin_step(host.at, (kind, Worker::Operation(work.token)), work.requested_at, source);
    let remaining_ms = ctx.remaining_ms(host.at, &[kind])?;
    record_progress(host, ctx);
    Some(Again(remaining_ms.min(MEASURE_MS)))
}

/// Postpones the timeout of the flow's state, unless the host's long step stands still.
pub(crate) fn record_progress(host: &mut Host, ctx: &Context) {
    if !ctx.stands_still(host.at) {
        host.daemon.iter_mut().for_each(|daemon| daemon.advanced_at = Some(ctx.now));
    }
}
