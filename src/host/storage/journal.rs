//! The journal of the state machines. Every transition is made durable here before its effects run.
//!
//! Each machine has one tree, keyed by arrival order. A record is immutable and carries the
//! machine's sequence number. The journal is a separate database, so a damaged one can be moved
//! aside; the machines are then rebuilt from the Raft state and the observed state of PostgreSQL.
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Bound::{Excluded, Included};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use jiff::Timestamp;
use serde_json::Value;
use sled::{Batch, Tree};

use super::durable::{Database, damaged, from_sled, record, with_copy};

/// Number of records retained per machine.
pub const RECORDS_MAX: u64 = 200;

const BEGIN: &[u8] = b"r\0\0\0\0\0\0\0\0";
const END: &[u8] = b"r\xff\xff\xff\xff\xff\xff\xff\xff";

/// A machine's sequence number and the record as it was appended.
pub type JournalRecord = (u64, Value);

pub struct Journal {
    database: Database,
    machines: BTreeMap<String, Machine>,
    /// The trees of `machines`, for a [`Reader`].
    trees: Arc<Trees>,
}

type Trees = Mutex<BTreeMap<String, Tree>>;

/// Reads an open journal from another thread. It does not keep the journal open.
#[derive(Clone, Default)]
pub(crate) struct Reader(Weak<Trees>);

impl Reader {
    /// Returns the records of each machine, oldest first. This call blocks.
    pub(crate) fn records(&self) -> io::Result<BTreeMap<String, Vec<Value>>> {
        let trees = self.0.upgrade().ok_or_else(|| io::Error::other("the journal is not open"))?;
        let trees = trees.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let read = |(name, tree): (String, Tree)| {
            let next = next_number(&tree)?;
            let scan = |count: u64| {
                let (from, to) = (key(next.saturating_sub(count)), key(next));
                record::scan(&tree, (Included(&from[..]), Excluded(&to[..])))
            };
            // The first scan fails if an append removes the oldest record while it is being read.
            let found = scan(RECORDS_MAX).or_else(|_| scan(RECORDS_MAX / 2))?;
            let records = found.iter().map(|(_, body)| parse(body).map(|(_, record)| record));
            records.collect::<io::Result<Vec<Value>>>().map(|records| (name, records))
        };
        trees.into_iter().map(read).collect()
    }
}

struct Machine {
    tree: Tree,
    /// Arrival number of the next record.
    next: u64,
}

impl Journal {
    /// Opens or creates the journal and validates every record. Returns `InvalidData` on damage.
    pub fn open(path: &Path) -> io::Result<Journal> {
        let database = Database::open(path)?;
        let mut journal = Journal { database, machines: BTreeMap::new(), trees: Arc::default() };
        for name in journal.database.tree_names() {
            journal.check(&name).map_err(|e| {
                let message =
                    format!("journal {} is damaged in the records of {name}: {e}", path.display());
                io::Error::new(e.kind(), message)
            })?;
        }
        Ok(journal)
    }

    /// Opens the journal. A damaged journal is moved aside and replaced with an empty one, and a
    /// message that reports this is returned as well.
    pub fn open_or_recreate(path: &Path) -> io::Result<(Journal, Option<String>)> {
        match Journal::open(path) {
            Ok(journal) => Ok((journal, None)),
            Err(e) if e.kind() == ErrorKind::InvalidData => {
                let aside = move_aside(path, "damaged")?;
                let message =
                    format!("{e}; moved it to {} and started a new journal", aside.display());
                Ok((Journal::open(path)?, Some(message)))
            }
            Err(e) => Err(e),
        }
    }

    /// Moves aside a journal that belongs to an earlier Raft log, because its flows refer to that
    /// log's entries by index. Returns the new path, or `None` if the journal is missing or empty.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be moved.
    pub fn move_aside_if_used(path: &Path) -> io::Result<Option<PathBuf>> {
        let is_used = || !Journal::read_stopped(path).is_ok_and(|records| records.is_empty());
        if path.try_exists()? && is_used() {
            return move_aside(path, "earlier").map(Some);
        }
        Ok(None)
    }

    /// Appends a record and returns once it is on disk. An error is fatal: the caller must fence.
    pub fn append(&mut self, machine: &str, seq: u64, record: &Value) -> io::Result<()> {
        let Machine { tree, next } = self.machine(machine)?;
        let (tree, number) = (tree.clone(), *next);
        let mut batch = Batch::default();
        if let Some(oldest) = number.checked_sub(RECORDS_MAX) {
            let range = (Included(BEGIN), Included(&key(oldest)[..]));
            record::remove(&tree, &mut batch, range)?;
        }
        let json = serde_json::to_vec(record).expect("a JSON value can be serialized");
        record::put_fresh(&mut batch, &key(number), &[&seq.to_be_bytes()[..], &json].concat());
        self.database.commit(&tree, batch)?;
        self.machine(machine)?.next = number + 1;
        Ok(())
    }

    pub fn last(&self, machine: &str) -> io::Result<Option<JournalRecord>> {
        Ok(self.last_n(machine, 1)?.pop())
    }

    /// Returns the machine's last `n` records, oldest first.
    pub fn last_n(&self, machine: &str, n: usize) -> io::Result<Vec<JournalRecord>> {
        let Some(Machine { tree, next }) = self.machines.get(machine) else { return Ok(vec![]) };
        let from = key(next.saturating_sub(n as u64));
        let found = record::scan(tree, (Included(&from[..]), Excluded(&key(*next)[..])))?;
        found.iter().map(|(_, body)| parse(body)).collect()
    }

