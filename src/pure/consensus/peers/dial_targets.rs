//! The addresses that this node keeps connections to, and the keys that count there.
use std::collections::BTreeMap;

use super::gossip::Gossip;
use crate::cluster::RaftId;
use crate::cluster::membership::known_keys::KnownKeys;
use crate::cluster::state::ClusterState;
use crate::consensus::context::Context;
use crate::consensus::io::{Outbox, Output};
use crate::consensus::message::PeerMessage;

/// The addresses, and what they were worked out of.
#[derive(Default)]
pub struct Targets {
    addrs: Vec<String>,
    keys: KnownKeys,
    /// Members that have moved by the operator's word: the address that the log had then, and the present one.
    moved: BTreeMap<RaftId, [String; 2]>,
    /// The index up to which entries were applied then, and who was not let in; `None`: to be worked out
    /// again.
    worked_out_at: Option<(u64, Option<String>)>,
}

impl Targets {
    /// Sorted; our own is not among them.
    pub fn addrs(&self) -> &[String] {
        &self.addrs
    }

    pub fn keys(&self) -> &KnownKeys {
        &self.keys
    }

    /// A member named others than before.
    pub fn book_changed(&mut self) {
        self.worked_out_at = None;
    }

    /// The operator says where a member is now (CON-10): it is dialled there, too, until the log has another address
    /// for it. Its greeting from there would not do: a leader that is cut off must not take a process with a stolen
    /// key for a part of the majority.
    pub fn note_move(&mut self, cluster: &ClusterState, id: RaftId, addr: String) {
        let Some(known) = cluster.members.get(&id) else { return };
        self.moved.insert(id, [known.raft_addr.clone(), addr]);
        self.worked_out_at = None;
    }

    /// Members change with what is applied, and with nothing else.
    pub fn update(&mut self, ctx: &Context, gossip: &Gossip, out: &mut Outbox) {
        let (applied, turned_away) = (ctx.cluster.applied, &gossip.turned_away);
        if self.worked_out_at.as_ref().is_some_and(|(at, who)| *at == applied && who == turned_away)
        {
            return;
        }
        self.worked_out_at = Some((applied, turned_away.clone()));
        let mut keys = ctx.cluster.known_keys();
        for (id, named) in gossip.vouched(ctx) {
            named.key().into_iter().for_each(|key| keys.add_named(*id, named.addr(), key));
        }
        if keys != self.keys {
            self.keys = keys.clone();
            out.push(Output::Keys(keys));
        }
        let mut addrs: Vec<&String> = ctx.own.partners.iter().collect();
        addrs.extend(ctx.cluster.members.values().map(|m| &m.raft_addr));
        addrs.extend(gossip.vouched(ctx).map(|(_, named)| named.addr()));
        addrs.extend(&gossip.turned_away);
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

    /// It would learn the reason from no other node.
    #[test]
    fn a_refused_node_is_dialled_beside_members_and_partners() {
        let member = |addr: &str| Member { raft_addr: addr.into(), ..Member::default() };
        let members = [(1, member("a:1")), (2, member("b:1"))].into();
        let mut example = Example::of(ClusterState { members, ..ClusterState::default() });
        (example.own.member, example.own.partners) = (member("a:1"), vec!["c:1".into()]);
        let (mut targets, mut gossip) = (Targets::default(), Gossip::new(1));
        let mut dials = |gossip: &Gossip| {
            let mut out = Outbox::default();
            targets.update(&example.at(1), gossip, &mut out);
            let outputs = out.take().persist(|_| Ok::<(), ()>(())).expect("nothing is written");
            (outputs.len(), targets.addrs().join(" "))
        };
        assert_eq!(dials(&gossip), (2, "b:1 c:1".into()), "keys and addresses");
        assert_eq!(dials(&gossip), (0, "b:1 c:1".into()));
        gossip.turned_away = Some("d:1".into());
        assert_eq!(dials(&gossip), (1, "b:1 c:1 d:1".into()));
    }

    /// Where its vote is needed for a majority, the log cannot name the new address before.
    /// Spec: CON-10.
    #[test]
    fn a_member_that_has_moved_is_dialled_until_the_log_knows_more() {
        let member = |addr: &str| Member { raft_addr: addr.into(), ..Member::default() };
        let members = [(1, member("a:1")), (2, member("b:1"))].into();
        let mut example = Example::of(ClusterState { members, ..ClusterState::default() });
        example.own.member = member("a:1");
        let (mut targets, gossip) = (Targets::default(), Gossip::new(1));
        let mut dials = |example: &Example, said: Option<RaftId>| {
            said.into_iter().for_each(|id| targets.note_move(&example.cluster, id, "c:1".into()));
            targets.update(&example.at(1), &gossip, &mut Outbox::default());
            targets.addrs().join(" ")
        };
        assert_eq!(dials(&example, None), "b:1");
        assert_eq!(dials(&example, Some(9)), "b:1", "that is no member");
        assert_eq!(dials(&example, Some(2)), "b:1 c:1");
        example.cluster.applied = 7;
        assert_eq!(dials(&example, None), "b:1 c:1");
        example.cluster.applied = 8;
        example.cluster.members.insert(2, member("d:1"));
        assert_eq!(dials(&example, None), "d:1", "it has moved once more");
    }
}
