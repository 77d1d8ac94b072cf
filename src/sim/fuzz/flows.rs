//! Fuzzes each flow with arbitrary sequences of events, results, failures and delays.
//!
//! This environment is harsher than the real one: results arrive for past visits, reports have the
//! wrong kind, situations contradict each other, and the process dies at any time. The contract of
//! [`surus_pure::machine`] must still hold; see `Run::check_step`.
use serde_json::Value;

use super::Memory;
use super::arbitrary;
use super::bytes::Bytes;
use surus_pure::chart::{Name, Names};
use surus_pure::flow::bootstrap::{Bootstrap, Limits};
use surus_pure::flow::cluster_init::ClusterInit;
use surus_pure::flow::demote::Demote;
use surus_pure::flow::node::Node;
use surus_pure::flow::promote::Promote;
use surus_pure::flow::rejoin::Rejoin;
use surus_pure::flow::replica_build::ReplicaBuild;
use surus_pure::flow::restart::Restart;
use surus_pure::flow::standby_leader::StandbyLeader;
use surus_pure::flow::switchover::Switchover;
use surus_pure::machine::added;
use surus_pure::machine::any::Occurrence;
use surus_pure::machine::{Effect, Flow, FollowsSituation, Input, Machine, Record};

/// The first byte selects the flow, the next bytes are its initial knowledge, and the rest are its
/// inputs.
pub fn inputs(bytes: &[u8]) {
    let mut b = Bytes::new(bytes);
    match b.below(10) {
        0 => run(Node::default(), &mut b),
        1 => {
            let knowledge = cluster_init(&mut b);
            run(knowledge, &mut b);
        }
        2 => {
            let knowledge = bootstrap(&mut b);
            run(knowledge, &mut b);
        }
        3 => {
            let (permission, methods) = (arbitrary::permission(&mut b), arbitrary::methods(&mut b));
            let reinit = arbitrary::reinit(&mut b);
            run(ReplicaBuild::new("n1", permission, methods, reinit), &mut b);
        }
        4 => {
            let knowledge = Rejoin::new(arbitrary::source(&mut b), arbitrary::rules(&mut b));
            run(knowledge, &mut b);
        }
        5 => {
            let knowledge = promote(&mut b);
            run(knowledge, &mut b);
        }
        6 => {
            let knowledge = demote(&mut b);
            run(knowledge, &mut b);
        }
        7 => {
            let (epoch, candidate) = (b.number(), b.some(arbitrary::name));
            run(Switchover::new(epoch, candidate), &mut b);
        }
        8 => {
            let (start_as, crashed) = (arbitrary::start_as(&mut b), b.flag());
            run(Restart::new(start_as, crashed, 60_000), &mut b);
        }
        _ => {
            let knowledge = StandbyLeader::new(b.number(), arbitrary::remote(&mut b));
            run(knowledge, &mut b);
        }
    }
}

fn cluster_init(b: &mut Bytes) -> ClusterInit {
    ClusterInit {
        epoch: b.number(),
        node: arbitrary::name(b),
        has_data: b.flag(),
        runs: b.flag(),
        remote: b.some(arbitrary::remote),
        config: Value::Null,
        system_identifier: String::new(),
        problem: String::new(),
    }
}

fn bootstrap(b: &mut Bytes) -> Bootstrap {
    let methods = b.few(3, |b| arbitrary::method(b).name);
    let (epoch, has_script) = (b.number(), b.flag());
    Bootstrap { epoch, has_script, methods, limits: Limits::default(), ..Bootstrap::default() }
}

fn promote(b: &mut Bytes) -> Promote {
    Promote {
        epoch: b.number(),
        node: arbitrary::name(b),
        pre_promote: b.flag(),
        start_needed: b.flag(),
        set_aside: b.below(9) as u32,
        timeline: b.number() as u32,
        way: Vec::new(),
    }
}

fn demote(b: &mut Bytes) -> Demote {
    let (mode, release) = (arbitrary::mode(b), b.some(arbitrary::release));
    let (shutdown, hands_over) = (b.some(arbitrary::status), b.some(Bytes::number));
    Demote { shutdown, hands_over, ..Demote::new(mode, release, 0) }
}

