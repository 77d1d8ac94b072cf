//! Tests how peers and callers affect a node's consensus. No process is behind the connections.
use std::io;
use std::process::{Command, Stdio};

use raft::eraftpb::{HardState, Snapshot};

use super::*;
use crate::daemon::panics::tests::with_hook;
use crate::fatal::HALTED;
use crate::node::testing::FakeNode;
use crate::node::watchdog::open_watchdog;
use crate::peer::frame::check_raft_message;
use crate::peer::{Access, PeerEvent, Pki};
use crate::storage::raft_log::LogStore;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::{ClusterState, Lease, Member, Purpose};
use surus_pure::consensus::io::Options;
use surus_pure::consensus::message::PeerMessage;
use surus_pure::consensus::raft::log::MemoryLog;

/// A disk that discards all writes.
struct NullDisk;

impl LogStore for NullDisk {
    fn write(&mut self, _: LogWrite) -> io::Result<Duration> {
        Ok(Duration::ZERO)
    }
}

pub(super) fn core(
    founding_record: FoundingRecord,
    log: Option<MemoryLog>,
) -> consensus::Consensus {
    consensus::Consensus::new(Options {
        id: 1,
        member: Member { name: "n1".into(), raft_addr: "n1:1".into(), ..Member::default() },
        partners: vec!["n2:1".into(), "n3:1".into()],
        voters_max: 5,
        ttl_ms: 30_000,
        seed: 7,
        founding_record,
        log,
        now: clock::now(),
    })
}

/// Returns node 1, which belongs to no cluster yet.
pub(super) async fn node() -> Consensus {
    node_on(NullDisk).await
}

pub(super) async fn node_on(disk: impl LogStore + 'static) -> Consensus {
    let (hello, (peers, _)) = (Hello::new("s", 1, "n1", "n1:1"), connections(1).await);
    let (kept_in, kept) = std::sync::mpsc::channel();
    let answer = move |_, result| {
        kept_in.send(result).ok();
    };
    Consensus {
        core: core(FoundingRecord::default(), None),
        peers,
        writer: LogWriter::start(disk, answer).expect("a thread"),
        kept,
        hello,
        view: watch::channel(Arc::default()).0,
        deadline: SharedDeadline::default(),
        words: mpsc::unbounded_channel().0,
        receipts: BTreeMap::new(),
        next_ticket: 0,
        keeps: 0,
        keyring: Keyring::new(Vec::new()),
        connected: BTreeMap::new(),
        disk: WriteStats::default(),
        wall_due: 0,
        complaints: LogRateLimiter::default(),
        over_rest: OverRest::default(),
    }
}

/// An unconfirmed peer may be any process that knows the password.
/// Spec: SEC-9.
#[tokio::test]
async fn unconfirmed_peer_messages_other_than_join_are_ignored() {
    let mut node = node().await;
    let facts = Facts { raft_id: 2, ..Facts::default() };
    let gossip = serde_json::to_vec(&PeerMessage::Facts(facts.into())).expect("plain data");
    for confirmed in [false, true] {
        node.frame((2, None), confirmed, Frame::Peer(gossip.clone()));
        assert_eq!(node.core.received_facts().contains_key(&2), confirmed);
    }
    let garbage = [0xff; 9];
    for (from, confirmed) in [(3, false), (4, true)] {
        node.frame((from, None), confirmed, Frame::Raft(garbage.to_vec()));
        let reported =
            check_raft_message(&garbage, from, 1).expect_err("the bytes are invalid").to_string();
        assert_eq!(!node.complaints.is_due(&reported, Instant::now()), confirmed, "{reported}");
    }
}

#[tokio::test]
async fn peer_disconnect_removes_all_its_addresses() {
    let mut node = node().await;
    let addr = |text: &str| text.parse::<HostPort>().expect("an address");
    for (at, id) in [("a:1", 2), ("b:1", 2), ("c:1", 3)] {
        let hello = Hello::new("s", id, &format!("n{id}"), at);
        node.peer_event(PeerEvent::Up { addr: addr(at), hello });
    }
    assert_eq!(node.connected.len(), 3);
    let views = node.view.subscribe();
    node.peer_event(PeerEvent::Down { addr: addr("b:1"), raft_id: 2 });
    assert_eq!(node.connected, BTreeMap::from([(String::from("c:1"), 3)]));
    assert!(views.has_changed().expect("the view sender is alive"), "the core is notified too");
}

/// The partner may belong to a cluster, and a second cluster must not be formed next to it.
#[tokio::test]
async fn refusal_by_partner_prevents_forming_cluster() {
    let mut node = node().await;
    let (addr, reason) = (String::from("n2:1"), Problem::from("its scope is another"));
    node.peer_event(PeerEvent::Refused { addr, reason, is_partner: true });
    let waits_for = node.core.view(clock::now()).joining.unwrap_or_default();
    assert!(waits_for.contains("its scope is another"), "{waits_for}");
}

