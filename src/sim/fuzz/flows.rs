//! Fuzzes each flow with arbitrary sequences of events, results, failures and delays.
//!
//! This environment is harsher than the real one: results arrive for past visits, reports have the
//! wrong kind, situations contradict each other, and the process dies at any time. The contract of
//! [`surus_pure::machine`] must still hold; see `Run::check_step`.
use std::any::Any;
use std::io;

use super::Memory;
use super::arbitrary;
use super::bytes::Bytes;
use surus_pure::chart::{Name, Names};
use surus_pure::flow::any::{self, StartedMachine};
use surus_pure::flow::cutover::Cutover;
use surus_pure::flow::planned_stop::PlannedStop;
use surus_pure::flow::rollout::Rollout;
use surus_pure::flow::standby::Standby;
use surus_pure::machine::any::{AnyJournal, JournalEntry, Occurrence};
use surus_pure::machine::{self, Effect, Flow, FollowsSituation, Input, Machine, Record};

/// The first bytes select a flow and its arguments, and the rest are its inputs.
pub fn inputs(bytes: &[u8]) {
    struct Feed<'a>(JournalEntry, Bytes<'a>);

    impl any::Visitor for Feed<'_> {
        type Output = ();

        fn visit<F: FollowsSituation>(mut self) {
            let json = self.0.value.read().expect("a record is serializable").to_string();
            resumed::<F>(
                serde_json::from_str(&json).expect("the first record parses"),
                &mut self.1,
            );
        }
    }

    let mut b = Bytes::new(bytes);
    let (_, entry) = start(&mut b);
    any::visit(entry.flow, Feed(entry, b)).expect("the flow is registered");
}

/// Starts an arbitrary flow as the daemon does. Returns the machine and its first record.
pub fn start(b: &mut Bytes) -> (StartedMachine, JournalEntry) {
    struct Last(Option<JournalEntry>);

    impl AnyJournal for Last {
        fn append(&mut self, entry: JournalEntry) -> io::Result<()> {
            self.0 = Some(entry);
            Ok(())
        }
    }

    let mut journal = Last(None);
    // The stored corpus selects the other flows by the lowest three bits.
    let choice = b.byte();
    let started = match choice % 8 {
        _ if choice >= 240 => machine::any::start(Standby::default(), &mut journal),
        _ if choice >= 232 => {
            let known = PlannedStop { request: arbitrary::stop_request(b), outcome: None };
            machine::any::start(known, &mut journal)
        }
        0 => any::start_node(&mut journal),
        1 => machine::any::start(Cutover::default(), &mut journal),
        2 => machine::any::start(Rollout::default(), &mut journal),
        _ => any::start(arbitrary::flow_input(b), arbitrary::local(b), &mut journal),
    };
    (started.expect("the in-memory journal never fails"), journal.0.expect("a start is journaled"))
}

/// A machine, its persisted record and its most recent effects.
struct Run<F: Flow> {
    machine: Machine<F>,
    disk: Memory,
    requested: Vec<Effect<F>>,
}

/// Resumes a machine from `record` and feeds it the remaining bytes.
pub fn resumed<F: FollowsSituation>(record: Record<F>, b: &mut Bytes) {
    let (machine, requested) = Machine::resume(record);
    let mut run = Run { machine, disk: Memory(String::new()), requested };
    run.persist_resumed();
    while !b.is_empty() {
        match next_input(&run.machine, b) {
            Some(Input::Start) => run.crash_and_resume(),
            Some(input) => run.deliver(input),
            None => {}
        }
    }
}

/// Returns an arbitrary input, or `None` for an occurrence that the flow ignores. [`Input::Start`]
/// stands for a restart of the daemon.
pub fn next_input<F: FollowsSituation>(machine: &Machine<F>, b: &mut Bytes) -> Option<Input<F>> {
    match b.below(16) {
        0..=7 => event(machine.knowledge(), b).map(Input::Event),
        8..=13 => Some(answer(machine.visit(), b)),
        14 => Some(answer(b.number().wrapping_add(machine.visit() + 1), b)),
        _ => Some(Input::Start),
    }
}

fn event<F: FollowsSituation>(knowledge: &F, b: &mut Bytes) -> Option<F::Event> {
    // Only these flows have events that do not come from an occurrence.
    if F::ID == Standby::ID {
        return (&arbitrary::standby_event(b) as &dyn Any).downcast_ref().cloned();
    }
    if F::ID == PlannedStop::ID {
        return (&arbitrary::stop_event(b) as &dyn Any).downcast_ref().cloned();
    }
    if F::ID == Cutover::ID {
        return (&arbitrary::cutover_event(b) as &dyn Any).downcast_ref().cloned();
    }
    let situation = (b.below(8) != 7).then(|| arbitrary::situation(b));
    let config = &serde_json::json!({"ttl": 7});
    let what = match &situation {
        Some(situation) => Occurrence::Situation(situation),
        None => {
            let others = [
                Occurrence::PostgresDied,
                Occurrence::DelayCutShort { has_changed: b.flag(), is_urgent: b.flag() },
                Occurrence::ServiceLasted,
                Occurrence::BootstrapSection { config, is_standby_cluster: b.flag() },
            ];
            b.one_of(&others)
        }
    };
    // The pattern fails to compile if there is a new kind of occurrence.
    let (Occurrence::Situation(_)
    | Occurrence::PostgresDied
    | Occurrence::DelayCutShort { .. }
    | Occurrence::ServiceLasted
    | Occurrence::BootstrapSection { .. }) = what;
    knowledge.event_of(what)
}

/// Returns an input for this visit: a report, a failure or one of the chart's delays.
fn answer<F: Flow>(visit: u64, b: &mut Bytes) -> Input<F> {
    let delays = F::Names::CHART.delays.len();
    match b.below(4) {
        1 => Input::Failed { visit, problem: arbitrary::problem(b) },
        2 if delays > 0 => Input::Elapsed { visit, delay: Name::at(b.below(delays)) },
        _ => Input::Done { visit, report: arbitrary::report(b) },
    }
}

impl<F: Flow> Run<F> {
    fn deliver(&mut self, input: Input<F>) {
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
                let state_index = self.machine.state().index();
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
        assert_eq!(record.from.as_deref(), Some(before.state().text()));
        assert_eq!(record.to, self.machine.state().text());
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
                || F::Names::CHART.delays_of(before.state().index()).next().is_some();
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
        let (chart, state_index) = (F::Names::CHART, self.machine.state().index());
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
            to: self.machine.state().text().to_owned(),
            cause: "resumed".to_owned(),
            knowledge: self.machine.knowledge().clone(),
            chart: String::new(),
        })
        .expect("a record is serializable");
        self.check_effects();
    }
}
