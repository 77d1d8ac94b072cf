//! Simulates `StartPostgres`, `StopPostgres`, `Checkpoint`, `WriteBuffers` and `ShipWal`.
use super::data_directory::adopt_if_ours;
use super::{guard, sync};
use crate::driver::long_step::{prolong, record_progress};
use crate::driver::supervision::VERSION;
use crate::driver::{facts, senders, supervision, wal_sources};
use crate::engine::context::Context;
use crate::engine::event::{DaemonEvent, HostEvent};
use crate::engine::world::World;
use crate::model::daemon::Progress::{self, Again, Done};
use crate::model::daemon::{Daemon, Work};
use crate::model::host::Host;
use crate::model::long_steps::Worker;
use crate::plan::long_steps::Kind;
use crate::postgres::Postgres;
use crate::postgres::blocking::is_blocked;
use crate::postgres::logical_slots::install;
use crate::postgres::recovery::Blocker;
use crate::postgres::replication::{needs_more_wal, node_of};
use crate::postgres::wal::Wal;
use surus_pure::cluster::failover::lost_wal::Evidence;
use surus_pure::cluster::progress::{Measure, Progress as StepProgress, Step};
use surus_pure::cluster::stop::{StopLimits, writes_buffers_first};
use surus_pure::cluster::sync::names_before_promotion;
use surus_pure::config::Dynamic;
use surus_pure::consensus::io::Input;
use surus_pure::flow::node::State;
use surus_pure::flow::planned_stop::Outcome;
use surus_pure::node::standby::archive_bypass::Start;
use surus_pure::node::standby::recovery::start_gives_way;
use surus_pure::node::standby::repair::Symptom;
use surus_pure::node::status;
use surus_pure::operation::{Report, StartAs, StopMode};

/// A copy's start is abandoned after this many polls without WAL, as in production.
const NO_WAL_POLLS_MAX: u32 = 400;
/// The maximum time until the progress of a recovery is first measured, in ms.
const MEASURE_MS_MAX: u64 = 10_000;

pub fn start(world: &mut World, at: usize, work: &mut Work, start_as: &StartAs) -> Progress {
    let nodes = world.hosts.len();
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    // The lease can outlast a reboot, so the daemon arms the guard again for a restored cluster.
    if let StartAs::Restored { epoch, .. } = start_as
        && host.guard.armed_epoch(ctx.now) != Some(*epoch)
        && let progress @ (Again(_) | Progress::Failed(_)) = guard::arm(host, *epoch, ctx)
    {
        return progress;
    }
    let recovers = host.postgres.cluster().is_some_and(|cluster| cluster.recovers);
    let (standby, source) = match start_as {
        StartAs::Primary { .. } => (false, None),
        StartAs::Standby { source } => (true, source.as_ref()),
        StartAs::Restored { .. } => (recovers, None),
    };
    let upstream = source.and_then(|source| node_of(source, nodes));
    if !adopt_if_ours(host, ctx) {
        return Progress::failed("the data directory contains a different cluster");
    }
    if work.generation.is_none() {
        work.restore_timeout_ms = restore_timeout_ms(host, start_as);
    }
    let Some(server) = &host.postgres.server else {
        return begin(host, work, start_as, (standby, upstream), ctx);
    };
    if server.stopping {
        return Again(100);
    }
    if matches!(start_as, StartAs::Restored { .. }) {
        return Done(Report::Done);
    }
    if server.in_recovery != standby {
        return Progress::failed("PostgreSQL is already running in a different role");
    }
    let (accepts, lacks_archive) = (server.accepts, server.recovery.lacks_archive);
    let has_hung =
        server.recovery.has_timed_out(Blocker::RestoreCommand, work.restore_timeout_ms, ctx.now);
    if source.is_some() && source != server.recovery.selected.as_ref() {
        wal_sources::write(host, source, ctx);
        host.postgres.server.iter_mut().for_each(|it| it.recovery.lacks_archive |= lacks_archive);
    }
    if accepts {
        let postgres = &mut host.postgres;
        postgres.on_trial |= std::mem::take(&mut postgres.unproven);
        return Done(position(postgres));
    }
    if has_hung {
        let progress = restart(host, work, (start_as, upstream), true, ctx);
        supervision::report(host, Symptom::ArchiveSkipped, ctx);
        return progress;
    }
    let builds = host.daemon.as_ref().is_some_and(Daemon::is_building);
    let lacks_wal = work.polls > NO_WAL_POLLS_MAX && needs_more_wal(world, at);
    if builds && lacks_wal {
        return Progress::failed("PostgreSQL is waiting for WAL that no server sends");
    }
    let (host, ctx) = (&mut world.hosts[at], &world.ctx);
    let elapsed_s =
        measure(host, work, Step::Recovery, lacks_wal, ctx).report(host.local(ctx)).elapsed_s;
    match gives_way(host, elapsed_s * 1000) {
        true => Progress::failed("PostgreSQL has not started within primary_start_timeout"),
        false => Again(50),
    }
}

