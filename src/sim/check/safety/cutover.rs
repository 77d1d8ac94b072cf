//! Checks the promises as a cutover amends them.
//!
//! - P2: an upgrade abandons no commit, and an undo brings back those from before the switch.
//! - P3: only a switch changes the system identifier, and no older data is promoted afterwards.
//! - P4: the reserve keeps its data until the operation is finished.
use surus_pure::cluster::cutover::Cutover;
use surus_pure::cluster::state::ClusterState;

use crate::check::lineage::Lineage;
use crate::engine::world::World;
use crate::model::client::Commit;

/// Follows the record after each new entry.
pub(crate) fn applied(world: &mut World, state: &ClusterState) {
    let Some(record) = state.cutover() else { return };
    let node = |name: &String| world.hosts.iter().position(|host| host.name == *name);
    // The operator has confirmed that the data of these members may be replaced.
    let overwrites = record.restore().is_some_and(|it| it.overwrite) || record.is_catching_up;
    let replaced = record.outdated.iter().filter(|name| !record.is_reserve(name));
    let replaced = replaced.chain(overwrites.then_some(&record.member)).filter_map(node);
    world.checks.reinitialized.extend(replaced.collect::<Vec<_>>());
    if !record.is_active() {
        world.checks.lineage.reserve = None;
    }
    if let Some(origin) = record.origin.as_ref().filter(|it| it.index > world.checks.lineage.index)
    {
        world.checks.identity = state.system_identifier().and_then(|it| it.parse().ok());
        let (successor, reserve) = (node(&origin.member), record.reserve.as_ref());
        let reserve = reserve.and_then(|side| node(&side.member));
        switched(world, record, (successor, reserve));
        world.checks.lineage.index = origin.index;
    }
}

fn switched(
    world: &mut World,
    record: &Cutover,
    (successor, reserve): (Option<usize>, Option<usize>),
) {
    let data = |at: usize| world.hosts[at].postgres.cluster().cloned();
    let (origin, reserve) =
        (successor.and_then(data), reserve.and_then(|at| Some((at, data(at)?))));
    let is_in = |commit: &Commit| origin.as_ref().is_some_and(|it| commit.is_in(&it.wal));
    let before = std::mem::take(&mut world.client.commits);
    let required = match record.switches {
        1 if record.upgrade().is_some() => before.clone(),
        1 => Vec::new(),
        _ => std::mem::take(&mut world.checks.lineage.kept),
    };
    if let Some(lost) = required.iter().find(|commit| !is_in(commit)) {
        world.checks.violate("P2", format!("switch {} abandons {lost}", record.switches));
    }
    world.client.commits = before.iter().filter(|commit| is_in(commit)).cloned().collect();
    // Without a lease, the reserve is only the member with the most WAL, as in a failover.
    let had_leader = world.checks.state.as_ref().is_some_and(|state| state.lease.is_some());
    let kept = if had_leader { before } else { Vec::new() };
    let kept = kept.into_iter().filter(|it| it.protected || it.epoch == world.checks.epoch);
    world.checks.lineage = Lineage { index: 0, origin, reserve, kept: kept.collect() };
}

/// Checks that every server that can commit descends from the data of the last switch.
pub(crate) fn older_data_leads(world: &World) -> Option<String> {
    let origin = world.checks.lineage.origin.as_ref()?;
    let writers = world.hosts.iter().filter(|host| host.postgres.is_writable());
    // Surus does not stop another cluster's server that it has never adopted.
    let mut managed = writers.filter(|host| {
        world.is_of_this_cluster(host) || host.postgres.server.iter().any(|it| !it.unmanaged)
    });
    let older = managed.find(|host| {
        let own = host.postgres.cluster();
        !world.is_of_this_cluster(host) || own.is_some_and(|it| !origin.wal.is_prefix_of(&it.wal))
    });
    let is_awake = |at: usize| {
        !world.network.is_suspended(at) && world.ctx.now >= world.hosts[at].guard.waking_until
    };
    older
        .filter(|host| is_awake(host.at))
        .map(|it| format!("{} commits on data from before the cutover", it.name))
}

pub(crate) fn reserve_has_changed(world: &World) -> Option<String> {
    let (at, kept) =
        world.checks.lineage.reserve.as_ref().filter(|_| world.checks.disks_lost == 0)?;
    let host = &world.hosts[*at];
    // After an early undo, the reserve may still be moving its upgraded data into place.
    let moved = host.cutover.upgraded.as_ref().filter(|_| host.cutover.moving.is_some());
    let data = host.postgres.cluster().or(moved.map(|(_, upgraded)| upgraded));
    let is_kept = data.is_some_and(|it| kept.wal.is_prefix_of(&it.wal));
    (!is_kept).then(|| format!("the reserve {} no longer has the previous data", host.name))
}