/// A machine, its persisted record and its most recent effects.
struct Run<F: Flow> {
    machine: Machine<F>,
    disk: Memory,
    requested: Vec<Effect<F>>,
}

fn run<F: FollowsSituation>(knowledge: F, b: &mut Bytes) {
    let (machine, step) = Machine::start(knowledge);
    let mut disk = Memory(String::new());
    let requested = step.persist(&mut disk).expect("the in-memory journal never fails");
    let mut run = Run { machine, disk, requested };
    run.check_effects();
    feed_inputs(&mut run, b);
}

/// Resumes a machine from `record` and fuzzes it in the same way.
pub fn resumed<F: FollowsSituation>(record: Record<F>, b: &mut Bytes) {
    let (machine, requested) = Machine::resume(record);
    let mut run = Run { machine, disk: Memory(String::new()), requested };
    run.persist_resumed();
    feed_inputs(&mut run, b);
}

fn feed_inputs<F: FollowsSituation>(run: &mut Run<F>, b: &mut Bytes) {
    while !b.is_empty() {
        match b.below(8) {
            0 => run.crash_and_resume(),
            1 => {
                let stale = b.number().wrapping_add(run.machine.visit() + 1);
                run.deliver(answer(stale, b));
            }
            2..=4 => run.deliver(answer(run.machine.visit(), b)),
            _ => {
                let situation = arbitrary::situation(b);
                let died = b.below(4) == 3;
                let situation = Occurrence::Situation(&situation);
                let what = if died { Occurrence::PostgresDied } else { situation };
                run.deliver(run.machine.knowledge().event_of(what).map(Input::Event));
            }
        }
    }
}

fn state_name<F: Flow>(machine: &Machine<F>) -> &'static str {
    &F::Names::CHART.states[added::state_index(machine)].name
}

/// Returns an input for this visit: a report, a failure or one of the chart's delays.
fn answer<F: Flow>(visit: u64, b: &mut Bytes) -> Option<Input<F>> {
    let delays = F::Names::CHART.delays.len();
    Some(match b.below(4) {
        0 => Input::Failed { visit, problem: b.one_of(&["disk full", "", "gone"]).into() },
        1 if delays > 0 => Input::Elapsed { visit, delay: Name::at(b.below(delays)) },
        _ => Input::Done { visit, report: arbitrary::report(b) },
    })
}

impl<F: Flow> Run<F> {
    fn deliver(&mut self, input: Option<Input<F>>) {
        let Some(input) = input else { return };
        let before = self.machine.clone();
        let waited = self.waits_for(&input);
        let Some(step) = self.machine.handle(input.clone()) else {
            assert!(!waited, "{} ignored {input:?}", before.state());
            assert_eq!(self.machine.state(), before.state(), "the state is unchanged");
            assert_eq!(self.machine.knowledge(), before.knowledge(), "the knowledge is unchanged");
            return;
        };
        assert!(
            !before.is_ended(),
            "{} is final, but {input:?} caused a transition",
            before.state()
        );
        self.check_not_stale(&before, &input);
        let record = step.record.clone();
        let effects = step.persist(&mut self.disk).expect("the in-memory journal never fails");
        self.check_step(&before, &record, effects);
    }

    /// Returns true if the current state requested this input. The chart must have a transition for
    /// every such input.
    fn waits_for(&self, input: &Input<F>) -> bool {
        let here = self.machine.visit();
        match input {
            Input::Done { visit, .. } | Input::Failed { visit, .. } => {
                *visit == here && self.machine.is_working()
            }
            Input::Elapsed { visit, delay } => {
                let state_index = added::state_index(&self.machine);
                *visit == here
                    && F::Names::CHART.delays_of(state_index).any(|at| *delay == Name::at(at))
            }
            Input::Start | Input::Event(_) => false,
        }
    }

    fn check_not_stale(&self, before: &Machine<F>, input: &Input<F>) {
        let (Input::Done { visit, .. }
        | Input::Failed { visit, .. }
        | Input::Elapsed { visit, .. }) = input
        else {
            return;
        };
        assert_eq!(
            *visit,
            before.visit(),
            "a result for another visit caused a transition from {}",
            before.state()
        );
    }

