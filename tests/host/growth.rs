//! Tests that the files of the Raft log and the journal stop growing.
use std::path::Path;

use serde_json::json;
use surus::host::storage::journal::Journal;
use surus::host::storage::raft_log::{LogStore, LogWrite, SledLog};

/// The files settle at 3 to 5 MiB. sled writes several times this limit in each test.
const FILE_BYTES_MAX: u64 = 12 << 20;

fn assert_bounded(database: &Path) {
    let bytes = std::fs::metadata(database.join("db")).expect("the database exists").len();
    assert!(bytes <= FILE_BYTES_MAX, "the database has grown to {bytes} bytes");
}

#[test]
fn raft_log_reuses_space_of_compacted_entries() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut log, _) = SledLog::open(dir.path()).expect("open succeeds");
    for last in (50..=15_000_u64).step_by(50) {
        let entries = (last - 49..=last).map(|index| (index, 1, vec![7; 300])).collect();
        let mut write = LogWrite { entries, ..LogWrite::default() };
        if last.is_multiple_of(500) {
            (write.snapshot, write.compact_to) = (Some(vec![7; 100_000]), Some(last - 500));
        }
        log.write(write).expect("write succeeds");
        assert_bounded(dir.path());
    }
}

#[test]
fn journal_reuses_space_of_old_records() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut journal = Journal::open(dir.path()).expect("open succeeds");
    let record = json!("x".repeat(2_000));
    for seq in 0..2_000 {
        let flow = ["node", "switchover", "promote"][seq as usize % 3];
        journal.append(flow, seq, &record).expect("append succeeds");
        assert_bounded(dir.path());
    }
}
