//! Computes the part of the situation that concerns a rolling restart.
use super::{LeaseStatus, RolloutStatus, Sources};
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::rollout::Stage;
use crate::cluster::rollout::progress::{cue, must_restart};
use crate::cluster::rollout::survey::Survey;
use crate::cluster::state::{ClusterState, FailoverRequest};
use crate::config::Dynamic;

/// Returns true if `request` may be a rolling restart's handover to an asynchronous replica. Such a
/// request has the form of a failover, but no operator has accepted a loss (P2).
pub(super) fn needs_primary(
    cluster: &ClusterState,
    dynamic: &Dynamic,
    request: &FailoverRequest,
) -> bool {
    let restart = cluster.rollout.as_ref().filter(|it| it.epoch == cluster.epoch);
    let turn = restart.and_then(|it| it.turn.as_ref());
    let sync = cluster.sync.as_ref().zip(request.candidate.as_ref());
    request.leader.is_none()
        && turn.is_some_and(|it| it.way.hands_over() && it.stage == Stage::Ordered)
        && sync.is_some_and(|(sync, name)| sync.quorum > 0 || !sync.sync_standby.contains(name))
        && !cluster.only_follows(dynamic)
}

/// Returns true if the pending request is a rolling restart's switchover, and another server has
/// failed since the turn began (ROL-5). The request is then rejected, and the restart halts.
pub(super) fn has_lost_server(s: &Sources) -> bool {
    let restart = s.cluster.rollout.as_ref().filter(|it| it.is_active());
    let turn = restart.and_then(|it| it.turn.as_ref()).filter(|turn| turn.member == s.own);
    // The request of a primary that has failed may be an operator's failover.
    let is_sound = s.postmaster_alive && !s.fresh(s.own).is_some_and(Facts::hangs);
    turn.is_some_and(|turn| turn.way.hands_over() && turn.stage == Stage::Ordered)
        && is_sound
        && survey(s, s.own, true).lost_server(s.own).is_some()
}

fn survey<'a>(s: &'a Sources<'a>, leader: RaftId, leads: bool) -> Survey<'a> {
    // Only the leader must be connected to every member.
    let is_reachable = |id: &&RaftId| **id == s.own || !leads || !s.disconnected.contains(id);
    let reachable = s.heard.keys().filter(is_reachable);
    let facts = reachable.filter_map(|id| Some((*id, s.fresh(*id)?))).collect();
    Survey { cluster: s.cluster, dynamic: s.dynamic, leader, facts }
}

pub(super) fn rollout_status(s: &Sources, lease: &LeaseStatus) -> RolloutStatus {
    let leads = matches!(lease, LeaseStatus::Mine { .. });
    let (Some(restart), Some(held), false) =
        (&s.cluster.rollout, &s.cluster.lease, *lease == LeaseStatus::Nobody || s.is_returning)
    else {
        return RolloutStatus::default();
    };
    let survey = survey(s, held.holder, leads);
    RolloutStatus {
        cue: leads.then(|| Box::new(cue(&survey, restart, s.wall_clock))),
        own_turn: must_restart(&survey, restart, s.own).then_some(restart.version),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::rollout::{RollingRestart, Turn, Way};
    use crate::cluster::state::Sync;

    /// Promise P2.
    #[test]
    fn rolling_handover_to_asynchronous_replica_needs_primary() {
        let needs = |way: Way, candidate: &str| {
            let (name, postmaster, stage) = (String::from("a"), String::new(), Stage::Ordered);
            let turn = Some(Turn { member: 1, name, way, stage, postmaster, config_version: 0 });
            let cluster = ClusterState {
                rollout: Some(Box::new(RollingRestart { turn, ..RollingRestart::default() })),
                sync: Some(Sync { sync_standby: vec!["b".into()], ..Sync::default() }),
                ..ClusterState::default()
            };
            let request =
                FailoverRequest { candidate: Some(candidate.into()), ..Default::default() };
            needs_primary(&cluster, &Dynamic::default(), &request)
        };
        assert!(needs(Way::SwitchBack, "c"));
        assert!(!needs(Way::SwitchBack, "b") && !needs(Way::InPlace, "c"));
    }
}
