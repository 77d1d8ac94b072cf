//! Time-dependent checks, which run ten times per second. They detect conditions that last too long
//! and changes that have no cause.
use super::liveness::{
    absent_standby, bounded_cost, commit_progress, idle_log, lease_grant, long_steps, poolers,
    quiescence, restore, second_site, silent_standby, successor, votes, write_pause,
};
use super::safety::durability::first_commit;
use super::safety::{health_checks, patience};
use super::{active_faults, sort_order};
use crate::engine::world::World;

pub fn check(world: &mut World) {
    active_faults::watch(world);
    first_commit::watch(world);
    restore::watch_second_primaries(world);
    let finding = patience::ended_needlessly(world);
    world.checks.record("P9", finding);
    let finding = long_steps::endless_standstill(world);
    world.checks.record("P5", finding);
    let finding = long_steps::ignored_limit(world).or_else(|| long_steps::delayed_bystander(world));
    world.checks.record("P7", finding);
    let finding = idle_log::written(world);
    world.checks.record("HA-4", finding);
    let finding = quiescence::first_busy_node(world);
    world.checks.record("P5", finding);
    let finding = poolers::wrong_pooler(world);
    world.checks.record("P5", finding);
    let finding = successor::is_missing(world);
    world.checks.record("P7", finding);
    let finding = votes::wrong_vote(world);
    world.checks.record("P7", finding);
    let finding = health_checks::two_primaries(world);
    world.checks.record("P1", finding);
    let finding = health_checks::fails_health_check(world);
    world.checks.record("P7", finding);
    let finding = sort_order::serves_reads(world);
    world.checks.record("I-SO", finding);
    let finding = lease_grant::grant_is_overdue(world);
    world.checks.record("P7", finding);
    let finding = commit_progress::stuck_commit(world).or(write_pause::needless_wait(world));
    world.checks.record("P10", finding);
    let finding = absent_standby::awaited_too_long(world);
    world.checks.record("P10", finding);
    let finding = silent_standby::stays_synchronous(world);
    world.checks.record("I-QC", finding);
    let finding = second_site::overdue(world).or_else(|| second_site::leftover_slot(world));
    let finding = finding.or_else(|| second_site::wrong_response_to_takeover(world));
    world.checks.record("P11", finding);
    let finding = bounded_cost::excessive_cost(world);
    world.checks.record("P12", finding);
}
