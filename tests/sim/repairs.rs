//! Tests of the repairs of a standby whose recovery is blocked by a timeline switch.
use surus_sim::engine::world::World;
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
