//! Disturbances that last: faults that are still at work, and orders that are not carried out yet. Those of a moment
//! are noted where they happen.
use crate::engine::world::World;
use crate::model::disk::JournalFate;
use crate::model::host::Host;
use crate::model::link::FAIR;
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::ClusterState;
use surus_pure::config::Tags;
use surus_pure::node::situation::OperatorRequests;

/// The longest time between two messages of a stream, in ms, with which a standby streams at every poll.
const STREAM_MS_MAX: Millis = 900;

/// Notes whether the cluster is disturbed now, and since when it is well.
pub fn watch(world: &mut World) {
    let now = world.ctx.now;
    if is_disturbed(world) {
        world.checks.calm.disturbed_at = now;
    }
    let plan = &world.ctx.plan;
    // Replicas restart by themselves for copies of logical slots.
    let is_judged = plan.stream_ms_max <= STREAM_MS_MAX && !plan.has_consumer;
    let is_well = world.ctx.healed && is_judged && world.is_well();
    let catches_up = catches_up(world, is_well);
    let since = world.checks.calm.well_since.filter(|_| !catches_up).unwrap_or(now);
    world.checks.calm.well_since = is_well.then_some(since);
}

/// True while a replica streams, and still lacks WAL that the leader had when all began to be well: only with that it
/// can become synchronous, and lead. What clients write later does not count.
fn catches_up(world: &mut World, is_well: bool) -> bool {
    let members = world.hosts.iter().filter(|host| !host.member.witness);
    let clusters = members.filter_map(|host| host.postgres.cluster());
    let held: Vec<usize> = clusters.map(|cluster| cluster.wal.len()).collect();
    let first = world.checks.well_with.or_else(|| held.iter().max().copied());
    world.checks.well_with = first.filter(|_| is_well);
    world.checks.well_with.is_some_and(|first| held.iter().any(|held| *held < first))
}

fn is_disturbed(world: &World) -> bool {
    let (ctx, network, hosts) = (&world.ctx, &world.network, &world.hosts);
    let is_cut_off = |at: usize| {
        network.is_asleep(at) || (0..hosts.len()).any(|other| !network.reaches(at, other))
    };
    let is_hit = hosts.iter().any(|host| is_cut_off(host.at) || is_in_trouble(host, ctx.now))
        || holder_is_gone(world);
    let is_lossy = !ctx.healed && ctx.plan.link_profile != FAIR;
    let is_ordered = world.checks.state.as_ref().is_none_or(has_orders);
    // What becomes of a standby cluster is decided elsewhere, too.
    is_hit || is_lossy || is_ordered || ctx.plan.standby || !network.streams(ctx.now)
}

/// The lease is that of a state directory which is lost. Its PostgreSQL may go on until the lease has run out.
fn holder_is_gone(world: &World) -> bool {
    let lease = world.checks.state.as_ref().and_then(|state| state.lease.as_ref());
    lease.is_some_and(|lease| world.hosts.iter().all(|host| host.raft_id != lease.holder))
}

/// An operator's order for the cluster waits, or is being carried out.
fn has_orders(cluster: &ClusterState) -> bool {
    let changes = cluster.failover.is_some() || !cluster.removing.is_empty();
    changes || cluster.is_paused() || cluster.standby.is_some()
}

/// Something is wrong with this host, will go wrong there, or is still to be done there for the operator.
fn is_in_trouble(host: &Host, now: Millis) -> bool {
    let Some(daemon) = &host.daemon else { return true };
    let mut works = daemon.flows.iter().filter_map(|flow| flow.work.as_ref());
    // A shutdown that hangs goes on after all faults have ended.
    let server = host.postgres.server.as_ref();
    let hangs = works.any(|work| now < work.hangs_until)
        || server.is_some_and(|server| now < server.hangs_until);
    let will_fail = host.operations_to_fail + host.operations_to_hang > 0;
    let is_late = now < host.port_taken_until.max(host.replay_delayed_until) || host.held_back > 0;
    let stands = host.frozen || host.disk.stuck || host.disk.fate != JournalFate::Well;
    let is_odd = host.postgres.removed || host.postgres.is_made_by_hand();
    let is_asked = daemon.requests != OperatorRequests::default();
    let is_tagged = host.member.tags != Tags::default();
    hangs || will_fail || is_late || stands || is_odd || is_asked || is_tagged
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::Wal;
    use crate::testing::quiet_cluster;

    /// Gives the leader and its replicas so many records each.
    fn write(world: &mut World, leader: usize, (leads, follows): (usize, usize)) {
        for host in &mut world.hosts {
            let count = if host.at == leader { leads } else { follows };
            let cluster = host.postgres.cluster_mut().expect("it has one");
            cluster.wal = Wal::default();
            (0..count as u64).for_each(|id| cluster.wal.push(1, id));
        }
    }

    /// What is overlooked here is told as a change without a cause.
    #[test]
    fn a_fault_or_an_order_disturbs_until_it_is_over() {
        let (mut world, at) = quiet_cluster();
        let mut disturbs = |change: &dyn Fn(&mut World, bool)| {
            let found = [true, false].map(|begins| {
                change(&mut world, begins);
                is_disturbed(&world)
            });
            found == [true, false]
        };
        assert!(disturbs(&|world, begins| world.hosts[at].disk.stuck = begins));
        assert!(disturbs(&|world, begins| world.hosts[at].frozen = begins));
        assert!(disturbs(&|world, begins| world.hosts[at].operations_to_fail = begins.into()));
        assert!(disturbs(&|world, begins| {
            let server = world.hosts[at].postgres.server.as_mut().expect("it runs");
            server.hangs_until = if begins { world.ctx.now + 1 } else { 0 };
        }));
        assert!(disturbs(&|world, begins| match begins {
            true => world.network.cut(at, (at + 1) % 3),
            false => world.network.mend(at),
        }));
        assert!(disturbs(&|world, begins| {
            let daemon = world.hosts[at].daemon.as_mut().expect("it runs");
            daemon.requests.restart = begins;
        }));
    }

    /// Until the faults have ended there is always something to come.
    #[test]
    fn a_cluster_is_well_from_the_end_of_the_faults_on() {
        let (mut world, leader) = quiet_cluster();
        write(&mut world, leader, (9, 9));
        let mut since = |healed: bool, later: Millis| {
            (world.ctx.healed, world.ctx.now) = (healed, 30_500 + later);
            watch(&mut world);
            world.checks.calm.well_since
        };
        assert_eq!([since(false, 0), since(true, 0)], [None, Some(30_500)]);
        assert_eq!(since(true, 100), Some(30_500));
    }

    /// A leader that had been cut off for half a minute was followed again, and 20 s later the log named its standby.
    #[test]
    fn a_cluster_does_not_settle_before_its_replicas_have_caught_up() {
        let (mut world, leader) = quiet_cluster();
        world.ctx.healed = true;
        let mut since = |later: Millis, records: (usize, usize)| {
            world.ctx.now = 30_500 + later;
            write(&mut world, leader, records);
            watch(&mut world);
            world.checks.calm.well_since
        };
        assert_eq!([since(0, (9, 7)), since(100, (10, 8))], [Some(30_500), Some(30_600)]);
        assert_eq!(since(200, (11, 9)), Some(30_600), "clients write on");
    }
}
