//! Tests of synchronous standbys that become unreachable or cannot be promoted for another reason.
use serde_json::{Value, json};
use surus_pure::cluster::state::Sync;
use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Target};
use surus_sim::inject::inject;
use surus_sim::plan::Plan;

use super::scenarios::run_until;

const TTL_MS: u64 = 5_000;
/// The time at which the cluster has settled and the first fault is injected.
const START_MS: u64 = 20_000;
const FOREVER_MS: u64 = 600_000;
/// The longest stall after the loss of a standby's host, with the simulator's slow operations.
const LOST_MS: u64 = 3_500;

/// Returns a settled cluster in synchronous mode with these additional settings.
fn cluster(nodes: usize, witnesses: usize, settings: &Value) -> World {
    let mut plan = Plan::quiet(7, nodes);
    (plan.witnesses, plan.silent_power_cuts, plan.heal_at) = (witnesses, true, FOREVER_MS);
    plan.config = json!({"ttl": TTL_MS / 1000, "synchronous_mode": true});
    for (key, value) in settings.as_object().expect("the settings are a map") {
        plan.config[key] = value.clone();
    }
    plan.read_config();
    let mut world = World::new(plan);
    run_until(&mut world, START_MS);
    world
}

/// Returns the synchronous standbys according to the primary's copy of the log.
fn synchronous(world: &World) -> Vec<usize> {
    let primary = &world.hosts[world.leader().expect("there is a primary")];
    let cluster = primary.daemon.as_ref().expect("its daemon runs").core.cluster();
    let Sync { sync_standby, .. } = cluster.sync.as_ref().expect("synchronous mode is on");
    world.hosts.iter().filter(|host| sync_standby.contains(&host.name)).map(|it| it.at).collect()
}

/// Runs the cluster until `until` and returns the longest time without a commit, in ms.
fn longest_stall(world: &mut World, until: u64) -> u64 {
    let from = world.now();
    run_until(world, until);
    let commits = world.client.commits.iter().map(|commit| commit.at).filter(|at| *at > from);
    let times: Vec<u64> = [from].into_iter().chain(commits).chain([until]).collect();
    times.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().unwrap_or_default()
}

fn power_off(world: &mut World, node: usize, ms: u64) {
    inject(world, Fault::PowerCut { target: Target::Node(node), ms });
}

#[test]
fn commits_resume_within_three_seconds_after_standby_power_loss() {
    for (mode, count) in [(json!(true), 1), (json!(true), 2), (json!("quorum"), 2)] {
        for strict in [false, true] {
            let settings = json!({
                "synchronous_mode": mode,
                "synchronous_node_count": count,
                "synchronous_mode_strict": strict,
            });
            let mut world = cluster(3, 0, &settings);
            let standby = synchronous(&world)[0];
            power_off(&mut world, standby, FOREVER_MS);
            let stall = longest_stall(&mut world, START_MS + 2 * TTL_MS);
            assert!((2_000..LOST_MS).contains(&stall), "{settings}: {stall} ms");
            let now = synchronous(&world);
            assert!(now.len() == 1 && now != [standby], "{settings}: {now:?}");
        }
    }
}

#[test]
fn standby_that_dies_while_primary_daemon_restarts_is_replaced() {
    let mut world = cluster(5, 2, &json!({}));
    let standby = synchronous(&world)[0];
    power_off(&mut world, standby, FOREVER_MS);
    inject(&mut world, Fault::KillDaemon { target: Target::Holder, back_ms: 100 });
    let stall = longest_stall(&mut world, START_MS + 2 * TTL_MS);
    assert!(stall < TTL_MS + 2_000, "{stall} ms");
}

#[test]
fn standby_with_frozen_daemon_is_replaced_without_stalling_commits() {
    for mode in [json!(true), json!("quorum")] {
        let mut world = cluster(3, 0, &json!({"synchronous_mode": mode}));
        let standby = synchronous(&world)[0];
        inject(&mut world, Fault::Freeze { target: Target::Node(standby), ms: FOREVER_MS });
        let stall = longest_stall(&mut world, START_MS + 2 * TTL_MS);
        let now = synchronous(&world);
        assert!(stall < 1_000 && now.len() == 1 && now != [standby], "{mode}: {stall} ms, {now:?}");
    }
}

/// The standby's PostgreSQL still acknowledges commits, and strict mode has no alternative standby.
#[test]
fn last_standby_with_dead_daemon_stays_synchronous_in_strict_mode() {
    let mut world = cluster(3, 1, &json!({"synchronous_mode_strict": true}));
    let standby = synchronous(&world)[0];
    inject(&mut world, Fault::KillDaemon { target: Target::Node(standby), back_ms: FOREVER_MS });
    assert!(longest_stall(&mut world, START_MS + 2 * TTL_MS) < 1_000);
    assert_eq!(synchronous(&world), [standby]);
}

/// The standby reaches only the primary, so it could not be granted the lease in a failover.
#[test]
fn standby_partitioned_from_majority_is_replaced() {
    let mut world = cluster(5, 0, &json!({}));
    let (primary, standby) = (world.leader().expect("there is a leader"), synchronous(&world)[0]);
    for other in (0..5).filter(|node| ![primary, standby].contains(node)) {
        world.network.cut(standby, other);
        world.network.cut(other, standby);
    }
    run_until(&mut world, START_MS + 2 * TTL_MS);
    power_off(&mut world, primary, FOREVER_MS);
    run_until(&mut world, START_MS + 4 * TTL_MS);
    assert!(world.leader().is_some(), "{}", world.describe_state());
}

