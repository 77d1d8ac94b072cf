//! Determines the outcome of an accepted request for the client that waits for it.
use super::{Accepted, Action, candidates, poolers};
use crate::patroni::Answer;
use crate::view::View;

/// Returns how long the client waits for the outcome, in seconds.
pub fn wait_timeout_s(loop_wait_ms: u64) -> u64 {
    2 * (loop_wait_ms / 1000).max(10)
}

/// Returns the outcome, or `None` if the request is still in progress. `settled` means that the
/// request appeared in the replicated state and has since been removed.
///
/// Success is reported only when the new leader accepts writes, because the client connects
/// immediately afterwards. A standby cluster is exempt, because its leader never accepts writes.
pub fn outcome(
    view: &View,
    accepted: &Accepted,
    leader_before: Option<&str>,
    settled: bool,
) -> Option<Answer> {
    let cluster = &view.cluster;
    let (noun, verb) = (accepted.action.noun(), accepted.action.verb());
    let wanted = accepted.request.candidate.as_deref();
    let undrained = poolers::undrained(view, accepted.request.leader.as_deref());
    let note = undrained.map(|why| format!("; clients may have seen errors, because {why}"));
    let note = note.unwrap_or_default();
    let cancellation = || candidates::cancellation(view, &accepted.request);
    match cluster.leader() {
        Some(now) if leader_before != Some(now) && !is_serving(view, now) => None,
        Some(now) if leader_before != Some(now) => Some(match wanted {
            Some(wanted) if wanted != now => {
                let verb = capitalized(verb);
                Answer::new(200, format!("{verb} over to \"{now}\" instead of \"{wanted}\"{note}"))
            }
            _ => Answer::new(200, format!("Successfully {verb} over to \"{now}\"{note}")),
        }),
        Some(_) if settled => Some(
            match declined(view, wanted).or_else(cancellation).or(undrained.map(str::to_owned)) {
                Some(reason) => Answer::new(503, format!("{noun} failed: {reason}")),
                None => Answer::new(503, format!("{noun} failed")),
            },
        ),
        _ => None,
    }
}

/// Names the candidate whose `pre_promote` has just failed.
fn declined(view: &View, wanted: Option<&str>) -> Option<String> {
    let mut reports = view.facts.values().map(|report| &report.facts);
    let is_candidate = |name: &str| wanted.is_none_or(|wanted| wanted == name);
    let facts = reports.find(|it| it.pre_promote_failed.is_some() && is_candidate(&it.name))?;
    Some(format!("pre_promote failed on {}", facts.name))
}

fn is_serving(view: &View, leader: &str) -> bool {
    let standby = view.cluster.standby.is_some();
    let report = view.cluster.member_named(leader).and_then(|(id, _)| view.facts.get(&id));
    standby || report.is_some_and(|report| report.facts.is_writable())
}

/// Returns the response for a wait that timed out without an outcome.
pub fn unknown(action: Action, waited_s: u64) -> Answer {
    let text = format!(
        "{} status unknown after {waited_s} seconds; operation may still be in progress",
        action.noun()
    );
    Answer::new(503, text)
}

fn capitalized(word: &str) -> String {
    let mut chars = word.chars();
    let first = chars.next().map(|c| c.to_ascii_uppercase());
    first.into_iter().chain(chars).collect()
}
