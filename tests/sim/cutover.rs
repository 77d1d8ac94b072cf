//! Restores and major upgrades in the simulator, with a crash of every member in every state.
use std::collections::BTreeSet;

use surus_pure::cluster::cutover::{Cutover, Restore, Stage, Step};
use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Target};
use surus_sim::inject::cutover::{request, restore, upgrade};
use surus_sim::inject::inject;
use surus_sim::plan::{Plan, PlanConstraints};
use surus_sim::runner::run::run;

use super::scenarios::{run_until, step};

/// The requests of an operator, who waits for the stage that allows each.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Story {
    RestoreAndUndo,
    RestoreAndCancel,
    UpgradeAndUndo,
    /// The leader is lost, and no replica can be promoted.
    RestoreWithoutLeader,
}

fn healthy(seed: u64, synchronous: bool) -> World {
    let mut plan = Plan { heal_at: 3_600_000, ..Plan::quiet(seed, 3) };
    plan.config["synchronous_mode"] = synchronous.into();
    plan.read_config();
    let mut world = World::new(plan);
    run_until(&mut world, 10_000);
    assert!(world.is_healthy(), "{}", world.describe_state());
    world
}

fn record(world: &World) -> Option<&Cutover> {
    world.checks.state.as_ref()?.cutover()
}

fn replica(world: &World) -> usize {
    (world.leader().unwrap_or(0) + 1) % world.hosts.len()
}

/// Returns the member, state and part of each running `cutover` flow.
fn positions(world: &World) -> impl Iterator<Item = (usize, String)> {
    world.hosts.iter().filter_map(|host| {
        let (state, flow) = host.daemon.as_ref()?.flows.first()?.frame.cutover()?;
        Some((host.at, format!("{} {:?}", state.name(), flow.assignment().map(|it| it.part))))
    })
}

/// Makes the next request of the story, and returns false once it is over.
fn operate(world: &mut World, story: Story) -> bool {
    let serves = world.leader().is_some();
    let stage = record(world).map(|it| (it.stage, it.switches, it.problem.is_some()));
    let is_allowed = story != Story::UpgradeAndUndo || world.is_healthy();
    match (stage, story) {
        (None | Some((Stage::Canceled, _, true)), _) if !is_allowed => {}
        (None | Some((Stage::Canceled, _, true)), Story::UpgradeAndUndo) => {
            upgrade(world, replica(world))
        }
        (None | Some((Stage::Canceled, _, true)), _) => {
            let options = Restore { drain_ms: 500, ..Restore::default() };
            let present =
                |at: &usize| world.hosts[*at].daemon.is_some() && world.holder() != Some(*at);
            restore(world, (0..3).find(present).unwrap_or(0), 5, options);
        }
        (Some((Stage::Ready, ..)), Story::RestoreAndCancel) => request(world, Step::Cancel),
        (Some((Stage::Ready, ..)), _) => request(world, Step::Accept),
        (Some((Stage::Switched, 1, _)), Story::RestoreAndUndo | Story::UpgradeAndUndo)
            if serves =>
        {
            let is_refreshed = record(world).is_some_and(|it| it.outdated.len() == 1);
            is_refreshed.then(|| request(world, Step::Undo));
        }
        (Some((Stage::Switched, ..)), _) if serves => request(world, Step::Finish),
        (Some((Stage::Finished | Stage::Canceled, ..)), _) => {
            return !world.is_healthy() || positions(world).next().is_some();
        }
        _ => {}
    }
    true
}

/// Runs the story to its end, and calls `watch` after every event.
fn tell(world: &mut World, story: Story, mut watch: impl FnMut(&mut World)) {
    if story == Story::RestoreWithoutLeader {
        let leader = world.leader().expect("a leader");
        inject(world, Fault::StallStreams { ms: 4_000 });
        let patch = serde_json::json!({"patch": {"maximum_lag_on_failover": 0}});
        inject(world, serde_json::from_value(patch).expect("a valid fault"));
        run_until(world, 13_000);
        inject(world, Fault::PowerCut { target: Target::Node(leader), ms: 40_000 });
        run_until(world, 22_000);
    }
    let (deadline, mut next_request) = (world.now() + 400_000, 0);
    loop {
        assert!(
            world.now() < deadline,
            "{story:?}: {:#?}\n{}",
            record(world),
            world.describe_state()
        );
        if world.now() >= next_request {
            next_request = world.now() + 500;
            if !operate(world, story) {
                return;
            }
        }
        step(world);
        watch(world);
    }
}

