//! Injects one more event in every state of the standby leader's machine, however that state was
//! reached: a fault at the remote site, a fault on the leader, or a request to promote this site.
use serde_json::{Value, json};
use surus_pure::cluster::state::FailoverRequest;
use surus_pure::cluster::state::command::Command;
use surus_pure::consensus::io::Input;
use surus_pure::flow::standby_leader::StandbyLeader;
use surus_pure::machine::Flow;
use surus_sim::driver::consensus::feed;
use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Target};
use surus_sim::inject::inject;
use surus_sim::inject::operator::edit_section;
use surus_sim::inject::sites::hand_over;
use surus_sim::plan::{Plan, standby_section};

use super::{resting_states, run_cases, run_until_recovered, runs_all_cases, uncovered};

/// Time by which all members are streaming.
const READY_MS: u64 = 15_000;
/// Maximum time for the initial events to lead to the target state.
const REACH_STATE_MS: u64 = 9_000;
/// Time at which all faults end and this site is promoted.
const HEAL_MS: u64 = READY_MS + REACH_STATE_MS + 6_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Incident {
    SiteIsDown,
    /// A different cluster responds at the remote site's address.
    SiteIsReplaced,
    SiteIsRestored,
    /// A standby responds at the remote site's address.
    SiteIsReadOnly,
    /// The remote site was promoted without the latest WAL that this site has.
    SiteDiverged,
    Stop,
    DaemonDies,
    Switchover,
    SwitchoverWithoutCandidate,
    PostgresDies,
    SectionIsEdited,
    SectionIsRemoved,
    Restart,
    OperationsFail,
    Isolated,
    Promotion,
}

use Incident::*;

const ALL: [Incident; 16] = [
    SiteIsDown,
    SiteIsReplaced,
    SiteIsRestored,
    SiteIsReadOnly,
    SiteDiverged,
    Stop,
    DaemonDies,
    Switchover,
    SwitchoverWithoutCandidate,
    PostgresDies,
    SectionIsEdited,
    SectionIsRemoved,
    Restart,
    OperationsFail,
    Isolated,
    Promotion,
];

/// Event sequences that lead to the different states. `OperationsFail` precedes the event whose
/// operation should fail.
const INITIAL_INCIDENTS: [&[Incident]; 11] = [
    &[SiteIsReadOnly, OperationsFail, SectionIsEdited],
    &[SectionIsEdited],
    &[OperationsFail, SectionIsEdited],
    &[SiteIsDown, SectionIsEdited],
    &[SiteIsReplaced],
    &[SiteIsReplaced, SectionIsEdited],
    &[SiteDiverged],
    &[Switchover],
    &[SwitchoverWithoutCandidate],
    &[OperationsFail, Switchover],
    &[PostgresDies],
];

fn new_standby_cluster(seed: u64) -> World {
    let mut plan = Plan::quiet(seed, 3);
    plan.config["standby_cluster"] = standby_section();
    plan.read_config();
    plan.heal_at = HEAL_MS;
    World::new(plan)
}

/// Returns a new standby cluster whose leader is about to fail to disarm its guard, and that leader.
/// The guard is armed only for the creation of the cluster.
fn cluster_with_armed_guard(seed: u64) -> (World, usize) {
    let mut world = new_standby_cluster(seed);
    while current_state(&world) != "disarming" {
        assert!(world.now() < READY_MS, "{}", world.describe_state());
        world.step().expect("no fault has been injected");
    }
    let holder = world.holder().expect("there is a lease holder");
    apply_incident(&mut world, holder, OperationsFail);
    (world, holder)
}

/// Returns a standby cluster in steady state, and its leader.
fn standby_cluster(seed: u64) -> (World, usize) {
    let mut world = new_standby_cluster(seed);
    while world.now() < READY_MS {
        world.step().expect("no fault has been injected");
    }
    let holder = world.holder().expect("there is a lease holder");
    assert_eq!(current_state(&world), "leading_standbys", "{}", world.describe_state());
    world.ctx.plan.operation_ms_max = 1_500;
    (world, holder)
}

