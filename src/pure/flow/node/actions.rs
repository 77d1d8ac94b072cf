//! The actions of the node flow, which copy data from a report or a situation into its knowledge.
use super::{Action, Event, Failures, Node};
use crate::cluster::sync::SyncStep;
use crate::machine::Input;
use crate::node::situation::{LeaseStatus, Situation};
use crate::operation::{REINITIALIZE, Report, WipePermission};

impl Node {
    /// Applies the actions that do not need a situation.
    pub(super) fn apply_input_action(&mut self, action: Action, input: &Input<Self>) {
        match action {
            Action::NoteInspection => {
                if let Input::Done { report: Report::Inspected(inspection), .. } = input {
                    self.inspection = inspection.clone();
                    self.stopped_here &= !inspection.postmaster_alive;
                    self.permission = None;
                    self.failures.record_inspection(inspection);
                }
            }
            Action::TakeRemote => {
                self.upstream = self.remote.as_ref().and_then(|remote| remote.source.clone());
            }
            Action::PermitWipe => {
                let what = String::from(REINITIALIZE);
                self.permission = Some(WipePermission::Operator { what });
            }
            // The outage may be the cause of the failure.
            Action::CountFailure
                if matches!(input, Input::Event(Event::DelayCutShort { is_urgent: true })) => {}
            Action::CountFailure => self.failures.count(&self.inspection),
            Action::CountFailedCreation => {
                self.failures.creations = self.failures.creations.saturating_add(1);
            }
            Action::NoteExit => self.failures.record_exit(),
            Action::ForgetFailures => self.failures = Failures::default(),
            Action::NoteOverdueStart => {
                if let Input::Done { report: Report::StartOverdue { waited_ms, .. }, .. } = input {
                    self.overdue_start = Some((self.epoch, *waited_ms));
                }
            }
            Action::ForgetOverdueStart => self.overdue_start = None,
            Action::ForgetOwnStop => self.stopped_here = false,
            Action::NoteFailedPromotion => self.failed_timeline = self.reserved_timeline,
            Action::ForgetReinit => self.reinit = None,
            // A restarted standby may pass the same fork again after its first comparison.
            Action::ForgetUpstream => (self.upstream, self.timeline_diverged_from) = (None, 0),
            Action::NoteDetached => self.detached_at = self.ended_at,
            Action::NoteSyncSettled => {
                self.sync_settled |= matches!(self.sync_step, Some(SyncStep::Publish(_)));
            }
            _ => {}
        }
    }

    /// Applies the actions that read the situation.
    pub(super) fn apply_situation_action(&mut self, action: Action, s: &Situation) {
        match action {
            Action::NoteInspection
            | Action::CountFailure
            | Action::CountFailedCreation
            | Action::NoteExit
            | Action::ForgetFailures
            | Action::NoteOverdueStart
            | Action::ForgetOverdueStart
            | Action::PermitWipe
            | Action::ForgetOwnStop
            | Action::NoteFailedPromotion
            | Action::ForgetReinit
            | Action::ForgetUpstream
            | Action::NoteDetached
            | Action::TakeStanding
            | Action::NoteSyncSettled
            | Action::TakeRemote => {}
            // If a guard is armed, it stopped PostgreSQL on this node's behalf.
            Action::NoteOwnStop => {
                // An unguarded server that does not respond may be the operator's standby.
                let is_primary = s.local.postmaster_alive && s.local.in_recovery == Some(false);
                self.stopped_here = is_primary || s.local.armed.is_some();
            }
            Action::RestartAsPrimary => self.writes = true,
            Action::RestartAsStandby => self.writes = false,
            Action::TakeEpoch => self.take_epoch(s),
            Action::TakeReinit => {
                if s.requests.reinitialize {
                    self.reinit = Some(s.requests.build.clone());
                }
                self.upstream = s.upstream.clone();
            }
            Action::TakeUpstream => self.upstream = s.upstream.clone(),
            Action::TakeEndedLease => (self.ended_at, self.upstream) = (s.sync.ended_at, None),
            Action::NoteTimelineBehind => {
                self.timeline_behind_since = s
                    .timeline_behind_since
                    .map_or(self.timeline_behind_since, |it| it.known().unwrap_or(0));
                self.timeline_diverged_from =
                    s.timeline_diverged_from.unwrap_or(self.timeline_diverged_from);
            }
            Action::TakeCandidate => {
                self.hand_over = s.due_hand_over().map(|h| (h.request, h.candidate));
            }
            Action::TakeSyncStep => self.take_sync_step(s),
        }
    }

