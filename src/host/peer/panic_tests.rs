//! Tests that a panic on a peer connection closes only that connection.
use std::time::Duration;

use super::*;
use crate::daemon::panics::tests::with_hook;

async fn node(id: u64) -> (Peers, mpsc::Receiver<PeerEvent>, HostPort) {
    let address = |port| HostPort { host: "127.0.0.1".into(), port };
    let spawned = Peers::spawn(&address(0), hello(id), Access::Everybody).await;
    let (peers, events) = spawned.expect("a free port");
    let port = peers.local_addr().port();
    (peers, events, address(port))
}

fn hello(id: u64) -> Hello {
    Hello::new("s", id, &format!("n{id}"), &format!("127.0.0.1:{id}"))
}

/// Waits until each condition has matched an event, in any order.
async fn expect(events: &mut mpsc::Receiver<PeerEvent>, conditions: &[fn(&PeerEvent) -> bool]) {
    let mut open = conditions.to_vec();
    while !open.is_empty() {
        let event = tokio::time::timeout(Duration::from_secs(20), events.recv()).await;
        let event = event.expect("an event in time").expect("the node is running");
        open.retain(|condition| !condition(&event));
    }
}

#[test]
fn panic_on_inbound_and_outbound_connection_leads_to_reconnect() {
    let up = |event: &PeerEvent| matches!(event, PeerEvent::Up { .. });
    let down = |event: &PeerEvent| matches!(event, PeerEvent::Down { .. });
    let inbound = |event: &PeerEvent| matches!(event, PeerEvent::Hello { confirmed: true, .. });
    let (status, log) = with_hook(|| {
        actix::System::new().block_on(async {
            let (first, mut events, first_address) = node(1).await;
            let (second, _events, second_address) = node(2).await;
            first.set_targets(vec![second_address]);
            second.set_targets(vec![first_address]);
            expect(&mut events, &[up, inbound]).await;
            // A changed `Hello` is sent on both connections.
            second.set_hello(Hello { state: "panic-in-greeting".into(), ..hello(2) });
            expect(&mut events, &[down, up, inbound]).await;
        });
    });
    assert!(status.success(), "{log}");
    for direction in ["an inbound", "an outbound"] {
        assert!(log.contains(&format!("{direction} peer connection was dropped")), "{log}");
    }
}
