//! Chart, state and knowledge: an input goes in, a record to write and effects to carry out come
//! out.
//!
//! The contract between every flow and its drivers (the actor in production, the simulator in
//! tests): edges decide, states work. A [`Step`]'s effects are private; [`Step::persist`] is the
//! only way to them, so every effect was written down first.
//!
//! Invariant: a report or a timer moves the machine only out of the visit that asked for it.
//! `visit` counts arrivals, `seq` counts records: an edge without target changes knowledge, writes
//! a record and leaves the state's work running. Absent on purpose: time, errors, logging.
use std::borrow::Cow;
use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::any::Occurrence;

use crate::chart::step::{self, Interpreter, Walk};
use crate::chart::{Implementation, Name, Names, StateRow};
use crate::cluster::Millis;
use crate::operation::Operation;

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
/// The chart's name for a state's work.
pub type Activity<F> = <<F as Flow>::Names as Names>::Activity;
/// The chart's name for a time to wait.
pub type Delay<F> = <<F as Flow>::Names as Names>::Delay;

/// A flow: the value of its knowledge, and the meaning of its chart's names to it.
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
    /// The events that reach it, with their data.
    type Event: Clone + Debug + Send + Serialize + DeserializeOwned + 'static;
    /// The chart's id: also the file's name, the journal's tree and the log's field.
    const ID: &'static str;

    /// The chart's name for this event.
    fn name(event: &Self::Event) -> EventName<Self>;

    /// The operation for this activity, given the knowledge on arrival.
    fn operation(&self, activity: Activity<Self>) -> Operation;

    /// The length of this delay in milliseconds, given the knowledge on arrival.
    fn delay(&self, delay: Delay<Self>) -> Millis;

    /// The reason of its failure, where the flow knows that better than its last record's cause.
    fn problem(&self) -> Option<&str> {
        None
    }
}

/// A flow that may take events from the node around it.
pub trait FollowsSituation: Flow {
    /// The flow's event for this occurrence; `None` for flows that only their own work moves.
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
    /// A new machine in its chart's initial state, with its first record: it exists from then on.
    pub fn start(knowledge: F) -> (Machine<F>, Step<F>) {
        let mut machine = Machine::initial(knowledge);
        (machine.visit, machine.seq) = (1, 1);
        let effects = machine.arrival();
        let record = machine.record(None, "start".to_owned());
        (machine, Step { record, input: Input::Start, effects })
    }

    /// The machine in the state of its last record, or in the initial state when the chart no
    /// longer has that one; its work is begun again. The visit is a new one: reports that the old
    /// life ordered are dropped. `seq` goes on from the record's. Nothing is written: two resumes
    /// from one record have the same visit, so a host lets no report outlive the process (or the
    /// life) that began the operation.
    pub fn resume(record: Record<F>) -> (Machine<F>, Vec<Effect<F>>) {
        let state = record.state();
        let mut machine = match state {
            Some(state) => Machine { state, visit: 0, seq: 0, knowledge: record.knowledge },
            None => Machine::initial(record.knowledge),
        };
        (machine.visit, machine.seq) = (record.visit + 1, record.seq);
        let effects = machine.arrival();
        (machine, effects)
    }

    fn initial(knowledge: F) -> Machine<F> {
        let mut mind: Bound<'_, F> =
            Bound { knowledge: Cow::Owned(knowledge), input: &Input::Start };
        let walk = step::enter(F::Names::CHART, &mut mind);
        let knowledge = mind.knowledge.into_owned();
        Machine { state: State::<F>::at(walk.state), visit: 0, seq: 0, knowledge }
    }

    /// The present state.
    pub fn state(&self) -> State<F> {
        self.state
    }

    /// The flow's present knowledge.
    pub fn knowledge(&self) -> &F {
        &self.knowledge
    }

    /// The number of arrivals so far; work runs and answers under this number.
    pub fn visit(&self) -> u64 {
        self.visit
    }

    /// The number of the last record.
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// The work of the present state; `None`: it rests.
    pub fn activity(&self) -> Option<Activity<F>> {
        self.row().activity.map(Activity::<F>::at)
    }

    /// True when the present state works.
    pub fn is_working(&self) -> bool {
        self.activity().is_some()
    }

    /// True when the flow has ended.
    pub fn is_ended(&self) -> bool {
        self.row().is_final
    }

    /// True for the present state, and for each state around it.
    pub fn is_in(&self, state: State<F>) -> bool {
        F::Names::CHART.ancestry(self.state.index()).any(|at| at == state.index())
    }

