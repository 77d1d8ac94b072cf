//! Tests when and where a node dials. A test of the backoff starts with a backoff that is longer
//! than the test, so the result does not depend on the speed of the machine.
use std::os::unix::fs::fchown;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::Receiver;
use tokio::time::{sleep, timeout};

use super::{Access, Hello, OwnKeys, PeerEvent, Peers};
use crate::storage::raft_log::PrivateKey;
use crate::testing::prerequisite::has_root;
use surus_pure::cluster::membership::known_keys::KnownKeys;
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

/// Makes `moved` a member that `node` knows by an address at which it does not listen, as if a
/// resolver had cached that address. Returns the address.
fn know_by_former_address(node: &Node, moved: &Node, port: u16) -> HostPort {
    let former = HostPort { host: "127.0.0.2".into(), port };
    let hello = Hello::new("scope", moved.id, "moved", &former.to_string());
    moved.peers.set_hello(Hello { cluster_id: Some("c".into()), ..hello });
    let keys = OwnKeys::new(&[PrivateKey([7; 32])]).expect("the key is valid");
    let mut known = KnownKeys::default();
    known.add_reported_member(moved.id, "moved", keys.current().expect("there is a key"));
    node.peers.set_known_keys(known);
    moved.peers.set_keys(keys);
    node.peers.set_targets(vec![former.clone()]);
    former
}

#[tokio::test]
async fn member_is_dialed_at_address_from_which_it_connects() {
    let (mut a, b) = (Node::start(1, "c").await, Node::start(2, "c").await);
    know_by_former_address(&a, &b, b.addr.port);
    b.peers.resolve_own_address(&b.addr).await;
    b.peers.set_targets(vec![a.addr.clone()]);
    a.expect_up().await;
}

#[tokio::test]
async fn member_is_dialed_although_another_node_has_its_former_address() {
    let (mut a, b) = (Node::start(1, "c").await, Node::start(2, "c").await);
    let former = know_by_former_address(&a, &b, b.addr.port);
    let hello = Hello::new("scope", 3, "n3", "n3:1");
    let (other, _events) =
        Peers::spawn(&former, hello, Access::Loopback).await.expect("the listener binds");
    other.set_keys(OwnKeys::new(&[PrivateKey([3; 32])]).expect("the key is valid"));
    a.expect(|event| matches!(event, PeerEvent::Up { hello, .. } if hello.raft_id == 3)).await;
    b.peers.resolve_own_address(&b.addr).await;
    b.peers.set_targets(vec![a.addr.clone()]);
    a.expect(|event| matches!(event, PeerEvent::Up { hello, .. } if hello.raft_id == 2)).await;
}

/// A clone of a member's host announces no address or the original's. A node that only knows the
/// password must not take over a member's address. Promise P1.
/// Spec: SEC-9.
#[tokio::test]
async fn clone_or_node_without_member_key_is_not_dialed_at_its_source() {
    for case in ["no address", "other address", "no member"] {
        let (mut a, b) = (Node::start(1, "c").await, Node::start(2, "c").await);
        let former = know_by_former_address(&a, &b, b.addr.port);
        match case {
            "no address" => {}
            "other address" => b.peers.resolve_own_address(&former).await,
            _ => {
                b.peers.resolve_own_address(&b.addr).await;
                a.peers.set_known_keys(KnownKeys::default());
            }
        }
        b.peers.set_targets(vec![a.addr.clone()]);
        a.expect(|event| matches!(event, PeerEvent::Hello { .. })).await;
        assert!(a.peers.routes.recent_source(&former).is_none(), "{case}");
    }
}

#[tokio::test]
async fn other_cluster_is_reported_while_it_responds_with_same_scope() {
    let (mut a, b) = (Node::start(1, "c").await, Node::start(2, "other").await);
    a.peers.set_targets(vec![b.addr.clone()]);
    a.expect(|event| matches!(event, PeerEvent::Refused { is_partner: true, .. })).await;
    assert_eq!(a.peers.other_clusters(), [(b.addr.to_string(), "other".into())].into());

    // An unrelated cluster may reuse the address of a former partner.
    let hello = Hello::new("unrelated", 2, "n2", &b.addr.to_string());
    b.peers.set_hello(Hello { cluster_id: Some("other".into()), ..hello });
    a.expect(|event| {
        matches!(event, PeerEvent::Refused { reason, .. } if reason.to_string().contains("scope"))
    })
    .await;
    assert_eq!(a.peers.other_clusters(), [].into());
}

/// Forwards connections to `node`. The OS user 65534 owns the accepted sockets if `as_listener` is
/// true, and otherwise the sockets that connect to `node`.
async fn relay_of_other_user(node: &Node, as_listener: bool) -> HostPort {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("the listener is bound").port();
    let target = node.peers.local_addr();
    tokio::spawn(async move {
        while let Ok((mut accepted, _)) = listener.accept().await {
            let mut dialed = TcpStream::connect(target).await.expect("the node listens");
            let foreign = if as_listener { &accepted } else { &dialed };
            fchown(foreign, Some(65_534), None).expect("root may change the owner");
            tokio::io::copy_bidirectional(&mut accepted, &mut dialed).await.ok();
        }
    });
    HostPort { host: "127.0.0.1".into(), port }
}

/// Spec: SEC-5.
#[tokio::test]
async fn loopback_without_password_refuses_other_os_users_in_both_directions() {
    if !has_root() {
        return;
    }
    for as_listener in [true, false] {
        let (mut a, mut b) = (Node::start(1, "c").await, Node::start(2, "c").await);
        a.peers.set_targets(vec![relay_of_other_user(&b, as_listener).await]);
        let refusing = if as_listener { &mut a } else { &mut b };
        let names_user = |event: &PeerEvent| match event {
            PeerEvent::Refused { reason, .. } => reason.says("the peer has UID 65534"),
            other => panic!("{other:?}"),
        };
        refusing.expect(names_user).await;
    }
}
