//! The state machine that runs a flow. It consists of a chart, a state and knowledge, and turns
//! each input into a journal record and a list of effects.
//!
//! The contract between a flow and its drivers (an actor in production, the simulator in tests) is
//! that transitions only update data and states run operations. The effects of a [`Step`] are
//! private and can be obtained only through [`Step::persist`], so every effect is journaled first.
//!
//! Invariant: a report or a timer affects the machine only during the visit that requested it.
//! `visit` counts state entries and `seq` counts records. A transition without a target changes the
//! knowledge and writes a record, but leaves the state's operation running. This module
//! deliberately has no clock, error handling or logging.
use std::borrow::Cow;
use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::any::Occurrence;

use crate::chart::step::{self, Interpreter, Walk};
use crate::chart::{Implementation, Name, Names, StateRow, Trigger};
use crate::cluster::Millis;
use crate::operation::{Operation, Report};

pub mod any;
mod input;
mod record;
pub mod stack;

pub use input::Input;
pub use record::{Effect, Journal, Record, Step};

/// The states of a flow's chart.
pub type State<F> = <<F as Flow>::Names as Names>::State;
/// The chart's name for an event of the flow.
pub type EventName<F> = <<F as Flow>::Names as Names>::EventName;
/// The chart's name for the activity of a state.
pub type Activity<F> = <<F as Flow>::Names as Names>::Activity;
/// The chart's name for a delay.
pub type Delay<F> = <<F as Flow>::Names as Names>::Delay;

/// A flow. The implementing type is its knowledge, and its methods define the chart's names.
pub trait Flow:
    Implementation<Self::Names, Input<Self>>
    + Serialize
    + DeserializeOwned
    + Clone
    + PartialEq
    + Debug
    + Send
    + 'static
{
    /// The generated vocabulary of the flow's chart.
    type Names: Names;
    /// The events that the flow receives, with their data.
    type Event: Clone + Debug + Send + Serialize + DeserializeOwned + 'static;
    /// The chart's ID, which is also used as the file name, the journal tree and the log field.
    const ID: &'static str;

    /// Returns the chart's name for this event.
    fn name(event: &Self::Event) -> EventName<Self>;

    /// Returns the operation for this activity, given the knowledge on entering the state.
    fn operation(&self, activity: Activity<Self>) -> Operation;

    /// Returns the length of this delay in milliseconds, given the knowledge on entering the state.
    fn delay(&self, delay: Delay<Self>) -> Millis;

    /// Returns the time in ms for which a delay between attempts lasts even if it is cut short, or
    /// `None` for any other delay.
    fn shortest_delay(_delay: Delay<Self>) -> Option<Millis> {
        None
    }

    /// Returns the message for the operator if an event causes this transition because of a fault.
    fn fault_found(_from: State<Self>, _to: State<Self>) -> Option<&'static str> {
        None
    }

    /// Returns a report of the flow's failure, if its parent needs more than a message. `error` is
    /// that of the flow's last operation.
    fn report_of_failure(&self, _error: Option<&str>) -> Option<Report> {
        None
    }

    /// Returns why the flow failed, if it has a better reason than the cause in its last record.
    fn problem(&self) -> Option<&str> {
        None
    }
}

/// A flow that can receive events from its node.
pub trait FollowsSituation: Flow {
    /// Returns the flow's event for this occurrence. The default is `None`, for flows that are
    /// advanced only by their operations.
    fn event_of(&self, _what: Occurrence<'_>) -> Option<Self::Event> {
        None
    }
}

/// One running flow.
#[derive(Clone, Debug)]
pub struct Machine<F: Flow> {
    state: State<F>,
    visit: u64,
    seq: u64,
    knowledge: F,
}

impl<F: Flow> Machine<F> {
    /// Returns a machine in the chart's initial state, and the step that persists its first record.
    pub fn start(knowledge: F) -> (Machine<F>, Step<F>) {
        Machine::start_at(knowledge, 1)
    }

    pub(crate) fn start_at(knowledge: F, visit: u64) -> (Machine<F>, Step<F>) {
        let mut machine = Machine::initial(knowledge);
        (machine.visit, machine.seq) = (visit, 1);
        let effects = machine.entry_effects();
        let record = machine.record(None, "start".to_owned());
        (machine, Step { record, input: Input::Start, effects })
    }