/// Measures the recovery that an operation awaits. It makes progress unless it is blocked, lacks
/// WAL or is a long step that stands still.
pub(super) fn measure<'a>(
    host: &mut Host,
    work: &'a mut Work,
    step: Step,
    lacks_wal: bool,
    ctx: &Context,
) -> &'a StepProgress {
    let now = host.local(ctx);
    let recovery = work.recovery.get_or_insert_with(|| StepProgress::begin(step, now));
    if !lacks_wal && !is_blocked(host) && host.postgres.is_active() && !ctx.stands_still(host.at) {
        recovery.observe(Measure::of_work(now), now);
        record_progress(host, ctx);
    }
    recovery
}

pub(super) fn gives_way(host: &Host, elapsed_ms: u64) -> bool {
    let phase = host.state().map(status::phase).unwrap_or_default();
    host.daemon.as_ref().is_some_and(|Daemon { core, .. }| {
        start_gives_way(phase, elapsed_ms, core.dynamic(), core.another_can_lead())
    })
}

fn restore_timeout_ms(host: &Host, start_as: &StartAs) -> Option<u64> {
    let StartAs::Standby { source } = start_as else { return None };
    let start = Start { has_upstream: source.is_some(), needs_former_archive: false };
    supervision::inspect(host, |it, node| it.start_timeout_ms(node, start, VERSION))?
}

/// Stops a server whose recovery is blocked and starts it again within the same operation.
pub(super) fn restart(
    host: &mut Host,
    work: &mut Work,
    (start_as, upstream): (&StartAs, Option<usize>),
    lacks_archive: bool,
    ctx: &mut Context,
) -> Progress {
    let standby = matches!(start_as, StartAs::Standby { .. });
    let text = format!("PostgreSQL is restarted (standby: {standby}, archive: {})", !lacks_archive);
    ctx.log(host.at, &text);
    host.end_postgres(false, ctx);
    work.generation = None;
    let progress = begin(host, work, start_as, (standby, upstream), ctx);
    host.postgres.server.iter_mut().for_each(|it| it.recovery.lacks_archive |= lacks_archive);
    progress
}

fn begin(
    host: &mut Host,
    work: &mut Work,
    start_as: &StartAs,
    (standby, upstream): (bool, Option<usize>),
    ctx: &mut Context,
) -> Progress {
    if work.generation.is_some() {
        return Progress::failed("PostgreSQL did not start");
    }
    supervision::report(host, Symptom::ServerExited, ctx);
    if let StartAs::Primary { epoch } | StartAs::Restored { epoch, .. } = start_as
        && host.guard.armed_epoch(ctx.now) != Some(*epoch)
    {
        return Progress::failed("the guard is not armed for this epoch");
    }
    if !standby && let Some(progress) = check_lost_wal(host, ctx) {
        return progress;
    }
    if ctx.now < host.port_taken_until {
        return Progress::failed("PostgreSQL did not start: its port is in use by another process");
    }
    if standby {
        install(host);
        let names = standby_sync_names(host);
        // A promotion keeps the setting that it has written.
        let is_promoted = host.state() == Some(State::Promoting);
        if let Some(cluster) = host.postgres.cluster_mut().filter(|_| !is_promoted) {
            names.clone_into(&mut cluster.synchronous_standby_names);
        }
    } else {
        sync::require_standby_at_start(host, ctx);
    }
    let Some(generation) = host.postgres.start(standby, upstream) else {
        return Progress::failed("there is no complete data directory");
    };
    if let StartAs::Standby { source } = start_as {
        wal_sources::write_at_start(host, source.as_ref(), ctx);
    }
    work.generation = Some(generation);
    host.postgres.server.iter_mut().for_each(|it| it.named_at = (!standby).then_some(ctx.now));
    host.guard.notice_server(ctx);
    ctx.begin_step(host.at, (Kind::Recovery, Worker::Server(generation)), work.requested_at, None);
    let ready = ctx.rng.between(100, ctx.plan.start_ms_max);
    ctx.on_host(host.at, ready, HostEvent::PgReady { generation });
    Again(ready.min(MEASURE_MS_MAX) + 1)
}

