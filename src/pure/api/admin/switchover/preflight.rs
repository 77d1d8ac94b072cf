//! Selects the members whose hosts are checked before a switchover, and the candidate afterwards.
use super::{Accepted, verdicts};
use crate::api::snapshot::Snapshot;
use crate::cluster::slots::watch::stranded_clients;

/// Returns the members that could be promoted under an accepted request, best first. The result is
/// empty if the leader is down, and for a scheduled switchover that names no candidate.
pub fn members_to_check(snapshot: &Snapshot, accepted: &Accepted) -> Vec<String> {
    let request = &accepted.request;
    if accepted.replaces.is_some() {
        return Vec::new();
    }
    if request.candidate.is_some() || request.scheduled_at.is_some() {
        return request.candidate.iter().cloned().collect();
    }
    // The position comes last, because the candidate receives all WAL before it is promoted.
    let ranked = verdicts(snapshot, request).into_iter().filter_map(|(name, verdict)| {
        let facts = &snapshot.heard(snapshot.id_of(name)?)?.facts;
        let in_site =
            facts.site().is_some() && facts.site() == snapshot.view.cluster.current_site();
        let priority = facts.failover_priority();
        let stranded = std::cmp::Reverse(stranded_clients(facts));
        Some(((facts.logical_slots_ready, stranded, in_site, priority, verdict.ok()?), name))
    });
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_by_key(|(rank, _)| std::cmp::Reverse(*rank));
    ranked.into_iter().map(|(_, name)| name.to_owned()).collect()
}

/// Returns the candidate that the request must name so that no member that failed its check is
/// promoted. `checked` has each of [`members_to_check`] and whether it passed. Returns `None` if
/// all passed, which leaves the choice to the arbiter, or if none did.
pub fn required_candidate<'a>(checked: &[(&'a str, bool)]) -> Option<&'a str> {
    let best = checked.iter().find(|(_, passed)| *passed).map(|(name, _)| *name);
    best.filter(|_| checked.iter().any(|(_, passed)| !passed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidate_is_named_only_to_avoid_another_member() {
        assert_eq!(required_candidate(&[("a", true), ("b", true)]), None);
        assert_eq!(required_candidate(&[("a", false), ("b", true), ("c", true)]), Some("b"));
        assert_eq!(required_candidate(&[("a", false)]), None);
    }
}
