//! Computes the part of the situation that concerns a rolling restart.
use super::{LeaseStatus, RolloutStatus, Sources};
use crate::cluster::RaftId;
use crate::cluster::rollout::progress::{cue, must_restart};
use crate::cluster::rollout::survey::Survey;
use crate::cluster::state::FailoverRequest;

/// Returns true if `request` may be a rolling restart's handover to an asynchronous replica. Such a
/// request has the form of a failover, but no operator has accepted a loss (P2).
pub(super) fn needs_primary(s: &Sources, request: &FailoverRequest) -> bool {
    let restart = s.cluster.rollout.as_ref().filter(|it| it.epoch == s.cluster.epoch);
    let turn = restart.and_then(|it| it.turn.as_ref());
    let sync = s.cluster.sync.as_ref().zip(request.candidate.as_ref());
    request.leader.is_none()
        && turn.is_some_and(|it| it.member == s.own && it.way.hands_over())
        && sync.is_some_and(|(sync, name)| sync.quorum > 0 || !sync.sync_standby.contains(name))
        && !s.cluster.only_follows(s.dynamic)
}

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
