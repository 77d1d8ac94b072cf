//! Turns the symptoms of a standby into events of the `standby` flow.
//!
//! The flow remembers every finding and repair. This module only measures for how long a symptom
//! has lasted, and a restarted daemon measures that again.
use super::archive_bypass::{self, BypassTimer, Start};
use super::held_replay::{Need, is_deliberate, patience_ms};
use super::observed::Observed;
use super::paused_replay::{is_too_low, needs_check};
use super::recovery_timeline::Target;
use super::repair::{Repair, RepairOrder, Symptom};
use super::torn_record::{Fork, ForkWatch, suspect_position};
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::slots::restarts::Restarts;
use crate::cluster::{Millis, RaftId};
use crate::flow::standby::{EventKind, Retarget, Standby};
use crate::postgres::version::Version;
use crate::postgres::wal::lsn::Lsn;

/// What a symptom calls for.
pub(super) enum Response {
    /// Pass the event to the flow.
    Record(EventKind),
    /// Pass the event to the flow, and restart the server for this reason if the flow accepts it.
    Restart(EventKind, String),
    /// Carry out a repair that needs no restart.
    Repair(RepairOrder),
}

/// The duration of the symptoms that call for a repair only if they last.
#[derive(Debug, Default)]
pub(super) struct Timers {
    bypass: BypassTimer,
    /// True if the standby was streaming at the last check.
    was_streaming: bool,
    forks: ForkWatch,
    need: Need,
    slots: Restarts,
}

impl Timers {
    /// Returns the response to `symptom`, given the flow's `findings`.
    pub(super) fn respond(
        &mut self,
        node: Observed,
        findings: &Standby,
        symptom: Symptom,
    ) -> Option<Response> {
        let record = |kind| Some(Response::Record(kind));
        match symptom {
            Symptom::Round => abandoned_wal(node, findings),
            Symptom::StoredFinding { .. } => None,
            Symptom::ServerExited => {
                self.need = Need::default();
                record(EventKind::ServerExited)
            }
            Symptom::WalMatched(wal) => record(EventKind::WalMatched(wal.clone())),
            Symptom::CrashedPrimary { timeline } => record(EventKind::CrashFound { timeline }),
            Symptom::HistoryCompared { skips_restartpoint } => {
                record(EventKind::HistoryCompared { skips_restartpoint })
            }
            Symptom::CopyStranded => record(EventKind::CopyStranded),
            Symptom::CopyExamined => record(EventKind::CopyExamined),
            Symptom::AbandonedWal => node.sql.and(record(EventKind::AbandonedWalFound)),
            Symptom::ArchiveSkipped => {
                self.bypass = BypassTimer::default();
                record(EventKind::ArchiveSkipped)
            }
            Symptom::RecoveryActivity(activity) => {
                let activity = activity.map(str::to_owned);
                let is_over =
                    self.bypass.has_expired(node.now, node.phase, node.streams(), activity);
                is_over.then_some(Response::Record(EventKind::BypassExpired))
            }
            // PostgreSQL briefly reports streaming twice per second, even if the upstream lacks the
            // WAL, so one check proves nothing.
            Symptom::StreamingChecked => {
                let was_streaming = std::mem::replace(&mut self.was_streaming, node.streams());
                let is_confirmed = was_streaming && node.streams();
                is_confirmed.then_some(Response::Record(EventKind::StreamingConfirmed))
            }
            Symptom::HungRestoreCommand => {
                let reason = "restarting PostgreSQL to continue without restore_command";
                hung_archive(node, node.version?, reason)
            }
            Symptom::BlockedRecovery { start, version, running_ms } => {
                blocked_recovery(node, start, version, running_ms)
            }
            Symptom::PausedReplay { setting, running, needed } => {
                paused_replay(node, setting, running, needed)
            }
            Symptom::HeldReplay { own, members } => self.held_replay(node, own, members),
            Symptom::Fork(found) => self.fork(node, findings, found),
            Symptom::TimelineBegun(fork) => timeline_begun(node, fork),
            Symptom::TargetTimeline { running, target } => wrong_target(node, running, target),
            Symptom::StagedSlots { names, own, others, has_clients } => {
                node.sql?;
                // Without a majority, the leader cannot select another synchronous standby.
                let is_suspended = node.is_paused() || node.is_failsafe;
                let is_due = self.slots.is_due(names, own, others, is_suspended, node.now);
                is_due.then(|| self.install_slots(node, names, has_clients))
            }
        }
    }

    /// `found` is the fork at which replay waits, and whether the record there continues in the next
    /// segment. PostgreSQL would stream from there and leave a gap, so that repair is due at once.
    fn fork(
        &mut self,
        node: Observed,
        findings: &Standby,
        found: Option<(Fork, bool)>,
    ) -> Option<Response> {
        let may_repair = waiting_position(node).is_some() && findings.abandoned_wal.is_none();
        // A stall with another cause must not lead to repeated restarts.
        let found = found.filter(|(fork, _)| may_repair && findings.repaired_fork != Some(*fork));
        let fork = match found {
            Some((fork, true)) => fork,
            _ => self.forks.observe(node.now, found.map(|(fork, _)| fork))?,
        };
        let reason = format!("creating the first WAL segment of timeline {}", fork.next);
        Some(repair(Repair::BeginTimeline(fork), reason))
    }

