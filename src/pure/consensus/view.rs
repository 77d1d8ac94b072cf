//! Builds the view of a node's consensus state. The host fills in clocks and disk timings.
use super::context::Context;
use super::lease;
use super::membership::joining::Joining;
use super::peers::gossip::Gossip;
use super::peers::relayed::Relayed;
use super::raft::Raft;
use crate::cluster::Millis;
use crate::cluster::RaftId;
use crate::cluster::state::{ClusterState, Member};
use crate::view::{LeaseView, PeerView, RaftView, View};

/// The components from which the view is built.
pub struct ViewSources<'a> {
    /// The context of the last input.
    pub ctx: Context<'a>,
    /// The time of the view, in ms on this node's clock.
    pub now: Millis,
    pub raft: &'a Raft,
    /// The handshake data and facts of the peers.
    pub gossip: &'a Gossip,
    /// Reports of members that only the arbiter reaches.
    pub relayed: &'a Relayed,
    /// The members that no voter hears.
    pub lost: &'a [RaftId],
    /// The progress in forming or joining a cluster.
    pub joining: &'a Joining,
    /// The holder's side of the lease.
    pub holder: &'a lease::Holder,
    /// The arbiter's side of the lease, or `None` if this node is not the arbiter.
    pub arbiter: Option<&'a lease::Arbiter>,
}

impl ViewSources<'_> {
    pub fn view(&self, cluster: ClusterState, another_can_lead: bool, is_returning: bool) -> View {
        View {
            now: self.now,
            own_id: self.ctx.own.id,
            own_name: self.ctx.own.member.name.clone(),
            cluster,
            raft: self.raft_view(),
            lease: self.lease_view(),
            facts: self.relayed.merged_with(self.gossip.received()),
            another_can_lead,
            is_returning,
            joining: self.joining.waits_for(),
        }
    }

    fn lease_view(&self) -> LeaseView {
        let cluster = self.ctx.cluster;
        let lease = cluster.lease.as_ref();
        let not_before = |arbiter: &lease::Arbiter| {
            lease.map(|lease| arbiter.not_before(lease.epoch, lease.ttl_ms))
        };
        LeaseView {
            held: self.holder.live_lease(self.now, cluster.applied).is_some(),
            epoch: lease.map_or(cluster.epoch, |lease| lease.epoch),
            deadline: self.holder.deadline(),
            not_before: self.arbiter.and_then(not_before),
            failsafe: self.holder.is_failsafe(self.now),
            promises: self.holder.promises(&self.ctx),
        }
    }

    fn raft_view(&self) -> RaftView {
        let cluster_id = self.joining.record().cluster_id.clone().unwrap_or_default();
        let id = self.ctx.own.id;
        let Some(group) = self.raft.group() else {
            let role = String::from("outside");
            return RaftView { cluster_id, id, role, ..RaftView::default() };
        };
        RaftView {
            cluster_id,
            id,
            role: group.role().to_string(),
            term: group.term(),
            leader: group.leader(),
            commit: group.commit(),
            applied: self.ctx.cluster.applied,
            first_index: group.log().first(),
            last_index: group.log().last().0,
            last_term: group.log().last().1,
            voters: group.voters().to_vec(),
            learners: group.learners(),
            peers: self.peer_views(),
            lost: self.lost.to_vec(),
            quorum: self.raft.has_quorum(self.now, self.ctx.ttl_ms()),
            quorum_at: self.raft.quorum_at(),
            ..RaftView::default()
        }
    }

    fn peer_views(&self) -> Vec<PeerView> {
        let view = |(id, member): (&RaftId, &Member)| PeerView {
            id: *id,
            name: member.name.clone(),
            addr: member.raft_addr.clone(),
            connected: self.gossip.is_connected(*id),
            matched: self.raft.group().and_then(|g| g.progress(*id)).map(|(at, _)| at),
            last_heard: self
                .gossip
                .received()
                .get(id)
                .map(|h| h.heard_at)
                .max(self.relayed.received_at(*id)),
        };
        self.ctx
            .cluster
            .members
            .iter()
            .filter(|(id, _)| **id != self.ctx.own.id)
            .map(view)
            .collect()
    }
}
