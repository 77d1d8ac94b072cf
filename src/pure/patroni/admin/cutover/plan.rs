//! Describes what a request would do, so that the operator can confirm it.
use super::survey;
use crate::cluster::cutover::{Cutover, Job, Restore, Step, Upgrade, timeline_choice};
use crate::cluster::rollout::survey::Survey;
use crate::patroni::bodies::cutover::Plan;
use crate::patroni::snapshot::Snapshot;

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
    if switches(step) {
        plan.warnings = consumers(&survey);
    }
    if let Step::Start { job: Job::Restore(restore), .. } = step {
        plan.warnings.extend(timeline_choice::warnings(survey.cluster, restore));
    }
    if let Step::Start { job: Job::Upgrade(upgrade), .. } = step {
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
    let mut steps = vec![
        format!("take {member} out of service, and {data}"),
        format!("restore a backup there, with {goal} on timeline {}", restore.timeline),
    ];
    match () {
        () if restore.is_drill => steps.push(format!("delete the result; {member} rejoins")),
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

/// Names the logical slots and the other standbys, which cannot follow a switch.
fn consumers(survey: &Survey) -> Vec<String> {
    let Ok((_, sql)) = survey.running(survey.leader) else { return Vec::new() };
    let slots = sql.slots.iter().filter(|slot| !slot.physical).map(|slot| {
        format!("the consumer of the logical slot {} may have to start again", slot.name)
    });
    let is_foreign = |name: &&String| {
        survey.cluster.member_named(name).is_none()
            && !sql.slots.iter().any(|it| !it.physical && it.name == **name)
    };
    let names = sql.replication.iter().map(|sender| &sender.application_name).filter(is_foreign);
    let standbys =
        names.map(|name| format!("the standby {name} is not a member, and may need a new copy"));
    slots.chain(standbys).collect()
}
