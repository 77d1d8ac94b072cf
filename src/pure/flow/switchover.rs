//! Implements the guards, actions and activities of `statecharts/switchover.json`.
//!
//! This flow runs on the outgoing leader. The arbiter's grant and the candidate's promotion
//! complete the switchover, and require no timing coordination with this flow.
use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::failover::readiness;
use crate::cluster::pooler::Drain;
use crate::cluster::state::Status;
use crate::cluster::state::command::Command;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::operation::{Operation, Report, StopMode};

include!(concat!(env!("OUT_DIR"), "/switchover.rs"));

/// The knowledge of the switchover flow, persisted with every transition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Switchover {
    /// The epoch of the lease that is handed over.
    pub epoch: u64,
    /// The member that takes over, or `None` if the arbiter chooses.
    pub candidate: Option<String>,
    /// The position of the checkpoint taken before the shutdown, or `None` if there was none yet.
    #[serde(default)]
    pub checkpoint: Option<Status>,
    /// The end of this node's WAL, or `None` if PostgreSQL has not shut down cleanly.
    pub shutdown: Option<Status>,
    /// The longest standstill of the shutdown in ms, or 0 if an older version started the flow.
    #[serde(default)]
    pub stop_ms: Millis,
    /// How to drain the poolers before the shutdown, or `None` if there is nothing to drain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<Drain>,
}

/// This flow has no events. Only its operations and delays advance it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {}

impl Implementation<Names, Input<Switchover>> for Switchover {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        match guard {
            Guard::HasPoolers => self.drain.is_some(),
            Guard::MustDrain => self.drain.is_some_and(|drain| drain.required),
            Guard::StoppedCleanly => {
                matches!(input, Input::Done { report: Report::At { .. }, .. })
            }
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        let at = match input {
            Input::Done { report: Report::At { timeline, lsn }, .. } => {
                Some(Status { optime: *lsn, timeline: *timeline })
            }
            _ => None,
        };
        match action {
            Action::NoteCheckpoint => self.checkpoint = at,
            Action::NotePosition => self.shutdown = at,
            Action::LetArbiterChoose => self.candidate = None,
            Action::NoteReceiver => {
                if let Input::Done { report: Report::Received { by }, .. } = input {
                    self.candidate = Some(by.clone());
                }
            }
        }
    }
}

impl Flow for Switchover {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "switchover";

    fn name(event: &Event) -> EventName {
        match *event {}
    }

    fn operation(&self, activity: Activity) -> Operation {
        match activity {
            Activity::HoldClients => {
                Operation::HoldClients { drain: self.drain.unwrap_or_default() }
            }
            Activity::Checkpoint => Operation::Checkpoint,
            Activity::ClearRequest => {
                Operation::Propose { command: Command::ClearFailover { expected: None } }
            }
            Activity::StopPostgres => Operation::StopPostgres { mode: StopMode::Fast },
            Activity::StopPostgresAtOnce => Operation::StopPostgres { mode: StopMode::Immediate },
            Activity::DisarmGuard => Operation::DisarmGuard,
            Activity::AwaitFollowed => self.await_ready(),
            Activity::AwaitReceived => self.await_received(self.shutdown.as_ref()),
            Activity::ReleaseLease => Operation::Propose {
                command: Command::Release {
                    epoch: self.epoch,
                    reason: String::from("switchover"),
                    shutdown: self.shutdown.clone(),
                    hand_over_to: self.candidate.clone(),
                    carried_out: true,
                },
            },
        }
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::HoldTimeout => Drain::delay_ms(self.drain),
            Delay::AwaitAnyTimeout => 1_000,
            Delay::CheckpointTimeout => 120_000,
            Delay::StopTimeout => self.stop_ms.saturating_add(15_000).max(60_000),
            Delay::AwaitTimeout => 5_000,
            Delay::FollowTimeout => readiness::WAIT_MS,
            Delay::ProposeTimeout => 10_000,
        }
    }
}

impl FollowsSituation for Switchover {}

impl Switchover {
    /// Creates the initial knowledge for a switchover of the lease `epoch`.
    pub fn new(epoch: u64, candidate: Option<String>) -> Switchover {
        Switchover { epoch, candidate, checkpoint: None, shutdown: None, stop_ms: 0, drain: None }
    }

    fn await_ready(&self) -> Operation {
        let checkpoint = self.checkpoint.as_ref().map(|at| (at.timeline, at.optime));
        Operation::AwaitReady { member: self.candidate.clone(), checkpoint }
    }

