//! Defines the frames exchanged between nodes (one kind byte and a payload) and validates messages
//! before they reach the consensus state machine.
//!
//! All input comes from the network, so every part is validated. raft-rs panics on some well-formed
//! messages and treats others as commands that only the local process may issue.
use protobuf::Message as _;
use raft::eraftpb::{Message, MessageType};
use surus_pure::consensus::message::PeerMessage;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Maximum size of a frame on the wire, including the kind byte: 8 MiB.
pub const FRAME_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Upper bound on terms. Real elections cannot produce a term at or above this value.
pub const TERM_MAX: u64 = 1 << 48;
/// Maximum number of entries in one message. raft-rs limits only their total size, so this bounds
/// the cost of empty entries.
pub const ENTRIES_MAX: usize = 65_536;
/// Maximum size of a non-Raft message, in bytes. A node's facts take a few kilobytes, and parsing
/// large JSON documents would delay heartbeats.
pub const GOSSIP_BYTES_MAX: usize = 1024 * 1024;
/// Maximum size of a message's `context` field, which is used for read index requests, for example.
pub const CONTEXT_BYTES_MAX: usize = 64 * 1024;

/// A payload for a peer, opaque to this layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// Protobuf bytes of a `raft::eraftpb::Message`.
    Raft(Vec<u8>),
    /// A non-Raft message such as gossip, as JSON whose schema this layer does not know.
    Peer(Vec<u8>),
    /// Random bytes that the peer must return on the connection that it opened.
    Challenge(Vec<u8>),
    /// The bytes of a challenge, returned to their sender.
    Echo(Vec<u8>),
}

impl Frame {
    /// Returns the size on the wire in bytes, excluding the length prefix.
    pub fn len(&self) -> usize {
        1 + self.payload().len()
    }

    /// Always returns false, because every frame has a kind byte.
    pub fn is_empty(&self) -> bool {
        false
    }

    /// Returns the bytes after the kind byte.
    pub fn payload(&self) -> &[u8] {
        match self {
            Frame::Raft(bytes)
            | Frame::Peer(bytes)
            | Frame::Challenge(bytes)
            | Frame::Echo(bytes) => bytes,
        }
    }
}

/// Parses a Raft message from peer `from` to this node (`to`). Returns an error for a message that
/// must not reach `RawNode::step`.
pub fn check_raft_message(bytes: &[u8], from: u64, to: u64) -> Result<Message, Problem> {
    if bytes.len() > FRAME_BYTES_MAX {
        return Err(problem!("a Raft message of {} bytes from {from} is too large", bytes.len()));
    }
    check_kind(bytes).map_err(|why| format!("a Raft message from {from} {why}"))?;
    let message = Message::parse_from_bytes(bytes)
        .context(format_args!("could not parse a Raft message from {from}"))?;
    check_addresses(&message, from, to)?;
    check_terms(&message, from)?;
    check_entries(&message, from)?;
    Ok(message)
}

/// Parses a non-Raft message from peer `from`.
pub fn check_peer_message(bytes: &[u8], from: u64) -> Result<PeerMessage, Problem> {
    #[cfg(test)]
    crate::daemon::panics::tests::inject(bytes, "message");
    if bytes.len() > GOSSIP_BYTES_MAX {
        return Err(problem!("a message of {} bytes from {from} is too large", bytes.len()));
    }
    serde_json::from_slice(bytes).context(format_args!("could not parse a message from {from}"))
}

/// Validates the message type by scanning the raw top-level fields. A message of an unknown type
/// may parse successfully, but reading its type then panics.
fn check_kind(bytes: &[u8]) -> Result<(), Problem> {
    use protobuf::wire_format::WireType;
    let mut stream = protobuf::CodedInputStream::from_bytes(bytes);
    let garbage = |e| format!("could not be parsed: {e}");
    let mut kind = 0;
    while !stream.eof().map_err(garbage)? {
        let (field, wire) = stream.read_tag_unpack().map_err(garbage)?;
        if field == 1 && wire == WireType::WireTypeVarint {
            kind = stream.read_uint64().map_err(garbage)?;
        } else {
            stream.skip_field(wire).map_err(garbage)?;
        }
    }
    if is_remote_message_type(kind) { Ok(()) } else { Err(problem!("has the invalid type {kind}")) }
}

