//! A node's disk: the Raft log, the founding record and the journal, and what of them a crash leaves.
//!
//! A write of the log becomes durable some time after it was asked for; a power cut loses what was
//! not, a killed daemon may. The journal and the founding record are flushed before anything follows, as
//! in production: there the interesting moments are right before and right after.
use std::collections::{BTreeMap, VecDeque};
use std::io;

use raft::eraftpb::{Entry, HardState, Snapshot};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::postgres::slots::Notes;
use surus_pure::cluster::state::ClusterState;
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::raft::group::LogWrite;
use surus_pure::consensus::raft::log::MemoryLog;
use surus_pure::machine::any::{AnyJournal, JournalEntry};

/// The durable part of the Raft log.
#[derive(Clone, Debug, Default)]
pub struct DurableLog {
    /// Term, vote and commit; `None` before the first write.
    pub hard_state: Option<HardState>,
    snapshot: Option<Snapshot>,
    /// The entries behind the snapshot, by their indexes.
    pub entries: BTreeMap<u64, Entry>,
}

/// The fate of the next record of the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JournalFate {
    /// It is written.
    Well,
    /// The daemon dies before the record is durable.
    DiesBefore,
    /// The daemon dies after the record is durable, before any effect.
    DiesAfter,
    /// The disk refuses: the node fences itself.
    Refuses,
}

/// The state directory.
#[derive(Debug)]
pub struct Disk {
    /// The founding record, durable at once.
    pub founding_record: FoundingRecord,
    /// The Raft log.
    pub log: DurableLog,
    /// Writes that were asked for and are not durable yet.
    pub unflushed: VecDeque<LogWrite>,
    /// The last record of every flow.
    pub journal: BTreeMap<&'static str, JournalEntry>,
    /// The notes on logical slots.
    pub slots: Notes,
    /// The id of a copy that accepted writes beside the leader, and the timeline; `None`: none did.
    pub beside: Option<(u64, u32)>,
    /// The fate of the next record.
    pub fate: JournalFate,
    /// Writes wait while this is set.
    pub stuck: bool,
    /// Flows and records with their inputs; `None` where the run's history is not wanted.
    pub recorded: Option<Vec<(&'static str, Value)>>,
}

impl Default for Disk {
    fn default() -> Disk {
        Disk::new()
    }
}

impl Disk {
    /// An empty state directory.
    pub fn new() -> Disk {
        Disk {
            founding_record: FoundingRecord::default(),
            log: DurableLog::default(),
            unflushed: VecDeque::new(),
            journal: BTreeMap::new(),
            slots: Notes::default(),
            beside: None,
            fate: JournalFate::Well,
            stuck: false,
            recorded: None,
        }
    }

    /// The last record of a flow as a restarted daemon reads it; `None`: it has none.
    pub fn last_record(&self, flow: &str) -> Option<Value> {
        let entry = self.journal.get(flow)?;
        Some(entry.value.read().expect("a record is plain data"))
    }

    /// Makes the oldest waiting write durable; its number, or `None` when none waits.
    pub fn flush_one(&mut self) -> Option<u64> {
        let write = self.unflushed.pop_front()?;
        self.log.apply(&write);
        Some(write.number)
    }

    /// Crashes: the first `survive` of the waiting writes are found on the disk all the same.
    pub fn crash(&mut self, survive: usize) {
        for _ in 0..survive.min(self.unflushed.len()) {
            self.flush_one();
        }
        self.unflushed.clear();
    }

    /// The log as a restarted daemon reads it; none if this node was never in a group.
    pub fn read_log(&self) -> Option<MemoryLog> {
        let log = &self.log;
        let snapshot = match (&log.snapshot, self.founding_record.first_snapshot()) {
            (Some(snapshot), _) => snapshot.clone(),
            (None, Some(first)) => first,
            (None, None) if log.hard_state.is_some() => Snapshot::default(),
            (None, None) => return None,
        };
        let hard_state = log.hard_state.clone().unwrap_or_default();
        let entries = log.entries.values().cloned().collect();
        Some(MemoryLog::restore(hard_state, snapshot, entries))
    }
}

impl DurableLog {
    /// A log that begins with this state, these voters and these learners.
    pub fn standing(
        state: &ClusterState,
        term: u64,
        (voters, learners): (Vec<u64>, Vec<u64>),
    ) -> DurableLog {
        let mut snapshot = Snapshot::default();
        let meta = snapshot.mut_metadata();
        (meta.index, meta.term) = (state.applied, term);
        meta.mut_conf_state().set_voters(voters);
        meta.mut_conf_state().set_learners(learners);
        snapshot.data = serde_json::to_vec(state).expect("a state is plain data").into();
        let hard_state = HardState { term, commit: state.applied, ..HardState::default() };
        DurableLog {
            hard_state: Some(hard_state),
            snapshot: Some(snapshot),
            entries: BTreeMap::new(),
        }
    }

    fn apply(&mut self, write: &LogWrite) {
        if let Some(bytes) = &write.snapshot {
            let snapshot = parsed::<Snapshot>(bytes);
            let index = snapshot.get_metadata().index;
            if write.compact_to.is_none() {
                self.entries.clear();
            } else {
                self.entries.retain(|at, _| *at > index || write.compact_to <= Some(*at));
            }
            self.snapshot = Some(snapshot);
        }
        if let Some((first, ..)) = write.entries.first() {
            // As a rule there is none. `split_off` would make a new tree all the same.
            while self.entries.last_key_value().is_some_and(|(at, _)| at >= first) {
                self.entries.pop_last();
            }
        }
        for (index, _, bytes) in &write.entries {
            self.entries.insert(*index, parsed::<Entry>(bytes));
        }
        if let Some(bytes) = &write.hard_state {
            self.hard_state = Some(parsed::<HardState>(bytes));
        }
    }

    /// The last durable index.
    pub fn last(&self) -> u64 {
        let snapshot = self.snapshot.as_ref().map_or(0, |s| s.get_metadata().index);
        self.entries.keys().next_back().copied().unwrap_or(0).max(snapshot)
    }
}

fn parsed<M: protobuf::Message>(bytes: &[u8]) -> M {
    let mut message = M::new();
    message.merge_from_bytes(bytes).expect("the core wrote it");
    message
}

/// The journal, as a step sees it.
impl AnyJournal for Disk {
    fn append(&mut self, entry: JournalEntry) -> io::Result<()> {
        let fate = std::mem::replace(&mut self.fate, JournalFate::Well);
        if matches!(fate, JournalFate::DiesBefore | JournalFate::Refuses) {
            return Err(io::Error::other(fate));
        }
        if let Some(recorded) = &mut self.recorded {
            recorded.push((entry.flow, entry.value.read()?));
        }
        self.journal.insert(entry.flow, entry);
        if fate == JournalFate::DiesAfter {
            return Err(io::Error::other(fate));
        }
        Ok(())
    }

    fn keeps_inputs(&self) -> bool {
        self.recorded.is_some()
    }
}

impl JournalFate {
    /// The fate that led to this error of the journal.
    pub fn of(error: &io::Error) -> Option<JournalFate> {
        error.get_ref()?.downcast_ref().copied()
    }
}

impl std::fmt::Display for JournalFate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self:?}")
    }
}

impl std::error::Error for JournalFate {}
