use super::*;
use crate::cluster::state::Member;
use crate::consensus::message::Genesis;
use crate::consensus::raft::encoding::Proposal;
use crate::consensus::raft::encoding::tests::commands;
use crate::consensus::raft::group::Group;
use raft::Storage;

/// Returns the first of three voters, with only the genesis snapshot in its log.
fn group() -> Group {
    let voters = (1..4).map(|id| (id, Member::default())).collect();
    let genesis = Genesis { cluster_id: "c".into(), voters };
    let log = MemoryLog::restore(Default::default(), genesis.snapshot(), Vec::new());
    Group::new(1, log, 1, 7)
}

fn message(kind: MessageType) -> Message {
    let mut message = Message::default();
    message.set_msg_type(kind);
    (message.from, message.to, message.term) = (2, 1, 2);
    message
}

fn rejection_of(message: Message) -> String {
    group().step(message).expect_err("the message must be rejected").to_string()
}

#[test]
fn messages_that_would_panic_raft_are_rejected() {
    use MessageType::{MsgPropose, MsgReadIndex, MsgReadIndexResp};
    let mut heartbeat = message(MessageType::MsgHeartbeat);
    heartbeat.commit = 9;
    let wanted = "rejected a Raft message from 0000000000000002: it refers to entry 9, but the local log \
         ends at 1";
    assert_eq!(rejection_of(heartbeat.clone()), wanted);
    heartbeat.commit = 1;
    assert_eq!(group().step(heartbeat), Ok(()));
    let mut append = message(MessageType::MsgAppend);
    append.mut_entries().push(Entry { index: 1, term: 2, ..Entry::default() });
    assert!(rejection_of(append).contains("conflicts with committed entry 1"));
    let mut append = message(MessageType::MsgAppend);
    append.mut_entries().push(Entry { index: 1, term: 1, ..Entry::default() });
    assert_eq!(group().step(append), Ok(()), "the entry matches the committed entry");
    let mut append = message(MessageType::MsgAppend);
    (append.index, append.commit) = (4, 4);
    assert!(rejection_of(append).contains("appends after entry 4, which has no term"));
    for kind in [MsgPropose, MsgReadIndex, MsgReadIndexResp] {
        assert!(rejection_of(message(kind)).ends_with("it contains no entries"), "{kind:?}");
    }
    let mut proposal = message(MessageType::MsgPropose);
    proposal.mut_entries().push(Entry::default());
    assert!(
        rejection_of(proposal).contains("has term 2, but a forwarded message must not have a term")
    );
    assert!(
        rejection_of(message(MessageType::MsgTransferLeader))
            .contains("requests a leadership transfer")
    );
    let mut old = message(MessageType::MsgRequestVote);
    old.term = u64::MAX;
    assert!(rejection_of(old).contains("index or term 18446744073709551615, which is implausible"));
    let mut unwritten = group();
    let mut append = message(MessageType::MsgAppend);
    (append.index, append.log_term) =
        (1, Storage::term(unwritten.log(), 1).expect("the first snapshot"));
    append.mut_entries().push(Entry { index: 2, term: 2, ..Entry::default() });
    assert_eq!(unwritten.step(append), Ok(()));
    let transfer = unwritten.step(message(MessageType::MsgTimeoutNow)).expect_err("too early");
    assert!(
        transfer
            .to_string()
            .ends_with("it would make this node the leader before its log is persisted"),
        "{transfer}"
    );
}

/// A member may not propose in another member's name, change the membership, or propose a decision
/// reserved for the arbiter.
/// Spec: SEC-9.
#[test]
fn unauthorized_proposals_are_rejected() {
    let with = |origin, command| {
        let mut message = message(MessageType::MsgPropose);
        message.term = 0;
        let proposal = Proposal { origin, ticket: 1, command };
        let data = serde_json::to_vec(&proposal).expect("plain data").into();
        message.mut_entries().push(Entry { data, ..Entry::default() });
        message
    };
    let patch_command = || Command::PatchConfig { patch: serde_json::Value::Null };
    let own = group().step(with(2, patch_command()));
    assert!(!own.is_err_and(|why| why.says("not authorized")));
    assert!(rejection_of(with(3, patch_command())).contains("not authorized"));
    let lease_over =
        Command::LeaseOver { epoch: 1, reason: String::new(), last: None, judged_at: None };
    assert!(rejection_of(with(2, lease_over)).contains("not authorized"));
    let keep_member = Command::KeepMember { id: 2, reason: String::new() };
    assert!(
        rejection_of(with(2, keep_member)).contains("not authorized"),
        "a member must not decide on its removal"
    );
    let mut change = with(2, patch_command());
    change.mut_entries()[0].set_entry_type(EntryType::EntryConfChange);
    assert!(rejection_of(change).contains("not authorized"));
    let mut malformed = with(2, patch_command());
    malformed.mut_entries()[0].data = vec![1].into();
    assert!(rejection_of(malformed).contains("not authorized"));
}

