//! Checks P10: no commit waits for a standby that will never confirm it. In that case the cluster
//! has a leader and streams, but clients hang.
//!
//! In strict mode such waiting is intended, unless standbys exist and all of them stream.
use super::recovery::streams;
use crate::check::connected_peers;
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::postgres::guc::sync_standby_names;

/// The longest allowed wait in a settled cluster, in ms.
const SETTLED_MS_MAX: Millis = 10_000;
/// The time in ms that the leader may need to replace a standby after its report has expired.
const REACTION_MS: Millis = 15_000;

/// Reports a violation if the oldest waiting commit has waited too long.
pub fn stuck_commit(world: &mut World) -> Option<String> {
    let (now, first) = (world.ctx.now, first_waiting(world));
    let before = world.checks.first_waiting.filter(|(id, _)| Some(*id) == first);
    world.checks.first_waiting = first.map(|id| before.unwrap_or((id, now)));
    let (id, since) = world.checks.first_waiting?;
    let is_settled = world.checks.calm.is_settled(now);
    let ttl_ms = world.checks.lease_end.ttl_ms;
    let disturbed_ms = ttl_ms + REACTION_MS + 6 * world.ctx.plan.step_ms_max();
    let at_most = if is_settled { SETTLED_MS_MAX } else { disturbed_ms };
    (now > since + at_most).then(|| format!("commit {id} has been waiting for {} ms", now - since))
}

/// Returns the oldest waiting commit on the leader, if the leader could release it.
fn first_waiting(world: &World) -> Option<u64> {
    let host = &world.hosts[world.leader()?];
    let (index, id) = *host.postgres.server.as_ref()?.waiting.front()?;
    (can_release(world, host) && !is_in_transit(world, host, index)).then_some(id)
}

/// Returns true if all synchronous standbys that lack this record are receiving WAL. A simulated
/// stream transfers a few records at a time and needs minutes to clear the backlog of a long stall.
fn is_in_transit(world: &World, leader: &Host, index: usize) -> bool {
    let setting = leader.postgres.cluster().map(|cluster| &*cluster.synchronous_standby_names);
    let Some((_, names)) = setting.and_then(sync_standby_names::read) else { return false };
    let lacks_it = |host: &&Host| {
        let has_it = host.postgres.cluster().is_some_and(|copy| copy.wal.len() > index);
        names.contains(&host.name) && !has_it
    };
    let mut lacking = world.hosts.iter().filter(lacks_it).peekable();
    lacking.peek().is_some() && lacking.all(|host| streams(host, world.ctx.now))
}

/// Returns true if the leader could release a waiting commit. It cannot do so without a majority,
/// or in strict mode unless streaming standbys exist. It also cannot choose other standbys while
/// its disk hangs, and it then steps down only after at least twice the `ttl`.
fn can_release(world: &World, leader: &Host) -> bool {
    let (now, Some(daemon)) = (world.ctx.now, &leader.daemon) else { return false };
    let is_strict = daemon.core.dynamic().synchronous_mode_strict;
    let has_streaming_standbys = has_standbys(world) && world.checks.calm.is_settled(now);
    let may_wait = leader.disk.stuck || is_strict && !has_streaming_standbys;
    let leads = daemon.core.live_lease(leader.local(&world.ctx)).is_some();
    let mut operations = daemon.flows.iter().filter_map(|flow| flow.work.as_ref());
    if may_wait || !leads || operations.any(|it| now < it.hangs_until) {
        return false;
    }
    let (reachable, group) = (connected_peers::of(world, leader), daemon.core.group());
    group.is_some_and(|group| connected_peers::can_commit(&reachable, group.voters()))
}

/// Returns false if all other nodes are witnesses. Such a cluster is healthy without standbys.
fn has_standbys(world: &World) -> bool {
    world.hosts.iter().filter(|host| !host.member.witness).count() > 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::steady_state::SteadyState;
    use crate::testing::{quiet_cluster, quiet_strict_server};

    #[test]
    fn stuck_commit_is_reported() {
        let (mut world, leader) = quiet_cluster();
        let server = world.hosts[leader].postgres.server.as_mut().expect("the server is running");
        server.waiting = [(1, 77)].into();
        assert_eq!(stuck_commit(&mut world), None, "the commit has only just started waiting");
        assert_eq!(world.checks.first_waiting, Some((77, world.ctx.now)));
        world.checks.first_waiting = Some((77, world.ctx.now - SETTLED_MS_MAX - 1));
        assert_eq!(stuck_commit(&mut world), None, "a standby may be gone");
        world.checks.calm = SteadyState { disturbed_at: 0, well_since: Some(0) };
        assert!(stuck_commit(&mut world).is_some());
        world.hosts[leader].disk.stuck = true;
        assert_eq!(stuck_commit(&mut world), None, "the leader cannot persist a change");
    }

    /// No standby will ever connect, and the operator has chosen strict mode.
    #[test]
    fn strict_mode_single_server_with_witnesses_may_wait() {
        let (mut world, _) = quiet_strict_server();
        world.checks.calm = SteadyState { disturbed_at: 0, well_since: Some(0) };
        assert_eq!(first_waiting(&world), None);
        world.hosts[1].member.witness = false;
        assert!(first_waiting(&world).is_some(), "a streaming standby could release the commit");
    }

    #[test]
    fn commit_in_transit_to_standby_is_not_reported() {
        let (mut world, leader) = quiet_cluster();
        let (standby, now) = ((leader + 1) % 3, world.ctx.now);
        let name = world.hosts[standby].name.clone();
        let postgres = &mut world.hosts[leader].postgres;
        postgres.cluster_mut().expect("the host has a data directory").synchronous_standby_names =
            name;
        postgres.server.as_mut().expect("the server is running").waiting = [(1_000_000, 77)].into();
        world.checks.calm = SteadyState { disturbed_at: 0, well_since: Some(0) };
        let is_reported = |streamed_at: Millis| {
            let server =
                world.hosts[standby].postgres.server.as_mut().expect("the server is running");
            server.streamed_at = Some(streamed_at);
            world.checks.first_waiting = Some((77, 0));
            stuck_commit(&mut world).is_some()
        };
        assert_eq!([now, now - 5_000].map(is_reported), [false, true]);
    }
}
