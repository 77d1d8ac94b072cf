//! Checks P10: while no server accepts writes, Surus waits only for what P1, P2, a clean shutdown
//! or an operator's setting requires. `commit_progress` checks a server that accepts writes but
//! does not commit them.
//!
//! Every moment of a pause is charged to one cause, which is derived from the model's state. A
//! cause that P10 does not require has a limit. The pause is reported when it ends, so a pause that
//! never ends is a violation of P7.
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::failover::eligibility::may_lead;
use surus_pure::cluster::failover::wal_received::receiver;
use surus_pure::cluster::state::{ClusterState, FailoverRequest};
use surus_pure::flow::node::State;

use super::lease_grant;
use crate::check::active_faults::is_impaired;
use crate::check::connected_peers;
use crate::check::pause_account::Cause;
use crate::check::safety::switchover;
use crate::driver::facts;
use crate::engine::context::NO_NODE;
use crate::engine::world::World;
use crate::model::host::Host;
use crate::plan::long_steps::Kind;

/// The interval between two periodic checks, in ms.
const CHECK_MS: Millis = 100;

/// Accounts for the time since the last check. Reports a pause that has ended and was too long.
pub(crate) fn needless_wait(world: &mut World) -> Option<String> {
    let Some(cause) = cause(world) else { return world.checks.write_pause.close() };
    if world.ctx.now <= world.ctx.faulted_at + CHECK_MS {
        world.checks.write_pause.restart_limits();
    }
    let limit_ms = limit_ms(world, cause);
    if world.checks.write_pause.charge(cause, CHECK_MS, limit_ms) {
        world.ctx.log(NO_NODE, &format!("writes have waited too long for {}", cause.text()));
    }
    None
}

/// Returns the longest time for which `cause` explains a pause, or `None` if it has no limit.
fn limit_ms(world: &World, cause: Cause) -> Option<Millis> {
    let plan = &world.ctx.plan;
    let step_ms = plan.step_ms_max();
    match cause {
        Cause::Operator | Cause::Fault | Cause::Quorum | Cause::Election => None,
        Cause::Shutdown | Cause::Recovery | Cause::Successor => None,
        // A new arbiter counts the ttl from its election.
        Cause::LeaseExpiry => Some(2 * longest_ttl_ms(world) + 5_000 + 4 * step_ms),
        Cause::Receiver => Some(2_000 + 2 * step_ms),
        Cause::Detachment | Cause::RequestedFailover => Some(10_000 + 6 * step_ms),
        Cause::Pooler | Cause::Holder => Some(15_000 + 12 * step_ms),
    }
}

/// Returns the ttl of the lease, or the longer ttl of a failsafe promise that a member has stored.
fn longest_ttl_ms(world: &World) -> Millis {
    let promises = world.hosts.iter().filter_map(|host| host.disk.founding_record.promise);
    promises.map(|it| it.ttl_ms).fold(world.checks.lease_end.ttl_ms, Millis::max)
}

/// Returns what clients wait for, or `None` if they can write or the cluster does not exist yet.
fn cause(world: &World) -> Option<Cause> {
    let state = world.checks.state.as_ref().filter(|_| world.checks.identity.is_some())?;
    let serves = |host: &&Host| host.postgres.accepts_writes() && world.may_commit(host);
    let primary = world.hosts.iter().find(serves);
    if primary.is_some_and(|host| !host.pooler.is_paused()) {
        return None;
    }
    let cuts_over = state.cutover().is_some_and(|it| it.is_active());
    if state.is_paused() || cuts_over || state.standby.is_some() || world.other_site_writes() {
        return Some(Cause::Operator);
    }
    let Some((_, reachable)) = lease_grant::working_arbiter(world) else {
        return Some(Cause::Quorum);
    };
    let Some(lease) = &state.lease else { return Some(without_lease(world, state, &reachable)) };
    Some(match reachable.iter().find(|host| host.raft_id == lease.holder) {
        None => Cause::LeaseExpiry,
        Some(holder) if is_impaired(holder, world.ctx.now) => Cause::Fault,
        Some(holder) if keeps_promise(world, holder) => Cause::LeaseExpiry,
        Some(_) if primary.is_some() => Cause::Pooler,
        Some(holder) => of_holder(world, state, holder),
    })
}

