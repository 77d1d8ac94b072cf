//! Determines which daemons can currently communicate with a given daemon.
use crate::engine::world::World;
use crate::model::host::Host;

/// Returns the hosts whose daemons respond to `host`, including `host` itself. The result is empty
/// while `host` is not running.
pub fn of<'a>(world: &'a World, host: &'a Host) -> Vec<&'a Host> {
    let network = &world.network;
    let runs = |host: &Host| host.daemon.is_some() && !host.frozen && !network.is_asleep(host.at);
    let is_near = |other: &Host| {
        let is_connected = network.is_connected(host.at, other.at);
        other.at == host.at || is_connected && network.reaches(host.at, other.at)
    };
    world.hosts.iter().filter(|other| runs(host) && runs(other) && is_near(other)).collect()
}

/// Returns true if these hosts can commit a Raft log entry, because a majority of the voters are
/// among them and have working disks.
pub fn can_decide(company: &[&Host], voters: &[u64]) -> bool {
    let writes =
        |voter: &&u64| company.iter().any(|host| host.raft_id == **voter && !host.disk.stuck);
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
        let decide = |world: &World| can_decide(&of(world, &world.hosts[0]), &voters);
        assert!(decide(&world));
        world.network.isolate(1, 3);
        assert!(decide(&world), "two of three are left");
        world.hosts[2].disk.stuck = true;
        assert!(!decide(&world));
        (world.hosts[2].disk.stuck, world.hosts[0].frozen) = (false, true);
        assert!(!decide(&world));
    }
}
