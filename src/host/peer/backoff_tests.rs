//! Tests the events that cancel the reconnect backoff. Each test starts with a backoff that is
//! longer than the test, so the result does not depend on the speed of the machine.
use std::time::Duration;

use tokio::sync::mpsc::Receiver;
use tokio::time::{sleep, timeout};

use super::{Access, Hello, PeerEvent, Peers};
use surus_pure::config::HostPort;

const LONG_BACK_OFF: Duration = Duration::from_secs(3600);

struct Node {
    peers: Peers,
    events: Receiver<PeerEvent>,
    addr: HostPort,
    id: u64,
}

impl Node {
    async fn start(id: u64, cluster: &str) -> Node {
        let any_port = HostPort { host: "127.0.0.1".into(), port: 0 };
        let hello = Hello::new("scope", id, "", "");
        let (peers, events) =
            Peers::spawn(&any_port, hello, Access::Loopback).await.expect("the listener binds");
        let addr = HostPort { port: peers.local_addr().port(), ..any_port };
        let node = Node { peers, events, addr, id };
        node.set_cluster(cluster);
        node
    }

    fn set_cluster(&self, cluster: &str) {
        let hello = Hello::new("scope", self.id, &format!("n{}", self.id), &self.addr.to_string());
        self.peers.set_hello(Hello { cluster_id: Some(cluster.into()), ..hello });
    }

    fn dial_with_long_backoff(&self, other: &Node) {
        let dial = |addr| self.peers.dial(addr, LONG_BACK_OFF);
        self.peers.routes.set(vec![other.addr.clone()], dial);
    }

    async fn expect(&mut self, wanted: impl Fn(&PeerEvent) -> bool) {
        let search = async { while !wanted(&self.events.recv().await.expect("the node runs")) {} };
        timeout(Duration::from_secs(60), search).await.expect("the event arrives");
    }

    async fn expect_up(&mut self) {
        self.expect(|event| matches!(event, PeerEvent::Up { .. })).await;
    }
}

/// Without a reset, nothing would be sent to a peer that was once down for up to two seconds after
/// each broken connection, and a leader's lease could expire in that time.
#[tokio::test]
async fn backoff_resets_after_one_second_connected() {
    let (mut a, b) = (Node::start(1, "c").await, Node::start(2, "c").await);
    a.dial_with_long_backoff(&b);
    a.expect_up().await;
    sleep(Duration::from_millis(1100)).await;
    // Changing the access rule closes the connections that the old rule admitted.
    b.peers.set_access(Access::Everybody);
    a.expect_up().await;
}

#[tokio::test]
async fn incoming_handshake_triggers_immediate_dial() {
    let (mut a, b) = (Node::start(1, "c").await, Node::start(2, "other").await);
    a.dial_with_long_backoff(&b);
    a.expect(|event| matches!(event, PeerEvent::Refused { .. })).await;
    b.set_cluster("c");
    b.peers.set_targets(vec![a.addr.clone()]);
    a.expect_up().await;
}
