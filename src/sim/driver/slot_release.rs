//! Drops the slots that fill a WAL volume and replaces those that only hold back VACUUM, by the
//! daemon's rules.
use super::facts::{sql, walsenders};
use crate::check::slot_release::{Volume, cleared_needed_xmin};
use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::retention::Feedback;
use crate::postgres::slots::Slot;
use crate::postgres::wal::lsn_of;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::slots::retention::{Space, WalUse};
use surus_pure::consensus::Consensus;
use surus_pure::node::slots::Node;
use surus_pure::node::slots::release::{RetentionDecision, Shortage, holding_back_vacuum};
use surus_pure::postgres::slot::{ARCHIVE_SLOT, slot_name};
use surus_pure::postgres::wal::lsn::Lsn;

/// Runs both rules on a node whose PostgreSQL responds, and checks their results.
pub(super) fn run(world: &mut World, at: usize) {
    record_feedback(world, at);
    for name in with_needless_xmin(world, at).unwrap_or_default() {
        let finding = clear_xmin(world, at, name);
        world.checks.record("I-SL", finding);
    }
    let finding = release_wal(world, at);
    world.checks.record("I-SL", finding);
}

fn with_node<T>(
    (core, never_leads): (&Consensus, bool),
    sql: &SqlFacts,
    now: Millis,
    decide: impl FnOnce(Node<'_>) -> T,
) -> T {
    decide(Node {
        own: core.id(),
        cluster: core.cluster(),
        heard: &core.received_facts().iter().map(|(id, heard)| (*id, &*heard.facts)).collect(),
        silent: &core.reports(now).without_slot(core.cluster()),
        holds_lease: core.live_lease(now).is_some(),
        dynamic: core.dynamic(),
        sql,
        never_leads,
    })
}

/// Gives the slot of each streaming standby an `xmin` (`hot_standby_feedback`).
fn record_feedback(world: &mut World, at: usize) {
    let (host, ctx) = (&world.hosts[at], &mut world.ctx);
    let Some(cluster) = host.postgres.cluster() else { return };
    let since = host.local(ctx);
    for sender in walsenders(&host.postgres, ctx) {
        let standby = world.hosts.iter().find(|it| it.name == sender.application_name);
        let Some(standby) = standby else { continue };
        let new = Feedback { standby: standby.at, generation: standby.postgres.generation, since };
        let known = ctx.retention.feedback.entry((at, slot_name(&standby.name))).or_insert(new);
        if known.generation != new.generation {
            *known = new;
        }
    }
    let exists = |name: &String| cluster.slots.all.contains_key(name);
    ctx.retention.feedback.retain(|(node, name), _| *node != at || exists(name));
}

fn with_needless_xmin(world: &World, at: usize) -> Option<Vec<String>> {
    let (host, ctx) = (&world.hosts[at], &world.ctx);
    let has_xmin = |name: &String| ctx.retention.feedback.contains_key(&(at, name.clone()));
    let daemon = host.daemon.as_ref()?;
    let polled = daemon.published.as_ref()?.sql.as_ref()?;
    // This runs in every round, so the poll is copied only if the rule can apply.
    polled.slots.iter().find(|slot| !slot.active && has_xmin(&slot.name))?;
    let mut sql = polled.clone();
    sql.slots.iter_mut().filter(|slot| has_xmin(&slot.name)).for_each(|slot| slot.xmin = 3);
    let node = (&daemon.core, host.member.tags.nofailover());
    Some(with_node(node, &sql, host.local(ctx), holding_back_vacuum))
}

/// Replaces an inactive slot by a new one, unless it retains WAL from before the last checkpoint.
/// Returns the violation, if any.
fn clear_xmin(world: &mut World, at: usize, name: String) -> Option<String> {
    let slots = &mut world.hosts[at].postgres.cluster_mut()?.slots;
    let redo = slots.redo_lsn;
    let slot = slots.all.get_mut(&name).filter(|it| !it.active && it.restart_lsn >= redo)?;
    *slot = Slot { restart_lsn: redo, active: false, catalog_xmin: 0 };
    let feedback = world.ctx.retention.feedback.remove(&(at, name))?;
    cleared_needed_xmin(world, at, feedback)
}

/// Returns the end of the archived WAL if the archiver of a primary whose WAL ends at `end` fails.
fn archived(ctx: &mut Context, end: Lsn) -> Option<Lsn> {
    let (from, until) = ctx.environment.archiver_fails_ms?;
    (from..until).contains(&ctx.now).then(|| *ctx.retention.archived.get_or_insert(end))
}

/// Drops the slots whose WAL is about to fill the volume. Returns the violation, if any.
fn release_wal(world: &mut World, at: usize) -> Option<String> {
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let size = ctx.environment.wal_volume_bytes?;
    // The daemon polls again before it decides.
    let (sql, now) = (sql(host, ctx).filter(|_| !host.query_fails)?, host.local(ctx));
    let end = lsn_of(host.postgres.flushed());
    let archived = if sql.in_recovery { None } else { archived(ctx, end) };
    let volume = Volume { size, end, archived };
    let (daemon, slots) = (host.daemon.as_mut()?, &mut host.postgres.cluster_mut()?.slots);
    let space = Space { free: size.saturating_sub(volume.used(slots)), size };
    if !space.is_low() {
        daemon.shortage = Shortage::default();
        return None;
    }
    let unarchived = archived.map_or(0, |it| sql.redo_lsn.since(it));
    let (wal, shortage) = (WalUse { unarchived, ..WalUse::default() }, &mut daemon.shortage);
    let node = (&daemon.core, host.member.tags.nofailover());
    let due: Vec<String> =
        with_node(node, &sql, now, |node| match shortage.decide(node, space, wal) {
            RetentionDecision::Drop(due) => due.iter().map(|slot| slot.name.clone()).collect(),
            RetentionDecision::Harmless | RetentionDecision::Warn(_) => Vec::new(),
        });
    let before = slots.clone();
    slots.all.retain(|name, _| !due.contains(name));
    slots.logical.retain(|name, _| !due.contains(name));
    let finding = volume.wrong_release(&daemon.core, &before, slots);
    if due.iter().any(|name| name == ARCHIVE_SLOT) {
        host.wal_files.retains_from = None;
        let archive = ctx.archives.own_mut(sql.system_identifier.parse().ok()?);
        let inheritance = archive.inheritances.get_mut(&sql.timeline).filter(|_| !sql.in_recovery);
        inheritance.into_iter().for_each(|it| it.from = u64::MAX);
    }
    if !due.is_empty() {
        slots.redo_lsn = end;
        ctx.log(at, &format!("dropped the slots {} to free disk space", due.join(", ")));
    }
    finding.map(|what| format!("{}: {what}", host.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Plan;
    use crate::plan::environment::Environment;
    use crate::testing::{self, run_until};

    /// Returns a cluster at second 20, its leader, and a standby.
    fn cluster(environment: Environment) -> (World, usize, usize) {
        let (mut world, leader) =
            testing::run(Plan { heal_at: 600_000, ..Plan::quiet(1, 3) }, 20_000);
        world.ctx.environment = environment;
        (world, leader, (leader + 1) % 3)
    }

    #[test]
    fn slot_of_absent_member_is_dropped_unless_archiver_retains_its_wal() {
        for archiver_fails_ms in [None, Some((0, 600_000))] {
            let wal_volume_bytes = Some(16_000);
            let (mut world, leader, standby) =
                cluster(Environment { wal_volume_bytes, archiver_fails_ms, ..Default::default() });
            run_until(&mut world, 23_000);
            world.network.isolate(standby, 3);
            run_until(&mut world, 45_000);
            let needed = lsn_of(world.hosts[standby].postgres.flushed());
            let slots = &world.hosts[leader].postgres.cluster().expect("a cluster").slots;
            let slot = slots.all.get(&world.hosts[standby].name);
            let is_retained = slot.is_some_and(|it| it.restart_lsn <= needed);
            assert_eq!(is_retained, archiver_fails_ms.is_some());
        }
    }

    #[test]
    fn xmin_is_cleared_for_stopped_standby_but_not_for_isolated_one() {
        for is_stopped in [true, false] {
            let (mut world, leader, standby) =
                cluster(Environment { checkpoint_ms: 600_000, ..Default::default() });
            run_until(&mut world, 23_000);
            if is_stopped {
                world.hosts[standby].port_taken_until = 600_000;
                world.hosts[standby].end_postgres(false, &mut world.ctx);
            } else {
                world.network.isolate(standby, 3);
            }
            run_until(&mut world, 35_000);
            let key = (leader, world.hosts[standby].name.clone());
            assert_eq!(world.ctx.retention.feedback.contains_key(&key), !is_stopped);
        }
    }
}