    /// Returns the names of all machines that have ever written a record.
    pub fn machines(&self) -> Vec<String> {
        self.machines.keys().cloned().collect()
    }

    pub(crate) fn reader(&self) -> Reader {
        Reader(Arc::downgrade(&self.trees))
    }

    /// Returns all records in a stopped daemon's journal, oldest first, without modifying it.
    pub fn read_stopped(path: &Path) -> io::Result<BTreeMap<String, Vec<JournalRecord>>> {
        with_copy(path, |copy| {
            let journal = Journal::open(copy)?;
            let all = |name: String| {
                let records = journal.last_n(&name, RECORDS_MAX as usize)?;
                Ok((name, records))
            };
            journal.machines().into_iter().map(all).collect()
        })
    }

    fn machine(&mut self, name: &str) -> io::Result<&mut Machine> {
        if !self.machines.contains_key(name) {
            let tree = self.database.tree(name)?;
            let next = next_number(&tree)?;
            let mut trees = self.trees.lock().unwrap_or_else(PoisonError::into_inner);
            trees.insert(name.to_owned(), tree.clone());
            self.machines.insert(name.to_owned(), Machine { tree, next });
        }
        Ok(self.machines.get_mut(name).expect("the machine was inserted above"))
    }

    /// Checks that every record is readable and none is missing in between.
    fn check(&mut self, name: &str) -> io::Result<()> {
        let Machine { tree, next } = self.machine(name)?;
        let records = record::scan(tree, (Included(BEGIN), Included(END)))?;
        for (expected, (key, body)) in (next.saturating_sub(RECORDS_MAX)..).zip(records) {
            if number(&key)? != expected {
                return Err(damaged(format!("record {expected} is missing")));
            }
            parse(&body)?;
        }
        Ok(())
    }
}

/// Renames the journal to a sibling named with the reason and a timestamp. Returns the new path.
fn move_aside(path: &Path, why: &str) -> io::Result<PathBuf> {
    let date = Timestamp::now().strftime("%Y%m%dT%H%M%S%6fZ");
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{why}-{date}"));
    let aside = path.with_file_name(name);
    std::fs::rename(path, &aside)?;
    Ok(aside)
}

/// Returns the arrival number of a machine's next record.
fn next_number(tree: &Tree) -> io::Result<u64> {
    match tree.get_lt(key(u64::MAX)).map_err(from_sled)? {
        Some((last, _)) if last.starts_with(b"r") => Ok(number(&last)? + 1),
        _ => Ok(0),
    }
}

fn key(number: u64) -> Vec<u8> {
    [&BEGIN[..1], &number.to_be_bytes()].concat()
}

/// Returns the arrival number in a key, which may be followed by a chunk number.
fn number(key: &[u8]) -> io::Result<u64> {
    let bytes = key.get(1..9).ok_or_else(|| damaged("a key is too short"))?;
    Ok(bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn parse(body: &[u8]) -> io::Result<JournalRecord> {
    let (seq, json) = body.split_first_chunk().ok_or_else(|| damaged("a record is too short"))?;
    let record = serde_json::from_slice(json)
        .map_err(|e| damaged(format!("a record is not valid JSON: {e}")))?;
    Ok((u64::from_be_bytes(*seq), record))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journal_with_missing_record_is_damaged() {
        let home = tempfile::tempdir().expect("a directory");
        let mut journal = Journal::open(home.path()).expect("open succeeds");
        for seq in 1..=3 {
            journal.append("node", seq, &Value::Null).expect("append succeeds");
        }
        let (tree, second) = (journal.machines["node"].tree.clone(), key(1));
        let mut batch = Batch::default();
        let range = (Included(&second[..]), Included(&second[..]));
        record::remove(&tree, &mut batch, range).expect("the record exists");
        journal.database.commit(&tree, batch).expect("commit succeeds");
        drop((journal, tree));
        let error = Journal::open(home.path()).err().expect("a record is missing");
        assert!(error.to_string().contains("record 1 is missing"), "{error}");
        assert_eq!(error.kind(), ErrorKind::InvalidData, "only InvalidData starts a new journal");
    }

    /// The journal may be damaged, or the disk may have had no space for the temporary copy. Its
    /// flows may still refer to entries of the earlier Raft log.
    #[test]
    fn unreadable_journal_is_also_moved_aside() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("journal");
        std::fs::create_dir(&path).expect("mkdir succeeds");
        std::fs::write(path.join("db"), "").expect("write succeeds");
        let aside = Journal::move_aside_if_used(&path).expect("the journal can be moved");
        assert!(
            aside.expect("the journal may contain records").join("db").exists() && !path.exists()
        );
    }

    #[test]
    fn reopened_journal_appends_after_existing_records() {
        let home = tempfile::tempdir().expect("a directory");
        for seq in 1..=3 {
            let mut journal = Journal::open(home.path()).expect("open succeeds");
            journal.append("node", seq, &Value::from(seq)).expect("append succeeds");
        }
        let journal = Journal::open(home.path()).expect("open succeeds");
        let records = journal.last_n("node", 9).expect("read succeeds");
        assert_eq!(records, [1, 2, 3].map(|seq: u64| (seq, Value::from(seq))));
        assert_eq!(journal.last("node").expect("read succeeds").map(|(seq, _)| seq), Some(3));
        assert_eq!(journal.last("restart").expect("read succeeds"), None);
        assert_eq!(journal.machines(), ["node"]);
        let reader = journal.reader();
        assert_eq!(reader.records().expect("read succeeds")["node"], [1, 2, 3]);
        drop(journal);
        assert!(reader.records().is_err() && Journal::open(home.path()).is_ok());
    }
}
