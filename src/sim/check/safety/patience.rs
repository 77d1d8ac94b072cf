//! Checks P9: Surus ends no long step that advances, unless the operator has set a limit or asked
//! for it, the step has become useless, or P1 requires it.
//!
//! The check reads the model's state, and none of the measures and timeouts of the decision code.
use surus_pure::cluster::Millis;
use surus_pure::cluster::cutover::Job;
use surus_pure::cluster::state::FailoverRequest;
use surus_pure::config::{Dynamic, SynchronousMode};
use surus_pure::flow::node::State;

use crate::check::Watch;
use crate::engine::world::World;
use crate::model::disk::JournalFate;
use crate::model::host::Host;
use crate::model::long_steps::{Running, Worker};
use crate::model::remote_site::REMOTE;
use crate::plan::long_steps::Kind;
use crate::postgres::blocking;

/// The time in ms for which a reason to end a step stays valid, because Surus acts on it in several
/// operations.
const REACTION_MS: Millis = 20_000;

/// Returns true if the step's worker is gone or has been told to stop.
fn is_abandoned(step: &Running, host: &Host) -> bool {
    match step.worker {
        Worker::Server(generation) => host.postgres.server.as_ref().is_none_or(|server| {
            server.generation != generation || server.stopping && step.kind != Kind::Shutdown
        }),
        Worker::Operation(token) => {
            let flows = host.daemon.iter().flat_map(|daemon| &daemon.flows);
            let background = host.daemon.iter().filter_map(|it| Some(&it.checkpoint.as_ref()?.0));
            let mut running = flows.filter_map(|flow| flow.work.as_ref()).chain(background);
            running.all(|work| work.token != token)
        }
    }
}

/// Forgets the steps that a fault or the operator has just ended.
pub(crate) fn forget_abandoned(world: &mut World) {
    let hosts = &world.hosts;
    world.ctx.long_steps.running.retain(|step| !is_abandoned(step, &hosts[step.node]));
    forget_watches(world);
}

fn forget_watches(world: &mut World) {
    let running = &world.ctx.long_steps.running;
    world.checks.long_steps.retain(|node, _| running.iter().any(|step| step.node == *node));
}

/// Observes the running steps, and judges and removes those that have ended.
pub(crate) fn ended_needlessly(world: &mut World) -> Option<String> {
    if world.ctx.long_steps.running.is_empty() {
        return None;
    }
    let (now, mut finding) = (world.ctx.now, None);
    world.ctx.long_steps.busy_at = now;
    for step in std::mem::take(&mut world.ctx.long_steps.running) {
        let known = world.checks.long_steps.remove(&step.node);
        let mut watch = known.unwrap_or_else(|| first_watch(world, &step));
        observe(world, &step, &mut watch);
        let host = &world.hosts[step.node];
        if now < step.ends_at && !is_abandoned(&step, host) {
            world.checks.long_steps.insert(step.node, watch);
            world.ctx.long_steps.running.push(step);
        } else if now < step.advances_until
            && watch.justified_at.is_none_or(|at| now > at + REACTION_MS)
        {
            let (name, what, ms) = (&host.name, step.kind.step().name(), now - step.began_at);
            finding = Some(format!("{name} ends its {what} after {ms} ms although it advances"));
        }
    }
    finding
}

fn first_watch(world: &World, step: &Running) -> Watch {
    let serves_stop = matches!(
        world.hosts[step.node].state(),
        Some(State::ShuttingDown | State::FailingOverAtStop)
    ) || step.kind == Kind::Checkpoint
        && world.hosts[step.node].daemon.as_ref().is_some_and(|it| it.requests.stop);
    let (lease, began_as_standby) = (world.checks.lease, world.checks.is_standby_cluster());
    Watch { lease, began_as_standby, serves_stop, orders: orders(world), ..Watch::default() }
}

fn orders(world: &World) -> (Option<FailoverRequest>, Option<u64>) {
    let Some(state) = &world.checks.state else { return (None, None) };
    (state.failover.clone(), state.cutover().map(|record| record.version))
}

fn observe(world: &World, step: &Running, watch: &mut Watch) {
    let (host, now) = (&world.hosts[step.node], world.ctx.now);
    watch.has_led |= world.holder() == Some(step.node);
    let before = std::mem::replace(&mut watch.orders, orders(world));
    let is_withdrawn = step.kind == Kind::Checkpoint && before.0 != watch.orders.0;
    let is_hindered = is_hindered(world, host);
    if is_hindered || host.daemon.is_none() {
        watch.interrupted_at = now;
    }
    let is_justified = is_hindered
        || is_withdrawn
        || step.kind == Kind::Checkpoint && precedes_no_stop(world, host)
        || before.1 != watch.orders.1
        || is_requested(host, step, watch)
        || is_replaced(host, watch)
        || has_exceeded_limit(world, step)
        || threatens_single_writer(world, host, watch)
        || is_useless(world, step, watch);
    if is_justified {
        watch.justified_at = Some(now);
    }
}

