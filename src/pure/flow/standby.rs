//! Implements the guards and actions of `statecharts/standby.json`.
//!
//! This flow runs next to the `node` flow and has no operations. Its knowledge restricts the
//! standby's sources of WAL, and the `node` flow carries out its restarts. Its events come from
//! [`crate::node::standby::supervisor`].
use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::facts::contradiction::{Ahead, ObservedCopy};
use crate::cluster::state::CopyId;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::node::standby::torn_record::Fork;
use crate::operation::Operation;

include!(concat!(env!("OUT_DIR"), "/standby.rs"));

/// The findings about a standby, persisted with every change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Standby {
    /// The copy to which all findings apply, or 0 if there are none.
    pub copy: CopyId,
    /// True while the current server runs without restore_command.
    pub bypasses_archive: bool,
    pub protection: Option<Protection>,
    /// Formerly protected WAL that the upstream has too, as after a return to the right volume.
    pub shared_wal: Option<ObservedCopy>,
    /// The recovery that would replay abandoned WAL.
    pub abandoned_wal: Option<Recovery>,
    /// The recovery that a requested restart must end.
    pub restart: Option<Recovery>,
    /// True from a restart for a hanging restore_command until the standby streams. Only the
    /// archive may have the missing WAL, so that restart is not repeated.
    pub restarted_for_archive: bool,
    /// The last restart for a target timeline. One is enough, even if it has not helped.
    pub restarted_for_target: Option<Retarget>,
    pub repaired_fork: Option<Fork>,
    /// The reason for the last repair that needed no restart.
    pub last_repair: Option<String>,
    /// The server crashed as a primary, and has not been compared with a leader since.
    pub crashed: Option<OnTimeline>,
    /// The stop for a rejoin must discard the changes that were replayed only in memory.
    pub skips_restartpoint: Option<OnTimeline>,
    /// The new copy can never catch up, and has not been examined since.
    pub stranded: Option<OnTimeline>,
}

/// The reason why a standby must obtain no WAL.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protection {
    /// The standby has WAL that the primary lacks.
    Unshared(Ahead),
    /// The stored finding is unreadable, so the standby may have such WAL.
    Unverified,
}

/// One run of the startup process.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Recovery {
    /// `None` if the server accepted no connections.
    pub pid: Option<u32>,
}

/// A finding that applies to the data only while it is on one timeline.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct OnTimeline {
    /// `None` if the timeline was unknown.
    pub timeline: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Retarget {
    /// The fixed target timeline of the running server, if it has one.
    pub running: Option<u32>,
    pub wanted: u32,
}

/// The data and the server at the time of an event. An unknown value contradicts no finding.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Subject {
    /// The copy ID, or 0 if it is unknown.
    pub copy: CopyId,
    /// The timeline that replay is on.
    pub timeline: Option<u32>,
    /// The PID of the startup process.
    pub recovery_pid: Option<u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Event {
    pub subject: Subject,
    pub kind: EventKind,
}

/// The chart's vocabulary describes each variant.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum EventKind {
    ServerObserved,
    ServerExited,
    ServerPromoted,
    ArchiveSkipped,
    BypassExpired,
    ArchiveHung,
    StreamingConfirmed,
    ProtectionReviewed(Option<Protection>),
    WalMatched(ObservedCopy),
    AbandonedWalFound,
    RestartPermitted,
    RestartWithdrawn,
    TimelineBegun(Fork),
    WrongTargetFound(Retarget),
    SlotsStaged,
    RepairOrdered { reason: String },
    CrashFound { timeline: u32 },
    HistoryCompared { skips_restartpoint: bool },
    CopyStranded,
    CopyExamined,
}

impl Standby {
    /// Returns the findings that still apply to `subject`.
    ///
    /// The record of earlier repairs outlasts a change of timeline. A restarted standby begins on
    /// the timeline of its restartpoint, and would otherwise be restarted again and again.
    /// A crash outlasts a later timeline, which the standby can reach before it is compared.
    pub fn applying_to(&self, subject: Subject) -> Standby {
        if subject.copy != 0 && subject.copy != self.copy {
            return Standby::default();
        }
        let is_other_timeline = |finding: &mut OnTimeline| {
            finding.timeline.zip(subject.timeline).is_some_and(|(found, now)| found != now)
        };
        let is_ahead_of_data = |finding: &mut OnTimeline| {
            finding.timeline.zip(subject.timeline).is_some_and(|(found, now)| found > now)
        };
        let has_ended = |recovery: &mut Recovery| {
            subject.recovery_pid.is_some() && subject.recovery_pid != recovery.pid
        };
        let mut kept = self.clone();
        kept.crashed.take_if(is_ahead_of_data);
        kept.skips_restartpoint.take_if(is_other_timeline);
        kept.stranded.take_if(is_other_timeline);
        kept.abandoned_wal.take_if(has_ended);
        kept.restart.take_if(has_ended);
        kept
    }

    fn without_server(&self) -> Standby {
        Standby {
            bypasses_archive: false,
            abandoned_wal: None,
            restart: None,
            skips_restartpoint: None,
            ..self.clone()
        }
    }

    /// Records the copy of the findings. Without a finding, a new copy must not cause a record.
    fn bind_to(&mut self, copy: CopyId) {
        if *self == (Standby { copy: self.copy, ..Standby::default() }) {
            self.copy = 0;
        } else if copy != 0 {
            self.copy = copy;
        }
    }
}

