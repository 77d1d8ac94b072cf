//! Decides whether a standby is restarted or repaired, and whether a new copy is useless.
//!
//! The daemon and the simulator only observe. They pass each [`Symptom`] to [`Repairs::decide`] and
//! carry out the result. The symptoms have no order, because one restart cures all that it can, and
//! a standby that is restarting is not following.
use super::archive_bypass::{self, ArchiveBypass};
use super::held_replay::{Need, Sessions, is_deliberate, patience_ms};
use super::paused_replay::{is_too_low, needs_check};
use super::recovery_timeline::Target;
use super::torn_record::{Fork, ForkWatch, suspect_position};
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::slots::restarts::Restarts;
use crate::cluster::state::{ClusterState, CopyId};
use crate::cluster::{Millis, RaftId};
use crate::config::{Dynamic, Tags};
use crate::operation::StartFault;
use crate::postgres::version::Version;

/// A node whose server responds, at the time of a decision.
#[derive(Clone, Copy, Debug)]
pub struct Standby<'a> {
    pub now: Millis,
    pub tags: &'a Tags,
    pub dynamic: &'a Dynamic,
    pub cluster: &'a ClusterState,
    /// True while the leader continues without a majority.
    pub is_failsafe: bool,
    pub phase: Phase,
    pub copy: CopyId,
    pub version: Version,
    pub sql: &'a SqlFacts,
}

/// An observation that may call for a repair.
#[derive(Clone, Copy, Debug)]
pub enum Symptom<'a> {
    /// Replay is paused, and the control file requires the value `needed` for a limit.
    PausedReplay { setting: &'a str, running: &'a str, needed: &'a str },
    /// The upstream accepts the login, but one run of restore_command does not return.
    HungRestoreCommand,
    /// Replay may be keeping the standby from connecting. `members` are all current reports. It
    /// must be reported in every round.
    HeldReplay { own: RaftId, members: &'a [&'a Facts] },
    /// The fork at which replay waits, and whether the record there continues in the next segment.
    /// It must be reported in every round, also if there is none.
    Fork(Option<(Fork, bool)>),
    /// [`Repair::BeginTimeline`] has been carried out.
    TimelineBegun(Fork),
    /// A delayed replica has WAL beyond a fork, and the files that make its next start avoid it.
    AbandonedWal,
    /// The fixed target timeline with which the server was started, if any, and the right target.
    TargetTimeline { running: Option<u32>, target: &'a Target },
    /// The copies of logical slots that the next start installs. `others` are the reports of the
    /// other reachable members. It must be reported in every round, also if there are no copies.
    StagedSlots { names: &'a [&'a str], own: RaftId, others: &'a [&'a Facts], has_clients: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    Restart,
    /// Resume replay. PostgreSQL then exits, and is started with higher limits.
    ResumeReplay,
    /// Create the first segment of the next timeline, and then report [`Symptom::TimelineBegun`].
    BeginTimeline(Fork),
    /// Terminate these sessions, if replay still waits for a query.
    EndConflict(Sessions),
    /// A repair is due, but the operator must act or the clients must finish first.
    Postpone,
}

/// The repairs that one daemon has made. They keep a restart that did not help from being repeated.
#[derive(Debug, Default)]
pub struct Repairs {
    forks: ForkWatch,
    /// The PID of the startup process that would replay abandoned WAL.
    misdirected: Option<u32>,
    need: Need,
    /// The copy, the right target and the running target of the last restart for a timeline.
    retargeted: Option<(CopyId, u32, Option<u32>)>,
    slots: Restarts,
}

