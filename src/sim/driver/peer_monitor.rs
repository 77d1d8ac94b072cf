//! Polls `peer_cluster`, and keeps a returning site from starting a second primary.
use super::facts::poll_remote;
use crate::engine::world::World;
use crate::model::daemon::Daemon;
use surus_pure::config::StandbyCluster;

/// Runs one round of the daemon's task. The node's next report contains the result.
pub(crate) fn watch(world: &mut World, at: usize) {
    let now = world.hosts[at].local(&world.ctx);
    let Some(Daemon { core, peer, .. }) = observe_members(world, at) else { return };
    match peer.watched(core.cluster(), core.live_lease(now).is_some()) {
        Some(address) => _ = poll(world, at, &address),
        None => peer.poll = None,
    }
}

/// Returns false if this node must not arm its guard, because the other site has taken over.
pub(crate) fn may_become_primary(world: &mut World, at: usize) -> bool {
    let is_primary = world.hosts[at].postgres.runs_as_primary();
    let daemon = observe_members(world, at).filter(|_| !is_primary);
    let Some(address) = daemon.and_then(|it| it.peer.to_ask_first(it.core.cluster())) else {
        return true;
    };
    // A site that cannot reach its peer returns as a primary, as the manual states.
    world.remote.by_mistake |=
        world.remote.handover.takeover.is_some() && !world.remote.is_available();
    !poll(world, at, &address)
}

/// Lets the daemon read the members' reports. Returns `None` in a run without another site.
fn observe_members(world: &mut World, at: usize) -> Option<&mut Daemon> {
    let now = world.hosts[at].local(&world.ctx);
    let daemon = world.hosts[at].daemon.as_mut().filter(|_| world.ctx.plan.has_peer())?;
    let core = &daemon.core;
    daemon.peer.observe(core.cluster(), core.id(), core.reports(now).all());
    Some(daemon)
}

/// Polls the peer. Returns true if any member has found that it accepts writes.
fn poll(world: &mut World, at: usize, address: &StandbyCluster) -> bool {
    let Some(Daemon { core, peer, .. }) = &mut world.hosts[at].daemon else { return false };
    peer.record(core.cluster(), poll_remote(&world.remote, address.address(), 0));
    peer.is_found_writable(core.cluster())
}
