//! Applies the changes of the cutover record, and logs them as events.
use super::{Change, Cutover, Drill, Job, Origin, PastSwitch, Restored, Side, Stage, Step};
use crate::cluster::state::command::Outcome;
use crate::cluster::state::events::Event;
use crate::cluster::state::{ClusterState, Initialize, Status, Sync};

const CHANGED: &str = "the operation or the leader has changed in the meantime";

/// The description of a change, if it is worth an event; or the reason for its refusal.
type Applied = Result<Option<String>, String>;

impl ClusterState {
    pub(crate) fn change_cutover(&mut self, index: u64, change: Change) -> Outcome {
        let (known, at) = (self.cutover().cloned(), change.at);
        let changed = match (known, change.step.clone()) {
            (known, Step::Start { job, member }) => {
                self.start_cutover(index, &change, known, job, member)
            }
            (None, _) => Err("no restore or upgrade is in progress".into()),
            (Some(mut record), _) => {
                self.advance_cutover(index, &mut record, change).map(|what| (record, what))
            }
        };
        match changed {
            Ok((record, what)) => {
                self.report_drill(&record, Some(at));
                self.store_cutover(record, what);
                Outcome::Done
            }
            Err(why) => Outcome::refused(why),
        }
    }

    /// Ends an operation that the new lease makes impossible.
    pub(crate) fn cutover_after_grant(&mut self, index: u64) {
        let Some(mut record) = self.cutover().cloned() else { return };
        let leads = self.leader() == Some(&record.member);
        record.is_catching_up &= !leads;
        let problem = match record.stage {
            Stage::Archiving | Stage::Draining if leads => {
                Some(format!("{} became the leader", record.member))
            }
            Stage::Preparing | Stage::Switching if record.converts() => {
                Some(format!("{} lost its lease", record.member))
            }
            _ => None,
        };
        let what = problem.map(|problem| {
            record.version = index;
            self.abandon(&mut record, Some(problem))
        });
        self.report_drill(&record, None);
        self.store_cutover(record, what);
    }

    fn store_cutover(&mut self, record: Cutover, what: Option<String>) {
        if let Some(what) = what {
            let what = format!("{}: {what}", record.job.noun());
            self.record_event(Event { what, ..Event::default() });
        }
        self.cutover = Some(record.into());
    }

    fn start_cutover(
        &mut self,
        index: u64,
        change: &Change,
        known: Option<Cutover>,
        job: Job,
        member: String,
    ) -> Result<(Cutover, Option<String>), String> {
        self.check_cutover_may_start(&job, &member)?;
        if self.is_outdated(&member) && !change.extended {
            return Err(format!("{member} has data from before the last cutover"));
        }
        if change.version != known.as_ref().map_or(0, |it| it.version) {
            return Err(CHANGED.into());
        }
        let (stage, timeline) = match &job {
            Job::Upgrade(_) => (Stage::Preparing, 0),
            Job::Restore(restore) => {
                let stage = if self.lease.is_some() { Stage::Archiving } else { Stage::Draining };
                let unused = self.timeline.max(restore.timeline) + 1;
                (stage, if restore.is_drill { 0 } else { unused })
            }
        };
        self.timeline = self.timeline.max(timeline);
        let what = format!("started on {member}: {}", job.goal());
        let (origin, outdated, drill) =
            known.map(|it| (it.origin, it.outdated, it.drill)).unwrap_or_default();
        let record = Cutover {
            id: index,
            version: index,
            job,
            member,
            stage,
            started_at: change.at,
            epoch: self.lease.as_ref().map(|lease| lease.epoch),
            timeline,
            restored: None,
            successor: None,
            reserve: None,
            switches: 0,
            problem: None,
            needs_follow_up: false,
            is_catching_up: false,
            origin,
            outdated,
            drill,
        };
        Ok((record, Some(what)))
    }

