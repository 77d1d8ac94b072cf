//! Tests the Raft log and the journal against a model and against file corruption.
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use proptest::prelude::*;
use serde_json::json;
use surus_host::storage::journal::{Journal, RECORDS_MAX};
use surus_host::storage::raft_log::{Identity, Loaded, LogStore, LogWrite, PrivateKey, SledLog};
use tempfile::TempDir;

#[derive(Clone, Debug)]
enum Op {
    /// Appends entries of `size` bytes each, starting `back` entries before the end.
    Append {
        back: u64,
        count: u64,
        term_step: u64,
        size: usize,
    },
    HardState(Vec<u8>),
    /// Takes a local snapshot and deletes all but the last `keep` entries.
    Compact {
        keep: u64,
        size: usize,
    },
    /// Replaces the log with a leader's snapshot. The log continues after a gap.
    Restore {
        gap: u64,
    },
    Identity(u64),
    Close,
    /// Simulates `kill -9`: the files stay as the kernel has them, without a clean shutdown.
    Kill,
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let size = prop_oneof![Just(0usize), 1usize..300, 3_990usize..8_100];
    let append = (0u64..4, 1u64..9, 0u64..3, size.clone());
    let op = prop_oneof![
        6 => append.prop_map(|(back, count, term_step, size)| {
            Op::Append { back, count, term_step, size }
        }),
        2 => proptest::collection::vec(any::<u8>(), 0..50).prop_map(Op::HardState),
        1 => (0u64..6, 0usize..20_000).prop_map(|(keep, size)| Op::Compact { keep, size }),
        1 => (1u64..9).prop_map(|gap| Op::Restore { gap }),
        1 => (1u64..9).prop_map(Op::Identity),
        1 => Just(Op::Close),
        2 => Just(Op::Kill),
    ];
    proptest::collection::vec(op, 1..25)
}

#[derive(Default)]
struct Model {
    entries: BTreeMap<u64, (u64, Vec<u8>)>,
    rest: Loaded,
}

impl Model {
    fn last(&self) -> u64 {
        self.entries.keys().next_back().copied().unwrap_or(0)
    }

    fn plan(&self, op: &Op) -> LogWrite {
        match op {
            Op::Append { back, count, term_step, size } => {
                let first = self.last().saturating_sub(*back) + 1;
                let first = first.max(self.entries.keys().next().copied().unwrap_or(first));
                let before = self.entries.range(..first).next_back().map_or(1, |(_, e)| e.0);
                let entry = |n| (first + n, before + term_step, vec![n as u8; *size]);
                LogWrite { entries: (0..*count).map(entry).collect(), ..LogWrite::default() }
            }
            Op::HardState(bytes) => {
                LogWrite { hard_state: Some(bytes.clone()), ..LogWrite::default() }
            }
            Op::Compact { keep, size } => LogWrite {
                snapshot: Some(vec![9; *size]),
                compact_to: Some(self.last().saturating_sub(*keep)),
                ..LogWrite::default()
            },
            Op::Restore { gap } => LogWrite {
                snapshot: Some(b"restored".to_vec()),
                compact_to: Some(u64::MAX),
                entries: vec![(self.last() + gap + 1, 50, vec![1])],
                ..LogWrite::default()
            },
            Op::Identity(raft_id) => LogWrite {
                identity: Some(Identity { raft_id: *raft_id, ..Identity::default() }),
                genesis: Some(json!({ "voters": [raft_id] })),
                keys: Some(vec![PrivateKey([*raft_id as u8; 32]); *raft_id as usize]),
                ..LogWrite::default()
            },
            Op::Close | Op::Kill => LogWrite::default(),
        }
    }

