//! Decides when a promotion takes over from its source, and when that stops this cluster (P1).
//!
//! Only the other site's record of a takeover stops a cluster. Writes or a newer timeline there do
//! not, because a rehearsal and a clone have both. The stop is stored in the Raft log, so it also
//! lasts while the other site is unreachable. A failover request or a promotion ends it.
use super::peer::NAMED_BY_OPERATOR;
use crate::cluster::facts::Facts;
use crate::cluster::state::command::Outcome;
use crate::cluster::state::peers::{Change, Peer, Peers, Promotion, Takeover};
use crate::cluster::state::{ClusterState, Decision, MEMBERS_MAX};
use crate::config::Dynamic;

/// The highest number of peers.
pub(super) const PEERS_MAX: usize = 16;
/// The number of overruled takeovers that are retained.
const DISMISSED_MAX: usize = 2 * PEERS_MAX;

impl ClusterState {
    /// Returns false if `peer_cluster` is false.
    pub fn learns_peers(&self) -> bool {
        !self.config.as_ref().is_some_and(Dynamic::disables_peers)
    }

    fn active_peers(&self) -> Option<&Peers> {
        self.peers.as_deref().filter(|_| self.learns_peers())
    }

    /// Returns the sites that this cluster has learned.
    pub fn known_peers(&self) -> &[Peer] {
        self.active_peers().map_or(&[], |peers| &peers.known)
    }

    /// Returns the promotion from which this cluster's primary descends, if it is recorded.
    pub fn promotion(&self) -> Option<&Promotion> {
        let follows = self.standby.as_ref().is_some_and(|standby| !standby.owes_demotion);
        self.active_peers()?.promotion.as_ref().filter(|_| !follows)
    }

    /// Returns the stored takeover that keeps this primary cluster from accepting writes.
    pub fn takeover(&self) -> Option<Takeover> {
        self.active_peers()?.taken_over.filter(|_| self.standby.is_none())
    }

    /// Returns the takeover that stops this cluster, including one that is only in a `report` yet.
    pub fn takeover_with(&self, report: Option<&Facts>) -> Option<Takeover> {
        let polls = report.and_then(|it| it.remote.as_deref()).into_iter().flat_map(|it| &it.peers);
        let mut found = polls.filter_map(|poll| poll.takeover).filter(|_| self.standby.is_none());
        self.takeover().or_else(|| found.find(|it| self.is_in_force(it)))
    }

    /// Returns false for a takeover that the operator has overruled, or whose timeline this cluster
    /// has followed before its own promotion. A lost or lagging server can still publish either.
    pub(super) fn is_in_force(&self, takeover: &Takeover) -> bool {
        let Some(peers) = self.active_peers() else { return false };
        let is_later = |own: &Promotion| {
            let is_comparable = self.system_identifier() == Some(&own.system_identifier);
            is_comparable && takeover.timeline <= own.followed
        };
        !peers.dismissed.contains(takeover) && !peers.promotion.as_ref().is_some_and(is_later)
    }

    /// Describes the site that has taken over.
    pub fn describe_takeover(&self, takeover: Takeover) -> String {
        match self.known_peers().iter().find(|peer| peer.id == takeover.by) {
            Some(peer) => format!("the other site, {peer}, has taken over from this cluster"),
            None => "the other site has taken over from this cluster".into(),
        }
    }

    pub(crate) fn change_peers(&mut self, change: Change) -> Outcome {
        let mut peers = self.peers.clone().unwrap_or_default();
        let position = |peer: &Peer| peers.known.iter().position(|it| it.id == peer.id);
        match change {
            _ if !self.learns_peers() => return Outcome::refused("peer_cluster is false"),
            Change::Learn(peer) => match position(&peer) {
                Some(at) => peers.known[at].hosts.extend(peer.hosts),
                None => peers.known.push(peer),
            },
            Change::Update(peer) => match position(&peer) {
                Some(at) => peers.known[at] = peer,
                None => return Outcome::refused("the site has been forgotten"),
            },
            Change::Forget(ids) => peers.known.retain(|peer| !ids.contains(&peer.id)),
            Change::TakenOver(found) if self.is_in_force(&found) => peers.taken_over = Some(found),
            Change::TakenOver(_) => return Outcome::refused("the takeover is outdated"),
        }
        let is_too_large = |peer: &Peer| peer.hosts.len() > MEMBERS_MAX;
        if peers.known.len() > PEERS_MAX || peers.known.iter().any(is_too_large) {
            return Outcome::refused(
                "too many sites or hosts are known; use surus ctl forget-peer",
            );
        }
        self.peers = Some(peers);
        Outcome::Done
    }

    /// Records the promotion of this standby cluster, which has `followed` that timeline. It takes
    /// over only from a source whose writes were checked, so never if it is forced, and never from
    /// the owner of an archive. Called before the standby record is removed.
    pub(super) fn record_promotion(&mut self, index: u64, followed: u32) {
        let order = self.standby.as_ref().and_then(|standby| standby.order.as_ref());
        let is_forced = order.is_some_and(|order| order.even_if_remote_writes);
        let section = self.dynamic_of(&["standby_cluster"]).standby_cluster.filter(|_| !is_forced);
        let hosts = section.map(|section| section.hosts()).unwrap_or_default();
        let is_source = |peer: &&Peer| hosts.iter().any(|at| peer.hosts.contains(&at.to_string()));
        let promotion = Promotion {
            index,
            system_identifier: self.system_identifier().unwrap_or_default().into(),
            followed,
            timeline: self.timeline.max(followed) + 1,
            takes_over_from: self.known_peers().iter().filter(is_source).map(|it| it.id).collect(),
            is_forced,
            has_begun: false,
        };
        // A rehearsal must be recognized also if its source is not a known site.
        if is_forced && self.safe_defaults.is_some() {
            self.peers.get_or_insert_default();
        }
        if let Some(peers) = &mut self.peers {
            peers.promotion = Some(promotion);
        }
        self.dismiss_takeover();
    }

    /// Takes in the timeline from which a leader was promoted. The standby leader continues to
    /// replay after the cluster's promotion is recorded, and may reach a later one of its source.
    pub(crate) fn record_parent_timeline(&mut self, parent: u32) {
        let promotion = self.peers.as_mut().and_then(|peers| peers.promotion.as_mut());
        if let Some(promotion) = promotion.filter(|it| !it.has_begun) {
            promotion.followed = promotion.followed.max(parent);
            promotion.has_begun = true;
        }
    }

    /// Returns true if a takeover forbids the grant with this `decision`. Only a failover that was
    /// requested after the refusal of an election resumes the cluster.
    pub(crate) fn is_grant_stopped(&self, epoch: u64, decision: &Decision) -> bool {
        let resumes = decision.reason == NAMED_BY_OPERATOR && self.was_refused_for_peer(epoch);
        self.takeover().is_some() && !resumes
    }

    /// Makes the stored takeover ineffective, also if it is found again.
    pub(crate) fn dismiss_takeover(&mut self) {
        let Some(peers) = &mut self.peers else { return };
        peers.dismissed.extend(peers.taken_over.take());
        let excess = peers.dismissed.len().saturating_sub(DISMISSED_MAX);
        peers.dismissed.drain(..excess);
    }
}