    /// The description of the present state, in the chart's words.
    pub fn description(&self) -> &'static str {
        &self.row().description
    }

    /// The running work, or else the events and delays that could move the machine; empty at the
    /// end.
    pub fn waiting_for(&self) -> String {
        if let Some(activity) = self.activity() {
            return activity.text().to_owned();
        }
        let chart = F::Names::CHART;
        let place = self.state.index();
        let events =
            chart.events_of(place).into_iter().map(|event| chart.events[event].to_string());
        let delays = chart.delays_of(place).map(|delay| format!("after {}", chart.delays[delay]));
        events.chain(delays).collect::<Vec<_>>().join(", ")
    }

    /// Takes an input.
    ///
    /// `None`: an answer to an earlier visit, an input that no edge of the present state takes, or
    /// an edge without target that changes no knowledge. Then there is nothing to write or to do.
    pub fn handle(&mut self, input: Input<F>) -> Option<Step<F>> {
        if input.visit().is_some_and(|visit| visit != self.visit) {
            return None;
        }
        let (chart, from) = (F::Names::CHART, self.state);
        let mut mind = Bound { knowledge: Cow::Borrowed(&self.knowledge), input: &input };
        let walk = step::step(chart, from.index(), input.trigger()?, &mut mind)?;
        let changed = match mind.knowledge {
            Cow::Owned(knowledge) => Some(knowledge).filter(|new| *new != self.knowledge),
            Cow::Borrowed(_) => None,
        };
        // Levels are repeated every cycle; most repeat what is known, and are not written down.
        if !walk.arrived && changed.is_none() {
            return None;
        }
        let cause = input.cause(self.activity());
        if let Some(changed) = changed {
            self.knowledge = changed;
        }
        self.seq += 1;
        let effects = if walk.arrived { self.arrive(&walk) } else { vec![] };
        let record = self.record(Some(from), cause);
        Some(Step { record, input, effects })
    }

    /// The guards that this input meets, in order, and their answers; nothing is changed.
    pub fn explain(&self, input: &Input<F>) -> Vec<(&'static str, bool)> {
        let Some(trigger) = input.trigger() else { return vec![] };
        let mind = Bound { knowledge: Cow::Borrowed(&self.knowledge), input };
        let mut asked = Recorder { mind, answers: vec![] };
        let _ = step::step(F::Names::CHART, self.state.index(), trigger, &mut asked);
        let guards = &F::Names::CHART.guards;
        asked.answers.into_iter().map(|(guard, yes)| (&*guards[guard], yes)).collect()
    }

    fn arrive(&mut self, walk: &Walk) -> Vec<Effect<F>> {
        let busy = self.is_working() || F::Names::CHART.delays_of(self.state.index()).count() > 0;
        self.state = State::<F>::at(walk.state);
        self.visit += 1;
        let mut effects = if busy { vec![Effect::Cancel] } else { vec![] };
        effects.extend(self.arrival());
        effects
    }

    /// The effects of arriving in the present state.
    fn arrival(&self) -> Vec<Effect<F>> {
        let visit = self.visit;
        if self.is_ended() {
            return vec![Effect::End(self.state)];
        }
        let work = self.activity().map(|activity| Box::new(self.knowledge.operation(activity)));
        let delays = F::Names::CHART.delays_of(self.state.index()).map(Delay::<F>::at);
        let wakes =
            delays.map(|delay| Effect::Wake { visit, delay, after: self.knowledge.delay(delay) });
        work.map(|operation| Effect::Begin { visit, operation }).into_iter().chain(wakes).collect()
    }

    fn record(&self, from: Option<State<F>>, cause: String) -> Record<F> {
        Record {
            seq: self.seq,
            visit: self.visit,
            from: from.map(|state| state.text().to_owned()),
            to: self.state.text().to_owned(),
            cause,
            knowledge: self.knowledge.clone(),
            chart: format!("{:016x}", F::Names::CHART.fingerprint),
        }
    }

    fn row(&self) -> &'static StateRow {
        &F::Names::CHART.states[self.state.index()]
    }
}

/// Translates the walker's indices into the names that a flow answers by.
struct Bound<'a, F: Flow> {
    /// Copied by the first action, and by no guard.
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

/// Records the guards that the walker asks, with their answers.
struct Recorder<'a, F: Flow> {
    mind: Bound<'a, F>,
    answers: Vec<(usize, bool)>,
}

impl<F: Flow> Interpreter for Recorder<'_, F> {
    fn allows(&mut self, guard: usize) -> bool {
        let yes = self.mind.allows(guard);
        self.answers.push((guard, yes));
        yes
    }

    fn apply(&mut self, action: usize) {
        self.mind.apply(action);
    }
}