    /// Resumes a machine in the state of its last record, or in the initial state if the chart no
    /// longer has that state, and restarts the state's operation.
    ///
    /// The machine starts a new visit, so reports requested by the previous run are dropped. `seq`
    /// continues from the record. Nothing is written, so two resumes from the same record use the
    /// same visit. A host must therefore not let a report outlive the process or incarnation that
    /// started the operation.
    pub fn resume(record: Record<F>) -> (Machine<F>, Vec<Effect<F>>) {
        let state = record.state();
        let mut machine = match state {
            Some(state) => Machine { state, visit: 0, seq: 0, knowledge: record.knowledge },
            None => Machine::initial(record.knowledge),
        };
        (machine.visit, machine.seq) = (record.visit + 1, record.seq);
        let effects = machine.entry_effects();
        (machine, effects)
    }

    fn initial(knowledge: F) -> Machine<F> {
        let mut interpreter: Bound<'_, F> =
            Bound { knowledge: Cow::Owned(knowledge), input: &Input::Start };
        let walk = step::enter(F::Names::CHART, &mut interpreter);
        let knowledge = interpreter.knowledge.into_owned();
        Machine { state: State::<F>::at(walk.state), visit: 0, seq: 0, knowledge }
    }

    pub fn state(&self) -> State<F> {
        self.state
    }

    pub fn knowledge(&self) -> &F {
        &self.knowledge
    }

    /// Returns the number of state entries so far. Operations and their results carry this number.
    pub fn visit(&self) -> u64 {
        self.visit
    }

    /// Returns the sequence number of the last record.
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// Returns the activity of the current state, or `None` if it has none.
    pub fn activity(&self) -> Option<Activity<F>> {
        self.row().activity.map(Activity::<F>::at)
    }

    /// Returns the trigger in the chart's table, or `None` for the start, which has no transition.
    fn trigger(&self, input: &Input<F>) -> Option<Trigger> {
        match input {
            Input::Start => None,
            Input::Event(event) => Some(Trigger::Event(F::name(event).index())),
            Input::Done { .. } => Some(Trigger::Done),
            Input::Failed { .. } => Some(Trigger::Error),
            Input::Elapsed { delay, .. } => Some(Trigger::After(delay.index())),
        }
    }

    /// Returns true if the current state has an activity.
    pub fn is_working(&self) -> bool {
        self.row().activity.is_some()
    }

    /// Returns true if the flow has reached a final state.
    pub fn is_ended(&self) -> bool {
        self.row().is_final
    }

    /// Returns true if `state` is the current state or one of its ancestors.
    pub fn is_in(&self, state: State<F>) -> bool {
        F::Names::CHART.ancestry(self.state.index()).any(|at| at == state.index())
    }

