//! Tests that state is durable before other nodes learn of it.
use std::io;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use super::peer_tests::{core_of, node, node_on};
use super::*;
use crate::consensus::key_rotation::Rekey;
use crate::peer::{OwnKeys, PeerEvent};
use crate::storage::raft_log::{LogStore, PrivateKey};
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::{ClusterState, Member};
use surus_pure::consensus::recovery::snapshot_file::Voucher;

/// A slow disk, with a flag that is set once it has written.
struct Slow(Arc<AtomicBool>);

impl LogStore for Slow {
    fn write(&mut self, _: LogWrite) -> io::Result<Duration> {
        std::thread::sleep(Duration::from_millis(50));
        self.0.store(true, SeqCst);
        Ok(Duration::ZERO)
    }
}

/// Returns the handshake message of a node that belongs to a cluster.
fn peer_hello() -> Hello {
    let status = FoundingStatus { cluster_id: Some("c".into()), ..FoundingStatus::default() };
    let state = serde_json::to_value(status).expect("plain data");
    Hello { state, ..Hello::new("s", 2, "n2", "n2:1") }
}

/// A vote that is sent and then lost in a power failure could be cast twice (P6).
#[tokio::test]
async fn founding_record_is_durable_when_step_returns() {
    let has_written = Arc::new(AtomicBool::new(false));
    let mut node = node_on(Slow(has_written.clone())).await;
    let (addr, hello) = ("n2:1".parse().expect("an address"), peer_hello());
    node.peer_event(PeerEvent::Up { addr, hello }); // the node records that a cluster exists
    assert!(has_written.load(SeqCst));
}

/// An unconfirmed peer may be any process that knows the password and poses as a member.
#[tokio::test]
async fn incoming_handshake_applies_only_once_confirmed() {
    let has_written = Arc::new(AtomicBool::new(false));
    let mut node = node_on(Slow(has_written.clone())).await;
    node.connected.insert(String::from("n2:1"), 2);
    for confirmed in [false, true] {
        node.peer_event(PeerEvent::Hello { hello: peer_hello(), confirmed });
        assert_eq!(has_written.load(SeqCst), confirmed);
    }
}

/// A disk that rejects all writes.
struct Full;

impl LogStore for Full {
    fn write(&mut self, _: LogWrite) -> io::Result<Duration> {
        Err(io::Error::from_raw_os_error(libc::ENOSPC))
    }
}

/// Otherwise a restarted node could give the promise to another node that is forming a cluster.
#[tokio::test]
async fn failed_founding_record_write_returns_error() {
    let mut node = node_on(Full).await;
    assert!(node.persist_founding_record(&FoundingRecord::default()).is_err());
}

const ROLE: &str = "SURUS_TEST_PROMISE";

/// Helper process, not a test: a daemon that must record that a cluster exists but cannot write.
#[tokio::test]
#[ignore = "a helper process, not a test"]
async fn daemon() {
    if std::env::var_os(ROLE).is_some() {
        let (addr, hello) = ("n2:1".parse().expect("an address"), peer_hello());
        node_on(Full).await.peer_event(PeerEvent::Up { addr, hello });
    }
}

/// Otherwise the node would assume that the promise is durable and send it the next time (P6).
#[test]
fn daemon_exits_if_founding_record_cannot_be_written() {
    let mut daemon = Command::new(std::env::current_exe().expect("the test executable has a path"));
    daemon.args(crate::testing::only_test(module_path!(), "daemon")).env(ROLE, "1");
    daemon.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    assert_eq!(daemon.status().expect("the helper daemon runs").code(), Some(3));
}

/// The latest write time does not reveal a stall an hour ago.
#[tokio::test]
async fn slowest_write_is_recorded() {
    let mut node = node().await;
    for ms in [7, 2] {
        node.handle(Written(0, Ok(Duration::from_millis(ms))), &mut Context::new());
    }
    let WriteStats { count, last_us, max_us } = node.disk;
    assert_eq!((count, last_us, max_us), (2, 2_000, 7_000));
}

/// Members from before a snapshot restore trust this node only because of its voucher.
#[tokio::test]
async fn founding_record_write_preserves_identity() {
    let mut node = node().await;
    let voucher = Some(Voucher { key: NodeKey([5; 32]), signature: "by a member".into() });
    node.hello.voucher = voucher.clone();
    let cluster_id = Some(String::from("c"));
    let record = FoundingRecord { cluster_id, cluster_epoch: 3, ..FoundingRecord::default() };
    let written = node.founding_write(&record).identity;
    let cluster_id = record.cluster_id;
    assert_eq!(written, Some(Identity { raft_id: 1, cluster_id, cluster_epoch: 3, voucher }));
}

/// A node authenticates with only a limited number of keys, so peers that know it by an older key
/// would eventually reject it.
#[tokio::test]
async fn key_is_rotated_only_after_current_key_is_replicated() {
    let mut node = node().await;
    let named = OwnKeys::new(&[PrivateKey([1; 32])]).expect("a key").current();
    let member = Member { name: "n1".into(), key: named, ..Member::default() };
    let members = [(1, member)].into();
    node.core = core_of(&ClusterState { applied: 1, members, ..ClusterState::default() });
    for (present, changes) in [(2, false), (1, true)] {
        node.keyring = Keyring::new(vec![PrivateKey([present; 32])]);
        node.handle(Rekey(oneshot::channel().0), &mut Context::new());
        assert_eq!(node.keyring.next.is_some(), changes);
    }
    node.handle(Written(KEYS_WRITTEN, Ok(Duration::ZERO)), &mut Context::new());
    let (keys, old) = (&node.keyring.keys, PrivateKey([1; 32]));
    assert_eq!(keys.len(), 2, "the new key applies as soon as it is durable");
    assert_eq!(keys.last(), Some(&old), "otherwise a stolen key would remain the current key");
}
