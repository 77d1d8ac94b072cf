//! Maintains a node's replication slots once per `loop_wait`, using the daemon's decision code.
//!
//! Maintenance consumes no random numbers and schedules no events, so it changes no timing.
use std::collections::BTreeMap;

use super::facts::walsenders;
use super::{preparation, slot_release};
use crate::check::liveness::second_site;
use crate::check::safety::slot_retention::{Round, broken, needs, rules};
use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::archive::SEGMENT_RECORDS;
use crate::model::host::Host;
use crate::plan::PEER_SLOT;
use crate::postgres::data_directory::Cluster;
use crate::postgres::logical_slots::maintain_logical_slots;
use crate::postgres::wal::{length_at, lsn_of};
use surus_pure::cluster::Millis;
use surus_pure::node::slots::{Node, keeps_unused_slots};
use surus_pure::postgres::slot::slot_name;
use surus_pure::postgres::wal::lsn::Lsn;

/// The period in ms for which the permanent slots' client alternately reads and disconnects.
const CLIENT_PERIOD_MS: Millis = 15_000;

/// Maintains this node's slots if its PostgreSQL responds, and checks the result.
pub fn maintain_slots(world: &mut World, at: usize) {
    let host = &world.hosts[at];
    let works = host.postgres.responds() && !host.postgres.removed && !host.disk.stuck;
    if !works || !world.is_of_this_cluster(host) {
        return;
    }
    advance_active_slots(world, at);
    preparation::watch_slots(&mut world.hosts[at], &world.ctx);
    if world.hosts[at].may_begin_task() {
        let (needs, retained) = (needs(world, at), second_site::retains_wal(world, at));
        let finding = run_round(&mut world.hosts[at], &needs, &mut world.ctx);
        world.checks.record("I-SL", finding);
        let finding = retained.then(|| second_site::dropped_slot(world, at)).flatten();
        world.checks.record("P11", finding);
        slot_release::run(world, at);
    }
    maintain_logical_slots(world, at);
}

/// Runs one maintenance round and returns the violation, if any.
fn run_round(host: &mut Host, needs: &BTreeMap<String, Lsn>, ctx: &mut Context) -> Option<String> {
    let (now, end) = (host.local(ctx), lsn_of(host.postgres.flushed()));
    let daemon = host.daemon.as_mut()?;
    let (core, sql) = (&daemon.core, daemon.published.as_ref()?.sql.as_ref()?);
    let (cluster, dynamic, heard) = (core.cluster(), core.dynamic(), core.received_facts());
    let node = Node {
        own: core.id(),
        cluster,
        heard: &heard.iter().map(|(id, heard)| (*id, &*heard.facts)).collect(),
        silent: &core.reports(now).without_slot(cluster),
        holds_lease: core.live_lease(now).is_some(),
        dynamic,
        sql,
        never_leads: host.member.tags.nofailover(),
    };
    let progress = &host.wal_files.progress;
    let begin_of = |number: u64, records: u64| lsn_of((number * records) as usize);
    let kept = node.slots()?.with_archive_slot(node, progress, begin_of);
    let must_retain = sql.in_recovery && !node.never_leads && progress.backlog().is_some();
    let (keeps_unused, made) = (keeps_unused_slots(node), &host.disk.slots.known);
    let is_made = |name: &str| made.expires(name);
    let (_, due) = kept.orphans(&mut daemon.orphans, sql, dynamic, &is_made, keeps_unused, now);
    let Cluster { slots, copy, .. } = host.postgres.cluster_mut()?;
    let first = (*copy, (length_at(slots.redo_lsn) / SEGMENT_RECORDS) as u64);
    let retained = host.wal_files.retains_from.filter(|(of, _)| of == copy);
    host.wal_files.retains_from = must_retain.then(|| retained.unwrap_or(first));
    let round = Round { node, slots, end, needs, now };
    let rules = rules(&round, &mut daemon.unclaimed);
    kept.idle.iter().chain(&due).for_each(|name| slots.remove(name));
    kept.steps.iter().for_each(|(name, step)| slots.apply(name, *step, end));
    if ctx.retention.take_checkpoint(host.at, ctx.environment.checkpoint_ms, ctx.now) {
        slots.redo_lsn = end;
    }
    broken(&rules, slots).map(|what| format!("{}: {what}", host.name))
}

/// Advances the active slots. They are used by this node's streaming standbys, by the other site,
/// and by the client of the other permanent slots, which reads from the primary half of the time.
fn advance_active_slots(world: &mut World, at: usize) {
    let (host, client, ctx) = (&mut world.hosts[at], &mut world.client, &world.ctx);
    let streaming = walsenders(&host.postgres, ctx).into_iter();
    let mut has: Vec<(String, Lsn)> =
        streaming.map(|sender| (slot_name(&sender.application_name), sender.flush_lsn)).collect();
    let end = host.postgres.flushed();
    let leads = host.postgres.accepts_writes() && !host.postgres.is_manually_promoted();
    let reads = leads && (ctx.now / CLIENT_PERIOD_MS).is_multiple_of(2);
    let Some(daemon) = host.daemon.as_ref() else { return };
    let Some(cluster) = host.postgres.cluster_mut() else { return };
    let other_site = world.remote.handover.stream.filter(|(from, _)| *from == host.at);
    has.extend(other_site.map(|(_, received)| (PEER_SLOT.into(), received)));
    for slot in daemon.core.dynamic().permanent_slots.iter().filter(|it| it.name != PEER_SLOT) {
        if reads && cluster.slots.all.contains_key(&slot.name) {
            has.push((slot.name.clone(), lsn_of(end)));
            client.archived = end.checked_sub(1).and_then(|at| Some((at, cluster.wal.id(at)?)));
        }
    }
    cluster.slots.all.values_mut().for_each(|slot| slot.active = false);
    has.iter().for_each(|(name, has)| cluster.slots.confirm(name, *has));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::monitor::poll_immediately;
    use crate::postgres::slots::LogicalSlot;
    use crate::testing::quiet_cluster;
    use surus_pure::config::Decoding;

    /// One of the slots was once configured in `slots`, and the other belongs to an external tool.
    #[test]
    fn only_own_unclaimed_logical_slots_are_dropped() {
        let (mut world, leader) = quiet_cluster();
        let at = (leader + 1) % 3;
        let host = &mut world.hosts[at];
        let slots = &mut host.postgres.cluster_mut().expect("the host has a data directory").slots;
        for name in ["cdc", "tool"] {
            let of = Decoding { database: "db".into(), plugin: "pgoutput".into() };
            slots.logical.insert(name.into(), LogicalSlot::new(of, 1));
        }
        let rows = slots.rows();
        host.disk.slots.known.observe(&["cdc"], &rows, &rows, 1);
        poll_immediately(&mut world, at, 0);
        for _ in 0..2 {
            run_round(&mut world.hosts[at], &BTreeMap::new(), &mut world.ctx);
            world.ctx.now += 4_000_000; // more than member_slots_ttl
        }
        let slots =
            &world.hosts[at].postgres.cluster().expect("the host has a data directory").slots;
        assert_eq!(slots.logical.keys().collect::<Vec<_>>(), ["tool"]);
    }
}
