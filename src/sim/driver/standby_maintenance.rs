//! Repairs a standby's blocked recovery once per `loop_wait`, by the same rules as the daemon.
//!
//! Unless recovery is blocked, this consumes no random numbers and schedules no events.
use super::archive::recovery_timeline::confirmed_target;
use super::supervision::{VERSION, inspect, report};
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::engine::world::World;
use crate::model::host::Host;
use crate::postgres::recovery::Blocker;
use surus_pure::cluster::standby_cluster::repair::outdated_record;
use surus_pure::consensus::io::Input;
use surus_pure::node::standby::archive_bypass::{RUNNING_RESTORE_MS_MAX, Start};
use surus_pure::node::standby::recovery_timeline::Target;
use surus_pure::node::standby::repair::Symptom;
use surus_pure::node::standby::supervisor::Supervisor;
use surus_pure::node::standby::torn_record::Fork;
use surus_pure::node::standby::wal_sources::Restrictions;
use surus_pure::postgres::wal::timeline_history::Switch;

/// Returns the findings of the host's daemon that restrict its standby's sources of WAL.
pub(crate) fn restrictions(host: &Host) -> Restrictions {
    inspect(host, Supervisor::restrictions).unwrap_or_default()
}

/// Runs one round. Returns true if it requested a restart or made PostgreSQL exit.
pub(crate) fn maintain_standby(world: &mut World, at: usize) -> bool {
    replace_outdated_record(world, at);
    compare_protected_wal(world, at);
    let has_acted = report(&mut world.hosts[at], Symptom::Round, &mut world.ctx);
    check_recovery(world, at) || has_acted
}

/// Reports protected WAL that the leader has too.
fn compare_protected_wal(world: &mut World, at: usize) {
    let host = &world.hosts[at];
    let Some(wal) = inspect(host, Supervisor::protected_wal).flatten() else { return };
    let leader = host.daemon.as_ref().and_then(|daemon| daemon.core.cluster().leader());
    let Some(leader) = world.hosts.iter().find(|it| Some(it.name.as_str()) == leader) else {
        return;
    };
    let is_reachable = leader.postgres.responds() && world.network.reaches(at, leader.at);
    let both = host.postgres.cluster().zip(leader.postgres.cluster());
    let is_shared = both.is_some_and(|(ours, theirs)| ours.wal.is_prefix_of(&theirs.wal));
    if leader.at != at && is_reachable && is_shared {
        report(&mut world.hosts[at], Symptom::WalMatched(&wal), &mut world.ctx);
    }
}

fn check_recovery(world: &mut World, at: usize) -> bool {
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
    let Some(blocker) = recovery.blocker() else {
        let running = recovery.target_timeline;
        let Some(target) = &confirmed_target(host, ctx) else { return false };
        return report(host, Symptom::TargetTimeline { running, target }, ctx);
    };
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
    let start = Start { has_upstream: true, needs_former_archive: false };
    let running_ms = ctx.now - since;
    report(host, Symptom::BlockedRecovery { start, version: VERSION, running_ms }, ctx)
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

fn maintain_archive_bypass(host: &mut Host, ctx: &mut Context) {
    report(host, Symptom::StreamingChecked, ctx);
    if restrictions(host).bypasses_archive {
        report(host, Symptom::RecoveryActivity(None), ctx);
    }
}
