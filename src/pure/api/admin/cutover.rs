//! Validates `POST /cutover`, and describes a restore or major upgrade for `GET /cluster`.
pub(crate) mod advice;
mod backup;
mod copies;
pub mod drops;
pub mod losses;
mod plan;
mod request;
mod upgrade_plan;
mod values;

pub use backup::source_to_list;
use copies::SecondCopy;
use request::{Action, RestoreRequest};
pub use request::{Request, parse};

use crate::api::Answer;
use crate::api::bodies::cutover::{Plan, Progress};
use crate::api::members::count_votes;
use crate::api::snapshot::Snapshot;
use crate::cluster::RaftId;
use crate::cluster::cutover::{
    Change, Cutover, Job, Restore, Stage, Step, Upgrade, timeline_choice,
};
use crate::cluster::diverged_wal::lost_rows;
use crate::cluster::failover::eligibility::is_promotable;
use crate::cluster::rollout::readiness::is_strict;
use crate::cluster::rollout::survey::Survey;
use crate::config::effective;
use crate::config::section::restore;
use crate::postgres::version::Version;
use crate::quoting::option;
use crate::why::outage::{self, OutageKind};

/// Returns the plan, and the change that carries it out. There is no change for a dry run, or
/// if the same operation is already in progress.
///
/// # Errors
/// Returns the response if the request is refused.
pub fn accept(snapshot: &Snapshot, request: Request) -> Result<(Plan, Option<Change>), Answer> {
    let cluster = &snapshot.view.cluster;
    let known = cluster.cutover();
    let version = known.map_or(0, |it| it.version);
    if let Some(record) = known.filter(|it| request.repeats(it)) {
        let plan = Plan { resumes: true, member: record.member.clone(), ..Plan::default() };
        return Ok((plan, None));
    }
    if request.version.is_some_and(|confirmed| confirmed != version) {
        return Err(Answer::new(409, "the operation has changed since the plan was made"));
    }
    let conflict = |why: String| {
        let next = known.and_then(|record| next(snapshot, record));
        Answer::new(409, next.map_or_else(|| why.clone(), |next| format!("{why}\nNext: {next}")))
    };
    let refusal = |why: String| Answer::new(412, why);
    let mut step = match (&request.action, known) {
        (Action::Restore(wanted), _) => {
            cluster.check_no_cutover().map_err(conflict)?;
            start_restore(snapshot, wanted).map_err(refusal)?
        }
        (Action::Upgrade(wanted), _) => {
            cluster.check_no_cutover().map_err(conflict)?;
            start_upgrade(snapshot, wanted).map_err(refusal)?
        }
        (Action::Control(step), Some(record)) => {
            request.check_kind(record).map_err(conflict)?;
            cluster.check_cutover_request(record, step).map_err(conflict)?;
            step.clone()
        }
        (Action::Control(_), None) => {
            return Err(conflict("no restore or upgrade is in progress".into()));
        }
    };
    let checked = backup::choose(snapshot, &request, &mut step);
    let extended = matches!(&step, Step::Start { member, .. } if cluster.is_outdated(member));
    let change = Change { extended, ..Change::new(version, step.clone()) };
    if plan::switches(&step) && is_strict(snapshot.dynamic) && !request.allow_waiting_commits {
        return Err(refusal(String::from(
            "with synchronous_mode_strict, commits wait after the switch until a replica has the \
             new data; accept the wait with --allow-waiting-commits",
        )));
    }
    let mut plan = Plan { version, ..plan::of(snapshot, &step) };
    match checked {
        Ok(warnings) => plan.warnings.extend(warnings),
        Err(why) => plan.obstacles.push(why),
    }
    if let Some(record) = known.filter(|_| step == Step::Finish) {
        plan::check_finish(snapshot, record, request.allow_single_copy, &mut plan);
    }
    if !plan.awaited.is_empty() && !request.dry_run {
        return Err(refusal(format!(
            "only the primary has the new data; repeat the request when {} has caught up, or \
             accept the risk with --allow-single-copy",
            plan.awaited.join(" or ")
        )));
    }
    match plan.obstacles.join("; ") {
        all if all.is_empty() || request.dry_run => {
            Ok((plan, (!request.dry_run).then_some(change)))
        }
        all => Err(refusal(all)),
    }
}