impl Repairs {
    /// Returns the repair that `symptom` calls for, and its reason as a log message.
    pub fn decide(
        &mut self,
        bypass: &mut ArchiveBypass,
        standby: Standby,
        symptom: Symptom,
    ) -> Option<(Repair, String)> {
        let Standby { now, tags, dynamic, phase, copy, version, sql, .. } = standby;
        let is_paused = standby.cluster.is_paused() || dynamic.pause;
        let waits_at = suspect_position(sql, phase, is_paused);
        match symptom {
            Symptom::PausedReplay { setting, running, needed } => {
                let reason = format!(
                    "replay is paused because {setting} is {running} on this node but {needed} on \
                     the primary; restarting PostgreSQL with {needed}"
                );
                let is_due = needs_check(sql, phase, is_paused) && is_too_low(running, needed);
                is_due.then_some((Repair::ResumeReplay, reason))
            }
            Symptom::HungRestoreCommand => {
                let standby = archive_bypass::Standby { tags, dynamic, phase, version };
                let reason = "restarting PostgreSQL to continue without restore_command";
                (!is_paused && bypass.request_restart(standby)).then(|| restart(reason))
            }
            Symptom::HeldReplay { own, members } => {
                let own = members.iter().find(|facts| facts.raft_id == own);
                let is_managed = phase == Phase::Following && !is_paused;
                self.release_replay(standby, own.copied().filter(|_| is_managed), members)
            }
            Symptom::AbandonedWal => {
                self.misdirected = Some(sql.recovery_pid);
                None
            }
            Symptom::Fork(_) if self.misdirected == Some(sql.recovery_pid) => {
                self.avoid_abandoned_wal(standby, is_paused)
            }
            Symptom::Fork(found) => {
                let fork = match found.filter(|_| waits_at.is_some()) {
                    Some((fork, true)) => self.forks.observe_long_record(fork, copy),
                    found => self.forks.observe(now, found.map(|(fork, _)| fork), copy),
                }?;
                let reason = format!("creating the first WAL segment of timeline {}", fork.next);
                Some((Repair::BeginTimeline(fork), reason))
            }
            // The standby may have advanced, or may have been chosen for promotion, in between.
            Symptom::TimelineBegun(fork) => (waits_at == Some(fork.switch.at)).then(|| {
                self.forks.record_repair(fork, copy);
                restart(&format!(
                    "WAL replay is waiting for an incomplete record at {} on timeline {}; \
                     restarting PostgreSQL to follow timeline {}",
                    fork.switch.at, fork.switch.timeline, fork.next
                ))
            }),
            Symptom::TargetTimeline { running, target } => {
                let is_managed = sql.in_recovery && phase.serves() && !is_paused;
                // One restart per target is enough, even if the check before the start fails.
                let attempt = (copy, target.timeline, running);
                let is_due = is_managed && target.needs_restart(running, sql);
                let reason =
                    "restarting PostgreSQL so that it follows only this cluster's timelines";
                (is_due && self.retargeted.replace(attempt) != Some(attempt))
                    .then(|| restart(reason))
            }
            Symptom::StagedSlots { names, own, others, has_clients } => {
                // Without a majority, the leader cannot select another synchronous standby.
                let is_suspended = is_paused || standby.is_failsafe;
                let is_due = self.slots.is_due(names, own, others, is_suspended, now);
                is_due.then(|| self.install_slots(standby, names, has_clients))
            }
        }
    }

    /// A restart would also end a pause of replay, with which the operator holds back a mistake.
    fn avoid_abandoned_wal(
        &mut self,
        standby: Standby,
        is_paused: bool,
    ) -> Option<(Repair, String)> {
        let problem = "this delayed replica has WAL that a failover abandoned";
        if is_paused || standby.sql.replay_paused {
            let remedy =
                "to keep its delay, end the pause or restart it before it replays that WAL";
            return Some((Repair::Postpone, format!("{problem}; {remedy}")));
        }
        self.misdirected
            .take_if(|_| matches!(standby.phase, Phase::Following | Phase::LeadingStandby))?;
        Some(restart(&format!("{problem}; restarting PostgreSQL so that it skips that WAL")))
    }

    /// `own` is this standby's report, or `None` if it must be left alone.
    fn release_replay(
        &mut self,
        Standby { now, dynamic, cluster, sql, .. }: Standby,
        own: Option<&Facts>,
        members: &[&Facts],
    ) -> Option<(Repair, String)> {
        let primary = members.iter().find(|facts| cluster.leader() == Some(facts.name.as_str()));
        let patience =
            own.zip(primary).and_then(|(own, it)| patience_ms(own, it, members, dynamic));
        let primary = primary.map_or("", |facts| facts.name.as_str());
        if !self.need.is_overdue(now, patience) {
            return None;
        }
        let need = format!("primary {primary} needs this replica as a synchronous standby");
        if is_deliberate(sql) {
            let remedy = match sql.replay_paused {
                true => "replay is paused; call pg_wal_replay_resume()",
                false => "replay is delayed; remove recovery_min_apply_delay",
            };
            return Some((Repair::Postpone, format!("{need}, but {remedy} to let it connect")));
        }
        let sessions = sql.replay_conflict.then(|| self.need.attempt(now, sql.replay_lsn))??;
        let reason = format!("terminating the sessions that block WAL replay, because {need}");
        Some((Repair::EndConflict(sessions), reason))
    }

