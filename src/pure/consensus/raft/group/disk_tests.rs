//! Tests what a node writes to disk and how it behaves while writes are pending.
use raft::Storage;
use raft::eraftpb::HardState;

use super::*;
use crate::cluster::state::Member;
use crate::consensus::message::Genesis;

/// Returns the group of the first of `voters`, with only the genesis snapshot in its log.
fn first_voter_group(voters: &[RaftId]) -> Group {
    let voters: Vec<_> = voters.iter().map(|id| (*id, Member::default())).collect();
    let (id, genesis) = (voters[0].0, Genesis { cluster_id: "c".into(), voters });
    let log = MemoryLog::restore(HardState::default(), genesis.snapshot(), Vec::new());
    Group::new(id, log, 1, 7)
}

/// The node's lease keeps running down, and there is no other voter to wait for.
#[test]
fn sole_voter_campaigns_immediately() {
    let role_after_tick = |voters: &[RaftId]| {
        let mut group = first_voter_group(voters);
        group.tick(false);
        group.role()
    };
    assert_eq!((role_after_tick(&[7]), role_after_tick(&[7, 8])), ("leader", "follower"));
}

/// raft-rs panics if a node becomes leader before its log is persisted.
#[test]
fn sole_voter_is_reelected_only_after_log_is_persisted() {
    let mut group = first_voter_group(&[7]);
    group.tick(false);
    assert!(!group.is_settled_leader(), "no entry of the new term is committed yet");
    let writes = group.round(1).writes;
    group.step_down();
    group.tick(false);
    assert_eq!(group.role(), "follower");
    writes.iter().for_each(|write| drop(group.persisted(write.number)));
    group.tick(false);
    assert_eq!(group.role(), "leader");
    for write in group.round(2).writes {
        group.persisted(write.number);
    }
    group.round(3);
    assert!(group.is_settled_leader());
}

/// A slow disk must not look like a dead node, but a node must not respond in an unpersisted term.
#[test]
fn follower_responds_while_writing_entries_but_not_a_term() {
    let response_count = |term| {
        let mut group = first_voter_group(&[1, 2]);
        let message_of_type = |kind| {
            let mut message = Message::default();
            message.set_msg_type(kind);
            (message.from, message.to, message.term) = (2, 1, term);
            message
        };
        let mut append = message_of_type(MessageType::MsgAppend);
        (append.index, append.log_term, append.commit) = (1, 1, 2);
        append.mut_entries().push(Entry { index: 2, term, ..Entry::default() });
        assert_eq!(group.step(append), Ok(()));
        assert_eq!(group.round(1).writes.len(), 1);
        assert_eq!(group.step(message_of_type(MessageType::MsgHeartbeat)), Ok(()));
        group.round(2).messages.len()
    };
    assert_eq!((response_count(1), response_count(2)), (1, 0));
}

#[test]
fn snapshot_is_taken_for_long_log_or_new_member() {
    let takes_snapshot = |applied, is_wanted| {
        let entries = (2..=3_000).map(|index| Entry { index, term: 1, ..Entry::default() });
        let voters = vec![(1, Member::default())];
        let genesis = Genesis { cluster_id: "c".into(), voters };
        let hard_state = HardState { commit: 3_000, ..HardState::default() };
        let log = MemoryLog::restore(hard_state, genesis.snapshot(), entries.collect());
        let mut group = Group::new(1, log, 1, 7);
        if is_wanted {
            assert!(group.log().snapshot(9_000, 2).is_err());
        }
        group.compact(applied, Vec::new).is_some()
    };
    assert!(!takes_snapshot(500, false) && takes_snapshot(501, false));
    assert!(!takes_snapshot(1, true) && takes_snapshot(2, true));
}

/// raft-rs would use the thread's random generator, making simulations irreproducible.
#[test]
fn election_timeout_is_derived_from_seed() {
    let group = first_voter_group(&[1, 2]);
    let expected = election_ticks(7, 1, StateRole::Follower as u64, 0);
    assert_eq!(group.raw.raft.randomized_election_timeout(), expected);
}

/// Without pre-vote, a partitioned node would depose an arbiter that all other nodes can reach.
#[test]
fn node_uses_pre_vote_before_incrementing_term() {
    let mut group = first_voter_group(&[1, 2]);
    let term = group.term();
    (0..2 * ELECTION_TICKS).for_each(|_| group.tick(false));
    assert_eq!((group.role(), group.term()), ("pre_candidate", term));
}

/// Otherwise the peer would receive nothing until the snapshot times out.
#[test]
fn snapshot_lost_with_connection_is_not_awaited() {
    let mut group = first_voter_group(&[1, 2]);
    group.raw.raft.become_candidate();
    group.raw.raft.become_leader();
    group.raw.raft.mut_prs().get_mut(2).expect("a voter").become_snapshot(1);
    group.unreachable(2);
    let state = group.raw.raft.prs().get(2).map(|peer| peer.state);
    assert_eq!(state, Some(raft::ProgressState::Probe));
}
