//! Events that explain an outage or a change of primary but are not part of a decision: a restore,
//! a handover between sites, an action of the guard, and the return of the former primary. They are
//! stored as audit events.
use serde::{Deserialize, Serialize};

use super::origin::origin;
use crate::api::format::strip_output::shorten;
use crate::cluster::state::command::Command;
use crate::cluster::state::events::Event;
use crate::cluster::state::{ClusterState, Decision};
use crate::stored::event::{EventKind, restore_text, return_text};
use crate::stored::guard_event::{GuardEvent, describe};

/// The number of the guards' events that `GET /why` shows.
const GUARD_EVENTS_MAX: usize = 3;
/// The maximum length of an event that quotes an error, in characters.
const FALLBACK_CHARS_MAX: usize = 800;

fn note(member: &str, what: String, at: String) -> Command {
    Command::NoteEvent { event: Event::of_member(member, what, at) }
}

/// Returns the command that records a restore by `method`. `target` describes the recovery target.
pub fn note_restore(member: &str, method: &str, target: &str, at: String) -> Command {
    note(member, restore_text(method, target), at)
}

/// Returns the command that records a crash. `what` is the predicate of the sentence.
pub fn note_crash(member: &str, what: &str, at: String) -> Command {
    note(member, format!("PostgreSQL on {member} {what:.400}"), at)
}

/// Returns the command that records the failure of a rewind or replica method.
pub fn note_fallback(member: &str, what: &str, at: String) -> Command {
    note(member, shorten(what, FALLBACK_CHARS_MAX), at)
}

/// Returns true if the event log contains the event that `command` records.
pub fn has_event(cluster: &ClusterState, command: &Command) -> bool {
    let Command::NoteEvent { event } = command else { return false };
    cluster.events.iter().any(|known| **known == *event)
}

/// An action of a guard, in the body of `GET /why`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GuardAction {
    /// The time at which the action began.
    pub at: String,
    pub what: String,
}

/// Returns the latest actions of the guards, oldest first. `current` is the text and the start of a
/// suspension that is in progress on `member`.
pub fn guard_actions(
    cluster: &ClusterState,
    member: &str,
    current: Option<(String, String)>,
) -> Vec<GuardAction> {
    let recorded = GuardEvent::all(cluster).into_iter().map(|event| (event.at, event.what));
    let current = current.map(|(text, at)| (at, describe(member, &text)));
    let mut actions =
        Vec::from_iter(recorded.chain(current).map(|(at, what)| GuardAction { at, what }));
    actions.split_off(actions.len().saturating_sub(GUARD_EVENTS_MAX))
}

/// Returns the restore that created the cluster under `decision`.
pub(super) fn restore(cluster: &ClusterState, decision: &Decision) -> Option<String> {
    let since = cluster.events.iter().rev().filter(|event| event.at >= decision.at);
    let event = since.into_iter().find(|event| event.kind() == EventKind::Restore)?;
    decision.is_creation().then(|| event.what.clone())
}

/// Describes the demotion of this cluster, or its promotion since `decision`.
pub(super) fn handover(cluster: &ClusterState, decision: &Decision) -> Option<String> {
    if cluster.standby.is_some() {
        // The token loses its position once the other site has been promoted.
        let token = Some(cluster.handover.as_ref()?).filter(|token| token.timeline > 0);
        let token = token.map(|token| format!(", with handover token {token}")).unwrap_or_default();
        return Some(format!("this cluster was demoted to a standby cluster{token}"));
    }
    let is_accepted = |event: &Event| event.operator.as_ref().is_some_and(|it| it.code < 300);
    let mut since = cluster.events.iter().rev().filter(|event| event.at >= decision.at);
    let event = since.find(|it| it.kind() == EventKind::PromotionRequest && is_accepted(it))?;
    Some(format!("this cluster was promoted from a standby cluster at {}", event.at))
}

/// Returns the former primary and the event of its return, if the last change was a failure.
fn rejoin(cluster: &ClusterState) -> Option<(String, String)> {
    let index = cluster.decisions.iter().rposition(|decision| decision.winner.is_some())?;
    let old = origin(cluster, index).1.filter(|old| old.cause.is_failure())?;
    let what = return_text(&old.name, cluster.decisions[index].epoch);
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
