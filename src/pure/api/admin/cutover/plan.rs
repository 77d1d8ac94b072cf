//! Describes what a request would do, so that the operator can confirm it.
use super::copies::{self, SecondCopy};
use super::{drops, losses, survey};
use crate::api::bodies::cutover::Plan;
use crate::api::snapshot::Snapshot;
use crate::cluster::cutover::{Cutover, Job, Restore, Step, Upgrade, timeline_choice};
use crate::cluster::rollout::survey::Survey;

/// Returns true if the step leads to a switch without another request.
pub(super) fn switches(step: &Step) -> bool {
    match step {
        Step::Start { job: Job::Restore(restore), .. } => restore.switch,
        Step::Start { job: Job::Upgrade(_), .. } | Step::Accept | Step::Undo => true,
        _ => false,
    }
}

pub(super) fn of(snapshot: &Snapshot, step: &Step) -> Plan {
    let survey = survey(snapshot);
    let (member, steps) = match (step, survey.cluster.cutover()) {
        (Step::Start { job: job @ Job::Restore(it), member }, _) => {
            (member, restore(&survey, member, &job.goal(), it))
        }
        (Step::Start { job: Job::Upgrade(it), member }, _) => {
            (member, upgrade(&survey, member, it))
        }
        (step, Some(record)) => (&record.member, control(&survey, record, step)),
        (_, None) => return Plan::default(),
    };
    let mut plan = Plan { member: member.clone(), steps, ..Plan::default() };
    let restores =
        matches!(step, Step::Start { job: Job::Restore(it), .. } if !it.is_drill && !it.is_lost());
    if restores || matches!(step, Step::Accept | Step::Undo) {
        plan.warnings = losses::of_consumers(&survey, *step == Step::Undo);
    }
    if let Step::Start { job: Job::Restore(_), member } = step {
        let obstacle = copies::check_successor(snapshot, member).err().filter(|_| restores);
        plan.warnings.extend(obstacle.map(|why| format!("a switch would be refused: {why}")));
        plan.warnings.extend(snapshot.id_of(member).and_then(|id| losses::of_absence(&survey, id)));
    }
    if let (Step::Accept | Step::Undo, Some(record)) = (step, survey.cluster.cutover()) {
        check_switch(snapshot, record, step, &mut plan);
    }
    if let Step::Start { job: Job::Restore(restore), .. } = step {
        let reports = Vec::from_iter(survey.facts.values().copied());
        match restore.before_drop() {
            Some(it) => plan.warnings.extend(drops::abandoned_part(survey.cluster, &it.period)),
            None => {
                plan.warnings.extend(timeline_choice::warnings(survey.cluster, restore, &reports))
            }
        }
    }
    if let Step::Start { job: Job::Upgrade(upgrade), .. } = step {
        plan.warnings =
            super::upgrade_plan::warnings(&survey, &snapshot.dynamic.postgresql, upgrade);
        let lag_max = snapshot.dynamic.maximum_lag_on_failover;
        let unfit = survey.replicas().filter_map(|(id, _)| survey.check_server(id, lag_max).err());
        plan.obstacles = unfit.collect();
        if upgrade.reserve.is_none() && survey.replicas().next().is_some() {
            plan.obstacles
                .push("no replica can be promoted, so none could undo the upgrade".into());
        }
    }
    plan
}

fn restore(survey: &Survey, member: &str, goal: &str, restore: &Restore) -> Vec<String> {
    let data = if restore.overwrite { "delete its data" } else { "move its data aside" };
    let backup = restore.backup.as_ref().map_or("a backup".into(), |it| format!("backup {it}"));
    let mut steps = vec![
        format!("take {member} out of service, and {data}"),
        format!("restore {backup} there, with {goal} on timeline {}", restore.timeline),
    ];
    if let Some(wanted) = restore.before_drop() {
        let (table, period) = (&wanted.table, wanted.describe_period());
        steps.insert(0, format!("search the WAL {period} for the drop or truncation of {table}"));
    }
    match () {
        () if restore.is_drill => steps.push(format!("delete the result; {member} rejoins")),
        () if restore.is_lost() => {
            steps.push(format!("export the rows of those commits to files on {member}"));
            steps.push("wait for --cancel; the primary is not affected".into());
        }
        () if restore.switch => steps.extend(switch(survey, member, "after the target")),
        () => steps.push("wait for --switch or --cancel; the primary is not affected".into()),
    }
    steps
}