/// Only a node that tries to join under the name of a running node must exit.
#[tokio::test]
async fn rejected_node_reports_reason_and_keeps_running() {
    let mut node = node().await;
    let reason = Problem::from("its token was used already");
    node.peer_event(PeerEvent::TurnedAway { by: 2, reason });
    let waits_for = node.core.view(clock::now()).joining.unwrap_or_default();
    assert!(waits_for.contains("its token was used already"), "{waits_for}");
}

/// Returns a node's peer connections on a separate port, and their event channel.
async fn connections(id: u64) -> (Peers, mpsc::Receiver<PeerEvent>) {
    let bind = HostPort { host: "127.0.0.1".into(), port: 0 };
    let hello = Hello::new("s", id, &format!("n{id}"), &format!("n{id}:1"));
    Peers::spawn(&bind, hello, Access::Loopback).await.expect("a port")
}

/// A peer's host name may not resolve for a while, but its votes and renewals must still arrive.
#[tokio::test]
async fn peer_is_reached_through_alternate_address() {
    let mut node = node().await;
    let ((peers, mut events), (other, mut reported)) = (connections(1).await, connections(2).await);
    let open = HostPort { host: "127.0.0.1".into(), port: other.local_addr().port() };
    peers.set_targets(vec![open.clone()]);
    assert!(matches!(events.recv().await, Some(PeerEvent::Up { .. })));
    node.peers = peers;
    node.connected = BTreeMap::from([(open.to_string(), 2), (String::from("gone:1"), 2)]);
    node.send("gone:1", Frame::Raft(vec![7]));
    let arrival =
        async { while !matches!(reported.recv().await, Some(PeerEvent::Frame { .. })) {} };
    tokio::time::timeout(Duration::from_secs(10), arrival).await.expect("the frame arrives");
}

/// Otherwise the members would treat the node as excluded by a recovery as soon as it has joined.
/// Until its next start, it would also keep running next to a cluster that was recovered without it
/// (P1).
#[tokio::test]
async fn handshake_contains_cluster_epoch() {
    let mut node = node().await;
    let cluster_id = Some(String::from("c+1.2"));
    let status = FoundingStatus { cluster_epoch: 1, ..FoundingStatus::default() };
    node.update_hello(FoundingStatus { cluster_id: cluster_id.clone(), ..status });
    assert_eq!((&node.hello.cluster_id, node.hello.cluster_epoch), (&cluster_id, 1));
}

/// Otherwise a node with only the old password would be admitted until the next start, and peers
/// would look for this node at its old address.
#[tokio::test]
async fn reloaded_peer_access_rule_applies_immediately() {
    let mut node = node().await;
    let member = Member { name: "renamed".into(), ..Member::default() };
    node.handle(SetMember(member, Some(Access::Everybody)), &mut Context::new());
    assert!(node.peers.has_access(&Access::Everybody));
    assert_eq!(node.core.view(clock::now()).own_name, "renamed");
}

#[tokio::test]
async fn each_caller_receives_outcome_of_its_proposal() {
    let mut node = node().await;
    let [(one, mut first), (other, mut second)] = [(); 2].map(|()| oneshot::channel());
    let tickets = [one, other].map(|reply| node.ticket(reply));
    node.send_receipt(tickets[1], Ok(Outcome::Done));
    assert_eq!(second.try_recv(), Ok(Ok(Outcome::Done)));
    assert!(first.try_recv().is_err(), "the first caller is still waiting");
    node.send_receipt(tickets[0], Ok(Outcome::Done));
    assert_eq!(first.try_recv(), Ok(Ok(Outcome::Done)));
    for _ in 0..3 {
        node.ticket(oneshot::channel().0);
    }
    assert_eq!(node.receipts.len(), 1, "callers that stopped waiting are removed");
}

#[tokio::test]
async fn tick_updates_wall_clock_and_deadline_is_shared() {
    let mut node = node().await;
    let before = clock::now();
    node.handle_input(Input::Tick);
    let due = before + WALL_EVERY_MS..=clock::now() + WALL_EVERY_MS;
    assert!(due.contains(&node.wall_due));
    node.move_deadline(5, Some(7));
    assert_eq!(lock(&node.deadline).deadline_of(5), Some(7));
}

/// Returns the consensus of a leader with an open watchdog, and the read end of the device. The
/// device is deleted when the fake node is dropped.
async fn leads_with_watchdog() -> (Consensus, FakeNode, std::fs::File) {
    let (mut node, leader) = (node().await, FakeNode::with_watchdog());
    let device = leader.read_watchdog();
    leader.lease(1);
    open_watchdog(&leader.context).expect("the device is usable");
    node.deadline = leader.context.guarding.deadline.clone();
    (node, leader, device)
}

