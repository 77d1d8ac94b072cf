//! Implements the guards, actions and activities of `statecharts/standby_leader.json`.
//!
//! Invariant: a remote server with a different system identifier is never followed. The cluster is
//! promoted only after the Raft log records that it is no longer a standby cluster.
use serde::{Deserialize, Serialize};

use crate::backoff::Limits;
use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::standby_cluster::remote::RemoteRelation;
use crate::cluster::state::FailoverRequest;
use crate::cluster::state::command::Command;
use crate::machine::any::Occurrence;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::node::situation::Situation;
use crate::operation::{Operation, Remote, Report};

include!(concat!(env!("OUT_DIR"), "/standby_leader.rs"));

const RETRY_DELAYS: Limits = Limits::up_to_a_minute(2_000);
const BEHIND_REMOTE_DELAYS: Limits = Limits::up_to_a_minute(5_000);

/// The knowledge of the standby leader flow, persisted with every transition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StandbyLeader {
    /// The epoch of the lease under which this node is the standby leader.
    pub epoch: u64,
    /// The remote server that this node follows.
    pub remote: Remote,
    /// The due switchover and its successor. Without a successor, the request is dropped.
    #[serde(default)]
    pub hand_over: Option<(FailoverRequest, Option<String>)>,
    /// The newest timeline of this server and the remote once promotion is decided, or 0 before.
    #[serde(default)]
    pub timeline: u32,
    /// The configuration version under which the promotion was decided, or 0 before that.
    #[serde(default)]
    pub config_version: u64,
    /// The number of failures that have lengthened the next delay.
    #[serde(default)]
    pub failures: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    /// Sent on every HA loop iteration.
    SituationChanged(Box<Situation>),
    DelayCutShort {
        is_urgent: bool,
    },
    ServiceLasted,
}

impl StandbyLeader {
    pub fn new(epoch: u64, remote: Remote) -> StandbyLeader {
        StandbyLeader {
            epoch,
            remote,
            hand_over: None,
            timeline: 0,
            config_version: 0,
            failures: 0,
        }
    }

    /// Returns true if a transition of the state `serving` applies. The chart tries the guards of
    /// a child state first, so those must yield.
    fn is_parent_due(&self, s: &Situation) -> bool {
        use Guard::{NoLongerLeads, PromotionIsDue, RemoteChanged, RemoteIsForeign};
        let guards = [NoLongerLeads, PromotionIsDue, RemoteChanged, RemoteIsForeign];
        s.due_standby_hand_over().is_some()
            || guards.into_iter().any(|guard| self.evaluate_guard(guard, s))
    }

    fn evaluate_guard(&self, guard: Guard, s: &Situation) -> bool {
        let same = s.standby.remote.as_ref() == Some(&self.remote);
        let has_relation = |relation| same && s.standby.relation == relation;
        let candidate = s.due_standby_hand_over().map(|h| h.candidate.is_some());
        match guard {
            Guard::NoLongerLeads => s.epoch() != Some(self.epoch) || s.standby.remote.is_none(),
            Guard::PromotionIsDue => s.standby.may_be_promoted,
            Guard::HandOverIsDue => candidate == Some(true),
            Guard::HandOverIsImpossible => candidate == Some(false),
            Guard::RemoteChanged => !same,
            Guard::RemoteIsForeign => has_relation(RemoteRelation::Foreign),
            Guard::RemoteIsSameCluster => has_relation(RemoteRelation::Same),
            Guard::RemoteIsPrimary => {
                let is_repair_source = s.standby.remote_writes || s.standby.behind_remote;
                has_relation(RemoteRelation::Same) && is_repair_source
            }
            Guard::ArchiveIsAll => same && self.remote.source.is_none(),
            Guard::IsBehindRemote => same && s.standby.behind_remote,
            Guard::IsBackOnCourse => !s.standby.behind_remote,
            Guard::GuardIsArmed => s.local.armed.is_some() && !self.is_parent_due(s),
            Guard::PostmasterIsGone => !s.local.postmaster_alive,
            Guard::HasDiverged => false, // evaluated from a report below
        }
    }
}

impl Implementation<Names, Input<StandbyLeader>> for StandbyLeader {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        match (guard, input) {
            (Guard::HasDiverged, Input::Done { report: Report::Diverged { yes, .. }, .. }) => *yes,
            (guard, Input::Event(Event::SituationChanged(s))) => self.evaluate_guard(guard, s),
            _ => false,
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        match (action, input) {
            (Action::CountFailure, Input::Event(Event::DelayCutShort { is_urgent: true })) => {}
            (Action::CountFailure, _) => self.failures = self.failures.saturating_add(1),
            (Action::ForgetFailures, _) => self.failures = 0,
            (Action::TakeRemote, Input::Event(Event::SituationChanged(s))) => {
                self.remote = s.standby.remote.clone().unwrap_or_default();
            }
            (Action::TakeTimeline, Input::Event(Event::SituationChanged(s))) => {
                // A member may have followed the remote cluster to a timeline that this node never
                // saw. The new timeline gets a higher ID, so that the two can be distinguished.
                self.timeline = s.local.timeline.max(s.standby.remote_timeline);
                self.config_version = s.cluster.config_version;
            }
            (Action::TakeCandidate, Input::Event(Event::SituationChanged(s))) => {
                self.hand_over = s.due_standby_hand_over().map(|h| (h.request, h.candidate));
            }
            (Action::TakeRemote | Action::TakeTimeline | Action::TakeCandidate, _) => {}
        }
    }
}

