//! Simulates logical slots and their consumers. This applies only to scenarios with `has_consumer`,
//! because replicas restart to load their slot copies. If `slots` never declares a logical slot,
//! the consumer creates an undeclared slot.
//!
//! The production code decides where a copy starts, how far it advances and whether a consumer may
//! continue with it. Only the behavior of PostgreSQL up to version 16 is simulated.
//!
//! Three things are deliberately not simulated: the native slot synchronization of PostgreSQL 17,
//! copies whose WAL is missing, and removed catalog rows, because a copy is advanced and validated
//! in one instant here.
use super::data_directory::Cluster;
use super::slots::LogicalSlot;
use crate::check::safety::logical_continuity::{dropped_slot, skipped, stale_copy};
use crate::driver::facts::{sql, walsenders};
use crate::driver::supervision::report;
use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::consumer::Consumer;
use crate::model::host::Host;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::slots::logical::{LogicalSlotTracker, Step, wanted};
use surus_pure::cluster::slots::replica::Replica;
use surus_pure::cluster::slots::successor::Successor;
use surus_pure::cluster::slots::unusable::unusable;
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::config::{Decoding, Dynamic};
use surus_pure::node::standby::repair::Symptom;
use surus_pure::postgres::slot::slot_name;

/// A consumer may disconnect or reconnect after this many ms. It is away for one period in three.
const CONSUMER_PERIOD_MS: Millis = 5_000;
/// The name of the slot that the consumer creates.
const UNDECLARED_SLOT: &str = "application";

/// Maintains the logical slots of a node whose PostgreSQL responds, and checks the result.
pub fn maintain_logical_slots(world: &mut World, at: usize) {
    if !world.ctx.plan.has_consumer {
        return;
    }
    record_feedback(world, at);
    let (host, ctx) = (&world.hosts[at], &world.ctx);
    let (Some(sql), Some(daemon)) = (sql(host, ctx), &host.daemon) else { return };
    let wanted = wanted(daemon.core.dynamic());
    let lease =
        daemon.core.live_lease(host.local(ctx)).filter(|_| !host.postgres.is_manually_promoted());
    if sql.in_recovery {
        if host.may_begin_task() {
            drop_unusable(&mut world.hosts[at], &sql, &world.ctx);
            let finding = follow(world, at, &sql);
            world.checks.record("I-SL", finding);
        }
    } else if let Some((epoch, _)) = lease {
        lead(world, (at, epoch), &wanted, &sql);
    }
}

/// Installs the staged slot copies before a start as a standby. pg_rewind and pg_basebackup leave
/// neither slots nor `standby.signal`.
pub fn install(host: &mut Host) {
    let (notes, daemon) = (&mut host.disk.slots, host.daemon.as_ref());
    let Some(cluster) = host.postgres.cluster_mut() else { return };
    if !cluster.standby || cluster.slots.logical.is_empty() {
        notes.known.follow();
        cluster.slots.logical.values_mut().for_each(|slot| slot.is_copy = true);
    }
    let names = daemon.map(|it| notes.known.begin_start(it.core.dynamic())).unwrap_or_default();
    let staged = std::mem::take(&mut notes.staged).into_iter();
    for (name, slot) in staged.filter(|(name, _)| names.contains(name)) {
        cluster.slots.logical.entry(name).or_insert(LogicalSlot { is_copy: true, ..slot });
    }
}

/// Records which deleted rows the streaming standbys' slots still need (`hot_standby_feedback`).
fn record_feedback(world: &mut World, at: usize) {
    for sender in walsenders(&world.hosts[at].postgres, &world.ctx) {
        let standby = world.hosts.iter().find(|host| host.name == sender.application_name);
        let cluster = standby.and_then(|host| host.postgres.cluster());
        let needs = cluster.map_or(0, |cluster| cluster.slots.catalog_xmin());
        let Some(cluster) = world.hosts[at].postgres.cluster_mut() else { return };
        let slot = cluster.slots.all.get_mut(&slot_name(&sender.application_name));
        slot.into_iter().for_each(|slot| slot.catalog_xmin = needs);
    }
}

// ---- on the leader

/// Drops the slot copies that no consumer may continue with, before any consumer connects.
pub fn after_promotion(host: &mut Host, ctx: &Context) {
    if ctx.plan.has_consumer
        && let Some(sql) = sql(host, ctx)
    {
        drop_unusable_copies(host, &sql);
    }
}

fn drop_unusable_copies(host: &mut Host, sql: &SqlFacts) {
    let Some(daemon) = &host.daemon else { return };
    let known = &mut host.disk.slots.known;
    let useless =
        known.update_on_leader(daemon.core.dynamic(), sql, &daemon.core.cluster().timelines);
    useless.iter().for_each(|name| known.record_dropped(name));
    if let Some(cluster) = host.postgres.cluster_mut() {
        cluster.slots.logical.retain(|name, _| !useless.contains(name));
    }
}

fn lead(
    world: &mut World,
    (at, epoch): (usize, u64),
    wanted: &[(String, Decoding)],
    sql: &SqlFacts,
) {
    let host = &mut world.hosts[at];
    drop_unusable_copies(host, sql);
    let (end, known) = (host.postgres.flushed(), &host.disk.slots.known);
    let Some(cluster) = host.postgres.cluster_mut() else { return };
    for (name, of) in wanted.iter().filter(|(name, _)| known.is_missing(name, &sql.slots)) {
        let slot = LogicalSlot::new(of.clone(), end);
        cluster.slots.logical.insert(name.clone(), slot);
    }
    if (world.ctx.now / CONSUMER_PERIOD_MS) % 3 == 2 {
        return;
    }
    for (name, of) in wanted.iter().chain(&undeclared_slot(&world.ctx)) {
        let consumer = world.client.consumers.entry(name.clone()).or_default();
        let finding = consume(host, consumer, (name.as_str(), of), (epoch, end));
        world.checks.record("I-SL", finding);
    }
}

