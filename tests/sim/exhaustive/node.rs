//! Tests every state of the node machine, under every decision of the arbiter, with every
//! combination of data directory contents and running server on the host.
use serde_json::json;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::state::{
    ClusterState, Decision, Initialize, Lease, Member, Pause, Purpose, Sync,
};
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::flow::node::Node as NodeFlow;
use surus_pure::machine::any::JournalEntry;
use surus_pure::machine::stack::Run;
use surus_pure::machine::{Flow, Machine, Record};
use surus_pure::operation::{Inspection, Source};
use surus_pure::postgres::guc::sync_standby_names::first_names;
use surus_sim::driver::startup::start_daemon;
use surus_sim::engine::event::Event;
use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Target};
use surus_sim::model::disk::DurableLog;
use surus_sim::model::guard::GuardProcess;
use surus_sim::model::host::{key_of, raft_id};
use surus_sim::model::network::addr_of;
use surus_sim::plan::Plan;
use surus_sim::postgres::data_directory::{Cluster, Data};
use surus_sim::postgres::wal::Wal;

use super::{Coverage, resting_states, run_cases, run_until_recovered, runs_all_cases, uncovered};

const IDENTITY: u64 = 7_000_001;
const FOREIGN_IDENTITY: u64 = 5_000_001;
const EPOCH: u64 = 5;
const TTL_MS: u64 = 3000;
const RECORDS: u64 = 60;