impl Flow for StandbyLeader {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "standby_leader";

    fn name(event: &Event) -> EventName {
        match event {
            Event::SituationChanged(_) => EventName::SituationChanged,
            Event::DelayCutShort { .. } => EventName::DelayCutShort,
            Event::ServiceLasted => EventName::ServiceLasted,
        }
    }

    fn operation(&self, activity: Activity) -> Operation {
        let (epoch, source) = (self.epoch, self.remote.source.clone());
        match activity {
            Activity::DisarmGuard => Operation::DisarmGuard,
            Activity::CheckDivergence => {
                Operation::CheckDivergence { source: source.unwrap_or_default() }
            }
            Activity::PointUpstream => Operation::PointUpstream { source },
            Activity::PointNowhere => Operation::PointUpstream { source: None },
            Activity::LeaveStandby => Operation::Propose {
                command: Command::LeaveStandby {
                    epoch,
                    timeline: Some(self.timeline),
                    config_version: Some(self.config_version),
                },
            },
            Activity::ReleaseLease => Operation::Propose {
                command: Command::Release {
                    epoch,
                    reason: String::from("switchover"),
                    shutdown: None,
                    hand_over_to: self.hand_over.as_ref().and_then(|(_, to)| to.clone()),
                    carried_out: true,
                },
            },
            Activity::ClearRequest => Operation::Propose {
                command: Command::ClearFailover {
                    expected: self.hand_over.as_ref().map(|(request, _)| request.clone()),
                },
            },
        }
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::GuardTimeout => 10_000,
            Delay::JudgeTimeout => 5_000,
            Delay::CompareTimeout => 30_000,
            Delay::StartTimeout => 300_000,
            Delay::RetryDelay => RETRY_DELAYS.delay_ms(self.failures),
            Delay::BehindRemoteDelay => BEHIND_REMOTE_DELAYS.delay_ms(self.failures),
            Delay::ProposeTimeout => 10_000,
        }
    }

    fn shortest_delay(delay: Delay) -> Option<Millis> {
        match delay {
            Delay::RetryDelay => Some(RETRY_DELAYS.first_ms),
            Delay::BehindRemoteDelay => Some(BEHIND_REMOTE_DELAYS.first_ms),
            _ => None,
        }
    }
}

