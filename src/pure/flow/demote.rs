//! Demote: the code behind the names in `statecharts/demote.json`.
//!
//! Invariant: the guard stands down, and the lease goes back, only after no process of the data
//! directory is left.
use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::state::Status;
use crate::cluster::state::command::Command;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::operation::{Operation, Release, Report, StopMode};

include!(concat!(env!("OUT_DIR"), "/demote.rs"));

/// The demotion's knowledge; persisted with every transition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Demote {
    /// The first way of stopping; an immediate stop follows one that takes too long.
    pub mode: StopMode,
    /// The lease that is to be given back; `None`: it is over, or stays here.
    pub release: Option<Release>,
    /// The end of our WAL after a clean stop; `None`: PostgreSQL did not stop cleanly, or did not
    /// yet.
    pub shutdown: Option<Status>,
    /// The lease of a leader whose cluster follows another one from now on; `None`: only this node
    /// stops writing.
    #[serde(default)]
    pub hands_over: Option<u64>,
    /// Limit of the operation for an orderly stop, in ms; 0: an older version began it.
    #[serde(default)]
    pub stop_ms: Millis,
}

impl Demote {
    /// The end of a primary, or of a standby, whose cluster goes on as it is.
    pub fn new(mode: StopMode, release: Option<Release>, stop_ms: Millis) -> Demote {
        Demote { mode, release, shutdown: None, hands_over: None, stop_ms }
    }
}

/// Nothing but its own work moves it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {}

impl Implementation<Names, Input<Demote>> for Demote {
    fn allows(&self, guard: Guard, _input: &Input<Self>) -> bool {
        match guard {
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
            Delay::StopTimeout => (self.stop_ms + 15_000).max(60_000),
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

    /// Only a cluster that follows another one from now on has an end to ship and to record.
    #[test]
    fn after_a_clean_stop_comes_what_it_was_for() {
        let plain = Demote::new(StopMode::Fast, None, 0);
        let release = Some(Release { epoch: 4, reason: String::new(), hand_over_to: None });
        for (flow, first, last) in [
            (plain.clone(), State::Stopping, State::Demoted),
            (Demote { release, ..plain.clone() }, State::Stopping, State::Releasing),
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

    /// A standby that is started before the others may lack more than is allowed. Promise P2.
    #[test]
    fn the_log_learns_where_the_wal_of_a_stopped_leader_ends() {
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
