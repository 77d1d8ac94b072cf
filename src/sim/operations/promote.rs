//! Simulates `Promote` and `RunPrePromote`.
use super::data_directory::adopt_if_ours;
use super::{start_stop, sync};
use crate::engine::context::Context;
use crate::engine::event::HostEvent;
use crate::model::daemon::Progress::{self, Again, Done};
use crate::model::daemon::Work;
use crate::model::host::Host;
use crate::model::long_steps::Worker;
use crate::plan::long_steps::Kind;
use crate::postgres::blocking::is_blocked;
use crate::postgres::logical_slots::after_promotion;
use crate::postgres::recovery::Blocker;
use surus_pure::cluster::failover::lost_wal::Evidence;
use surus_pure::cluster::failover::lost_wal::elected::Elected;
use surus_pure::cluster::failover::promotion_progress::{PromotionTimeouts, has_led_before};
use surus_pure::cluster::progress::Step;
use surus_pure::cluster::sync::STRICT_PLACEHOLDER;
use surus_pure::guard::{awaits_lease, covers};
use surus_pure::node::promotion_restarts::{Obstacle, PromotionRestarts, Restart};
use surus_pure::operation::{Report, StartAs};
use surus_pure::problem::Problem;

pub fn promote(host: &mut Host, work: &mut Work, wanted: u32, ctx: &mut Context) -> Progress {
    let fails = ctx.fails();
    let Some(server) = &host.postgres.server else {
        return Progress::failed("PostgreSQL is not running");
    };
    let (generation, writes) = (server.generation, server.accepts && !server.in_recovery);
    let is_first_poll = work.generation.is_none();
    if is_first_poll && let Some(progress) = unless_guarded(host, ctx) {
        return progress;
    }
    work.generation.get_or_insert(generation);
    if (is_first_poll || writes) && !adopt_if_ours(host, ctx) {
        return Progress::failed("the data directory contains a different cluster");
    }
    if writes {
        let Some(cluster) = host.postgres.cluster() else {
            return Progress::failed("the data directory is missing");
        };
        let (timeline, way) = (cluster.wal.timeline(), cluster.wal.history());
        if !is_first_poll {
            record_first_sync_names(host, timeline);
        }
        after_promotion(host, ctx);
        return Done(Report::Promoted { timeline, way });
    }
    let retry_ms = host.daemon.as_ref().map_or(0, |it| it.core.dynamic().retry_timeout_ms);
    let timeouts = PromotionTimeouts::new(false, retry_ms);
    let promotion = start_stop::measure(host, work, Step::Promotion, false, ctx);
    if let Err(problem) = promotion.check(timeouts.standstill_ms, host.local(ctx)) {
        return Progress::Failed(problem);
    }
    let recovery = ctx.long_step(host.at).filter(|step| step.kind == Kind::Recovery);
    let awaited_ms = recovery.map(|step| ctx.now - step.began_at.max(work.requested_at));
    if awaited_ms.is_some_and(|ms| start_stop::gives_way(host, ms)) {
        return Progress::failed("PostgreSQL has not started within primary_start_timeout");
    }
    if is_first_poll {
        if fails || is_refused(ctx) {
            return Progress::failed("pg_ctl promote failed");
        }
        if has_led(host, wanted, ctx) {
            return Done(Report::HasLed);
        }
        if let Err(problem) = check_elected_wal(host) {
            return Progress::Failed(problem);
        }
        work.restarts = Some(PromotionRestarts::new(host.local(ctx), timeouts));
        // A server that waits for a hanging command replays nothing.
        if !is_blocked(host) {
            let step = (Kind::Promotion, Worker::Server(generation));
            ctx.begin_step(host.at, step, work.requested_at, None);
        }
        sync::name_first_standbys(host, work, wanted, ctx);
        request_promotion(host, wanted, ctx);
    } else if host.postgres.responds() && std::mem::take(&mut work.promotes_again) {
        if let Some(progress) = unless_guarded(host, ctx) {
            return progress;
        }
        if let Err(problem) = check_elected_wal(host) {
            return Progress::Failed(problem);
        }
        request_promotion(host, wanted, ctx);
    }
    restart_if_blocked(host, work, ctx).unwrap_or(Again(50))
}

fn check_elected_wal(host: &Host) -> Result<(), Problem> {
    let elected = host.daemon.as_ref().and_then(|it| Elected::of(it.core.cluster(), &host.name));
    let Some((elected, cluster)) = elected.zip(host.postgres.cluster()) else { return Ok(()) };
    elected.check(&host.name, (cluster.wal.timeline(), cluster.wal.lsn()))
}

/// Returns true while the environment makes every request for a promotion fail.
fn is_refused(ctx: &mut Context) -> bool {
    let period = ctx.environment.promotion_fails_ms;
    let is_refused = period.is_some_and(|(from, until)| (from..until).contains(&ctx.now));
    if is_refused {
        ctx.faulted_at = ctx.now;
    }
    is_refused
}

