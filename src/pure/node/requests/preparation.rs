//! Withholds the request for a planned stop from the flows until a checkpoint has been written.
//!
//! That checkpoint can take minutes. It runs in the background, so the `node` flow keeps maintaining
//! the synchronous set, following the leader and accepting a promotion (P10).
pub mod clients;

use crate::cluster::Millis;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::slots::watch::SlotWatch;
use crate::cluster::state::ClusterState;
use crate::cluster::stop::CHECKPOINT_STANDSTILL_MS;
use crate::flow::node::State;
use crate::node::situation::{HandOver, Situation};
use clients::{ClientWait, Verdict};

/// The reason for a planned stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    SiteHandover,
    Switchover,
    DaemonStop,
    Restart,
}

/// How a background checkpoint has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Written,
    Failed,
    Stalled,
}

#[derive(Clone, Debug)]
struct Run {
    purpose: Purpose,
    began: Millis,
    /// The requested switchover, with the last candidate that could take over.
    hand_over: Option<HandOver>,
    outcome: Option<Outcome>,
}

/// The steps that precede a planned stop in one daemon. The driver passes each situation to
/// `clients`, and then to [`StopPreparation::review`] for the checkpoint.
#[derive(Clone, Debug, Default)]
pub struct StopPreparation {
    pub slots: SlotWatch,
    pub clients: ClientWait,
    /// The number of the latest run. The outcome of an earlier run is dropped.
    number: u64,
    run: Option<Run>,
}

impl StopPreparation {
    /// Removes the requests from `s` that must wait for the checkpoint. Returns the number of the
    /// run that the driver must begin now, if any.
    ///
    /// `state` is `None` unless the `node` flow is running. `is_in_service` applies
    /// [`crate::cluster::stop::is_in_service`] to this member.
    pub fn review(
        &mut self,
        s: &mut Situation,
        (state, cluster): (Option<State>, &ClusterState),
        is_in_service: impl FnOnce() -> bool,
        now: Millis,
    ) -> Option<u64> {
        use State::*;
        let is_primary = is_primary(state);
        let serves = match state {
            Some(Following | Retargeting | Detaching | Comparing) => true,
            Some(DivergenceUnknown | StandbyLeading) => true,
            // A standby passes through these states after a failed operation.
            Some(WaitingToRetry | Inspecting | Deciding) => self.running().is_some(),
            // The flows of these states read the outcome.
            Some(Restarting | SwitchingOver | SteppingDown | ShuttingDown | FailingOverAtStop)
                if self.outcome().is_some() =>
            {
                return None;
            }
            _ => is_primary,
        };
        // The wait for clients has withheld the request, which still needs its checkpoint (P9).
        if serves && self.running().is_some() && self.clients.verdict() == Some(Verdict::Wait) {
            return None;
        }
        let known = self.run.take();
        if let Some(run) = &known {
            keep_candidate(s, run.hand_over.as_ref(), run.outcome.is_some(), cluster);
        }
        let purpose = purpose(s, is_primary).filter(|_| serves && s.local.postmaster_alive)?;
        let is_new = known.is_none();
        if is_new && matches!(purpose, Purpose::DaemonStop | Purpose::Restart) && !is_in_service() {
            return None;
        }
        let (began, outcome) = known.map_or((now, None), |run| (run.began, run.outcome));
        self.run = Some(Run { purpose, began, hand_over: s.hand_over.clone(), outcome });
        self.number += u64::from(is_new);
        if outcome.is_none() {
            (s.requests.stop, s.requests.restart) = (false, false);
            s.hand_over.take_if(|it| is_primary && it.candidate.is_some());
            s.standby.remote.take_if(|_| purpose == Purpose::SiteHandover);
        } else if outcome == Some(Outcome::Stalled) && purpose == Purpose::Switchover {
            // The shutdown would hang too, so the flow must reject the request.
            s.hand_over.iter_mut().for_each(|it| it.candidate = None);
        }
        is_new.then_some(self.number)
    }

    fn running(&self) -> Option<&Run> {
        self.run.as_ref().filter(|run| run.outcome.is_none())
    }

    /// Returns the standstill in ms after which this run has stalled, or `None` if no request waits
    /// for the run any more.
    pub fn standstill_ms(&self, number: u64) -> Option<Millis> {
        Some(match self.running().filter(|_| number == self.number)?.purpose {
            Purpose::Switchover => 120_000,
            Purpose::SiteHandover => 60_000,
            Purpose::DaemonStop | Purpose::Restart => CHECKPOINT_STANDSTILL_MS,
        })
    }

    pub fn end(&mut self, number: u64, outcome: Outcome) {
        if let Some(run) = self.run.as_mut().filter(|_| number == self.number) {
            run.outcome = Some(outcome);
        }
    }

    /// Returns the outcome of the checkpoint for the current stop. Without an outcome, for example
    /// after a restart of the daemon, the flow writes the checkpoint itself.
    pub fn outcome(&self) -> Option<Outcome> {
        self.run.as_ref()?.outcome
    }

    /// Returns true if [`StopPreparation::review`] may have changed the last situation.
    pub fn is_active(&self) -> bool {
        self.run.is_some() || self.clients.is_active()
    }

    /// Returns the phase of the request that is waiting. A stop of the daemon has no phase.
    pub fn phase(&self) -> Option<Phase> {
        let Some(run) = self.running() else { return self.clients.phase() };
        match run.purpose {
            Purpose::Switchover => Some(Phase::Demoting),
            Purpose::Restart => Some(Phase::Restarting),
            Purpose::SiteHandover | Purpose::DaemonStop => None,
        }
    }

    /// Shows the waiting request and the slot gaps in the member's report.
    pub fn describe(&self, facts: &mut Facts, now: Millis) {
        self.slots.describe(facts);
        self.clients.describe(facts, now);
        if let Some((phase, run)) = self.phase().zip(self.running()) {
            (facts.phase, facts.phase_ms) = (phase, now.saturating_sub(run.began));
        }
    }
}

fn is_primary(state: Option<State>) -> bool {
    use State::*;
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
        () => s.requests.restart.then_some(Purpose::Restart),
    }
}

/// Keeps an accepted switchover although its schedule has become overdue or its candidate is briefly
/// unavailable. The `switchover` flow checks the candidate again, but not the synchronous set.
fn keep_candidate(
    s: &mut Situation,
    accepted: Option<&HandOver>,
    is_wait_over: bool,
    cluster: &ClusterState,
) {
    let Some(accepted) = accepted else { return };
    let is_lost = |it: &&mut HandOver| it.request == accepted.request && it.candidate.is_none();
    if let Some(current) = s.hand_over.as_mut().filter(is_lost) {
        let must_be_synchronous = is_wait_over && accepted.request.leader.is_some();
        let sync = cluster.sync.as_ref().filter(|_| must_be_synchronous);
        let is_allowed = |name: &String| sync.is_none_or(|sync| sync.sync_standby.contains(name));
        current.candidate = accepted.candidate.clone().filter(is_allowed);
    }
}

#[cfg(test)]
mod tests;
