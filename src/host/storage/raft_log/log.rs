//! Stores the Raft log in sled: one tree and one atomic batch per write. Everything is validated
//! when the log is opened.
//!
//! ```text
//! e + index  term, bytes      b  first and last index     h  hard state
//! s          snapshot         i  identity (JSON)          g  genesis (JSON)
//! k          private keys, 32 bytes each
//! ```
use std::io;
use std::ops::Bound::Included;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use sled::{Batch, Tree};

use super::{Loaded, LogEntry, LogStore, LogWrite, PrivateKey};
use crate::storage::durable::{Database, damaged, record, with_copy};
use surus_pure::problem::{Problem, problem};

const HARD_STATE: &[u8] = b"h";
const SNAPSHOT: &[u8] = b"s";
const IDENTITY: &[u8] = b"i";
const GENESIS: &[u8] = b"g";
const KEYS: &[u8] = b"k";
const BOUNDS: &[u8] = b"b";
const ENTRIES_BEGIN: &[u8] = b"e\0\0\0\0\0\0\0\0";
const ENTRIES_END: &[u8] = b"e\xff\xff\xff\xff\xff\xff\xff\xff";

pub struct SledLog {
    database: Database,
    tree: Tree,
    bounds: Bounds,
}

/// The first and last stored index. The log is empty if `first` is greater than `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Bounds {
    first: u64,
    last: u64,
}

const EMPTY: Bounds = Bounds { first: 1, last: 0 };

impl SledLog {
    /// Opens or creates the log and validates every record. Damage is reported as `InvalidData`.
    /// This state directory must then never vote again, so the node needs a new identity.
    pub fn open(path: &Path) -> io::Result<(SledLog, Loaded)> {
        let database = Database::open(path)?;
        let in_context = |e: io::Error| {
            io::Error::new(e.kind(), format!("the Raft log {} is damaged: {e}", path.display()))
        };
        let tree = database.tree("raft")?;
        let bounds = load_bounds(&tree).map_err(in_context)?;
        let loaded = load(&tree, bounds).map_err(in_context)?;
        Ok((SledLog { database, tree, bounds }, loaded))
    }

    /// Reads the log of a stopped daemon without modifying its files.
    pub fn read_stopped(path: &Path) -> io::Result<Loaded> {
        with_copy(path, |copy| SledLog::open(copy).map(|(_, loaded)| loaded))
    }

    /// Writes the node's identity synchronously and durably.
    #[cfg(any(test, feature = "testing"))]
    pub fn write_identity(&mut self, identity: &super::Identity) -> io::Result<Duration> {
        self.write(LogWrite { identity: Some(identity.clone()), ..LogWrite::default() })
    }

    /// Writes the cluster formation record synchronously and durably.
    #[cfg(any(test, feature = "testing"))]
    pub fn write_genesis(&mut self, genesis: &serde_json::Value) -> io::Result<Duration> {
        self.write(LogWrite { genesis: Some(genesis.clone()), ..LogWrite::default() })
    }

    fn put(&self, batch: &mut Batch, key: &[u8], body: Option<Vec<u8>>) -> io::Result<()> {
        body.map_or(Ok(()), |body| record::put(&self.tree, batch, key, &body))
    }
}

