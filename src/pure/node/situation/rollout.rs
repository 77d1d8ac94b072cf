//! Computes the part of the situation that concerns a rolling restart.
use super::{LeaseStatus, RolloutStatus, Sources};
use crate::cluster::RaftId;
use crate::cluster::rollout::progress::{cue, must_restart};
use crate::cluster::rollout::survey::Survey;

pub(super) fn rollout_status(s: &Sources, lease: &LeaseStatus) -> RolloutStatus {
    let leads = matches!(lease, LeaseStatus::Mine { .. });
    let (Some(restart), Some(held), false) =
        (&s.cluster.rollout, &s.cluster.lease, *lease == LeaseStatus::Nobody || s.is_returning)
    else {
        return RolloutStatus::default();
    };
    // Only the leader must be connected to every member.
    let is_reachable = |id: &&RaftId| **id == s.own || !leads || !s.disconnected.contains(id);
    let reachable = s.heard.keys().filter(is_reachable);
    let facts = reachable.filter_map(|id| Some((*id, s.fresh(*id)?))).collect();
    let survey = Survey { cluster: s.cluster, dynamic: s.dynamic, leader: held.holder, facts };
    RolloutStatus {
        cue: leads.then(|| Box::new(cue(&survey, restart, s.wall_clock))),
        own_turn: must_restart(&survey, restart, s.own).then_some(restart.version),
    }
}
