//! Node: the code behind the names in `statecharts/node.json`.
//!
//! The only flow that gets the whole situation as its event and runs the others. It keeps what its
//! operations need (epoch, upstream, candidate), so that a restart of the daemon resumes them.
use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::state::FailoverRequest;
use crate::cluster::sync::SyncStep;
use crate::machine::any::Occurrence;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::node::assess::Own;
use crate::node::situation::Situation;
use crate::operation::{
    Inspection, Operation, ReinitOptions, RejoinRules, Remote, Report, Source, VOTE_MS_MAX,
    WipePermission,
};

mod actions;
mod activities;
mod guards;

use guards::judge;

include!(concat!(env!("OUT_DIR"), "/node.rs"));

/// The node's knowledge beyond the situation; persisted with every transition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// Result of the last inspection of the data directory and its server.
    pub inspection: Inspection,
    /// The lease under which this node leads, or led last; 0: it never led.
    pub epoch: u64,
    /// The timeline on which this node led when its flow last moved meanwhile; 0: none is known.
    #[serde(default)]
    pub led_on: u32,
    /// The timeline that the last promotion was to begin here, if that failed; 0: it did not.
    #[serde(default)]
    pub failed_timeline: u32,
    /// The server that this node streams from; `None`: none, or it was not set since the last build
    /// or lead.
    pub upstream: Option<Source>,
    /// A reinitialize that the operator ordered: kept until it is done or cancelled.
    #[serde(default)]
    pub reinit: Option<ReinitOptions>,
    /// The leader's timeline when this replica was last found to be behind it; 0: it never was.
    #[serde(default)]
    pub timeline_behind_since: u32,
    /// The same when this replica was found to hold what its leader never had.
    #[serde(default)]
    pub timeline_diverged_from: u32,
    /// Index of the entry that ended the lease of the leader that this standby leaves, or left last; 0: none.
    #[serde(default)]
    pub ended_at: u64,
    /// The same once nothing is received from that leader any more.
    #[serde(default)]
    pub detached_at: u64,
    /// Settings for a return to the cluster, of the last situation.
    pub rules: RejoinRules,
    /// The permission to remove data for a build; `None`: only unfinished copies of our own.
    pub permission: Option<WipePermission>,
    /// `pre_promote` is set.
    pub pre_promote: bool,
    /// The newest reserved timeline, for this node's promotion: a daemon that has just come back
    /// knows less of the log.
    #[serde(default)]
    pub reserved_timeline: u32,
    /// The remote that the cluster follows; `None`: a primary cluster.
    pub remote: Option<Remote>,
    /// The ordered restart starts a primary: decided by whether this node leads. The last answer of
    /// SQL may be old, or missing.
    #[serde(default)]
    pub writes: bool,
    /// The switchover that is due, and the member that takes over; without one the request is
    /// dropped.
    pub hand_over: Option<(FailoverRequest, Option<String>)>,
    /// The next step towards the wanted synchronous set; `None`: none is due.
    pub sync_step: Option<SyncStep>,
    /// The version of the synchronous set that the step is for.
    #[serde(default)]
    pub sync_version: u64,
    /// No proposal about the synchronous set can be on its way any more. One without an answer may
    /// still be applied much later; so this is only known after another one was applied.
    #[serde(default)]
    pub sync_settled: bool,
    /// This node began to create a cluster in this data directory, and the log does not know that
    /// cluster yet: what a failure leaves of it never had clients.
    #[serde(default)]
    pub created_here: bool,
    /// This node itself stopped PostgreSQL, in a step that includes its start: in a pause nothing else is started.
    #[serde(default)]
    pub stopped_here: bool,
    /// The cluster was paused in the last situation that was taken over.
    #[serde(default)]
    pub paused: bool,
    /// This node held the lease in the last situation: at a stop of the daemon the lease is given
    /// back.
    pub led_when_stopped: bool,
}

/// The events of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    /// Sent on every change, and at least once a `loop_wait`.
    SituationChanged(Box<Situation>),
    PostgresDied,
}

fn situation(input: &Input<Node>) -> Option<&Situation> {
    match input {
        Input::Event(Event::SituationChanged(situation)) => Some(situation),
        _ => None,
    }
}

impl Node {
    fn own(&self) -> Own<'_> {
        Own {
            inspection: &self.inspection,
            created_here: self.created_here,
            upstream: self.upstream.as_ref(),
            reinit_kept: self.reinit.is_some(),
            epoch: self.epoch,
            stopped_here: self.stopped_here,
        }
    }

    fn take_situation(&mut self, s: &Situation) {
        self.rules = s.policy.rejoin.clone();
        self.pre_promote = s.policy.pre_promote;
        self.reserved_timeline = s.cluster.reserved_timeline;
        self.remote = s.standby.remote.clone();
        self.paused = s.policy.paused;
        self.led_when_stopped =
            s.local.guarded || s.epoch().is_some_and(|epoch| epoch == self.epoch);
        if s.epoch().is_some() && s.local.in_recovery == Some(false) {
            self.led_on = s.local.timeline;
        }
    }
}

impl Implementation<Names, Input<Node>> for Node {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        match (guard, input) {
            (Guard::HasDiverged, Input::Done { report: Report::Diverged { yes, .. }, .. }) => {
                *yes && !self.paused
            }
            (
                Guard::HasDivergedInPause,
                Input::Done { report: Report::Diverged { yes, .. }, .. },
            ) => *yes && self.paused,
            (
                Guard::HasDivergedFromRemote,
                Input::Done { report: Report::Ended { state, .. }, .. },
            ) => state == "diverged",
            (
                Guard::PromotionWasDeclined,
                Input::Done { report: Report::Ended { state, .. }, .. },
            ) => state == "declined",
            _ => situation(input).is_some_and(|s| judge(self, guard, s)),
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        self.note(action, input);
        let Some(s) = situation(input) else { return };
        self.take_situation(s);
        self.take(action, s);
    }
}

impl Flow for Node {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "node";

    fn name(event: &Event) -> EventName {
        match event {
            Event::SituationChanged(_) => EventName::SituationChanged,
            Event::PostgresDied => EventName::PostgresDied,
        }
    }

    fn operation(&self, activity: Activity) -> Operation {
        activities::operation(self, activity)
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::InspectTimeout => 60_000,
            Delay::RetryDelay => 2_000,
            Delay::LookAgainDelay => 30_000,
            Delay::StartTimeout => 300_000,
            Delay::StandByDelay | Delay::DetachTimeout => 10_000,
            Delay::CompareTimeout => 30_000,
            Delay::ProposeTimeout => 10_000,
            Delay::StopTimeout => 120_000,
            Delay::VoteTimeout => VOTE_MS_MAX,
        }
    }
}

impl FollowsSituation for Node {
    fn event_of(&self, what: Occurrence<'_>) -> Option<Event> {
        Some(match what {
            Occurrence::Situation(situation) => {
                let mut situation = Box::new(situation.clone());
                situation.forget_leader_of_before(self.detached_at);
                Event::SituationChanged(situation)
            }
            Occurrence::PostgresDied => Event::PostgresDied,
        })
    }
}

#[cfg(test)]
mod tests;
