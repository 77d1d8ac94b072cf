//! Polls a node's PostgreSQL and publishes the node's facts after each poll.
//!
//! Only one regular poll runs at a time. A slow poll reports the state as of its start, and answers
//! all requests that were pending then.
use std::mem::take;

use super::{consensus, facts, shutdown_watch};
use crate::check::liveness::contradictions;
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::engine::world::World;
use crate::model::ailment::Ailment;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::cluster::consistency::{self, Polled};
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::contradiction::CommitSearch;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::failover::health::{Conditions, Symptom};
use surus_pure::config::POLL_MS_MAX;
use surus_pure::consensus::io::Input;
use surus_pure::machine::any::Occurrence;
use surus_pure::shared::Shared;

/// The maximum extra delay of a regular poll in ms, which models the duration of the previous poll.
const LATE_MS_MAX: Millis = 50;

/// Runs a regular poll and schedules the next one at the daemon's interval. This function and the
/// following ones return the result of [`consensus::feed`].
pub fn observe(world: &mut World, at: usize) -> bool {
    // The probe does not wait for a slow poll.
    probe_health(&mut world.hosts[at], &world.ctx);
    shutdown_watch::watch(&mut world.hosts[at], &mut world.ctx);
    let is_idle = poll(world, at, 0);
    let (host, ctx) = (&world.hosts[at], &mut world.ctx);
    let interval = host.loop_wait_ms(ctx).min(POLL_MS_MAX);
    let wait = ctx.until_local(host.clock, interval) + ctx.rng.between(0, LATE_MS_MAX);
    ctx.for_daemon(at, wait, DaemonEvent::Observe);
    is_idle
}

/// Polls PostgreSQL now or after the current poll finishes. `round` is the arbiter's round, or 0.
pub fn poll(world: &mut World, at: usize, round: u64) -> bool {
    if world.ctx.plan.look_ms_max == 0 || world.ctx.healed {
        return poll_immediately(world, at, round);
    }
    world.hosts[at].polls.wanted.insert(round);
    begin_poll(&mut world.hosts[at], &mut world.ctx);
    true
}

/// Polls PostgreSQL instantaneously, even if a regular poll is in progress, because an operation
/// has changed something.
pub fn poll_immediately(world: &mut World, at: usize, round: u64) -> bool {
    let host = &mut world.hosts[at];
    let (number, sql) = (host.polls.sequence.begin(), query(host, &world.ctx));
    let earlier = reports_before_poll(host, &world.ctx);
    publish(world, at, (round, number), sql, &earlier)
}

/// Finishes a regular poll with its result and starts the next poll if one is pending.
pub fn end_poll(world: &mut World, at: usize, poll: (u64, u64), sql: Option<SqlFacts>) -> bool {
    world.hosts[at].polls.is_polling = false;
    let daemon = world.hosts[at].daemon.as_mut();
    let (earlier, rounds) = daemon
        .map(|it| (take(&mut it.reports_before_poll), take(&mut it.other_rounds_of_poll)))
        .unwrap_or_default();
    for round in rounds {
        publish(world, at, (round, poll.1), sql.clone(), &earlier);
    }
    let is_idle = publish(world, at, poll, sql, &earlier);
    begin_poll(&mut world.hosts[at], &mut world.ctx);
    is_idle
}

/// Handles the exit of the postmaster: publishes new facts and notifies the flows.
pub fn postgres_died(world: &mut World, at: usize) {
    let number = world.hosts[at].polls.sequence.begin();
    publish(world, at, (0, number), None, &[]);
    world.flows(at).occurred(Occurrence::PostgresDied);
}

/// Queries PostgreSQL. A suspended server is not queried, and its last facts remain true.
fn query(host: &Host, ctx: &Context) -> Option<SqlFacts> {
    if host.postgres.is_suspended() && host.guard_has_suspended(ctx) {
        return host.daemon.as_ref()?.published.as_ref()?.sql.clone();
    }
    facts::sql(host, ctx).filter(|_| !host.query_fails)
}

/// Returns the other members' reports, unless a poll would only repeat a suspended server's facts.
fn reports_before_poll(host: &Host, ctx: &Context) -> Vec<Shared<Facts>> {
    let daemon = host.daemon.as_ref().filter(|_| !host.postgres.is_suspended());
    let Some(core) = daemon.map(|daemon| &daemon.core) else { return Vec::new() };
    let current = core.reports(host.local(ctx));
    let reports = core.received_facts().iter().filter(|(id, _)| **id != core.id());
    reports.filter(|(id, _)| current.get(**id).is_some()).map(|(_, it)| it.facts.clone()).collect()
}