fn request_promotion(host: &mut Host, wanted: u32, ctx: &mut Context) {
    let Some(server) = &mut host.postgres.server else { return };
    (server.next_timeline, server.is_promoted) = (wanted, true);
    let took = ctx.rng.between(50, 900);
    ctx.on_host(host.at, took, HostEvent::PgPromoted { generation: server.generation });
}

/// Restarts a server whose promotion is blocked by a hanging command. Returns `None` if no command
/// has exceeded its timeout.
fn restart_if_blocked(host: &mut Host, work: &mut Work, ctx: &mut Context) -> Option<Progress> {
    let (recovery, restarts) = (&host.postgres.server.as_ref()?.recovery, work.restarts.as_mut()?);
    let hangs = |blocker, timeout| recovery.has_timed_out(blocker, timeout, ctx.now);
    let obstacle = if hangs(Blocker::RestoreCommand, restarts.restore_timeout_ms()) {
        Obstacle::RestoreCommandHangs
    } else if hangs(Blocker::EndCommand, restarts.end_command_timeout_ms()) {
        Obstacle::EndCommandHangs
    } else {
        return None;
    };
    let Some(restart) = restarts.next(host.local(ctx), obstacle) else {
        return Some(Progress::failed("a command blocks the promotion"));
    };
    let start_as = match restart {
        Restart::AsPrimary => StartAs::Primary { epoch: host.daemon.as_ref()?.lease_epoch },
        Restart::WithArchive | Restart::WithoutArchive => StartAs::Standby { source: None },
    };
    work.promotes_again = restart != Restart::AsPrimary;
    let lacks_archive = restart == Restart::WithoutArchive;
    Some(start_stop::restart(host, work, (&start_as, None), lacks_archive, ctx))
}

/// Returns the operation's progress, or `None` once the guard is armed for this node's lease.
fn unless_guarded(host: &Host, ctx: &Context) -> Option<Progress> {
    let epoch = host.daemon.as_ref().map_or(0, |daemon| daemon.lease_epoch);
    let (armed, now) = (host.guard.armed(), host.local(ctx));
    if awaits_lease(armed, epoch, now) {
        return Some(Again(50));
    }
    let is_covered = covers(armed, epoch, now);
    (!is_covered).then(|| Progress::failed("the guard is not armed for this node's lease"))
}

/// Returns true for a standby that has already been the leader under its current lease.
fn has_led(host: &Host, reserved: u32, ctx: &Context) -> bool {
    let own = host.postgres.cluster().map_or(0, |cluster| cluster.wal.timeline());
    let core = host.daemon.as_ref().map(|daemon| &daemon.core);
    let end = host.postgres.cluster().map(|cluster| cluster.wal.lsn()).unwrap_or_default();
    core.is_some_and(|core| {
        has_led_before(core.cluster(), &host.name, reserved, own)
            || Evidence::of(&core.view(host.local(ctx))).has_led(reserved, (own, end))
    })
}

/// Records whether commits waited for standbys before any was acknowledged. Only the incarnation
/// that promoted the server can observe this.
fn record_first_sync_names(host: &mut Host, timeline: u32) {
    let server = host.postgres.server.as_ref();
    let waits = server.is_some_and(|server| server.waits && !server.has_acknowledged);
    let copy = host.postgres.cluster().filter(|_| waits);
    let waits = copy.is_some_and(|copy| copy.synchronous_standby_names == STRICT_PLACEHOLDER);
    if let Some(daemon) = &mut host.daemon {
        daemon.first_names = waits.then(|| (timeline, STRICT_PLACEHOLDER.to_owned()));
    }
}

pub fn run_pre_promote(host: &mut Host, ctx: &mut Context) -> Progress {
    if ctx.fails() {
        return script_failure(host, ctx);
    }
    Done(Report::Done)
}

pub(super) fn script_failure(host: &mut Host, ctx: &Context) -> Progress {
    let now = host.local(ctx);
    host.daemon.iter_mut().for_each(|daemon| daemon.pre_promote_failed = Some(now));
    Progress::failed("pre_promote ended with exit code 1")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::guard::GuardProcess;
    use crate::testing::quiet_cluster;

    /// As in production, a restarted daemon learns about its lease from the next renewal.
    #[test]
    fn promotion_waits_for_lease_and_requires_matching_guard() {
        let (mut world, leader) = quiet_cluster();
        let (host, ctx) = (&mut world.hosts[(leader + 1) % 3], &mut world.ctx);
        host.guard.process = Some(GuardProcess::new(7, host.local(ctx) + 60_000, 1));
        let promotes = |epoch: u64| {
            host.daemon.iter_mut().for_each(|daemon| daemon.lease_epoch = epoch);
            let done = promote(host, &mut Work::new(1, 1, None), 0, ctx);
            let is_promoted = host.postgres.server.as_ref().is_some_and(|it| it.is_promoted);
            (matches!(done, Progress::Failed(_)), is_promoted)
        };
        assert_eq!([0, 6, 7].map(promotes), [(false, false), (true, false), (false, true)]);
    }
}
