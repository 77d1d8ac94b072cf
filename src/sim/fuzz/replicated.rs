//! Fuzzes the replicated state. For any snapshot and any commands, `apply` never panics, gives a
//! reason for every refusal, and has the same result on every node.
use std::collections::BTreeMap;

use super::bytes::Bytes;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::cluster::state::{ClusterState, DECISIONS_MAX};
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::message::{Genesis, PeerMessage};
use surus_pure::consensus::raft::encoding::Proposal;

/// The input is length-prefixed pieces: a snapshot's JSON, then one command or proposal per piece.
pub fn state(bytes: &[u8]) {
    let mut pieces = Bytes::new(bytes);
    let mut state: ClusterState = serde_json::from_slice(pieces.piece()).unwrap_or_default();
    let mut twin = round_trip(&state);
    let mut index = state.applied.min(1 << 40);
    while !pieces.is_empty() {
        let piece = pieces.piece();
        let proposal = serde_json::from_slice::<Proposal>(piece).map(|p| p.command);
        let entry = proposal.or_else(|_| serde_json::from_slice::<Command>(piece));
        let Ok(entry) = entry else {
            parse_other_formats(piece);
            continue;
        };
        index += 1;
        let before = state.epoch;
        let outcome = state.apply(index, entry.clone());
        assert_eq!(twin.apply(index, entry), outcome, "every node returns the same outcome");
        assert_eq!(state, twin, "every node has the same state");
        assert!(state.epoch >= before, "the epoch never decreases");
        if let Outcome::Refused(why) = outcome {
            assert!(!why.to_string().is_empty(), "a refusal has a reason");
        }
        twin = round_trip(&state);
    }
    assert!(state.decisions.len() <= DECISIONS_MAX.max(twin.decisions.len()));
    drop((state.dynamic(), state.leader(), state.initialize_key()));
}

/// Checks that a state survives a snapshot round trip, and returns the restored state.
fn round_trip(state: &ClusterState) -> ClusterState {
    let bytes = serde_json::to_vec(state).expect("the cluster state is serializable");
    let read: ClusterState = serde_json::from_slice(&bytes).expect("a serialized state parses");
    assert_eq!(&read, state, "a snapshot preserves the complete state");
    read
}

fn parse_other_formats(piece: &[u8]) {
    if let Ok(genesis) = serde_json::from_slice::<Genesis>(piece) {
        drop(genesis.snapshot());
    }
    if let Ok(founding_record) = serde_json::from_slice::<FoundingRecord>(piece) {
        drop(founding_record.first_snapshot());
    }
    if let Ok(message) = serde_json::from_slice::<PeerMessage>(piece) {
        drop(serde_json::to_vec(&message).expect("a message is serializable"));
    }
    drop(serde_json::from_slice::<BTreeMap<String, ClusterState>>(piece));
}