/// Compares a new poll with the reports from before it.
fn check_consistency(world: &mut World, at: usize, facts: &Facts, earlier: &[Shared<Facts>]) {
    let Some((daemon, own)) = world.hosts[at].daemon.as_ref().zip(Polled::of(facts)) else {
        return;
    };
    let earlier: Vec<&Facts> = earlier.iter().map(|facts| &**facts).collect();
    // Simulated WAL has no segments, so every LSN is a segment boundary.
    let mut known =
        consistency::review(&daemon.contradictions, daemon.core.cluster(), own, &earlier, 1);
    let wal_of =
        |name: &str| Some(&world.hosts.iter().find(|it| it.name == name)?.postgres.cluster()?.wal);
    for entry in known.undecided(own.name).filter(|_| !own.sql.in_recovery) {
        let both = wal_of(own.name).zip(wal_of(&entry.standby.member));
        let is_idle = both.is_some_and(|(ours, theirs)| ours.is_prefix_of(theirs));
        let search = if is_idle { CommitSearch::NoCommit } else { CommitSearch::Commit };
        entry.stage = search.next_stage(entry.stage);
    }
    let Some(daemon) = &mut world.hosts[at].daemon else { return };
    let before = std::mem::replace(&mut daemon.contradictions, known.clone());
    let own_entries = known.ahead.iter().filter(|it| it.primary.copy == own.copy);
    for ahead in
        own_entries.filter(|it| it.primary.member == own.name && !before.ahead.contains(it))
    {
        let finding = contradictions::false_alarm(world, at, ahead);
        world.checks.record("P7", finding);
    }
}

fn begin_poll(host: &mut Host, ctx: &mut Context) {
    if host.polls.is_polling {
        return;
    }
    let Some(round) = host.polls.wanted.pop_last() else { return };
    let number = host.polls.sequence.begin();
    host.polls.is_polling = true;
    let sql = Box::new(query(host, ctx));
    let earlier = reports_before_poll(host, ctx);
    if let Some(daemon) = &mut host.daemon {
        daemon.reports_before_poll = earlier;
        daemon.other_rounds_of_poll = host.polls.wanted.split_off(&1);
    }
    let takes = ctx.rng.between(0, ctx.plan.look_ms_max);
    ctx.for_daemon(host.at, takes, DaemonEvent::Polled { round, number, sql });
}

/// Simulates the probes, which are repeated while PostgreSQL runs. The test write next to the WAL
/// blocks while the disk is stuck.
fn probe_health(host: &mut Host, ctx: &Context) {
    let (now, runs, is_stuck) = (host.local(ctx), host.postgres.runs(), host.data_is_stuck(ctx));
    let Some(daemon) = &mut host.daemon else { return };
    let begun = daemon.write_waits_since.or(runs.then_some(now));
    daemon.write_waits_since = begun.filter(|_| is_stuck);
    let (core, (evidence, outage)) = (&daemon.core, &mut daemon.health);
    let of_ailment = host.ailment.filter(|_| runs).and_then(Ailment::symptom);
    let Some(symptom) = daemon.write_waits_since.map(|_| Symptom::DiskHangs).or(of_ailment) else {
        *outage = None;
        return evidence.clear();
    };
    let conditions = Conditions::new(
        (now, host.guard.armed().map(|(_, deadline)| deadline)),
        (core.id(), core.cluster(), core.dynamic()),
        core.received_facts().values().map(|report| (report.heard_at, &*report.facts)),
    );
    *outage = evidence.observe(symptom, &conditions);
}

/// Records that PostgreSQL accepts writes without a lease, as the daemon does after each poll.
fn record_unleased_writes(host: &mut Host, facts: &Facts) {
    let Some(core) = host.daemon.as_ref().map(|daemon| &daemon.core) else { return };
    let (cluster, guarded) = (core.cluster(), host.guard.epoch().is_some());
    if let Some(timeline) =
        cluster.timeline_written_without_lease(core.id(), guarded, facts.sql.as_ref())
    {
        host.disk.beside = Some((facts.copy, timeline));
    }
}

/// Publishes a poll's result, unless a later poll has finished. The remaining facts are current.
fn publish(
    world: &mut World,
    at: usize,
    (round, number): (u64, u64),
    sql: Option<SqlFacts>,
    earlier: &[Shared<Facts>],
) -> bool {
    let host = &mut world.hosts[at];
    let is_newest = host.polls.sequence.is_newest(number);
    let sql = match is_newest {
        true => sql,
        false => host.daemon.as_ref().and_then(|it| it.published.as_ref()?.sql.clone()),
    };
    let (mut sql, now) = (sql.filter(|_| host.postgres.runs()), host.local(&world.ctx));
    if let Some((sql, daemon)) = sql.as_mut().zip(host.daemon.as_mut()) {
        let (core, reports) = (&daemon.core, (daemon.core.reports(now).all(), daemon.core.lost()));
        daemon.confirmations.mark(now, core.dynamic().ttl_ms, core.cluster(), reports, sql);
    }
    host.polls.facts_serial += 1;
    probe_health(host, &world.ctx);
    let mut facts = Facts { round, ..facts::of(host, sql, &world.remote, &world.ctx) };
    record_unleased_writes(host, &facts);
    if is_newest {
        check_consistency(world, at, &facts, earlier);
    }
    if let Some(daemon) = &world.hosts[at].daemon {
        consistency::add_to_report(&daemon.contradictions, daemon.core.cluster(), &mut facts);
    }
    // The resulting view change notifies the flows.
    let is_idle = consensus::feed(world, at, Input::Local(Box::new(facts)));
    let Some(daemon) = &mut world.hosts[at].daemon else { return false };
    let own =
        daemon.core.received_facts().get(&daemon.core.id()).map(|report| report.facts.clone());
    daemon.published = own.or_else(|| daemon.published.take());
    is_idle
}
