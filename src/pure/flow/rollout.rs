//! Implements the guards, actions and activities of `statecharts/rollout.json`.
//!
//! This flow runs on the lease holder next to the `node` flow, not as its child, because it must
//! outlast the leader's own restart. It only changes the record in the Raft log, and the `node`
//! flows act on the record. A new leader or daemon therefore starts it from `choosing`.
use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::rollout::{Change, Cue, Next, Status, Step, Wait};
use crate::cluster::state::command::Command;
use crate::machine::any::Occurrence;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::operation::Operation;

include!(concat!(env!("OUT_DIR"), "/rollout.rs"));

/// The knowledge of the rollout flow, persisted with every transition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Rollout {
    /// The cue that led to the current state, or `None` before the first.
    cue: Option<Cue>,
    /// The change that is being proposed or was last proposed.
    change: Option<Change>,
    /// The last version of the record that this flow has changed, or 0.
    changed_version: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    /// Sent with every situation. There is no cue unless this node holds the lease.
    SituationChanged(Option<Box<Cue>>),
}

fn cue_of(input: &Input<Rollout>) -> Option<&Cue> {
    match input {
        Input::Event(Event::SituationChanged(cue)) => cue.as_deref(),
        _ => None,
    }
}

/// Returns what identifies one wait. Its obstacle may change meanwhile. Its timeout changes when the
/// member begins or ceases to make progress, and then starts again.
fn wait_of(cue: Option<&Cue>) -> Option<(u64, Millis, Wait)> {
    match cue? {
        Cue { version, timeout_ms, next: Next::Wait { wait, .. }, .. } => {
            Some((*version, *timeout_ms, *wait))
        }
        _ => None,
    }
}

impl Implementation<Names, Input<Rollout>> for Rollout {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        let cue = cue_of(input);
        let next = cue.map(|cue| &cue.next);
        let waits_for = |wanted: Wait| wait_of(cue).is_some_and(|(.., wait)| wait == wanted);
        match guard {
            Guard::IsOutdated => cue.is_some_and(|cue| cue.version <= self.changed_version),
            Guard::HasChange => matches!(next, Some(Next::Record(_))),
            Guard::IsUnsafe => waits_for(Wait::Safety),
            Guard::ReplicaDrains => waits_for(Wait::Drain),
            Guard::ReplicaRestarts => waits_for(Wait::ReplicaRestart),
            Guard::LeaderRestarts => waits_for(Wait::LeaderRestart),
            Guard::LeaderHandsOver => waits_for(Wait::Switchover),
            Guard::MemberReturns => waits_for(Wait::CatchUp),
            Guard::IsDone => matches!(next, Some(Next::Over(Status::Done))),
            Guard::IsCancelled => matches!(next, Some(Next::Over(Status::Cancelled))),
            Guard::IsHalted => matches!(next, Some(Next::Over(Status::Halted { .. }))),
            Guard::WaitIsOver => wait_of(cue) != wait_of(self.cue.as_ref()),
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        let (epoch, version, timeout_ms) =
            self.cue.as_ref().map_or((0, 0, 0), |cue| (cue.epoch, cue.version, cue.timeout_ms));
        let next = cue_of(input).map(|cue| &cue.next);
        match (action, next) {
            (Action::TakeCue, _) => self.cue = cue_of(input).cloned(),
            (Action::TakeChange, Some(Next::Record(change))) => self.change = Some(change.clone()),
            (Action::OrderRestart, _) => {
                self.change = Some(Change::Step { epoch, version, step: Step::Restart });
            }
            (Action::OrderHalt, Some(Next::Wait { obstacle, .. })) => {
                let reason = format!("timed out after {} s: {obstacle}", timeout_ms.div_ceil(1000));
                self.change = Some(Change::halt(version, &reason));
            }
            (Action::NoteRecorded, _) => self.changed_version = version,
            (Action::TakeChange | Action::OrderHalt, _) => {}
        }
    }
}

impl Flow for Rollout {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "rollout";

    fn name(event: &Event) -> EventName {
        match event {
            Event::SituationChanged(_) => EventName::SituationChanged,
        }
    }

    fn operation(&self, activity: Activity) -> Operation {
        match activity {
            Activity::RecordChange => {
                // No record has version 0, so this fallback is refused.
                let change = self.change.clone().unwrap_or_else(|| Change::halt(0, ""));
                Operation::Propose { command: Command::Rollout { change } }
            }
        }
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::DrainDelay => self.cue.as_ref().map_or(0, |cue| cue.drain_ms),
            Delay::WaitTimeout => self.cue.as_ref().map_or(0, |cue| cue.timeout_ms),
            Delay::ProposeTimeout => 10_000,
        }
    }
}

impl FollowsSituation for Rollout {
    fn event_of(&self, what: Occurrence<'_>) -> Option<Event> {
        let Occurrence::Situation(situation) = what else { return None };
        Some(Event::SituationChanged(situation.rollout.cue.clone()))
    }
}