/// Returns `None` if the stopped primary has all WAL that it is known to have written.
fn check_lost_wal(host: &Host, ctx: &mut Context) -> Option<Progress> {
    let (core, wal) = (&host.daemon.as_ref()?.core, &host.postgres.cluster()?.wal);
    let view = core.view(host.local(ctx));
    let evidence = Evidence::of(&view);
    let awaited = evidence.awaited(core.started_at(), view.now);
    for &id in &awaited {
        ctx.for_daemon(host.at, 0, DaemonEvent::Input(Box::new(Input::AskMember { id })));
    }
    if !awaited.is_empty() {
        return Some(Again(50));
    }
    let checked = evidence.written(wal.timeline())?.check((wal.timeline(), wal.lsn()));
    checked.err().map(Progress::Failed)
}

/// Returns the synchronous_standby_names of this node's server while it is a standby.
fn standby_sync_names(host: &Host) -> &'static str {
    let core = host.daemon.as_ref().map(|daemon| &daemon.core);
    let names = core.and_then(|core| names_before_promotion(core.cluster(), core.dynamic()));
    names.unwrap_or_default()
}

pub fn stop(host: &mut Host, work: &mut Work, mode: StopMode, ctx: &mut Context) -> Progress {
    host.forbid_suspension();
    let (hangs, limits) = (ctx.fails(), stop_limits(host));
    let Some(server) = &mut host.postgres.server else {
        return Done(shutdown(host));
    };
    let generation = server.generation;
    if work.generation == Some(generation) {
        let advances =
            work.shutdown.is_some() && ctx.now >= server.hangs_until && !ctx.stands_still(host.at);
        if advances {
            record_progress(host, ctx);
        }
        senders::supervise(host, work.before_stop.as_ref().and_then(|it| it.sql.as_ref()), ctx);
        if must_escalate(work, limits, advances, ctx.now) {
            let took = ctx.rng.between(10, 300);
            ctx.on_host(host.at, took, HostEvent::PgStopped { generation, clean: false });
        }
        return Again(50);
    }
    work.generation = Some(generation);
    work.before_stop = host.daemon.as_ref().and_then(|daemon| daemon.published.clone());
    work.shutdown = (mode == StopMode::Fast).then(|| StepProgress::begin(Step::Shutdown, ctx.now));
    let (took, clean) = match mode {
        StopMode::Immediate => (ctx.rng.between(10, 300), false),
        // If the daemon does not escalate, for example because it was killed, the server crashes.
        StopMode::Fast if hangs => {
            let took = limits.standstill_ms + ctx.rng.between(1_000, 1_300);
            server.hangs_until = ctx.now + took;
            (took, false)
        }
        StopMode::Fast => (ctx.rng.between(30, 1200), true),
    };
    if clean && server.accepts && !server.stopping {
        ctx.begin_step(
            host.at,
            (Kind::Shutdown, Worker::Server(generation)),
            work.requested_at,
            None,
        );
    }
    server.stopping = true;
    ctx.on_host(host.at, took, HostEvent::PgStopped { generation, clean });
    Again(took.min(500) + 1)
}

