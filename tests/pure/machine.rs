//! Tests the state machine's contract: what is persisted, when, and which results are accepted.
//!
//! The flow tests check the same contract over complete runs. Here each rule is tested in
//! isolation, using `replica_build`.
use std::io;

use surus_pure::chart::{Name, Names};
use surus_pure::flow::replica_build::{self, Delay, Event, ReplicaBuild, State};
use surus_pure::machine::{Effect, Input, Journal, Machine, Record};
use surus_pure::operation::{
    Offer, OfferKind, Operation, ReinitOptions, Report, Source, WipePermission,
};

type Effects = Vec<Effect<ReplicaBuild>>;

/// An in-memory journal that fails when `full` is set.
#[derive(Default)]
struct MemoryJournal {
    records: Vec<Record<ReplicaBuild>>,
    full: bool,
}

impl Journal<ReplicaBuild> for MemoryJournal {
    fn append(&mut self, record: Record<ReplicaBuild>, _: Input<ReplicaBuild>) -> io::Result<()> {
        if self.full {
            return Err(io::Error::other("full"));
        }
        self.records.push(record);
        Ok(())
    }
}

fn source() -> Source {
    Source { member: "alpha".into(), host: "127.0.0.1".into(), port: 5432, slot: None }
}

fn knowledge() -> ReplicaBuild {
    ReplicaBuild::new("n1", WipePermission::OwnLeftovers, vec![], ReinitOptions::default())
}

/// Returns an event that announces a leader that can serve as the source.
fn situation_changed() -> Input<ReplicaBuild> {
    let offer = Offer { source: source(), kind: OfferKind::Leader };
    Input::Event(Event::TopologyChanged {
        leader: Some("alpha".into()),
        upstream: Some(source()),
        offers: vec![offer],
        epoch: 1,
        methods: vec![],
    })
}

/// Returns a machine in `clearing` on its third visit, with its journal and its latest effects.
fn clearing() -> (Machine<ReplicaBuild>, MemoryJournal, Effects) {
    let (mut machine, step) = Machine::start(knowledge());
    let mut journal = MemoryJournal::default();
    let mut effects = step.persist(&mut journal).expect("the in-memory journal does not fail");
    for input in [situation_changed(), done(2)] {
        let step = machine.handle(input).expect("the input causes a transition");
        effects = step.persist(&mut journal).expect("the in-memory journal does not fail");
    }
    (machine, journal, effects)
}

fn done(visit: u64) -> Input<ReplicaBuild> {
    Input::Done { visit, report: Report::Done }
}

#[test]
fn start_persists_record_before_first_effect() {
    let (machine, step) = Machine::start(knowledge());
    let mut journal = MemoryJournal::default();
    let effects = step.persist(&mut journal).expect("the in-memory journal does not fail");
    assert_eq!(machine.state(), State::Waiting);
    let [record] = &journal.records[..] else {
        panic!("expected one record, got {:?}", journal.records)
    };
    assert_eq!((record.seq, record.visit, record.from.as_deref()), (1, 1, None));
    assert_eq!((record.to.as_str(), record.cause.as_str()), ("waiting", "start"));
    let wake = Effect::Wake { visit: 1, delay: Delay::LeaderlessDelay, after: 10_000 };
    assert_eq!(effects, [wake]);
    let (_, _, effects) = clearing();
    let operation = Operation::ClearDataDirectory { permission: WipePermission::OwnLeftovers };
    let wake = Effect::Wake { visit: 3, delay: Delay::LocalTimeout, after: 600_000 };
    assert_eq!(effects[1..], [Effect::Begin { visit: 3, operation: Box::new(operation) }, wake]);
}

#[test]
fn failed_persist_yields_no_effects() {
    let (mut machine, mut journal, _) = clearing();
    journal.full = true;
    let step = machine.handle(done(3)).expect("clearing is done");
    assert!(step.persist(&mut journal).is_err());
    assert_eq!(journal.records.len(), 3);
}

