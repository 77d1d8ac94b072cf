//! Checks P1 (single writer) and P7 (availability) from the perspective of load balancers. They
//! send writes to nodes that respond to `GET /primary` with 200, and reads to nodes that respond to
//! `GET /replica` with 200.
use crate::check::steady_state::is_next_second;
use crate::driver::rest::status;
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Facts;

/// The time in ms for which a node may report the result of its last poll, unless polls are slow.
const OUTDATED_MS: Millis = 1_500;

/// Reports a violation if more than one node advertises itself as the primary.
pub fn two_primaries(world: &mut World) -> Option<String> {
    let now = world.ctx.now;
    let leads = |host: &&Host| considers_itself_primary(world, host);
    let leaders: Vec<&Host> = world.hosts.iter().filter(leads).collect();
    let advertises_primary =
        |host: &&&Host| status(host, "/primary", host.local(&world.ctx)) == Some(200);
    let are_two = leaders.len() > 1 && leaders.iter().filter(advertises_primary).count() > 1;
    let names: Vec<String> = leaders.iter().map(|host| host.name.clone()).collect();
    let at_most = OUTDATED_MS + 2 * world.ctx.plan.look_ms_max;
    let duration = world.checks.duration_of("two primaries", are_two, now);
    (duration > at_most).then(|| {
        format!("{} respond to GET /primary with 200 at the same time", names.join(" and "))
    })
}

/// Cheaply checks whether the node is the primary according to its Raft log and last poll.
fn considers_itself_primary(world: &World, host: &Host) -> bool {
    let responds = !host.frozen && !world.network.is_suspended(host.at);
    host.daemon.as_ref().filter(|_| responds).is_some_and(|daemon| {
        let lease = daemon.core.cluster().lease.as_ref();
        let writes = daemon.published.as_deref().is_some_and(Facts::is_writable);
        writes && lease.is_some_and(|lease| lease.holder == host.raft_id)
    })
}

/// Reports a node that fails its health check in a settled cluster.
pub fn fails_health_check(world: &World) -> Option<String> {
    let now = world.ctx.now;
    let is_due = is_next_second(now) && world.checks.calm.is_settled(now);
    let state = world.checks.state.as_ref().filter(|_| is_due)?;
    let holder = state.lease.as_ref()?.holder;
    let mut hosts = world.hosts.iter().filter(|host| !host.member.witness);
    let leader = if state.standby.is_some() { "/standby-leader" } else { "/primary" };
    hosts.find_map(|host| {
        let path = if host.raft_id == holder { leader } else { "/replica" };
        let code = status(host, path, host.local(&world.ctx)).filter(|code| *code != 200)?;
        Some(format!(
            "{} responds to GET {path} with {code} although the cluster is healthy",
            host.name
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::steady_state::SteadyState;
    use crate::driver::monitor::poll_immediately;
    use crate::testing::quiet_cluster;

    /// The leader of another cluster plays the second primary.
    #[test]
    fn two_advertised_primaries_are_reported() {
        let (mut world, leader) = quiet_cluster();
        assert_eq!(two_primaries(&mut world), None);
        let other = quiet_cluster().0.hosts.remove(leader);
        world.hosts.push(other);
        assert_eq!(two_primaries(&mut world), None, "the former primary may not have noticed yet");
        world.ctx.now += OUTDATED_MS + 1;
        assert!(two_primaries(&mut world).is_some());
    }

    #[test]
    fn leader_failing_health_check_is_reported() {
        let (mut world, leader) = quiet_cluster();
        world.checks.calm = SteadyState { disturbed_at: 0, well_since: Some(0) };
        world.ctx.now = 30_050;
        assert_eq!(fails_health_check(&world), None);
        world.hosts[leader].postgres.terminate(true);
        poll_immediately(&mut world, leader, 0);
        assert!(fails_health_check(&world).is_some());
    }
}