    /// Checks that the record describes the step and that the effects match the new state.
    fn check_step(&mut self, before: &Machine<F>, record: &Record<F>, effects: Vec<Effect<F>>) {
        assert_eq!(record.seq, before.seq() + 1, "sequence numbers are consecutive");
        assert_eq!(record.from.as_deref(), Some(state_name(before)));
        assert_eq!(record.to, state_name(&self.machine));
        assert_eq!(&record.knowledge, self.machine.knowledge());
        assert_eq!(record.visit, self.machine.visit());
        if record.visit == before.visit() {
            assert!(effects.is_empty(), "a step within a visit has no effects");
            assert_eq!(
                before.state(),
                self.machine.state(),
                "a step within a visit keeps the state"
            );
        } else {
            assert_eq!(record.visit, before.visit() + 1, "visit numbers are consecutive");
            let cancels = effects.iter().filter(|e| matches!(e, Effect::Cancel)).count();
            let busy = before.is_working()
                || F::Names::CHART.delays_of(added::state_index(before)).next().is_some();
            assert_eq!(
                cancels,
                usize::from(busy),
                "the work of the previous state is canceled once"
            );
            self.requested = effects.into_iter().filter(|e| !matches!(e, Effect::Cancel)).collect();
        }
        self.check_effects();
    }

    /// Checks that the state is a leaf and that exactly its operation and delays were requested.
    fn check_effects(&self) {
        let (chart, state_index) = (F::Names::CHART, added::state_index(&self.machine));
        assert!(chart.states[state_index].initial.is_none(), "the current state is a leaf state");
        let (mut begun, mut woken, mut ended) = (0, 0, 0);
        for effect in &self.requested {
            match effect {
                Effect::Cancel => panic!("entering a state must not cancel that state's work"),
                Effect::Begin { visit, .. } => {
                    assert_eq!(
                        *visit,
                        self.machine.visit(),
                        "the operation belongs to the current visit"
                    );
                    begun += 1;
                }
                Effect::Wake { visit, .. } => {
                    assert_eq!(
                        *visit,
                        self.machine.visit(),
                        "the delay belongs to the current visit"
                    );
                    woken += 1;
                }
                Effect::End(state) => {
                    assert_eq!(*state, self.machine.state(), "the flow ends in its current state");
                    ended += 1;
                }
            }
        }
        assert_eq!(
            begun,
            usize::from(self.machine.activity().is_some()),
            "{}",
            self.machine.state()
        );
        assert_eq!(ended, usize::from(self.machine.is_ended()), "{}", self.machine.state());
        let delays = if self.machine.is_ended() { 0 } else { chart.delays_of(state_index).count() };
        assert_eq!(woken, delays, "{}", self.machine.state());
        let silent = self.machine.waiting_for().is_empty() && !self.machine.is_ended();
        assert!(!silent, "{} does not report what it is waiting for", self.machine.state());
    }

    /// Simulates kill -9. The machine must resume in the recorded state and request the same work.
    fn crash_and_resume(&mut self) {
        let record: Record<F> = serde_json::from_str(&self.disk.0).expect("a record was written");
        let old = self.machine.clone();
        let (machine, requested) = Machine::resume(record);
        assert_eq!(machine.knowledge(), old.knowledge(), "the knowledge is preserved");
        assert_eq!(machine.state(), old.state(), "the state is preserved");
        assert!(
            machine.visit() > old.visit() || machine.is_ended(),
            "results from before the restart are stale"
        );
        (self.machine, self.requested) = (machine, requested);
        self.persist_resumed();
    }

    /// Persists the visit of a resumed machine, so that the next restart gets a different visit.
    /// Production writes nothing here, because no result outlives the process that requested it.
    fn persist_resumed(&mut self) {
        self.disk.0 = serde_json::to_string(&Record {
            seq: self.machine.seq(),
            visit: self.machine.visit(),
            from: None,
            to: state_name(&self.machine).to_owned(),
            cause: "resumed".to_owned(),
            knowledge: self.machine.knowledge().clone(),
            chart: String::new(),
        })
        .expect("a record is serializable");
        self.check_effects();
    }
}
