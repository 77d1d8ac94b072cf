//! Finds the primary that a grant replaced.
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::previous::{Previous, switch_point};
use crate::cluster::state::ClusterState;

/// Returns the last member that was the primary before the grant at `index`, and the index of the
/// first grant that replaced it. The two grants differ if promotions failed in between.
pub(crate) fn origin(cluster: &ClusterState, index: usize) -> (usize, Option<Previous>) {
    let decision = &cluster.decisions[index];
    if decision.is_creation() {
        return (index, None);
    }
    let before = grant_before(cluster, index);
    let Some(previous) = decision.previous() else {
        let name = before.and_then(|before| cluster.decisions[before].winner.clone());
        let name = name.unwrap_or_else(|| "the previous primary".into());
        return (index, Some(Previous { name, ..Previous::default() }));
    };
    // A member that reported no position as the primary and started no timeline never accepted writes.
    let never_served = |before: &usize| {
        let was_reserved = cluster.decisions[*before].previous().is_some_and(|it| it.reserved > 0);
        let failures =
            [Cause::StartFailed, Cause::PromotionFailed, Cause::WatchdogUnusable, Cause::DiskFull];
        let has_failed = failures.contains(&previous.cause) && previous.end.is_none();
        has_failed && was_reserved && switch_point(cluster, *before).is_none()
    };
    before.filter(never_served).map_or((index, Some(previous)), |before| origin(cluster, before))
}

pub(super) fn grant_before(cluster: &ClusterState, index: usize) -> Option<usize> {
    cluster.decisions[..index].iter().rposition(|decision| decision.winner.is_some())
}
