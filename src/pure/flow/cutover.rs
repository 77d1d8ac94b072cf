//! Implements the guards, actions and activities of `statecharts/cutover.json`.
//!
//! This flow runs instead of the `node` flow, so that nothing else touches the data directory. The
//! progress of the operation is in the Raft log. A restarted daemon therefore does not resume the
//! last state, whose part may be over, but reads its part again.
use serde::{Deserialize, Serialize};

use crate::backoff::Limits;
use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::cutover::{Change, Job, Step};
use crate::cluster::facts::DataDirectory;
use crate::cluster::failover::cause::Cause;
use crate::cluster::pooler::Drain;
use crate::cluster::state::Status;
use crate::cluster::state::command::Command;
use crate::machine::any::Occurrence;
use crate::machine::{Flow, FollowsSituation, Input, describe_timeout};
use crate::node::cutover_part::Cue;
use crate::operation::{
    Assignment, CutoverWork, FlowInput, Operation, Part, REINITIALIZE, ReinitOptions, Release,
    Report, Source, StartAs, StopMode, WipePermission,
};

include!(concat!(env!("OUT_DIR"), "/cutover.rs"));

const HOUR_MS: Millis = 3_600_000;
const RETRY_DELAYS: Limits = Limits::up_to_a_minute(1_000);

/// The knowledge of the cutover flow, persisted with every transition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Cutover {
    /// The cue that led to the current part.
    cue: Cue,
    /// The last part whose result is in the Raft log, with its version.
    recorded: Option<(Part, u64)>,
    /// The change that is being proposed or was last proposed.
    change: Option<Change>,
    /// The end of the primary's WAL before an upgrade.
    shutdown: Status,
    /// The number of failures that have lengthened the next delay.
    #[serde(default)]
    failures: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    /// Sent with every situation.
    SituationChanged(Cue),
    PostgresDied,
    DelayCutShort {
        is_urgent: bool,
    },
    ServiceLasted,
}

fn cue_of(input: &Input<Cutover>) -> Option<&Cue> {
    match input {
        Input::Event(Event::SituationChanged(cue)) => Some(cue),
        _ => None,
    }
}

/// Returns what identifies the part of a cue.
fn part_of(cue: &Cue) -> Option<(Part, u64)> {
    cue.assignment.as_ref().map(|it| (it.part, it.version))
}

impl Cutover {
    pub fn assignment(&self) -> Option<&Assignment> {
        self.cue.assignment.as_deref()
    }

    /// Returns the server that this node follows, or followed when its part began.
    pub fn upstream(&self) -> Option<&Source> {
        self.cue.upstream.as_ref()
    }

    /// Returns true if this flow must replace the `node` flow. After a restart, the daemon may not
    /// have applied the entries on which this flow has acted, and then its situation is wrong too.
    pub(crate) fn claims(&self, cue: &Cue) -> bool {
        cue.assignment.is_some() || cue.applied < self.cue.applied
    }

    fn part(&self) -> Option<Part> {
        self.assignment().map(|it| it.part)
    }

    fn allows_for(&self, guard: Guard, cue: &Cue) -> bool {
        let assignment = cue.assignment.as_deref();
        let is = |wanted: &[Part]| assignment.is_some_and(|it| wanted.contains(&it.part));
        match guard {
            Guard::StopAsked => cue.stop,
            Guard::IsOutdated => {
                let is_recorded = self.recorded.is_some() && self.recorded == part_of(cue);
                is_recorded || cue.applied < self.cue.applied
            }
            Guard::PartChanged => part_of(cue) != part_of(&self.cue),
            Guard::HasUpstream => cue.upstream.is_some(),
            Guard::UpstreamChanged => {
                let name = |cue: &Cue| cue.upstream.as_ref().map(|it| it.member.clone());
                cue.upstream.is_some() && name(cue) != name(&self.cue)
            }
            Guard::MustWithdraw => is(&[Part::Withdraw]),
            Guard::MustOffer => is(&[Part::Offer]),
            Guard::MustSwitch => is(&[Part::HandOver, Part::Convert]),
            Guard::MustSeize => is(&[Part::Seize]),
            Guard::MustInstall => is(&[Part::Install]),
            Guard::MustRevert => {
                is(&[Part::Return])
                    && assignment.is_some_and(|it| matches!(it.job, Job::Upgrade(_)))
            }
            Guard::MustStop => assignment.is_some(),
            _ => false,
        }
    }