/// Spec: CUT-1, CUT-3, CUT-4, CUT-5, CUT-6, CUT-7.
fn survives_crash_in_every_state(story: Story, wanted: &[&str]) {
    let mut seen = BTreeSet::new();
    let mut world = healthy(7, true);
    tell(&mut world, story, |world| seen.extend(positions(world).map(|(_, state)| state)));
    for state in wanted {
        assert!(seen.iter().any(|it| it.starts_with(state)), "{state} is not in {seen:?}");
    }
    let switches = record(&world).map(|it| it.switches);
    // The power failure outlasts the lease, and the kill -9 does not.
    let faults = |target| {
        [Fault::KillDaemon { target, back_ms: 500 }, Fault::PowerCut { target, ms: 9_000 }]
    };
    for (state, node) in seen.iter().flat_map(|state| (0..3).map(move |node| (state, node))) {
        for fault in faults(Target::Node(node)) {
            println!("{fault:?} in {state}");
            let (mut world, mut fault) = (healthy(7, true), Some(fault));
            tell(&mut world, story, |world| {
                let is_due = positions(world).any(|(_, now)| now == *state);
                fault.take_if(|_| is_due).into_iter().for_each(|fault| inject(world, fault));
            });
            assert_eq!((fault, record(&world).map(|it| it.switches)), (None, switches));
        }
    }
}

#[test]
fn restore_and_undo_survive_crash_in_every_state() {
    let states = ["checking", "restoring", "ready", "releasing", "keeping", "rewinding"];
    survives_crash_in_every_state(Story::RestoreAndUndo, &states);
}

#[test]
fn canceled_restore_survives_crash_in_every_state() {
    survives_crash_in_every_state(Story::RestoreAndCancel, &["moving_back", "catching_up"]);
}

/// Spec: RES-7.
#[test]
fn restore_without_leader_survives_crash_in_every_state() {
    survives_crash_in_every_state(Story::RestoreWithoutLeader, &["recording Some(Seize)"]);
}

/// Spec: UPG-3, UPG-4.
#[test]
fn upgrade_and_undo_survive_crash_in_every_state() {
    let states = ["checkpointing", "awaiting_reserve", "converting", "installing", "building"];
    survives_crash_in_every_state(Story::UpgradeAndUndo, &states);
}

#[test]
fn stories_survive_random_faults() {
    let seeds = if std::env::var_os("SURUS_ALL").is_some() { 1_500 } else { 45 };
    for seed in 0..seeds {
        let story = [Story::RestoreAndUndo, Story::UpgradeAndUndo, Story::RestoreAndCancel]
            [seed as usize % 3];
        println!("seed {seed}");
        let (mut world, mut random) = (healthy(seed, seed % 2 == 0), seed);
        let mut draw = |limit: u64| surus_pure::random::next(&mut random) % limit;
        let (mut due, mut left) = (world.now() + draw(4_000), 5);
        tell(&mut world, story, |world| {
            if left == 0 || world.now() < due {
                return;
            }
            let (target, ms) = (Target::Node(draw(3) as usize), 200 + draw(9_000));
            let faults = [
                Fault::KillDaemon { target, back_ms: ms },
                Fault::PowerCut { target, ms },
                Fault::Stop { target, ms },
                Fault::Isolate { target, ms },
                Fault::Freeze { target, ms },
                Fault::StickDisk { target, ms },
                Fault::KillPostgres { target },
                Fault::FailOperations { target, count: 1 + ms % 3 },
                Fault::HangOperations { target, count: 1 },
                Fault::Switchover,
            ];
            inject(world, faults[draw(faults.len() as u64) as usize]);
            (due, left) = (world.now() + draw(7_000), left - 1);
        });
    }
}

/// Runs what `surus sim --faults restore,major_upgrade,…` runs, with random settings and sizes.
#[test]
fn stories_of_random_plans_keep_every_promise() {
    let kinds = "restore major_upgrade kill_daemon freeze power_cut kill_postgres cut_one_way \
        isolate stick_disk journal switchover stop stall_streams fail_operations hang_operations";
    let kinds = kinds.split(' ').map(String::from).collect();
    let wanted = PlanConstraints { kinds, ..PlanConstraints::default() };
    let seeds = if std::env::var_os("SURUS_ALL").is_some() { 1_000 } else { 40 };
    let mut edges = BTreeSet::new();
    for seed in 0..seeds {
        let plan = Plan::generate_with(seed, &wanted).with_extras(&wanted.kinds);
        let (cutovers, summary) = (plan.cutovers.clone(), run(plan, false));
        edges.extend(summary.unwrap_or_else(|failure| panic!("{cutovers:?}\n{failure}")).edges);
    }
    let edges = format!("{edges:?}");
    for state in ["setting_aside", "moving_back", "releasing", "installing"] {
        assert!(edges.contains(state), "no run entered {state}");
    }
}

#[test]
fn scenario_files_with_cutovers_keep_every_promise() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenario/cutover");
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_surus"));
    let output = command.args(["sim", "--scenario", folder]).output().expect("surus runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("every promise held"), "{output:?}");
}