/// One message sent with a stolen key would be enough, and removing the member would not undo the
/// damage.
/// Spec: SEC-9.
#[test]
fn member_cannot_exhaust_terms() {
    let of = |term| {
        let mut response = message(MessageType::MsgAppendResponse);
        response.term = term;
        response
    };
    let known = group().term();
    assert_eq!(group().step(of(known + TERMS_MISSED_MAX)), Ok(()));
    assert!(
        rejection_of(of(known + TERMS_MISSED_MAX + 1)).contains("the last term known to this node")
    );
    let mut newcomer = Group::new(1, MemoryLog::default(), 0, 7);
    assert_eq!(newcomer.step(of(INDEX_OR_TERM_MAX - 1)), Ok(()), "a new node has no term yet");
}

/// The entry would enter the arbiter's log, and no later entry could be replicated to any member.
/// Spec: SEC-9.
#[test]
fn oversized_proposal_is_rejected() {
    let mut proposal = message(MessageType::MsgPropose);
    proposal.term = 0;
    let data = vec![b' '; ENTRY_BYTES_MAX + 1].into();
    proposal.mut_entries().push(Entry { data, ..Entry::default() });
    assert!(rejection_of(proposal.clone()).ends_with("it proposes an entry of 4194305 bytes"));
    proposal.mut_entries()[0].data = vec![b' '; ENTRY_BYTES_MAX].into();
    assert!(rejection_of(proposal).contains("not authorized"), "the size is within the limit");
}

#[test]
fn forwarded_proposal_beyond_nesting_limit_is_dropped() {
    for command in commands(100) {
        let mut forwarded = message(MessageType::MsgPropose);
        forwarded.term = 0;
        let data = serde_json::to_vec(&Proposal { origin: 2, ticket: 1, command });
        let data = data.expect("plain data").into();
        forwarded.mut_entries().push(Entry { data, ..Entry::default() });
        assert!(rejection_of(forwarded).contains("nested deeper than 64 levels"));
    }
}

/// Only a leader transfers leadership or processes responses, and only those of its term.
#[test]
fn leader_only_messages_are_validated_by_leader() {
    let leader = || {
        let genesis = Genesis { cluster_id: "c".into(), voters: vec![(1, Member::default())] };
        let log = MemoryLog::restore(Default::default(), genesis.snapshot(), Vec::new());
        let mut group = Group::new(1, log, 1, 7);
        group.campaign();
        assert_eq!((group.role(), group.term()), ("leader", 2));
        group
    };
    let of = |kind, term, index| {
        let mut message = message(kind);
        (message.term, message.index) = (term, index);
        message
    };
    let response = |term| of(MessageType::MsgAppendResponse, term, 9);
    let error =
        leader().step(response(2)).expect_err("the index is beyond the leader's log").to_string();
    assert!(error.ends_with("it refers to entry 9, but the local log ends at 2"), "{error}");
    assert_eq!((leader().step(response(1)), group().step(response(1))), (Ok(()), Ok(())));
    let transfer = |term| of(MessageType::MsgTransferLeader, term, 0);
    assert_eq!(leader().step(transfer(2)), Ok(()));
    assert!(leader().step(transfer(3)).is_err(), "the higher term would depose the leader");
    assert!(group().step(transfer(1)).is_err());
    assert_eq!(group().step(message(MessageType::MsgTimeoutNow)), Ok(()));
}

#[test]
fn snapshot_requires_valid_state_and_membership() {
    let with = |voters: &[u64], data: &[u8]| {
        let mut message = message(MessageType::MsgSnapshot);
        let mut snapshot = Genesis::default().snapshot();
        snapshot.data = data.to_vec().into();
        snapshot.mut_metadata().index = 5;
        snapshot.mut_metadata().mut_conf_state().set_voters(voters.to_vec());
        message.set_snapshot(snapshot);
        message
    };
    let state = serde_json::to_vec(&ClusterState::default()).expect("plain data");
    assert!(rejection_of(with(&[1, 2], b"{}")).contains("not a valid cluster state"));
    for malformed in [&[][..], &[0, 1], &[1, 1]] {
        assert!(
            rejection_of(with(malformed, &state)).contains("an invalid snapshot for voters"),
            "{malformed:?}"
        );
    }
    let mut follower = group();
    assert_eq!(follower.step(with(&[1, 2], &state)), Ok(()));
    assert_eq!(follower.voters(), [1, 2], "the voters come from the snapshot");
    let changes: [fn(&mut ConfState); 3] = [
        |conf| conf.auto_leave = true,
        |conf| conf.set_voters_outgoing(vec![3]),
        |conf| conf.set_learners_next(vec![3]),
    ];
    for make_joint in changes {
        let mut malformed = with(&[1, 2], &state);
        make_joint(malformed.mut_snapshot().mut_metadata().mut_conf_state());
        assert!(rejection_of(malformed).contains("an invalid snapshot for voters"));
    }
    for (index, term) in [(0, 1), (5, 0)] {
        let mut malformed = with(&[1, 2], &state);
        let meta = malformed.mut_snapshot().mut_metadata();
        (meta.index, meta.term) = (index, term);
        assert!(
            rejection_of(malformed).contains("an invalid snapshot for voters"),
            "{index} {term}"
        );
    }
}
