//! Implements the guards, actions and activities of `statecharts/restart.json`.
use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::pooler::Drain;
use crate::cluster::stop::CHECKPOINT_STANDSTILL_MS;
use crate::cluster::sync::LEAVE_MS;
use crate::machine::any::Occurrence;
use crate::machine::{Flow, FollowsSituation, Input, describe_timeout};
use crate::operation::{Operation, Report, StartAs, StopMode};

include!(concat!(env!("OUT_DIR"), "/restart.rs"));

/// The knowledge of the restart flow, persisted with every transition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Restart {
    /// The role in which PostgreSQL is started.
    pub start_as: StartAs,
    /// Whether PostgreSQL exited unexpectedly, so that there is nothing to stop.
    pub crashed: bool,
    /// The start timeout in ms, after which another member should become the leader if one can. 0
    /// means immediately.
    pub start_timeout_ms: Millis,
    #[serde(default)]
    pub timed_out: bool,
    /// Whether another member could take over, according to the latest facts.
    #[serde(default)]
    pub another_can_lead: bool,
    /// The longest standstill of the shutdown in ms, or 0 if an older version started the flow.
    #[serde(default)]
    pub stop_ms: Millis,
    /// How to drain the poolers before the shutdown, or `None` if there is nothing to drain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<Drain>,
}

/// The events of the restart flow, other than the results of its operations.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    /// Sent when `another_can_lead` changes.
    SituationChanged { another_can_lead: bool },
}

impl Implementation<Names, Input<Restart>> for Restart {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        match guard {
            Guard::HasPoolers => self.drain.is_some(),
            Guard::HasDied => self.crashed,
            Guard::IsStandby => matches!(self.start_as, StartAs::Standby { .. }),
            Guard::IsToGiveWay => self.timed_out && another_can_lead_event(input),
            Guard::MayFail => !self.is_primary() || self.another_can_lead,
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        match action {
            Action::NoteWhetherAnotherCanLead => {
                self.another_can_lead = another_can_lead_event(input)
            }
            Action::NoteTimeout => self.timed_out = true,
        }
    }
}

fn another_can_lead_event(input: &Input<Restart>) -> bool {
    matches!(input, Input::Event(Event::SituationChanged { another_can_lead: true }))
}

impl Restart {
    pub fn new(start_as: StartAs, crashed: bool, start_timeout_ms: Millis) -> Restart {
        Restart {
            start_as,
            crashed,
            start_timeout_ms,
            timed_out: false,
            another_can_lead: false,
            stop_ms: 0,
            drain: None,
        }
    }

    fn is_primary(&self) -> bool {
        matches!(self.start_as, StartAs::Primary { .. })
    }
}

impl Flow for Restart {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "restart";

    fn name(event: &Event) -> EventName {
        match event {
            Event::SituationChanged { .. } => EventName::SituationChanged,
        }
    }

    fn operation(&self, activity: Activity) -> Operation {
        match activity {
            Activity::WriteBuffers => Operation::WriteBuffers,
            Activity::HoldClients => {
                Operation::HoldClients { drain: self.drain.unwrap_or_default() }
            }
            Activity::LeaveSynchronousSet => Operation::LeaveSynchronousSet,
            Activity::StopPostgres => Operation::StopPostgres { mode: StopMode::Fast },
            Activity::ArmGuard => match &self.start_as {
                StartAs::Primary { epoch } | StartAs::Restored { epoch, .. } => {
                    Operation::ArmGuard { epoch: *epoch }
                }
                StartAs::Standby { .. } => Operation::DisarmGuard,
            },
            Activity::StartPostgres => Operation::StartPostgres { start_as: self.start_as.clone() },
        }
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::CheckpointTimeout => CHECKPOINT_STANDSTILL_MS,
            Delay::HoldTimeout => Drain::delay_ms(self.drain),
            Delay::LeaveDelay => LEAVE_MS,
            Delay::StopTimeout => self.stop_ms.saturating_add(15_000).max(120_000),
            Delay::GuardTimeout => 10_000,
            Delay::StartTimeout => self.start_timeout_ms,
        }
    }

    /// The `node` flow continues such a start as a recovery, which gets only the rest of
    /// `primary_start_timeout`.
    fn report_of_failure(&self, error: Option<&str>) -> Option<Report> {
        (self.timed_out && !self.crashed && self.is_primary()).then(|| {
            let timeout = || describe_timeout(Delay::StartTimeout.name());
            let problem = error.map_or_else(timeout, String::from).into();
            Report::StartOverdue { waited_ms: self.start_timeout_ms, problem }
        })
    }
}

