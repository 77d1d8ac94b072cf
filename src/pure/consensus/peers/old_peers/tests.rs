//! Tests what a node exchanges with a peer before and after that peer has reported its release.
use raft::eraftpb::{HardState, Message, MessageType};

use super::*;
use crate::cluster::state::Member;
use crate::consensus::Consensus;
use crate::consensus::io::{Input, Options, Output};
use crate::consensus::membership::founding::FoundingRecord;
use crate::consensus::message::{Genesis, Greeting, PeerMessage};
use crate::consensus::raft::log::MemoryLog;

const REMEDY: &str = "upgrade every member to 0.10.0 first, or stop all members";

fn member(id: RaftId, version: &str) -> Member {
    let (name, raft_addr) = (format!("n{id}"), format!("n{id}:1"));
    Member { name, raft_addr, version: version.into(), ..Member::default() }
}

/// Starts node 1, connected to node 2. The state records both as members that run 0.9.0.
fn upgraded_node() -> Consensus {
    let voters = [1, 2].map(|id| (id, member(id, "0.9.0"))).into();
    let genesis = Genesis { cluster_id: "c".into(), voters };
    let cluster_id = Some(genesis.cluster_id.clone());
    let mut core = Consensus::new(Options {
        id: 1,
        member: member(1, env!("CARGO_PKG_VERSION")),
        partners: Vec::new(),
        voters_max: 5,
        ttl_ms: 30_000,
        seed: 7,
        founding_record: FoundingRecord { cluster_id, ..FoundingRecord::default() },
        log: Some(MemoryLog::restore(HardState::default(), genesis.snapshot(), Vec::new())),
        now: 0,
    });
    let greeting =
        Greeting { id: 2, name: "n2".into(), addr: "n2:1".into(), ..Greeting::default() };
    handle(&mut core, Input::Greeted(greeting));
    core
}

fn handle(core: &mut Consensus, input: Input) -> Vec<Output> {
    core.handle(1, input).persist(|_| Ok::<(), ()>(())).expect("nothing is written")
}

fn report(version: &str) -> Input {
    let (name, version) = ("n2".into(), version.into());
    let facts = Facts { raft_id: 2, name, serial: 1, version, ..Facts::default() };
    Input::Peer { from: 2, message: PeerMessage::Facts(facts.into()) }
}

/// Returns true if a heartbeat makes the node follow node 2.
fn follows_peer(core: &mut Consensus) -> bool {
    let mut message = Message::default();
    message.set_msg_type(MessageType::MsgHeartbeat);
    (message.from, message.to, message.term) = (2, 1, 5);
    handle(core, Input::Raft { from: 2, message: Box::new(message) });
    core.group().is_some_and(|group| group.leader() == 2)
}

/// Returns whether the node sends its next report to node 2, and whether it has the remedy.
fn next_report(core: &mut Consensus) -> (bool, bool) {
    let outputs = handle(core, Input::Local(Box::default()));
    let is_report =
        |it: &Output| matches!(it, Output::SendPeer { message: PeerMessage::Facts(_), .. });
    let remarks = &core.received_facts()[&1].facts.remarks;
    (outputs.iter().any(is_report), remarks.concat().contains(REMEDY))
}

/// Spec: CON-20.
#[test]
fn peer_of_old_release_is_refused_until_it_is_upgraded() {
    let mut core = upgraded_node();
    handle(&mut core, report("0.9.0"));
    assert!(!core.received_facts().contains_key(&2) && !follows_peer(&mut core));
    assert_eq!(next_report(&mut core), (false, true));
    assert!(handle(&mut core, Input::AskMember { id: 2 }).is_empty());
    let request = Input::Peer { from: 2, message: PeerMessage::Ask { round: 7 } };
    assert!(handle(&mut core, request).is_empty());

    handle(&mut core, report("0.10.0"));
    assert!(core.received_facts().contains_key(&2) && follows_peer(&mut core));
    assert_eq!(next_report(&mut core), (true, false));
}

#[test]
fn refusal_is_logged_once_and_sent_in_response_to_each_report() {
    let mut core = upgraded_node();
    let (mut logged, mut sent) = (0, 0);
    for output in (0..3).flat_map(|_| handle(&mut core, report("0.9.0"))) {
        match output {
            Output::Event(event) if event.to_string().contains(REMEDY) => logged += 1,
            Output::SendPeer {
                message: PeerMessage::JoinRefused { reason, is_running }, ..
            } => {
                assert!(reason.contains(REMEDY) && !is_running, "{reason}");
                sent += 1;
            }
            _ => {}
        }
    }
    assert_eq!((logged, sent), (1, 3));
}

#[test]
fn notice_ends_when_old_peer_stops() {
    let mut core = upgraded_node();
    handle(&mut core, report("0.9.0"));
    handle(&mut core, Input::Gone { id: 2 });
    assert_eq!(next_report(&mut core), (false, false));
}

/// The members were stopped and upgraded together, and need a majority to update their records.
/// Spec: CON-20.
#[test]
fn old_version_in_replicated_state_refuses_no_peer() {
    assert!(follows_peer(&mut upgraded_node()), "before the first report");
    let mut core = upgraded_node();
    handle(&mut core, report(env!("CARGO_PKG_VERSION")));
    assert!(follows_peer(&mut core));
    assert_eq!(next_report(&mut core), (true, false));
}
