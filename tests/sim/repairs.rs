//! Tests of the repairs of a standby whose recovery is blocked by a timeline switch or a query.
use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Target};
use surus_sim::inject::inject;
use surus_sim::plan::Plan;
use surus_sim::postgres::blocking::block;
use surus_sim::postgres::recovery::Blocker;

use super::scenarios::run_until;

#[test]
fn standby_that_is_blocked_at_timeline_switch_catches_up() {
    for blocker in [Blocker::TornRecord, Blocker::OldTarget] {
        let mut world = World::new(Plan { heal_at: 600_000, ..Plan::quiet(7, 3) });
        run_until(&mut world, 20_000);
        let leader = world.leader().expect("there is a primary");
        let standby = (leader + 1) % 3;
        let end =
            |world: &World, at: usize| world.hosts[at].postgres.cluster().map(|it| it.wal.len());
        block(&mut world.hosts[standby], blocker, &mut world.ctx);
        run_until(&mut world, 25_000);
        let written = end(&world, leader);
        run_until(&mut world, 45_000);
        assert!(end(&world, standby) > written, "{blocker:?}");
    }
}

/// The standby is blocked before the primary loses power, so the other standby is promoted.
#[test]
fn conflict_is_ended_only_if_new_primary_needs_standby() {
    for is_synchronous in [true, false] {
        let mut plan = Plan { heal_at: 600_000, ..Plan::quiet(7, 3) };
        plan.config["synchronous_mode"] = is_synchronous.into();
        plan.config["synchronous_mode_strict"] = true.into();
        plan.read_config();
        let mut world = World::new(plan);
        run_until(&mut world, 10_000);
        let leader = world.leader().expect("there is a primary");
        let standby = (leader + 1) % 3;
        let end = |world: &World| world.hosts[standby].postgres.cluster().map(|it| it.wal.len());
        block(&mut world.hosts[standby], Blocker::Conflict, &mut world.ctx);
        let before = end(&world);
        run_until(&mut world, 25_000);
        assert_eq!(end(&world), before, "the other standby is synchronous");
        inject(&mut world, Fault::PowerCut { target: Target::Holder, ms: 300_000 });
        run_until(&mut world, 50_000);
        assert_eq!(world.leader(), Some((leader + 2) % 3));
        assert_eq!(end(&world) > before, is_synchronous);
    }
}