    fn install_slots(
        &mut self,
        standby: Standby,
        names: &[&str],
        has_clients: bool,
    ) -> (Repair, String) {
        let awaited = if !standby.dynamic.restarts_for_slots {
            "the next restart of this replica (slots_copy: wait)"
        } else if has_clients {
            "a restart of this replica, which is postponed while clients are active"
        } else {
            self.slots.record_restart(names, standby.now);
            return restart("restarting this replica so that the copied logical slots take effect");
        };
        (Repair::Postpone, format!("a logical slot is waiting for {awaited}"))
    }
}

fn restart(reason: &str) -> (Repair, String) {
    (Repair::Restart, reason.to_owned())
}

/// What is known about a new copy whose server has not become a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailedCopy {
    /// The data is incomplete or belongs to another cluster.
    Invalid,
    /// The upstream has removed WAL that the copy needs, or the copy has diverged from it.
    Stranded,
    /// The server runs, as a primary or waiting for a WAL file or neither.
    Running { is_primary: bool, awaits_wal: bool },
    /// The server has exited after it began to read the data.
    ExitedInRecovery { has_diverged: bool },
    /// The server has not read the data, for example because its port was in use.
    NotRead,
}

impl FailedCopy {
    /// Returns whether the copy is at fault, and must therefore be replaced.
    pub fn fault(self) -> StartFault {
        match self {
            FailedCopy::Invalid
            | FailedCopy::Stranded
            | FailedCopy::Running { is_primary: true, .. }
            | FailedCopy::Running { awaits_wal: true, .. }
            | FailedCopy::ExitedInRecovery { has_diverged: true } => StartFault::Copy,
            FailedCopy::ExitedInRecovery { .. } => StartFault::Unclear,
            FailedCopy::Running { .. } | FailedCopy::NotRead => StartFault::Elsewhere,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::state::{Lease, Member, Purpose};
    use crate::postgres::wal::lsn::Lsn;
    use crate::postgres::wal::timeline_history::Switch;

    const FORK: Fork = Fork { switch: Switch { timeline: 1, at: Lsn(500) }, next: 2 };
    const TARGET: &Target = &Target { timeline: 3, foreign: Vec::new() };
    const RETARGET: Symptom = Symptom::TargetTimeline { running: Some(2), target: TARGET };

    /// Returns the repair of a following standby at [`FORK`], after `change` has modified it.
    fn decide(
        repairs: &mut Repairs,
        config: serde_json::Value,
        change: fn(&mut Standby),
        symptom: Symptom,
    ) -> Option<Repair> {
        let replay_paused = matches!(symptom, Symptom::PausedReplay { .. });
        let sql = SqlFacts { in_recovery: true, replay_lsn: FORK.switch.at, ..SqlFacts::default() };
        let mut standby = Standby {
            now: 1,
            tags: &Tags::default(),
            dynamic: &Dynamic::from_value(Some(&config)),
            cluster: &ClusterState::default(),
            is_failsafe: false,
            phase: Phase::Following,
            copy: 7,
            version: Version(160_004),
            sql: &SqlFacts { replay_paused, ..sql },
        };
        change(&mut standby);
        repairs.decide(&mut ArchiveBypass::default(), standby, symptom).map(|(repair, _)| repair)
    }

    fn staged<'a>(others: &'a [&'a Facts], has_clients: bool) -> Symptom<'a> {
        Symptom::StagedSlots { names: &["cdc"], own: 1, others, has_clients }
    }

    #[test]
    fn each_symptom_is_repaired_except_in_pause_or_promotion() {
        for (symptom, repair) in [
            (
                Symptom::PausedReplay { setting: "", running: "9", needed: "10" },
                Repair::ResumeReplay,
            ),
            (Symptom::HungRestoreCommand, Repair::Restart),
            (Symptom::Fork(Some((FORK, true))), Repair::BeginTimeline(FORK)),
            (Symptom::TimelineBegun(FORK), Repair::Restart),
            (RETARGET, Repair::Restart),
        ] {
            let decide = |config, change| decide(&mut Repairs::default(), config, change, symptom);
            assert_eq!(decide(json!({}), |_| ()), Some(repair), "{symptom:?}");
            assert_eq!(decide(json!({"pause": true}), |_| ()), None, "{symptom:?}");
            assert_eq!(decide(json!({}), |it| it.phase = Phase::Promoting), None, "{symptom:?}");
        }
    }

    #[test]
    fn delayed_replica_with_abandoned_wal_is_restarted_once_after_pause() {
        let repairs = &mut Repairs::default();
        decide(repairs, json!({}), |_| (), Symptom::AbandonedWal);
        let round = |pause| decide(repairs, json!({"pause": pause}), |_| (), Symptom::Fork(None));
        assert_eq!(
            [true, false, false].map(round),
            [Some(Repair::Postpone), Some(Repair::Restart), None]
        );
    }

    /// Returns the repairs at 0 s and 5 s of a standby in `sql` whose primary has no standby.
    fn held(sql: SqlFacts, phase: Phase, pause: bool) -> [Option<Repair>; 2] {
        let cluster = ClusterState {
            members: [(1, Member { name: "a".into(), ..Member::default() })].into(),
            lease: Some(Lease::new(1, 4, 2_000, Purpose::Lead)),
            ..ClusterState::default()
        };
        let sql = SqlFacts { in_recovery: true, ..sql };
        let [primary, own] =
            [(1, "a", SqlFacts::default()), (2, "b", sql.clone())].map(|(raft_id, name, sql)| {
                Facts { raft_id, name: name.into(), sql: Some(sql), ..Facts::default() }
            });
        let mut repairs = Repairs::default();
        [0, 5_000].map(|now| {
            let config = json!({"synchronous_mode": true, "pause": pause});
            let standby = Standby {
                now,
                tags: &Tags::default(),
                dynamic: &Dynamic::from_value(Some(&config)),
                cluster: &cluster,
                is_failsafe: false,
                phase,
                copy: 7,
                version: Version(160_004),
                sql: &sql,
            };
            let symptom = Symptom::HeldReplay { own: 2, members: &[&primary, &own] };
            repairs.decide(&mut ArchiveBypass::default(), standby, symptom).map(|it| it.0)
        })
    }

    #[test]
    fn needed_standby_ends_conflict_but_no_pause_or_delay() {
        let conflict = SqlFacts { replay_conflict: true, ..SqlFacts::default() };
        for (sql, repair) in [
            (conflict.clone(), Some(Repair::EndConflict(Sessions::Blocking))),
            (SqlFacts { replay_paused: true, ..conflict.clone() }, Some(Repair::Postpone)),
            (SqlFacts { apply_delay_ms: 1, ..SqlFacts::default() }, Some(Repair::Postpone)),
            (SqlFacts::default(), None),
        ] {
            assert_eq!(held(sql, Phase::Following, false), [None, repair]);
        }
        assert_eq!(held(conflict.clone(), Phase::Following, true), [None, None]);
        assert_eq!(held(conflict, Phase::Promoting, false), [None, None]);
    }

    #[test]
    fn restart_that_did_not_help_is_not_repeated() {
        for (first, again) in [
            (RETARGET, RETARGET),
            (staged(&[], false), staged(&[], false)),
            (Symptom::TimelineBegun(FORK), Symptom::Fork(Some((FORK, true)))),
        ] {
            let repairs = &mut Repairs::default();
            assert_eq!(decide(repairs, json!({}), |_| (), first), Some(Repair::Restart));
            assert_eq!(decide(repairs, json!({}), |_| (), again), None, "{again:?}");
        }
    }

    #[test]
    fn replicas_restart_for_slots_one_at_a_time() {
        let is_next = |raft_id, phase| {
            let sql = Some(SqlFacts { in_recovery: true, ..SqlFacts::default() });
            let other = Facts { raft_id, phase, sql, ..Facts::default() };
            decide(&mut Repairs::default(), json!({}), |_| (), staged(&[&other], false)).is_some()
        };
        assert!(is_next(2, Phase::Following) && !is_next(0, Phase::Following));
        assert!(!is_next(2, Phase::Restarting) && !is_next(2, Phase::Promoting));
    }

    /// Existing slots are still advanced; copying a new slot can wait.
    /// Spec: FS-6.
    #[test]
    fn replica_does_not_restart_for_slots_in_pause_or_without_majority() {
        let (repairs, symptom) = (&mut Repairs::default(), staged(&[], false));
        assert_eq!(decide(repairs, json!({}), |it| it.is_failsafe = true, symptom), None);
        assert_eq!(decide(repairs, json!({"pause": true}), |_| (), symptom), None);
    }

    /// Otherwise readers of the only replica would be disconnected at a time that the operator did
    /// not choose.
    /// Spec: SL-46.
    #[test]
    fn restart_for_slots_waits_for_operator_or_clients() {
        let repairs = &mut Repairs::default();
        for (mode, has_clients, repair) in [
            ("wait", false, Repair::Postpone),
            ("restart", true, Repair::Postpone),
            ("restart", false, Repair::Restart),
        ] {
            let config = json!({"slots_copy": mode});
            assert_eq!(decide(repairs, config, |_| (), staged(&[], has_clients)), Some(repair));
        }
    }
}
