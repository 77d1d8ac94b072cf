//! The lifecycle of a running server: startup, promotion and exit.
use super::last_transfer::LastTransfer;
use super::recovery::Blocker;
use super::replication::{needs_more_wal, send_remaining_wal};
use super::{archive_recovery, archiver, blocking};
use crate::check::safety::{durability, unique_timeline};
use crate::engine::event::HostEvent;
use crate::engine::world::World;
use crate::plan::long_steps::Kind;

/// The interval at which a standby that is not consistent yet is checked again, in ms.
const CONSISTENT_MS: u64 = 200;
/// The interval at which a shutdown checks its WAL senders again, in ms.
const SENDERS_MS: u64 = 50;

/// Completes the startup of a postmaster, which then either accepts connections or fails.
pub fn ready(world: &mut World, at: usize, generation: u64) {
    if !world.hosts[at].postgres.is_generation(generation) {
        return;
    }
    if let Some(ms) = world.ctx.remaining_ms(at, &[Kind::Recovery]) {
        return world.ctx.on_host(at, ms, HostEvent::PgReady { generation });
    }
    if world.hosts[at].postgres.is_suspended() {
        return world.ctx.on_host(at, CONSISTENT_MS, HostEvent::PgReady { generation });
    }
    if world.ctx.fails() {
        world.ctx.log(at, "PostgreSQL fails to start");
        return world.hosts[at].end_postgres(false, &mut world.ctx);
    }
    if !blocking::try_archive(&mut world.hosts[at], &mut world.ctx) {
        return;
    }
    if needs_more_wal(world, at) {
        return world.ctx.on_host(at, CONSISTENT_MS, HostEvent::PgReady { generation });
    }
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let is_delayed = ctx.now < host.replay_delayed_until;
    host.postgres.server.iter_mut().for_each(|server| {
        server.accepts = true;
        if server.in_recovery && is_delayed {
            server.replayed /= 2; // consistent, but not at the end of its WAL
        }
    });
    host.guard.record_write_allowance(host.postgres.runs(), ctx);
    if host.postgres.is_writable() {
        host.postgres.flush_all();
        archiver::begin_timeline(host, ctx);
        ctx.log(at, "PostgreSQL accepts writes");
        durability::promoted(world, at);
    }
}

/// Completes a promotion: the standby leaves recovery and starts its next timeline.
pub fn promoted(world: &mut World, at: usize, generation: u64) {
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    if let Some(ms) = ctx.remaining_ms(at, &[Kind::Recovery, Kind::Promotion]) {
        return ctx.on_host(at, ms, HostEvent::PgPromoted { generation });
    }
    if !host.postgres.is_generation(generation) || !blocking::try_archive(host, ctx) {
        return;
    }
    // PostgreSQL replays all available WAL before it leaves recovery.
    archive_recovery::restore(host, ctx);
    let has_command = archive_recovery::has_command(host);
    let (id, mut wanted) = (ctx.next_serial(), 0);
    if let Some(server) = &mut host.postgres.server {
        if server.stopping || !server.in_recovery {
            return;
        }
        wanted = server.next_timeline;
        (server.in_recovery, server.upstream) = (false, None);
    }
    let Some(cluster) = host.postgres.cluster_mut() else { return };
    (cluster.standby, cluster.recovers) = (false, false);
    let timeline = wanted.max(cluster.wal.timeline() + 1);
    let timeline =
        if has_command { archive_recovery::first_unused(host, timeline, ctx) } else { timeline };
    if wanted > 0 {
        unique_timeline::begins(world, at, timeline);
    }
    durability::promoted(world, at);
    let postgres = &mut world.hosts[at].postgres;
    postgres.cluster_mut().into_iter().for_each(|cluster| cluster.wal.push(timeline, id));
    postgres.flush_all();
    world.ctx.log(at, &format!("PostgreSQL was promoted to timeline {timeline}"));
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    archiver::begin_timeline(host, ctx);
    if ctx.now < host.end_command_hangs_until {
        host.postgres.server.iter_mut().for_each(|server| server.accepts = false);
        blocking::block(host, Blocker::EndCommand, ctx);
    }
}

/// Makes a manually promoted server the managed leader, provided that its guard is armed.
pub fn take_over(world: &mut World, at: usize) {
    let host = &mut world.hosts[at];
    if !host.postgres.is_manually_promoted() || host.guard.armed_epoch(world.ctx.now).is_none() {
        return;
    }
    host.postgres.server.iter_mut().for_each(|server| server.by_hand = None);
    if host.postgres.is_writable() {
        durability::promoted(world, at);
    }
}

/// Completes the exit of a server. `clean` is true after an orderly shutdown.
pub fn stopped(world: &mut World, at: usize, generation: u64, clean: bool) {
    if !world.hosts[at].postgres.is_generation(generation) {
        return;
    }
    let clean = clean && !world.hosts[at].postgres.is_suspended();
    if clean {
        if let Some(ms) = world.ctx.remaining_ms(at, &[Kind::Shutdown]) {
            return world.ctx.on_host(at, ms, HostEvent::PgStopped { generation, clean });
        }
        world.hosts[at].postgres.flush_all();
        let is_pending = send_remaining_wal(world, at);
        let server = world.hosts[at].postgres.server.as_mut();
        if let Some(server) = server.filter(|it| is_pending && it.accepts && !it.in_recovery) {
            let begun = LastTransfer { began_at: world.ctx.now, is_ended: false };
            if !server.last_transfer.get_or_insert(begun).is_ended {
                return world.ctx.on_host(
                    at,
                    SENDERS_MS,
                    HostEvent::PgStopped { generation, clean },
                );
            }
        }
    }
    let has_checkpoint =
        world.hosts[at].postgres.server.iter().any(|it| it.last_transfer.is_some());
    world.hosts[at].end_postgres(clean || has_checkpoint, &mut world.ctx);
}