#[test]
fn transition_cancels_old_operation_and_starts_new_one() {
    let (mut machine, mut journal, _) = clearing();
    let step = machine.handle(done(3)).expect("clearing is done");
    let effects = step.persist(&mut journal).expect("the in-memory journal does not fail");
    let operation = Operation::CopyCluster {
        method: "basebackup".into(),
        source: Some(source()),
        keep_data: false,
    };
    assert_eq!(
        effects[..2],
        [Effect::Cancel, Effect::Begin { visit: 4, operation: Box::new(operation) }]
    );
    let record = journal.records.last().expect("four records");
    assert_eq!((record.seq, record.visit), (4, 4));
    assert_eq!(record.describe(), "clearing → copying, because done clear_data_directory");
}

#[test]
fn results_of_earlier_visit_are_dropped() {
    let (mut machine, _, _) = clearing();
    let step = machine.handle(done(3)).expect("clearing is done");
    assert_eq!(step.record.visit, 4);
    let late = [
        done(3),
        Input::Failed { visit: 3, problem: "late".into() },
        Input::Elapsed { visit: 3, delay: Delay::CopyTimeout },
        done(5),
    ];
    for input in late {
        assert!(machine.handle(input).is_none());
    }
    assert_eq!((machine.state(), machine.seq()), (State::Copying, 4));
}

#[test]
fn input_without_transition_is_not_recorded() {
    let (mut machine, _, _) = clearing();
    assert!(machine.handle(situation_changed()).is_none(), "the situation is unchanged");
    assert!(machine.handle(Input::Elapsed { visit: 3, delay: Delay::RetryDelay }).is_none());
    assert_eq!((machine.seq(), machine.visit()), (3, 3));
}

#[test]
fn failure_and_timeout_record_their_cause() {
    let (mut machine, _, _) = clearing();
    let problem = format!("no space left {}", "x".repeat(10_000));
    let step = machine
        .handle(Input::Failed { visit: 3, problem: problem.into() })
        .expect("clearing failed");
    assert!(step.record.cause.starts_with("failed clear_data_directory: no space left"));
    assert!(step.record.cause.len() < 600, "the error text is truncated in records");
    assert_eq!(
        machine.state(),
        State::Stopping,
        "any process still using the directory is stopped"
    );
    let (mut machine, mut journal, _) = clearing();
    let elapsed = Input::Elapsed { visit: 3, delay: Delay::LocalTimeout };
    let step = machine.handle(elapsed).expect("clearing timed out");
    assert_eq!(step.record.cause, "after local_timeout");
    let effects = step.persist(&mut journal).expect("the in-memory journal does not fail");
    assert!(matches!(effects[..], [Effect::Cancel, Effect::Wake { .. }]), "{effects:?}");
}

#[test]
fn cancel_is_emitted_only_for_running_work() {
    let (mut machine, _) = Machine::start(knowledge());
    let known = (machine.explain(&situation_changed()), machine.explain(&done(1)));
    assert_eq!(known, (vec![("source_available", true)], vec![]));
    let mut journal = MemoryJournal::default();
    let mut effects_of = |input| {
        let step = machine.handle(input).expect("the input causes a transition");
        step.persist(&mut journal).expect("the in-memory journal does not fail")
    };
    let elapsed = Input::Elapsed { visit: 1, delay: Delay::LeaderlessDelay };
    assert_eq!(effects_of(elapsed), [Effect::Cancel], "delays are canceled like operations");
    let effects = effects_of(situation_changed());
    assert!(matches!(effects[..], [Effect::Begin { visit: 3, .. }, _]), "{effects:?}");
}

#[test]
fn finished_machine_ignores_inputs() {
    let (mut machine, _, _) = clearing();
    let step = machine.handle(Input::Event(Event::Cancel)).expect("the cancel event is handled");
    assert_eq!(step.record.to, "cancelled");
    assert!(machine.handle(Input::Event(Event::Cancel)).is_none());
    assert_eq!(machine.waiting_for(), "");
}

