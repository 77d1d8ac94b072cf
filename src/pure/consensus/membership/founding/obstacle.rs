//! Detects obstacles to forming the Raft cluster that only the operator can remove, and describes
//! the remedy for each.
use std::collections::BTreeMap;

use super::{Founding, Greeting, Traces};
use crate::postgres::slot::names_collide;
use crate::problem::Problem;

impl Founding {
    /// Returns true if a node responds at every configured address.
    pub(super) fn all_visible(&self) -> bool {
        self.configured.iter().all(|addr| self.is_reachable(addr))
    }

    fn is_reachable(&self, addr: &str) -> bool {
        addr == self.own_addr() || self.peers.values().any(|peer| peer.responds_at(addr))
    }

    /// Returns true if `addr` is the configured address of another node.
    pub(super) fn is_partner(&self, addr: &str) -> bool {
        addr != self.own_addr() && self.configured.iter().any(|at| at == addr)
    }

    pub(super) fn missing(&self) -> String {
        let missing =
            self.configured.iter().map(String::as_str).filter(|addr| !self.is_reachable(addr));
        missing.collect::<Vec<_>>().join(", ")
    }

    /// Describes the partners that must respond before this node votes. Nodes that have lost all
    /// their files have no other evidence that an unreachable partner has the cluster's data.
    pub(super) fn absent_required_partners(&self) -> Option<String> {
        (self.requires_all && self.traces != Traces::Adoptable && !self.all_visible()).then(|| {
            format!(
                "all partners to respond (raft.require_all_partners), because one may have the \
                 data of an earlier cluster: {}",
                self.missing()
            )
        })
    }

    /// Records that the node at this address responded, but one side rejected the handshake.
    pub fn refused_at(&mut self, addr: String, reason: Problem) {
        if self.configured.contains(&addr) {
            self.refusals.insert(addr, reason);
        }
    }

    /// Returns an obstacle if a cluster may exist, because a second one must not be formed (P3).
    pub(super) fn possible_cluster(&self) -> Option<String> {
        self.cluster_elsewhere().or_else(|| self.partner_that_refuses())
    }

    /// Returns an obstacle for a partner whose handshake was rejected. An unreachable partner may
    /// be left out of the majority, but a partner that responds and cannot be queried may belong to
    /// an existing cluster. The obstacle remains until a handshake succeeds, even while the partner
    /// is down.
    fn partner_that_refuses(&self) -> Option<String> {
        let (addr, reason) = self.refusals.first_key_value()?;
        Some(format!(
            "{addr}, which responds and may belong to a cluster, but the connection was rejected \
             ({reason}); fix the connection or, if that node does not belong to this cluster, \
             remove it from raft.partner_addrs and restart this node"
        ))
    }

    /// Returns an obstacle if there is evidence of an existing cluster. If all configured nodes are
    /// reachable and none belongs to a cluster, no node is left that could.
    fn cluster_elsewhere(&self) -> Option<String> {
        let reported = self.peers.values().find_map(|peer| peer.standing.heard_of.as_ref());
        if let Some(known_member) = self.founding_record.heard_of.as_ref().or(reported) {
            let has_lost_state =
                |p: &Greeting| p.raft_addr == known_member.addr && p.standing.cluster_id.is_none();
            let member_lost_state = self.peers.values().any(has_lost_state);
            return (!(member_lost_state && self.all_visible())).then(|| {
                format!(
                    "{} at {}, a member of the existing cluster {}: start it and all nodes that \
                     still have their raft.data_dir; if their majority is permanently lost, see \
                     disaster-recovery.md",
                    known_member.name, known_member.addr, known_member.cluster_id
                )
            });
        }
        let Traces::Managed(name) = &self.traces else { return None };
        (!self.all_visible()).then(|| {
            format!(
                "{} to respond: the data of {name} belonged to a Surus cluster, of which the \
                 missing nodes may still be members; start them (if the majority is lost, see \
                 disaster-recovery.md), or remove permanently lost nodes from raft.partner_addrs",
                self.missing()
            )
        })
    }

    /// Returns an obstacle for an address that does not identify exactly one node. With an address
    /// that leads to several nodes, such as a load balancer's, each founder would count a different
    /// node and form a separate cluster (promise P3).
    pub(super) fn shared_address(&self) -> Option<String> {
        if let Some(at) = &self.shared {
            return Some(format!(
                "a corrected raft.partner_addrs: {at} is listed there, but leads another node to \
                 this node; if it is this node's address, remove it, and if it leads to several \
                 nodes, list one address for each of them"
            ));
        }
        let mut known = BTreeMap::from([(self.own_addr(), &self.member.name)]);
        let (one, peer) = self
            .configured_peers()
            .find_map(|peer| Some((known.insert(&peer.raft_addr, &peer.name)?, peer)))?;
        Some(format!(
            "a corrected raft.self_addr: {one} and {} both have {}; set it in each node's \
             configuration file to the address at which the other nodes reach that node",
            peer.name, peer.raft_addr
        ))
    }

    /// Returns an obstacle if two configured nodes have names that PostgreSQL cannot distinguish.
    pub(super) fn name_collision(&self) -> Option<String> {
        let own = (&self.member.name, &self.member.raft_addr);
        let peers = self.configured_peers().map(|peer| (&peer.name, &peer.raft_addr));
        let all: Vec<_> = std::iter::once(own).chain(peers).collect();
        let pairs = all
            .iter()
            .enumerate()
            .flat_map(|(at, one)| all[at + 1..].iter().map(move |o| (one, o)));
        let mut same = pairs.filter(|((one, _), (other, _))| names_collide(one, other));
        same.next().map(|((one, at), (other, there))| {
            format!(
                "distinct node names: PostgreSQL cannot distinguish {one} at {at} from {other} at \
                 {there}; rename one of them"
            )
        })
    }
}
