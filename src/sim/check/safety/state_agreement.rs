//! Every member has the same state behind the same entry (CON-17, CON-25): each decides by its own.
use crate::check::Checks;
use crate::engine::world::World;
use surus_pure::cluster::state::ClusterState;

/// A node is the first to have applied this much.
pub fn reached(checks: &mut Checks, state: ClusterState) {
    checks.state = Some(state);
    checks.compared.clear();
}

/// Compares each node once with the first that applied the newest entry.
pub fn same_everywhere(world: &mut World) -> Option<String> {
    let checks = &mut world.checks;
    let first = checks.state.as_ref().filter(|_| checks.compared.len() < world.hosts.len())?;
    for host in &world.hosts {
        let Some(daemon) = &host.daemon else { continue };
        let state = daemon.core.cluster();
        let is_due = state.applied == checks.applied && checks.compared.insert(host.at);
        if is_due && state != first {
            return Some(format!("{} has another state at entry {}", host.name, checks.applied));
        }
    }
    None
}