    fn allows_after(&self, guard: Guard, report: &Report) -> bool {
        let Some(assignment) = self.assignment() else { return false };
        match (guard, report) {
            (Guard::IsOfCluster, Report::Inspected(found)) => matches!(
                &found.data,
                DataDirectory::Present { system_identifier, .. }
                    if *system_identifier == assignment.system_identifier
            ),
            (Guard::IsOnTheWay, Report::Diverged { yes, .. }) => !yes,
            (Guard::IsLeftAlone, Report::Ended { state, .. }) => state == "left_alone",
            (Guard::HasNoReserve, Report::At { .. }) => assignment.reserve.is_none(),
            (Guard::IsPostponed, Report::Diverged { .. })
            | (Guard::StoppedCleanly, Report::At { .. }) => true,
            _ => false,
        }
    }

    /// Returns the step that completes the part.
    fn result(&self, assignment: &Assignment) -> Step {
        match assignment.part {
            Part::Withdraw => Step::Withdrawn,
            Part::Return => Step::Returned,
            Part::Refresh => Step::Refreshed { member: self.cue.name.clone() },
            _ => Step::Switch { epoch: self.cue.epoch, reserve: assignment.reserve.clone() },
        }
    }

    fn failure(&self, input: &Input<Self>) -> Step {
        let problem = match input {
            Input::Failed { problem, .. } => problem.to_string(),
            Input::Elapsed { delay: delay @ Delay::ConvertTimeout, .. } => {
                let seconds = self.delay(*delay) / 1000;
                format!("pg_upgrade did not finish within {seconds} s; raise --timeout")
            }
            Input::Elapsed { delay, .. } => describe_timeout(&delay.to_string()),
            _ => "PostgreSQL did not shut down cleanly".into(),
        };
        Step::Failed { problem }
    }

    fn step(&self, step: CutoverWork) -> Operation {
        let assignment = self.cue.assignment.clone();
        assignment.map_or_else(no_part, |assignment| Operation::Cutover { step, assignment })
    }

    fn build(&self) -> FlowInput {
        FlowInput::ReplicaBuild {
            // The operator has confirmed a plan that says that this member's data is replaced.
            permission: WipePermission::Operator { what: REINITIALIZE.into() },
            methods: self.assignment().map(|it| it.methods.clone()).unwrap_or_default(),
            reinit: ReinitOptions::default(),
            creates: false,
            earlier_attempts: 0,
        }
    }
}

fn no_part() -> Operation {
    Operation::Fail { problem: "this member has no part in a cutover".into() }
}

impl Implementation<Names, Input<Cutover>> for Cutover {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        let is = |part: Part| self.part() == Some(part);
        match (guard, input) {
            (Guard::IsRestoring, _) => is(Part::Restore),
            (Guard::IsReleasing, _) => is(Part::Release),
            (Guard::IsReturning, _) => is(Part::Return),
            (Guard::IsKeeping, _) => is(Part::Keep),
            (Guard::IsHandingOver, _) => is(Part::HandOver),
            (Guard::IsConverting, _) => is(Part::Convert),
            (Guard::CanRefresh, _) => is(Part::Refresh) && self.upstream().is_some(),
            (Guard::HasPurpose, _) => self.assignment().is_some_and(|it| it.job.has_purpose()),
            (Guard::HasPoolers, _) => {
                is(Part::Convert) && self.assignment().is_some_and(|it| it.drain.is_some())
            }
            (_, Input::Done { report, .. }) => self.allows_after(guard, report),
            _ => cue_of(input).is_some_and(|cue| self.allows_for(guard, cue)),
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        let order = |step: Option<Step>| {
            let extended = self.cue.lists_switch && matches!(step, Some(Step::Switch { .. }));
            Some(Change { extended, ..Change::new(self.assignment()?.version, step?) })
        };
        match (action, input) {
            (Action::TakeCue, Input::Event(Event::SituationChanged(cue))) => {
                if part_of(cue) != part_of(&self.cue) {
                    self.failures = 0;
                }
                self.cue = Cue { applied: cue.applied.max(self.cue.applied), ..cue.clone() };
            }
            (Action::OrderResult, _) => {
                self.change = order(self.assignment().map(|it| self.result(it)));
            }
            (Action::OrderFailure, _) => self.change = order(Some(self.failure(input))),
            (Action::NoteRecorded, _) => self.recorded = part_of(&self.cue),
            (Action::NotePosition, Input::Done { report: Report::At { timeline, lsn }, .. }) => {
                self.shutdown = Status { optime: *lsn, timeline: *timeline };
            }
            (Action::CountFailure, Input::Event(Event::DelayCutShort { is_urgent: true })) => {}
            (Action::CountFailure, _) => self.failures = self.failures.saturating_add(1),
            (Action::ForgetFailures, _) => self.failures = 0,
            (Action::TakeCue | Action::NotePosition, _) => {}
        }
    }
}

impl Flow for Cutover {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "cutover";