    pub(super) fn take_epoch(&mut self, s: &Situation) {
        // A replica's reinitialization request must not apply once the node has become the leader.
        self.reinit = None;
        let creates = matches!(s.lease, LeaseStatus::Mine { creates: true, .. });
        self.created_here = creates && (self.created_here || !self.own().has_copy());
        let epoch = s.epoch().unwrap_or(self.epoch);
        // A promotion proposes its first set without waiting for the outcome.
        self.sync_settled &= epoch == self.epoch;
        self.epoch = epoch;
        self.upstream = None;
    }

    /// Records the next step for the synchronous set. PostgreSQL must not wait for fewer standbys
    /// while a proposal that lists its current standbys may be in flight. The current set is
    /// therefore first written to the Raft log again, which invalidates any such proposal.
    pub(super) fn take_sync_step(&mut self, s: &Situation) {
        let unsettled = s.sync.barrier.clone().filter(|_| !self.sync_settled);
        self.sync_version = s.sync.version;
        self.sync_step = match (&s.sync.step, unsettled) {
            (Some(SyncStep::Apply(_)), Some(known)) => Some(SyncStep::Publish(Some(known))),
            (step, _) => step.clone(),
        };
        if matches!(self.sync_step, Some(SyncStep::Publish(_))) {
            self.sync_settled = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::FailoverRequest;
    use crate::flow::node::State;
    use crate::machine::{Machine, Record};
    use crate::node::situation::{HandOver, Requests};
    use crate::operation::ReinitOptions;

    /// Otherwise the candidate of an earlier switchover would get the lease, and a replica would be
    /// rebuilt with outdated options.
    #[test]
    fn latest_operator_request_wins() {
        let hand_over = Some((FailoverRequest::default(), Some(String::from("b"))));
        let reinit = Some(ReinitOptions::default());
        let mut node = Node { hand_over, reinit, ..Node::default() };
        let (request, candidate) = (FailoverRequest::default(), Some(String::from("c")));
        let build = ReinitOptions { from_leader: true, ..ReinitOptions::default() };
        let requests = Requests { reinitialize: true, build, ..Default::default() };
        let hand_over = Some(HandOver { request, candidate });
        let situation = Situation { hand_over, requests, ..Situation::default() };
        node.apply_situation_action(Action::TakeCandidate, &situation);
        node.apply_situation_action(Action::TakeReinit, &situation);
        assert_eq!(node.hand_over.and_then(|(_, candidate)| candidate).as_deref(), Some("c"));
        assert!(node.reinit.is_some_and(|reinit| reinit.from_leader));
    }

    /// Other eligible members are then preferred (P7).
    #[test]
    fn failed_promotion_records_timeline() {
        let (_, step) = Machine::start(Node { reserved_timeline: 4, ..Node::default() });
        let (mut node, _) = Machine::resume(Record { to: "promoting".into(), ..step.record });
        let visit = node.visit();
        node.handle(Input::Failed { visit, problem: "no guard can be armed".into() });
        assert_eq!((node.state(), node.knowledge().failed_timeline), (State::ReleasingLease, 4));
    }

    /// Otherwise two members whose scripts hang for over a ttl could starve a third member (P7).
    #[test]
    fn promotion_declined_by_script_is_recorded_as_failed() {
        let (_, step) = Machine::start(Node { reserved_timeline: 4, ..Node::default() });
        let (mut node, _) = Machine::resume(Record { to: "promoting".into(), ..step.record });
        let report = Report::Ended { flow: "promote".into(), state: "declined".into() };
        let visit = node.visit();
        node.handle(Input::Done { visit, report });
        assert_eq!((node.state(), node.knowledge().failed_timeline), (State::Withdrawing, 4));
    }
}