#[test]
fn resumed_machine_restarts_operation_with_new_visit() {
    let (_, journal, effects) = clearing();
    let text = serde_json::to_string(&journal.records[2]).expect("a record is JSON");
    let record = serde_json::from_str(&text).expect("a record can be read back");
    let (mut machine, resumed_effects) = Machine::<ReplicaBuild>::resume(record);
    assert_eq!((machine.state(), machine.visit(), machine.seq()), (State::Clearing, 4, 3));
    assert_eq!(resumed_effects.len() + 1, effects.len(), "there is nothing to cancel");
    assert!(matches!(&resumed_effects[0], Effect::Begin { visit: 4, .. }), "{resumed_effects:?}");
    assert!(machine.handle(done(3)).is_none(), "a result from before the restart is dropped");
    let step = machine.handle(done(4)).expect("a result from after the restart is accepted");
    assert_eq!((step.record.seq, step.record.visit), (4, 5));
}

#[test]
fn unknown_or_non_resting_state_resumes_in_initial_state() {
    for gone in ["copying_v1", "building", "preparing"] {
        let (_, mut journal, _) = clearing();
        let mut record = journal.records.remove(0);
        record.to = gone.to_owned();
        record.knowledge = knowledge();
        let (machine, effects) = Machine::resume(record);
        assert_eq!(machine.state(), State::Waiting, "from {gone}");
        assert!(matches!(effects[..], [Effect::Wake { .. }]), "{effects:?}");
    }
}

/// A chart's tables are indexed by the numbers of its names.
#[test]
fn state_index_matches_position_in_chart() {
    for (position, &(state, name)) in State::ALL.iter().enumerate() {
        assert_eq!((state.index(), state.text()), (position, name));
    }
}

/// The initial state must be safe to enter from any condition, because a later chart may no longer
/// have the recorded state.
#[test]
fn every_record_can_be_resumed_in_some_state() {
    for &(state, name) in State::ALL {
        let (_, step) = Machine::start(knowledge());
        let record = Record { to: name.to_owned(), ..step.record };
        let (machine, _) = Machine::resume(record);
        let row = &replica_build::Names::CHART.states[machine.state().index()];
        assert!(row.initial.is_none(), "resumed in the compound state {state}");
        assert!(
            machine.is_ended() || !machine.waiting_for().is_empty(),
            "{state} waits for nothing"
        );
    }
}

#[test]
fn machine_reports_what_it_waits_for() {
    let (machine, _) = Machine::start(knowledge());
    assert_eq!((machine.state(), machine.is_working()), (State::Waiting, false));
    assert_eq!(machine.waiting_for(), "topology_changed, cancel, after leaderless_delay");
    assert!(machine.is_in(State::Building) && !machine.is_in(State::Copied));
    assert!(machine.description().starts_with("Wait for a source"));
    let (machine, _, _) = clearing();
    assert_eq!(
        (machine.waiting_for().as_str(), machine.is_working()),
        ("clear_data_directory", true)
    );
}

/// A flow whose chart has a targetless transition, which `replica_build` lacks. The chart is
/// interpreted at run time, and its names are written here as the build script would.
mod stays {
    use std::borrow::Cow;
    use std::fmt;

    use serde::{Deserialize, Serialize};
    use surus_pure::chart::{Chart, Edge, Implementation, Name, Names, StateRow, Trigger};
    use surus_pure::cluster::Millis;
    use surus_pure::machine::{Flow, Input};
    use surus_pure::operation::Operation;