fn stop_limits(host: &Host) -> StopLimits {
    let is_primary = host.postgres.runs_as_primary();
    match &host.daemon {
        Some(daemon) => StopLimits::of(daemon.core.dynamic(), is_primary),
        None => StopLimits::of(&Dynamic::default(), is_primary),
    }
}

/// Measures a fast shutdown. Returns true once, when it must become an immediate shutdown.
fn must_escalate(work: &mut Work, limits: StopLimits, advances: bool, now: u64) -> bool {
    let ended = work.shutdown.take_if(|step| {
        step.observe(Measure { work: advances.then_some(now), share: None }, now);
        let total = limits.check_total(step.report(now).elapsed_s * 1000);
        total.and_then(|()| step.check(limits.standstill_ms, now)).is_err()
    });
    ended.is_some()
}

pub fn checkpoint(host: &mut Host, work: &mut Work, ctx: &mut Context) -> Progress {
    match background_outcome(host) {
        Some(Outcome::Written) => Done(position(&host.postgres)),
        Some(Outcome::Failed | Outcome::Stalled) => {
            Progress::failed("the checkpoint before the stop failed")
        }
        None => write(host, work, ctx),
    }
}

fn background_outcome(host: &Host) -> Option<Outcome> {
    host.daemon.as_ref()?.preparation.outcome()
}

pub(super) fn write_buffers(world: &mut World, at: usize, work: &Work) -> Progress {
    let host = &mut world.hosts[at];
    if work.polls == 1 && !writes_buffers_first(&facts::own(host, None, &world.remote, &world.ctx))
    {
        return Done(Report::Done);
    }
    if background_outcome(host).is_some() {
        return Done(Report::Done);
    }
    match write(host, work, &mut world.ctx) {
        Again(wait) => Again(wait),
        _ => Done(Report::Done),
    }
}

/// Writes a checkpoint, which makes no progress while the disk is stuck.
fn write(host: &mut Host, work: &Work, ctx: &mut Context) -> Progress {
    if !host.disk.stuck {
        record_progress(host, ctx);
    }
    match work.polls {
        _ if !host.postgres.runs() => Progress::failed("PostgreSQL is not running"),
        _ if host.disk.stuck => Again(200),
        1 => Again(ctx.rng.between(20, 400)),
        _ => prolong(host, work, (Kind::Checkpoint, None), ctx)
            .unwrap_or_else(|| Done(position(&host.postgres))),
    }
}

/// Succeeds immediately, because the simulated other site never reads this site's archive.
pub fn ship_wal() -> Progress {
    Done(Report::Done)
}

/// Returns the position of the shutdown checkpoint, if this cluster's data has one.
fn shutdown(host: &Host) -> Report {
    let clean = host.postgres.cluster().is_some_and(|cluster| cluster.clean);
    if clean && host.holds_known_cluster() != Some(false) {
        position(&host.postgres)
    } else {
        Report::Done
    }
}

fn position(postgres: &Postgres) -> Report {
    let at = |wal: &Wal| Report::At { timeline: wal.timeline(), lsn: wal.lsn() };
    postgres.cluster().map_or(Report::Done, |cluster| at(&cluster.wal))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::quiet_cluster;
    use surus_pure::config::FAST_STOP_MS_MAX;

    /// Otherwise the cluster would seem settled during the delay, and P5 would report a stuck node.
    #[test]
    fn delayed_shutdown_is_tracked_until_it_ends() {
        let (mut world, leader) = quiet_cluster();
        let World { hosts, ctx, .. } = &mut world;
        let host = &mut hosts[(leader + 1) % 3];
        let mut hangs_for = |operations_fail: u64| {
            ctx.plan.operations_fail = operations_fail;
            stop(host, &mut Work::new(1, 1, None), StopMode::Fast, ctx);
            let server = host.postgres.server.as_ref().expect("the server is still running");
            server.hangs_until.saturating_sub(ctx.now)
        };
        assert_eq!(hangs_for(0), 0);
        assert!(hangs_for(1_000) > FAST_STOP_MS_MAX);
    }
}
