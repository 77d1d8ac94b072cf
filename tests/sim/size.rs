//! Tests at scale: many Raft log compactions, hundreds of timelines, and many members.
use serde_json::json;
use surus_pure::cluster::state::command::Command;
use surus_sim::driver::consensus::propose;
use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Target};
use surus_sim::plan::Plan;

fn quiet(nodes: usize, faults: Vec<(u64, Fault)>) -> World {
    World::new(Plan { faults, heal_at: 36_000_000, ..Plan::quiet(7, nodes) })
}

fn run_until(world: &mut World, real_ms: u64) {
    while world.now() < real_ms {
        world.step().unwrap_or_else(|violation| panic!("{violation}\n{}", world.describe_state()));
    }
}

/// One member is down during the writes and needs a snapshot, and another member restarts midway.
#[test]
fn five_thousand_entries_reach_returning_members() {
    let away = Fault::PowerCut { target: Target::Node(2), ms: 30_000 };
    let restart = Fault::KillDaemon { target: Target::Node(1), back_ms: 500 };
    let mut world = quiet(3, vec![(10_000, away), (20_000, restart)]);
    run_until(&mut world, 10_100);
    for number in 0..5_000 {
        let patch =
            json!({ "postgresql": { "parameters": { "work_mem": format!("{}kB", 64 + number) } } });
        let at = world.arbiter().unwrap_or(0);
        propose(&mut world, at, Command::PatchConfig { patch });
        let next = world.now() + 5;
        run_until(&mut world, next);
    }
    run_until(&mut world, 90_000);
    assert_eq!(world.missing(), None, "{}", world.describe_state());
    let clusters = world.hosts.iter().filter_map(|host| Some(host.daemon.as_ref()?.core.cluster()));
    let known: Vec<_> = clusters.map(|cluster| (cluster.applied, cluster.config.clone())).collect();
    for daemon in world.hosts.iter().filter_map(|host| host.daemon.as_ref()) {
        let log = daemon.core.group().expect("the node is a member").log();
        assert!(log.last().0 - log.first() < 1_100, "the Raft log is compacted");
    }
    assert!(known[0].0 > 4_500 && known.iter().all(|other| *other == known[0]), "{known:?}");
}

/// The timeline IDs have one, two and three hexadecimal digits.
#[test]
fn cluster_is_healthy_after_three_hundred_switchovers() {
    let switchovers = (0..300).map(|nth| (10_000 + nth * 4_000, Fault::Switchover));
    let mut world = quiet(3, switchovers.collect());
    run_until(&mut world, 1_230_000);
    assert_eq!(world.missing(), None, "{}", world.describe_state());
    let newest = surus_sim::engine::world::newest(&world.hosts)
        .expect("a daemon is running")
        .cluster()
        .timeline;
    assert!(newest > 256, "only {newest} timelines");
    assert_eq!(world.checks.lost(), 0);
}

/// With `SURUS_ALL=1` the test uses fifty members and takes minutes.
#[test]
fn large_cluster_follows_new_leader_after_failover() {
    let members = if std::env::var_os("SURUS_ALL").is_some() { 50 } else { 12 };
    let dies = Fault::PowerCut { target: Target::Holder, ms: 10_000 };
    let mut world = quiet(members, vec![(40_000, dies)]);
    run_until(&mut world, 39_900);
    let old = world.leader().expect("there is a leader");
    run_until(&mut world, 120_000);
    assert_eq!(world.missing(), None, "{}", world.describe_state());
    assert_ne!(world.leader(), Some(old));
}
