//! Determines the outcome of an accepted request for the client that waits for it.
use super::{Accepted, Action, candidates, poolers};
use crate::api::Answer;
use crate::api::snapshot::Snapshot;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::failover::cause::Cause;
use crate::cluster::progress::{Step, StepReport};
use crate::cluster::stop::describe_unclean;
use crate::view::View;
use crate::why::loss::{self, Certainty};

/// Returns how long the client waits for the outcome while no long step runs, in seconds.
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
    let former = report_of(view, leader_before);
    let unclean = former.and_then(|it| it.unclean_stop.as_deref()).map(describe_unclean);
    let unclean = unclean.map(|text| format!("; on the former leader, {text}"));
    let note: String = note.into_iter().chain(unclean).chain(loss_note(view)).collect();
    let abandoned =
        former.filter(|_| undrained.is_none()).and_then(|it| it.abandoned_switchover.clone());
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
        Some(_) if settled && cluster.failover.is_some() => {
            Some(Answer::new(503, format!("{noun} failed: another request has replaced it")))
        }
        Some(_) if settled => Some(
            match declined(view, wanted)
                .or(abandoned)
                .or_else(cancellation)
                .or(undrained.map(str::to_owned))
            {
                Some(reason) => Answer::new(503, format!("{noun} failed: {reason}")),
                None => Answer::new(503, format!("{noun} failed")),
            },
        ),
        _ => None,
    }
}

/// Returns a warning if the last change was a failover that may have lost commits.
fn loss_note(view: &View) -> Option<String> {
    let decisions = &view.cluster.decisions;
    let old = decisions.last()?.previous().filter(|it| it.cause == Cause::Failover)?;
    let lost = loss::of(&view.cluster, decisions.len() - 1, &old);
    let may_lack = lost.status != Certainty::None && (!old.clean || lost.bytes.is_some());
    may_lack.then(|| format!("; commits of {} may be lost, see `surus ctl why`", old.name))
}

fn report_of<'a>(view: &'a View, member: Option<&str>) -> Option<&'a Facts> {
    let (id, _) = view.cluster.member_named(member?)?;
    Some(&view.facts.get(&id)?.facts)
}

/// Returns the long step with which the lease holder hands over or takes over. The step ends when
/// it stands still, so a client may wait for it.
pub fn step_of_holder(snapshot: &Snapshot) -> Option<StepReport> {
    let facts = &snapshot.heard(snapshot.view.cluster.lease.as_ref()?.holder)?.facts;
    facts.step.filter(|_| matches!(facts.phase, Phase::Demoting | Phase::Promoting))
}

/// Returns true if the leader is writing the checkpoint before a switchover.
pub fn is_checkpointing(snapshot: &Snapshot) -> bool {
    step_of_holder(snapshot).is_some_and(|it| it.step == Step::Checkpoint)
}

/// Returns true if the leader is waiting for the clients of slots before a switchover.
pub fn is_awaiting_clients(snapshot: &Snapshot) -> bool {
    step_of_holder(snapshot).is_some_and(|it| it.step == Step::Catchup)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::{FailoverRequest, Lease, Member, Purpose};
    use crate::postgres::state::PgState;
    use crate::view::ReceivedFacts;

    /// Returns the response if `a` has published `report`, and the member `holder` leads.
    fn response(report: Facts, holder: u64) -> Option<String> {
        let mut view = View::default();
        for (id, name, report) in [(1, "a", report), (2, "b", Facts::default())] {
            view.cluster.members.insert(id, Member { name: name.into(), ..Member::default() });
            let (state, sql) = (PgState::Running, Some(SqlFacts::default()));
            let facts = Facts { state, sql, postmaster_alive: true, ..report };
            view.facts.insert(id, ReceivedFacts { facts: facts.into(), heard_at: 0 });
        }
        view.cluster.lease = Some(Lease::new(holder, 1, 2_000, Purpose::Lead));
        let request = FailoverRequest::default();
        let accepted = Accepted { action: Action::Switchover, request, replaces: None };
        outcome(&view, &accepted, Some("a"), true).map(|answer| answer.text)
    }

    #[test]
    fn replaced_request_is_reported_as_replaced() {
        let mut view = View::default();
        view.cluster.members.insert(1, Member { name: "a".into(), ..Member::default() });
        view.cluster.lease = Some(Lease::new(1, 1, 2_000, Purpose::Lead));
        view.cluster.failover = Some(FailoverRequest::default());
        let request = FailoverRequest { leader: Some("a".into()), ..FailoverRequest::default() };
        let accepted = Accepted { action: Action::Switchover, request, replaces: None };
        let text = outcome(&view, &accepted, Some("a"), true).map(|answer| answer.text);
        assert_eq!(text.as_deref(), Some("Switchover failed: another request has replaced it"));
    }

    #[test]
    fn response_has_reason_of_former_leader() {
        let (why, none) = (|| Some(String::from("why")), Facts::default);
        let abandoned = response(Facts { abandoned_switchover: why(), ..none() }, 1);
        assert_eq!(abandoned.as_deref(), Some("Switchover failed: why"));
        let unclean = response(Facts { unclean_stop: why(), ..none() }, 2).unwrap_or_default();
        assert!(unclean.ends_with("PostgreSQL did not shut down cleanly: why"), "{unclean}");
    }
}
