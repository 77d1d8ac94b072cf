//! The polls by which a node knows its own PostgreSQL, and the facts that it publishes after each.
//!
//! One regular poll at a time: a slow one shows the state at its beginning.
use super::{consensus, facts};
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::config::POLL_MS_MAX;
use surus_pure::consensus::io::Input;
use surus_pure::machine::any::Occurrence;

/// The longest delay of a regular poll, in ms: the poll before it took its time.
const LATE_MS_MAX: Millis = 50;

/// Polls for the regular facts, and schedules the next time: as often as the daemon does. The answer is that of
/// [`consensus::feed`], here and below.
pub fn observe(world: &mut World, at: usize) -> bool {
    let is_idle = poll(world, at, 0);
    let (host, ctx) = (&world.hosts[at], &mut world.ctx);
    let pulse = host.loop_wait_ms(ctx).min(POLL_MS_MAX);
    let wait = ctx.until_local(host.clock, pulse) + ctx.rng.between(0, LATE_MS_MAX);
    ctx.for_daemon(at, wait, DaemonEvent::Observe);
    is_idle
}

/// Polls PostgreSQL, or lets it be polled when the present poll is over; `round` is the arbiter's, or 0.
pub fn poll(world: &mut World, at: usize, round: u64) -> bool {
    if world.ctx.plan.look_ms_max == 0 || world.ctx.healed {
        return poll_at_once(world, at, round);
    }
    world.hosts[at].polls.wanted.insert(round);
    begin_poll(&mut world.hosts[at], &mut world.ctx);
    true
}

/// Polls PostgreSQL in no time, beside a regular poll that is under way: an operation has changed
/// something.
pub fn poll_at_once(world: &mut World, at: usize, round: u64) -> bool {
    let host = &mut world.hosts[at];
    let (number, sql) = (host.polls.sequence.begin(), facts::sql(host, &world.ctx));
    publish(world, at, (round, number), sql)
}

/// Ends a regular poll with its result, and begins the next if one is wanted.
pub fn end_poll(world: &mut World, at: usize, poll: (u64, u64), sql: Option<SqlFacts>) -> bool {
    world.hosts[at].polls.is_polling = false;
    let is_idle = publish(world, at, poll, sql);
    begin_poll(&mut world.hosts[at], &mut world.ctx);
    is_idle
}

/// The end of the postmaster is noticed: the node publishes it, and its flows are notified.
pub fn postgres_died(world: &mut World, at: usize) {
    let number = world.hosts[at].polls.sequence.begin();
    publish(world, at, (0, number), None);
    world.flows(at).occurred(Occurrence::PostgresDied);
}

fn begin_poll(host: &mut Host, ctx: &mut Context) {
    if host.polls.is_polling {
        return;
    }
    let Some(round) = host.polls.wanted.pop_last() else { return };
    let number = host.polls.sequence.begin();
    host.polls.is_polling = true;
    let sql = Box::new(facts::sql(host, ctx));
    let takes = ctx.rng.between(0, ctx.plan.look_ms_max);
    ctx.for_daemon(host.at, takes, DaemonEvent::Polled { round, number, sql });
}

/// A block is written beside the WAL again and again while PostgreSQL runs, and waits for as long as the disk is stuck.
fn try_disk(host: &mut Host, ctx: &Context) {
    let (now, runs, is_stuck) = (host.local(ctx), host.postgres.runs(), host.data_is_stuck(ctx));
    let Some(daemon) = &mut host.daemon else { return };
    let begun = daemon.write_waits_since.or(runs.then_some(now));
    daemon.write_waits_since = begun.filter(|_| is_stuck);
}

/// Remembers a PostgreSQL that accepts writes here without a lease, as the daemon does after each poll.
fn note_writes(host: &mut Host, facts: &Facts) {
    let Some(core) = host.daemon.as_ref().map(|daemon| &daemon.core) else { return };
    let (cluster, guarded) = (core.cluster(), host.guard.epoch().is_some());
    if let Some(timeline) = cluster.written_beside(core.id(), guarded, facts.sql.as_ref()) {
        host.disk.beside = Some((facts.copy, timeline));
    }
}

/// Publishes the result of a poll, unless a later one has ended before; the rest of the facts is of now.
fn publish(
    world: &mut World,
    at: usize,
    (round, number): (u64, u64),
    sql: Option<SqlFacts>,
) -> bool {
    let host = &mut world.hosts[at];
    let sql = match host.polls.sequence.is_news(number) {
        true => sql,
        false => host.daemon.as_ref().and_then(|it| it.published.as_ref()?.sql.clone()),
    };
    let sql = sql.filter(|_| host.postgres.runs());
    host.polls.facts_serial += 1;
    try_disk(host, &world.ctx);
    let facts = Facts { round, ..facts::of(host, sql, &world.remote, &world.ctx) };
    note_writes(host, &facts);
    // That the view has changed notifies the flows.
    let is_idle = consensus::feed(world, at, Input::Local(Box::new(facts)));
    let Some(daemon) = &mut world.hosts[at].daemon else { return false };
    let own = daemon.core.heard().get(&daemon.core.id()).map(|heard| heard.facts.clone());
    daemon.published = own.or_else(|| daemon.published.take());
    is_idle
}
