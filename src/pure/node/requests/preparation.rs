//! Runs the `planned_stop` flow for the daemon and for the simulator, and reports its progress in
//! the situation. The drivers write the checkpoint.
pub mod clients;

use std::io;

use crate::cluster::Millis;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::slots::watch::{Observation, SlotWatch};
use crate::cluster::state::ClusterState;
use crate::cluster::stop::CHECKPOINT_STANDSTILL_MS;
use crate::flow::node;
use crate::flow::planned_stop::{
    ClientDecision, Cue, Event, NodeActivity, Outcome, PlannedStop, Purpose, Request, State,
};
use crate::machine::Machine;
use crate::machine::any::{self, AnyJournal, AnyMachine};
use crate::node::situation::{HandOver, Preparation, Situation};
use clients::ClientWait;

/// What a driver knows about its member in addition to the situation.
pub struct Member<'a> {
    /// The state of the `node` flow, or `None` unless that flow is running.
    pub state: Option<node::State>,
    pub observation: Observation<'a>,
    /// Whether the daemon has received a second stop signal.
    pub is_hurried: bool,
    /// The result of [`crate::cluster::stop::is_in_service`] for this member.
    pub is_in_service: bool,
}

/// The `planned_stop` flow of one daemon.
#[derive(Clone, Debug, Default)]
pub struct StopPreparation {
    pub slots: SlotWatch,
    pub clients: ClientWait,
    /// The current or last run of the flow.
    machine: Option<Machine<PlannedStop>>,
    /// The number of the latest checkpoint. The outcome of an earlier one is dropped.
    number: u64,
    began: Millis,
    /// The outcome of that checkpoint, until the flow has received it.
    ended: Option<Outcome>,
}

impl StopPreparation {
    /// Advances the flow, and records its progress in `s`. Returns the number of the checkpoint that
    /// the driver must begin now, if any.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written. The driver must then fence the node.
    pub fn review(
        &mut self,
        s: &mut Situation,
        member: &Member,
        journal: &mut dyn AnyJournal,
    ) -> io::Result<Option<u64>> {
        if let Some(outcome) = self.ended.take() {
            self.deliver(Event::CheckpointEnded(outcome), journal)?;
        }
        let cue = self.cue(s, member);
        let was_checkpointing = self.state() == State::Checkpointing;
        if self.state() != State::Ended {
            self.deliver(Event::SituationChanged(cue), journal)?;
        } else if cue.has_work() {
            let known = PlannedStop { request: cue.request, outcome: None };
            self.machine = Some(any::start_typed(known, journal)?);
        }
        s.preparation = self.progress();
        let begins = !was_checkpointing && self.state() == State::Checkpointing;
        if begins {
            (self.number, self.began) = (self.number + 1, member.observation.now);
        }
        Ok(begins.then_some(self.number))
    }

    fn cue(&mut self, s: &mut Situation, member: &Member) -> Cue {
        let Member { state, ref observation, is_hurried, is_in_service } = *member;
        if let Some(accepted) = self.request().and_then(|it| it.hand_over.as_ref()) {
            keep_candidate(s, accepted, self.outcome().is_some(), observation.cluster);
        }
        self.slots.observe(observation);
        self.clients.review(s, state, observation, is_hurried);
        let purpose = purpose(s, is_primary(state)).filter(|_| s.local.postmaster_alive);
        let (hand_over, clients) = (self.hand_over_to_record(s), self.clients.decision());
        let request = Request { purpose, hand_over, clients };
        Cue { request, node: activity(state), is_in_service }
    }

    /// Under load, the best candidate changes with every report. Each change would be a journal
    /// record (P12), so the flow keeps its first candidate until the checkpoint has ended.
    fn hand_over_to_record(&self, s: &Situation) -> Option<HandOver> {
        let current = s.hand_over.as_ref()?;
        let is_kept = |it: &&HandOver| {
            self.state() == State::Checkpointing
                && it.request == current.request
                && it.candidate.is_some()
        };
        let accepted = self.request().and_then(|it| it.hand_over.as_ref());
        Some(accepted.filter(is_kept).unwrap_or(current).clone())
    }

    fn deliver(&mut self, event: Event, journal: &mut dyn AnyJournal) -> io::Result<()> {
        let Some(machine) = &mut self.machine else { return Ok(()) };
        any::deliver::<PlannedStop>(machine, event, journal).map(drop)
    }

    /// Returns the current or last run of the flow.
    pub fn machine(&self) -> Option<&dyn AnyMachine> {
        self.machine.as_ref().map(|machine| machine as &dyn AnyMachine)
    }

    fn state(&self) -> State {
        self.machine.as_ref().map_or(State::Ended, Machine::state)
    }

    fn request(&self) -> Option<&Request> {
        Some(&self.machine.as_ref().filter(|it| !it.is_ended())?.knowledge().request)
    }

