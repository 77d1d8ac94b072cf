//! Implements the guards and actions of `statecharts/planned_stop.json`.
//!
//! The checkpoint before a stop can take minutes. This flow runs next to the `node` flow, which
//! therefore keeps maintaining the synchronous set, following the leader and accepting a promotion
//! (P10). The flow is not resumed, because the requests and the checkpoint end with the daemon.
use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::node::situation::HandOver;
use crate::operation::Operation;

include!(concat!(env!("OUT_DIR"), "/planned_stop.rs"));

/// The knowledge of the planned stop flow, persisted with every transition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PlannedStop {
    pub request: Request,
    /// How the last checkpoint has ended.
    pub outcome: Option<Outcome>,
}

/// What is being asked of a running server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Request {
    /// `None` if PostgreSQL will keep running, as in the switchover of a standby leader.
    pub purpose: Option<Purpose>,
    /// The requested switchover, with the last candidate that could take over.
    pub hand_over: Option<HandOver>,
    /// `None` unless the leader changes and the successor has a gap.
    pub clients: Option<ClientDecision>,
}

/// The reason for a planned stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    SiteHandover,
    Switchover,
    DaemonStop,
    Restart,
}

/// The decision about a leader change whose successor lacks WAL that a client of a slot needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientDecision {
    Wait,
    Cancel,
    Proceed,
}

/// How a background checkpoint has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Written,
    Failed,
    Stalled,
}

/// What the `node` flow is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeActivity {
    /// It leads or follows.
    Serving,
    /// It inspects the node, as a standby does after a failed operation.
    Retrying,
    /// It runs the flow of a planned stop.
    Stopping,
    Other,
}

/// The input of the flow.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cue {
    pub request: Request,
    pub node: NodeActivity,
    /// The result of [`crate::cluster::stop::is_in_service`] for this member.
    pub is_in_service: bool,
}

impl Cue {
    /// Returns true if the flow must be started, unless it is running.
    pub(crate) fn has_work(&self) -> bool {
        let clients = self.request.clients;
        matches!(clients, Some(ClientDecision::Wait | ClientDecision::Cancel))
            || self.needs_checkpoint()
    }

    fn needs_checkpoint(&self) -> bool {
        let is_worthwhile = match self.request.purpose {
            Some(Purpose::SiteHandover | Purpose::Switchover) => true,
            Some(Purpose::DaemonStop | Purpose::Restart) => self.is_in_service,
            None => false,
        };
        is_worthwhile && self.node == NodeActivity::Serving
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    /// Sent with every situation.
    SituationChanged(Cue),
    CheckpointEnded(Outcome),
}

impl PlannedStop {
    fn is_withdrawn(&self, cue: &Cue) -> bool {
        let is_tolerated = cue.node == NodeActivity::Retrying && self.outcome.is_none();
        cue.request.purpose.is_none() || cue.node != NodeActivity::Serving && !is_tolerated
    }
}

impl Implementation<Names, Input<PlannedStop>> for PlannedStop {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        let cue = match input {
            Input::Event(Event::SituationChanged(cue)) => Some(cue),
            _ => None,
        };
        // The flow starts with the request of a cue that has work.
        let request = cue.map_or(&self.request, |cue| &cue.request);
        match guard {
            Guard::ClientsLag => request.clients == Some(ClientDecision::Wait),
            Guard::ClientsBlock => request.clients == Some(ClientDecision::Cancel),
            Guard::NeedsCheckpoint => cue.map_or(request.purpose.is_some(), Cue::needs_checkpoint),
            Guard::IsWithdrawn => cue.is_some_and(|cue| self.is_withdrawn(cue)),
            Guard::StopHasBegun => cue.is_some_and(|cue| cue.node == NodeActivity::Stopping),
            Guard::HasStalled => {
                matches!(input, Input::Event(Event::CheckpointEnded(Outcome::Stalled)))
            }
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        match (action, input) {
            (Action::TakeRequest, Input::Event(Event::SituationChanged(cue))) => {
                self.request.clone_from(&cue.request);
            }
            (Action::NoteOutcome, Input::Event(Event::CheckpointEnded(outcome))) => {
                self.outcome = Some(*outcome);
            }
            (Action::ForgetOutcome, _) => self.outcome = None,
            (Action::TakeRequest | Action::NoteOutcome, _) => {}
        }
    }
}

impl Flow for PlannedStop {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "planned_stop";

    fn name(event: &Event) -> EventName {
        match event {
            Event::SituationChanged(_) => EventName::SituationChanged,
            Event::CheckpointEnded(_) => EventName::CheckpointEnded,
        }
    }

    fn operation(&self, activity: Activity) -> Operation {
        match activity {}
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {}
    }
}

impl FollowsSituation for PlannedStop {}