/// Otherwise the watchdog would reset the host of a healthy leader.
#[actix::test]
async fn acknowledged_renewal_feeds_watchdog() {
    let (mut node, _leader, device) = leads_with_watchdog().await;
    node.move_deadline(3, Some(clock::now() + 20_000));
    drop(lock(&node.deadline).watchdog.take());
    let written = io::read_to_string(device).expect("the FIFO is readable");
    assert!(written.ends_with("\n1"), "{written}");
}

/// Otherwise the watchdog would keep counting down and reset a healthy host.
#[actix::test]
async fn ttl_too_short_for_watchdog_closes_it() {
    let (mut node, _leader, device) = leads_with_watchdog().await;
    let lease = Some(Lease::new(1, 3, 6_000, Purpose::Lead));
    node.core = core_of(&ClusterState { applied: 1, lease, ..ClusterState::default() });
    node.move_deadline(3, Some(clock::now() + 4_000));
    let written = io::read_to_string(device).expect("the FIFO is readable");
    assert!(written.ends_with('V'), "{written}");
}

/// Otherwise the expiry warning for the old certificate would continue after its renewal.
#[tokio::test]
async fn new_certificate_is_published_immediately() {
    let mut node = node().await;
    let views = node.view.subscribe();
    node.handle(SetPki(Pki::default()), &mut Context::new());
    assert!(views.has_changed().expect("the view sender is alive"));
}

/// Returns the consensus core of a node whose Raft log contains `state`.
pub(super) fn core_of(state: &ClusterState) -> consensus::Consensus {
    let mut snapshot = Snapshot::default();
    let meta = snapshot.mut_metadata();
    (meta.index, meta.term) = (1, 1);
    meta.mut_conf_state().set_voters(vec![1]);
    snapshot.data = serde_json::to_vec(state).expect("plain data").into();
    let log = MemoryLog::restore(HardState::default(), snapshot, Vec::new());
    let record = FoundingRecord { cluster_id: Some("c".into()), ..FoundingRecord::default() };
    core(record, Some(log))
}

const ROLE: &str = "SURUS_TEST_CONSENSUS";
/// The helper role of a leader that has not found its guard yet.
const LEADS: &str = "left behind as a leader";
/// Exit code of a helper daemon that is still waiting for its guard after half a second.
const STILL_WAITING: i32 = 9;

/// Helper process, not a test. Acts as a daemon that must exit.
#[tokio::test]
#[ignore = "a helper process, not a test"]
async fn daemon() {
    let Ok(role) = std::env::var(ROLE) else { return };
    let mut node = node().await;
    if role == "without its log" {
        let full = io::Error::from_raw_os_error(libc::ENOSPC);
        node.handle(Written(1, Err(full)), &mut Context::new());
        return tokio::time::sleep(Duration::from_secs(60)).await;
    }
    let member = Member { key: Some(NodeKey([7; 32])), ..Member::default() };
    let members = [(2, member)].into();
    let lease = Some(Lease::new(1, 3, 6_000, Purpose::Lead)).filter(|_| role == LEADS);
    if lease.is_some() {
        std::thread::spawn(|| {
            std::thread::sleep(Duration::from_millis(500));
            std::process::exit(STILL_WAITING);
        });
    }
    node.core = core_of(&ClusterState { applied: 1, members, lease, ..ClusterState::default() });
    let (addr, reason) = ("n2:1".parse().expect("an address"), role.into());
    node.peer_event(PeerEvent::LeftBehind { addr, member: Some(2), reason });
}

/// Runs the helper daemon in `role` and returns its exit code.
fn exit_code(role: &str) -> Option<i32> {
    let mut daemon = Command::new(std::env::current_exe().expect("the test executable has a path"));
    daemon.args(crate::testing::only_test(module_path!(), "daemon")).env(ROLE, role);
    daemon.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    daemon.status().expect("the helper daemon runs").code()
}

/// Otherwise two clusters would run concurrently, each with a leader (P1).
#[test]
fn node_left_behind_by_recovery_exits() {
    assert_eq!(exit_code("left behind"), Some(HALTED));
}

/// The daemon restarted during a pause, in which the guard has no deadline. Without the daemon or a
/// deadline, PostgreSQL would keep accepting writes alongside the recovered cluster's leader (P1).
#[test]
fn left_behind_leader_waits_for_guard_before_exiting() {
    assert_eq!(exit_code(LEADS), Some(STILL_WAITING));
}

/// Otherwise the node would forget its votes and the entries that it has acknowledged (P6).
#[test]
fn daemon_exits_if_raft_log_cannot_be_written() {
    assert_eq!(exit_code("without its log"), Some(3));
}

#[test]
fn panic_in_message_parser_drops_only_that_message() {
    let (status, log) = with_hook(|| {
        actix::System::new().block_on(async {
            let frame = crate::peer::frame::Frame::Peer(b"panic-in-message".to_vec());
            node().await.frame((2, None), false, frame);
        });
    });
    assert!(status.success() && log.contains("a peer message was dropped because"), "{log}");
}
