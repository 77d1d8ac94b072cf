//! Decides what a rolling restart does next: on the lease holder, and on the member in turn.
use std::cmp::Reverse;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::plan::{self, Planned};
use super::survey::Survey;
use super::{Change, RollingRestart, Stage, Status, Step, Turn, Way};
use crate::cluster::facts::Facts;
use crate::cluster::failover::backlog::ReplayCost;
use crate::cluster::failover::eligibility::{Candidate, Election};
use crate::cluster::failover::rank::furthest;
use crate::cluster::failover::schedule::is_stale;
use crate::cluster::progress::Step as LongStep;
use crate::cluster::slots::watch::stranded_clients;
use crate::cluster::state::FailoverRequest;
use crate::cluster::stop::describe_unclean;
use crate::cluster::{Millis, RaftId};
use crate::postgres::state::PgState;

/// The lag limit once a turn has begun. A burst of writes must not undo the turn.
const ANY_LAG: u64 = u64::MAX;
/// The timeout of a wait while the member in turn makes progress: one year.
const NO_TIMEOUT_MS: Millis = 365 * 24 * 3_600_000;

/// The input of the lease holder's `rollout` flow.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cue {
    pub epoch: u64,
    /// The version of the record from which `next` was derived.
    pub version: u64,
    pub drain_ms: Millis,
    pub timeout_ms: Millis,
    pub next: Next,
}

