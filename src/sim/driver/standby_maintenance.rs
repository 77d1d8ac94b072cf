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
use surus_pure::cluster::standby::repair::outdated_record;
use surus_pure::config::{Dynamic, Tags};
use surus_pure::consensus::io::Input;
use surus_pure::node::archive_bypass::{RUNNING_RESTORE_MS_MAX, Standby};
use surus_pure::node::recovery::restarts_without_archive;
use surus_pure::node::recovery_timeline::Target;
use surus_pure::node::repair::{self, Repair, Symptom};
use surus_pure::node::standby::wal_sources::Restrictions;
use surus_pure::node::status;
use surus_pure::node::torn_record::Fork;
use surus_pure::postgres::version::Version;
use surus_pure::postgres::wal::timeline_history::Switch;

const VERSION: Version = Version(150_000);

/// Returns a simulated standby as the input of the archive bypass rules.
pub(crate) fn standby<'a>(tags: &'a Tags, dynamic: &'a Dynamic, phase: Phase) -> Standby<'a> {
    Standby { tags, dynamic, phase, version: VERSION }
}

/// Returns the findings of the host's daemon that restrict its standby's sources of WAL.
pub(crate) fn restrictions(host: &Host) -> Restrictions {
    let is_disabled = |daemon: &Daemon| daemon.archive_bypass.is_command_disabled();
    let bypasses_archive = host.daemon.as_ref().is_some_and(is_disabled);
    Restrictions { bypasses_archive, ..Restrictions::default() }
}

/// Runs one round. Returns true if it requested a restart or made PostgreSQL exit.
pub(crate) fn maintain_standby(world: &mut World, at: usize) -> bool {
    replace_outdated_record(world, at);
    let upstream = world.hosts[at].postgres.server.as_ref().and_then(|server| server.upstream);
    let can_log_in = upstream.is_some_and(|from| {
        let responds = world.hosts.get(from).is_some_and(|host| host.postgres.responds());
        responds && world.network.reaches(at, from)
    });
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    maintain_archive_bypass(host, ctx);
    report_held_replay(host, ctx);
    let Some(server) = host.postgres.server.as_ref().filter(|it| it.accepts) else {
        return restart_hung_recovery(host, ctx);
    };
    let (recovery, timeout) = (&server.recovery, Some(RUNNING_RESTORE_MS_MAX));
    let has_hung = can_log_in && recovery.has_timed_out(Blocker::RestoreCommand, timeout, ctx.now);
    let Some(blocker) = recovery.blocker() else { return false };
    let sql = host.daemon.as_ref().and_then(|daemon| daemon.published.as_ref()?.sql.as_ref());
    let Some((timeline, at)) = sql.map(|sql| (sql.timeline, sql.replay_lsn)) else { return false };
    let fork = Fork { switch: Switch { timeline, at }, next: timeline + 1 };
    let target = &Target { timeline: fork.next, foreign: Vec::new() };
    let symptom = match blocker {
        Blocker::Limits => {
            Symptom::PausedReplay { setting: "max_connections", running: "100", needed: "200" }
        }
        Blocker::RestoreCommand if has_hung => Symptom::HungRestoreCommand,
        Blocker::TornRecord => Symptom::Fork(Some((fork, false))),
        Blocker::OldTarget => Symptom::TargetTimeline { running: Some(timeline), target },
        Blocker::RestoreCommand | Blocker::EndCommand | Blocker::Conflict => return false,
    };
    report(host, symptom, ctx)
}