impl LogStore for SledLog {
    fn write(&mut self, write: LogWrite) -> io::Result<Duration> {
        check_entries(&write.entries).map_err(invalid)?;
        let mut batch = Batch::default();
        let mut bounds = self.bounds;
        if let Some(index) = write.compact_to {
            bounds = bounds.compacted(index);
            let range = (Included(ENTRIES_BEGIN), Included(&entry_key(index)[..]));
            record::remove(&self.tree, &mut batch, range)?;
        }
        if let Some((first, ..)) = write.entries.first() {
            bounds = bounds.appended(*first, write.entries.len() as u64).map_err(invalid)?;
            let range = (Included(&entry_key(*first)[..]), Included(ENTRIES_END));
            record::remove(&self.tree, &mut batch, range)?;
        }
        for (index, term, bytes) in &write.entries {
            let body = [&term.to_be_bytes()[..], bytes].concat();
            record::put_fresh(&mut batch, &entry_key(*index), &body);
        }
        self.put(&mut batch, HARD_STATE, write.hard_state)?;
        self.put(&mut batch, SNAPSHOT, write.snapshot)?;
        self.put(&mut batch, IDENTITY, write.identity.as_ref().map(json))?;
        self.put(&mut batch, GENESIS, write.genesis.as_ref().map(json))?;
        let keys = write.keys.map(|keys| keys.iter().flat_map(|key| key.0).collect());
        self.put(&mut batch, KEYS, keys)?;
        self.put(&mut batch, BOUNDS, Some(bounds.bytes()))?;
        let took = self.database.commit(&self.tree, batch)?;
        self.bounds = bounds;
        Ok(took)
    }
}

impl Bounds {
    fn is_empty(self) -> bool {
        self.first > self.last
    }

    fn compacted(self, index: u64) -> Bounds {
        if index >= self.last {
            return EMPTY;
        }
        Bounds { first: self.first.max(index + 1), ..self }
    }

    fn appended(self, first: u64, count: u64) -> Result<Bounds, Problem> {
        if self.is_empty() {
            return Ok(Bounds { first, last: first + count - 1 });
        }
        if first < self.first || first > self.last + 1 {
            return Err(problem!(
                "entry {first} is not contiguous with the stored entries {} to {}",
                self.first,
                self.last
            ));
        }
        Ok(Bounds { last: first + count - 1, ..self })
    }

    fn bytes(self) -> Vec<u8> {
        [self.first.to_be_bytes(), self.last.to_be_bytes()].concat()
    }
}

fn load_bounds(tree: &Tree) -> io::Result<Bounds> {
    let Some(bytes) = record::get(tree, BOUNDS)? else { return Ok(EMPTY) };
    let (first, rest) = split_number(&bytes)?;
    let (last, _) = split_number(rest)?;
    Ok(Bounds { first, last })
}

fn load(tree: &Tree, bounds: Bounds) -> io::Result<Loaded> {
    let range = (Included(ENTRIES_BEGIN), Included(ENTRIES_END));
    let entries: Vec<LogEntry> =
        record::scan(tree, range)?.iter().map(parse_entry).collect::<io::Result<_>>()?;
    check_entries(&entries).map_err(damaged)?;
    let found = match (entries.first(), entries.last()) {
        (Some(first), Some(last)) => Bounds { first: first.0, last: last.0 },
        _ => EMPTY,
    };
    if found != bounds {
        return Err(damaged(format!(
            "expected entries {} to {}, but found {} to {}",
            bounds.first, bounds.last, found.first, found.last
        )));
    }
    Ok(Loaded {
        hard_state: record::get(tree, HARD_STATE)?,
        entries,
        snapshot: record::get(tree, SNAPSHOT)?,
        identity: load_json(tree, IDENTITY)?,
        genesis: load_json(tree, GENESIS)?,
        keys: load_keys(tree)?,
    })
}

fn load_keys(tree: &Tree) -> io::Result<Vec<PrivateKey>> {
    let stored = record::get(tree, KEYS)?.unwrap_or_default();
    let (keys, rest) = stored.as_chunks();
    match rest {
        [] => Ok(keys.iter().copied().map(PrivateKey).collect()),
        _ => Err(damaged("the node keys are truncated")),
    }
}

fn parse_entry((key, body): &record::Record) -> io::Result<LogEntry> {
    let (index, _) = split_number(&key[1..])?;
    let (term, bytes) = split_number(body)?;
    Ok((index, term, bytes.to_vec()))
}