/// Returns true if the stop for which a checkpoint began is no longer due: a change of the
/// configuration or another server's failure has withdrawn it, or the standby must rejoin instead.
fn precedes_no_stop(world: &World, host: &Host) -> bool {
    let Some(daemon) = &host.daemon else { return false };
    let (cluster, requests) = (daemon.core.cluster(), &daemon.requests);
    let stops = requests.stop && !cluster.is_paused();
    let is_requested = stops || requests.wants_restart() || cluster.failover.is_some();
    !is_requested && daemon.flows.len() == 1 && cluster.cutover().is_none_or(|it| !it.is_active())
        || matches!(host.state(), Some(State::AwaitingLeader | State::Rejoining))
            && cannot_follow(world, host)
}

/// Returns true while a fault can make the step fail or keeps the daemon from measuring it.
fn is_hindered(world: &World, host: &Host) -> bool {
    let ctx = &world.ctx;
    let flows = host.daemon.iter().flat_map(|daemon| &daemon.flows);
    let hangs = flows.filter_map(|flow| flow.work.as_ref()).any(|work| ctx.now < work.hangs_until);
    let may_fail = host.fails_operations(ctx.now)
        || !ctx.healed && ctx.plan.operations_fail > 0
        || host.disk.fate != JournalFate::Well;
    let is_stalled = host.frozen || host.disk.stuck || world.network.is_suspended(host.at);
    let server_hangs = host.postgres.server.as_ref().is_some_and(|it| ctx.now < it.hangs_until);
    hangs || may_fail || is_stalled || server_hangs || blocking::is_blocked(host) || !host.powered
}

/// Returns true if the operator has asked for something that replaces the step.
fn is_requested(host: &Host, step: &Running, watch: &Watch) -> bool {
    let Some(requests) = host.daemon.as_ref().map(|daemon| &daemon.requests) else { return false };
    let stops = requests.stop && !watch.serves_stop;
    match step.kind {
        Kind::Shutdown => host.state() == Some(State::Rebuilding),
        Kind::Checkpoint => stops || requests.reinitialize,
        _ => stops || requests.wants_restart() || requests.reinitialize || requests.cancel_build,
    }
}

/// Returns the limit in ms that the operator has set for the step's total duration.
pub(crate) fn operator_limit_ms(world: &World, step: &Running) -> Option<Millis> {
    let host = &world.hosts[step.node];
    let daemon = host.daemon.as_ref()?;
    let core = &daemon.core;
    let Dynamic { primary_start_timeout_ms, primary_stop_timeout_ms, synchronous_mode, .. } =
        *core.dynamic();
    match (step.kind, core.cluster().cutover().map(|record| &record.job)) {
        // The recovery of a standby leader's new copy is part of its build, which has no such limit.
        (Kind::Recovery, _) if daemon.is_building() => None,
        (Kind::Recovery, _) if world.holder() == Some(step.node) => Some(primary_start_timeout_ms),
        (Kind::Shutdown, _) if host.postgres.runs_as_primary() => Some(primary_stop_timeout_ms)
            .filter(|ms| *ms > 0 && synchronous_mode != SynchronousMode::Off),
        (Kind::Upgrade, Some(Job::Upgrade(upgrade))) => Some(upgrade.timeout_ms),
        _ => None,
    }
}

/// The host's clock may run fast by less than 1 %.
fn has_exceeded_limit(world: &World, step: &Running) -> bool {
    let elapsed_ms = world.ctx.now - step.requested_at;
    operator_limit_ms(world, step).is_some_and(|ms| elapsed_ms >= ms - ms / 100)
}

/// Returns true if the server may accept writes without a valid lease.
fn threatens_single_writer(world: &World, host: &Host, watch: &Watch) -> bool {
    let is_promoted = host.postgres.server.as_ref().is_some_and(|server| server.is_promoted);
    let may_write = watch.has_led || is_promoted || host.postgres.runs_as_primary();
    let lease = host.daemon.as_ref().and_then(|it| it.core.live_lease(host.local(&world.ctx)));
    let is_valid = lease.is_some_and(|(epoch, _)| Some(epoch) == world.checks.lease);
    let is_fenced = host.guard.process.as_ref().is_some_and(|guard| guard.fires && !guard.spent);
    may_write && !is_valid || is_fenced || host.postgres.is_suspended()
}