    fn advance_cutover(&mut self, index: u64, record: &mut Cutover, change: Change) -> Applied {
        let is_of_switch = record.origin.as_ref().is_some_and(|it| it.index == change.version);
        match change.step {
            Step::Refreshed { member } if is_of_switch && record.must_refresh(&member) => {
                record.outdated.remove(&member);
                Ok(Some(format!("{member} follows the new leader")))
            }
            Step::Refreshed { member } if change.version == record.id => {
                record.is_catching_up &= member != record.member;
                Ok(None)
            }
            Step::FollowedUp { problem } if is_of_switch && record.needs_follow_up => {
                (record.needs_follow_up, record.problem) = (false, problem.clone());
                Ok(problem)
            }
            _ if change.version == record.version => {
                record.version = index;
                self.take_cutover_step(record, change)
            }
            _ => Err(CHANGED.into()),
        }
    }

    fn take_cutover_step(&mut self, record: &mut Cutover, change: Change) -> Applied {
        use Stage::*;
        let Change { step, at, extended, .. } = change;
        self.check_cutover_request(record, &step)?;
        let (stage, what) = match (step, record.stage) {
            (Step::Accept, _) => (Switching, None),
            (Step::Cancel, _) => return Ok(Some(self.abandon(record, None))),
            (Step::Undo, _) => {
                record.successor = record.reserve.clone();
                record.problem = None;
                (Switching, None)
            }
            (Step::Finish, _) => (Finished, Some("finished".into())),
            (Step::Archived, Archiving) => (Draining, None),
            (Step::Withdrawn, Draining) => {
                self.check_withdrawal(&record.member)?;
                (Preparing, None)
            }
            (Step::Restored(restored), Preparing) => return self.restored(record, restored, at),
            (Step::Staged { system_identifier }, Preparing) => {
                let member = record.member.clone();
                record.successor = Some(Side { member, system_identifier, copy: None });
                (Switching, None)
            }
            (Step::Released { copy }, Switching) => {
                record.successor.iter_mut().for_each(|side| side.copy = Some(copy));
                (Switching, None)
            }
            (Step::Switch { epoch, reserve }, Switching) => {
                return self.switch(record, (epoch, reserve), extended.then_some(at));
            }
            (Step::Installed { copy }, Switched | Finished) => {
                record.origin.iter_mut().for_each(|origin| origin.copy = Some(copy));
                (record.stage, None)
            }
            (Step::Failed { problem }, Archiving | Draining | Preparing | Ready | Switching) => {
                record.end_drill(at, Some(problem.clone()));
                return Ok(Some(self.abandon(record, Some(problem))));
            }
            (Step::Returned, Preparing | Switching) if record.converts() => {
                let what = self.abandon(record, Some(format!("{} lost its lease", record.member)));
                (Canceled, Some(what))
            }
            (Step::Returned, Returning) => {
                record.is_catching_up = record.restore().is_some();
                (Canceled, None)
            }
            _ => return Err(CHANGED.into()),
        };
        record.stage = stage;
        Ok(what)
    }

    /// Checks that no acknowledged commit depends on this member alone (P2).
    fn check_withdrawal(&self, member: &str) -> Result<(), String> {
        let is_listed = |sync: &Sync| sync.sync_standby.iter().any(|name| name == member);
        match self.lease.is_some() && self.sync.as_ref().is_some_and(is_listed) {
            true => Err(format!("{member} is still a synchronous standby")),
            false => Ok(()),
        }
    }

