use super::super::hello::End;
use super::*;

/// Spec: SEC-9.
#[test]
fn challenge_is_echoed_on_outbound_connection() {
    let (queue, peer) = (Arc::new(Queue::default()), Hello::new("s", 2, "n2", "n2:1"));
    let around = Surroundings::with_peer(&queue);
    let mut inbound = Inbound::new(Arc::default()).expect("getrandom succeeds");
    let mut returned = |bytes: usize, before: Option<Instant>| {
        inbound.echoed_at = before;
        let challenge = Frame::Challenge(vec![7; bytes]);
        assert_eq!(confirm(challenge, &peer, &mut inbound, &around), None);
        queue.try_next()
    };
    let echo = Some(Frame::Echo(vec![7; NONCE_BYTES]));
    assert_eq!(returned(NONCE_BYTES, None), echo);
    assert_eq!(returned(NONCE_BYTES, Instant::now().checked_sub(2 * ECHO_EVERY)), echo);
    let ahead = Instant::now() + Duration::from_secs(60);
    assert_eq!(returned(NONCE_BYTES, Some(ahead)), None, "echoes are rate-limited");
    assert_eq!(returned(3, None), None, "a challenge of the wrong size is ignored");

    let mut says = |nonce: Vec<u8>| confirm(Frame::Echo(nonce), &peer, &mut inbound, &around);
    assert_eq!(says(vec![7; NONCE_BYTES]), None, "an echo of another nonce does not confirm");
    let nonce = inbound.nonce.clone();
    let mut says = |nonce: Vec<u8>| confirm(Frame::Echo(nonce), &peer, &mut inbound, &around);
    let confirmed = PeerEvent::Hello { hello: peer.clone(), confirmed: true };
    assert_eq!((says(nonce.clone()), says(nonce)), (Some(confirmed), None));
}

/// Returns node 2, which needs no password, on an outbound connection.
fn peer() -> Peer {
    let shown = Shown { keys: Vec::new(), token: None, is_trusted: true, certificate: None };
    let session = Session { end: End::Dialled, binding: None };
    Peer { hello: Hello::new("s", 2, "n2", "n2:1"), shown, session }
}

/// Otherwise the connection would revalidate in a busy loop.
#[test]
fn check_marks_changes_as_seen() {
    let mut around = Surroundings::with_peer(&Arc::default());
    let (own, seen) = watch::channel(around.own.borrow().clone());
    let (known, knows) = watch::channel(KnownKeys::default());
    (around.own, around.known) = (seen, knows);
    own.send_modify(|_| {});
    known.send_modify(|_| {});
    assert_eq!(peer().check(&mut around), Ok(()));
    let changed = [around.own.has_changed(), around.known.has_changed()];
    assert_eq!(changed.map(|changed| changed.expect("the sender is alive")), [false, false]);
}

/// An oversized `Hello` would not fit into the next handshake, so the peer could never reconnect.
#[test]
fn oversized_hello_is_rejected() {
    let bytes = vec![b' '; HANDSHAKE_BYTES_MAX + 1];
    let mut around = Surroundings::with_peer(&Arc::default());
    let told = peer().greeted(&bytes, &mut around).expect_err("the Hello is too large");
    assert!(told.says("handshake message is too large (4097 bytes)"), "{told}");
}
