//! Scenarios in which a server needs a very long time for its recovery (promise P9).
use serde_json::json;
use surus_pure::flow::node::State;
use surus_sim::engine::event::HostEvent;
use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Target};
use surus_sim::inject::inject;
use surus_sim::plan::Plan;

use crate::scenarios::{run_until, step};

/// Returns a settled cluster in quorum mode, and its leader.
fn cluster(primary_start_timeout: u64) -> (World, usize) {
    let mut plan = Plan::quiet(7, 3);
    plan.config = json!({
        "ttl": 10, "loop_wait": 1, "retry_timeout": 1, "synchronous_mode": "quorum",
        "primary_start_timeout": primary_start_timeout,
    });
    plan.read_config();
    plan.heal_at = 3_600_000;
    let mut world = World::new(plan);
    run_until(&mut world, 30_000);
    let leader = world.leader().expect("there is a leader");
    (world, leader)
}

fn run_for(world: &mut World, ms: u64) {
    let until = world.now() + ms;
    run_until(world, until);
}

/// Kills a server, and makes its next start take days. Returns the generation of that start.
fn crash_into_long_recovery(world: &mut World, at: usize) -> u64 {
    let (usual_ms, crashed) = (world.ctx.plan.start_ms_max, world.hosts[at].postgres.generation);
    world.ctx.plan.start_ms_max = 1 << 32;
    inject(world, Fault::KillPostgres { target: Target::Node(at) });
    while world.hosts[at].postgres.generation == crashed {
        step(world);
    }
    world.ctx.plan.start_ms_max = usual_ms;
    crashed + 1
}

#[test]
fn stopped_standbys_start_and_take_over_while_primary_recovers() {
    let (mut world, leader) = cluster(40);
    crash_into_long_recovery(&mut world, leader);
    run_for(&mut world, 2_000);
    let standbys = [(leader + 1) % 3, (leader + 2) % 3];
    for at in standbys {
        inject(&mut world, Fault::KillPostgres { target: Target::Node(at) });
    }
    run_for(&mut world, 15_000);
    let serve = standbys.iter().all(|at| world.hosts[*at].postgres.responds());
    assert!(serve && world.leader().is_none(), "{}", world.describe_state());
    run_for(&mut world, 45_000);
    assert!(world.leader().is_some_and(|new| new != leader), "{}", world.describe_state());
}

#[test]
fn recovery_continues_over_change_of_leader() {
    let (mut world, leader) = cluster(300);
    let at = (leader + 1) % 3;
    let generation = crash_into_long_recovery(&mut world, at);
    run_for(&mut world, 700_000);
    assert_eq!(world.hosts[at].state(), Some(State::Rejoining), "the start has not timed out");
    inject(&mut world, Fault::Stop { target: Target::Node(leader), ms: 20_000 });
    run_for(&mut world, 60_000);
    let new = world.leader().expect("there is a new leader");
    assert!(new != leader && !world.hosts[at].postgres.responds(), "{}", world.describe_state());
    world.ctx.on_host(at, 0, HostEvent::PgReady { generation });
    run_for(&mut world, 10_000);
    let server = world.hosts[at].postgres.server.as_ref().expect("the server is running");
    let found = (server.generation, server.upstream, server.streamed_at.is_some());
    assert_eq!(found, (generation, Some(new), true), "{}", world.describe_state());
}
