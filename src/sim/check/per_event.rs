//! Checks the promises that must hold at every instant and those that concern a new Raft log entry.
use super::liveness::flow_termination;
use super::safety::{
    durability, leader_completeness, patience, rollout, second_primary, single_bootstrap,
    single_writer, state_agreement, watchdog_reset,
};
use super::{Violation, operator_overrides, sort_order};
use crate::check::safety::{cutover, loss_bounds};
use crate::engine::world::{World, newest};
use crate::model::host::Host;
use surus_pure::cluster::state::ClusterState;
use surus_pure::config::SynchronousMode;

/// Returns true if the passage of time alone may have changed the result since the last check.
/// Either a suspended host has just resumed and its PostgreSQL is considered writable again, or a
/// second primary must be reported by a deadline.
pub fn is_check_due(world: &World) -> bool {
    let wakes = |host: &Host| host.guard.waking_until > world.checks.judged_at;
    !world.checks.unnamed.is_empty() || world.hosts.iter().any(wakes)
}

/// Checks every promise that must hold at every instant.
///
/// # Errors
/// Returns the first violation since the last check.
pub fn check(world: &mut World) -> Result<(), Violation> {
    world.checks.judged_at = world.ctx.now;
    watch_log(world);
    let findings = [
        ("P1", state_agreement::same_everywhere(world)),
        ("P1", single_writer::single_writer(world)),
        ("P1", single_writer::single_writing_site(world)),
        ("P3", single_bootstrap::copies_of_remote(world)),
        ("P1", single_writer::lease_outlives_guard(world).filter(|_| !has_failsafe(world))),
        ("P5", flow_termination::stalled_flow(&world.hosts)),
        ("I-PA", second_primary::check_reported(world)),
        ("P3", cutover::older_data_leads(world)),
        ("P4", cutover::reserve_has_changed(world)),
        ("I-ROL", rollout::second_server_down(world)),
        ("P9", patience::ended_needlessly(world)),
    ];
    findings.into_iter().for_each(|(promise, finding)| world.checks.record(promise, finding));
    world.checks.end_event()
}

/// Checks the newest applied entry. All nodes apply the same entries, so one node is enough.
fn watch_log(world: &mut World) {
    let newest = newest(&world.hosts).filter(|core| core.cluster().applied > world.checks.applied);
    let Some(core) = newest else { return };
    let is_synchronous = core.dynamic().synchronous_mode != SynchronousMode::Off;
    let state = core.cluster().clone();
    cutover::applied(world, &state);
    let checks = &mut world.checks;
    let granted = state.lease.clone().filter(|_| state.epoch > checks.epoch);
    let lease = state.lease.as_ref().map(|lease| lease.epoch);
    let ended = checks.lease.filter(|epoch| lease != Some(*epoch));
    (checks.applied, checks.epoch, checks.lease) = (state.applied, state.epoch, lease);
    if !is_synchronous {
        // From now on an asynchronous member may lead.
        world.client.protect_nothing();
    }
    match state.sync.is_some() && is_synchronous {
        true => checks.synchronous_epochs.insert(state.epoch),
        false => checks.synchronous_epochs.remove(&state.epoch),
    };
    // A leader in failsafe mode may accept writes until the next leader starts using its lease.
    let in_failsafe = has_failsafe(world);
    if let Some(epoch) = ended {
        world.checks.lease_end.at = world.ctx.now;
        let finding = single_writer::lease_ended(world, epoch).filter(|_| !in_failsafe);
        world.checks.record("P1", finding);
        let finding = leader_completeness::lease_ended(world);
        world.checks.record("P2", finding);
    }
    single_bootstrap::identity(&mut world.checks, state.system_identifier());
    match state.sync.as_ref().map_or(0, |sync| sync.quorum as usize) {
        // Such a set makes no claim about earlier commits. `leader_completeness` checks its use.
        _ if state.sync.as_ref().is_some_and(|sync| sync.floor.is_some()) => {
            world.checks.synchronous.clear();
        }
        0 => durability::synchronous_set(world, synchronous_set(&state)),
        quorum => durability::synchronous_quorum(world, synchronous_set(&state), quorum),
    }
    if let Some(lease) = granted {
        let finding =
            single_writer::granted(world, lease.holder, lease.epoch).filter(|_| !in_failsafe);
        world.checks.record("P1", finding);
        let finding = watchdog_reset::granted(world, &lease).filter(|_| !in_failsafe);
        world.checks.record("I-WD", finding);
        let finding = sort_order::granted(world, &state);
        world.checks.record("I-SO", finding);
        if is_manual_failover(world, &state) {
            operator_overrides::unprotect_missing_commits(
                world,
                state.name_of(lease.holder).unwrap_or_default(),
            );
        } else if state.standby.is_none() {
            let finding = durability::lag(world, &lease);
            let finding = finding.or_else(|| loss_bounds::granted(world, &state, &lease));
            world.checks.record("P2", finding);
        }
        world.checks.lease_end.ttl_ms = 0;
    }
    let end = &mut world.checks.lease_end;
    end.ttl_ms = end.ttl_ms.max(state.lease.as_ref().map_or(0, |lease| lease.ttl_ms));
    state_agreement::reached(&mut world.checks, state);
}

/// Returns true while a leader may run without an arbiter. The single-writer check still applies.
fn has_failsafe(world: &World) -> bool {
    newest(&world.hosts).is_some_and(|core| core.cluster().failsafe.is_some())
}

/// Returns the names and copy IDs of the synchronous standbys in the Raft log.
fn synchronous_set(state: &ClusterState) -> Vec<(String, Option<u64>)> {
    let Some(sync) = &state.sync else { return Vec::new() };
    let named = |name: &String| (name.clone(), sync.copies.get(name).copied());
    sync.sync_standby.iter().map(named).collect()
}

/// Returns true if an operator chose the new leader while no lease was held.
fn is_manual_failover(world: &World, state: &ClusterState) -> bool {
    let winner = state.lease.as_ref().and_then(|lease| state.name_of(lease.holder));
    let before = state.epoch.saturating_sub(1);
    winner.is_some_and(|name| world.checks.failovers.contains(&(before, name.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Plan;

    /// Otherwise a late report between two state-changing events would go unnoticed.
    #[test]
    fn every_event_is_checked_while_second_primary_is_unreported() {
        let mut world = World::new(Plan::quiet(1, 3));
        assert!(!is_check_due(&world));
        world.checks.unnamed.insert((0, 1), 0);
        assert!(is_check_due(&world));
    }
}