    fn name(event: &Event) -> EventName {
        match event {
            Event::SituationChanged(_) => EventName::SituationChanged,
            Event::PostgresDied => EventName::PostgresDied,
            Event::DelayCutShort { .. } => EventName::DelayCutShort,
            Event::ServiceLasted => EventName::ServiceLasted,
        }
    }

    fn operation(&self, activity: Activity) -> Operation {
        let source = self.upstream().cloned().unwrap_or_default();
        let stop = |mode, release| Operation::Run(FlowInput::Demote { mode, release });
        match activity {
            Activity::RunStopFlow if self.part() == Some(Part::Return) => {
                stop(StopMode::Immediate, None)
            }
            Activity::RunStopFlow => stop(StopMode::Fast, None),
            Activity::RunShutdownFlow => {
                let reason = Cause::DaemonStopped.release_reason("");
                let release = |epoch| Release { epoch, reason, hand_over_to: None };
                stop(StopMode::Fast, self.cue.epoch.map(release))
            }
            Activity::RunBootstrapFlow => Operation::Run(FlowInput::Bootstrap { epoch: 0 }),
            Activity::RunReplicaBuildFlow => Operation::Run(self.build()),
            Activity::LeaveSet => Operation::LeaveSynchronousSet,
            Activity::Checkpoint => Operation::Checkpoint,
            Activity::HoldClients => {
                let drain = self.assignment().and_then(|it| it.drain).unwrap_or_default();
                Operation::HoldClients { drain }
            }
            Activity::StopPrimary => Operation::StopPostgres { mode: StopMode::Fast },
            Activity::AwaitReceived => Operation::AwaitReceived {
                member: self.assignment().and_then(|it| it.reserve.clone()),
                timeline: self.shutdown.timeline,
                lsn: self.shutdown.optime,
            },
            Activity::CheckDivergence => Operation::CheckDivergence { source },
            Activity::Rewind => Operation::Rewind { source },
            Activity::StartStandby => {
                Operation::StartPostgres { start_as: StartAs::Standby { source: Some(source) } }
            }
            Activity::WatchReplay => Operation::WatchReplay,
            Activity::GiveUpVote => Operation::GiveUpVote,
            Activity::InspectNode => Operation::InspectNode,
            Activity::RecordChange => self.change.clone().map_or_else(no_part, |change| {
                Operation::Propose { command: Command::Cutover(change) }
            }),
            Activity::CheckRestore => self.step(CutoverWork::CheckRestore),
            Activity::SetAside => self.step(CutoverWork::SetAside),
            Activity::Examine => self.step(CutoverWork::Examine),
            Activity::Announce => self.step(CutoverWork::Announce),
            Activity::StartIsolated => self.step(CutoverWork::StartIsolated),
            Activity::Release => self.step(CutoverWork::Release),
            Activity::Park => self.step(CutoverWork::Park),
            Activity::WatchParked => self.step(CutoverWork::WatchParked),
            Activity::Convert => self.step(CutoverWork::Convert),
            Activity::Install => self.step(CutoverWork::Install),
            Activity::MoveBack => self.step(CutoverWork::MoveBack),
        }
    }

    fn delay(&self, delay: Delay) -> Millis {
        match (delay, self.assignment().map(|it| &it.job)) {
            (Delay::DrainDelay, Some(Job::Restore(restore))) => restore.drain_ms,
            (Delay::ConvertTimeout, Some(Job::Upgrade(upgrade))) => upgrade.timeout_ms,
            (Delay::HoldTimeout, _) => Drain::delay_ms(self.assignment().and_then(|it| it.drain)),
            (Delay::DrainDelay | Delay::ConvertTimeout, _) => 1_000,
            (Delay::RetryDelay, _) => RETRY_DELAYS.delay_ms(self.failures),
            (Delay::ProposeTimeout | Delay::WaitTimeout, _) => 10_000,
            (Delay::StepTimeout, _) => 600_000,
            (Delay::CopyTimeout, _) => 24 * HOUR_MS,
        }
    }

    fn shortest_delay(delay: Delay) -> Option<Millis> {
        (delay == Delay::RetryDelay).then_some(RETRY_DELAYS.first_ms)
    }
}

impl FollowsSituation for Cutover {
    fn event_of(&self, what: Occurrence<'_>) -> Option<Event> {
        match what {
            Occurrence::PostgresDied => Some(Event::PostgresDied),
            Occurrence::DelayCutShort { is_urgent, .. } => Some(Event::DelayCutShort { is_urgent }),
            Occurrence::ServiceLasted => Some(Event::ServiceLasted),
            Occurrence::Situation(_) | Occurrence::BootstrapSection { .. } => None,
        }
    }
}
