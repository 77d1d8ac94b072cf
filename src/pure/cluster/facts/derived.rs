//! Defines the part of a report that the consensus derives. A driver observes all other facts.
use serde::{Deserialize, Serialize};

use super::candidacy::Candidacy;
use super::promotion_hold::HoldRecord;
use crate::cluster::RaftId;
use crate::cluster::failover::bounds::saved::{HandoverPoint, SavedPosition};
use crate::cluster::failover::last_leader::LastLeader;

/// The facts that the consensus adds to a member's report.
///
/// The fields are private to this crate, so the daemon and the simulator can only copy all of them
/// together. The consensus replaces the whole value in every report that it receives from them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Derived {
    /// The last leader's WAL position as this node remembers it.
    pub(crate) last_leader: LastLeader,
    /// True if the node has had no contact with a Raft majority for `ttl`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) lacks_quorum: bool,
    /// The members that the node has not heard for some seconds although it heard a majority. They
    /// are reported only in a synchronous mode.
    #[serde(skip_serializing_if = "<[RaftId]>::is_empty")]
    pub(crate) unheard: Box<[RaftId]>,
    /// The member's prospects in a Raft election, while it has had no quorum for `ttl`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) candidacy: Option<Candidacy>,
    /// True if a write to the Raft log has been pending for `ttl`. The member cannot apply a grant.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) raft_log_hangs: bool,
    /// Whether the member's configuration differs from its record in the replicated state.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_outdated_record: bool,
    /// Whether the member must poll `peer_cluster` before it starts a primary, because it has seen
    /// no leader in service since its start or a loss of the majority.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) awaits_leader: bool,
    /// The primary's position that an earlier daemon has saved, until a primary reports its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) saved_position: Option<SavedPosition>,
    /// The point of the handover by which this site became the primary site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) handover: Option<HandoverPoint>,
    /// The newest timeline that a server is known to have begun without a grant, as in a manual
    /// promotion. It is reported until a later timeline is reserved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unreserved_timeline: Option<u32>,
    /// Whether the promotion of this standby cluster is held.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) promotion_hold: Option<HoldRecord>,
}

impl Derived {
    /// Returns false if the member has had no contact with a Raft majority for `ttl`.
    pub fn has_quorum(&self) -> bool {
        !self.lacks_quorum
    }

    /// Returns the last leader's WAL position as the member remembers it.
    pub fn last_leader(&self) -> LastLeader {
        self.last_leader
    }
}

#[cfg(test)]
impl From<LastLeader> for Derived {
    fn from(last_leader: LastLeader) -> Derived {
        Derived { last_leader, ..Derived::default() }
    }
}
