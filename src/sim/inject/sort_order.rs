//! The operator's steps when a new operating system changes the sort order of text.
use crate::driver::consensus::propose;
use crate::engine::world::World;

/// Rebuilds the indexes on the primary, and records its order.
pub(super) fn reindex(world: &mut World) {
    let Some(at) = world.leader() else { return };
    let host = &world.hosts[at];
    let Some(daemon) = &host.daemon else { return };
    let own = daemon.published.as_deref();
    let command = own.and_then(|own| daemon.core.cluster().sort_order_after_reindex(own));
    if let Some(command) = command {
        world.checks.index_library = host.library;
        propose(world, at, command);
    }
}

/// Gives every host the library with which the indexes were built.
pub(super) fn heal(world: &mut World) {
    world.hosts.iter_mut().for_each(|host| host.library = world.checks.index_library);
}
