use super::super::hello::End;
use super::*;

/// Spec: SEC-9.
#[test]
fn challenge_is_echoed_on_outbound_connection() {
    let (queue, peer) = (Arc::new(Queue::default()), Hello::new("s", 2, "n2", "n2:1"));
    let context = ConnectionContext::with_peer(&queue);
    let mut inbound = Inbound::new(Arc::default()).expect("getrandom succeeds");
    let mut returned = |bytes: usize, before: Option<Instant>| {
        inbound.echoed_at = before;
        let challenge = Frame::Challenge(vec![7; bytes]);
        assert_eq!(confirm(challenge, &peer, &mut inbound, &context), None);
        queue.try_next()
    };
    let echo = Some(Frame::Echo(vec![7; NONCE_BYTES]));
    assert_eq!(returned(NONCE_BYTES, None), echo);
    assert_eq!(returned(NONCE_BYTES, Instant::now().checked_sub(2 * ECHO_INTERVAL_MIN)), echo);
    let ahead = Instant::now() + Duration::from_secs(60);
    assert_eq!(returned(NONCE_BYTES, Some(ahead)), None, "echoes are rate-limited");
    assert_eq!(returned(3, None), None, "a challenge of the wrong size is ignored");

    let mut echo_with = |nonce: Vec<u8>| confirm(Frame::Echo(nonce), &peer, &mut inbound, &context);
    assert_eq!(echo_with(vec![7; NONCE_BYTES]), None, "an echo of another nonce does not confirm");
    let nonce = inbound.nonce.clone();
    let mut echo_with = |nonce: Vec<u8>| confirm(Frame::Echo(nonce), &peer, &mut inbound, &context);
    let confirmed = PeerEvent::Hello { hello: peer.clone(), confirmed: true };
    assert_eq!((echo_with(nonce.clone()), echo_with(nonce)), (Some(confirmed), None));
}

/// Returns node 2, which needs no password, on an outbound connection.
fn peer() -> Peer {
    let shown =
        PeerCredentials { keys: Vec::new(), token: None, is_trusted: true, certificate: None };
    let session = Session { end: End::Dialled, binding: None };
    Peer { hello: Hello::new("s", 2, "n2", "n2:1"), shown, session }
}

/// Otherwise the connection would revalidate in a busy loop.
#[test]
fn check_marks_changes_as_seen() {
    let mut context = ConnectionContext::with_peer(&Arc::default());
    let (own, own_receiver) = watch::channel(context.own.borrow().clone());
    let (known, known_receiver) = watch::channel(KnownKeys::default());
    (context.own, context.known) = (own_receiver, known_receiver);
    own.send_modify(|_| {});
    known.send_modify(|_| {});
    assert_eq!(peer().check(&mut context), Ok(()));
    let changed = [context.own.has_changed(), context.known.has_changed()];
    assert_eq!(changed.map(|changed| changed.expect("the sender is alive")), [false, false]);
}

/// An oversized `Hello` would not fit into the next handshake, so the peer could never reconnect.
#[test]
fn oversized_hello_is_rejected() {
    let bytes = vec![b' '; HANDSHAKE_BYTES_MAX + 1];
    let mut context = ConnectionContext::with_peer(&Arc::default());
    let error = peer().handle_hello(&bytes, &mut context).expect_err("the Hello is too large");
    assert!(error.says("handshake message is too large (4097 bytes)"), "{error}");
}
