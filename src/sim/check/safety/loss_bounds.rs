//! Checks P2's limits on asynchronous loss against the commits that clients saw, and not against
//! what an arbiter has heard.
//!
//! Neither limit applies if the operator removes the last primary. The last commit before a clean
//! stop is protected only while the wait for that member lasts, and if it could lead again.
use crate::driver::facts;
use crate::engine::world::World;
use crate::model::client::Commit;
use crate::model::daemon::Daemon;
use crate::model::host::Host;
use crate::postgres::wal::{RECORD_BYTES, Wal};
use surus_pure::cluster::Millis;
use surus_pure::cluster::failover::eligibility::{Ineligible, may_lead};
use surus_pure::cluster::state::{ClusterState, Lease, Purpose};
use surus_pure::config::{POLL_MS_MAX, SynchronousMode};

/// Checks an automatic grant of `lease`, which is the newest entry of `state`.
pub(crate) fn granted(world: &World, state: &ClusterState, lease: &Lease) -> Option<String> {
    let arbiter_host = &world.hosts[world.arbiter()?];
    let arbiter = arbiter_host.daemon.as_ref()?;
    let (dynamic, end) = (arbiter.core.dynamic(), &world.checks.lease_end);
    let last = world.client.commits.last().filter(|_| lease.purpose == Purpose::Lead)?;
    let primary = &world.hosts[last.node];
    let has_timed_out = world.ctx.now >= end.at + dynamic.primary_start_timeout_ms;
    let member = state.member_named(&primary.name);
    if member.is_none_or(|(id, _)| state.removing.contains_key(&id)) {
        return None;
    }
    let is_winner = |host: &&Host| host.raft_id == lease.holder && world.is_of_this_cluster(host);
    let winner = world.hosts.iter().find(is_winner)?;
    let wal = &winner.postgres.cluster()?.wal;
    let is_forgotten = has_forgotten(arbiter, primary);
    let is_next = lease.epoch == last.epoch + 1;
    let stopped_cleanly = end.released_cleanly == last.epoch
        || is_forgotten
            && dynamic.synchronous_mode == SynchronousMode::Off
            && primary.postgres.cluster()?.clean;
    let (name, old) = (&winner.name, &primary.name);
    // Between two leases, only a manual promotion starts a timeline. It abandons the later commits.
    let is_forked = primary.postgres.cluster().is_some_and(|it| it.wal.timeline() < wal.timeline());
    if is_next
        && stopped_cleanly
        && !has_timed_out
        && !is_forked
        && !last.is_in(wal)
        && could_lead_again(world, state, primary, last)
    {
        return Some(format!(
            "{old} stopped cleanly, but {name} is chosen without its last commit"
        ));
    }
    // An arbiter that was cut off from the primary has outlived a second failure.
    let heard_at = arbiter.leader_heard_at.max(heard_before_restart(world, arbiter_host));
    let has_listened = heard_at + lease.ttl_ms >= last.at;
    let has_restarted = arbiter.core.last_leader().epoch == 0;
    let (gone, lag_max) = (old_loss(world, last, wal), world.checks.lag_max);
    // A restarted arbiter that has saved nothing learns the lag only from WAL that still exists.
    let mut copies = world.hosts.iter().filter_map(|host| host.postgres.cluster());
    let is_measurable = has_restarted && copies.any(|it| old_loss(world, last, &it.wal) < gone);
    (is_next && (is_measurable || has_listened) && gone > lag_max).then(|| {
        format!(
            "{name} lacks {gone} bytes of commits that {old} acknowledged more than ttl before its \
             last one, but only {lag_max} are allowed"
        )
    })
}

/// Returns the time of the last report of a primary that the host has had the chance to save. A
/// revert of a host can void the saved position, or make a replica lag after the last save.
fn heard_before_restart(world: &World, host: &Host) -> Millis {
    if world.hosts.iter().any(|host| host.reverted_from > 0) {
        return 0;
    }
    host.disk.bounds_file.durable.leader_heard_at
}

/// Returns true if the arbiter has heard nothing from or about the primary since it started.
fn has_forgotten(arbiter: &Daemon, primary: &Host) -> bool {
    arbiter.core.last_leader().epoch == 0
        && !arbiter.core.received_facts().contains_key(&primary.raft_id)
}

/// Returns true if the primary still has its `last` commit, and nothing excludes it for good.
fn could_lead_again(world: &World, state: &ClusterState, primary: &Host, last: &Commit) -> bool {
    let facts = facts::of(primary, None, &world.remote, &world.ctx);
    let may_lead =
        |member| matches!(may_lead(member, Some(&facts)), Ok(_) | Err(Ineligible::Leaving));
    let member = state.members.get(&primary.raft_id).filter(|it| !it.tags.nofailover());
    let has_data = primary.postgres.cluster().is_some_and(|cluster| last.is_in(&cluster.wal));
    member.is_some_and(may_lead) && has_data && !state.removing.contains_key(&primary.raft_id)
}

/// Returns the bytes of commits that `wal` lacks and that precede `last` by more than `ttl` and the
/// age of a report.
fn old_loss(world: &World, last: &Commit, wal: &Wal) -> u64 {
    let window_ms = world.checks.lease_end.ttl_ms + POLL_MS_MAX + world.ctx.plan.look_ms_max;
    let is_old = |commit: &&Commit| commit.at + window_ms < last.at;
    let gone = world.client.commits.iter().filter(is_old).filter(|commit| !commit.is_in(wal));
    gone.count() as u64 * RECORD_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::monitor::poll_immediately;
    use crate::fault::{Fault, Target};
    use crate::inject::inject;
    use crate::plan::Plan;
    use crate::testing::run;

    fn run_for(world: &mut World, ms: Millis) {
        let until = world.ctx.now + ms;
        while world.ctx.now < until {
            world.step().expect("every promise holds");
        }
    }

    fn cluster_with(key: &str, value: serde_json::Value) -> (World, usize) {
        let mut plan = Plan { heal_at: 100_000, ..Plan::quiet(1, 3) };
        plan.config[key] = value;
        plan.read_config();
        run(plan, 15_000)
    }

    /// The replicas have all WAL that the primary has reported.
    #[test]
    fn primary_whose_query_failed_is_awaited_if_no_replica_streamed() {
        let (mut world, leader) = cluster_with("maximum_lag_on_failover", 960.into());
        world.hosts[leader].query_fails = true;
        inject(&mut world, Fault::StallStreams { ms: 20_000 });
        run_for(&mut world, 15_000);
        inject(&mut world, Fault::PowerCut { target: Target::Node(leader), ms: 12_000 });
        world.hosts[leader].query_fails = false;
        run_for(&mut world, 20_000);
        assert_eq!((world.leader(), world.checks.lost()), (Some(leader), 0));
    }

    /// The postmaster survives the crash of a backend, so the standbys notice it before the daemon.
    #[test]
    fn synchronous_standby_is_promoted_after_backend_crash() {
        let (mut world, leader) = cluster_with("synchronous_mode", true.into());
        poll_immediately(&mut world, leader, 0);
        world.hosts[leader].postgres.server.iter_mut().for_each(|server| server.accepts = false);
        for at in (0..3).filter(|at| *at != leader) {
            world.hosts[at].postgres.server.iter_mut().for_each(|server| server.streamed_at = None);
            poll_immediately(&mut world, at, 0);
        }
        run_for(&mut world, 2_000);
        inject(&mut world, Fault::PowerCut { target: Target::Node(leader), ms: 60_000 });
        run_for(&mut world, 15_000);
        assert!(world.leader().is_some_and(|new| new != leader));
    }
}