/// Returns true if the step cannot finish, or if its result would be discarded.
fn is_useless(world: &World, step: &Running, watch: &Watch) -> bool {
    let host = &world.hosts[step.node];
    if matches!(step.worker, Worker::Operation(_)) && host.daemon.is_none() {
        return true;
    }
    let has_no_data = host.postgres.removed || host.postgres.cluster().is_none();
    match step.kind {
        Kind::Checkpoint => has_no_data || !host.postgres.runs() || is_elected(world, step, watch),
        Kind::Shutdown | Kind::Promotion | Kind::Upgrade => has_no_data,
        Kind::Recovery => has_no_data || cannot_follow(world, host),
        Kind::Rewind => has_no_data || has_lost_source(world, step, watch),
        Kind::BaseBackup => has_lost_source(world, step, watch),
        Kind::Restore => false,
    }
}

/// Returns true if the member has got the lease during the step, or if its cluster was promoted.
/// Clients then wait for the member.
fn is_elected(world: &World, step: &Running, watch: &Watch) -> bool {
    let is_promoted = watch.began_as_standby && !world.checks.is_standby_cluster();
    world.holder() == Some(step.node) && (watch.lease != world.checks.lease || is_promoted)
}

/// Returns true if the operator has requested a failover from this leader, which accepts no writes.
fn is_replaced(host: &Host, watch: &Watch) -> bool {
    let is_failover = watch.orders.0.as_ref().is_some_and(|request| request.leader.is_none());
    is_failover && watch.has_led && !host.postgres.accepts_writes()
}

/// Returns true for data that is foreign, has diverged from the leader, or lacks WAL that it needs.
fn cannot_follow(world: &World, host: &Host) -> bool {
    let Some(ours) = host.postgres.cluster() else { return true };
    let theirs = world.leader().and_then(|at| world.hosts[at].postgres.cluster());
    let remote = world.checks.is_standby_cluster().then_some(&world.remote.wal);
    let theirs = theirs.map(|theirs| &theirs.wal).or(remote);
    let has_diverged = theirs.is_some_and(|theirs| !ours.wal.is_prefix_of(theirs));
    !world.is_of_this_cluster(host) || has_diverged || ours.unripe
}

/// Returns true if the source of a copy is unavailable, or has been replaced as the leader.
fn has_lost_source(world: &World, step: &Running, watch: &Watch) -> bool {
    let Some(from) = step.source else { return false };
    if from == REMOTE {
        let remote = &world.remote;
        let serves = remote.is_available() && (remote.writable || step.kind != Kind::Rewind);
        // Only the leader of a cluster that remains a standby cluster copies the other site.
        let hands_over = watch.orders.0.is_some()
            && matches!(
                world.hosts[step.node].state(),
                Some(State::ReleasingLease | State::FailingOver)
            );
        let remains_leader = watch.lease == world.checks.lease && !hands_over;
        return !serves || !world.checks.only_follows() || !remains_leader;
    }
    // A base backup can be resumed, but pg_rewind must outlast a network outage.
    let is_connected = step.kind == Kind::Rewind || world.network.reaches(step.node, from);
    let responds = world.hosts[from].postgres.responds() && is_connected;
    !responds || watch.lease != world.checks.lease && world.holder() != Some(from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::long_steps::LongStep;
    use crate::testing::quiet_cluster;

    /// Ends a standby's long recovery after `change`. Returns true if the check reports that.
    fn is_reported(progress_ms: Option<Millis>, change: fn(&mut Host)) -> bool {
        let (mut world, leader) = quiet_cluster();
        let at = (leader + 1) % 3;
        let step =
            LongStep { at_ms: 0, step: Kind::Recovery, ms: 600_000, progress_ms, during: None };
        world.ctx.long_steps.pending.push(step);
        world.hosts[at].end_postgres(false, &mut world.ctx);
        while world.ctx.now < 40_000 {
            world.step().expect("every promise holds");
        }
        assert!(world.ctx.long_step(at).is_some(), "{}", world.describe_state());
        change(&mut world.hosts[at]);
        world.hosts[at].end_postgres(false, &mut world.ctx);
        ended_needlessly(&mut world).is_some()
    }

    #[test]
    fn only_needless_end_of_advancing_step_is_reported() {
        assert!(is_reported(None, |_| {}));
        assert!(!is_reported(Some(1_000), |_| {}), "the recovery stands still");
        let request_stop = |host: &mut Host| {
            host.daemon.iter_mut().for_each(|daemon| daemon.requests.stop = true);
        };
        assert!(!is_reported(None, request_stop));
    }
}
