//! Checks P7: a settled cluster has as many voters as it may have, and every voter still exists.
//! Otherwise the defect would show only at the next failure, when no majority is left.
use crate::engine::world::{World, newest};
use crate::model::host::Host;

/// Reports the first missing voter, or a voter that no longer exists.
pub fn wrong_vote(world: &World) -> Option<String> {
    let is_settled = world.checks.calm.is_settled(world.ctx.now);
    let core = newest(&world.hosts).filter(|_| is_settled)?;
    let voters = core.group()?.voters();
    let exists = |id: u64| world.hosts.iter().any(|host| host.raft_id == id);
    if let Some(id) = voters.iter().find(|id| !exists(**id)) {
        return Some(format!("member {id} no longer exists but is still a voter"));
    }
    let most = core.dynamic().voters_max.unwrap_or(world.ctx.plan.voters_max);
    if voters.len() > most {
        return Some(format!("{} members vote, but voters_max is {most}", voters.len()));
    }
    let has_none = |host: &&Host| !voters.contains(&host.raft_id);
    let without = world.hosts.iter().find(has_none).filter(|_| voters.len() < most)?;
    Some(format!(
        "{} is not a voter although there are only {} of {most} voters",
        without.name,
        voters.len()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::steady_state::SteadyState;
    use crate::engine::rng::Rng;
    use crate::plan::Plan;
    use crate::testing::quiet_cluster;

    #[test]
    fn missing_voter_and_nonexistent_voter_are_reported() {
        let (mut world, _) = quiet_cluster();
        world.checks.calm = SteadyState { disturbed_at: 0, well_since: Some(0) };
        assert_eq!(wrong_vote(&world), None);
        let id = std::mem::replace(&mut world.hosts[0].raft_id, 9_000);
        assert!(wrong_vote(&world).is_some());
        world.hosts[0].raft_id = id;
        world.hosts.push(Host::new(3, &Plan::quiet(1, 4), &mut Rng::new(1)));
        assert!(wrong_vote(&world).is_some());
    }
}
