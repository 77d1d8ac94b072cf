//! Checks that the values in `tests/golden/` decode, and that they encode to what their release
//! wrote. Members of different versions exchange these values and compare their digests.
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, Entry, EntryType, Snapshot};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::journal::Journal;
use super::raft_log::{Loaded, SledLog};
use crate::testing::golden;
use surus_pure::cluster::diverged_wal::lost_rows::LostRows;
use surus_pure::cluster::diverged_wal::saved::SavedWal;
use surus_pure::cluster::membership::release::check_peer;
use surus_pure::cluster::slots::logical::LogicalSlotTracker;
use surus_pure::cluster::state::{ClusterState, Member};
use surus_pure::consensus::message::PeerMessage;
use surus_pure::consensus::raft::encoding::{check, encode};
use surus_pure::consensus::recovery::snapshot_file::Saved;
use surus_pure::flow::any::{Visitor, visit};
use surus_pure::machine::{FollowsSituation, Input, Record};
use surus_pure::postgres::wal::archiving::progress::Progress;

/// The releases whose samples have a cutover or the end of a lease.
const RELEASES: [&str; 7] = ["0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0"];

/// Returns the entries of a directory whose names end in `suffix`, or none if it does not exist.
fn files(directory: &Path, suffix: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.to_string_lossy().ends_with(suffix)).collect()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).expect("the file exists")
}

fn unpack(archive: &Path) -> TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzf"]).arg(archive).current_dir(&dir);
    assert!(tar.status().expect("tar runs").success());
    dir
}

/// Returns each Raft log of [`RELEASES`] with the path of its archive.
fn logs() -> Vec<(PathBuf, Loaded)> {
    let archives = RELEASES.iter().flat_map(|release| files(&golden(release), ".tar.gz"));
    let open = |archive: PathBuf| {
        let dir = unpack(&archive);
        let path = dir.path().join("log");
        path.exists().then(|| (archive, SledLog::read_stopped(&path).expect("the log opens")))
    };
    archives.filter_map(open).collect()
}

#[track_caller]
fn assert_same_bytes(now: &[u8], stored: &[u8], path: &Path) {
    assert_eq!(str::from_utf8(now), str::from_utf8(stored), "{}", path.display());
}

#[test]
fn log_entries_encode_to_the_same_bytes() {
    let (mut commands, mut admissions) = (BTreeSet::new(), 0);
    for (archive, log) in logs() {
        for (_, _, bytes) in &log.entries {
            let entry = Entry::parse_from_bytes(bytes).expect("an entry");
            if entry.get_entry_type() != EntryType::EntryNormal {
                let context =
                    ConfChangeV2::parse_from_bytes(&entry.data).expect("a change").context;
                if !context.is_empty() {
                    let member: Member = serde_json::from_slice(&context).expect("a new member");
                    let encoded = serde_json::to_vec(&member).expect("the member encodes");
                    assert_same_bytes(&encoded, &context, &archive);
                    admissions += 1;
                }
            } else if !entry.data.is_empty() {
                let proposal = check(&entry.data).expect("the entry decodes");
                let encoded = encode(&proposal).expect("the entry encodes");
                assert_same_bytes(&encoded.into_bytes(), &entry.data, &archive);
                let stored: Value = serde_json::from_slice(&entry.data).expect("valid JSON");
                let names = stored["command"].as_object().into_iter().flat_map(|it| it.keys());
                commands.extend(names.cloned());
            }
        }
    }
    let expected = [
        "Cutover",
        "EndLease",
        "Grant",
        "Initialised",
        "Peers",
        "Release",
        "SetSortOrder",
        "SetSync",
    ];
    assert!(admissions > 0 && expected.iter().all(|it| commands.contains(*it)), "{commands:?}");
}

#[test]
fn raft_snapshots_encode_to_the_same_bytes() {
    let mut count = 0;
    for (archive, log) in logs() {
        let Some(bytes) = log.snapshot else { continue };
        let stored = Snapshot::parse_from_bytes(&bytes).expect("a snapshot").data;
        let state: ClusterState = serde_json::from_slice(&stored).expect("the state decodes");
        assert_same_bytes(&serde_json::to_vec(&state).expect("it encodes"), &stored, &archive);
        count += 1;
    }
    assert!(count >= 2 * RELEASES.len(), "only {count} snapshots");
}

/// The comparison is of text, because the equality of JSON values ignores the order of keys.
#[test]
fn saved_snapshots_encode_to_the_same_bytes() {
    let cutovers = unpack(&golden("0.5.0/cutovers.tar.gz"));
    let stages = files(&cutovers.path().join("states"), "");
    let directories = stages.into_iter().chain(RELEASES.map(golden));
    let mut has_all_records = false;
    for path in directories.flat_map(|directory| files(&directory, "snapshot.json")) {
        let text = read(&path);
        let saved = Saved::read(&text).expect("a valid snapshot");
        let stored: Value = text.parse().expect("valid JSON");
        assert_eq!(saved.sealed().to_string(), stored.to_string(), "{}", path.display());
        let state = serde_json::to_string(&saved.state).expect("the state encodes");
        assert_eq!(state, stored["state"].to_string(), "{}", path.display());
        let has = |key: &str| stored["state"]["timelines"].get(key).is_some();
        has_all_records |= ["cutover", "cutover_history", "lease_end"].into_iter().all(has);
    }
    assert!(has_all_records, "no sample shows the order of the records in `timelines`");
}

