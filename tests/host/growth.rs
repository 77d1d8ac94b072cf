//! Tests that the files of the Raft log and the journal stop growing, and that the daemon returns
//! the memory of a large response.
use std::path::Path;

use serde_json::json;
use surus_host::storage::journal::Journal;
use surus_host::storage::raft_log::{LogStore, LogWrite, SledLog};

use crate::without_root::{inspect_daemon, number};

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

/// Returns the size of a dump in bytes.
fn request_dump(agent: &ureq::Agent, port: u16) -> usize {
    let response = agent.get(format!("http://127.0.0.1:{port}/dump?history")).call();
    let body = response.expect("the daemon responds").into_body().read_to_vec();
    let body = body.expect("the body is complete");
    serde_json::from_slice::<serde_json::Value>(&body).expect("the dump is valid JSON");
    body.len()
}

/// The daemon releases the memory before it sends the end of the response. The connection stays
/// open, so that its buffers are counted.
#[test]
fn daemon_returns_memory_of_dump() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = dir.path().join("raft");
    let (dump_bytes, before_kib, after_kib) =
        inspect_daemon(dir.path(), &state, |process, port| {
            let private_kib =
                || number(&process.join("smaps_rollup"), "Anonymous:").expect("a size");
            let agent = ureq::Agent::new_with_defaults();
            request_dump(&agent, port);
            let before_kib = private_kib();
            let line = |length: usize| {
                let text = "word ".repeat(300) + &"x".repeat(1 + length % 100);
                format!(
                    "{}\n",
                    json!({"at": "2026-01-01T00:00:00Z", "level": "INFO", "text": text})
                )
            };
            let log: String = (0..4000).map(line).collect();
            std::fs::write(state.join("recent.log.1"), log).expect("the log is written");
            (request_dump(&agent, port), before_kib, private_kib())
        });
    assert!(dump_bytes > 1 << 20, "the dump has only {dump_bytes} bytes");
    assert!(after_kib < before_kib + 1024, "memory grew from {before_kib} to {after_kib} KiB");
}
