//! A node's simulated disk: the Raft log, formation record and journal, and what survives a crash.
//!
//! A Raft log write becomes durable some time after it is requested. A power loss discards pending
//! writes, and killing the daemon may discard them. As in production, the journal and the formation
//! record are flushed before any effect, so their interesting crash points are just before and just
//! after the write.
use std::collections::{BTreeMap, VecDeque};
use std::io;

use raft::eraftpb::{Entry, HardState, Snapshot};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::bounds_file::BoundsFile;
use crate::postgres::slots::SlotRecords;
use surus_pure::cluster::state::ClusterState;
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::raft::group::LogWrite;
use surus_pure::consensus::raft::log::MemoryLog;
use surus_pure::machine::any::{AnyJournal, JournalEntry};

/// The durable part of the Raft log.
#[derive(Clone, Debug, Default)]
pub struct DurableLog {
    /// The term, vote and commit index, or `None` before the first write.
    pub hard_state: Option<HardState>,
    snapshot: Option<Snapshot>,
    /// The entries after the snapshot, by index.
    pub entries: BTreeMap<u64, Entry>,
}

/// What happens when the next journal record is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JournalFate {
    /// The write succeeds.
    Well,
    /// The daemon dies before the record is durable.
    DiesBefore,
    /// The daemon dies after the record is durable, before any effect.
    DiesAfter,
    /// The write fails, and the node fences itself.
    Refuses,
}

/// The state directory.
#[derive(Debug)]
pub struct Disk {
    /// The cluster formation record, which is durable immediately.
    pub founding_record: FoundingRecord,
    pub log: DurableLog,
    /// Requested writes that are not durable yet.
    pub unflushed: VecDeque<LogWrite>,
    /// The last record of every flow.
    pub journal: BTreeMap<&'static str, JournalEntry>,
    /// The state file for logical slots.
    pub slots: SlotRecords,
    pub(crate) bounds_file: BoundsFile,
    /// The ID and timeline of a copy that accepted writes as a second primary, if there was one.
    pub beside: Option<(u64, u32)>,
    /// What happens to the next journal record.
    pub fate: JournalFate,
    /// Whether writes are blocked.
    pub stuck: bool,
    /// All records with their flows and inputs, or `None` if the run's history is not recorded.
    pub recorded: Option<Vec<(&'static str, Value)>>,
}

impl Default for Disk {
    fn default() -> Disk {
        Disk::new()
    }
}

impl Disk {
    pub fn new() -> Disk {
        Disk {
            founding_record: FoundingRecord::default(),
            log: DurableLog::default(),
            unflushed: VecDeque::new(),
            journal: BTreeMap::new(),
            slots: SlotRecords::default(),
            bounds_file: BoundsFile::default(),
            beside: None,
            fate: JournalFate::Well,
            stuck: false,
            recorded: None,
        }
    }

    /// Returns a flow's last record, if any, as a restarted daemon would read it.
    pub fn last_record(&self, flow: &str) -> Option<Value> {
        let entry = self.journal.get(flow)?;
        Some(entry.value.read().expect("a record is serializable"))
    }

    /// Makes the oldest pending write, if any, durable and returns its number.
    pub fn flush_one(&mut self) -> Option<u64> {
        let write = self.unflushed.pop_front()?;
        self.log.apply(&write);
        Some(write.number)
    }

    /// Simulates a crash in which only the first `survive` pending writes reach the disk.
    pub fn crash(&mut self, survive: usize) {
        for _ in 0..survive.min(self.unflushed.len()) {
            self.flush_one();
        }
        self.unflushed.clear();
    }

    /// Returns the Raft log as a restarted daemon would read it, or `None` if this node never
    /// belonged to a Raft cluster.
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
    /// Returns a Raft log that starts from a snapshot with this state, voters and learners.
    pub fn from_state(
        state: &ClusterState,
        term: u64,
        (voters, learners): (Vec<u64>, Vec<u64>),
    ) -> DurableLog {
        let mut snapshot = Snapshot::default();
        let meta = snapshot.mut_metadata();
        (meta.index, meta.term) = (state.applied, term);
        meta.mut_conf_state().set_voters(voters);
        meta.mut_conf_state().set_learners(learners);
        snapshot.data =
            serde_json::to_vec(state).expect("the cluster state is serializable").into();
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
            // There is usually no such entry, and `split_off` would allocate a new tree regardless.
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

    /// Returns the last durable index.
    pub fn last(&self) -> u64 {
        let snapshot = self.snapshot.as_ref().map_or(0, |s| s.get_metadata().index);
        self.entries.keys().next_back().copied().unwrap_or(0).max(snapshot)
    }
}

fn parsed<M: protobuf::Message>(bytes: &[u8]) -> M {
    let mut message = M::new();
    message.merge_from_bytes(bytes).expect("the consensus machine wrote a valid message");
    message
}

/// The journal interface that steps write to.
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
    /// Returns the injected fate that caused this journal error.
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
