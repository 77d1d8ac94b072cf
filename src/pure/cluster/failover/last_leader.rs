//! Tracks the last reported WAL position of the current or most recent leader, against which
//! possible data loss is measured.
use serde::{Deserialize, Serialize};

use super::previous;
use super::timelines::Timelines;
use crate::cluster::state::ClusterState;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// The current or most recent leader, as described by its own facts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastLeader {
    /// Epoch of the leader's lease, or 0 if unknown.
    pub epoch: u64,
    /// Timeline that the leader wrote, or 0 if unknown.
    pub on: u32,
    /// Highest LSN that the leader reported on that timeline.
    pub at: Lsn,
    /// Parent of that timeline and the switch point, or `None` if unknown.
    pub left: Option<Switch>,
}

impl LastLeader {
    /// Returns `self`, or the default value if the leader wrote before this cluster became a
    /// standby cluster. Such a position no longer constrains any member.
    pub fn binding(self, cluster: &ClusterState) -> LastLeader {
        if self.on < cluster.binds_from { LastLeader::default() } else { self }
    }

    /// Returns the recorded timelines plus the leader's own, which it may have failed to record.
    pub fn timelines(&self, cluster: &ClusterState) -> Timelines {
        let mut known = cluster.timelines.clone();
        let newer = known.newest().is_none_or(|newest| newest < self.on);
        if let Some(left) = self.left.filter(|_| newer) {
            known.record(self.on, &[left]);
        }
        known
    }

    /// Returns the leader's highest known LSN in the history of the newest timeline. WAL of an
    /// earlier timeline beyond its switch point has already been abandoned.
    pub fn optime(&self, cluster: &ClusterState, timelines: &Timelines) -> Lsn {
        let kept = |on, at| timelines.shared_position(on, at).map_or(at, |(_, kept)| kept);
        let status = &cluster.status;
        let known = kept(self.on, self.at).max(kept(status.timeline, status.optime));
        if self.on > 0 && cluster.lease.as_ref().is_some_and(|it| it.epoch == self.epoch) {
            return known;
        }
        // This daemon may have restarted or missed reports. A release after a failure has no
        // position, but its record and the next decision do.
        let stored = cluster.lease_end.as_ref();
        let stored = stored.and_then(|end| end.observed.position.filter(|_| !end.clean));
        let ends = previous::recorded(cluster).filter_map(|it| it.end).chain(stored);
        let current = self.current_timeline(cluster);
        let ends = ends.filter(|(on, _)| *on == current || *on > current && self.on == 0);
        // A leader that never reported a position had all WAL before its timeline.
        let start = timelines.began(current).filter(|_| self.on < current).map(|it| it.at);
        ends.map(|(_, at)| at).chain(start).fold(known, Lsn::max)
    }

    /// Returns the last timeline on which the holder of the most recent lease has written, if known.
    /// The holder may have been promoted again after a restart, and have recorded that timeline
    /// without reporting a position.
    pub(crate) fn led_on(&self, cluster: &ClusterState) -> Option<u32> {
        (self.epoch == cluster.epoch && self.on > 0).then(|| self.current_timeline(cluster))
    }

    /// Returns the oldest timeline that no later leader or cutover is known to have superseded.
    pub(crate) fn current_timeline(&self, cluster: &ClusterState) -> u32 {
        let begun = cluster.timelines.newest().unwrap_or(0).max(cluster.status.timeline);
        begun.max(self.on).max(cluster.binds_from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::Decision;

    /// The leader was partitioned before it could record the switch point of its timeline. The WAL
    /// that it inherited still applies, but the parent's WAL beyond the switch point does not.
    #[test]
    fn unrecorded_timeline_is_taken_into_account() {
        let left = Some(Switch { timeline: 2, at: Lsn(500) });
        let last = LastLeader { epoch: 4, on: 3, at: Lsn(700), left };
        let cluster = ClusterState::default();
        let timelines = last.timelines(&cluster);
        assert_eq!(timelines.shared_position(2, Lsn(900)), Some((2, Lsn(500))));
        assert_eq!(last.optime(&cluster, &timelines), Lsn(700));
        let mut known = ClusterState::default();
        known.timelines.record(3, &[Switch { timeline: 2, at: Lsn(400) }]);
        assert_eq!(
            last.timelines(&known).shared_position(2, Lsn(900)),
            Some((2, Lsn(400))),
            "the recorded switch point takes precedence"
        );
        let mut known = ClusterState::default();
        known.timelines.record(2, &[Switch { timeline: 1, at: Lsn(100) }]);
        assert_eq!(last.timelines(&known).shared_position(2, Lsn(900)), Some((2, Lsn(500))));
    }

    /// Otherwise a restart of all daemons would make a lagging replica eligible. Promise P2.
    #[test]
    fn position_in_decision_outlives_restart_of_all_daemons() {
        let old = previous::Previous { end: Some((2, Lsn(900))), ..Default::default() };
        let (verdicts, reason, at) = (vec![old.to_verdict()], String::new(), String::new());
        let decision = Decision { epoch: 5, winner: None, reason, verdicts, at };
        let mut cluster = ClusterState { decisions: vec![decision], ..ClusterState::default() };
        assert_eq!(LastLeader::default().optime(&cluster, &cluster.timelines), Lsn(900));
        let outdated = LastLeader { epoch: 4, on: 2, at: Lsn(100), left: None };
        assert_eq!(outdated.optime(&cluster, &cluster.timelines), Lsn(900));
        cluster.timelines.record(2, &[Switch { timeline: 1, at: Lsn(50) }]);
        let predecessor = LastLeader { epoch: 3, on: 1, at: Lsn(50), left: None };
        assert_eq!(predecessor.optime(&cluster, &cluster.timelines), Lsn(900));
        cluster.timelines.record(3, &[Switch { timeline: 2, at: Lsn(500) }]);
        assert_eq!(LastLeader::default().optime(&cluster, &cluster.timelines), Lsn(500));
    }

    /// No member has the abandoned WAL, so requiring it would make every member ineligible.
    #[test]
    fn abandoned_wal_does_not_constrain_candidates() {
        let last = LastLeader { epoch: 4, on: 2, at: Lsn(900), left: None };
        let mut cluster = ClusterState::default();
        cluster.timelines.record(3, &[Switch { timeline: 2, at: Lsn(500) }]);
        assert_eq!(last.optime(&cluster, &cluster.timelines), Lsn(500));
    }
}