/// Returns true if a peer may send this message type: it must be known and not a local command.
fn is_remote_message_type(kind: u64) -> bool {
    use protobuf::ProtobufEnum;
    let known = i32::try_from(kind).ok().and_then(MessageType::from_i32);
    known.is_some_and(|kind| !raft::raw_node::is_local_msg(kind))
}

fn check_addresses(message: &Message, from: u64, to: u64) -> Result<(), Problem> {
    if message.from != from {
        return Err(problem!(
            "a Raft message on the connection from {from} claims to be from {}",
            message.from
        ));
    }
    if message.to != to {
        return Err(problem!(
            "a Raft message from {from} is addressed to {}, not to this node",
            message.to
        ));
    }
    Ok(())
}

fn check_terms(message: &Message, from: u64) -> Result<(), Problem> {
    let metadata = message.get_snapshot().get_metadata();
    let highest_term = [message.term, message.log_term, message.commit_term, metadata.term]
        .into_iter()
        .chain(message.get_entries().iter().map(|entry| entry.term))
        .max()
        .unwrap_or(0);
    if highest_term >= TERM_MAX {
        return Err(problem!(
            "a Raft message from {from} claims the implausible term {highest_term}"
        ));
    }
    // raft-rs treats a message without a term as local. Only forwarded messages may omit the term.
    let forwarded = matches!(
        message.get_msg_type(),
        MessageType::MsgPropose | MessageType::MsgReadIndex | MessageType::MsgTransferLeader
    );
    if message.term == 0 && !forwarded {
        return Err(problem!("a Raft message from {from} has no term"));
    }
    Ok(())
}

