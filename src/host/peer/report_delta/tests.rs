use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::Receiver;

use super::*;
use crate::peer::wire::render;
use crate::peer::{Access, Hello, PeerEvent, Peers};
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::{Slot, SqlFacts};
use surus_pure::config::HostPort;
use surus_pure::consensus::message::PeerMessage;
use surus_pure::postgres::wal::lsn::Lsn;

/// Returns the facts that an idle node with this number of slots reports after `second` seconds.
fn idle_facts(slots: usize, second: u64) -> Facts {
    let slot = |number| Slot { name: format!("tool{number}"), ..Slot::default() };
    let sql = SqlFacts { slots: (0..slots).map(slot).collect(), ..SqlFacts::default() };
    Facts { serial: 3 * second, phase_ms: 1_001 * second, sql: Some(sql), ..Facts::default() }
}

fn report(facts: Facts) -> Frame {
    Frame::Peer(serde_json::to_vec(&PeerMessage::Facts(facts.into())).expect("plain data"))
}

/// Both ends of a connection.
#[derive(Default)]
struct Link {
    sent: LastReport,
    received: LastReport,
}

impl Link {
    /// Asserts that the frame arrives unchanged, and returns its size on the connection.
    fn carry(&mut self, frame: Frame) -> usize {
        let wire = self.sent.encode(frame.clone());
        let bytes = render(&wire).len();
        assert_eq!(self.received.decode(wire), Ok(Wire::Payload(frame)));
        bytes
    }
}