impl Cue {
    /// Returns true if the restart needs a running flow.
    pub fn has_work(&self) -> bool {
        matches!(self.next, Next::Wait { .. } | Next::Record(_))
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Next {
    /// The scheduled time has not come.
    Later,
    /// The restart waits. `obstacle` states what is missing.
    Wait { wait: Wait, obstacle: String },
    /// The record must be changed.
    Record(Change),
    /// The restart has ended or halted.
    Over(Status),
}

/// What a rolling restart waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wait {
    Safety,
    Drain,
    ReplicaRestart,
    LeaderRestart,
    Switchover,
    CatchUp,
}

/// A step, or the reason why there is none.
type Decided = Result<Step, Hindrance>;

enum Hindrance {
    Wait(Wait, String),
    Halt(String),
}

fn waiting(wait: Wait) -> impl Fn(String) -> Hindrance {
    move |obstacle| Hindrance::Wait(wait, obstacle)
}

/// Returns what the lease holder must do at the wall-clock time `now`.
pub(crate) fn cue(survey: &Survey, restart: &RollingRestart, now: Timestamp) -> Cue {
    let (epoch, version, options) = (survey.cluster.epoch, restart.version, &restart.options);
    let scheduled = options.scheduled_at.as_deref().filter(|_| restart.epoch == 0);
    let scheduled = scheduled.and_then(|at| at.parse::<Timestamp>().ok());
    let next = match scheduled {
        _ if !restart.is_active() => Next::Over(restart.status.clone()),
        Some(at) if now < at => Next::Later,
        Some(at) if is_stale(at, now, survey.dynamic.loop_wait_ms) => {
            Next::Record(Change::halt(version, "there was no leader at the scheduled time"))
        }
        _ => match decide(survey, restart) {
            Ok(step) => Next::Record(Change::Step { epoch, version, step }),
            Err(Hindrance::Wait(wait, obstacle)) => Next::Wait { wait, obstacle },
            Err(Hindrance::Halt(reason)) => Next::Record(Change::halt(version, &reason)),
        },
    };
    let timeout_ms = if is_working(survey, restart) { NO_TIMEOUT_MS } else { options.timeout_ms };
    Cue { epoch, version, drain_ms: options.drain_ms, timeout_ms, next }
}

/// Returns true if the member in turn runs a long step that makes progress (P9). An archive backlog
/// is processed next to a running server, so no wait depends on it.
fn is_working(survey: &Survey, restart: &RollingRestart) -> bool {
    let turn = restart.turn.as_ref().filter(|turn| turn.stage != Stage::Draining);
    let facts = turn.and_then(|turn| survey.facts.get(&turn.member));
    let step = facts.and_then(|facts| facts.step);
    step.is_some_and(|it| it.is_progressing() && it.step != LongStep::Archiving)
}

/// Returns what a restart that a leader has taken up is waiting for, if anything.
pub(crate) fn obstacle(survey: &Survey, restart: &RollingRestart) -> Option<String> {
    match decide(survey, restart) {
        Err(Hindrance::Wait(wait, obstacle)) if wait != Wait::Drain => Some(obstacle),
        _ => None,
    }
}

fn decide(survey: &Survey, restart: &RollingRestart) -> Decided {
    let (cluster, turn) = (survey.cluster, restart.turn.as_ref());
    if cluster.is_paused() {
        return Err(Hindrance::Halt("the cluster was paused".into()));
    }
    if restart.epoch != cluster.epoch {
        let is_ordered = turn.is_some_and(|it| it.way.hands_over() && it.stage == Stage::Ordered);
        if restart.epoch == 0 || is_ordered {
            return Ok(Step::Lead);
        }
        let leader = survey.name(survey.leader);
        return Err(Hindrance::Halt(format!("{leader} became the leader unexpectedly")));
    }
    let Some(turn) = turn else { return begin(survey, restart).map_err(waiting(Wait::Safety)) };
    match turn.stage {
        _ if !cluster.members.contains_key(&turn.member) => Ok(Step::Skip),
        // If the replica is needed after all, it returns to the load balancers.
        Stage::Draining => match check_safety(survey, restart, (turn.member, turn.way), ANY_LAG) {
            Ok(()) => Err(Hindrance::Wait(Wait::Drain, String::new())),
            Err(_) => Ok(Step::Skip),
        },
        Stage::Ordered => ordered(survey, restart, turn),
        Stage::Returning => returned(survey, turn).map_err(waiting(Wait::CatchUp)),
    }
}

/// Returns the step that begins the next turn or completes the restart, or else the obstacle.
fn begin(survey: &Survey, restart: &RollingRestart) -> Result<Step, String> {
    survey.check_configuration_applied()?;
    let Some(&(id, way)) = plan::turns(survey, restart).first() else { return Ok(Step::Complete) };
    let member = if way == Way::SwitchBack { survey.leader } else { id };
    check_safety(survey, restart, (member, way), survey.dynamic.maximum_lag_on_failover)?;
    let (facts, sql) = survey.running(member)?;
    let name = survey.name(member).to_owned();
    let awaits_limits = way == Way::Replica && !plan::lowered_limits(facts).is_empty();
    // A delayed replica keeps the higher limits, and its restart remains pending.
    let is_delayed = sql.apply_delay_ms > super::readiness::SHORT_DELAY_MS;
    if awaits_limits && !is_delayed && restart.lowered_at.is_some_and(|at| sql.replay_lsn < at) {
        return Err(format!("{name} has not replayed the leader's lowered limits yet"));
    }
    let is_unchecked = facts.unlogged_rows.is_some_and(|it| it.rollout_version != restart.version);
    if way == Way::Switchover && is_unchecked {
        return Err(format!("{name} has not checked its unlogged tables yet"));
    }
    let request = way.hands_over().then(|| leader_change(survey, restart, (id, way)));
    let turn = Turn {
        member,
        name,
        way,
        stage: if way == Way::Replica { Stage::Draining } else { Stage::Ordered },
        postmaster: sql.postmaster_start_time.clone(),
        config_version: facts.config_version,
    };
    Ok(Step::Begin { turn, request: request.transpose()? })
}

/// Checks that the cluster can spare this member (ROL-5). The quorum needs no check, because a turn
/// begins with a Raft log entry and stops no daemon.
fn check_safety(
    survey: &Survey,
    restart: &RollingRestart,
    (member, way): Planned,
    lag_max: u64,
) -> Result<(), String> {
    let request = survey.cluster.failover.as_ref();
    if request.is_some_and(|request| way.hands_over() || request.scheduled_at.is_none()) {
        return Err("another switchover or failover has been requested".into());
    }
    survey.running(member)?;
    survey.check_settled(member)?;
    survey.awaited(member).try_for_each(|id| survey.check_in_service(id, lag_max))?;
    if way == Way::Replica && !restart.options.allow_waiting_commits {
        survey.check_standby_remains(member)?;
    }
    Ok(())
}

/// Returns the request with which the leader hands over, preferably within its site.
fn leader_change(
    survey: &Survey,
    restart: &RollingRestart,
    (planned, way): Planned,
) -> Result<FailoverRequest, String> {
    let leader = survey.name(survey.leader);
    let site = survey.facts.get(&survey.leader).and_then(|facts| facts.site());
    let is_preferred = |facts: &Facts| match way {
        Way::SwitchBack => facts.raft_id == planned,
        _ => site.is_some() && facts.site() == site,
    };
    // A request without a leader also admits an asynchronous replica. That loses no commit, because
    // a running leader releases its lease only when its successor has all WAL.
    let found = successor(survey, Some(leader), is_preferred)
        .or_else(|| successor(survey, None, is_preferred))
        .or_else(|| successor(survey, Some(leader), |_| way == Way::Switchover));
    let differs = |it: &&Facts| it.raft_id != survey.leader && survey.cluster.sorts_differently(it);
    let differing = survey.facts.values().copied().find(differs).map(|it| &it.name);
    let lost = survey.slots_lost_on(planned).join(", ");
    let (id, request) = found.ok_or_else(|| match way {
        Way::SwitchBack if !lost.is_empty() => format!(
            "{} has no usable copy of the logical slot(s) {lost}; see `surus doctor`, or cancel \
             the restart to keep {leader} as the leader",
            survey.name(planned)
        ),
        Way::SwitchBack => format!("{} cannot take over from {leader}", survey.name(planned)),
        _ => match differing {
            Some(name) => format!(
                "no replica can take over from {leader}: {name} sorts text differently, and \
                 {leader} may do so after a restart; see `surus doctor`"
            ),
            None => format!("no replica can take over from {leader}; see `surus ctl why`"),
        },
    })?;
    if !restart.options.allow_waiting_commits {
        survey.check_standby_remains(id)?;
    }
    Ok(request)
}

/// Returns the most advanced wanted replica that may take over, with the request that names it.
fn successor(
    survey: &Survey,
    leader: Option<&str>,
    is_wanted: impl Fn(&Facts) -> bool,
) -> Option<(RaftId, FailoverRequest)> {
    let (cluster, facts) = (survey.cluster, |id: &RaftId| survey.facts.get(id).copied());
    let members = cluster.members.iter();
    let all: Vec<Candidate> =
        members.map(|(id, member)| Candidate { id: *id, member, fresh: facts(id) }).collect();
    let last = facts(&survey.leader)?.as_leader(0);
    let timelines = last.timelines(cluster);
    let request_for = |candidate: &str| FailoverRequest {
        leader: leader.map(str::to_owned),
        candidate: Some(candidate.to_owned()),
        scheduled_at: None,
    };
    let is_eligible = |candidate: &&Candidate| {
        let request = request_for(&candidate.member.name);
        let election =
            Election::of_request((cluster, survey.dynamic), (&last, &timelines), &request);
        let is_able = |facts: &Facts| !facts.nofailover() && !facts.tags.nostream();
        candidate.id != survey.leader
            // The request names the member, but the operator has not confirmed its order.
            && !candidate.fresh.is_some_and(|facts| cluster.sorts_differently(facts))
            && !survey.is_held_by_delay(candidate.id)
            && survey.slots_lost_on(candidate.id).is_empty()
            && candidate.fresh.is_some_and(|facts| is_able(facts) && is_wanted(facts))
            && furthest(&election, &all, std::iter::once(*candidate)).is_some()
    };
    // The replica with the smallest replay backlog is promoted soonest.
    let best = all.iter().filter(is_eligible).max_by_key(|candidate| {
        candidate.fresh.and_then(|facts| {
            let sql = facts.sql.as_ref()?;
            let cost = Reverse(ReplayCost::of(facts));
            let (stranded, priority) =
                (Reverse(stranded_clients(facts)), facts.failover_priority());
            let gaps = Reverse(facts.slot_gaps.len());
            Some((sql.apply_delay_ms == 0, stranded, priority, cost, gaps, sql.replay_lsn))
        })
    })?;
    Some((best.id, request_for(&best.member.name)))
}

/// Follows a member that must restart or hand over.
fn ordered(survey: &Survey, restart: &RollingRestart, turn: &Turn) -> Decided {
    let (name, facts) = (&turn.name, survey.facts.get(&turn.member));
    let sql = facts.and_then(|facts| facts.sql.as_ref());
    let wait = match turn.way {
        Way::Replica => Wait::ReplicaRestart,
        Way::InPlace | Way::Lowering => Wait::LeaderRestart,
        Way::Switchover | Way::SwitchBack => Wait::Switchover,
    };
    if turn.way.hands_over() && survey.cluster.failover.is_some() {
        return Err(Hindrance::Wait(wait, format!("{name} has not handed over yet")));
    }
    if sql.is_some_and(|sql| sql.postmaster_start_time != turn.postmaster) {
        return match facts.and_then(|facts| facts.unclean_stop.as_deref()) {
            Some(why) => {
                Err(Hindrance::Halt(format!("{name} was restarted, but {}", describe_unclean(why))))
            }
            None => Ok(Step::Started),
        };
    }
    let failures = [PgState::StartFailed, PgState::RestartFailed, PgState::StopFailed];
    if let Some(facts) = facts.filter(|facts| failures.contains(&facts.state)) {
        return Err(Hindrance::Halt(format!("{name} did not come back: {}", facts.sentence)));
    }
    survey.running(turn.member).map_err(waiting(wait))?;
    if turn.way.hands_over() {
        let reason = match survey.lost_server(turn.member) {
            Some(lost) => format!("the switchover was cancelled, because {lost} is down"),
            None => format!("the switchover was cancelled; the log of {name} has the reason"),
        };
        return Err(Hindrance::Halt(reason));
    }
    check_stop(survey, restart, turn).map_err(waiting(wait))?;
    Err(Hindrance::Wait(wait, format!("{name} has not stopped PostgreSQL yet")))
}

/// Returns the step that ends the turn of a member that is back, or else the obstacle.
fn returned(survey: &Survey, turn: &Turn) -> Result<Step, String> {
    survey.check_in_service(turn.member, survey.dynamic.maximum_lag_on_failover)?;
    survey.check_settled(turn.member)?;
    // The postmaster is unchanged if the restart had halted, or a standby leader has handed over.
    if survey.running(turn.member)?.1.postmaster_start_time == turn.postmaster {
        return Ok(Step::Skip);
    }
    Ok(Step::Finish { position: survey.running(survey.leader)?.1.position() })
}

/// The last check before a stop, which may come long after the turn began if the member's daemon
/// was down.
fn check_stop(survey: &Survey, restart: &RollingRestart, turn: &Turn) -> Result<(), String> {
    survey.awaited(turn.member).try_for_each(|id| survey.running(id).map(drop))?;
    if turn.way == Way::Replica && !restart.options.allow_waiting_commits {
        survey.check_standby_remains(turn.member)?;
    }
    Ok(())
}

/// Returns true if the member `own` must restart PostgreSQL now.
pub(crate) fn must_restart(survey: &Survey, restart: &RollingRestart, own: RaftId) -> bool {
    let turn = restart.turn.as_ref().filter(|it| it.member == own && it.stage == Stage::Ordered);
    let Some(turn) = turn.filter(|turn| !turn.way.hands_over()) else { return false };
    restart.is_active()
        && restart.epoch == survey.cluster.epoch
        && !survey.cluster.is_paused()
        && survey
            .running_until_restart(own)
            .is_some_and(|sql| sql.postmaster_start_time == turn.postmaster)
        && check_stop(survey, restart, turn).is_ok()
}
