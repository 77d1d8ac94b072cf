//! Implements the guards, actions and activities of `statecharts/node.json`.
//!
//! This is the only flow that receives the whole situation as its event, and it runs the other
//! flows. It stores what its operations need (epoch, upstream, candidate), so that they resume
//! after a daemon restart.
use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::facts::DataDirectory;
use crate::cluster::state::FailoverRequest;
use crate::cluster::sync::SyncStep;
use crate::machine::any::Occurrence;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::node::assess::Own;
use crate::node::situation::{LeaseStatus, Situation};
use crate::operation::{
    Inspection, Operation, ReinitOptions, RejoinRules, Remote, Report, Source, VOTE_MS_MAX,
    WipePermission,
};

mod actions;
mod activities;
mod failures;
mod guards;

pub use failures::Failures;
use guards::evaluate_guard;

include!(concat!(env!("OUT_DIR"), "/node.rs"));

/// The knowledge of the node flow in addition to the situation, persisted with every transition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// The result of the last inspection of the data directory and its server.
    pub inspection: Inspection,
    /// The epoch of this node's current or last lease as leader, or 0 if it was never the leader.
    pub epoch: u64,
    /// This node's timeline at its last transition as primary, or 0 if unknown.
    #[serde(default)]
    pub led_on: u32,
    /// The timeline of this node's last promotion if it failed, or 0 otherwise.
    #[serde(default)]
    pub failed_timeline: u32,
    /// The server that this node streams from. `None` if there is none, or it has not been set
    /// since the node was last rebuilt or leader.
    pub upstream: Option<Source>,
    /// A reinitialization requested by the operator, kept until it is completed or canceled.
    #[serde(default)]
    pub reinit: Option<ReinitOptions>,
    /// The leader's timeline when this replica was last found behind it, or 0 if it never was.
    #[serde(default)]
    pub timeline_behind_since: u32,
    /// The leader's timeline when this replica was last found to have WAL the leader never had.
    #[serde(default)]
    pub timeline_diverged_from: u32,
    /// The index of the entry that ended the lease of the leader from which this standby is
    /// detaching or last detached, or 0 if there is none.
    #[serde(default)]
    pub ended_at: u64,
    /// The value of `ended_at` once this standby no longer receives WAL from that leader.
    #[serde(default)]
    pub detached_at: u64,
    /// The rejoin settings from the last situation.
    pub rules: RejoinRules,
    /// The permission to delete data for a build. `None` covers only this node's incomplete copies.
    pub permission: Option<WipePermission>,
    pub pre_promote: bool,
    /// The newest reserved timeline, used for this node's promotion. It is stored because a
    /// restarted daemon may not have applied as much of the Raft log.
    #[serde(default)]
    pub reserved_timeline: u32,
    /// The remote server that the cluster follows, or `None` for a primary cluster.
    pub remote: Option<Remote>,
    /// Whether the requested restart starts a primary. This depends on whether the node is the
    /// leader, because the last SQL result may be stale or missing.
    #[serde(default)]
    pub writes: bool,
    /// The due switchover and its successor. Without a successor, the request is dropped.
    pub hand_over: Option<(FailoverRequest, Option<String>)>,
    /// The next step toward the desired synchronous set, or `None` if no step is due.
    pub sync_step: Option<SyncStep>,
    /// The version of the synchronous set to which the step applies.
    #[serde(default)]
    pub sync_version: u64,
    /// Whether no proposal about the synchronous set can still be in flight. An unanswered proposal
    /// may be applied much later, so this is known only after a later proposal has been applied.
    #[serde(default)]
    pub sync_settled: bool,
    /// Whether this node started to create a cluster in this data directory that is not yet
    /// recorded in the Raft log. Data left by a failed attempt has then never had clients.
    #[serde(default)]
    pub created_here: bool,
    /// Whether this node stopped PostgreSQL in a step that also starts it again. During a pause,
    /// PostgreSQL is started only in that case.
    #[serde(default)]
    pub stopped_here: bool,
    /// Whether the cluster was paused in the last recorded situation.
    #[serde(default)]
    pub paused: bool,
    /// Whether this node held the lease in the last situation. If so, it is released on shutdown.
    pub led_when_stopped: bool,
    #[serde(default, skip_serializing_if = "Failures::is_empty")]
    pub failures: Failures,
    /// The lease epoch and the start timeout in ms of a requested restart that has exceeded that
    /// timeout. The restart and the recovery that follows it share one `primary_start_timeout`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overdue_start: Option<(u64, Millis)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    /// Sent on every change, and at least once per `loop_wait`.
    SituationChanged(Box<Situation>),
    PostgresDied,
    DelayCutShort {
        is_urgent: bool,
    },
    ServiceLasted,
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
            is_exit_repeated: self.failures.is_exit_repeated(),
        }
    }

    /// Returns the situation in `input`. Its leader may be known only from an entry older than
    /// `detached_at`. This node has since detached from that leader, but a restarted daemon may not
    /// have applied that far yet. The flow then acts as if there were no leader.
    fn situation<'a>(&self, input: &'a Input<Node>) -> Option<Cow<'a, Situation>> {
        let Input::Event(Event::SituationChanged(s)) = input else { return None };
        if matches!(s.lease, LeaseStatus::Theirs { .. }) && s.sync.version < self.detached_at {
            let leaderless = Situation { lease: LeaseStatus::Nobody, upstream: None, ..*s.clone() };
            return Some(Cow::Owned(leaderless));
        }
        Some(Cow::Borrowed(s))
    }

    fn is_standby(&self) -> bool {
        matches!(self.inspection.data, DataDirectory::Present { was_primary: false, .. })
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
            (Guard::StartIsOverdue, Input::Done { report: Report::StartOverdue { .. }, .. }) => {
                true
            }
            (Guard::IsStandby, _) => self.is_standby(),
            _ => self.situation(input).is_some_and(|s| evaluate_guard(self, guard, &s)),
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        self.apply_input_action(action, input);
        let Some(s) = self.situation(input) else { return };
        self.take_situation(&s);
        self.apply_situation_action(action, &s);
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
            Event::DelayCutShort { .. } => EventName::DelayCutShort,
            Event::ServiceLasted => EventName::ServiceLasted,
        }
    }

    fn operation(&self, activity: Activity) -> Operation {
        activities::operation(self, activity)
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::InspectTimeout => 60_000,
            Delay::RetryDelay => self.failures.delay_ms(),
            // An ordinary promotion ends within this time, and so does the wait for a first report.
            Delay::LeaderDelay if self.is_standby() => 5_000,
            Delay::LeaderDelay | Delay::LookAgainDelay => 30_000,
            Delay::StartTimeout => 300_000,
            Delay::StandByDelay | Delay::DetachTimeout => 10_000,
            Delay::CompareTimeout => 30_000,
            Delay::ProposeTimeout => 10_000,
            Delay::StopTimeout => 120_000,
            Delay::VoteTimeout => VOTE_MS_MAX,
        }
    }

    fn shortest_delay(delay: Delay) -> Option<Millis> {
        (delay == Delay::RetryDelay).then_some(failures::DELAYS.first_ms)
    }

    fn fault_found(from: State, to: State) -> Option<&'static str> {
        ((from, to) == (State::Deciding, State::WaitingToRetry)).then_some(failures::REPEATED_EXIT)
    }
}

impl FollowsSituation for Node {
    fn event_of(&self, what: Occurrence<'_>) -> Option<Event> {
        Some(match what {
            Occurrence::Situation(it) => Event::SituationChanged(Box::new(it.clone())),
            Occurrence::PostgresDied => Event::PostgresDied,
            Occurrence::DelayCutShort { is_urgent, .. } => Event::DelayCutShort { is_urgent },
            Occurrence::ServiceLasted => Event::ServiceLasted,
            Occurrence::BootstrapSection { .. } => return None,
        })
    }
}

#[cfg(test)]
mod tests;
