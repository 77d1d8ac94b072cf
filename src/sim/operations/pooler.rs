//! Simulates `HoldClients`, which waits for the answers of the members' poolers.
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::model::daemon::Progress::{self, Again, Done, Failed};
use crate::model::daemon::Work;
use crate::model::host::Host;
use surus_pure::cluster::pooler::Drain;
use surus_pure::operation::Report;

const POLL_MS: u64 = 20;

pub fn hold_clients(host: &mut Host, work: &Work, drain: Drain, ctx: &mut Context) -> Progress {
    let now = host.local(ctx);
    let Some(daemon) = &mut host.daemon else {
        return Progress::failed("the daemon is not running");
    };
    if work.polls == 1 {
        daemon.pooler_facts.hold = Some(work.token);
        ctx.for_daemon(host.at, 0, DaemonEvent::Fresh { round: 0 });
    }
    let reports = daemon.core.reports(now);
    let progress = drain.progress(work.token, daemon.core.cluster(), |id| reports.get(id));
    if progress.is_pending && u64::from(work.polls) * POLL_MS < drain.timeout_ms {
        return Again(POLL_MS);
    }
    daemon.pooler_facts.undrained.clone_from(&progress.undrained);
    progress.undrained.map_or(Done(Report::Done), |undrained| Failed(undrained.into()))
}