/// Returns the state of the standby leader's machine, or an empty string if there is none.
fn current_state(world: &World) -> String {
    let flows = world.hosts.iter().filter_map(|host| Some(&host.daemon.as_ref()?.flows));
    let mut machines = flows.flatten().map(|flow| flow.frame.machine());
    let machine = machines.find(|machine| machine.flow() == StandbyLeader::ID);
    machine.map(|machine| machine.state().to_string()).unwrap_or_default()
}

fn apply_incident(world: &mut World, holder: usize, incident: Incident) {
    let target = Target::Node(holder);
    let remote = &mut world.remote;
    match incident {
        SiteIsDown => remote.up = false,
        SiteIsReplaced => remote.replaced = true,
        SiteIsRestored => (remote.up, remote.replaced) = (true, false),
        SiteIsReadOnly => remote.writable = false,
        SiteDiverged => {
            let (length, timeline) = (remote.wal.len(), remote.wal.timeline());
            remote.wal.truncate(length - 5);
            remote.wal.push(timeline + 1, 400_000_000);
        }
        Stop => inject(world, Fault::Stop { target, ms: 3_000 }),
        DaemonDies => inject(world, Fault::KillDaemon { target, back_ms: 300 }),
        Switchover => ask_for_switchover(world, holder, None),
        SwitchoverWithoutCandidate => ask_for_switchover(world, holder, Some("n8")),
        PostgresDies => inject(world, Fault::KillPostgres { target }),
        SectionIsEdited => edit_section(world, json!({"host": "also_there", "port": 5432})),
        SectionIsRemoved => edit_section(world, Value::Null),
        Isolated => inject(world, Fault::Isolate { target, ms: 5_000 }),
        Restart => inject(world, Fault::Restart { target }),
        OperationsFail => inject(world, Fault::FailOperations { target, count: 1 }),
        Promotion => hand_over(world),
    }
}

fn ask_for_switchover(world: &mut World, holder: usize, candidate: Option<&str>) {
    let leader = Some(world.hosts[holder].name.clone());
    let candidate = candidate.map(String::from);
    let request = FailoverRequest { leader, candidate, scheduled_at: None };
    let command = Command::SetFailover { request };
    feed(world, holder, Input::Propose { ticket: 77_000_000, command });
}

#[test]
fn cluster_recovers_from_any_event_in_every_state() {
    let states = resting_states(StandbyLeader::ID);
    let count = INITIAL_INCIDENTS.len() * states.len() * ALL.len();
    let mut walked = run_cases(count as u64, |number| {
        let (first, rest) =
            (number as usize % INITIAL_INCIDENTS.len(), number as usize / INITIAL_INCIDENTS.len());
        let (target_state, then) = (&states[rest % states.len()], ALL[rest / states.len()]);
        let case = format!("{:?}, then at {target_state} {then:?}", INITIAL_INCIDENTS[first]);
        let (mut world, holder) = standby_cluster(number);
        INITIAL_INCIDENTS[first]
            .iter()
            .for_each(|incident| apply_incident(&mut world, holder, *incident));
        while current_state(&world) != *target_state && world.now() < READY_MS + REACH_STATE_MS {
            world.step().map_err(|violation| format!("{case}: {violation}"))?;
        }
        apply_incident(&mut world, holder, then);
        run_until_recovered(world, HEAL_MS + 3_000).map_err(|why| format!("{case}: {why}"))
    });
    walked.extend(run_cases(ALL.len() as u64, |number| {
        let then = ALL[number as usize];
        let (mut world, holder) = cluster_with_armed_guard(number);
        apply_incident(&mut world, holder, then);
        run_until_recovered(world, HEAL_MS + 3_000).map_err(|why| format!("armed, {then:?}: {why}"))
    }));
    // No member is promoted while the remote site is ahead. If the Raft log rejects a release, a
    // newer lease has made it obsolete, and the flow learns of that lease first.
    let never =
        ["behind_remote → leaving_standby (situation_changed)", "yielding → judging (error)"];
    let missing = uncovered(StandbyLeader::ID, &walked);
    assert!(!runs_all_cases() || missing == never, "{missing:?}");
}