#[test]
fn peer_messages_since_0_10_0_encode_to_the_same_value() {
    for name in
        ["0.10.0/peer-messages.jsonl", "0.10.0/fault-reports.jsonl", "0.11.0/fault-reports.jsonl"]
    {
        for line in read(&golden(name)).lines() {
            let message: PeerMessage = serde_json::from_str(line).expect("the message decodes");
            assert_eq!(json!(message), line.parse::<Value>().expect("valid JSON"), "{name}");
        }
    }
}

#[track_caller]
fn assert_is_read_without_loss<T: DeserializeOwned + Serialize>(name: &str) {
    let text = read(&golden(name));
    let value: T = serde_json::from_str(&text).expect("the file decodes");
    assert_eq!(json!(value), text.parse::<Value>().expect("valid JSON"), "{name}");
}

#[test]
fn small_files_of_0_11_0_are_read_without_loss() {
    assert_is_read_without_loss::<Progress>("0.11.0/markers/archive-progress.json");
    assert_is_read_without_loss::<LogicalSlotTracker>("0.11.0/markers/logical_slots");
    assert_is_read_without_loss::<SavedWal>("0.11.0/markers/saved.json");
    assert_is_read_without_loss::<LostRows>("0.11.0/markers/tables.json");
}

/// These releases have the same handshake, so only a report shows which of them a peer runs.
/// Spec: CON-20.
#[test]
fn reports_of_releases_before_0_10_0_are_refused() {
    let mut refused = BTreeSet::new();
    for release in RELEASES {
        for path in files(&golden(release), ".jsonl") {
            for line in read(&path).lines() {
                let message = serde_json::from_str(line).expect("the message decodes");
                if let PeerMessage::Facts(facts) = message {
                    refused.extend(check_peer(&facts.name, &facts.version).err().map(|_| release));
                }
            }
        }
    }
    assert_eq!(Vec::from_iter(refused), ["0.6.0", "0.7.0", "0.8.0", "0.9.0"]);
}

/// Decodes a journal record with its knowledge and its input.
struct Decode<'a>(&'a Value);

impl Visitor for Decode<'_> {
    type Output = serde_json::Result<()>;

    fn visit<F: FollowsSituation>(self) -> serde_json::Result<()> {
        Record::<F>::deserialize(self.0)?;
        // Only 0.1.0 has the event `Beat`. A flow resumes without decoding its input.
        let input = Some(&self.0["input"]).filter(|input| input.pointer("/Event/Beat").is_none());
        input.map(Option::<Input<F>>::deserialize).transpose().map(drop)
    }
}

/// Returns the complete records in the journal and the dumps of an archive, each with its flow.
fn records(archive: &Path) -> Vec<(String, Value)> {
    let (dir, mut records) = (unpack(archive), Vec::new());
    for path in files(dir.path(), "journal") {
        for (flow, stored) in Journal::read_stopped(&path).expect("the journal opens") {
            records.extend(stored.into_iter().map(|(_, record)| (flow.clone(), record)));
        }
    }
    for path in files(dir.path(), "dump.json") {
        let dump: Value = read(&path).parse().expect("valid JSON");
        for machine in dump["machines"].as_array().into_iter().flatten() {
            let flow = machine["flow"].as_str().expect("a name");
            let history = machine["history"].as_array().into_iter().flatten();
            let complete = history.filter(|record| record.get("knowledge").is_some());
            records.extend(complete.map(|record| (flow.to_owned(), record.clone())));
        }
    }
    records
}

/// A record that does not decode restarts its flow without an error, and cannot be replayed.
#[test]
fn journal_records_of_all_releases_decode() {
    let standby = read(&golden("0.10.0/markers/standby-record.json")).parse().expect("valid JSON");
    let mut samples = vec![(golden("0.10.0/markers"), vec![("standby".to_owned(), standby)])];
    for release in files(&golden(""), "") {
        for archive in files(&release, ".tar.gz") {
            let records = records(&archive);
            samples.push((archive, records));
        }
    }
    let (mut count, mut errors) = (0, BTreeSet::new());
    for (path, records) in samples {
        for (flow, record) in records {
            let decoded = visit(&flow, Decode(&record)).expect("the flow exists");
            errors.extend(decoded.err().map(|why| format!("{}: {flow}: {why}", path.display())));
            count += 1;
        }
    }
    assert!(errors.is_empty(), "{errors:#?}");
    assert!(count > 1000, "only {count} records");
}
