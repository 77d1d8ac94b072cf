//! Detects ongoing disturbances: faults that are still in effect and operator requests that are not
//! finished. Momentary disturbances are recorded where they occur.
use super::liveness::second_site;
use crate::engine::world::World;
use crate::model::disk::JournalFate;
use crate::model::host::Host;
use crate::model::link::FAIR;
use crate::postgres::blocking;
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::ClusterState;
use surus_pure::flow::node::State;
use surus_pure::node::situation::Requests;

/// The longest gap in ms between stream messages at which every poll sees a standby as streaming.
const STREAM_MS_MAX: Millis = 900;

/// Records whether the cluster is currently disturbed and since when it has been healthy.
pub fn watch(world: &mut World) {
    let now = world.ctx.now;
    if is_disturbed(world) {
        world.checks.calm.disturbed_at = now;
    }
    let plan = &world.ctx.plan;
    // Replicas restart automatically to load copies of logical slots.
    let is_checked = plan.stream_ms_max <= STREAM_MS_MAX && !plan.has_consumer;
    let is_idle = world.ctx.long_steps.running.is_empty();
    let is_healthy = world.ctx.healed
        && is_checked
        && is_idle
        && !awaits_retry(world)
        && (world.is_healthy() || second_site::follows(world));
    let catches_up = catches_up(world, is_healthy);
    let since = world.checks.calm.well_since.filter(|_| !catches_up).unwrap_or(now);
    world.checks.calm.well_since = is_healthy.then_some(since);
}

/// Returns true while a healthy standby waits to repeat a comparison that failed during a
/// disturbance. That delay can be longer than the time in which a cluster settles.
fn awaits_retry(world: &World) -> bool {
    world.hosts.iter().filter_map(|host| host.daemon.as_ref()).any(|daemon| {
        daemon.state() == Some(State::DivergenceUnknown)
            && daemon.node_moved_at <= world.checks.calm.disturbed_at
    })
}

/// Returns true while a streaming replica lacks WAL that the leader had when the cluster became
/// healthy. It needs that WAL to become synchronous and to lead. Later writes are ignored.
fn catches_up(world: &mut World, is_healthy: bool) -> bool {
    let members = world.hosts.iter().filter(|host| !host.member.witness);
    let clusters = members.filter_map(|host| host.postgres.cluster());
    let held: Vec<usize> = clusters.map(|cluster| cluster.wal.len()).collect();
    let first = world.checks.well_with.or_else(|| held.iter().max().copied());
    world.checks.well_with = first.filter(|_| is_healthy);
    world.checks.well_with.is_some_and(|first| held.iter().any(|held| *held < first))
}

fn is_disturbed(world: &World) -> bool {
    let (ctx, network, hosts) = (&world.ctx, &world.network, &world.hosts);
    let is_partitioned = |at: usize| {
        network.is_suspended(at) || (0..hosts.len()).any(|other| !network.reaches(at, other))
    };
    let is_hit =
        hosts.iter().any(|host| is_partitioned(host.at) || is_host_disturbed(host, ctx.now))
            || ctx.stalls.lasting(ctx.now).next().is_some()
            || hosts.iter().any(|host| ctx.is_slow_receiver(Some(host.at)))
            || holder_is_gone(world);
    let is_lossy = !ctx.healed && ctx.plan.link_profile != FAIR;
    let has_request = world.checks.state.as_ref().is_none_or(has_pending_requests);
    is_hit || is_lossy || has_request || waits_for_other_site(world) || !network.streams(ctx.now)
}

/// Returns true while the roles of the sites change, or a standby cluster has no source.
fn waits_for_other_site(world: &World) -> bool {
    let has_source = world.other_site_writes() && world.remote.is_available();
    match world.checks.is_standby_cluster() {
        true => !has_source || !world.checks.only_follows(),
        false => world.other_site_writes(),
    }
}

/// Returns true if the lease belongs to a node whose state directory was lost. Its PostgreSQL may
/// keep running until the lease expires.
fn holder_is_gone(world: &World) -> bool {
    let lease = world.checks.state.as_ref().and_then(|state| state.lease.as_ref());
    lease.is_some_and(|lease| world.hosts.iter().all(|host| host.raft_id != lease.holder))
}

