//! Counts the network round trips of a switchover, on links whose delay exceeds all local work.
use serde_json::json;
use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Target};
use surus_sim::inject::inject;
use surus_sim::model::link::{FAIR, LinkProfile};
use surus_sim::plan::Plan;

use super::scenarios::run_until;

const ONE_WAY_MS: u64 = 100;

fn cluster(nodes: usize, mode: &str) -> World {
    let mut plan = Plan::quiet(7, nodes);
    plan.link_profile = LinkProfile { delay_min: ONE_WAY_MS, delay_max: ONE_WAY_MS, ..FAIR };
    (plan.flush_ms_max, plan.heal_at) = (1, 600_000);
    plan.config = json!({"ttl": 10, "loop_wait": 1, "synchronous_mode": mode});
    plan.read_config();
    let mut world = World::new(plan);
    run_until(&mut world, 60_000);
    world
}

/// Runs the cluster until `condition` holds, and returns that time.
fn time_of(world: &mut World, condition: impl Fn(&World) -> bool) -> u64 {
    let limit = world.now() + 30_000;
    while !condition(world) {
        assert!(world.now() < limit, "{}", world.describe_state());
        world.step().unwrap_or_else(|violation| panic!("{violation}"));
    }
    world.now()
}

/// Returns the number of consecutive one-way messages from the primary's proposal to release the
/// lease until the candidate may use its lease.
fn messages(world: &mut World, candidate: usize) -> u64 {
    let primary = world.leader().expect("there is a primary");
    inject(world, Fault::Order { target: Target::Node(candidate), failover: false, in_ms: 0 });
    let released = time_of(world, |world| {
        world.hosts[primary].disk.founding_record.relinquished_epoch.is_some()
    });
    let usable = time_of(world, |world| {
        let host = &world.hosts[candidate];
        let daemon = host.daemon.as_ref().expect("the daemon runs");
        daemon.core.live_lease(host.local(&world.ctx)).is_some()
    });
    (usable - released) / ONE_WAY_MS
}

/// The release takes three messages, the grant three and the first renewal four. A candidate that
/// is the arbiter saves three. Collecting the positions adds none.
#[test]
fn lease_moves_within_five_round_trips() {
    for (nodes, mode) in [(3, "off"), (3, "quorum"), (5, "off")] {
        for offset in 1..nodes {
            let mut world = cluster(nodes, mode);
            let candidate = (world.leader().expect("there is a primary") + offset) % nodes;
            let limit = if world.arbiter() == Some(candidate) { 7 } else { 10 };
            let count = messages(&mut world, candidate);
            assert!(count <= limit, "{nodes} nodes, mode {mode}: {count} messages, not {limit}");
        }
    }
}
