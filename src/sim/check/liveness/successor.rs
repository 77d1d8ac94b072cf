//! Checks P7: a settled cluster survives losing its leader, whichever other member is then arbiter.
//!
//! No status output shows this. A replica may stream for months and still be ineligible when it is
//! needed, because the synchronous set omits it, the Raft log does not know its copy ID, or an
//! operator changed something long ago.
use crate::check::steady_state::is_next_second;
use crate::driver::facts;
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::RaftId;
use surus_pure::cluster::facts::Facts;
use surus_pure::config::Dynamic;

/// A lag limit below this many bytes sometimes makes all replicas ineligible.
const LAG_BYTES_MIN: u64 = 1 << 20;

/// Reports the first member that would find no successor if the current leader were lost now.
pub fn is_missing(world: &World) -> Option<String> {
    let now = world.ctx.now;
    let is_due = is_next_second(now) && world.checks.calm.is_settled(now);
    let state = world.checks.state.as_ref().filter(|_| is_due)?;
    let holder = state.lease.as_ref()?.holder;
    let others: Vec<&Host> = world.hosts.iter().filter(|host| host.raft_id != holder).collect();
    let facts: Vec<Facts> = others.iter().map(|host| facts_of(world, host)).collect();
    let declines = facts.iter().any(|facts| facts.pre_promote_failed.is_some());
    if declines || facts.iter().all(|facts| !facts.has_postgres) {
        return None;
    }
    let fresh = |id: RaftId| facts.iter().find(|facts| facts.raft_id == id);
    let arbiter = others.iter().find(|host| {
        let core = host.daemon.as_ref().map(|daemon| &daemon.core);
        core.is_some_and(|core| is_checked(core.dynamic()) && core.next_leader(fresh).is_none())
    })?;
    Some(format!(
        "{} would find no eligible successor if the current leader were lost",
        arbiter.name
    ))
}

fn facts_of(world: &World, host: &Host) -> Facts {
    facts::of(host, facts::sql(host, &world.ctx), &world.remote, &world.ctx)
}

fn is_checked(dynamic: &Dynamic) -> bool {
    dynamic.maximum_lag_on_failover >= LAG_BYTES_MIN && dynamic.maximum_lag_on_syncnode <= 0
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::check::steady_state::SteadyState;
    use crate::testing::quiet_cluster;
    use surus_pure::config::Tags;

    #[test]
    fn missing_eligible_successor_is_reported() {
        let (mut world, leader) = quiet_cluster();
        world.ctx.now = 31_000;
        world.checks.calm = SteadyState { disturbed_at: 0, well_since: Some(0) };
        assert_eq!(is_missing(&world), None);
        for at in [1, 2].map(|next| (leader + next) % 3) {
            assert_eq!(is_missing(&world), None, "one replica is still eligible");
            world.hosts[at].member.tags = Tags::from(&json!({"nofailover": true}));
        }
        assert!(is_missing(&world).is_some());
    }
}
