//! Handles a join request, which a member forwards, accepts, or rejects with a reason.
use jiff::Timestamp;
use raft::eraftpb::ConfChangeType;

use super::description::{check_addresses, check_size, uses_recorded_addresses};
use crate::cluster::RaftId;
use crate::cluster::membership::known_keys::removed;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::membership::release::check_peer;
use crate::cluster::state::Member;
use crate::cluster::state::command::Command;
use crate::consensus::context::Context;
use crate::consensus::event::ConsensusEvent;
use crate::consensus::io::Outbox;
use crate::consensus::message::PeerMessage;
use crate::consensus::peers::gossip::Gossip;
use crate::consensus::raft::Raft;
use crate::consensus::raft::entry::Admission;
use crate::consensus::raft::group::Group;
use crate::postgres::slot::{invalid_name_reason, names_collide};
use crate::problem::Problem;
use crate::quoting::ctl;

/// The response to a node that authenticated by password when joining requires a token.
const TOKEN_REQUIRED: &str = "a new node needs a token to join this cluster (join_requires_token); set raft.token in its \
     configuration file to the output of `surus ctl token new`, in place of raft.password";

/// Handles a node's request to join, by forwarding it to the arbiter or deciding it.
pub fn handle_join_request(
    ctx: &Context,
    raft: &mut Raft,
    gossip: &mut Gossip,
    out: &mut Outbox,
    (id, Admission { member, token }): (RaftId, Admission),
) {
    if !ctx.role.is_inside {
        return;
    }
    // The receiving member may be the only one that the joining node is connected to.
    let refusal = rejection_reason(ctx, id, &member, token)
        .map(|reason| (reason.to_string(), false))
        .or_else(|| name_conflict(ctx, gossip, id, &member))
        .or_else(|| {
            let is_in_use = |other| uses_recorded_addresses(gossip.recent(ctx, other));
            let conflict = check_addresses(ctx.cluster, (id, &member), is_in_use).err()?;
            Some((conflict.to_string(), false))
        });
    if let Some((reason, is_running)) = refusal {
        out.emit_event_once(ConsensusEvent::NameRefused { reason: reason.clone() });
        gossip.last_rejected_addr = Some(member.raft_addr);
        gossip.send(ctx, out, id, PeerMessage::JoinRefused { reason, is_running });
        return;
    }
    if ctx.cluster.members.contains_key(&id) {
        // The node was admitted but does not know the members, because the first address book
        // arrived before it trusted this node.
        gossip.send(ctx, out, id, PeerMessage::Book(Gossip::book(ctx)));
    }
    let arbiter = ctx.role.arbiter;
    if arbiter != ctx.own.id {
        if arbiter != 0 {
            gossip.send(
                ctx,
                out,
                arbiter,
                PeerMessage::join(id, member).with_verified_token(id, token),
            );
        }
        return;
    }
    if let Some(known) = ctx.cluster.members.get(&id) {
        if known.raft_addr != member.raft_addr && !gossip.is_reachable(ctx, id) {
            // The forwarding peer vouches at most for the address, so the key is kept.
            propose_new_address(raft, id, Member { key: known.key, ..member });
        }
        return;
    }
    // An unapplied entry may use up or revoke the token. The node will repeat its request.
    let is_behind = |last: u64| token.is_some() && last > ctx.cluster.applied;
    let waits = |group: &Group| group.has_pending_conf() || is_behind(group.log().last().0);
    if raft.group().is_some_and(waits) {
        return;
    }
    let context = Admission { member, token }.bytes();
    raft.change(ConfChangeType::AddLearnerNode, id, context);
}

/// Returns the reason why this node cannot be admitted under any name.
fn rejection_reason(
    ctx: &Context,
    id: RaftId,
    member: &Member,
    token: Option<NodeKey>,
) -> Option<Problem> {
    // The size is checked first, because the other messages quote the node's name.
    if let Err(why) = check_size(member).and_then(|()| check_peer(&member.name, &member.version)) {
        return Some(why);
    }
    if ctx.cluster.removed.contains(&id) {
        return Some(removed(id, &member.name));
    }
    let is_member = ctx.cluster.members.contains_key(&id);
    let checked = match token {
        // A member has already used up its token.
        _ if is_member => Ok(()),
        Some(key) => ctx.cluster.check_token(key, member, seconds(ctx.wall)),
        None if ctx.dynamic.join_requires_token => Err(TOKEN_REQUIRED.into()),
        None => Ok(()),
    };
    let capacity = if is_member { Ok(()) } else { ctx.cluster.check_capacity_for(member) };
    checked.and(capacity).and_then(|()| ctx.cluster.check_readable_by(member)).err()
}