fn upgrade(survey: &Survey, leader: &str, upgrade: &Upgrade) -> Vec<String> {
    let Upgrade { from, to, reserve, .. } = upgrade;
    let mut steps = vec![
        format!("stop the primary {leader}, which interrupts writes"),
        format!("run pg_upgrade --link there, and start PostgreSQL {to}"),
        match reserve {
            Some(name) => format!("stop {name}, which keeps the data of {from} until --finish"),
            None => format!("keep no data of {from}; only a backup can undo the upgrade"),
        },
    ];
    steps.extend(refresh(survey, &[leader, reserve.as_deref().unwrap_or_default()]));
    steps
}

fn control(survey: &Survey, record: &Cutover, step: &Step) -> Vec<String> {
    let reserve = record.reserve.as_ref().map(|side| side.member.as_str());
    match (step, reserve) {
        (Step::Accept, _) => switch(survey, &record.member, "after the target"),
        (Step::Undo, Some(reserve)) => switch(survey, reserve, "since the last switch"),
        (Step::Finish, Some(reserve)) => {
            vec![format!(
                "replace {} on {reserve}; no undo is possible afterwards",
                record.sides().1
            )]
        }
        (Step::Finish, None) => vec![format!("delete the previous files on {}", record.member)],
        _ if record.is_undoing() => vec![format!("keep using {}", record.sides().0)],
        _ => vec![format!("discard the new data on {}, which returns to service", record.member)],
    }
}

fn switch(survey: &Survey, successor: &str, since: &str) -> Vec<String> {
    let leader = survey.cluster.leader();
    let mut steps = vec![
        match leader {
            Some(name) => format!("stop the primary {name}, which keeps its data until --finish"),
            None => "stop the member with the most WAL, which keeps its data until --finish".into(),
        },
        format!("promote {successor}, which abandons the commits {since}"),
    ];
    steps.extend(refresh(survey, &[successor, leader.unwrap_or_default()]));
    steps
}

fn refresh(survey: &Survey, except: &[&str]) -> Option<String> {
    let names = survey.servers().map(|(_, member)| member.name.as_str());
    let mut names: Vec<&str> = names.filter(|name| !except.contains(name)).collect();
    names.sort_unstable();
    (!names.is_empty()).then(|| format!("replace the data of {}", names.join(", ")))
}

/// Checks that the switch of `--switch` or `--undo` yields a primary, and loses no more than needed.
fn check_switch(snapshot: &Snapshot, record: &Cutover, step: &Step, plan: &mut Plan) {
    let reserve = copies::reserve(snapshot, record).filter(|_| *step == Step::Undo);
    let successor = reserve.unwrap_or(&record.member);
    plan.obstacles.extend(copies::check_successor(snapshot, successor).err());
    let has_no_leader = reserve.is_some() && snapshot.view.cluster.lease.is_none();
    if let Some(name) = copies::current_replica(snapshot, record).filter(|_| has_no_leader) {
        plan.warnings.push(format!(
            "{name} has {}, so a failover to it would lose less; see `surus ctl why`",
            record.sides().0
        ));
    }
}

/// Adds what `--finish` must wait for. `is_allowed` accepts that one member has the only copy.
pub(super) fn check_finish(
    snapshot: &Snapshot,
    record: &Cutover,
    is_allowed: bool,
    plan: &mut Plan,
) {
    const OVERRIDE: &str = "or accept the risk with --allow-single-copy";
    let (data, _) = record.sides();
    match copies::second_copy(snapshot, record) {
        SecondCopy::Exists => {}
        SecondCopy::Impossible if copies::current_replica(snapshot, record).is_some() => {}
        SecondCopy::Coming(names) if !is_allowed => {
            plan.steps.insert(0, format!("wait until {} has {data}", names.join(" or ")));
            plan.awaited = names;
        }
        SecondCopy::Down(names) if !is_allowed => plan
            .obstacles
            .push(format!("only the primary has {data}; start {}, {OVERRIDE}", names.join(" or "))),
        SecondCopy::NoPrimary if !is_allowed => plan
            .obstacles
            .push(format!("no primary serves {data}; see `surus ctl why`, {OVERRIDE}")),
        _ => {
            let remedy = match record.needs_follow_up {
                true => "wait for the backup that on_cutover takes, or take one",
                false => "make sure that a backup has been taken since the switch",
            };
            plan.warnings.push(format!(
                "no replica is known to have {data}, so only a backup protects the only copy until \
                 one has caught up; {remedy}"
            ));
        }
    }
}