/// Returns true if a cluster-wide operator request is pending or in progress.
fn has_pending_requests(cluster: &ClusterState) -> bool {
    let changes = cluster.failover.is_some() || !cluster.removing.is_empty();
    let restarts = cluster.rollout.as_ref().is_some_and(|restart| restart.is_active());
    let cuts_over = cluster.cutover().is_some_and(|it| it.is_active() || !it.outdated.is_empty());
    changes || restarts || cuts_over || cluster.is_paused()
}

/// Returns true if this host has a current or pending fault, or an unfinished operator request.
fn is_host_disturbed(host: &Host, now: Millis) -> bool {
    let has_request = host.daemon.iter().any(|it| it.requests != Requests::default());
    let will_fail = host.operations_to_hang > 0 || host.disk.fate != JournalFate::Well;
    is_impaired(host, now) || will_fail || has_request || !host.member.tags.shown().is_empty()
}

/// Returns true while a fault delays or fails the work of this host.
pub(crate) fn is_impaired(host: &Host, now: Millis) -> bool {
    let Some(daemon) = &host.daemon else { return true };
    let mut operations = daemon.flows.iter().filter_map(|flow| flow.work.as_ref());
    // A hanging shutdown continues after fault injection has ended.
    let server = host.postgres.server.as_ref();
    let hangs = operations.any(|work| now < work.hangs_until)
        || server.is_some_and(|server| now < server.hangs_until)
        || now < host.restore_hangs_until.max(host.end_command_hangs_until)
        || host.ailment.is_some()
        || blocking::is_blocked(host);
    let will_fail = host.fails_operations(now);
    let is_late = now < host.port_taken_until.max(host.replay_delayed_until) || host.held_back > 0;
    let is_stalled = host.frozen || host.disk.stuck;
    let is_odd = host.postgres.removed || host.postgres.is_manually_promoted();
    hangs || will_fail || is_late || is_stalled || is_odd
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::Wal;
    use crate::testing::quiet_cluster;

    /// Sets the number of WAL records on the leader and on each replica.
    fn write(world: &mut World, leader: usize, (leads, follows): (usize, usize)) {
        for host in &mut world.hosts {
            let count = if host.at == leader { leads } else { follows };
            let cluster = host.postgres.cluster_mut().expect("the host has a data directory");
            cluster.wal = Wal::default();
            (0..count as u64).for_each(|id| cluster.wal.push(1, id));
        }
    }

    /// A disturbance that is missed here would be reported as a change without a cause.
    #[test]
    fn fault_or_request_disturbs_until_it_ends() {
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
            let server = world.hosts[at].postgres.server.as_mut().expect("the server is running");
            server.hangs_until = if begins { world.ctx.now + 1 } else { 0 };
        }));
        assert!(disturbs(&|world, begins| match begins {
            true => world.network.cut(at, (at + 1) % 3),
            false => world.network.reconnect(at),
        }));
        assert!(disturbs(&|world, begins| {
            let daemon = world.hosts[at].daemon.as_mut().expect("the daemon is running");
            daemon.requests.restart = begins;
        }));
    }

    /// Until fault injection ends, another fault can always follow.
    #[test]
    fn cluster_is_healthy_only_after_faults_end() {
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

    /// After a leader was partitioned for half a minute, its standby can need 20 s of streaming
    /// before the Raft log lists it as synchronous.
    #[test]
    fn cluster_settles_only_after_replicas_catch_up() {
        let (mut world, leader) = quiet_cluster();
        world.ctx.healed = true;
        let mut since = |later: Millis, records: (usize, usize)| {
            world.ctx.now = 30_500 + later;
            write(&mut world, leader, records);
            watch(&mut world);
            world.checks.calm.well_since
        };
        assert_eq!([since(0, (9, 7)), since(100, (10, 8))], [Some(30_500), Some(30_600)]);
        assert_eq!(since(200, (11, 9)), Some(30_600), "later client writes are ignored");
    }
}
