//! Computes the addresses that this node stays connected to, and the keys that it accepts.
use std::collections::BTreeMap;

use super::gossip::Gossip;
use crate::cluster::RaftId;
use crate::cluster::membership::known_keys::KnownKeys;
use crate::cluster::state::ClusterState;
use crate::consensus::context::Context;
use crate::consensus::io::{Outbox, Output};
use crate::consensus::message::PeerMessage;

/// The connection targets and the inputs from which they were computed.
#[derive(Default)]
pub struct Targets {
    addrs: Vec<String>,
    keys: KnownKeys,
    /// Members that the operator reported as moved, with their logged address then and the new one.
    moved: BTreeMap<RaftId, [String; 2]>,
    /// The applied index and refused node at the last computation; `None` forces a recomputation.
    computed_at: Option<(u64, Option<String>)>,
}

impl Targets {
    /// Returns the sorted target addresses, excluding this node's address.
    pub fn addrs(&self) -> &[String] {
        &self.addrs
    }

    pub fn keys(&self) -> &KnownKeys {
        &self.keys
    }

    /// Invalidates the targets because a member's address book changed.
    pub fn book_changed(&mut self) {
        self.computed_at = None;
    }

    /// Records a member's new address from the operator (CON-10). The member is also dialed there
    /// until its address in the Raft log changes. A handshake from there would not suffice, because
    /// a partitioned leader must not count a process with a stolen key toward its majority.
    pub fn record_move(&mut self, cluster: &ClusterState, id: RaftId, addr: String) {
        let Some(known) = cluster.members.get(&id) else { return };
        self.moved.insert(id, [known.raft_addr.clone(), addr]);
        self.computed_at = None;
    }

    /// Recomputes the targets if needed. The membership changes only when entries are applied.
    pub fn update(&mut self, ctx: &Context, gossip: &Gossip, out: &mut Outbox) {
        let (applied, turned_away) = (ctx.cluster.applied, &gossip.last_rejected_addr);
        if self.computed_at.as_ref().is_some_and(|(at, who)| *at == applied && who == turned_away) {
            return;
        }
        self.computed_at = Some((applied, turned_away.clone()));
        let mut keys = ctx.cluster.known_keys();
        for (id, named) in gossip.vouched(ctx) {
            named
                .key()
                .into_iter()
                .for_each(|key| keys.add_reported_member(*id, named.addr(), key));
        }
        if keys != self.keys {
            self.keys = keys.clone();
            out.push(Output::Keys(keys));
        }
        let mut addrs: Vec<&String> = ctx.own.partners.iter().collect();
        addrs.extend(ctx.cluster.members.values().map(|m| &m.raft_addr));
        addrs.extend(gossip.vouched(ctx).map(|(_, named)| named.addr()));
        addrs.extend(&gossip.last_rejected_addr);
        let members = &ctx.cluster.members;
        self.moved.retain(|id, [then, _]| members.get(id).is_some_and(|m| m.raft_addr == *then));
        addrs.extend(self.moved.values().map(|[_, now]| now));
        addrs.retain(|addr| **addr != ctx.own.member.raft_addr);
        addrs.sort();
        addrs.dedup();
        if !addrs.iter().copied().eq(&self.addrs) {
            let addrs: Vec<String> = addrs.into_iter().cloned().collect();
            self.addrs = addrs.clone();
            out.push(Output::Targets(addrs));
            if ctx.role.is_inside {
                gossip.send_to_all(out, &PeerMessage::Book(Gossip::book(ctx)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::Member;
    use crate::consensus::context::Example;

    /// The refused node would not learn the reason from any other node.
    #[test]
    fn refused_node_is_dialed_along_with_members_and_partners() {
        let member = |addr: &str| Member { raft_addr: addr.into(), ..Member::default() };
        let members = [(1, member("a:1")), (2, member("b:1"))].into();
        let mut example = Example::of(ClusterState { members, ..ClusterState::default() });
        (example.own.member, example.own.partners) = (member("a:1"), vec!["c:1".into()]);
        let (mut targets, mut gossip) = (Targets::default(), Gossip::new(1));
        let mut dialed = |gossip: &Gossip| {
            let mut out = Outbox::default();
            targets.update(&example.at(1), gossip, &mut out);
            let outputs =
                out.take().persist(|_| Ok::<(), ()>(())).expect("no record needs to be persisted");
            (outputs.len(), targets.addrs().join(" "))
        };
        assert_eq!(dialed(&gossip), (2, "b:1 c:1".into()), "keys and addresses");
        assert_eq!(dialed(&gossip), (0, "b:1 c:1".into()));
        gossip.last_rejected_addr = Some("d:1".into());
        assert_eq!(dialed(&gossip), (1, "b:1 c:1 d:1".into()));
    }

    /// If the member's vote is needed for a majority, the new address cannot be committed before
    /// the member is connected.
    /// Spec: CON-10.
    #[test]
    fn moved_member_is_dialed_until_log_address_changes() {
        let member = |addr: &str| Member { raft_addr: addr.into(), ..Member::default() };
        let members = [(1, member("a:1")), (2, member("b:1"))].into();
        let mut example = Example::of(ClusterState { members, ..ClusterState::default() });
        example.own.member = member("a:1");
        let (mut targets, gossip) = (Targets::default(), Gossip::new(1));
        let mut dialed = |example: &Example, moved_member: Option<RaftId>| {
            moved_member
                .into_iter()
                .for_each(|id| targets.record_move(&example.cluster, id, "c:1".into()));
            targets.update(&example.at(1), &gossip, &mut Outbox::default());
            targets.addrs().join(" ")
        };
        assert_eq!(dialed(&example, None), "b:1");
        assert_eq!(dialed(&example, Some(9)), "b:1", "node 9 is not a member");
        assert_eq!(dialed(&example, Some(2)), "b:1 c:1");
        example.cluster.applied = 7;
        assert_eq!(dialed(&example, None), "b:1 c:1");
        example.cluster.applied = 8;
        example.cluster.members.insert(2, member("d:1"));
        assert_eq!(dialed(&example, None), "d:1", "the member has moved again");
    }
}
