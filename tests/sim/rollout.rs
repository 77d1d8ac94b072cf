//! Tests of rolling restarts. The check I-ROL runs after every event.
use surus_pure::cluster::rollout::{RollingRestart, Status};
use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Target};
use surus_sim::inject::inject;
use surus_sim::plan::{Plan, PlanConstraints};
use surus_sim::runner::run::run;

use super::scenarios::{run_until, step};

const START: Fault = Fault::RollingRestart { in_place: false, switch_back: false };

/// Returns a healthy three-node cluster in which `request` has just been sent.
fn rolling(synchronous: bool, request: Fault) -> World {
    let mut plan = Plan { heal_at: 3_600_000, ..Plan::quiet(7, 3) };
    plan.config["synchronous_mode"] = synchronous.into();
    plan.read_config();
    let mut world = World::new(plan);
    run_until(&mut world, 10_000);
    assert!(world.is_healthy(), "{}", world.describe_state());
    inject(&mut world, request);
    world
}

fn record(world: &World) -> Option<&RollingRestart> {
    world.checks.state.as_ref()?.rollout.as_deref()
}

#[track_caller]
fn run_until_true(world: &mut World, what: &str, condition: impl Fn(&World) -> bool) {
    let deadline = world.now() + 90_000;
    while !condition(world) {
        assert!(world.now() < deadline, "{what}: {:?}\n{}", record(world), world.describe_state());
        step(world);
    }
}

fn run_until_state(world: &mut World, state: &str) {
    run_until_true(world, state, |world| {
        let mut flows = world.hosts.iter().filter_map(|it| it.daemon.as_ref()?.rollout.as_ref());
        flows.any(|flow| flow.frame.machine().state() == state)
    });
}

/// Runs until the rolling restart has ended or halted, and its flow has ended too.
fn run_to_end(world: &mut World) -> Status {
    run_until_true(world, "the end", |world| {
        let mut daemons = world.hosts.iter().filter_map(|host| host.daemon.as_ref());
        record(world).is_some_and(|it| !it.is_active()) && daemons.all(|it| it.rollout.is_none())
    });
    record(world).expect("a rolling restart").status.clone()
}

fn continue_to_end(world: &mut World) -> Status {
    run_until_true(world, "a healthy cluster", World::is_healthy);
    let later = world.now() + 3_000;
    run_until(world, later);
    inject(world, START);
    run_until_true(world, "the request", |it| record(it).is_some_and(RollingRestart::is_active));
    run_to_end(world)
}

fn generations(world: &World) -> Vec<u64> {
    world.hosts.iter().map(|host| host.postgres.generation).collect()
}

/// Spec: ROL-2, ROL-3.
#[test]
fn every_server_restarts_and_no_commit_is_lost() {
    for (synchronous, in_place, switch_back) in
        [(false, false, false), (true, false, false), (true, true, false), (true, false, true)]
    {
        let mut world = rolling(synchronous, Fault::RollingRestart { in_place, switch_back });
        let (before, leader) = (generations(&world), world.leader());
        assert_eq!(run_to_end(&mut world), Status::Done);
        let restarts = generations(&world).into_iter().zip(before).map(|(now, then)| now - then);
        for (at, count) in restarts.enumerate() {
            // A server that has handed over may start before it knows its upstream, and then again.
            let hands_over = !in_place && (leader == Some(at) || switch_back);
            assert!(count == 1 || hands_over && count > 1, "n{at} was started {count} times");
        }
        assert_eq!(world.leader() == leader, in_place || switch_back);
        assert_eq!(world.checks.lost(), 0);
    }
}

/// Kills each daemon in turn in one state of the flow, for a short time and for more than `ttl`.
fn survives_killed_daemon_in(state: &str, request: Fault) {
    for (node, back_ms) in (0..3).flat_map(|node| [(node, 500), (node, 9_000)]) {
        let mut world = rolling(node == 1, request);
        let before = generations(&world);
        run_until_state(&mut world, state);
        let loses_leader = world.holder() == Some(node) || state == "switching_over";
        inject(&mut world, Fault::KillDaemon { target: Target::Node(node), back_ms });
        let mut status = run_to_end(&mut world);
        if loses_leader && status != Status::Done {
            status = continue_to_end(&mut world);
        }
        assert_eq!(status, Status::Done, "n{node} was killed for {back_ms} ms");
        assert!(generations(&world).iter().zip(&before).all(|(now, then)| now > then));
    }
}

/// Spec: ROL-2, ROL-7.
#[test]
fn daemon_is_killed_before_replica_stops() {
    ["recording", "draining"].into_iter().for_each(|it| survives_killed_daemon_in(it, START));
}

/// Spec: ROL-2, ROL-7.
#[test]
fn daemon_is_killed_while_replica_restarts() {
    let states = ["restarting_member", "catching_up"];
    states.into_iter().for_each(|it| survives_killed_daemon_in(it, START));
}

/// Spec: ROL-2, ROL-7.
#[test]
fn daemon_is_killed_in_turn_of_leader() {
    survives_killed_daemon_in("switching_over", START);
    let in_place = Fault::RollingRestart { in_place: true, switch_back: false };
    survives_killed_daemon_in("restarting_leader", in_place);
}

/// Spec: ROL-7.
#[test]
fn replica_that_does_not_start_halts_before_another_server_stops() {
    let mut world = rolling(false, START);
    let before = generations(&world);
    run_until_state(&mut world, "draining");
    let turn = record(&world).and_then(|it| it.turn.clone()).expect("a turn");
    let first = world.hosts.iter().position(|host| host.name == turn.name).expect("a node");
    inject(&mut world, Fault::TakePort { target: Target::Node(first), ms: 30_000 });
    let status = run_to_end(&mut world);
    assert!(
        matches!(&status, Status::Halted { reason } if reason.contains(&turn.name)),
        "{status:?}"
    );
    assert!((0..3).all(|at| at == first || generations(&world)[at] == before[at]));
    assert_eq!(continue_to_end(&mut world), Status::Done);
}

/// Spec: ROL-5.
#[test]
fn draining_replica_is_not_stopped_if_another_server_fails() {
    let mut world = rolling(false, START);
    run_until_state(&mut world, "draining");
    let turn = record(&world).and_then(|it| it.turn.clone()).expect("a turn");
    let is_other = |at: &usize| world.hosts[*at].name != turn.name && world.leader() != Some(*at);
    let (other, before) = ((0..3).find(is_other).expect("a second replica"), generations(&world));
    inject(&mut world, Fault::PowerCut { target: Target::Node(other), ms: 15_000 });
    run_until_state(&mut world, "waiting_until_safe");
    inject(&mut world, Fault::CancelRollingRestart);
    assert_eq!(run_to_end(&mut world), Status::Cancelled);
    assert_eq!(generations(&world), before);
}

/// Spec: ROL-5, ROL-7.
#[test]
fn rolling_restarts_keep_every_promise_under_random_faults() {
    let kinds = "rolling_restart cancel_rolling_restart kill_daemon freeze power_cut kill_postgres \
                 isolate cut_one_way journal switchover stop pause patch";
    let kinds = kinds.split_whitespace().map(String::from).collect();
    let wanted = PlanConstraints { kinds, nodes: Some(3), ..PlanConstraints::default() };
    for seed in 1..=6 {
        run(Plan::generate_with(seed, &wanted), false).unwrap_or_else(|it| panic!("{it}"));
    }
}