    fn apply(&mut self, write: LogWrite) {
        if let Some(index) = write.compact_to {
            self.entries.retain(|at, _| *at > index);
        }
        if let Some((first, ..)) = write.entries.first() {
            self.entries.retain(|at, _| at < first);
        }
        self.entries.extend(write.entries.into_iter().map(|(i, t, bytes)| (i, (t, bytes))));
        let rest = &mut self.rest;
        rest.hard_state = write.hard_state.or(rest.hard_state.take());
        rest.snapshot = write.snapshot.or(rest.snapshot.take());
        rest.identity = write.identity.or(rest.identity.take());
        rest.genesis = write.genesis.or(rest.genesis.take());
        rest.keys = write.keys.unwrap_or_else(|| std::mem::take(&mut rest.keys));
    }

    fn loaded(&self) -> Loaded {
        let entries = self.entries.iter().map(|(i, (t, bytes))| (*i, *t, bytes.clone())).collect();
        Loaded { entries, ..self.rest.clone() }
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("create the directory");
    for entry in fs::read_dir(from).expect("read the directory") {
        let entry = entry.expect("read the directory entry");
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("copy the file");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn raft_log_matches_model(ops in ops()) {
        let temp_dir = TempDir::new().expect("a directory");
        let mut model = Model::default();
        let mut incarnation = 0;
        let (mut log, _) = SledLog::open(&temp_dir.path().join("0")).expect("open the log");
        for op in &ops {
            let write = model.plan(op);
            log.write(write.clone()).expect("write to the log");
            model.apply(write);
            if !matches!(op, Op::Close | Op::Kill) {
                continue;
            }
            let now = temp_dir.path().join(incarnation.to_string());
            if matches!(op, Op::Kill) {
                incarnation += 1;
                copy(&now, &temp_dir.path().join(incarnation.to_string()));
            }
            drop(log);
            let next = temp_dir.path().join(incarnation.to_string());
            let (reopened, loaded) = SledLog::open(&next).expect("reopen the log");
            prop_assert_eq!(&loaded, &model.loaded());
            log = reopened;
        }
        drop(log);
        let loaded = SledLog::read_stopped(&temp_dir.path().join(incarnation.to_string())).expect("read the log");
        prop_assert_eq!(&loaded, &model.loaded());
    }
}

#[test]
fn noncontiguous_write_is_rejected_and_changes_nothing() {
    let temp_dir = TempDir::new().expect("a directory");
    let (mut log, _) = SledLog::open(temp_dir.path()).expect("open the log");
    let entries = |list: &[(u64, u64)]| LogWrite {
        entries: list.iter().map(|(index, term)| (*index, *term, vec![])).collect(),
        ..LogWrite::default()
    };
    log.write(entries(&[(5, 1), (6, 1)])).expect("write to the log");
    for bad in [&[(8, 1)][..], &[(4, 1)], &[(7, 2), (9, 2)], &[(7, 2), (8, 1)]] {
        assert!(log.write(entries(bad)).is_err(), "{bad:?}");
    }
    log.write(entries(&[(7, 1)])).expect("the log is still usable after a rejected write");
    let compacts = LogWrite { compact_to: Some(2), ..LogWrite::default() };
    log.write(compacts).expect("compacting already removed entries succeeds");
    drop(log);
    let (_, loaded) = SledLog::open(temp_dir.path()).expect("reopen the log");
    assert_eq!(loaded.entries.iter().map(|e| e.0).collect::<Vec<_>>(), [5, 6, 7]);
}

/// This is the state after a leader's snapshot is installed and before the next entry arrives.
#[test]
fn log_without_entries_after_snapshot_is_valid() {
    let temp_dir = TempDir::new().expect("a directory");
    let (mut log, _) = SledLog::open(temp_dir.path()).expect("open the log");
    let entries = vec![(1, 1, vec![]), (2, 1, vec![])];
    log.write(LogWrite { entries, ..LogWrite::default() }).expect("write the entries");
    let snapshot = Some(vec![9]);
    let write = LogWrite { snapshot, compact_to: Some(2), ..LogWrite::default() };
    log.write(write).expect("write the snapshot");
    drop(log);
    let (_, loaded) = SledLog::open(temp_dir.path()).expect("nothing is missing");
    assert!(loaded.entries.is_empty());
}

#[test]
fn concurrent_open_and_outdated_file_are_detected() {
    let temp_dir = TempDir::new().expect("a directory");
    let (path, old) = (temp_dir.path().join("log"), temp_dir.path().join("old"));
    let (mut log, _) = SledLog::open(&path).expect("open the log");
    let second = SledLog::open(&path).map(|_| ()).expect_err("the log is locked");
    assert_eq!(second.kind(), ErrorKind::WouldBlock, "{second}");
    log.write_identity(&Identity { raft_id: 7, ..Identity::default() })
        .expect("write the identity");
    copy(&path, &old);
    log.write_genesis(&json!({ "voters": [7] })).expect("write the genesis");
    drop(log);
    fs::copy(old.join("db"), path.join("db")).expect("copy the file");
    for snapshot in fs::read_dir(&path).expect("read the directory").flatten() {
        if snapshot.file_name().to_string_lossy().starts_with("snap.") {
            fs::remove_file(snapshot.path()).expect("remove the snapshot");
        }
    }
    let e = SledLog::open(&path).map(|_| ()).expect_err("a write is missing");
    assert!(e.to_string().contains("1 acknowledged writes are missing"), "{e}");
}

/// Without the count of acknowledged writes, an outdated log looks like a complete one.
#[test]
fn log_with_missing_or_truncated_write_count_is_rejected() {
    let temp_dir = TempDir::new().expect("a directory");
    let path = temp_dir.path().join("log");
    fill_log(&path);
    let count_file = path.join("acknowledged");
    fs::write(&count_file, [0; 7]).expect("write the count file");
    let e = SledLog::open(&path).map(|_| ()).expect_err("the count file is truncated");
    assert!(e.kind() == ErrorKind::InvalidData && e.to_string().contains("truncated"), "{e}");
    fs::remove_file(&count_file).expect("the count file exists");
    let e = SledLog::open(&path).map(|_| ()).expect_err("the count file is missing");
    assert!(e.kind() == ErrorKind::InvalidData && e.to_string().contains("`acknowledged`"), "{e}");
    assert!(
        !count_file.exists(),
        "the next start must not mistake a new count file for the original"
    );
    fs::remove_dir_all(&path).expect("the log directory exists");
    let (_, loaded) = SledLog::open(&path).expect("a new log is created with all its files");
    assert_eq!(loaded.identity, None);
}

fn fill_journal(path: &Path) {
    let mut journal = Journal::open(path).expect("open the journal");
    for seq in 0..RECORDS_MAX + 30 {
        journal
            .append("node", seq, &json!({ "to": "leading", "n": seq }))
            .expect("append a record");
    }
    journal.append("promote", 1, &json!("x".repeat(20_000))).expect("append a record");
}

#[test]
fn journal_keeps_last_records_of_each_machine() {
    let temp_dir = TempDir::new().expect("a directory");
    fill_journal(temp_dir.path());
    let mut journal = Journal::open(temp_dir.path()).expect("open the journal");
    let seqs = |records: Vec<(u64, serde_json::Value)>| -> Vec<u64> {
        records.iter().map(|record| record.0).collect()
    };
    let last = RECORDS_MAX + 29;
    assert_eq!(seqs(journal.last_n("node", 3).expect("read")), [last - 2, last - 1, last]);
    assert_eq!(journal.last_n("node", 10_000).expect("read").len() as u64, RECORDS_MAX);
    assert_eq!(journal.last("promote").expect("read"), Some((1, json!("x".repeat(20_000)))));
    assert_eq!(journal.last("demote").expect("read"), None);
    // A restarted machine may restart its sequence numbers.
    journal.append("node", 0, &json!(null)).expect("append a record");
    assert_eq!(seqs(journal.last_n("node", 2).expect("read")), [last, 0]);
    drop(journal);
    let all = Journal::read_stopped(temp_dir.path()).expect("read the journal");
    assert_eq!(all.keys().collect::<Vec<_>>(), ["node", "promote"]);
    assert_eq!(all["node"].last(), Some(&(0, json!(null))));
}

#[test]
fn damaged_journal_is_moved_aside() {
    let temp_dir = TempDir::new().expect("a directory");
    let path = temp_dir.path().join("journal");
    fill_journal(&path);
    let count_file = path.join("acknowledged");
    let mut bytes = fs::read(&count_file).expect("read the count file");
    bytes[9] ^= 1;
    fs::write(&count_file, bytes).expect("write the count file");
    let (mut journal, notice) = Journal::open_or_recreate(&path).expect("open the journal");
    let notice = notice.expect("the damage is reported");
    assert!(notice.contains("damaged") && notice.contains("moved it to"), "{notice}");
    assert_eq!(journal.machines(), Vec::<String>::new());
    journal.append("node", 1, &json!(1)).expect("append a record");
    let entries = fs::read_dir(temp_dir.path()).expect("read the directory").count();
    assert_eq!(entries, 2, "the damaged journal is kept");
}

/// A journal that is in use or temporarily inaccessible still records what its flows started.
#[test]
fn locked_journal_is_not_moved_aside() {
    let temp_dir = TempDir::new().expect("a directory");
    let path = temp_dir.path().join("journal");
    let mut journal = Journal::open(&path).expect("open the journal");
    journal.append("node", 1, &json!(1)).expect("append a record");
    let second = Journal::open_or_recreate(&path).map(|_| ()).expect_err("the journal is locked");
    assert_eq!(second.kind(), ErrorKind::WouldBlock, "{second}");
    assert_eq!(
        fs::read_dir(temp_dir.path()).expect("read the directory").count(),
        1,
        "the journal stays in place"
    );
}

fn fill_log(path: &Path) {
    let (mut log, _) = SledLog::open(path).expect("open the log");
    for index in 1..120u64 {
        let entry = (index, index / 7, vec![index as u8; (index as usize * 97) % 6_000]);
        log.write(LogWrite {
            entries: vec![entry],
            hard_state: Some(index.to_be_bytes().to_vec()),
            compact_to: index.checked_sub(50),
            ..LogWrite::default()
        })
        .expect("write to the log");
    }
    log.write_identity(&Identity { raft_id: 7, ..Identity::default() })
        .expect("write the identity");
}

/// Returns the names and contents of the files of a database that is no longer being written.
fn files(path: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let list = fs::read_dir(path).expect("read the directory").flatten();
    list.filter(|entry| entry.path().is_file())
        .map(|entry| (entry.path(), fs::read(entry.path()).expect("read the file")))
        .map(|(path, bytes)| (path.file_name().expect("the file has a name").into(), bytes))
        .collect()
}

/// Flips single bits throughout every file. Each flip must be detected on open or have no effect.
#[test]
fn bit_flip_is_detected_or_harmless_and_never_panics() {
    let temp_dir = TempDir::new().expect("a directory");
    let (path, corrupted) = (temp_dir.path().join("log"), temp_dir.path().join("rotten"));
    fill_log(&path);
    let good = SledLog::read_stopped(&path).expect("read the log");
    assert_eq!(good.entries.len(), 50);
    let flips: usize = std::env::var("SURUS_FLIPS").map_or(50, |n| n.parse().expect("a number"));
    let mut detected = 0;
    for (name, bytes) in files(&path).into_iter().filter(|(_, bytes)| !bytes.is_empty()) {
        let bits = bytes.len() * 8;
        for n in 0..flips {
            let bit = (bits / flips * n + n * 7_919) % bits;
            fs::remove_dir_all(&corrupted).ok();
            copy(&path, &corrupted);
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            fs::write(corrupted.join(&name), flipped).expect("write the corrupted file");
            match SledLog::open(&corrupted) {
                Err(e) => {
                    assert_eq!(e.kind(), ErrorKind::InvalidData, "{name:?} bit {bit}: {e}");
                    detected += 1;
                }
                Ok((_, loaded)) => assert_eq!(loaded, good, "{name:?} bit {bit}"),
            }
        }
    }
    assert!(detected > flips, "only {detected} flips were detected");
}
