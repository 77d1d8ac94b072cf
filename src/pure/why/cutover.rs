//! Explains a leader change that a restore, a major upgrade or an undo has caused.
use super::change::Change;
use crate::cluster::state::ClusterState;

/// Rewrites the description of the last leader change if it was the first after a switch.
pub(super) fn explain(cluster: &ClusterState, mut change: Change) -> Change {
    let Some((record, origin)) = cluster.cutover().zip(cluster.origin()) else { return change };
    // The origin's first timeline is the only one that a leader has started since the switch.
    let has_later_leader = cluster
        .timelines
        .newest()
        .is_some_and(|newest| cluster.timelines.began_between(origin.timeline - 1, newest));
    if change.new_primary != origin.member || has_later_leader || change.cause.is_failure() {
        return change;
    }
    change.title = format!("Cutover to {}", origin.member);
    change.description = match record.switches {
        0 => "an operator requested a restore, a major upgrade or an undo".into(),
        1 => format!("an operator requested a {}: {}", record.job.noun(), record.job.goal()),
        _ => format!("an operator requested an undo of the {}", record.job.noun()),
    };
    (change.requested_by, change.remedy, change.loss) = (None, None, None);
    change.notes.extend(match record.switches {
        0 => None,
        1 if record.upgrade().is_some() => Some("no commit was abandoned".to_owned()),
        1 => Some("the commits after the recovery target were abandoned".to_owned()),
        _ => Some("the commits since the previous switch were abandoned".to_owned()),
    });
    change
}