    fn progress(&self) -> Preparation {
        let Some(request) = self.request() else { return Preparation::Done };
        match self.state() {
            State::AwaitingClients => Preparation::AwaitingClients,
            State::Checkpointing if request.clients == Some(ClientDecision::Wait) => {
                Preparation::AwaitingClients
            }
            State::Checkpointing => Preparation::Checkpointing,
            State::Refused => Preparation::SwitchoverRefused,
            State::Stalled if request.purpose == Some(Purpose::Switchover) => {
                Preparation::SwitchoverRefused
            }
            _ => Preparation::Done,
        }
    }

    /// Returns the purpose of the running checkpoint.
    fn running(&self) -> Option<Purpose> {
        self.request()?.purpose.filter(|_| self.state() == State::Checkpointing)
    }

    /// Returns the standstill in ms after which this checkpoint has stalled, or `None` if no request
    /// waits for it any more.
    pub fn standstill_ms(&self, number: u64) -> Option<Millis> {
        Some(match self.running().filter(|_| number == self.number && self.ended.is_none())? {
            Purpose::Switchover => 120_000,
            Purpose::SiteHandover => 60_000,
            Purpose::DaemonStop | Purpose::Restart => CHECKPOINT_STANDSTILL_MS,
        })
    }

    /// Records the end of a checkpoint. The driver must then build a new situation.
    pub fn end(&mut self, number: u64, outcome: Outcome) {
        if self.standstill_ms(number).is_some() {
            self.ended = Some(outcome);
        }
    }

    /// Returns the outcome of the checkpoint for the current stop. Without an outcome, for example
    /// after a restart of the daemon, the flow that stops the server writes the checkpoint itself.
    pub fn outcome(&self) -> Option<Outcome> {
        self.machine.as_ref()?.knowledge().outcome
    }

    /// Returns true if the next [`StopPreparation::review`] may differ although only time has passed.
    pub fn is_active(&self) -> bool {
        self.request().is_some() || self.clients.is_active()
    }

    /// Returns the phase of the request that is waiting. A stop of the daemon has no phase.
    pub fn phase(&self) -> Option<Phase> {
        match self.running() {
            Some(Purpose::Switchover) => Some(Phase::Demoting),
            Some(Purpose::Restart) => Some(Phase::Restarting),
            Some(Purpose::SiteHandover | Purpose::DaemonStop) => None,
            None => self.clients.phase(),
        }
    }

    /// Shows the waiting request and the slot gaps in the member's report.
    pub fn describe(&self, facts: &mut Facts, now: Millis) {
        self.slots.describe(facts);
        self.clients.describe(facts, now);
        if let Some(phase) = self.phase().filter(|_| self.running().is_some()) {
            (facts.phase, facts.phase_ms) = (phase, now.saturating_sub(self.began));
        }
    }
}

fn activity(state: Option<node::State>) -> NodeActivity {
    use node::State::*;
    match state {
        Some(Following | Retargeting | Detaching | Comparing) => NodeActivity::Serving,
        Some(DivergenceUnknown | StandbyLeading) => NodeActivity::Serving,
        Some(WaitingToRetry | Inspecting | Deciding) => NodeActivity::Retrying,
        Some(Restarting | SwitchingOver | SteppingDown) => NodeActivity::Stopping,
        Some(ShuttingDown | FailingOverAtStop) => NodeActivity::Stopping,
        _ if is_primary(state) => NodeActivity::Serving,
        _ => NodeActivity::Other,
    }
}

fn is_primary(state: Option<node::State>) -> bool {
    use node::State::*;
    matches!(state, Some(Leading | AdjustingSync | RejectingSwitchover | ForgettingRemote))
}

fn purpose(s: &Situation, is_primary: bool) -> Option<Purpose> {
    let has_candidate = s.hand_over.as_ref().is_some_and(|it| it.candidate.is_some());
    match () {
        // The daemon exits and leaves PostgreSQL running.
        () if s.requests.stop && s.policy.paused && !s.policy.pause_ends => None,
        () if is_primary && s.standby.remote.is_some() && !s.policy.paused => {
            Some(Purpose::SiteHandover)
        }
        () if is_primary && has_candidate => Some(Purpose::Switchover),
        () if s.requests.stop => Some(Purpose::DaemonStop),
        () => s.requests.wants_restart().then_some(Purpose::Restart),
    }
}

/// Keeps an accepted switchover although its schedule has become overdue or its candidate is briefly
/// unavailable. The `switchover` flow checks the candidate again, but not the synchronous set.
fn keep_candidate(
    s: &mut Situation,
    accepted: &HandOver,
    is_wait_over: bool,
    cluster: &ClusterState,
) {
    let is_lost = |it: &&mut HandOver| it.request == accepted.request && it.candidate.is_none();
    if let Some(current) = s.hand_over.as_mut().filter(is_lost) {
        let must_be_synchronous = is_wait_over && accepted.request.leader.is_some();
        let sync = cluster.sync.as_ref().filter(|_| must_be_synchronous);
        let is_allowed = |name: &String| sync.is_none_or(|sync| sync.sync_standby.contains(name));
        current.candidate = accepted.candidate.clone().filter(is_allowed);
    }
}

#[cfg(test)]
pub(in crate::node) mod tests;