    fn restored(&mut self, record: &mut Cutover, restored: Restored, at: u64) -> Applied {
        let restore = record.restore().ok_or(CHANGED)?.clone();
        let (timeline, reached) = (restored.timeline, restored.reached.clone());
        record.restored = Some(restored);
        if restore.is_drill {
            record.end_drill(at, None);
            record.stage = Stage::Returning;
            let seconds = at.saturating_sub(record.started_at);
            return Ok(Some(format!("passed in {seconds} s; recovery stopped {reached}")));
        }
        // PostgreSQL skips the IDs that a leader has added to the archive since the request.
        if timeline != record.timeline && timeline <= self.timeline {
            let problem = format!("a leader may use timeline {timeline} too; restore again");
            return Ok(Some(self.abandon(record, Some(problem))));
        }
        (record.timeline, self.timeline) = (timeline, self.timeline.max(timeline));
        let system_identifier = self.system_identifier().unwrap_or_default().to_owned();
        let member = record.member.clone();
        record.successor = Some(Side { member, system_identifier, copy: None });
        let switches = restore.switch && !self.is_paused();
        record.stage = if switches { Stage::Switching } else { Stage::Ready };
        Ok(Some(format!("ready on {}; recovery stopped {reached}", record.member)))
    }

    /// Ends the operation, or only its undo, and returns the text of the event.
    fn abandon(&self, record: &mut Cutover, problem: Option<String>) -> String {
        let has_data = !matches!(record.stage, Stage::Archiving | Stage::Draining)
            && self.member_named(&record.member).is_some();
        let subject = if record.is_undoing() { "the undo " } else { "" };
        record.stage = match () {
            () if record.is_undoing() => Stage::Switched,
            () if has_data => Stage::Returning,
            () => Stage::Canceled,
        };
        (record.successor, record.problem) = (None, problem);
        match &record.problem {
            Some(problem) => format!("{subject}failed: {problem}"),
            None if subject.is_empty() => "canceled".into(),
            None => format!("{subject}was canceled"),
        }
    }

    /// Makes the successor the cluster's data. Nothing that earlier leaders wrote limits the next
    /// election, and no earlier data may win it. The history lists the switch if it has a time.
    fn switch(
        &mut self,
        record: &mut Cutover,
        (epoch, kept): (Option<u64>, Option<String>),
        listed_at: Option<u64>,
    ) -> Applied {
        let successor = record.successor.clone().ok_or(CHANGED)?;
        let is_stopped = successor.copy.is_some() || record.converts() && epoch == record.epoch;
        if epoch != self.lease.as_ref().map(|lease| lease.epoch) || !is_stopped {
            return Err(CHANGED.into());
        }
        let Side { member, system_identifier, copy } = successor;
        let previous = self.system_identifier().unwrap_or_default().to_owned();
        let what = record.describe_switch(&member, kept.as_deref());
        if let Some(at) = listed_at {
            self.record_switch(PastSwitch {
                at,
                job: record.job.for_history(),
                switches: record.switches + 1,
                member: member.clone(),
                left: self.last_timeline(),
                left_system_identifier: previous.clone(),
                restored: record.timeline,
                first: self.timeline + 1,
            });
        }
        if self.lease.take().is_some() {
            self.widen_failsafe();
        }
        self.initialize = Initialize::Done { system_identifier };
        (self.status, self.handover) = (Status::default(), None);
        self.binds_from = self.timeline + 1;
        if self.sync.is_some() {
            self.sync = Some(Sync { leader: member.clone(), ..Sync::default() });
        }
        self.sync_version = record.version;
        self.clear_failover(None);
        let servers = self.members.values().filter(|it| !it.witness && it.name != member);
        record.outdated = servers.map(|it| it.name.clone()).collect();
        record.reserve = kept.filter(|kept| *kept != member).map(|member| Side {
            member,
            system_identifier: previous,
            copy: None,
        });
        record.origin =
            Some(Origin { index: record.version, member, copy, timeline: self.binds_from });
        (record.stage, record.successor) = (Stage::Switched, None);
        (record.switches, record.needs_follow_up) = (record.switches + 1, true);
        Ok(Some(what))
    }
}

impl Cutover {
    fn end_drill(&mut self, at: u64, problem: Option<String>) {
        if self.restore().is_some_and(|restore| restore.is_drill) {
            let seconds = at.saturating_sub(self.started_at);
            self.drill = Some(Drill { ended_at: at, seconds, problem });
        }
    }
}