/// Checks, on both write and read, that entries are contiguous and their terms never decrease.
fn check_entries(entries: &[LogEntry]) -> Result<(), Problem> {
    for pair in entries.windows(2) {
        let ((index, term, _), (next, next_term, _)) = (&pair[0], &pair[1]);
        if Some(*next) != index.checked_add(1) || next_term < term {
            return Err(problem!(
                "entry {next} of term {next_term} follows entry {index} of term {term}"
            ));
        }
    }
    Ok(())
}

fn split_number(bytes: &[u8]) -> io::Result<(u64, &[u8])> {
    let (head, rest) = bytes.split_first_chunk().ok_or_else(|| damaged("a record is too short"))?;
    Ok((u64::from_be_bytes(*head), rest))
}

fn entry_key(index: u64) -> Vec<u8> {
    [&ENTRIES_BEGIN[..1], &index.to_be_bytes()].concat()
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("the stored values can be serialized")
}

fn load_json<T: DeserializeOwned>(tree: &Tree, key: &[u8]) -> io::Result<Option<T>> {
    let parse = |bytes: Vec<u8>| {
        serde_json::from_slice(&bytes)
            .map_err(|e| damaged(format!("a record is not valid JSON: {e}")))
    };
    record::get(tree, key)?.map(parse).transpose()
}

fn invalid(what: Problem) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, what)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::raft_log::Identity;

    /// The daemon explains how to bring the node back only if the error is classified as damage.
    #[test]
    fn log_with_missing_entry_is_damaged() {
        let home = tempfile::tempdir().expect("a directory");
        let (mut log, _) = SledLog::open(home.path()).expect("open succeeds");
        let entries = (1..=3).map(|index| (index, 1, Vec::new())).collect();
        log.write(LogWrite { entries, ..LogWrite::default() }).expect("write succeeds");
        let (last, mut batch) = (entry_key(3), Batch::default());
        let range = (Included(&last[..]), Included(&last[..]));
        record::remove(&log.tree, &mut batch, range).expect("the entry exists");
        log.database.commit(&log.tree, batch).expect("commit succeeds");
        drop(log);
        let error = SledLog::open(home.path()).err().expect("an entry is missing");
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
    }

    /// The on-disk format of 0.2.0. If it changed, every upgraded member would become a new member
    /// or reject its log.
    /// Spec: CON-25.
    #[test]
    fn on_disk_format_is_unchanged() {
        let identity = br#"{"raft_id":7,"cluster_id":null,"cluster_epoch":0}"#;
        let identity = [&b"\xd9\xad\x08\x08\0\0\0\x01"[..], identity].concat();
        let form: [(&[u8], &[u8]); 5] = [
            (b"#\0\0\0\0", b"\x10p\x22\xc3\0\0\0\x01\0\0\0\0\0\0\0\x01"),
            (b"b\0\0\0\0", b"\x0b\xb2_\x80\0\0\0\x01\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x03"),
            (b"e\0\0\0\0\0\0\0\x03\0\0\0\0", b"c\x14\0\xaf\0\0\0\x01\0\0\0\0\0\0\0\x02x"),
            (b"h\0\0\0\0", b"t\x01\xc2\xc3\0\0\0\x01v"),
            (b"i\0\0\0\0", &identity),
        ];
        let home = tempfile::tempdir().expect("a directory");
        let (mut log, _) = SledLog::open(home.path()).expect("open succeeds");
        let write = LogWrite {
            entries: vec![(3, 2, b"x".to_vec())],
            hard_state: Some(b"v".to_vec()),
            identity: Some(Identity { raft_id: 7, ..Identity::default() }),
            ..LogWrite::default()
        };
        log.write(write).expect("write succeeds");
        assert_eq!((log.database.tree_names(), log.tree.len()), (vec!["raft".into()], form.len()));
        for (key, value) in form {
            let found = log.tree.get(key).expect("read succeeds");
            assert_eq!(found.as_deref(), Some(value), "{}", key.escape_ascii());
        }
    }
}
