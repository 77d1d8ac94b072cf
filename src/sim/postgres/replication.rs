//! Simulated replication: resolves the source of a stream or base backup and sends WAL to standbys.
use super::archive_recovery::{self, within_target};
use super::data_directory::Cluster;
use super::slots::Slots;
use super::{archiver, blocking};
use crate::engine::context::Context;
use crate::engine::event::HostEvent;
use crate::engine::world::World;
use crate::model::host::Host;
use crate::model::remote_site::REMOTE;
use crate::model::stalls::Link;
use crate::model::wal_files::Fetched;
use surus_pure::cluster::Millis;
use surus_pure::operation::Source;

/// The maximum time that a standby needs to connect to its upstream server, in ms.
const CONNECTS_MS_MAX: Millis = 200;
/// The maximum number of WAL records in one batch.
const BATCH_RECORDS_MAX: usize = 30;

/// The interval at which an idle standby repeats its status report, which may have been lost.
const REPORTS_MS: Millis = 200;

/// The time without a message, in ms, after which a standby tries its archive.
const ARCHIVE_AFTER_MS: Millis = 2_000;

/// The number of records that a slow standby receives in a thousand messages.
const SLOW_RATE: u64 = 200;

/// Returns the source's node or [`REMOTE`], or `None` if no node has the address.
pub fn node_of(source: &Source, nodes: usize) -> Option<usize> {
    if source.is_remote() {
        return Some(REMOTE);
    }
    let at = source.host.rsplit('.').next()?.parse::<usize>().ok()?.checked_sub(1)?;
    (at < nodes).then_some(at)
}

/// Returns the source's member, if its PostgreSQL responds and is reachable from node `at`.
pub fn responding_source(world: &World, at: usize, source: &Source) -> Option<usize> {
    let from = node_of(source, world.hosts.len()).filter(|from| *from != at && *from != REMOTE)?;
    let answers = world.hosts[from].postgres.responds();
    (answers && world.network.reaches(at, from)).then_some(from)
}

/// Returns a copy of the data of a node or the other site, with all WAL that is flushed there.
pub fn copy_of(world: &World, from: usize) -> Option<Cluster> {
    if from == REMOTE {
        return Some(world.remote.copy());
    }
    let source = Some(&world.hosts[from].postgres).filter(|source| !source.removed)?;
    let mut cluster = source.cluster().cloned()?;
    cluster.wal.truncate(source.flushed());
    cluster.slots = Slots::none(cluster.wal.len());
    Some(cluster)
}

/// Returns true while a standby is not consistent and accepts no connections, because its copy is
/// truncated and no upstream server has the missing WAL.
pub fn needs_more_wal(world: &mut World, at: usize) -> bool {
    let postgres = &world.hosts[at].postgres;
    let (Some(server), Some(cluster)) = (&postgres.server, postgres.cluster()) else {
        return false;
    };
    if server.in_recovery && cluster.unripe && !has_wal_for(world, at, cluster, server.upstream) {
        return true;
    }
    if let Some(cluster) = world.hosts[at].postgres.cluster_mut() {
        cluster.unripe = false;
    }
    false
}

fn has_wal_for(world: &World, at: usize, ours: &Cluster, upstream: Option<usize>) -> bool {
    let Some(from) = upstream.filter(|from| *from != at) else { return false };
    let reached =
        from == REMOTE || world.hosts[from].postgres.responds() && world.network.reaches(at, from);
    reached && copy_of(world, from).is_some_and(|theirs| ours.wal.is_prefix_of(&theirs.wal))
}

/// Streams WAL to a standby from its upstream, if both are running and their histories agree.
pub fn stream(world: &mut World, at: usize) {
    archiver::run(&mut world.hosts[at], &mut world.ctx);
    archive_recovery::follow_storage(&mut world.hosts[at], &mut world.ctx);
    fail_replay(&mut world.hosts[at], &mut world.ctx);
    let has_replayed = replay(&mut world.hosts[at], world.ctx.now);
    let may_receive = may_receive(&mut world.hosts[at], has_replayed, &mut world.ctx);
    let server = world.hosts[at].postgres.server.as_ref();
    let receives = server.filter(|server| server.in_recovery && server.accepts);
    let (ctx, connects_in) = (&mut world.ctx, if receives.is_some() { 0 } else { CONNECTS_MS_MAX });
    let wait = ctx.rng.between(10, ctx.plan.stream_ms_max.max(connects_in));
    ctx.on_host(at, wait, HostEvent::Stream);
    let is_able = has_replayed && may_receive && !world.hosts[at].impairments.cannot_stream;
    let streams = is_able && world.network.streams(ctx.now);
    let Some(server) = receives.filter(|_| streams) else { return };
    match server.upstream.filter(|from| *from != at) {
        Some(REMOTE) => stream_from_remote(world, at),
        Some(from) if !is_stalled(world, at, from) => stream_from(world, at, from),
        _ => {}
    }
}

