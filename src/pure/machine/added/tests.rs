//! Runs `demote.json` as if one name of each kind had been added; see `EXAMPLE` in `build.rs`.
#![allow(dead_code, clippy::enum_variant_names, reason = "the generated code is private here")]
use serde::{Deserialize, Serialize};

use crate::chart::{Implementation, Name};
use crate::cluster::Millis;
use crate::machine::any::AnyMachine;
use crate::machine::{Effect, Flow, FollowsSituation, Input, Machine};
use crate::operation::{Operation, Report, WorkUnit};

include!(concat!(env!("OUT_DIR"), "/added_example.rs"));

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Example {
    is_noted: bool,
}

impl Example {
    fn allows_added(&self, guard: AddedGuard, _: &Input<Self>) -> bool {
        guard == AddedGuard::IsPlanned
    }

    fn apply_added(&mut self, action: AddedAction, _: &Input<Self>) {
        self.is_noted = action == AddedAction::NotePosition;
    }

    fn added_work(&self, activity: AddedActivity) -> WorkUnit {
        WorkUnit::Fail(format!("{activity:?}").into())
    }

    fn added_delay(&self, _: AddedDelay) -> Millis {
        7
    }
}

impl Implementation<Names, Input<Example>> for Example {
    fn allows(&self, _: Guard, _: &Input<Self>) -> bool {
        false
    }

    fn apply(&mut self, action: Action, _: &Input<Self>) {
        panic!("{action} is not part of these tests");
    }
}

impl Flow for Example {
    type Names = Names;
    type Event = ();
    const ID: &'static str = "demote";

    added_handlers!();

    fn name((): &()) -> EventName {
        panic!("the chart has no events");
    }

    fn operation(&self, activity: Activity) -> Operation {
        Operation::MoveDataDirectoryAside { suffix: activity.to_string() }
    }

    fn delay(&self, _: Delay) -> Millis {
        1_000
    }
}

impl FollowsSituation for Example {}

#[test]
fn added_state_is_recorded_and_resumed_under_its_own_name() {
    let (_, step) = Machine::start(Example::default());
    assert_eq!(step.record.to, "writing_buffers");
    let (machine, effects) = Machine::resume(step.record);
    assert_eq!(
        (machine.state(), AnyMachine::state(&machine)),
        (State::Checkpointing, "writing_buffers")
    );
    assert_eq!(State::from_text("writing_buffers"), Some(State::Checkpointing));
    assert_eq!(effects, [Effect::Wake { visit: 2, delay: Delay::StopTimeout, after: 7 }]);
    assert_eq!(machine.added_work(), Some(WorkUnit::Fail("WriteBuffers".into())));
    assert!(machine.is_working() && machine.activity().is_none());
    assert_eq!(machine.waiting_for(), "write_buffers");
}

#[test]
fn added_delay_and_action_mix_with_released_names() {
    let (mut machine, _) = Machine::start(Example::default());
    assert_eq!(machine.delay_name(Delay::StopTimeout.index()), Some("checkpoint_timeout"));
    let step = machine.handle(Input::Elapsed { visit: 1, delay: Delay::StopTimeout });
    let step = step.expect("the delay causes a transition");
    assert_eq!(
        step.record.describe(),
        "writing_buffers → stopping, because after checkpoint_timeout"
    );
    let operation = Box::new(Operation::MoveDataDirectoryAside { suffix: "stop_postgres".into() });
    let wake = Effect::Wake { visit: 2, delay: Delay::StopTimeout, after: 1_000 };
    assert_eq!(step.effects, [Effect::Cancel, Effect::Begin { visit: 2, operation }, wake]);
    assert_eq!((machine.state(), machine.added_work()), (State::Stopping, None));
    let step = machine.handle(Input::Done { visit: 2, report: Report::Done });
    assert!(step.expect("the result causes a transition").record.knowledge.is_noted);
}

#[test]
fn released_names_keep_their_places_in_table() {
    for (activity, text) in Activity::ALL {
        assert_eq!((activity.text(), &*CHART.activities[activity.index()]), (*text, *text));
        assert_eq!(Activity::at(activity.index()), *activity);
    }
    assert_eq!(CHART.states[State::Stopping.index()].name, "stopping");
}
