//! Implements the guards, actions and activities of `statecharts/promote.json`.
//!
//! Invariant (promise P1): the guard is armed for exactly this epoch before PostgreSQL leaves
//! recovery.
use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::state::HistoryRow;
use crate::cluster::state::command::Command;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::operation::{Operation, Report, StartAs};
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

include!(concat!(env!("OUT_DIR"), "/promote.rs"));

const HOUR_MS: Millis = 3_600_000;

/// The knowledge of the promotion flow, persisted with every transition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Promote {
    /// The epoch of the lease under which this node becomes the leader.
    pub epoch: u64,
    /// This node's name.
    pub node: String,
    pub pre_promote: bool,
    /// Whether PostgreSQL is stopped and must first be started as a standby.
    pub start_needed: bool,
    /// The timeline reserved for this promotion, or 0 for the next timeline.
    #[serde(default)]
    pub set_aside: u32,
    /// The new timeline, or 0 before the promotion.
    pub timeline: u32,
    /// The history of the new timeline, oldest switch first. It is empty before the promotion and
    /// if the timeline has no parent. Older switches that the replicated state has may be omitted.
    #[serde(default)]
    pub way: Vec<Switch>,
}

/// This flow has no events. Only its operations and delays advance it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {}

impl Implementation<Names, Input<Promote>> for Promote {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        match guard {
            Guard::HasPrePromote => self.pre_promote,
            Guard::StartIsNeeded => self.start_needed,
            Guard::HasLedBefore => matches!(input, Input::Done { report: Report::HasLed, .. }),
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        match (action, input) {
            (
                Action::NotePosition,
                Input::Done { report: Report::Promoted { timeline, way }, .. },
            ) => {
                (self.timeline, self.way) = (*timeline, way.clone());
            }
            (Action::NotePosition, _) => {}
        }
    }
}

impl Promote {
    /// Returns the history row for the parent timeline, as recorded in the timeline history file.
    fn history_row(&self) -> HistoryRow {
        let left = self.way.last().copied().unwrap_or(Switch { timeline: 0, at: Lsn(0) });
        HistoryRow {
            timeline: left.timeline,
            lsn: left.at,
            reason: String::from("no recovery target specified"),
            timestamp: String::new(),
            new_leader: self.node.clone(),
        }
    }
}

impl Flow for Promote {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "promote";

    fn name(event: &Event) -> EventName {
        match *event {}
    }

    fn operation(&self, activity: Activity) -> Operation {
        match activity {
            Activity::ArmGuard => Operation::ArmGuard { epoch: self.epoch },
            Activity::RunPrePromote => Operation::RunPrePromote,
            Activity::StartStandby => {
                Operation::StartPostgres { start_as: StartAs::Standby { source: None } }
            }
            Activity::Promote => Operation::Promote { timeline: self.set_aside },
            Activity::RecordHistory => Operation::Propose {
                command: Command::AddHistory {
                    row: self.history_row(),
                    timeline: self.timeline,
                    way: self.way.clone(),
                },
            },
        }
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::GuardTimeout => 10_000,
            Delay::ScriptTimeout => 300_000,
            Delay::StartTimeout => 300_000,
            // The operation itself fails as soon as replay stops making progress.
            Delay::PromoteTimeout => 25 * HOUR_MS,
        }
    }
}

impl FollowsSituation for Promote {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{Machine, Record};

    fn promotion(pre_promote: bool, start_needed: bool) -> Promote {
        Promote {
            epoch: 3,
            node: String::from("a"),
            pre_promote,
            start_needed,
            set_aside: 0,
            timeline: 0,
            way: Vec::new(),
        }
    }

    #[test]
    fn unneeded_promotion_steps_are_skipped() {
        let after_arming = |pre_promote, start_needed| {
            let (mut machine, _) = Machine::start(promotion(pre_promote, start_needed));
            assert!(machine.handle(Input::Done { visit: 1, report: Report::Done }).is_some());
            machine.state()
        };
        assert_eq!(after_arming(false, false), State::Promoting);
        assert_eq!(after_arming(false, true), State::Starting);
        assert_eq!(after_arming(true, false), State::Preparing);
    }

    #[test]
    fn history_row_records_last_timeline_switch() {
        let mut flow = promotion(false, false);
        let way = vec![Switch { timeline: 1, at: Lsn(7) }, Switch { timeline: 2, at: Lsn(9) }];
        let report = Report::Promoted { timeline: 3, way: way.clone() };
        flow.apply(Action::NotePosition, &Input::Done { visit: 1, report });
        assert_eq!((flow.timeline, &flow.way), (3, &way));
        assert_eq!((flow.history_row().timeline, flow.history_row().lsn), (2, Lsn(9)));
    }

    /// Otherwise PostgreSQL would be stopped, and the node would be ineligible until it restarted.
    #[test]
    fn former_leader_declines_promotion_and_keeps_standby() {
        let (_, step) = Machine::start(promotion(false, false));
        for (report, next) in [
            (Report::HasLed, State::Declined),
            (Report::Promoted { timeline: 2, way: Vec::new() }, State::Recording),
        ] {
            let (mut machine, _) =
                Machine::resume(Record { to: "promoting".into(), ..step.record.clone() });
            let visit = machine.visit();
            machine.handle(Input::Done { visit, report });
            assert_eq!(machine.state(), next);
        }
    }

    /// Spec: HK-3.
    #[test]
    fn failed_pre_promote_declines_promotion() {
        let (_, step) = Machine::start(promotion(true, false));
        for (state_name, ended) in [("preparing", State::Declined), ("promoting", State::Failed)] {
            let (mut machine, _) =
                Machine::resume(Record { to: state_name.into(), ..step.record.clone() });
            let visit = machine.visit();
            machine.handle(Input::Failed { visit, problem: "no".into() });
            assert_eq!(machine.state(), ended, "{state_name}");
        }
    }
}
