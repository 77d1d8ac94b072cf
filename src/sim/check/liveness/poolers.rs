//! Checks P5 for the poolers: none stays paused, and in a settled cluster all point at the leader.
use crate::engine::world::World;

/// Reports a pause that a restarted daemon would not know of, or a wrong pooler after the faults.
pub fn wrong_pooler(world: &World) -> Option<String> {
    if !world.ctx.plan.poolers {
        return None;
    }
    let leader = world.holder().filter(|_| world.checks.calm.is_settled(world.ctx.now));
    let address = leader.and_then(|at| world.hosts[at].member.host_port());
    world.hosts.iter().find_map(|host| {
        let (pooler, name) = (&host.pooler, &host.name);
        let is_unrecorded = pooler.drained_at.is_some() && !pooler.marker.paused
            || pooler.is_killed && pooler.marker.killed.is_empty();
        if is_unrecorded {
            return Some(format!("the pooler of {name} is paused without a marker"));
        }
        let address = address.as_ref().filter(|_| host.daemon.is_some())?;
        if pooler.is_paused() {
            return Some(format!(
                "the pooler of {name} is paused although the cluster has settled"
            ));
        }
        (pooler.points_at.as_ref() != Some(address))
            .then(|| format!("the pooler of {name} does not point at the leader"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::steady_state::SteadyState;
    use crate::testing::quiet_cluster;

    #[test]
    fn paused_and_misdirected_poolers_are_reported() {
        let (mut world, leader) = quiet_cluster();
        world.ctx.plan.poolers = true;
        world.checks.calm = SteadyState { disturbed_at: 0, well_since: Some(0) };
        let says = |world: &World, text| wrong_pooler(world).is_some_and(|it| it.contains(text));
        assert!(says(&world, "does not point at the leader"));
        let address = world.hosts[leader].member.host_port();
        world.hosts.iter_mut().for_each(|host| host.pooler.points_at.clone_from(&address));
        assert_eq!(wrong_pooler(&world), None);
        world.hosts[0].pooler.drained_at = Some(0);
        assert!(says(&world, "without a marker"));
        world.hosts[0].pooler.marker.paused = true;
        assert!(says(&world, "although the cluster has settled"));
    }
}
