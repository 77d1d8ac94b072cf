//! Explains to the client why the candidates of a switchover cannot take over quickly.
use super::verdicts;
use crate::api::snapshot::Snapshot;
use crate::cluster::consistency::is_chosen_history;
use crate::cluster::failover::eligibility::may_lead;
use crate::cluster::failover::readiness::{Obstacle, reported_obstacle};
use crate::cluster::state::FailoverRequest;
use crate::view::View;

/// Returns the reason to refuse `request`, if waiting cannot help any eligible candidate.
pub(super) fn refusal(snapshot: &Snapshot, request: &FailoverRequest) -> Option<String> {
    let mut found = obstacles(snapshot.view, request);
    found.retain(|(_, obstacle)| obstacle.is_permanent());
    let mut eligible = verdicts(snapshot, request);
    eligible.retain(|(name, verdict)| verdict.is_ok() && is_candidate(request, name));
    found.retain(|(name, _)| eligible.iter().any(|(other, _)| other == name));
    describe(&found).filter(|_| found.len() == eligible.len())
}

/// Returns the reason why the leader has canceled `request`, if the members' reports show one.
pub(super) fn cancellation(view: &View, request: &FailoverRequest) -> Option<String> {
    describe(&obstacles(view, request))
}

/// Returns true if any standby cannot take over for a reason that waiting would not resolve.
pub fn has_permanent_obstacle(view: &View) -> bool {
    obstacles(view, &FailoverRequest::default()).iter().any(|(_, found)| found.is_permanent())
}

fn is_candidate(request: &FailoverRequest, name: &str) -> bool {
    request.candidate.as_deref().is_none_or(|named| named == name)
}

fn obstacles<'a>(view: &'a View, request: &FailoverRequest) -> Vec<(&'a str, Obstacle)> {
    let facts = |id: &u64| view.facts.get(id).map(|report| &*report.facts);
    let Some(lease) = &view.cluster.lease else { return Vec::new() };
    let others = view.cluster.members.iter().filter(|(id, _)| **id != lease.holder);
    others
        .filter(|(_, member)| is_candidate(request, &member.name))
        .filter_map(|(id, member)| {
            let standby = may_lead(member, facts(id)).ok();
            let standby =
                standby.filter(|it| !is_chosen_history(Some(request), it, &view.cluster))?;
            Some((member.name.as_str(), reported_obstacle(facts(&lease.holder)?, standby)?))
        })
        .collect()
}

fn describe(found: &[(&str, Obstacle)]) -> Option<String> {
    let reasons: Vec<_> = found.iter().map(|(name, obstacle)| obstacle.describe(name)).collect();
    (!reasons.is_empty()).then(|| reasons.join(". "))
}
