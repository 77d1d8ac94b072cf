//! Checks P5 for livelock: a flow that loops forever never finishes, although each of its steps
//! does. In a settled cluster every node is leading or following, and only the leader has a guard.
//! A leftover guard would stop the next server on its host.
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::RaftId;
use surus_pure::flow::node::State;

/// Reports the first node of a settled cluster that is not idle.
pub fn first_at_work(world: &World) -> Option<String> {
    let checks = &world.checks;
    let state = checks.state.as_ref().filter(|_| checks.calm.is_settled(world.ctx.now))?;
    let holder = state.lease.as_ref()?.holder;
    let mut hosts = world.hosts.iter().filter(|host| !host.member.witness);
    hosts.find_map(|host| at_work(host, holder))
}

fn at_work(host: &Host, holder: RaftId) -> Option<String> {
    let (name, leads) = (&host.name, host.raft_id == holder);
    let rests_in = if leads { State::Leading } else { State::Following };
    let is_in = host.state().map_or("no state", State::name);
    if host.state() != Some(rests_in) {
        return Some(format!(
            "{name} is in {is_in} instead of {rests_in} although the cluster has settled"
        ));
    }
    let is_left_over = host.guard.process.is_some() && !leads;
    is_left_over.then(|| format!("{name} is following but has a leftover guard"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::steady_state::Calm;
    use crate::model::guard::GuardProcess;
    use crate::testing::quiet_cluster;

    #[test]
    fn leftover_guard_and_wrong_state_are_reported() {
        let (mut world, leader) = quiet_cluster();
        let next = (leader + 1) % 3;
        world.checks.calm = Calm { disturbed_at: 0, well_since: Some(0) };
        assert_eq!(first_at_work(&world), None);
        world.hosts[next].guard.process = Some(GuardProcess::new(1, 1, 1));
        assert!(first_at_work(&world).is_some());
        world.hosts[next].guard.process = None;
        let holder = world.hosts[next].raft_id;
        assert!(at_work(&world.hosts[leader], holder).is_some());
    }
}
