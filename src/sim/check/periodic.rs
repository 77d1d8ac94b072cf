//! Time-dependent checks, which run ten times per second. They detect conditions that last too long
//! and changes that have no cause.
use super::active_faults;
use super::liveness::{
    commit_progress, idle_log, lease_grant, quiescence, silent_standby, successor, votes,
};
use super::safety::health_checks;
use crate::engine::world::World;

/// Runs all periodic checks.
pub fn check(world: &mut World) {
    active_faults::watch(world);
    let finding = idle_log::written(world);
    world.checks.note("HA-4", finding);
    let finding = quiescence::first_at_work(world);
    world.checks.note("P5", finding);
    let finding = successor::is_missing(world);
    world.checks.note("P7", finding);
    let finding = votes::wrong_vote(world);
    world.checks.note("P7", finding);
    let finding = health_checks::two_primaries(world);
    world.checks.note("P1", finding);
    let finding = health_checks::sends_clients_away(world);
    world.checks.note("P7", finding);
    let finding = lease_grant::is_kept_back(world);
    world.checks.note("P7", finding);
    let finding = commit_progress::waits_in_vain(world);
    world.checks.note("I-QC", finding);
    let finding = silent_standby::stays_synchronous(world);
    world.checks.note("I-QC", finding);
}
