//! The questions that time answers, asked ten times a second: what lasts too long, and what changes without a cause.
use super::{
    answers, at_rest, commits_end, disturbances, free_lease, idle_log, silent_standby, successor,
    votes,
};
use crate::world::World;

/// Asks them.
pub fn check(world: &mut World) {
    disturbances::watch(world);
    let finding = idle_log::written(world);
    world.checks.note("HA-4", finding);
    let finding = at_rest::first_at_work(world);
    world.checks.note("P5", finding);
    let finding = successor::is_missing(world);
    world.checks.note("P7", finding);
    let finding = votes::wrong_vote(world);
    world.checks.note("P7", finding);
    let finding = answers::two_primaries(world);
    world.checks.note("P1", finding);
    let finding = answers::sends_clients_away(world);
    world.checks.note("P7", finding);
    let finding = free_lease::is_kept_back(world);
    world.checks.note("P7", finding);
    let finding = commits_end::waits_in_vain(world);
    world.checks.note("I-QC", finding);
    let finding = silent_standby::stays_synchronous(world);
    world.checks.note("I-QC", finding);
}