/// Returns the wall-clock time in seconds since the Unix epoch, or 0 if it is not set.
fn seconds(wall: &str) -> u64 {
    let time = wall.parse::<Timestamp>().ok();
    time.and_then(|time| u64::try_from(time.as_second()).ok()).unwrap_or(0)
}

/// Proposes a member's new address. The member cannot propose it itself, because no peer dials that
/// address yet (CON-10). The address of a connected member is never changed by other nodes. If the
/// proposal is lost, the member repeats its request.
fn propose_new_address(raft: &mut Raft, id: RaftId, member: Member) {
    raft.put_for(id, Command::SetMember { id, member });
}

/// Checks whether the name is in use by a member, including names that PostgreSQL cannot
/// distinguish from it. A node that appears at the address of a disconnected member of the same
/// name has lost its state directory, and replaces that member.
///
/// Returns the reason for the rejection, and whether a node with exactly this name is running
/// elsewhere.
fn name_conflict(
    ctx: &Context,
    gossip: &Gossip,
    id: RaftId,
    member: &Member,
) -> Option<(String, bool)> {
    if let Some(why) = invalid_name_reason(&member.name) {
        return Some((format!("the name {} {why}", member.name), false));
    }
    let returns = |other: RaftId, known: &Member| {
        let alive = gossip.is_reachable(ctx, other);
        known.name == member.name && known.raft_addr == member.raft_addr && !alive
    };
    let (other, known) = ctx.cluster.members.iter().find(|(other, known)| {
        **other != id && names_collide(&known.name, &member.name) && !returns(**other, known)
    })?;
    let (name, addr) = (&known.name, &known.raft_addr);
    let is_reachable = gossip.is_reachable(ctx, *other);
    let conflict = match (*name == member.name, is_reachable) {
        (true, true) => format!("a node named {name} is already running at {addr}"),
        (true, false) => format!(
            "{name} at {addr} is still a member (if it is permanently lost, run `{}`)",
            ctl("members remove").operand(name)
        ),
        (false, _) => {
            format!("PostgreSQL cannot distinguish {} from the member {name}", member.name)
        }
    };
    let is_running = is_reachable && *name == member.name && *addr != member.raft_addr;
    let reason = format!(
        "{conflict}: the node at {} is not admitted; give it another name",
        member.raft_addr
    );
    Some((reason, is_running))
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;
    use raft::{GetEntriesContext, Storage};

    use super::*;
    use crate::cluster::state::{ClusterState, MEMBERS_MAX};
    use crate::consensus::context::Example;
    use crate::consensus::raft::encoding::Proposal;
    use crate::consensus::raft::encoding::tests::nested;
    use crate::consensus::raft::entry::change_of;

    /// Returns the last entry that the arbiter appended to its log.
    fn last_entry(raft: &mut Raft) -> Entry {
        raft.round(1).expect("the node is in a Raft group");
        let log = raft.group().expect("the node is in a Raft group").log();
        let last = log.last().0;
        let entries = log.entries(last, last + 1, None, GetEntriesContext::empty(false));
        entries.expect("the log contains the entry").remove(0)
    }

    /// Address books with more members are ignored, so members that were down would never learn of
    /// the extra member.
    #[test]
    fn full_cluster_rejects_join_with_reason() {
        let member = |id: RaftId| Member { name: format!("n{id}"), ..Member::default() };
        let refused = |members: usize, id: RaftId| {
            let members = (1..=members as RaftId).map(|id| (id, member(id))).collect();
            let example = Example::of(ClusterState { members, ..ClusterState::default() });
            rejection_reason(&example.at(1), id, &member(id), None)
        };
        assert_eq!(refused(MEMBERS_MAX - 1, 900), None);
        let error = refused(MEMBERS_MAX, 900).expect("the cluster is full");
        assert!(error.says("could not add n900: the limit of 128 members is reached"), "{error}");
        assert_eq!(refused(MEMBERS_MAX, 7), None, "the node is already a member");
    }

    #[test]
    fn node_with_deeply_nested_tags_is_not_admitted() {
        let example = Example::of(ClusterState::default());
        let refusal = |levels| {
            let member = Member { tags: (&nested(levels)).into(), ..Member::default() };
            rejection_reason(&example.at(1), 2, &member, None)
        };
        assert_eq!(refusal(64), None);
        assert!(refusal(120).is_some_and(|why| why.says("nested deeper than 64 levels")));
    }

    /// Otherwise the forwarding peer could give the member's identity to another node.
    #[test]
    fn member_with_new_address_keeps_its_key() {
        let key = |number: u8| Some(NodeKey([number; 32]));
        let member = |id: RaftId, addr: &str, key| {
            let (name, raft_addr, version) = (format!("n{id}"), addr.into(), "0.10.0".into());
            Member { name, raft_addr, version, key, ..Member::default() }
        };
        let members = [(1, member(1, "a:1", key(1))), (2, member(2, "b:1", key(2)))].into();
        let example = Example::of(ClusterState { members, ..ClusterState::default() });
        let (mut gossip, mut out) = (Gossip::new(1), Outbox::default());
        let mut raft = Raft::example(1);
        raft.group_mut().expect("the node is in a Raft group").campaign();
        let moved = Admission { member: member(2, "c:1", key(9)), token: None };
        handle_join_request(&example.at(1), &mut raft, &mut gossip, &mut out, (2, moved));
        let entry = last_entry(&mut raft);
        let proposal: Proposal = serde_json::from_slice(&entry.data).expect("a proposal");
        match proposal.command {
            Command::SetMember { id: 2, member } => {
                assert_eq!((member.raft_addr.as_str(), member.key), ("c:1", key(2)));
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn key_of_joining_node_is_recorded() {
        let key = Some(NodeKey([7; 32]));
        let member = |id: RaftId, key| {
            let (name, raft_addr) = (format!("n{id}"), format!("n{id}:1"));
            Member { name, raft_addr, version: "0.10.0".into(), key, ..Member::default() }
        };
        let written = |known| {
            let members = [(1, member(1, known))].into();
            let example = Example::of(ClusterState { members, ..ClusterState::default() });
            let (mut gossip, mut out) = (Gossip::new(1), Outbox::default());
            let mut raft = Raft::example(1);
            raft.group_mut().expect("the node is in a Raft group").campaign();
            let asks = Admission { member: member(2, key), token: None };
            handle_join_request(&example.at(1), &mut raft, &mut gossip, &mut out, (2, asks));
            let change = change_of(&last_entry(&mut raft)).expect("a membership change");
            Admission::read(change.get_context()).expect("the entry admits n2").member.key
        };
        assert_eq!((written(None), written(key)), (key, key));
    }

    /// A node that is not a member cannot report its release in any other way.
    /// Spec: CON-20.
    #[test]
    fn joining_node_of_old_release_is_rejected() {
        let example = Example::of(ClusterState::default());
        let rejection = |version: &str| {
            let member = Member { name: "n2".into(), version: version.into(), ..Member::default() };
            rejection_reason(&example.at(1), 2, &member, None)
        };
        assert!(rejection("0.9.0").is_some_and(|why| why.says("to 0.10.0 first")));
        assert_eq!(rejection("0.10.0"), None);
    }

    /// Otherwise two hosts with the same configuration file would keep replacing each other.
    #[test]
    fn running_member_is_not_replaced() {
        let (name, raft_addr) = (String::from("a"), String::from("a:1"));
        let member = Member { name, raft_addr, ..Member::default() };
        let members = [(2, member.clone())].into();
        let example = Example::of(ClusterState { members, ..ClusterState::default() });
        let ctx = example.at(1);
        let is_taken = |gossip: Gossip| name_conflict(&ctx, &gossip, 3, &member).is_some();
        assert!(is_taken(Gossip::with_answers(&ctx, &[2])) && !is_taken(Gossip::new(1)));
    }
}