    fn await_received(&self, at: Option<&Status>) -> Operation {
        let Status { timeline, optime } = at.cloned().unwrap_or_default();
        Operation::AwaitReceived { member: self.candidate.clone(), timeline, lsn: optime }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{Machine, Record};
    use crate::postgres::wal::lsn::Lsn;

    fn at(state: &str) -> Machine<Switchover> {
        let (_, step) = Machine::start(Switchover::new(3, Some(String::from("b"))));
        Machine::resume(Record { to: String::from(state), ..step.record }).0
    }

    /// A fast shutdown that escalated to an immediate shutdown reports no WAL position.
    #[test]
    fn switchover_is_aborted_without_shutdown_checkpoint() {
        let position = Report::At { timeline: 2, lsn: Lsn(7) };
        for (report, next) in [(Report::Done, State::Clearing), (position, State::Disarming)] {
            let mut machine = at("stopping");
            let visit = machine.visit();
            assert!(machine.handle(Input::Done { visit, report }).is_some());
            assert_eq!(machine.state(), next);
            let end = machine.knowledge().shutdown.as_ref().map(|end| (end.timeline, end.optime));
            assert_eq!(end, (next == State::Disarming).then_some((2, Lsn(7))));
        }
    }

    /// The next leader's WAL position is compared with this position.
    #[test]
    fn release_carries_end_of_wal() {
        let at = |lsn| Some(Status { optime: Lsn(lsn), timeline: 2 });
        let ended = Switchover { checkpoint: at(5), shutdown: at(7), ..Switchover::new(3, None) };
        match ended.operation(Activity::ReleaseLease) {
            Operation::Propose { command: Command::Release { shutdown, .. } } => {
                assert_eq!(shutdown, at(7));
            }
            other => panic!("{other:?}"),
        }
    }

    /// The candidate only has to keep up until the shutdown. Afterwards it must have all WAL (P2).
    #[test]
    fn candidate_must_receive_end_of_wal() {
        let at = |lsn| Some(Status { optime: Lsn(lsn), timeline: 2 });
        let ended = Switchover { checkpoint: at(5), shutdown: at(7), ..Switchover::new(3, None) };
        let ready = Operation::AwaitReady { member: None, checkpoint: Some((2, Lsn(5))) };
        assert_eq!(ended.operation(Activity::AwaitFollowed), ready);
        let received = Operation::AwaitReceived { member: None, timeline: 2, lsn: Lsn(7) };
        assert_eq!(ended.operation(Activity::AwaitReceived), received);
    }

    #[test]
    fn primary_stops_only_for_ready_member_even_if_checkpoint_fails() {
        let mut machine = at("checkpointing");
        let visit = machine.visit();
        machine.handle(Input::Failed { visit, problem: "too many clients".into() });
        assert_eq!(machine.state(), State::AwaitingCandidate);
        let (visit, report) = (machine.visit(), Report::Received { by: String::from("c") });
        machine.handle(Input::Done { visit, report });
        assert_eq!(machine.state(), State::Stopping);
        assert_eq!(machine.knowledge().candidate.as_deref(), Some("c"));
    }

    /// Spec: POO-2, POO-3.
    #[test]
    fn undrained_poolers_cancel_only_a_switchover_that_requires_draining() {
        for (required, next) in [(false, State::Stopping), (true, State::Clearing)] {
            let drain = Some(Drain { timeout_ms: 2_000, required });
            let (_, step) = Machine::start(Switchover { drain, ..Switchover::new(3, None) });
            let record = Record { to: "awaiting_candidate".into(), ..step.record };
            let (mut machine, _) = Machine::resume(record);
            let (visit, report) = (machine.visit(), Report::Received { by: "b".into() });
            machine.handle(Input::Done { visit, report });
            assert_eq!(machine.state(), State::Holding);
            let visit = machine.visit();
            machine.handle(Input::Failed { visit, problem: "a transaction is open".into() });
            assert_eq!(machine.state(), next);
        }
    }

    /// During a pause the arbiter does not choose a leader, so the member that has received all WAL
    /// is named explicitly.
    #[test]
    fn member_with_all_wal_becomes_candidate() {
        let mut machine = at("awaiting_any");
        let visit = machine.visit();
        let report = Report::Received { by: String::from("c") };
        assert!(machine.handle(Input::Done { visit, report }).is_some());
        assert_eq!(machine.state(), State::HandingOver);
        assert_eq!(machine.knowledge().candidate.as_deref(), Some("c"));
    }

    /// After an immediate shutdown it is unknown how much WAL the candidate lacks.
    #[test]
    fn switchover_is_aborted_after_immediate_shutdown() {
        let candidate = Some(String::from("b"));
        let (_, step) = Machine::start(Switchover::new(3, candidate));
        let immediate = Record { to: String::from("stopping_at_once"), ..step.record };
        let (mut machine, _) = Machine::resume(immediate);
        let visit = machine.visit();
        assert!(machine.handle(Input::Done { visit, report: Report::Done }).is_some());
        assert_eq!(machine.state(), State::Clearing);
        assert!(matches!(
            machine.knowledge().operation(Activity::ClearRequest),
            Operation::Propose { command: Command::ClearFailover { expected: None } }
        ));
    }
}
