//! Checks P5 for livelock: a flow that loops forever never finishes, although each of its steps
//! does. In a settled cluster every node is leading or following, and only a primary has a guard.
//! A leftover guard would stop the next server on its host.
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::RaftId;
use surus_pure::flow::node::State;

/// Reports the first node of a settled cluster that is not idle.
pub fn first_busy_node(world: &World) -> Option<String> {
    let checks = &world.checks;
    let state = checks.state.as_ref().filter(|_| checks.calm.is_settled(world.ctx.now))?;
    let holder = state.lease.as_ref()?.holder;
    let mut hosts = world.hosts.iter().filter(|host| !host.member.witness);
    let leading = if state.standby.is_some() { State::StandbyLeading } else { State::Leading };
    hosts.find_map(|host| busy_reason(host, holder, leading))
}

fn busy_reason(host: &Host, holder: RaftId, leading: State) -> Option<String> {
    let (name, leads) = (&host.name, host.raft_id == holder);
    let expected = if leads { leading } else { State::Following };
    let actual = host.state().map_or("no state", State::name);
    if host.state() != Some(expected) {
        return Some(format!(
            "{name} is in {actual} instead of {expected} although the cluster has settled"
        ));
    }
    if !leads && host.postgres.server.as_ref().is_some_and(|it| it.recovery.lacks_archive) {
        return Some(format!("{name} is following but its restore_command is still disabled"));
    }
    let is_left_over = host.guard.process.is_some() && expected != State::Leading;
    is_left_over.then(|| format!("{name} is following but has a leftover guard"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::steady_state::SteadyState;
    use crate::model::guard::GuardProcess;
    use crate::testing::quiet_cluster;

    #[test]
    fn leftover_guard_and_wrong_state_are_reported() {
        let (mut world, leader) = quiet_cluster();
        let next = (leader + 1) % 3;
        world.checks.calm = SteadyState { disturbed_at: 0, well_since: Some(0) };
        assert_eq!(first_busy_node(&world), None);
        world.hosts[next].guard.process = Some(GuardProcess::new(1, 1, 1));
        assert!(first_busy_node(&world).is_some());
        world.hosts[next].guard.process = None;
        let holder = world.hosts[next].raft_id;
        assert!(busy_reason(&world.hosts[leader], holder, State::Leading).is_some());
    }
}
