//! Tests of simulator invariants that no scenario violates. Each test forces the state that a bug
//! would produce and checks that it is detected.
use surus_pure::operation::{Operation, StopMode};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_sim::check::safety::{leader_completeness, switchover};
use surus_sim::engine::world::World;
use surus_sim::fault::Fault;
use surus_sim::plan::config_changes::{Mode, Settings};

use super::scenarios::{cluster_with_fault, run_until, step};

/// Truncates the WAL of all other nodes to `records` records.
fn truncate_other_wals(world: &mut World, at: usize, records: usize) {
    let others = world.hosts.iter_mut().filter(|host| host.at != at);
    others
        .filter_map(|host| host.postgres.cluster_mut())
        .for_each(|copy| copy.wal.truncate(records));
}

/// I-QC-2: the Raft log lists the standby as synchronous, so a failover now would promote it.
#[test]
fn sync_standby_missing_commit_is_detected() {
    let synchronous_mode = Some(Mode::Is(true));
    let mut world =
        cluster_with_fault(Fault::Patch(Settings { synchronous_mode, ..Settings::default() }));
    run_until(&mut world, 25_000);
    let leader = world.leader().expect("there is a leader after 25 seconds");
    assert_eq!(leader_completeness::acknowledged(&world, leader), None);
    let last = world.client.commits.last().expect("there are commits").index;
    truncate_other_wals(&mut world, leader, last);
    assert!(
        leader_completeness::acknowledged(&world, leader).is_some(),
        "{}",
        world.describe_state()
    );
}

/// Returns the node whose switchover flow is in the given state.
fn node_in_switchover(world: &World, state: &str) -> Option<usize> {
    world.hosts.iter().position(|host| {
        let flows = host.daemon.iter().flat_map(|daemon| &daemon.flows);
        let mut machines = flows.map(|flow| flow.frame.machine());
        machines.any(|machine| (machine.flow(), machine.state()) == ("switchover", state))
    })
}

/// Runs a switchover until it enters the given state, and returns the simulation and the node.
fn switchover(state: &str) -> (World, usize) {
    let mut world = cluster_with_fault(Fault::Switchover);
    while world.now() < 30_000 {
        if let Some(at) = node_in_switchover(&world, state) {
            return (world, at);
        }
        step(&mut world);
    }
    panic!("no switchover reached {state}: {}", world.describe_state());
}

/// I-SW-3: the leader has stopped, and no member is known to have the remaining WAL.
#[test]
fn leader_blocking_writers_too_long_is_detected() {
    let (world, at) = switchover("awaiting");
    let wait = Operation::AwaitReceived { member: None, timeline: 1, lsn: Lsn(0) };
    let is_detected = |polls| switchover::polled(&world, at, (&wait, polls)).is_some();
    assert_eq!([50, 100].map(is_detected), [false, true]);
}

/// I-SW-3: writers would have to wait for all the WAL that the candidate is missing.
#[test]
fn leader_stopping_for_lagging_candidate_is_detected() {
    let (mut world, at) = switchover("stopping");
    let stop = Operation::StopPostgres { mode: StopMode::Fast };
    assert_eq!(switchover::polled(&world, at, (&stop, 1)), None);
    truncate_other_wals(&mut world, at, 1);
    assert!(switchover::polled(&world, at, (&stop, 1)).is_some(), "{}", world.describe_state());
}
