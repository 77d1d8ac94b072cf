//! Repairs a standby's blocked recovery once per `loop_wait`, by the same rules as the daemon.
//!
//! Unless recovery is blocked, this consumes no random numbers and schedules no events.
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::engine::world::World;
use crate::model::daemon::Daemon;
use crate::model::host::Host;
use crate::postgres::recovery::Blocker;
use surus_pure::cluster::facts::Phase;
use surus_pure::config::{Dynamic, Tags};
use surus_pure::consensus::io::Input;
use surus_pure::node::archive_bypass::{RUNNING_RESTORE_MS_MAX, Standby};
use surus_pure::node::{paused_replay, status};
use surus_pure::postgres::version::Version;

/// Returns a simulated standby as the input of the archive bypass rules.
pub(crate) fn standby<'a>(tags: &'a Tags, dynamic: &'a Dynamic, phase: Phase) -> Standby<'a> {
    Standby { tags, dynamic, phase, version: Version::major_release(15) }
}

/// Runs one round. Returns true if it requested a restart or made PostgreSQL exit.
pub(crate) fn maintain_standby(world: &mut World, at: usize) -> bool {
    discard_obsolete_demotion(world, at);
    let upstream = world.hosts[at].postgres.server.as_ref().and_then(|server| server.upstream);
    let can_log_in = upstream.is_some_and(|from| {
        let responds = world.hosts.get(from).is_some_and(|host| host.postgres.responds());
        responds && world.network.reaches(at, from)
    });
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let phase = host.state().map(status::phase).unwrap_or_default();
    resume_replay(host, phase, ctx) || bypass_archive(host, phase, can_log_in, ctx)
}

fn discard_obsolete_demotion(world: &mut World, at: usize) {
    let Some(daemon) = &world.hosts[at].daemon else { return };
    let own = daemon.published.as_ref();
    if let Some(command) = own.and_then(|own| daemon.core.cluster().obsolete_demotion(own)) {
        let input = Box::new(Input::Propose { ticket: 0, command });
        world.ctx.for_daemon(at, 0, DaemonEvent::Input(input));
    }
}

fn resume_replay(host: &mut Host, phase: Phase, ctx: &mut Context) -> bool {
    let (Some(daemon), Some(server)) = (&host.daemon, &host.postgres.server) else { return false };
    let sql = daemon.published.as_ref().and_then(|facts| facts.sql.as_ref());
    let is_paused = daemon.core.dynamic().pause;
    let needed = if server.recovery.blocker() == Some(Blocker::Limits) { "200" } else { "100" };
    let resumes = sql.is_some_and(|sql| paused_replay::needs_check(sql, phase, is_paused))
        && paused_replay::is_too_low("100", needed);
    if resumes {
        ctx.log(host.at, "replay is resumed, and PostgreSQL exits because its limits are too low");
        host.end_postgres(false, ctx);
    }
    resumes
}

fn bypass_archive(host: &mut Host, phase: Phase, can_log_in: bool, ctx: &mut Context) -> bool {
    let now = host.local(ctx);
    let Some(Daemon { core, published, archive_bypass, requests, .. }) = &mut host.daemon else {
        return false;
    };
    let sql = published.as_ref().and_then(|facts| facts.sql.as_ref());
    let streams = sql.is_some_and(|sql| sql.replication_state.as_deref() == Some("streaming"));
    archive_bypass.record_streaming(streams);
    archive_bypass.reenable_if_due(now, phase, streams, None);
    let Some(server) = host.postgres.server.as_mut().filter(|server| server.accepts) else {
        return false;
    };
    let recovery = &mut server.recovery;
    if phase == Phase::Following {
        recovery.lacks_archive = archive_bypass.is_command_disabled(); // the files are rewritten
    }
    let restarts = can_log_in
        && recovery.has_timed_out(Blocker::RestoreCommand, Some(RUNNING_RESTORE_MS_MAX), ctx.now)
        && archive_bypass.request_restart(standby(&host.member.tags, core.dynamic(), phase));
    if restarts {
        ctx.log(host.at, "a restart is requested because restore_command hangs");
        requests.restart = true;
        host.notify_soon(ctx);
    }
    restarts
}