#[test]
fn unchanged_facts_are_not_sent_again() {
    for slots in [0, 50] {
        let mut link = Link::default();
        assert!(link.carry(report(idle_facts(slots, 0))) > 1_000);
        for second in 1..200 {
            link.carry(Frame::Raft(vec![8, 8]));
            link.carry(Frame::Peer(br#"{"ask":{"round":7}}"#.to_vec()));
            let bytes = link.carry(report(idle_facts(slots, second)));
            assert!(bytes <= 40, "{bytes} bytes with {slots} slots");
        }
    }
}

#[test]
fn only_changed_slot_is_sent() {
    let mut link = Link::default();
    let mut facts = idle_facts(50, 1);
    link.carry(report(facts.clone()));
    facts.sql.as_mut().expect("the facts have slots").slots[17].restart_lsn = Lsn(0x300_0028);
    assert!(link.carry(report(facts)) <= 40);
    assert!(link.carry(report(idle_facts(51, 2))) > 1_000, "a new slot needs a full report");
    assert!(link.carry(report(idle_facts(51, 3))) <= 40);
}

/// Later versions must still read this format.
#[test]
fn stored_delta_is_decoded() {
    let peer = |text: &str| Wire::Payload(Frame::Peer(text.into()));
    let mut last = LastReport::default();
    last.decode(peer(r#"{"facts":{"a":1,"b":"x,y","c":9}}"#)).expect("a full report");
    let delta = crate::peer::wire::parse(b"\x0a1:\"b\":\"z,3:\"c\":10}}"[..].into());
    let decoded = delta.and_then(|delta| last.decode(delta));
    assert_eq!(decoded, Ok(peer(r#"{"facts":{"a":1,"b":"z,y","c":10}}"#)));
}

#[test]
fn invalid_delta_is_rejected() {
    let decode = |previous: &[u8], delta: &str| {
        LastReport(previous.to_vec()).decode(Wire::ReportDelta(delta.into()))
    };
    assert!(decode(b"", "").is_err() && decode(b"", r#"0:{"facts":1}"#).is_err());
    let too_long = format!("1:{}", "x".repeat(REPORT_BYTES_MAX));
    for delta in ["3:x", "2:x,1:x", "1:x,1:x", "1", "-1:x", ":", ",", "0:{}", &too_long] {
        assert!(decode(br#"{"facts":a,b,c"#, delta).is_err(), "{delta:.20}");
    }
}

#[test]
fn oversized_report_is_sent_in_full() {
    let mut link = Link::default();
    let large = Facts { sentence: "x".repeat(REPORT_BYTES_MAX), ..idle_facts(0, 1) };
    link.carry(report(idle_facts(0, 1)));
    assert!((0..2).all(|_| link.carry(report(large.clone())) > REPORT_BYTES_MAX));
    assert!(link.carry(report(idle_facts(0, 2))) <= 40);
}

proptest! {
    #[test]
    fn any_reports_arrive_unchanged(texts in prop::collection::vec("[01:,]{0,6}", 1..30)) {
        let mut link = Link::default();
        for text in texts {
            link.carry(Frame::Peer([REPORT_PREFIX, text.as_bytes()].concat()));
        }
    }

    #[test]
    fn garbage_delta_never_panics(delta in "[0-9:,x]{0,30}") {
        LastReport(br#"{"facts":a,b,c"#.to_vec()).decode(Wire::ReportDelta(delta.into())).ok();
    }
}

fn local(port: u16) -> HostPort {
    HostPort { host: "127.0.0.1".into(), port }
}

async fn start(hello: Hello) -> (Peers, Receiver<PeerEvent>) {
    Peers::spawn(&local(0), hello, Access::Loopback).await.expect("the listener binds")
}

async fn expect<T>(events: &mut Receiver<PeerEvent>, pick: fn(PeerEvent) -> Option<T>) -> T {
    let search = async {
        loop {
            if let Some(found) = pick(events.recv().await.expect("the node runs")) {
                return found;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), search).await.expect("the event arrives")
}

/// Relays one connection to `port`. Returns the relay's address and the dialer's bytes so far.
async fn counting_relay(port: u16) -> (HostPort, Arc<AtomicU64>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("the listener binds");
    let addr = local(listener.local_addr().expect("the listener is bound").port());
    let count = Arc::new(AtomicU64::new(0));
    let counted = count.clone();
    tokio::spawn(async move {
        let (mut near_in, mut near_out) = listener.accept().await?.0.into_split();
        let (mut far_in, mut far_out) = TcpStream::connect(("127.0.0.1", port)).await?.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut far_in, &mut near_out).await });
        let mut buffer = [0; 16 * 1024];
        while let bytes @ 1.. = near_in.read(&mut buffer).await? {
            counted.fetch_add(bytes as u64, SeqCst);
            far_out.write_all(&buffer[..bytes]).await?;
        }
        std::io::Result::Ok(())
    });
    (addr, count)
}

/// Returns the size with TLS of a repeated report, on each of two consecutive connections.
async fn repeated_report_bytes() -> Vec<u64> {
    let (sender, mut sender_events) = start(Hello::new("s", 1, "n1", "n1:1")).await;
    let (receiver, mut events) = start(Hello::new("s", 2, "n2", "n2:1")).await;
    let mut sizes = Vec::new();
    for _ in 0..2 {
        let (addr, count) = counting_relay(receiver.local_addr().port()).await;
        sender.set_targets(vec![addr.clone()]);
        expect(&mut sender_events, |event| matches!(event, PeerEvent::Up { .. }).then_some(()))
            .await;
        let mut before = 0;
        for second in 1..=2 {
            before = count.load(SeqCst);
            assert!(sender.send(&addr, report(idle_facts(50, second))));
            let arrived = expect(&mut events, |event| match event {
                PeerEvent::Frame { frame, .. } => Some(frame),
                _ => None,
            });
            assert_eq!(arrived.await, report(idle_facts(50, second)));
        }
        sizes.push(count.load(SeqCst) - before);
    }
    sizes
}

#[tokio::test]
async fn connection_carries_only_changes() {
    let sizes = repeated_report_bytes().await;
    assert!(sizes.iter().all(|bytes| *bytes <= 70), "{sizes:?}");
}

#[test]
fn streams_of_releases_are_decoded_and_accepted() {
    assert_eq!(count_deltas("0.4.0", 676_359_873_732_956_406, 9_113_300_211_223_842_194), 24);
    assert_eq!(count_deltas("0.6.0", 9_084_470_429_004_136_747, 3_752_155_352_834_068_649), 15);
    assert_eq!(count_deltas("0.10.0", 2_104_010_123_618_643_973, 4_577_551_884_817_785_206), 16);
}

/// Decodes and checks the recorded stream of a release, and returns its number of report deltas.
fn count_deltas(release: &str, sender: u64, receiver: u64) -> usize {
    use crate::peer::frame::{check_peer_message, check_raft_message};
    let path = crate::testing::golden(release).join("frames.bin");
    let bytes = std::fs::read(path).expect("the file exists");
    let (mut rest, mut last, mut deltas) = (&bytes[..], LastReport::default(), 0);
    while let Some((length, tail)) = rest.split_first_chunk() {
        let (frame, tail) = tail.split_at(u32::from_be_bytes(*length) as usize);
        let wire = crate::peer::wire::parse(frame.into()).expect("a known kind");
        deltas += usize::from(matches!(wire, Wire::ReportDelta(_)));
        match last.decode(wire).expect("the delta fits the last report") {
            Wire::Payload(Frame::Raft(it)) => {
                check_raft_message(&it, sender, receiver).expect("a valid Raft message");
            }
            Wire::Payload(Frame::Peer(it)) => {
                check_peer_message(&it, sender).expect("a valid peer message");
            }
            _ => {}
        }
        rest = tail;
    }
    deltas
}