/// Promise P7.
#[test]
fn standby_that_receives_nothing_is_replaced() {
    for mode in [json!(true), json!("quorum")] {
        let mut world = cluster(3, 0, &json!({"synchronous_mode": mode}));
        let standby = synchronous(&world)[0];
        world.hosts[standby].held_back = usize::MAX / 2;
        let stall = longest_stall(&mut world, START_MS + 3 * TTL_MS);
        assert!(stall < TTL_MS + 2_000, "{mode}: {stall} ms");
        assert!(!synchronous(&world).contains(&standby), "{mode}");
    }
}

/// Runs the cluster while the servers on `nodes` accept clients for only `up_ms` of every two
/// seconds. Their postmasters keep running.
fn run_crash_loop(world: &mut World, nodes: &[usize], up_ms: u64, until: u64) {
    while world.now() < until {
        let is_up = world.now() % 2_000 < up_ms;
        world.checks.calm.disturbed_at = world.now();
        for node in nodes {
            world.hosts[*node].postgres.server.iter_mut().for_each(|it| it.accepts = is_up);
        }
        let next = world.now() + 50;
        run_until(world, next);
    }
}

/// Promise P7.
#[test]
fn primary_in_crash_loop_is_replaced_after_primary_start_timeout() {
    for up_ms in [0, 1_000] {
        let mut world = cluster(3, 0, &json!({"primary_start_timeout": 20}));
        let old = world.leader().expect("there is a primary");
        run_crash_loop(&mut world, &[old], up_ms, START_MS + 19_000);
        assert_eq!(world.holder(), Some(old), "{up_ms}");
        run_crash_loop(&mut world, &[old], up_ms, START_MS + 22_000 + 2 * TTL_MS);
        assert!(world.leader().is_some_and(|new| new != old), "{}", world.describe_state());
    }
}

#[test]
fn crash_loop_of_all_members_causes_no_failover() {
    let mut world = cluster(3, 0, &json!({"primary_start_timeout": 5}));
    let old = world.leader();
    run_crash_loop(&mut world, &[0, 1, 2], 0, START_MS + 60_000);
    assert_eq!(world.holder(), old);
}

#[test]
fn synchronous_set_is_never_empty_during_planned_stop() {
    let faults: [fn(Target) -> Fault; 3] = [
        |target| Fault::Stop { target, ms: FOREVER_MS },
        |target| Fault::Restart { target },
        |target| Fault::Reinitialize { target },
    ];
    for fault in faults {
        let mut world = cluster(3, 0, &json!({}));
        let standby = synchronous(&world)[0];
        inject(&mut world, fault(Target::Node(standby)));
        while world.now() < START_MS + 2 * TTL_MS {
            let next = world.now() + 5;
            run_until(&mut world, next);
            let can_lead = |node: &usize| world.hosts[*node].postgres.responds();
            assert!(synchronous(&world).iter().any(can_lead), "{}", world.describe_state());
        }
    }
}

/// Returns a cluster of two servers and a witness with the default ttl, its primary and its replica.
fn pair() -> (World, usize, usize) {
    let world = cluster(3, 1, &json!({"ttl": 10, "synchronous_mode": "quorum"}));
    let (primary, standby) = (world.leader().expect("there is a primary"), synchronous(&world)[0]);
    (world, primary, standby)
}

/// Promise P10.
#[test]
fn only_replica_is_given_up_three_seconds_after_its_host_is_lost() {
    for (delay_ms, pauses) in [(0, false), (333, false), (666, false), (2_000, true)] {
        let (mut world, _, standby) = pair();
        if pauses {
            inject(&mut world, Fault::Pause { ms: FOREVER_MS });
        }
        run_until(&mut world, START_MS + delay_ms);
        power_off(&mut world, standby, FOREVER_MS);
        let stall = longest_stall(&mut world, START_MS + 15_000);
        assert!((2_000..LOST_MS).contains(&stall), "{delay_ms}: {stall} ms");
    }
}

/// The replica is the only possible successor in each of these cases. The model closes a silent
/// stream early, so only the faults of daemons must leave the set unchanged. Promises P7 and P8.
#[test]
fn only_replica_is_not_given_up_in_faults_that_resemble_its_loss() {
    type Injection = fn(&mut World, Target, Target);
    let cases: [(&str, Injection); 8] = [
        ("primary is cut off", |w, target, _| inject(w, Fault::Isolate { target, ms: 5_000 })),
        ("primary sleeps", |w, target, _| inject(w, Fault::Sleep { target, ms: 5_000 })),
        ("primary is frozen", |w, target, _| inject(w, Fault::Freeze { target, ms: 5_000 })),
        ("disk stalls", |w, target, _| inject(w, Fault::StickDisk { target, ms: 5_000 })),
        ("primary's daemon", |w, target, _| {
            inject(w, Fault::KillDaemon { target, back_ms: 4_000 })
        }),
        ("replica's daemon", |w, _, target| {
            inject(w, Fault::KillDaemon { target, back_ms: 6_000 })
        }),
        ("short stall", |w, _, target| inject(w, Fault::Isolate { target, ms: 1_500 })),
        ("all links", |w, primary, standby| {
            inject(w, Fault::Isolate { target: primary, ms: 4_000 });
            inject(w, Fault::Isolate { target: standby, ms: 5_000 });
        }),
    ];
    for (name, fault) in cases {
        let (mut world, primary, standby) = pair();
        let version = |world: &World| world.checks.state.as_ref().map(|state| state.sync_version);
        let before = version(&world);
        fault(&mut world, Target::Node(primary), Target::Node(standby));
        for now in (START_MS..START_MS + 15_000).step_by(50) {
            run_until(&mut world, now);
            let is_lost = world.hosts[primary].daemon.iter().any(|it| !it.core.lost().is_empty());
            assert!(!is_lost || name == "replica's daemon", "{name} at {now}");
        }
        assert!(version(&world) == before || !name.ends_with("daemon"), "{name}");
    }
}