fn survey<'a>(snapshot: &Snapshot<'a>) -> Survey<'a> {
    let cluster = &snapshot.view.cluster;
    let leader = cluster.lease.as_ref().map_or(0, |lease| lease.holder);
    let responsive = cluster.members.keys().filter(|id| snapshot.is_responsive(**id));
    let facts = responsive.filter_map(|id| Some((*id, &*snapshot.heard(*id)?.facts))).collect();
    Survey { cluster, dynamic: snapshot.dynamic, leader, facts }
}

/// Returns the replicas that can be promoted, with the synchronous standbys last.
fn promotable(survey: &Survey) -> Vec<RaftId> {
    let is_synchronous = |name| survey.cluster.sync.iter().any(|it| it.sync_standby.contains(name));
    let mut found: Vec<_> = survey
        .replicas()
        .filter(|(_, member)| survey.cluster.withheld(&member.name).is_none())
        .filter(|(id, _)| {
            survey.facts.get(id).is_some_and(|it| is_promotable(it, survey.cluster) && !it.leaving)
        })
        .map(|(id, member)| (is_synchronous(&member.name), &member.name, id))
        .collect();
    found.sort();
    found.into_iter().map(|(_, _, id)| id).collect()
}

/// Returns the member that restores a backup if the operator names none.
fn choose_member<'a>(
    snapshot: &Snapshot<'a>,
    survey: &Survey<'a>,
    is_drill: bool,
) -> Option<&'a str> {
    let first = promotable(survey).first().copied();
    // The result of a drill is never promoted, so any replica can spare the synchronous standby.
    let is_dispensable = |id: &RaftId| losses::of_last_synchronous(survey, *id).is_none();
    let others = survey.replicas().map(|(id, _)| id).filter(|id| survey.running(*id).is_ok());
    let for_drill = first.into_iter().chain(others).find(is_dispensable).filter(|_| is_drill);
    let chosen = for_drill.or(first).map(|id| survey.name(id));
    chosen.or_else(|| copies::outdated_candidate(snapshot))
}

/// Returns the restore with the timeline that its recovery follows.
fn with_history(survey: &Survey, wanted: &RestoreRequest) -> Result<Restore, String> {
    let (cluster, mut restore) = (survey.cluster, wanted.restore.clone());
    let reports = Vec::from_iter(survey.facts.values().copied());
    if restore.is_lost() {
        let (timeline, lost) = lost_rows::choose(cluster, wanted.timeline, &reports)?;
        restore.set_lost(lost);
        return Ok(Restore { timeline, ..restore });
    }
    let leader = survey.facts.get(&survey.leader).and_then(|facts| facts.sql.as_ref());
    let recorded = cluster.last_timeline();
    let current = leader.map_or(recorded, |sql| sql.timeline);
    let in_use = || match restore.before_drop() {
        Some(_) => Ok(current),
        None => timeline_choice::choose(cluster, current, &restore.target),
    };
    let timeline = wanted.timeline.map_or_else(in_use, Ok)?;
    // The archive may have a history from before this cluster was created from a backup.
    if timeline > current.max(recorded) {
        return Err(format!("timeline {timeline} is unknown; see `surus ctl history`"));
    }
    restore.timeline = timeline;
    Ok(match timeline_choice::end_of_saved(cluster, &restore, &reports) {
        Some(target) => Restore { target, exclusive: false, ..restore },
        None => restore,
    })
}

fn start_restore(snapshot: &Snapshot, wanted: &RestoreRequest) -> Result<Step, String> {
    let (survey, cluster) = (survey(snapshot), &snapshot.view.cluster);
    let leader = survey.facts.get(&survey.leader).and_then(|facts| facts.sql.as_ref());
    let restore = with_history(&survey, wanted)?;
    let chosen = || choose_member(snapshot, &survey, restore.is_drill).map(String::from);
    let member = wanted.member.clone().or_else(chosen).ok_or(
        "no replica that can be promoted responds; name another replica with --on, or restore the \
         backup by hand as the manual describes",
    )?;
    let job = Job::Restore(restore.clone());
    cluster.check_cutover_may_start(&job, &member)?;
    let id = snapshot.id_of(&member).unwrap_or_default();
    let facts = survey.facts.get(&id).ok_or_else(|| format!("{member} is down or unreachable"))?;
    if facts.nofailover() && restore.switch {
        return Err(format!("{member} is tagged nofailover, so it could not become the leader"));
    }
    if let Some(notice) = cluster.sort_order_notice(facts).filter(|_| restore.switch) {
        return Err(format!("{member} {notice}, so it could not become the leader"));
    }
    if leader.is_none() && (restore.overwrite || restore.is_drill) {
        return Err("--overwrite and --verify need a running leader; see `surus ctl why`".into());
    }
    if leader.is_some() {
        survey.check_standby_remains(id).map_err(|why| format!("{why}; add a replica"))?;
    }
    if restore.is_drill {
        let spared = survey.check_others(id, snapshot.dynamic.maximum_lag_on_failover);
        spared.map_err(|why| format!("the cluster cannot spare {member}: {why}"))?;
        if let (None, Some(why)) = (&wanted.member, losses::of_last_synchronous(&survey, id)) {
            return Err(format!(
                "the cluster cannot spare a replica: {why}; add a replica, or accept this with {}",
                option("--on", &member)
            ));
        }
    }
    if let Some(own) = snapshot.config.postgresql.as_ref().filter(|_| id == snapshot.view.own_id) {
        let settings = effective(own, snapshot.dynamic);
        restore::method(snapshot.config, &settings, &restore).map_err(|why| why.to_string())?;
    }
    Ok(Step::Start { job, member })
}

