//! How far the present leader, or the last one, was heard to be: the bound for what may be lost.
use serde::{Deserialize, Serialize};

use super::timelines::Timelines;
use crate::cluster::state::ClusterState;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// The present leader, or the last one, by its own facts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastLeader {
    /// The number of its lease; 0: it is unknown.
    pub epoch: u64,
    /// The timeline that it wrote; 0: it is unknown.
    pub on: u32,
    /// The furthest position that it reported there.
    pub at: Lsn,
    /// The parent of that timeline, and the switch point; `None`: none is known.
    pub left: Option<Switch>,
}

impl LastLeader {
    /// This, unless it wrote before the cluster followed another one: that binds no member any more.
    pub fn binding(self, cluster: &ClusterState) -> LastLeader {
        if self.on < cluster.binds_from { LastLeader::default() } else { self }
    }

    /// The recorded timelines, and the leader's own, which it may not have lived to record.
    pub fn timelines(&self, cluster: &ClusterState) -> Timelines {
        let mut known = cluster.timelines.clone();
        let newer = known.newest().is_none_or(|newest| newest < self.on);
        if let Some(left) = self.left.filter(|_| newer) {
            known.note(self.on, &[left]);
        }
        known
    }

    /// The furthest position that it is known to have reached, on the way to the newest timeline:
    /// WAL that an earlier timeline had beyond the beginning of the next is given up already.
    pub fn optime(&self, cluster: &ClusterState, timelines: &Timelines) -> Lsn {
        let kept = |on, at| timelines.kept(on, at).map_or(at, |(_, kept)| kept);
        let status = &cluster.status;
        kept(self.on, self.at).max(kept(status.timeline, status.optime))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Cut off before it could record where its timeline began: what it took over counts all the
    /// same, and the tail that its parent had beyond that does not.
    #[test]
    fn timeline_that_was_not_recorded_counts() {
        let left = Some(Switch { timeline: 2, at: Lsn(500) });
        let last = LastLeader { epoch: 4, on: 3, at: Lsn(700), left };
        let cluster = ClusterState::default();
        let timelines = last.timelines(&cluster);
        assert_eq!(timelines.kept(2, Lsn(900)), Some((2, Lsn(500))));
        assert_eq!(last.optime(&cluster, &timelines), Lsn(700));
        let mut known = ClusterState::default();
        known.timelines.note(3, &[Switch { timeline: 2, at: Lsn(400) }]);
        assert_eq!(
            last.timelines(&known).kept(2, Lsn(900)),
            Some((2, Lsn(400))),
            "the record is right"
        );
        let mut known = ClusterState::default();
        known.timelines.note(2, &[Switch { timeline: 1, at: Lsn(100) }]);
        assert_eq!(last.timelines(&known).kept(2, Lsn(900)), Some((2, Lsn(500))));
    }

    /// All members lack it, and none of them could lead.
    #[test]
    fn a_tail_that_was_given_up_bounds_no_candidate() {
        let last = LastLeader { epoch: 4, on: 2, at: Lsn(900), left: None };
        let mut cluster = ClusterState::default();
        cluster.timelines.note(3, &[Switch { timeline: 2, at: Lsn(500) }]);
        assert_eq!(last.optime(&cluster, &cluster.timelines), Lsn(500));
    }
}