    macro_rules! name {
        ($kind:ident { $($variant:ident = $text:literal),* }) => {
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
            pub enum $kind { $($variant),* }
            impl Name for $kind {
                const ALL: &'static [(Self, &'static str)] = &[$(($kind::$variant, $text)),*];
            }
            impl fmt::Display for $kind {
                fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                    out.pad(self.text())
                }
            }
        };
    }
    name!(State { Working = "working", Ended = "ended" });
    name!(EventName { Noted = "noted" });
    name!(Guard {});
    name!(Action { TakeNote = "take_note" });
    name!(Activity { Checkpoint = "checkpoint" });
    name!(Delay { WorkTimeout = "work_timeout" });

    const fn row(name: &'static str, activity: Option<usize>) -> StateRow {
        StateRow {
            name: Cow::Borrowed(name),
            description: Cow::Borrowed("by hand"),
            parent: None,
            initial: None,
            is_final: activity.is_none(),
            is_failure: false,
            activity,
        }
    }

    const fn edge(trigger: Trigger, target: Option<usize>, actions: &'static [usize]) -> Edge {
        let actions = Cow::Borrowed(actions);
        Edge { source: 0, trigger, guard: None, target, actions, description: None }
    }

    static STATES: &[StateRow] = &[row("working", Some(0)), row("ended", None)];
    static EDGES: &[Edge] = &[
        edge(Trigger::Event(0), None, &[0]),
        edge(Trigger::Done, Some(1), &[]),
        edge(Trigger::Error, Some(0), &[]),
        edge(Trigger::After(0), Some(1), &[]),
    ];
    static CHART: Chart = Chart {
        id: Cow::Borrowed("stays"),
        description: Cow::Borrowed("by hand"),
        fingerprint: 0,
        initial: 0,
        states: Cow::Borrowed(STATES),
        edges: Cow::Borrowed(EDGES),
        events: Cow::Borrowed(&[Cow::Borrowed("noted")]),
        guards: Cow::Borrowed(&[]),
        actions: Cow::Borrowed(&[Cow::Borrowed("take_note")]),
        activities: Cow::Borrowed(&[Cow::Borrowed("checkpoint")]),
        delays: Cow::Borrowed(&[Cow::Borrowed("work_timeout")]),
        vocabulary: Cow::Borrowed(&[]),
    };

    #[derive(Clone, Copy, Debug)]
    pub struct AllNames;

    impl Names for AllNames {
        type State = State;
        type EventName = EventName;
        type Guard = Guard;
        type Action = Action;
        type Activity = Activity;
        type Delay = Delay;
        const CHART: &'static Chart = &CHART;
    }

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    pub struct Stays {
        pub note: u32,
    }

    impl Implementation<AllNames, Input<Stays>> for Stays {
        fn allows(&self, guard: Guard, _: &Input<Stays>) -> bool {
            match guard {}
        }

        fn apply(&mut self, action: Action, input: &Input<Stays>) {
            match (action, input) {
                (Action::TakeNote, Input::Event(note)) => self.note = *note,
                (Action::TakeNote, other) => panic!("only events trigger this action: {other:?}"),
            }
        }
    }

    impl Flow for Stays {
        type Names = AllNames;
        type Event = u32;
        const ID: &'static str = "stays";

        fn name(_: &u32) -> EventName {
            EventName::Noted
        }

        fn operation(&self, Activity::Checkpoint: Activity) -> Operation {
            Operation::Checkpoint
        }

        fn delay(&self, Delay::WorkTimeout: Delay) -> Millis {
            1000
        }
    }
}

struct NullJournal;

impl Journal<stays::Stays> for NullJournal {
    fn append(&mut self, _: Record<stays::Stays>, _: Input<stays::Stays>) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn targetless_transition_is_recorded_and_keeps_operation() {
    let (mut machine, _) = Machine::start(stays::Stays::default());
    let step = machine.handle(Input::Event(7)).expect("a new value is a change");
    assert_eq!((step.record.seq, step.record.visit, step.record.knowledge.note), (2, 1, 7));
    assert_eq!(step.persist(&mut NullJournal).expect("the null journal does not fail"), []);
    let step = machine.handle(Input::Done { visit: 1, report: Report::Done });
    assert_eq!(step.expect("the operation's result is still accepted").record.to, "ended");
}

#[test]
fn repeated_event_without_change_is_not_recorded() {
    let (mut machine, _) = Machine::start(stays::Stays::default());
    assert!(machine.handle(Input::Event(7)).is_some());
    assert!(machine.handle(Input::Event(7)).is_none());
    assert_eq!(machine.seq(), 2);
}

#[test]
fn self_transition_restarts_operation() {
    let (mut machine, _) = Machine::start(stays::Stays::default());
    let failed = Input::Failed { visit: 1, problem: "no".into() };
    let step = machine.handle(failed).expect("the operation is retried");
    assert_eq!((step.record.to.as_str(), step.record.visit), ("working", 2));
    let effects = step.persist(&mut NullJournal).expect("the null journal does not fail");
    let begin = Effect::Begin { visit: 2, operation: Box::new(Operation::Checkpoint) };
    assert!(effects[0] == Effect::Cancel && effects[1] == begin, "{effects:?}");
}