impl Implementation<Names, Input<Standby>> for Standby {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        let event = match input {
            Input::Event(event) => Some(event),
            _ => None,
        };
        let kind = event.map(|event| &event.kind);
        match guard {
            Guard::AwaitsRestart => self.restart.is_some(),
            Guard::HasAbandonedWal => self.abandoned_wal.is_some(),
            Guard::HasUnsharedWal => matches!(self.protection, Some(Protection::Unshared(_))),
            Guard::HasUnverifiedWal => self.protection == Some(Protection::Unverified),
            Guard::BypassesArchive => self.bypasses_archive,
            Guard::HasOutdatedFindings => {
                event.is_some_and(|event| self.applying_to(event.subject) != *self)
            }
            Guard::HasServerFindings => self.without_server() != *self,
            Guard::IsFirstArchiveRestart => !self.restarted_for_archive,
            Guard::IsNewTarget => matches!(kind,
                Some(EventKind::WrongTargetFound(new)) if self.restarted_for_target != Some(*new)),
            Guard::ProtectionDiffers => matches!(kind,
                Some(EventKind::ProtectionReviewed(needed)) if *needed != self.protection),
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        let Input::Event(Event { subject, kind }) = input else { return };
        let recovery = Recovery { pid: subject.recovery_pid };
        let on_timeline = OnTimeline { timeline: subject.timeline };
        match (action, kind) {
            (Action::DiscardOutdated, _) => *self = self.applying_to(*subject),
            (Action::ForgetServer, _) => *self = self.without_server(),
            (Action::BypassArchive, _) => self.bypasses_archive = true,
            (Action::RestoreArchive, _) => self.bypasses_archive = false,
            (Action::NoteArchiveRestart, _) => self.restarted_for_archive = true,
            (Action::ForgetArchiveRestart, _) => self.restarted_for_archive = false,
            (Action::NoteAbandonedWal, _) => self.abandoned_wal = Some(recovery),
            (Action::ForgetAbandonedWal, _) => self.abandoned_wal = None,
            (Action::RequestRestart, _) => self.restart = Some(recovery),
            (Action::ForgetRestart, _) => self.restart = None,
            (Action::NoteStrandedCopy, _) => self.stranded = Some(on_timeline),
            (Action::ForgetStrandedCopy, _) => self.stranded = None,
            (Action::SetProtection, EventKind::ProtectionReviewed(needed)) => {
                self.protection.clone_from(needed);
            }
            (Action::NoteSharedWal, EventKind::WalMatched(wal)) => {
                self.protection = None;
                self.shared_wal = Some(wal.clone());
            }
            (Action::NoteFork, EventKind::TimelineBegun(fork)) => self.repaired_fork = Some(*fork),
            (Action::NoteTarget, EventKind::WrongTargetFound(retarget)) => {
                self.restarted_for_target = Some(*retarget);
            }
            (Action::NoteRepair, EventKind::RepairOrdered { reason }) => {
                self.last_repair = Some(reason.clone());
            }
            (Action::NoteCrash, EventKind::CrashFound { timeline }) => {
                self.crashed = Some(OnTimeline { timeline: Some(*timeline) });
            }
            (Action::NoteComparison, EventKind::HistoryCompared { skips_restartpoint }) => {
                self.crashed = None;
                self.skips_restartpoint = skips_restartpoint.then_some(on_timeline);
            }
            (
                Action::SetProtection
                | Action::NoteSharedWal
                | Action::NoteFork
                | Action::NoteTarget
                | Action::NoteRepair
                | Action::NoteCrash
                | Action::NoteComparison,
                _,
            ) => {}
        }
        self.bind_to(subject.copy);
    }
}

impl Flow for Standby {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "standby";

    fn name(event: &Event) -> EventName {
        match event.kind {
            EventKind::ServerObserved => EventName::ServerObserved,
            EventKind::ServerExited => EventName::ServerExited,
            EventKind::ServerPromoted => EventName::ServerPromoted,
            EventKind::ArchiveSkipped => EventName::ArchiveSkipped,
            EventKind::BypassExpired => EventName::BypassExpired,
            EventKind::ArchiveHung => EventName::ArchiveHung,
            EventKind::StreamingConfirmed => EventName::StreamingConfirmed,
            EventKind::ProtectionReviewed(_) => EventName::ProtectionReviewed,
            EventKind::WalMatched(_) => EventName::WalMatched,
            EventKind::AbandonedWalFound => EventName::AbandonedWalFound,
            EventKind::RestartPermitted => EventName::RestartPermitted,
            EventKind::RestartWithdrawn => EventName::RestartWithdrawn,
            EventKind::TimelineBegun(_) => EventName::TimelineBegun,
            EventKind::WrongTargetFound(_) => EventName::WrongTargetFound,
            EventKind::SlotsStaged => EventName::SlotsStaged,
            EventKind::RepairOrdered { .. } => EventName::RepairOrdered,
            EventKind::CrashFound { .. } => EventName::CrashFound,
            EventKind::HistoryCompared { .. } => EventName::HistoryCompared,
            EventKind::CopyStranded => EventName::CopyStranded,
            EventKind::CopyExamined => EventName::CopyExamined,
        }
    }

    fn operation(&self, activity: Activity) -> Operation {
        match activity {}
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {}
    }
}

impl FollowsSituation for Standby {}