/// The lease holder according to the Raft log.
#[derive(Clone, Copy, Debug, PartialEq)]
enum LeaseHolder {
    Mine,
    Theirs,
    Nobody,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum DataState {
    Empty,
    Incomplete,
    Standby,
    /// A standby with trailing WAL that no other node has.
    StandbyAhead,
    Primary,
    PrimaryAhead,
    Foreign,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Runs {
    Nothing,
    Standby,
    Primary,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Armed {
    No,
    /// Armed for the current lease, which this node holds.
    Now,
    /// Armed for an expired lease.
    Before,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    lease_holder: LeaseHolder,
    data_state: DataState,
    runs: Runs,
    armed: Armed,
    synchronous: bool,
    /// Whether the journal's lease, upstream and data directory state are current.
    has_current_knowledge: bool,
    /// Whether the running server was started outside of Surus.
    unmanaged: bool,
    paused: bool,
}

impl Case {
    /// Returns false for cases that the promises rule out from the start.
    fn is_possible(self) -> bool {
        let has_data = !matches!(self.data_state, DataState::Empty | DataState::Incomplete);
        let primary = matches!(self.data_state, DataState::Primary | DataState::PrimaryAhead);
        let leads = self.lease_holder == LeaseHolder::Mine && self.armed == Armed::Now;
        match self.runs {
            Runs::Nothing => self.armed != Armed::Now || self.lease_holder == LeaseHolder::Mine,
            // A foreign server that runs under this node's lease requires an operator.
            Runs::Standby
                if self.data_state == DataState::Foreign
                    && self.lease_holder == LeaseHolder::Mine =>
            {
                false
            }
            Runs::Standby => has_data && !primary && self.armed == Armed::No,
            Runs::Primary => primary && leads,
        }
    }

    /// A lease is released only after `disarm_guard` succeeds, and that operation is refused while
    /// a primary is running.
    fn is_possible_in(self, state_name: &str) -> bool {
        state_name != "returning_lease" || self.runs != Runs::Primary
    }

    fn all() -> Vec<Case> {
        let mut cases = Vec::new();
        for lease_holder in [LeaseHolder::Mine, LeaseHolder::Theirs, LeaseHolder::Nobody] {
            for data_state in [
                DataState::Empty,
                DataState::Incomplete,
                DataState::Standby,
                DataState::StandbyAhead,
                DataState::Primary,
                DataState::PrimaryAhead,
                DataState::Foreign,
            ] {
                for runs in [Runs::Nothing, Runs::Standby, Runs::Primary] {
                    for armed in [Armed::No, Armed::Now, Armed::Before] {
                        for more in 0..4 {
                            let (synchronous, has_current_knowledge) =
                                (more & 1 == 1, more & 2 == 2);
                            let case = Case {
                                lease_holder,
                                data_state,
                                runs,
                                armed,
                                synchronous,
                                has_current_knowledge,
                                unmanaged: false,
                                paused: false,
                            };
                            cases.extend(case.is_possible().then_some(case));
                        }
                    }
                }
            }
        }
        cases
    }
}

fn source(at: usize) -> Source {
    let host = format!("10.0.0.{}", at + 1);
    Source { member: format!("n{at}"), host, port: 5432, slot: Some("n0".into()) }
}

fn holder(case: Case) -> Option<usize> {
    match case.lease_holder {
        LeaseHolder::Mine => Some(0),
        LeaseHolder::Theirs => Some(1),
        LeaseHolder::Nobody => None,
    }
}

fn last_leader(case: Case) -> usize {
    holder(case).unwrap_or(1)
}

/// Returns the synchronous standby, for cases with synchronous mode.
fn standby(case: Case) -> String {
    format!("n{}", if last_leader(case) == 1 { 2 } else { 1 })
}

fn state(case: Case) -> ClusterState {
    let lease = holder(case).map(|at| Lease::new(raft_id(at), EPOCH, TTL_MS, Purpose::Lead));
    let sync = Sync {
        leader: format!("n{}", last_leader(case)),
        sync_standby: vec![standby(case)],
        ..Sync::default()
    };
    let member = |at: usize| Member {
        name: format!("n{at}"),
        raft_addr: addr_of(at),
        conn_url: format!("postgres://10.0.0.{}:5432/postgres", at + 1),
        key: Some(key_of(raft_id(at))),
        version: env!("CARGO_PKG_VERSION").into(),
        ..Member::default()
    };
    let grant = holder(case).map(|at| Decision {
        epoch: EPOCH,
        winner: Some(format!("n{at}")),
        reason: String::new(),
        verdicts: Vec::new(),
        at: String::new(),
    });
    ClusterState {
        decisions: grant.into_iter().collect(),
        applied: 40,
        epoch: EPOCH,
        timeline: 3,
        initialize: Initialize::Done { system_identifier: IDENTITY.to_string() },
        config: Some(config(case)),
        config_version: 7,
        members: (0..3).map(|at| (raft_id(at), member(at))).collect(),
        lease,
        sync: case.synchronous.then_some(sync),
        pause: case.paused.then(Pause::default),
        ..ClusterState::default()
    }
}

fn config(case: Case) -> serde_json::Value {
    // No daemon remembers the holder's position. If its WAL is gone too, the election waits.
    let lacks_wal =
        matches!(case.data_state, DataState::Empty | DataState::Incomplete | DataState::Foreign);
    let wait_s = if lacks_wal && case.lease_holder == LeaseHolder::Mine { 20 } else { 300 };
    json!({"ttl": TTL_MS / 1000, "loop_wait": 1, "retry_timeout": 1, "primary_start_timeout": wait_s,
           "synchronous_mode": case.synchronous, "pause": case.paused})
}

fn copy(identity: u64, standby: bool, tail: u64) -> Cluster {
    let mut wal = Wal::default();
    (0..RECORDS).for_each(|at| wal.push(2, identity + at));
    (0..tail).for_each(|at| wal.push(2, 900_000_000 + at));
    Cluster { clean: false, ..Cluster::complete(identity, wal, standby) }
}

/// Returns `synchronous_standby_names` as set on the leader and inherited by every replica.
fn names(case: Case) -> String {
    if case.synchronous { first_names(1, &[standby(case)].into()) } else { String::new() }
}

/// Sets up another running member in the role that the lease implies.
fn set_up_other_node(world: &mut World, at: usize, case: Case) {
    let leads = holder(case) == Some(at);
    let upstream = holder(case).filter(|holder| *holder != at);
    let mut copy = copy(IDENTITY, !leads, 0);
    if case.lease_holder == LeaseHolder::Theirs {
        copy.wal.push(3, 800_000_000); // n1 was promoted; n0 has not seen it
    }
    copy.synchronous_standby_names = names(case);
    world.hosts[at].postgres.data = Data::Present(copy);
    world.hosts[at].postgres.start(!leads, upstream);
    accept_connections(world, at);
    let known = NodeFlow { epoch: EPOCH, upstream: upstream.map(source), ..NodeFlow::default() };
    write_journal(world, at, if leads { "leading" } else { "following" }, known);
    if leads {
        arm(world, at, EPOCH, TTL_MS - 700);
    }
}

fn accept_connections(world: &mut World, at: usize) {
    let now = world.now();
    if let Some(server) = &mut world.hosts[at].postgres.server {
        (server.accepts, server.streamed_at) = (true, Some(now));
    }
}

fn arm(world: &mut World, at: usize, epoch: u64, ahead_ms: u64) {
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let (deadline, incarnation) = (host.local(ctx) + ahead_ms, ctx.next_serial());
    host.guard.process = Some(GuardProcess::new(epoch, deadline, incarnation));
    host.guard.set_timer(host.postgres.runs(), ctx);
}

/// Writes a journal entry that puts the node in the given state.
fn write_journal(world: &mut World, at: usize, state_name: &str, known: NodeFlow) {
    let (_, step) = Machine::start(known);
    let record = Record { to: state_name.to_owned(), ..step.record };
    let mut value = serde_json::to_value(&record).expect("the record is serializable");
    value["run"] = serde_json::to_value(Run::default()).expect("the run is serializable");
    let Record { seq, visit, from, to, cause, .. } = record;
    let value = value.into();
    let entry = JournalEntry { flow: NodeFlow::ID, seq, visit, from, to, cause, value };
    world.hosts[at].disk.journal.insert(NodeFlow::ID, entry);
}

fn set_up_own_node(world: &mut World, case: Case, state_name: &str) {
    let tail = if matches!(case.data_state, DataState::StandbyAhead | DataState::PrimaryAhead) {
        9
    } else {
        0
    };
    let own = |standby| {
        let names = names(case);
        Data::Present(Cluster { synchronous_standby_names: names, ..copy(IDENTITY, standby, tail) })
    };
    world.hosts[0].postgres.data = match case.data_state {
        DataState::Empty => Data::Empty,
        DataState::Incomplete => Data::Incomplete,
        DataState::Standby | DataState::StandbyAhead => own(true),
        DataState::Primary | DataState::PrimaryAhead => own(false),
        DataState::Foreign => Data::Present(copy(FOREIGN_IDENTITY, false, 0)),
    };
    let upstream = holder(case).filter(|holder| *holder != 0);
    if case.runs != Runs::Nothing {
        world.hosts[0].postgres.start(case.runs == Runs::Standby, upstream);
        accept_connections(world, 0);
        let server = world.hosts[0].postgres.server.as_mut().expect("the server was started");
        server.unmanaged = case.unmanaged;
    }
    match case.armed {
        Armed::No => {}
        Armed::Now => arm(world, 0, EPOCH, TTL_MS - 700),
        Armed::Before => arm(world, 0, EPOCH - 1, 0),
    }
    let mut known = stored_knowledge(world, case, upstream);
    // The only transition into this state clears the upstream.
    known.upstream.take_if(|_| state_name == "detaching");
    write_journal(world, 0, state_name, known);
}

/// Returns the knowledge that the node had when it stopped, either current or outdated.
fn stored_knowledge(world: &World, case: Case, upstream: Option<usize>) -> NodeFlow {
    // An epoch has only one holder, so a node never remembers another node's epoch as its own.
    let epoch =
        EPOCH - u64::from(!(case.has_current_knowledge && case.lease_holder == LeaseHolder::Mine));
    let known = if case.has_current_knowledge { upstream } else { Some(2) };
    let data = match case.has_current_knowledge {
        true => world.hosts[0].postgres.data_directory(),
        false => DataDirectory::Empty,
    };
    let inspection = Inspection {
        data,
        postmaster_alive: case.has_current_knowledge && case.runs != Runs::Nothing,
        running_as_primary: case.has_current_knowledge && case.runs == Runs::Primary,
        unmanaged: case.unmanaged && case.runs != Runs::Nothing,
        numbered: true,
        ..Inspection::default()
    };
    let upstream = known.map(source);
    let paused = case.paused && case.has_current_knowledge;
    NodeFlow { epoch, upstream, inspection, paused, ..NodeFlow::default() }
}

fn world(case: Case, state_name: &str, seed: u64) -> World {
    let mut plan = Plan::quiet(seed, 3);
    (plan.config, plan.heal_at, plan.synchronous) = (config(case), 1, case.synchronous);
    let mut world = World::new(plan);
    let state = state(case);
    for at in 0..3 {
        let votes = ((0..3).map(raft_id).collect(), Vec::new());
        world.hosts[at].disk.log = DurableLog::from_state(&state, 4, votes);
        let cluster_id = Some(String::from("c"));
        world.hosts[at].disk.founding_record =
            FoundingRecord { cluster_id, ..FoundingRecord::default() };
        world.hosts[at].member = state.members[&raft_id(at)].clone();
    }
    (1..3).for_each(|at| set_up_other_node(&mut world, at, case));
    set_up_own_node(&mut world, case, state_name);
    if state_name == "rebuilding" {
        world.checks.reinitialized.insert(0); // required to reach this state
    }
    world.checks.cluster_id = Some(String::from("c"));
    world.checks.identity = Some(IDENTITY);
    (world.checks.applied, world.checks.epoch) = (state.applied, state.epoch);
    world
}

/// Faults that are injected as soon as the daemon has restarted.
const NOTHING: Option<Fault> = None;
const STOP: Option<Fault> = Some(Fault::Stop { target: Target::Node(0), ms: 2 * TTL_MS });
const POSTGRES_DIES: Option<Fault> = Some(Fault::KillPostgres { target: Target::Node(0) });

/// Runs every case in every state and returns the covered transitions.
fn run_in_every_state(injected: Option<Fault>, cases: impl IntoIterator<Item = Case>) -> Coverage {
    let (cases, states) = (Vec::from_iter(cases), resting_states(NodeFlow::ID));
    assert!(states.len() > 25 && cases.len() > 30, "{} {}", states.len(), cases.len());
    run_cases((cases.len() * states.len()) as u64, |number| {
        let case = cases[number as usize % cases.len()];
        let state_name = &states[number as usize / cases.len()];
        if !case.is_possible_in(state_name) {
            return Ok((0, Coverage::new()));
        }
        let mut world = world(case, state_name, number);
        if case.paused {
            world.ctx.after(4 * TTL_MS, Event::Fault(Box::new(Fault::Resume)));
        }
        if let Some(fault) = injected {
            start_daemon(&mut world, 0);
            world.ctx.after(2, Event::Fault(Box::new(fault)));
        }
        run_until_recovered(world, 6 * TTL_MS)
            .map_err(|why| format!("{state_name}, {case:?}: {why}"))
    })
}

#[test]
fn cluster_recovers_from_every_node_state() {
    run_in_every_state(NOTHING, Case::all());
}

/// PostgreSQL dies immediately if it is running.
#[test]
fn cluster_recovers_from_postgres_crash_in_every_state() {
    assert_covered("(postgres_died)", &run_in_every_state(POSTGRES_DIES, Case::all()), &[]);
}

/// The daemon is signaled to stop as soon as it has resumed in the state, and is restarted later.
/// It must be able to leave every state.
#[test]
fn daemon_can_be_stopped_in_every_state() {
    let unmanaged = Case::all().into_iter().map(|case| Case { unmanaged: true, ..case });
    let mut walked = run_in_every_state(STOP, Case::all());
    walked.extend(run_in_every_state(STOP, unmanaged));
    assert_covered("→ shutting_down", &walked, &[]);
}

/// PostgreSQL keeps running in this case. The pause ends after the daemon has restarted.
#[test]
fn daemon_can_be_stopped_in_every_state_while_paused() {
    let running = Case::all().into_iter().filter(|case| case.runs != Runs::Nothing);
    let walked = run_in_every_state(STOP, running.map(|case| Case { paused: true, ..case }));
    // `must_start_first` takes precedence over the first transition. The second needs a failover
    // request, because a restarted daemon does not resume its stop.
    let never = [
        "restarting → giving_up_vote (situation_changed)",
        "failing_over_at_stop → giving_up_vote (done)",
    ];
    assert_covered("→ giving_up_vote", &walked, &never);
}

/// Asserts that every transition whose text contains `part` was covered, except those in `never`.
#[track_caller]
fn assert_covered(part: &str, walked: &Coverage, never: &[&str]) {
    let mut missing = uncovered(NodeFlow::ID, walked);
    missing.retain(|step| step.contains(part));
    assert!(!runs_all_cases() || missing == never, "{missing:?}");
}
