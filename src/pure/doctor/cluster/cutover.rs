//! Findings about a restore or major upgrade, and the remedies that it changes.
use crate::api::admin::cutover::status;
use crate::api::bodies::cutover::Progress;
use crate::api::snapshot::Snapshot;
use crate::cluster::cutover::Stage;
use crate::doctor::{Finding, warning};

/// The findings about a member whose usual remedy is to restart it.
const REPAIRED_ON_REQUEST: [&str; 2] = ["not_listening", "pending_restart"];

pub(super) fn open(snapshot: &Snapshot) -> Option<Finding> {
    let Progress { operation, step, .. } = status(snapshot).filter(|it| it.is_active())?;
    Some(warning("cutover_open", format!("a {operation} is not finished: {step}"), next(snapshot)))
}

pub(super) fn failed_step(snapshot: &Snapshot) -> Option<Finding> {
    let record = snapshot.view.cluster.cutover().filter(|it| it.stage == Stage::Switched)?;
    let text = format!("after the {}: {}", record.job.noun(), record.problem.as_ref()?);
    Some(warning("cutover_step_failed", text, "remove the cause, and run that step yourself"))
}

pub(super) fn failed_drill(snapshot: &Snapshot) -> Option<Finding> {
    let record = snapshot.view.cluster.cutover()?;
    let text =
        format!("the last restore drill failed: {}", record.drill.as_ref()?.problem.as_ref()?);
    let remedy = match record.is_active() || snapshot.unlocked() {
        true => "remove the cause, take a backup, and repeat the drill when all members stream",
        false => "remove the cause, take a backup, and run `surus ctl restore --verify`",
    };
    Some(warning("restore_drill_failed", text, remedy))
}

fn next(snapshot: &Snapshot) -> String {
    let next = status(snapshot).and_then(|progress| progress.next);
    next.unwrap_or_else(|| "wait for the member to return".into())
}

/// Replaces a remedy that would be refused, or would not help, because of a cutover.
pub(in crate::doctor) fn adjust(snapshot: &Snapshot, finding: Finding) -> Finding {
    let cluster = &snapshot.view.cluster;
    let Some(record) = cluster.cutover() else { return finding };
    let id = finding.id.as_str();
    let remedy = match &finding.member {
        Some(name) if REPAIRED_ON_REQUEST.contains(&id) && cluster.occupation(name).is_some() => {
            next(snapshot)
        }
        None if ["no_successor", "no_synchronous"].contains(&id) => {
            let servers = cluster.members.values().filter(|it| !it.witness);
            let replicas: Vec<_> =
                servers.filter(|it| cluster.leader() != Some(&it.name)).collect();
            match replicas.iter().find(|it| record.parks(&it.name)) {
                Some(_) if replicas.len() == 1 => {
                    format!(
                        "the {} occupies the only replica; {}",
                        record.job.noun(),
                        next(snapshot)
                    )
                }
                _ => return finding,
            }
        }
        _ => return finding,
    };
    Finding { remedy, ..finding }
}