/// Returns the average time in which a standby receives this many WAL records.
pub(crate) fn transfer_ms(ctx: &Context, records: usize) -> Millis {
    (records / BATCH_RECORDS_MAX) as Millis * ctx.plan.stream_ms_max
}

/// Returns false if recovery is blocked. A standby that is not streaming first tries its archive.
fn may_receive(host: &mut Host, has_replayed: bool, ctx: &mut Context) -> bool {
    let Some(server) = host.postgres.server.as_ref().filter(|it| it.accepts) else { return false };
    let received = server.recovery.received.filter(|(from, _)| Some(*from) == server.upstream);
    if received.is_some_and(|(_, at)| ctx.now < at + ARCHIVE_AFTER_MS) {
        return !blocking::is_blocked(host);
    }
    let has_returned = blocking::try_archive(host, ctx);
    if has_returned && has_replayed && host.postgres.responds() {
        archive_recovery::retry(host, ctx);
    }
    has_returned
}

/// Stops the replay of a standby while `failing_replay` lasts. The server exits at a random time
/// after it has begun to accept connections.
fn fail_replay(host: &mut Host, ctx: &mut Context) {
    let Some(fault) = ctx.environment.failing_replay.filter(|it| it.node == host.at) else {
        return;
    };
    let ends_at = fault.at_ms.saturating_add(fault.ms);
    if ctx.healed || !(fault.at_ms..ends_at).contains(&ctx.now) {
        return;
    }
    host.replay_delayed_until = ends_at;
    let Some(server) = host.postgres.server.as_ref().filter(|it| it.in_recovery) else { return };
    if server.accepts && ctx.rng.in_thousand(300) {
        ctx.log(host.at, "replay fails");
        host.end_postgres(false, ctx);
    }
}

/// Lets a standby replay the WAL that it had at startup, unless replay is delayed. Returns false
/// while some remains, because PostgreSQL does not request more WAL until then.
fn replay(host: &mut Host, now: Millis) -> bool {
    let held = host.postgres.cluster().map_or(0, |cluster| cluster.wal.len());
    let server = host.postgres.server.as_mut().filter(|server| server.in_recovery);
    let Some(server) = server else { return true };
    if now >= host.replay_delayed_until {
        server.replayed = held;
    }
    server.replayed == held
}

fn is_stalled(world: &mut World, at: usize, from: usize) -> bool {
    let (ctx, postgres) = (&mut world.ctx, &world.hosts[at].postgres);
    let link =
        Link { from, generations: (postgres.generation, world.hosts[from].postgres.generation) };
    let streamed_at = postgres.server.as_ref().and_then(|server| server.streamed_at);
    let was_streaming = streamed_at.is_some_and(|it| ctx.now <= it + ctx.plan.stream_ms_max);
    ctx.environment.tcp_backoff
        && ctx.stalls.observe((at, link), world.network.reaches(at, from), was_streaming, ctx.now)
}

fn stream_from(world: &mut World, at: usize, from: usize) {
    let upstream = &world.hosts[from].postgres;
    if !upstream.responds() || !world.network.reaches(at, from) {
        return;
    }
    fetch_histories(world, at, from);
    let upstream = &world.hosts[from].postgres;
    let (Some(theirs), Some(server)) = (upstream.cluster(), &upstream.server) else { return };
    let (generation, held_back) = (server.generation, world.hosts[at].held_back);
    let Some(ours) = world.hosts[at].postgres.cluster() else { return };
    if ours.system_identifier != theirs.system_identifier || !ours.wal.is_prefix_of(&theirs.wal) {
        return;
    }
    let free = upstream.flushed().saturating_sub(ours.wal.len() + held_back);
    let count = match world.ctx.is_slow_receiver(Some(at)) {
        true => usize::from(world.ctx.rng.in_thousand(SLOW_RATE)).min(free),
        false => (1 + world.ctx.rng.below(BATCH_RECORDS_MAX)).min(free),
    };
    let records = theirs.wal.after(ours.wal.len(), count);
    let (now, postgres) = (world.ctx.now, &mut world.hosts[at].postgres);
    let records = postgres.server.as_ref().and_then(|server| within_target(server, records));
    let Some(records) = records else { return };
    let flushed = postgres.receive(records, now);
    if !postgres.reports(count > 0, now, REPORTS_MS) {
        return;
    }
    for delay in world.network.delays(at, from, &mut world.ctx.rng).into_iter().flatten() {
        world.ctx.on_host(from, delay, HostEvent::Ack { generation, from: at, flushed });
    }
}