fn start_upgrade(snapshot: &Snapshot, wanted: &Upgrade) -> Result<Step, String> {
    let survey = survey(snapshot);
    let member = snapshot.leader().ok_or("the cluster has no leader; see `surus ctl why`")?;
    let (_, sql) = survey.running(survey.leader)?;
    let from = Version(sql.server_version).major();
    if wanted.to <= from {
        return Err(format!("the cluster runs PostgreSQL {from}; --to must be a higher version"));
    }
    let reserve = promotable(&survey).last().map(|id| survey.name(*id).to_owned());
    let (system_identifier, timeline) = (sql.system_identifier.clone(), sql.timeline);
    let job =
        Job::Upgrade(Upgrade { from, reserve, system_identifier, timeline, ..wanted.clone() });
    snapshot.view.cluster.check_cutover_may_start(&job, member)?;
    Ok(Step::Start { job, member: member.to_owned() })
}

/// Returns the description of the current or last operation, if there has been one.
pub(crate) fn status(snapshot: &Snapshot) -> Option<Progress> {
    let record = snapshot.view.cluster.cutover()?;
    let restored = record.restored.as_ref().filter(|_| record.stage == Stage::Ready);
    let refreshing = record.outdated.iter().filter(|name| !record.is_reserve(name));
    let returning = record.is_catching_up.then_some(&record.member);
    Some(Progress {
        operation: record.job.noun().into(),
        goal: record.job.goal(),
        state: record.state().into(),
        id: record.id,
        version: record.version,
        member: record.member.clone(),
        step: record.step(),
        next: next(snapshot, record),
        problem: record.problem.clone(),
        reserve: record.reserve.as_ref().filter(|_| record.is_active()).map(|it| it.member.clone()),
        refreshing: refreshing
            .chain(returning)
            .filter(|name| snapshot.id_of(name).is_some())
            .cloned()
            .collect(),
        awaited: match copies::second_copy(snapshot, record) {
            SecondCopy::Coming(names) if record.stage == Stage::Switched => names,
            _ => Vec::new(),
        },
        switches: record.switches,
        is_following_up: record.needs_follow_up,
        reached: record.restored.as_ref().map(|it| it.reached.clone()),
        last_commit: record.restored.as_ref().and_then(|it| it.last_commit.clone()),
        psql: restored.map(|it| it.psql.clone()),
        has_findings: restored.is_some_and(|it| it.findings.is_some()),
        findings: restored.and_then(|it| it.findings.as_deref().cloned()),
    })
}

/// Returns what the operator can do now. Without a primary, the way to one comes first.
fn next(snapshot: &Snapshot, record: &Cutover) -> Option<String> {
    let of_stage = advice::of_stage(snapshot, record)?;
    // The view stays fresh for one ttl after the loss of the majority.
    let votes = count_votes(snapshot);
    if !snapshot.fresh() || votes.voters - votes.dead.len() < votes.majority {
        return Some(outage::no_quorum(snapshot).remedy);
    }
    let is_switched = record.stage == Stage::Switched;
    let Some(outage) = is_switched.then(|| outage::current(snapshot, false)).flatten() else {
        return Some(of_stage);
    };
    let is_stuck = outage.kind == OutageKind::NotServing
        && copies::current_replica(snapshot, record).is_none();
    Some(match advice::last_resort(snapshot, record).filter(|_| is_stuck) {
        Some(undo) => format!("{}, or {undo}", outage.remedy),
        None => outage.remedy,
    })
}

#[cfg(test)]
mod advice_tests;
#[cfg(test)]
mod tests;
