use super::*;

/// A member that forwards the request has not authenticated on behalf of the joining node.
#[test]
fn token_applies_only_to_node_that_authenticated() {
    let key = |number: u8| NodeKey([number; 32]);
    let token = |from| {
        let request = PeerMessage::join(7, Member::default()).with_verified_token(7, Some(key(1)));
        match request.with_verified_token(from, Some(key(2))) {
            PeerMessage::Join { token, .. } => token,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!((token(7), token(3)), (Some(key(2)), Some(key(1))));
}

#[test]
fn book_entry_contains_address_and_key() {
    for key in [None, Some(NodeKey([7; 32]))] {
        let entry = BookEntry::from(&Member { raft_addr: "a:1".into(), key, ..Member::default() });
        assert_eq!((entry.addr().as_str(), entry.key()), ("a:1", key));
    }
}
