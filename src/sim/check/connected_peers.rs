//! Determines which daemons can currently communicate with a given daemon.
use crate::engine::world::World;
use crate::model::host::Host;

/// Returns the hosts whose daemons respond to `host`, including itself, or none while it is down.
pub fn of<'a>(world: &'a World, host: &'a Host) -> Vec<&'a Host> {
    let network = &world.network;
    let runs =
        |host: &Host| host.daemon.is_some() && !host.frozen && !network.is_suspended(host.at);
    let is_reachable = |other: &Host| {
        let is_connected = network.is_connected(host.at, other.at);
        other.at == host.at || is_connected && network.reaches(host.at, other.at)
    };
    world.hosts.iter().filter(|other| runs(host) && runs(other) && is_reachable(other)).collect()
}

/// Returns true if these hosts can commit a Raft log entry, because a majority of the voters are
/// among them and have working disks.
pub fn can_commit(reachable: &[&Host], voters: &[u64]) -> bool {
    let writes =
        |voter: &&u64| reachable.iter().any(|host| host.raft_id == **voter && !host.disk.stuck);
    voters.iter().filter(writes).count() * 2 > voters.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::quiet_cluster;

    #[test]
    fn majority_with_working_disks_can_commit() {
        let (mut world, _) = quiet_cluster();
        let voters: Vec<u64> = world.hosts.iter().map(|host| host.raft_id).collect();
        let commits = |world: &World| can_commit(&of(world, &world.hosts[0]), &voters);
        assert!(commits(&world));
        world.network.isolate(1, 3);
        assert!(commits(&world), "two of three are left");
        world.hosts[2].disk.stuck = true;
        assert!(!commits(&world));
        (world.hosts[2].disk.stuck, world.hosts[0].frozen) = (false, true);
        assert!(!commits(&world));
    }
}