/// Requests a restart if restore_command blocks a recovery that no start operation awaits.
fn restart_hung_recovery(host: &mut Host, ctx: &mut Context) -> bool {
    let server = host.postgres.server.as_ref().filter(|server| server.upstream.is_some());
    let blocked = server.and_then(|server| server.recovery.blocked);
    let Some((Blocker::RestoreCommand, since)) = blocked else { return false };
    let phase = host.state().map(status::phase).unwrap_or_default();
    let Some(Daemon { core, archive_bypass, requests, .. }) = &mut host.daemon else {
        return false;
    };
    let standby = standby(&host.member.tags, core.dynamic(), phase);
    let restarts = !core.cluster().is_paused()
        && restarts_without_archive(archive_bypass, standby, false, ctx.now - since);
    if restarts {
        requests.restart = true;
        ctx.log(host.at, "restarting PostgreSQL, because restore_command blocks its recovery");
        host.notify_soon(ctx);
    }
    restarts
}

/// Carries out the repair that `symptom` calls for. Returns true if there is one.
pub(crate) fn report(host: &mut Host, symptom: Symptom, ctx: &mut Context) -> bool {
    let (now, phase) = (host.local(ctx), host.state().map(status::phase).unwrap_or_default());
    let Some(Daemon { core, published, repairs, archive_bypass, requests, .. }) = &mut host.daemon
    else {
        return false;
    };
    let Some((facts, sql)) = published.as_ref().and_then(|it| Some((it, it.sql.as_ref()?))) else {
        return false;
    };
    let standby = repair::Standby {
        now,
        tags: &host.member.tags,
        dynamic: core.dynamic(),
        cluster: core.cluster(),
        is_failsafe: core.founding_record().promise.is_some(),
        phase,
        copy: facts.copy,
        version: VERSION,
        sql,
    };
    let Some((repair, reason)) = repairs.decide(archive_bypass, standby, symptom) else {
        return false;
    };
    ctx.log(host.at, &reason);
    match repair {
        Repair::Restart => {
            requests.restart = true;
            host.notify_soon(ctx);
        }
        Repair::ResumeReplay => host.end_postgres(false, ctx),
        Repair::BeginTimeline(fork) => return report(host, Symptom::TimelineBegun(fork), ctx),
        Repair::EndConflict(_) => {
            host.postgres.server.iter_mut().for_each(|server| server.recovery.end_conflict());
        }
        Repair::Postpone => {}
    }
    true
}

fn report_held_replay(host: &mut Host, ctx: &mut Context) {
    let Some(core) = host.daemon.as_ref().map(|daemon| &daemon.core) else { return };
    let current = core.reports(host.local(ctx)).all().map(|facts| facts.raft_id);
    let received = current.filter_map(|id| Some(core.received_facts().get(&id)?.facts.clone()));
    let (own, received): (_, Vec<_>) = (core.id(), received.collect());
    let members: Vec<_> = received.iter().map(|facts| &**facts).collect();
    report(host, Symptom::HeldReplay { own, members: &members }, ctx);
}

fn replace_outdated_record(world: &mut World, at: usize) {
    let Some(daemon) = &world.hosts[at].daemon else { return };
    let own = daemon.published.as_ref();
    if let Some(command) = own.and_then(|own| outdated_record(daemon.core.cluster(), own)) {
        let input = Box::new(Input::Propose { ticket: 0, command });
        world.ctx.for_daemon(at, 0, DaemonEvent::Input(input));
    }
}

fn maintain_archive_bypass(host: &mut Host, ctx: &Context) {
    let (now, phase) = (host.local(ctx), host.state().map(status::phase).unwrap_or_default());
    let Some(Daemon { published, archive_bypass, .. }) = &mut host.daemon else { return };
    let sql = published.as_ref().and_then(|facts| facts.sql.as_ref());
    let streams = sql.is_some_and(|sql| sql.replication_state.as_deref() == Some("streaming"));
    archive_bypass.record_streaming(streams);
    archive_bypass.reenable_if_due(now, phase, streams, None);
    let lacks_archive = restrictions(host).bypasses_archive;
    let server = host.postgres.server.as_mut().filter(|server| server.accepts);
    if let Some(server) = server.filter(|_| phase == Phase::Following) {
        // The files are rewritten.
        server.recovery.lacks_archive = lacks_archive;
    }
}