    /// Returns the chart's description of the current state.
    pub fn description(&self) -> &'static str {
        &self.row().description
    }

    /// Returns the running activity, or else the events and delays that could cause a transition.
    /// The result is empty in a final state.
    pub fn waiting_for(&self) -> String {
        if let Some(activity) = self.activity() {
            return activity.to_string();
        }
        let chart = F::Names::CHART;
        let index = self.state.index();
        let events =
            chart.events_of(index).into_iter().map(|event| chart.events[event].to_string());
        let delays = chart.delays_of(index).map(|delay| format!("after {}", chart.delays[delay]));
        events.chain(delays).collect::<Vec<_>>().join(", ")
    }

    /// Handles an input.
    ///
    /// Returns `None` if there is nothing to write or do: the input is a result for an earlier
    /// visit, no transition of the current state matches it, or it matches a transition without a
    /// target that leaves the knowledge unchanged.
    pub fn handle(&mut self, input: Input<F>) -> Option<Step<F>> {
        if input.visit().is_some_and(|visit| visit != self.visit) {
            return None;
        }
        let from = self.state;
        let trigger = self.trigger(&input)?;
        let mut interpreter = Bound { knowledge: Cow::Borrowed(&self.knowledge), input: &input };
        let walk = step::step(F::Names::CHART, from.index(), trigger, &mut interpreter)?;
        let changed = match interpreter.knowledge {
            Cow::Owned(knowledge) => Some(knowledge).filter(|new| *new != self.knowledge),
            Cow::Borrowed(_) => None,
        };
        // Level-triggered events repeat on every HA loop iteration. Only changes are journaled.
        if !walk.arrived && changed.is_none() {
            return None;
        }
        let cause = input.cause(self.activity().map_or("", Name::text));
        if let Some(changed) = changed {
            self.knowledge = changed;
        }
        self.seq += 1;
        let effects = if walk.arrived { self.enter_state(&walk) } else { vec![] };
        let record = self.record(Some(from), cause);
        Some(Step { record, input, effects })
    }

    /// Returns the guards that this input would evaluate, in order, with their results.
    pub fn explain(&self, input: &Input<F>) -> Vec<(&'static str, bool)> {
        let Some(trigger) = self.trigger(input) else { return vec![] };
        let interpreter = Bound { knowledge: Cow::Borrowed(&self.knowledge), input };
        let mut recorder = Recorder { interpreter, results: vec![] };
        let _ = step::step(F::Names::CHART, self.state.index(), trigger, &mut recorder);
        let guards = &F::Names::CHART.guards;
        recorder.results.into_iter().map(|(guard, yes)| (&*guards[guard], yes)).collect()
    }

    fn enter_state(&mut self, walk: &Walk) -> Vec<Effect<F>> {
        let busy = self.is_working() || F::Names::CHART.delays_of(self.state.index()).count() > 0;
        self.state = State::<F>::at(walk.state);
        self.visit += 1;
        let mut effects = if busy { vec![Effect::Cancel] } else { vec![] };
        effects.extend(self.entry_effects());
        effects
    }

    /// Returns the effects of entering the current state.
    fn entry_effects(&self) -> Vec<Effect<F>> {
        let visit = self.visit;
        if self.is_ended() {
            return vec![Effect::End(self.state())];
        }
        let work = self.activity().map(|activity| Box::new(self.knowledge.operation(activity)));
        let wakes = F::Names::CHART.delays_of(self.state.index()).map(|index| {
            let delay = Delay::<F>::at(index);
            Effect::Wake { visit, delay, after: self.knowledge.delay(delay) }
        });
        work.map(|operation| Effect::Begin { visit, operation }).into_iter().chain(wakes).collect()
    }

    fn record(&self, from: Option<State<F>>, cause: String) -> Record<F> {
        Record {
            seq: self.seq,
            visit: self.visit,
            from: from.map(|state| state.to_string()),
            to: self.state.to_string(),
            cause,
            knowledge: self.knowledge.clone(),
            chart: format!("{:016x}", F::Names::CHART.fingerprint),
        }
    }

    fn row(&self) -> &'static StateRow {
        &F::Names::CHART.states[self.state.index()]
    }
}

/// Translates the chart interpreter's indices into the names that a flow implements.
struct Bound<'a, F: Flow> {
    /// The knowledge, cloned by the first action. Guards never clone it.
    knowledge: Cow<'a, F>,
    input: &'a Input<F>,
}

impl<F: Flow> Interpreter for Bound<'_, F> {
    fn allows(&mut self, guard: usize) -> bool {
        self.knowledge.allows(Name::at(guard), self.input)
    }

    fn apply(&mut self, action: usize) {
        self.knowledge.to_mut().apply(Name::at(action), self.input);
    }
}

/// Records the guards that the chart interpreter evaluates, with their results.
struct Recorder<'a, F: Flow> {
    interpreter: Bound<'a, F>,
    results: Vec<(usize, bool)>,
}

impl<F: Flow> Interpreter for Recorder<'_, F> {
    fn allows(&mut self, guard: usize) -> bool {
        let yes = self.interpreter.allows(guard);
        self.results.push((guard, yes));
        yes
    }

    fn apply(&mut self, action: usize) {
        self.interpreter.apply(action);
    }
}

/// Describes the expiry of a chart's delay, such as `compare_timeout`, for an operator.
pub fn describe_timeout(delay: &str) -> String {
    format!("the {} step took too long", delay.trim_end_matches("_timeout").replace('_', " "))
}
