//! Fuzz targets that feed messages and stored Raft logs into a real `Consensus`, behind the same
//! validation as in production. Any input that passes validation must be safe to process.
use std::convert::Infallible;

use protobuf::Message as _;
use raft::eraftpb::{Entry, HardState, Message, MessageType, Snapshot};

use super::OWN;
use crate::peer::frame::check_raft_message;
use crate::storage::load::{founding_record_of, restored};
use crate::storage::raft_log::Loaded;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::state::Member;
use surus_pure::consensus::Consensus;
use surus_pure::consensus::io::{Input, Options, Output};
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::message::{FoundingStatus, Genesis, Greeting, PeerMessage};
use surus_pure::consensus::raft::log::MemoryLog;
use surus_pure::consensus::recovery::quorum_loss::recover;

/// Derives choices from the fuzz input. Yields zeros once the input is exhausted.
struct Choices<'a>(&'a [u8]);

impl<'a> Choices<'a> {
    fn byte(&mut self) -> u64 {
        let Some((first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        u64::from(*first)
    }

    fn number(&mut self) -> u64 {
        match self.byte() {
            255 => u64::MAX - self.byte(),
            254 => (1 << 47) + self.byte(),
            253 => self.byte() << 4,
            small => small % 16,
        }
    }

    fn chunk(&mut self) -> &'a [u8] {
        let length = (self.byte() << 8 | self.byte()) as usize;
        let (chunk, rest) = self.0.split_at(length.min(self.0.len()));
        self.0 = rest;
        chunk
    }
}

fn member(name: &str) -> Member {
    let (name, raft_addr) = (name.to_owned(), format!("{name}:2380"));
    Member { name, raft_addr, ..Member::default() }
}

fn genesis() -> Genesis {
    let voters = (1..4).map(|id| (id, member(&format!("n{id}")))).collect();
    Genesis { cluster_id: "c".to_owned(), voters }
}

fn founding_record() -> FoundingRecord {
    FoundingRecord {
        voted_for: Some(OWN),
        genesis: Some(genesis()),
        cluster_id: Some("c".to_owned()),
        cluster_epoch: 0,
        heard_of: None,
        relinquished_epoch: None,
        promise: None,
    }
}

fn new_consensus(log: Option<MemoryLog>, founding_record: FoundingRecord) -> Consensus {
    Consensus::new(Options {
        id: OWN,
        member: member("n1"),
        partners: vec!["n2:2380".to_owned(), "n3:2380".to_owned()],
        voters_max: 5,
        ttl_ms: 3000,
        seed: 7,
        log,
        founding_record,
        now: 1000,
    })
}

/// Feeds arbitrary frames, gossip and handshakes, in any order, from two authenticated peers.
pub fn consensus_inputs(bytes: &[u8]) {
    let mut choices = Choices(bytes);
    let founding_record =
        if choices.byte() & 1 == 0 { founding_record() } else { FoundingRecord::default() };
    let genesis = serde_json::to_value(&founding_record).ok();
    let log = restored(&Loaded { genesis, ..Loaded::default() })
        .expect("the log of a newly formed cluster is valid");
    let mut core = new_consensus(founding_record.cluster_id.as_ref().map(|_| log), founding_record);
    let (mut now, mut written) = (1000, Vec::new());
    let cluster_id = core.founding_record().cluster_id.clone();
    for id in 2..4 {
        step(&mut core, now, hello_input(id, cluster_id.clone()), &mut written);
    }
    while !choices.0.is_empty() {
        now += choices.byte() * 8;
        let input = next_input(&mut choices, &mut written);
        if let Some(input) = input {
            step(&mut core, now, input, &mut written);
        }
    }
}

fn step(core: &mut Consensus, now: u64, input: Input, written: &mut Vec<u64>) {
    let Ok(outputs) = core.handle(now, input).persist(|_| Ok::<(), Infallible>(()));
    for output in outputs {
        match output {
            Output::Write(write) => written.push(write.number),
            Output::SendRaft { message, .. } => {
                drop(message.write_to_bytes().expect("outgoing messages can be serialized"));
            }
            _ => {}
        }
    }
}

fn hello_input(id: u64, cluster_id: Option<String>) -> Input {
    Input::Greeted(Greeting {
        id,
        name: format!("n{id}"),
        addr: format!("n{id}:2380"),
        aliases: Vec::new(),
        raft_addr: format!("n{id}:2380"),
        standing: FoundingStatus { cluster_id, ..FoundingStatus::default() },
    })
}

fn next_input(choices: &mut Choices, written: &mut Vec<u64>) -> Option<Input> {
    let from = 2 + choices.byte() % 2;
    match choices.byte() % 10 {
        0 => Some(Input::Tick),
        1 => raft(choices.chunk(), from),
        2..=4 => raft(&message(choices, from).write_to_bytes().ok()?, from),
        5 => {
            let message = serde_json::from_slice::<PeerMessage>(choices.chunk()).ok()?;
            Some(Input::Peer { from, message })
        }
        6 => {
            let number = written.drain(..).next_back()?;
            Some(Input::Persisted { number })
        }
        7 => {
            let facts = serde_json::from_slice::<Facts>(choices.chunk()).unwrap_or_default();
            Some(Input::Local(Box::new(Facts { raft_id: OWN, ..facts })))
        }
        8 => {
            let command = serde_json::from_slice(choices.chunk()).ok()?;
            Some(Input::Propose { ticket: choices.number(), command })
        }
        _ => {
            let standing = serde_json::from_slice::<Greeting>(choices.chunk()).ok();
            Some(standing.map_or(Input::Gone { id: from }, Input::Greeted))
        }
    }
}

fn raft(bytes: &[u8], from: u64) -> Option<Input> {
    let message = check_raft_message(bytes, from, OWN).ok()?;
    Some(Input::Raft { from, message: Box::new(message) })
}

/// Builds a Raft message with mostly small numbers, so that its terms and indexes match the log.
fn message(choices: &mut Choices, from: u64) -> Message {
    use protobuf::ProtobufEnum;
    let kind = MessageType::from_i32((choices.byte() % 20) as i32).unwrap_or_default();
    let mut message = Message::default();
    message.set_msg_type(kind);
    (message.from, message.to) = (from, OWN);
    (message.term, message.log_term) = (choices.number(), choices.number());
    (message.index, message.commit) = (choices.number(), choices.number());
    (message.reject_hint, message.commit_term) = (choices.number(), choices.number());
    let flags = choices.byte();
    message.reject = flags & 1 == 1;
    if flags & 2 == 2 {
        message.context = choices.chunk().to_vec().into();
    }
    let (mut index, mut term) = (message.index, message.log_term);
    for _ in 0..choices.byte() % 4 {
        (index, term) = (index.wrapping_add(1), term.wrapping_add(choices.byte() % 2));
        let data = choices.chunk().to_vec().into();
        let kind = raft::eraftpb::EntryType::from_i32((choices.byte() % 4) as i32);
        let mut entry = Entry { index, term, data, ..Entry::default() };
        entry.set_entry_type(kind.unwrap_or_default());
        message.mut_entries().push(entry);
    }
    if kind == MessageType::MsgSnapshot {
        message.set_snapshot(snapshot(choices));
    }
    message
}

fn snapshot(choices: &mut Choices) -> Snapshot {
    let data = choices.chunk().to_vec().into();
    let mut snapshot = Snapshot { data, ..Snapshot::default() };
    let meta = snapshot.mut_metadata();
    (meta.index, meta.term) = (choices.number(), choices.number());
    let voters = (0..choices.byte() % 4).map(|_| choices.number()).collect();
    meta.mut_conf_state().set_voters(voters);
    snapshot
}

/// Fuzzes a Raft log as another version might store it: hard state, snapshot, genesis and entries.
pub fn stored_log(bytes: &[u8]) {
    let mut choices = Choices(bytes);
    let state = HardState {
        term: choices.number(),
        vote: choices.number() % 4,
        commit: choices.number(),
        ..HardState::default()
    };
    let snapshot = match choices.byte() % 3 {
        0 => None,
        1 => Some(choices.chunk().to_vec()),
        _ => self::snapshot(&mut choices).write_to_bytes().ok(),
    };
    let genesis = serde_json::from_slice(choices.chunk()).ok();
    let mut entries = Vec::new();
    let (mut index, mut term) = (choices.number().clamp(1, 1 << 40), 1);
    while !choices.0.is_empty() {
        term += choices.byte() % 2;
        let raw = choices.byte() & 1 == 1;
        let data = choices.chunk().to_vec();
        let entry = Entry { index, term, data: data.clone().into(), ..Entry::default() };
        let bytes =
            if raw { data } else { entry.write_to_bytes().expect("serialization succeeds") };
        entries.push((index, term, bytes));
        index += 1;
    }
    let loaded = Loaded {
        hard_state: state.write_to_bytes().ok(),
        entries,
        snapshot,
        genesis,
        ..Loaded::default()
    };
    let (Ok(founding_record), Ok(log)) = (founding_record_of(&loaded), restored(&loaded)) else {
        return;
    };
    drop(recover(OWN, &log, &founding_record, "now"));
    let mut core = new_consensus(Some(log), founding_record);
    let mut written = Vec::new();
    for round in 0..40 {
        step(&mut core, 1000 + round * 100, Input::Tick, &mut written);
    }
}