impl FollowsSituation for Restart {
    fn event_of(&self, what: Occurrence<'_>) -> Option<Event> {
        let Occurrence::Situation(situation) = what else { return None };
        let another_can_lead = situation.policy.another_can_lead;
        let has_changed = another_can_lead != self.another_can_lead;
        has_changed.then_some(Event::SituationChanged { another_can_lead })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Machine;
    use crate::node::situation::{Policy, Situation};

    fn starting(start_as: StartAs) -> Machine<Restart> {
        let (mut machine, _) = Machine::start(Restart::new(start_as, true, 0));
        let visit = machine.visit();
        handle(&mut machine, Input::Done { visit, report: Report::Done });
        assert_eq!(machine.state(), State::Starting);
        machine
    }

    fn handle(machine: &mut Machine<Restart>, input: Input<Restart>) -> State {
        machine.handle(input);
        machine.state()
    }

    fn elapsed(machine: &mut Machine<Restart>) -> State {
        let visit = machine.visit();
        handle(machine, Input::Elapsed { visit, delay: Delay::StartTimeout })
    }

    fn another_can_lead_event(machine: &mut Machine<Restart>, another_can_lead: bool) -> State {
        handle(machine, Input::Event(Event::SituationChanged { another_can_lead }))
    }

    /// The situation is delivered on every HA loop iteration.
    #[test]
    fn event_is_sent_only_when_another_can_lead_changes() {
        let known = Restart::new(StartAs::Primary { epoch: 3 }, true, 0);
        let is_event = |another_can_lead| {
            let policy = Policy { another_can_lead, ..Policy::default() };
            let situation = Situation { policy, ..Situation::default() };
            known.event_of(Occurrence::Situation(&situation)).is_some()
        };
        assert!(is_event(true) && !is_event(false));
    }

    /// Spec: QC-6.
    #[test]
    fn standby_leaves_synchronous_set_before_stopping() {
        let start = |start_as| {
            let (mut machine, _) = Machine::start(Restart::new(start_as, false, 0));
            assert_eq!(machine.activity(), Some(Activity::WriteBuffers));
            let visit = machine.visit();
            machine.handle(Input::Done { visit, report: Report::Done });
            machine
        };
        assert_eq!(start(StartAs::Primary { epoch: 3 }).state(), State::Stopping);
        let mut standby = start(StartAs::Standby { source: None });
        assert_eq!(standby.state(), State::LeavingSynchronousSet);
        let visit = standby.visit();
        let late = Input::Elapsed { visit, delay: Delay::LeaveDelay };
        assert_eq!(
            handle(&mut standby, late),
            State::Stopping,
            "the restart proceeds even if the last standby stays in the set"
        );
    }

    /// Spec: PR-11.
    #[test]
    fn slow_primary_yields_only_if_another_member_can_lead() {
        let mut alone = starting(StartAs::Primary { epoch: 3 });
        let visit = alone.visit();
        assert_eq!(elapsed(&mut alone), State::Starting, "no other member can become leader");
        assert_eq!(another_can_lead_event(&mut alone, false), State::Starting);
        assert_eq!(alone.visit(), visit, "the start continues");
        assert_eq!(another_can_lead_event(&mut alone, true), State::Failed);
        let mut replaced = starting(StartAs::Primary { epoch: 3 });
        assert_eq!(
            another_can_lead_event(&mut replaced, true),
            State::Starting,
            "the start timeout has not expired"
        );
        assert_eq!(elapsed(&mut replaced), State::Failed);
        let mut replica = starting(StartAs::Standby { source: None });
        assert_eq!(elapsed(&mut replica), State::Failed);
    }
}
