//! Checks that all members have the same state after the same entry (CON-17, CON-25), because each
//! member decides from its local state.
use crate::check::Checks;
use crate::engine::world::World;
use surus_pure::cluster::state::ClusterState;

/// Records the state of the first node that applied a new entry.
pub fn reached(checks: &mut Checks, state: ClusterState) {
    checks.state = Some(state);
    checks.compared.clear();
}

/// Compares each node's state once with that of the first node that applied the newest entry.
pub fn same_everywhere(world: &mut World) -> Option<String> {
    let checks = &mut world.checks;
    let first = checks.state.as_ref().filter(|_| checks.compared.len() < world.hosts.len())?;
    for host in &world.hosts {
        let Some(daemon) = &host.daemon else { continue };
        let state = daemon.core.cluster();
        let is_due = state.applied == checks.applied && checks.compared.insert(host.at);
        if is_due && state != first {
            return Some(format!(
                "{} has a different state at entry {}",
                host.name, checks.applied
            ));
        }
    }
    None
}