fn check_entries(message: &Message, from: u64) -> Result<(), Problem> {
    let entries = message.get_entries();
    if entries.len() > ENTRIES_MAX {
        return Err(problem!(
            "a Raft message from {from} has too many entries ({})",
            entries.len()
        ));
    }
    let newest = entries.iter().map(|entry| entry.term).max().unwrap_or(0);
    let metadata = message.get_snapshot().get_metadata();
    if message.term != 0 && newest.max(metadata.term) > message.term {
        return Err(problem!("a Raft message from {from} has entries from a future term"));
    }
    if message.context.len() > CONTEXT_BYTES_MAX {
        return Err(problem!("a Raft message from {from} has an oversized context"));
    }
    if message.get_msg_type() != MessageType::MsgAppend {
        return Ok(());
    }
    let mut before = (message.index, message.log_term);
    for entry in entries {
        if Some(entry.index) != before.0.checked_add(1) || entry.term < before.1 {
            return Err(problem!(
                "a Raft message from {from} has entry {} of term {} after entry {} of term {}",
                entry.index,
                entry.term,
                before.0,
                before.1
            ));
        }
        before = (entry.index, entry.term);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use raft::eraftpb::Entry;

    #[test]
    fn peer_messages_of_0_6_0_are_accepted() {
        let sample = std::fs::read_to_string(crate::testing::golden("0.6.0/peer-messages.jsonl"));
        let (mut has_space, mut exit_reasons) = (false, Vec::new());
        for line in sample.expect("the file exists").lines() {
            let message = check_peer_message(line.as_bytes(), 1).expect("a valid message");
            if let PeerMessage::Facts(facts) = message {
                has_space |= facts.wal_space.is_some_and(|it| 0 < it.free && it.free < it.size);
                exit_reasons.extend(facts.exit_reason.clone());
            }
        }
        assert!(has_space, "no report has wal_space");
        assert!(exit_reasons.concat().starts_with("could not write the Raft log"));
    }

    #[test]
    fn peer_messages_of_0_7_0_are_accepted() {
        let sample = std::fs::read_to_string(crate::testing::golden("0.7.0/peer-messages.jsonl"));
        let mut has_step = false;
        for line in sample.expect("the file exists").lines() {
            let message = check_peer_message(line.as_bytes(), 1).expect("a valid message");
            if let PeerMessage::Facts(facts) = message {
                has_step |= facts.step.is_some();
            }
        }
        assert!(has_step, "no report has a step");
    }

    #[test]
    fn fault_reports_of_0_7_0_keep_their_facts() {
        let names =
            ["abandoned_switchover", "unclean_stop", "has_outdated_record", "outages", "sqlstate"];
        assert_reports_keep_facts("0.7.0", &names);
    }

    #[test]
    fn fault_reports_of_0_8_0_keep_their_facts() {
        let mut names = vec!["contradictions"; 2];
        names.extend(["wal_end", "shutdown_waits_for", "lacks_confirmation"]);
        names.extend(["failure"; 3]);
        assert_reports_keep_facts("0.8.0", &names);
    }

    /// `names` has the name of one fact for each recorded report.
    fn assert_reports_keep_facts(release: &str, names: &[&str]) {
        let path = crate::testing::golden(release).join("fault-reports.jsonl");
        let sample = std::fs::read_to_string(path).expect("the file exists");
        assert_eq!(sample.lines().count(), names.len());
        for (line, &name) in sample.lines().zip(names) {
            let Ok(PeerMessage::Facts(facts)) = check_peer_message(line.as_bytes(), 1) else {
                panic!("not a valid report: {line}");
            };
            let sent: serde_json::Value = line.parse().expect("JSON");
            let read = serde_json::json!(facts);
            assert_eq!(read.get(name), Some(&sent["facts"][name]), "{name}");
        }
    }

    fn append() -> Message {
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgAppend);
        (message.from, message.to, message.term, message.index, message.log_term) = (2, 1, 5, 7, 4);
        for (index, term) in [(8, 4), (9, 5)] {
            let entry = Entry { index, term, data: vec![1, 2].into(), ..Default::default() };
            message.mut_entries().push(entry);
        }
        message
    }

    fn check(message: &Message) -> Result<Message, Problem> {
        check_raft_message(&message.write_to_bytes().expect("serialization succeeds"), 2, 1)
    }

    #[test]
    fn valid_message_is_accepted() {
        assert_eq!(check(&append()), Ok(append()));
    }

    #[test]
    fn invalid_message_types_are_rejected_without_panic() {
        let rest = append().write_to_bytes().expect("serialization succeeds");
        for kind in [0u8, 1, 10, 11, 12, 19, 20, 99, 127] {
            let bytes = [&rest[..], &[8, kind]].concat();
            assert!(check_raft_message(&bytes, 2, 1).is_err(), "type {kind}");
        }
        let huge = [&rest[..], &[8, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1]];
        assert!(check_raft_message(&huge.concat(), 2, 1).is_err());
        assert!(check_raft_message(&[&rest[..], &[8, 8]].concat(), 2, 1).is_ok());
    }

    /// Spec: SEC-9.
    #[test]
    fn oversized_peer_message_is_rejected_before_parsing() {
        let ask =
            |blanks| format!("{{\"ask\":{{\"round\":7}}}}{}", " ".repeat(blanks)).into_bytes();
        assert_eq!(check_peer_message(&ask(1), 2), Ok(PeerMessage::Ask { round: 7 }));
        let error = check_peer_message(&ask(GOSSIP_BYTES_MAX), 2).expect_err("too long");
        assert!(error.says("is too large"), "{error}");
        assert!(
            check_peer_message(b"{}", 2)
                .is_err_and(|error| error.says("could not parse a message"))
        );
    }

    #[test]
    fn inconsistent_messages_are_rejected() {
        let corruptions: [fn(&mut Message); 10] = [
            |m| m.from = 3,
            |m| m.to = 3,
            |m| m.term = 0,
            |m| m.term = TERM_MAX,
            |m| m.mut_entries()[1].term = u64::MAX,
            |m| m.mut_entries()[1].term = 3,
            |m| m.mut_entries()[1].index = 11,
            |m| m.mut_entries()[1].term = 6,
            |m| m.mut_snapshot().mut_metadata().term = 6,
            |m| m.context = vec![0; CONTEXT_BYTES_MAX + 1].into(),
        ];
        for (number, corrupt) in corruptions.iter().enumerate() {
            let mut message = append();
            corrupt(&mut message);
            assert!(check(&message).is_err(), "corruption {number}");
        }
    }

    proptest! {
        #[test]
        fn garbage_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            if let Ok(message) = check_raft_message(&bytes, 2, 1) {
                prop_assert_eq!(message.from, 2);
            }
        }

        #[test]
        fn flipped_bit_never_panics(at in 0usize..400) {
            let mut bytes = append().write_to_bytes().expect("serialization succeeds");
            let bit = at % (bytes.len() * 8);
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(message) = check_raft_message(&bytes, 2, 1) {
                prop_assert!(message.term > 0 && message.term < TERM_MAX);
            }
        }
    }
}
