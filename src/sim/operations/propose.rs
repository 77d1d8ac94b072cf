//! Simulates the operations whose result the Raft log determines: `Propose`, `GiveUpVote` and
//! `AwaitReceived`. The outcome is routed to the flow by its ticket.
use crate::check::safety::{single_bootstrap, switchover};
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::engine::world::World;
use crate::model::daemon::Progress::{self, Again, Done};
use crate::model::daemon::Work;
use crate::model::host::Host;
use surus_pure::cluster::RaftId;
use surus_pure::cluster::failover::readiness::Readiness;
use surus_pure::cluster::failover::wal_received::receiver;
use surus_pure::cluster::state::command::Command;
use surus_pure::consensus::io::{Input, PROPOSE_MS_MAX};
use surus_pure::operation::Report;
use surus_pure::postgres::wal::lsn::Lsn;

/// Proposes a command and repeats it periodically, because "no quorum" is not a final outcome.
pub fn propose(world: &mut World, at: usize, work: &mut Work, mut command: Command) -> Progress {
    if let Some(daemon) = &world.hosts[at].daemon {
        daemon.unused_lease.declare(&mut command);
    }
    let ticket = *work.ticket.get_or_insert(work.token);
    if let Command::Initialised { copy, .. } = &mut command {
        *copy = world.hosts[at].postgres.cluster().map_or(0, |cluster| cluster.copy);
        single_bootstrap::published(&mut world.checks, &world.hosts[at]);
    }
    let finding = switchover::proposed(world, at, &command);
    world.checks.record("I-SW", finding);
    let input = Box::new(Input::Propose { ticket, command });
    world.ctx.for_daemon(at, 0, DaemonEvent::Input(input));
    Again(PROPOSE_MS_MAX)
}

pub fn give_up_vote(host: &Host, work: &mut Work, ctx: &mut Context) -> Progress {
    if work.ticket.is_none() {
        work.ticket = Some(work.token);
        let input = Box::new(Input::GiveUpVote { ticket: work.token });
        ctx.for_daemon(host.at, 0, DaemonEvent::Input(input));
    }
    Again(60_000)
}

pub fn await_ready(
    host: &Host,
    work: &mut Work,
    (member, checkpoint): (Option<&str>, Option<(u32, Lsn)>),
    ctx: &Context,
) -> Progress {
    let Some(daemon) = &host.daemon else { return Progress::failed("the daemon is not running") };
    let (now, cluster) = (host.local(ctx), daemon.core.cluster());
    let reports = daemon.core.reports(now);
    let report = |id: &RaftId| reports.get(*id);
    match work.candidate_wait.check(now, cluster, report, member, checkpoint) {
        Readiness::Ready(by) => Done(Report::Received { by }),
        Readiness::Waiting(_) => Again(100),
        Readiness::Refused(problem) => Progress::Failed(problem),
    }
}

/// Waits until `member`, or any member, has the WAL up to `end`. Fails as soon as the report of
/// `member` has expired.
pub(super) fn await_received(
    host: &Host,
    member: Option<&str>,
    end: (u32, Lsn),
    ctx: &Context,
) -> Progress {
    let Some(daemon) = &host.daemon else { return Progress::failed("the daemon is not running") };
    let report = |id: &RaftId| daemon.core.received_facts().get(id).map(|report| &*report.facts);
    let reports = daemon.core.reports(host.local(ctx));
    let is_lost = member.is_some_and(|name| reports.named(name).is_none());
    match receiver(daemon.core.cluster(), report, member, end) {
        Some(by) => Done(Report::Received { by: by.to_owned() }),
        None if is_lost => Progress::failed("the candidate does not respond"),
        None => Again(100),
    }
}