fn undeclared_slot(ctx: &Context) -> Option<(String, Decoding)> {
    let declared = Dynamic::from_value(Some(&ctx.plan.config)).permanent_slots;
    let of = Decoding { database: "app".into(), plugin: "pgoutput".into() };
    declared.iter().all(|slot| slot.logical.is_none()).then(|| (UNDECLARED_SLOT.into(), of))
}

/// Lets the consumer read from this leader. If its slot is missing, it creates one and
/// resynchronizes, as many real consumers do.
fn consume(
    host: &mut Host,
    consumer: &mut Consumer,
    (name, of): (&str, &Decoding),
    (epoch, end): (u64, usize),
) -> Option<String> {
    let is_gone = !host.postgres.cluster()?.slots.logical.contains_key(name);
    let given_up = dropped_slot(consumer, name, (&*host, epoch)).filter(|_| is_gone);
    consumer.served_by = Some((host.at, epoch));
    let Cluster { wal, slots, .. } = host.postgres.cluster_mut()?;
    let new_slot = || LogicalSlot::new(of.clone(), end);
    let slot = slots.logical.entry(name.to_owned()).or_insert_with(new_slot);
    if is_gone || consumer.begins == 0 {
        consumer.begin(slot, wal);
    }
    let skipped = skipped(consumer, name, slot, wal);
    consumer.read(slot, wal, end);
    given_up.or(skipped)
}

// ---- on a replica

/// Drops the slots that a successor of this member has made unusable.
fn drop_unusable(host: &mut Host, sql: &SqlFacts, ctx: &Context) {
    let Some(core) = host.daemon.as_ref().map(|daemon| &daemon.core) else { return };
    if core.cluster().is_paused() {
        return;
    }
    let reports = core.reports(host.local(ctx));
    let successor = Successor::of(core.id(), core.cluster(), sql, |id| reports.get(*id));
    let unusable = unusable(successor, sql, core.dynamic());
    if successor == Some(Successor::Site) {
        host.disk.slots.known.forget_undeclared();
    }
    if let Some(cluster) = host.postgres.cluster_mut() {
        cluster.slots.logical.retain(|name, _| !unusable.contains(name));
    }
}

fn follow(world: &mut World, at: usize, sql: &SqlFacts) -> Option<String> {
    let mut known = world.hosts[at].disk.slots.known.clone();
    let steps = decide(&world.hosts[at], world.hosts[at].local(&world.ctx), sql, &mut known)?;
    let mut waits = Vec::new();
    for (name, _, step) in &steps {
        let copied = leaders_slot(world, at, name);
        let host = &mut world.hosts[at];
        let copies = &mut host.postgres.cluster_mut()?.slots.logical;
        match (*step, copied) {
            (Step::Copy, Some(slot)) => {
                host.disk.slots.staged.insert(name.to_owned(), slot);
                waits.extend((!known.awaits_operator(name)).then_some(name.as_str()));
            }
            (Step::Copy, None) => {}
            (Step::Drop, _) => {
                known.drop_copy(name);
                copies.remove(name);
                known.record_dropped(name);
            }
            (Step::Advance(to), _) => copies.get_mut(name)?.advance(to),
        }
    }
    world.hosts[at].disk.slots.known = known;
    restart_for(&mut world.hosts[at], &waits, &mut world.ctx);
    stale_copy(&world.hosts[at], sql.replay_lsn)
}

/// Updates the recorded state of this replica's slot copies and returns the next steps.
fn decide(
    host: &Host,
    now: Millis,
    sql: &SqlFacts,
    known: &mut LogicalSlotTracker,
) -> Option<Vec<(String, String, Step)>> {
    let core = &host.daemon.as_ref()?.core;
    let report = |id: &RaftId| core.reports(now).get(*id);
    let own = (core.id(), host.member.tags.nofailover());
    let replica = Replica::of_leader(own, core.cluster(), sql, report)?;
    let is_adopted = host.postgres.server.as_ref().is_some_and(|server| server.unmanaged);
    Some(replica.plan(core.dynamic(), is_adopted, known))
}

/// Returns the leader's slot if the leader responds and this replica has the WAL up to the slot.
fn leaders_slot(world: &World, at: usize, name: &str) -> Option<LogicalSlot> {
    let own = &world.hosts[at];
    let leader = own.daemon.as_ref()?.core.cluster().lease.as_ref()?.holder;
    let leader = world.hosts.iter().find(|host| host.raft_id == leader)?;
    let answers = leader.postgres.accepts_writes() && world.network.reaches(at, leader.at);
    let slot = leader.postgres.cluster().filter(|_| answers)?.slots.logical.get(name)?;
    (slot.confirmed <= own.postgres.cluster()?.wal.len()).then(|| slot.clone())
}

/// Restarts this replica when its turn comes, if staged slot copies need a restart.
fn restart_for(host: &mut Host, names: &[&str], ctx: &mut Context) {
    let Some(core) = host.daemon.as_ref().map(|daemon| &daemon.core) else { return };
    // The reports are copied only if they matter, because this runs in every round.
    let others = core.reports(host.local(ctx)).others().into_iter().filter(|_| !names.is_empty());
    let (own, others): (_, Vec<Facts>) = (core.id(), others.cloned().collect());
    let others = &Vec::from_iter(&others);
    report(host, Symptom::StagedSlots { names, own, others, has_clients: false }, ctx);
}
