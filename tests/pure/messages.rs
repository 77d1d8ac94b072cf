//! Tests of peer messages and of which nodes may send them.
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::Member;
use surus_pure::consensus::message::{BookEntry, Genesis, PeerMessage};

fn member(key: Option<NodeKey>) -> Member {
    Member { name: "a".into(), raft_addr: "a:1".into(), key, ..Member::default() }
}

/// An older receiver halts on a `Member` that contains a key.
#[test]
fn join_sends_key_separately_and_token_only_from_owner() {
    let (key, token) = (NodeKey([1; 32]), NodeKey([2; 32]));
    let join = PeerMessage::join(7, member(Some(key)));
    let fields = |message: PeerMessage| match message {
        PeerMessage::Join { id, member, key, token } => (id, member.key, key, token),
        other => panic!("{other:?}"),
    };
    assert_eq!(fields(join.clone()), (7, None, Some(key), None));
    assert_eq!(
        fields(join.clone().with_verified_token(7, Some(token))),
        (7, None, Some(key), Some(token))
    );
    assert_eq!(
        fields(join.with_verified_token(8, Some(token))).3,
        None,
        "a forwarded request carries no token"
    );
}

#[test]
fn unknown_node_may_send_only_own_join_and_founding_messages() {
    let join = PeerMessage::join(7, member(None));
    assert!(join.is_allowed_from_non_member(7) && !join.is_allowed_from_non_member(8));
    for founding in [
        PeerMessage::FoundingVoteRequest { founder: 7, at: None },
        PeerMessage::founding_vote(7, 8, member(None)),
        PeerMessage::VotedForAnother { founder: 7, voted_for: 8 },
        PeerMessage::Genesis(Genesis::default()),
    ] {
        assert!(founding.is_allowed_from_non_member(7), "{founding:?}");
    }
    let refused = PeerMessage::JoinRefused { reason: String::new(), is_running: true };
    for inside in [refused, PeerMessage::Ask { round: 1 }, PeerMessage::Leave { id: 7 }] {
        assert!(!inside.is_allowed_from_non_member(7), "{inside:?}");
    }
}

#[test]
fn address_book_entry_includes_key_when_known() {
    let key = NodeKey([1; 32]);
    let named = [None, Some(key)].map(|key| BookEntry::from(&member(key)));
    assert!(named.iter().all(|named| named.addr() == "a:1"));
    assert_eq!(named.map(|named| named.key()), [None, Some(key)]);
}
