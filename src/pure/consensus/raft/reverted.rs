//! Detects that this node's Raft state is older than one that it has already acted on.
//!
//! Such a node has forgotten entries and votes that the other members rely on. The arbiter never
//! sends an acknowledged entry again, so the node would not catch up either.
use raft::eraftpb::{Message, MessageType};

use super::group::Group;
use crate::cluster::facts::Facts;
use crate::cluster::state::ClusterState;

/// The reason with which such a node halts.
pub const STATE_WENT_BACK: &str = "the Raft state of this node has gone back: its log lacks \
    entries that it has acknowledged; raft.data_dir may have been reverted to a snapshot or \
    restored from a backup; stop the daemon, run `surus rejoin` on this node, and start the daemon \
    again";

/// Returns true if, by this node's state, nothing can be committed and nobody can be elected without
/// it. The last member to stop has such a state, and continues alone if it is reverted to it.
pub(crate) fn decides_alone(group: &Group) -> bool {
    group.is_leader() && group.voters() == [group.id()] && !group.has_pending_conf()
}

/// Returns true if `message` proves that the state has gone back.
pub(crate) fn is_proven_by(group: &Group, message: &Message) -> bool {
    use MessageType::{MsgAppend, MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse};
    let is_ahead = message.commit > group.log().last().0;
    match message.get_msg_type() {
        MsgHeartbeat | MsgAppend if decides_alone(group) && message.term >= group.term() => true,
        MsgHeartbeatResponse | MsgAppendResponse => is_ahead && decides_alone(group),
        // The commit index of a heartbeat is at most what its receiver has acknowledged.
        MsgHeartbeat => is_ahead,
        _ => false,
    }
}

/// Returns true if a member reports a lease that the only voter has not granted. That report
/// arrives with the connection, before any Raft message.
pub(crate) fn is_reported(group: &Group, cluster: &ClusterState, facts: &Facts) -> bool {
    facts.derived.last_leader.epoch > cluster.epoch
        && cluster.members.contains_key(&facts.raft_id)
        && group.is_settled_leader()
        && decides_alone(group)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::raft::Raft as Node;

    fn halts(voters: u64, kind: MessageType, commit: u64) -> bool {
        let mut node = Node::example(voters);
        let group = node.group_mut().expect("the node is in a group");
        group.campaign();
        group.round(1);
        let mut message = Message::default();
        message.set_msg_type(kind);
        (message.from, message.to, message.term, message.commit) = (2, 1, 5, commit);
        is_proven_by(group, &message)
    }

    #[test]
    fn follower_halts_only_if_it_lost_acknowledged_entries() {
        assert!(halts(3, MessageType::MsgHeartbeat, 2) && !halts(3, MessageType::MsgHeartbeat, 1));
        assert!(!halts(3, MessageType::MsgAppend, 9), "the node has only been away");
    }

    #[test]
    fn sole_voter_halts_if_cluster_has_continued() {
        assert!(halts(1, MessageType::MsgAppend, 0));
        let responses = [2, 3].map(|commit| halts(1, MessageType::MsgHeartbeatResponse, commit));
        assert_eq!(responses, [false, true]);
    }
}