/// Returns true if the holder must wait for the end of its failsafe promise to another leader (P1).
fn keeps_promise(world: &World, holder: &Host) -> bool {
    let now = holder.local(&world.ctx);
    let mut cores = holder.daemon.iter().map(|daemon| &daemon.core);
    cores.any(|core| core.live_lease(now).is_none() && core.view(now).lease.failsafe)
}

fn facts_of(world: &World, host: &Host) -> Facts {
    facts::of(host, facts::sql(host, &world.ctx), &world.remote, &world.ctx)
}

fn without_lease(world: &World, state: &ClusterState, reachable: &[&Host]) -> Cause {
    let is_due = |host: &&Host| {
        let facts = facts_of(world, host);
        // A new copy does not count for the quorum, so its detachment makes no member eligible.
        let recorded = state.sync.as_ref().and_then(|sync| sync.copies.get(&host.name));
        let counts = recorded.is_none_or(|copy| *copy == facts.copy);
        counts && !is_impaired(host, world.ctx.now) && state.is_to_detach(&facts)
    };
    if reachable.iter().any(is_due) { Cause::Detachment } else { Cause::Election }
}

fn of_holder(world: &World, state: &ClusterState, holder: &Host) -> Cause {
    let mut others = connected_peers::of(world, holder);
    others.retain(|host| host.at != holder.at && !is_impaired(host, world.ctx.now));
    if !stops_for_request(state, holder)
        && others.iter().any(|host| is_failover_candidate(world, state, host))
    {
        return Cause::RequestedFailover;
    }
    let Some(server) = &holder.postgres.server else { return Cause::Holder };
    if server.last_transfer.is_some() {
        let hands_over = matches!(
            holder.state(),
            Some(
                State::SwitchingOver
                    | State::ShuttingDown
                    | State::FailingOverAtStop
                    | State::SteppingDown
            )
        );
        let is_needed = hands_over && !has_successor(world, state, holder, &others);
        return if is_needed { Cause::Successor } else { Cause::Receiver };
    }
    match world.ctx.long_step(holder.at).map(|step| step.kind) {
        Some(Kind::Shutdown) => Cause::Shutdown,
        Some(Kind::Recovery | Kind::Promotion) => Cause::Recovery,
        _ if !server.accepts && !server.stopping => Cause::Recovery,
        _ => Cause::Holder,
    }
}

/// Returns true if the request has found a working primary, which is therefore shut down cleanly.
fn stops_for_request(state: &ClusterState, holder: &Host) -> bool {
    switchover(holder).is_some_and(|(request, _)| Some(request) == state.failover.as_ref())
}

/// Returns the request and the successor of the switchover that the holder performs.
fn switchover(holder: &Host) -> Option<&(FailoverRequest, Option<String>)> {
    let node = holder.daemon.as_ref()?.node()?;
    node.hand_over.as_ref().filter(|_| holder.state() == Some(State::SwitchingOver))
}

/// Returns true for a running standby to which the operator has requested a failover.
fn is_failover_candidate(world: &World, state: &ClusterState, host: &Host) -> bool {
    let request = state.failover.as_ref().filter(|request| request.leader.is_none());
    request.is_some_and(|request| request.candidate.as_ref() == Some(&host.name))
        && host.postgres.responds()
        && world.is_of_this_cluster(host)
        && may_lead(&host.member, Some(&facts_of(world, host))).is_ok()
}

/// Returns true if a member that may replace the holder has all its WAL.
fn has_successor(world: &World, state: &ClusterState, holder: &Host, others: &[&Host]) -> bool {
    let Some(cluster) = holder.postgres.cluster() else { return false };
    let all: Vec<Facts> = others.iter().map(|host| facts_of(world, host)).collect();
    let named = state.failover.as_ref().and_then(|request| request.candidate.as_deref());
    let named = switchover(holder).and_then(|(_, successor)| successor.as_deref()).or(named);
    // The flow replaces a successor that does not become ready.
    let named = switchover::switchover(holder).and_then(|it| it.candidate.as_deref()).or(named);
    let end = (cluster.wal.timeline(), cluster.wal.lsn());
    let has_all = |name| receiver(state, |id| all.iter().find(|it| it.raft_id == *id), name, end);
    has_all(named).is_some() && has_all(None).is_some()
}
