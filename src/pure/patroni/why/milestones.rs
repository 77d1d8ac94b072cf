//! Events that explain a change of primary but are not part of its decision: a restore, a handover
//! between sites, and the return of the former primary. They are stored as audit events.
use super::origin::origin;
use crate::cluster::state::command::Command;
use crate::cluster::state::events::{Event, Operator};
use crate::cluster::state::{ClusterState, Decision};

/// The beginning of the event of a restore. Members of other versions match it.
const RESTORED: &str = "a backup was restored";

fn note(member: &str, what: String, at: String) -> Command {
    let (by, member) = ("Surus".into(), member.to_owned());
    let operator = Operator { by, from: member.clone(), member, code: 200, ..Operator::default() };
    Command::NoteEvent { event: Event { at, what, operator: Some(operator) } }
}

/// Returns the command that records a restore by `method`. `target` describes the recovery target.
pub fn note_restore(member: &str, method: &str, target: &str, at: String) -> Command {
    note(member, format!("{RESTORED} by method {method:.100}, for recovery to {target:.200}"), at)
}

/// Returns the restore that created the cluster under `decision`.
pub(super) fn restore(cluster: &ClusterState, decision: &Decision) -> Option<String> {
    let since = cluster.events.iter().rev().take_while(|event| event.at >= decision.at);
    let event = since.into_iter().find(|event| event.what.starts_with(RESTORED))?;
    decision.is_creation().then(|| event.what.clone())
}

/// Describes the demotion of this cluster, or its promotion since `decision`.
pub(super) fn handover(cluster: &ClusterState, decision: &Decision) -> Option<String> {
    if cluster.standby.is_some() {
        let token = cluster.handover.as_ref()?;
        return Some(format!(
            "this cluster was demoted to a standby cluster, with handover token {token}"
        ));
    }
    let is_accepted = |event: &Event| event.operator.as_ref().is_some_and(|it| it.code < 300);
    let mut since = cluster.events.iter().rev().take_while(|event| event.at >= decision.at);
    let event = since.find(|it| it.what.starts_with("POST /promote-cluster") && is_accepted(it))?;
    Some(format!("this cluster was promoted from a standby cluster at {}", event.at))
}

/// Returns the former primary and the event of its return, if the last change was a failure.
fn rejoin(cluster: &ClusterState) -> Option<(String, String)> {
    let index = cluster.decisions.iter().rposition(|decision| decision.winner.is_some())?;
    let old = origin(cluster, index).1.filter(|old| old.cause.is_failure())?;
    let what =
        format!("{} is back in service in epoch {}", old.name, cluster.decisions[index].epoch);
    Some((old.name, what))
}

/// Returns true if `name` is the former primary and has been in service since its failure.
pub(super) fn has_rejoined(cluster: &ClusterState, name: &str) -> bool {
    let is_recorded = |what: &str| cluster.events.iter().any(|event| event.what == what);
    rejoin(cluster).is_some_and(|(old, what)| old == name && is_recorded(&what))
}

/// Returns the command with which `member`, which is in service, records its return, if that is due.
pub fn note_rejoin(
    cluster: &ClusterState,
    member: &str,
    at: impl FnOnce() -> String,
) -> Option<Command> {
    let (_, what) = rejoin(cluster).filter(|(old, _)| old == member)?;
    let is_due = !has_rejoined(cluster, member) && cluster.check_events_supported().is_ok();
    is_due.then(|| note(member, what, at()))
}