impl FollowsSituation for StandbyLeader {
    fn event_of(&self, what: Occurrence<'_>) -> Option<Event> {
        match what {
            Occurrence::Situation(it) => Some(Event::SituationChanged(Box::new(it.clone()))),
            Occurrence::DelayCutShort { is_urgent, .. } => Some(Event::DelayCutShort { is_urgent }),
            Occurrence::ServiceLasted => Some(Event::ServiceLasted),
            Occurrence::PostgresDied | Occurrence::BootstrapSection { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chart::Name;
    use crate::machine::{Machine, Record};
    use crate::node::situation::{HandOver, LeaseStatus, LocalServer, StandbyStatus};
    use crate::operation::Source;

    /// An unpromoted remote server may be behind, and the local data must not be rewound to it.
    #[test]
    fn divergence_is_checked_only_against_remote_primary() {
        for (writes, wanted) in [(true, State::Comparing), (false, State::Pointing)] {
            let remote = Remote { source: Some(Default::default()), ..Remote::default() };
            let (_, step) = Machine::start(StandbyLeader::new(3, remote.clone()));
            let judging = Record { to: String::from("judging"), ..step.record };
            let (mut machine, _) = Machine::resume(judging);
            let situation = Situation {
                lease: LeaseStatus::Mine { epoch: 3, creates: false },
                standby: StandbyStatus {
                    remote: Some(remote),
                    relation: RemoteRelation::Same,
                    remote_writes: writes,
                    ..StandbyStatus::default()
                },
                ..Situation::default()
            };
            let event = Event::SituationChanged(Box::new(situation));
            assert!(machine.handle(Input::Event(event)).is_some());
            assert_eq!(machine.state(), wanted);
        }
    }

    fn hands_over(candidate: Option<&str>) -> HandOver {
        HandOver { request: FailoverRequest::default(), candidate: candidate.map(str::to_owned) }
    }

    /// The Raft log receives the values that were in effect when the step was decided.
    #[test]
    fn actions_copy_their_inputs_from_situation() {
        let mut flow = StandbyLeader::new(3, Remote::default());
        // Left over from a switchover that found no candidate.
        flow.hand_over = Some((FailoverRequest::default(), None));
        let remote = Remote { source: Some(Source::remote("r", 1, None)), ..Remote::default() };
        let standby = StandbyStatus {
            remote: Some(remote.clone()),
            remote_timeline: 5,
            ..StandbyStatus::default()
        };
        let mut situation =
            Situation { standby, hand_over: Some(hands_over(Some("b"))), ..Situation::default() };
        (situation.local.timeline, situation.cluster.config_version) = (4, 9);
        let event = flow
            .event_of(Occurrence::Situation(&situation))
            .expect("every situation produces an event");
        let input = Input::Event(event);
        for (action, _) in Action::ALL {
            flow.apply(*action, &input);
        }
        assert_eq!((flow.remote.clone(), flow.timeline, flow.config_version), (remote, 5, 9));
        assert_eq!(flow.hand_over.as_ref().and_then(|(_, to)| to.as_deref()), Some("b"));
        let has_diverged = |yes| {
            let report = Report::Diverged { yes, because: String::new() };
            flow.allows(Guard::HasDiverged, &Input::Done { visit: 1, report })
        };
        assert!(has_diverged(true) && !has_diverged(false));
    }

    type Modifier = fn(&mut Situation);

    /// Evaluates `guard` for a standby leader that follows `r`, after applying `modify`.
    fn holds(guard: Guard, modify: Modifier) -> bool {
        let remote = Remote { source: Some(Source::remote("r", 1, None)), ..Remote::default() };
        let mut situation = Situation {
            lease: LeaseStatus::Mine { epoch: 3, creates: false },
            local: LocalServer { postmaster_alive: true, ..LocalServer::default() },
            standby: StandbyStatus { remote: Some(remote.clone()), ..StandbyStatus::default() },
            ..Situation::default()
        };
        modify(&mut situation);
        let event = Event::SituationChanged(Box::new(situation));
        StandbyLeader::new(3, remote).allows(guard, &Input::Event(event))
    }

    #[test]
    fn each_guard_holds_after_its_specific_change() {
        let cases: [(Guard, Modifier); 11] = [
            (Guard::NoLongerLeads, |s| s.lease = LeaseStatus::Mine { epoch: 4, creates: false }),
            (Guard::NoLongerLeads, |s| s.standby.remote = None),
            (Guard::PromotionIsDue, |s| s.standby.may_be_promoted = true),
            (Guard::RemoteChanged, |s| s.standby.remote = Some(Remote::default())),
            (Guard::RemoteIsForeign, |s| s.standby.relation = RemoteRelation::Foreign),
            (Guard::RemoteIsSameCluster, |s| s.standby.relation = RemoteRelation::Same),
            (Guard::RemoteIsPrimary, |s| {
                (s.standby.relation, s.standby.remote_writes) = (RemoteRelation::Same, true);
            }),
            (Guard::IsBehindRemote, |s| s.standby.behind_remote = true),
            (Guard::PostmasterIsGone, |s| s.local.postmaster_alive = false),
            (Guard::HandOverIsDue, |s| s.hand_over = Some(hands_over(Some("b")))),
            (Guard::HandOverIsImpossible, |s| s.hand_over = Some(hands_over(None))),
        ];
        for (guard, modify) in cases {
            assert!(holds(guard, modify), "{guard}");
        }
        for (guard, name) in Guard::ALL {
            assert_eq!(holds(*guard, |_| {}), *guard == Guard::IsBackOnCourse, "{name}");
        }
        assert!(!holds(Guard::RemoteIsPrimary, |s| s.standby.remote_writes = true));
        assert!(!holds(Guard::HandOverIsDue, |s| s.hand_over = Some(hands_over(None))));
    }

    /// Otherwise the wrong member could become leader, or a newer request could be dropped.
    #[test]
    fn proposals_carry_candidate_and_expected_request() {
        let request = FailoverRequest { candidate: Some("b".into()), ..FailoverRequest::default() };
        let hand_over = Some((request.clone(), request.candidate.clone()));
        let flow = StandbyLeader { hand_over, ..StandbyLeader::new(3, Remote::default()) };
        let proposed = |activity| match flow.operation(activity) {
            Operation::Propose { command } => command,
            other => panic!("{other:?}"),
        };
        let expected = Some(request);
        assert_eq!(proposed(Activity::ClearRequest), Command::ClearFailover { expected });
        match proposed(Activity::ReleaseLease) {
            Command::Release { epoch: 3, hand_over_to, carried_out: true, .. } => {
                assert_eq!(hand_over_to.as_deref(), Some("b"));
            }
            other => panic!("{other:?}"),
        }
    }
}