    fn held_replay(&mut self, node: Observed, own: RaftId, members: &[&Facts]) -> Option<Response> {
        let sql = node.sql?;
        let own = members.iter().find(|facts| facts.raft_id == own);
        let primary = members.iter().find(|it| node.cluster.leader() == Some(it.name.as_str()));
        let patience = match (own, primary) {
            (Some(own), Some(primary)) if node.phase == Phase::Following && !node.is_paused() => {
                patience_ms(own, primary, members, node.dynamic)
            }
            _ => None,
        };
        if !self.need.is_overdue(node.now, patience) {
            return None;
        }
        let need = format!("primary {} needs this replica as a synchronous standby", primary?.name);
        if is_deliberate(sql) {
            let remedy = remedy_for_held_replay(sql);
            return Some(repair(
                Repair::Postpone,
                format!("{need}, but {remedy} to let it connect"),
            ));
        }
        if !sql.replay_conflict {
            return None;
        }
        let sessions = self.need.attempt(node.now, sql.replay_lsn)?;
        let reason = format!("terminating the sessions that block WAL replay, because {need}");
        Some(repair(Repair::EndConflict(sessions), reason))
    }

    fn install_slots(&mut self, node: Observed, names: &[&str], has_clients: bool) -> Response {
        let awaited = if !node.dynamic.restarts_for_slots {
            "the next restart of this replica (slots_copy: wait)"
        } else if has_clients {
            "a restart of this replica, which is postponed while clients are active"
        } else {
            self.slots.record_restart(names, node.now);
            let reason = "restarting this replica so that the copied logical slots take effect";
            return Response::Restart(EventKind::SlotsStaged, reason.into());
        };
        repair(Repair::Postpone, format!("a logical slot is waiting for {awaited}"))
    }
}

fn repair(repair: Repair, reason: String) -> Response {
    Response::Repair(RepairOrder { repair, reason })
}

fn remedy_for_held_replay(sql: &SqlFacts) -> &'static str {
    match sql.replay_paused {
        true => "replay is paused; call pg_wal_replay_resume()",
        false => "replay is delayed; remove recovery_min_apply_delay",
    }
}

/// A restart would also end a pause of replay, with which the operator holds back a mistake.
fn abandoned_wal(node: Observed, findings: &Standby) -> Option<Response> {
    findings.abandoned_wal?;
    let problem = "this delayed replica has WAL that a failover abandoned";
    if node.sql?.replay_paused || node.is_paused() {
        let remedy = "to keep its delay, end the pause or restart it before it replays that WAL";
        return Some(repair(Repair::Postpone, format!("{problem}; {remedy}")));
    }
    let reason = format!("{problem}; restarting PostgreSQL so that it skips that WAL");
    node.follows().then_some(Response::Restart(EventKind::RestartPermitted, reason))
}

fn hung_archive(node: Observed, version: Version, reason: &str) -> Option<Response> {
    let may_restart = !node.is_paused() && archive_bypass::may_restart(node.for_bypass(version));
    may_restart.then(|| Response::Restart(EventKind::ArchiveHung, reason.into()))
}

fn blocked_recovery(
    node: Observed,
    start: Start,
    version: Version,
    running_ms: Millis,
) -> Option<Response> {
    // The standby is idle until it has been compared with the leader, which may need the restart.
    let phase = if node.phase == Phase::Idle { Phase::Following } else { node.phase };
    let node = Observed { phase, ..node };
    let timeout_ms = archive_bypass::start_timeout_ms(node.for_bypass(version), start, false)?;
    if !start.has_upstream || running_ms < timeout_ms {
        return None;
    }
    let reason =
        "recovery is blocked by a restore_command that does not return; restarting PostgreSQL";
    hung_archive(node, version, reason)
}

fn paused_replay(node: Observed, setting: &str, running: &str, needed: &str) -> Option<Response> {
    let is_due =
        needs_check(node.sql?, node.phase, node.is_paused()) && is_too_low(running, needed);
    let reason = format!(
        "replay is paused because {setting} is {running} on this node but {needed} on the \
         primary; restarting PostgreSQL with {needed}"
    );
    is_due.then(|| repair(Repair::ResumeReplay, reason))
}

fn waiting_position(node: Observed) -> Option<Lsn> {
    suspect_position(node.sql?, node.phase, node.is_paused())
}

/// The standby may have advanced, or may have been chosen for promotion, during the repair.
fn timeline_begun(node: Observed, fork: Fork) -> Option<Response> {
    let reason = format!(
        "WAL replay is waiting for an incomplete record at {} on timeline {}; restarting \
         PostgreSQL to follow timeline {}",
        fork.switch.at, fork.switch.timeline, fork.next
    );
    let still_waits = waiting_position(node) == Some(fork.switch.at);
    still_waits.then_some(Response::Restart(EventKind::TimelineBegun(fork), reason))
}

fn wrong_target(node: Observed, running: Option<u32>, target: &Target) -> Option<Response> {
    let sql = node.sql?;
    let is_managed = sql.in_recovery && node.phase.serves() && !node.is_paused();
    if !is_managed || !target.needs_restart(running, sql) {
        return None;
    }
    let event = EventKind::WrongTargetFound(Retarget { running, wanted: target.timeline });
    let reason = "restarting PostgreSQL so that it follows only this cluster's timelines";
    Some(Response::Restart(event, reason.into()))
}
