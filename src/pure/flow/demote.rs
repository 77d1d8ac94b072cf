//! Implements the guards, actions and activities of `statecharts/demote.json`.
//!
//! Invariant: the guard is disarmed and the lease is released only after all processes using the
//! data directory have exited.
use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::pooler::Drain;
use crate::cluster::state::Status;
use crate::cluster::state::command::Command;
use crate::cluster::stop::CHECKPOINT_STANDSTILL_MS;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::operation::{Operation, Release, Report, StopMode};

include!(concat!(env!("OUT_DIR"), "/demote.rs"));

/// The knowledge of the demotion flow, persisted with every transition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Demote {
    /// The initial shutdown mode. If that shutdown takes too long, an immediate shutdown follows.
    pub mode: StopMode,
    /// The lease to release, or `None` if it has ended or this node keeps it.
    pub release: Option<Release>,
    /// The end of this node's WAL, or `None` if PostgreSQL has not shut down cleanly.
    pub shutdown: Option<Status>,
    /// The leader's lease epoch if the whole cluster is becoming a standby cluster, or `None` if
    /// only this node stops accepting writes.
    #[serde(default)]
    pub hands_over: Option<u64>,
    /// The longest standstill of the shutdown in ms, or 0 if an older version started the flow.
    #[serde(default)]
    pub stop_ms: Millis,
    /// How to drain the poolers before the shutdown, or `None` if there is nothing to drain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<Drain>,
    /// Whether the server must not accept writes during a preceding checkpoint.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_urgent: bool,
}

impl Demote {
    /// Creates a flow that stops a primary or a standby without changing the role of the cluster.
    pub fn new(mode: StopMode, release: Option<Release>, stop_ms: Millis) -> Demote {
        Demote {
            mode,
            release,
            shutdown: None,
            hands_over: None,
            stop_ms,
            drain: None,
            is_urgent: false,
        }
    }
}

/// This flow has no events. Only its operations and delays advance it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {}

impl Implementation<Names, Input<Demote>> for Demote {
    fn allows(&self, guard: Guard, _input: &Input<Self>) -> bool {
        match guard {
            Guard::IsPlanned => self.mode == StopMode::Fast && !self.is_urgent,
            Guard::HasPoolers => self.drain.is_some(),
            Guard::GivesLeaseBack => self.release.is_some(),
            Guard::HandsClusterOver => self.hands_over.is_some(),
            Guard::HasShutdownCheckpoint => self.hands_over.is_some() && self.shutdown.is_some(),
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        match (action, input) {
            (Action::NotePosition, Input::Done { report: Report::At { timeline, lsn }, .. }) => {
                self.shutdown = Some(Status { optime: *lsn, timeline: *timeline });
            }
            (Action::NotePosition, _) => {}
        }
    }
}

impl Flow for Demote {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "demote";

    fn name(event: &Event) -> EventName {
        match *event {}
    }

    fn operation(&self, activity: Activity) -> Operation {
        match activity {
            Activity::WriteBuffers => Operation::WriteBuffers,
            Activity::HoldClients => {
                Operation::HoldClients { drain: self.drain.unwrap_or_default() }
            }
            Activity::StopPostgres => Operation::StopPostgres { mode: self.mode },
            Activity::StopPostgresAtOnce => Operation::StopPostgres { mode: StopMode::Immediate },
            Activity::DisarmGuard => Operation::DisarmGuard,
            Activity::Checkpoint => Operation::Checkpoint,
            Activity::ShipWal => {
                let end = self.shutdown.clone().unwrap_or_default();
                Operation::ShipWal { timeline: end.timeline, lsn: end.optime }
            }
            Activity::RecordHandover => Operation::Propose {
                command: Command::Demoted {
                    epoch: self.hands_over.unwrap_or_default(),
                    shutdown: self.shutdown.clone().unwrap_or_default(),
                },
            },
            Activity::ReleaseLease => {
                let release = self.release.clone().unwrap_or_else(|| Release {
                    epoch: 0,
                    reason: String::new(),
                    hand_over_to: None,
                });
                Operation::Propose {
                    command: Command::Release {
                        epoch: release.epoch,
                        reason: release.reason,
                        shutdown: self.shutdown.clone(),
                        hand_over_to: release.hand_over_to,
                        carried_out: false,
                    },
                }
            }
        }
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::CheckpointTimeout => CHECKPOINT_STANDSTILL_MS,
            Delay::HoldTimeout => Drain::delay_ms(self.drain),
            Delay::StopTimeout => self.stop_ms.saturating_add(15_000).max(60_000),
            Delay::GuardTimeout => 10_000,
            Delay::ShipTimeout => 60_000,
        }
    }
}

impl FollowsSituation for Demote {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{Machine, Record};
    use crate::postgres::wal::lsn::Lsn;

    /// The final WAL is shipped and its position recorded only on demotion to a standby cluster.
    #[test]
    fn step_after_clean_stop_depends_on_purpose() {
        let plain = Demote::new(StopMode::Fast, None, 0);
        let release = Some(Release { epoch: 4, reason: String::new(), hand_over_to: None });
        for (flow, first, last) in [
            (
                Demote { mode: StopMode::Immediate, ..plain.clone() },
                State::Stopping,
                State::Demoted,
            ),
            (Demote { is_urgent: true, ..plain.clone() }, State::Stopping, State::Demoted),
            (Demote { release, ..plain.clone() }, State::WritingBuffers, State::Releasing),
            (Demote { hands_over: Some(4), ..plain }, State::Checkpointing, State::Shipping),
        ] {
            let (machine, step) = Machine::start(flow);
            assert_eq!(machine.state(), first);
            let (mut machine, _) = Machine::resume(Record { to: "stopping".into(), ..step.record });
            for report in [Report::At { timeline: 2, lsn: Lsn(7) }, Report::Done] {
                let visit = machine.visit();
                assert!(machine.handle(Input::Done { visit, report }).is_some());
            }
            assert_eq!(machine.state(), last);
            let end = Status { optime: Lsn(7), timeline: 2 };
            assert_eq!(machine.knowledge().shutdown, Some(end));
        }
    }

    /// The poolers would otherwise keep their clients waiting during the checkpoint.
    #[test]
    fn buffers_are_written_before_poolers_are_held() {
        let drain = Some(Drain::default());
        let (mut machine, _) =
            Machine::start(Demote { drain, ..Demote::new(StopMode::Fast, None, 0) });
        assert_eq!(machine.activity(), Some(Activity::WriteBuffers));
        let visit = machine.visit();
        machine.handle(Input::Done { visit, report: Report::Done });
        assert_eq!(machine.state(), State::Holding);
    }

    /// A standby that is started before the other members may lag by more than is allowed (P2).
    #[test]
    fn release_records_shutdown_position() {
        let end = Some(Status { optime: Lsn(7), timeline: 2 });
        let release = Some(Release { epoch: 4, reason: String::new(), hand_over_to: None });
        let ended = Demote { shutdown: end.clone(), ..Demote::new(StopMode::Fast, release, 0) };
        match ended.operation(Activity::ReleaseLease) {
            Operation::Propose { command: Command::Release { shutdown, .. } } => {
                assert_eq!(shutdown, end);
            }
            other => panic!("{other:?}"),
        }
    }
}