/// Lets the WAL receiver of a standby with a fixed target store its upstream's history files.
fn fetch_histories(world: &mut World, at: usize, from: usize) {
    let server = world.hosts[at].postgres.server.as_ref();
    if server.is_none_or(|server| server.recovery.target_timeline.is_none()) {
        return;
    }
    let upstream = match from {
        REMOTE => Some(world.remote.copy().lineage()),
        _ => world.hosts[from].postgres.cluster().map(Cluster::lineage),
    };
    let host = &mut world.hosts[at];
    if let Some((ours, upstream)) = host.postgres.cluster().zip(upstream) {
        host.wal_files.fetched = Some(Fetched { copy: ours.copy, upstream });
    }
}

/// Streams WAL from the other site to a standby that is a copy of that site.
fn stream_from_remote(world: &mut World, at: usize) {
    let count = 1 + world.ctx.rng.below(BATCH_RECORDS_MAX);
    if !world.remote.is_available() || !is_admitted(&world.hosts[at], &mut world.ctx) {
        return;
    }
    fetch_histories(world, at, REMOTE);
    let (remote, postgres) = (&world.remote, &mut world.hosts[at].postgres);
    let (Some(ours), Some(server)) = (postgres.cluster(), &postgres.server) else { return };
    if ours.system_identifier == remote.system_identifier
        && ours.wal.is_prefix_of(&remote.wal)
        && let Some(records) = within_target(server, remote.wal.after(ours.wal.len(), count))
    {
        postgres.receive(records, world.ctx.now);
    }
}

/// Returns true if the host of the other site that a standby is configured with lets it stream.
fn is_admitted(host: &Host, ctx: &mut Context) -> bool {
    let sources = host.postgres.server.as_ref().and_then(|it| it.recovery.sources.as_ref());
    let site = ctx.environment.other_site.unwrap_or_default();
    sources.is_none_or(|sources| ctx.remote_hosts.admit(sources, site, ctx.now))
}

/// Sends a server's remaining WAL to all standbys that stream from it. Returns true if a slow
/// receiver still lacks some of it.
pub fn send_remaining_wal(world: &mut World, from: usize) -> bool {
    let Some(theirs) = world.hosts[from].postgres.cluster().cloned() else { return false };
    let mut is_pending = world.ctx.is_slow_receiver(None);
    for at in 0..world.hosts.len() {
        if world.hosts[at].impairments.cannot_stream {
            continue;
        }
        let replays = world.ctx.now >= world.hosts[at].replay_delayed_until;
        let postgres = &mut world.hosts[at].postgres;
        let server = postgres.server.as_ref().filter(|s| s.in_recovery && s.accepts);
        let server = server.filter(|server| server.recovery.blocker().is_none());
        let follows = server.is_some_and(|server| server.upstream == Some(from));
        let target = server.and_then(|server| server.recovery.target_timeline);
        let is_beyond_target = target.is_some_and(|target| theirs.wal.timeline() > target);
        if !follows || is_beyond_target || !world.network.reaches(at, from) {
            continue;
        }
        let Some(ours) = postgres.cluster_mut() else { continue };
        if ours.system_identifier == theirs.system_identifier && ours.wal.is_prefix_of(&theirs.wal)
        {
            if world.ctx.is_slow_receiver(Some(at)) {
                is_pending |= ours.wal.len() < theirs.wal.len();
                continue;
            }
            ours.wal.receive(theirs.wal.after(ours.wal.len(), theirs.wal.len()));
            let replayed = ours.wal.len();
            postgres.server.iter_mut().filter(|_| replays).for_each(|it| it.replayed = replayed);
        }
    }
    is_pending
}
