//! Fault-free clusters for unit tests. Each function returns three nodes that have run for a while,
//! and the index of the leader.
use super::engine::world::World;
use super::plan::{Plan, standby_section};
use surus_pure::cluster::Millis;

/// Returns a primary cluster.
pub fn quiet_cluster() -> (World, usize) {
    run(Plan::quiet(1, 3), 30_000)
}

/// Returns a standby cluster that follows the other site.
pub fn quiet_standby_cluster() -> (World, usize) {
    let mut plan = Plan::quiet(1, 3);
    plan.config["standby_cluster"] = standby_section();
    plan.read_config();
    run(plan, 20_000)
}

/// Returns one server and two witnesses in strict synchronous mode.
pub fn quiet_strict_server() -> (World, usize) {
    let mut plan = Plan { witnesses: 2, ..Plan::quiet(1, 3) };
    plan.config["synchronous_mode"] = true.into();
    plan.config["synchronous_mode_strict"] = true.into();
    plan.read_config();
    run(plan, 20_000)
}

/// Runs `plan` until the real time `until`.
pub(crate) fn run(plan: Plan, until: Millis) -> (World, usize) {
    let mut world = World::new(plan);
    run_until(&mut world, until);
    let leader = world.holder().expect("a quiet cluster has a leader");
    (world, leader)
}

pub(crate) fn run_until(world: &mut World, until: Millis) {
    while world.ctx.now < until {
        world.step().expect("every promise holds");
    }
}
