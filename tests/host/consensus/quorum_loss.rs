//! Tests with the Raft log of one node out of three after the majority is lost: `surus recover`
//! continues from the cluster's state, and `surus snapshot` saves it.
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use protobuf::Message as _;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, Entry, EntryType, HardState, Snapshot,
};
use serde_json::json;
use surus::tools::quorum_loss::{MACHINE, prepare};
use surus_host::storage::journal::Journal;
use surus_host::storage::load::restored;
use surus_host::storage::raft_log::{Identity, LogStore, LogWrite, PrivateKey, SledLog};
use surus_pure::cluster::state::command::Command as Change;
use surus_pure::cluster::state::{ClusterState, Initialize, Member, Sync};
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::raft::encoding::Proposal;
use surus_pure::consensus::recovery::snapshot_file::Saved;

use crate::failing_disk::FailingDisk;
use crate::recover::configure;

fn member(name: &str) -> Member {
    Member { name: name.into(), raft_addr: format!("{name}:1"), ..Member::default() }
}

fn normal(index: u64, command: Change) -> Entry {
    let proposal = Proposal { origin: 1, ticket: 0, command };
    let data = serde_json::to_vec(&proposal).expect("the proposal is serializable").into();
    Entry { index, term: 3, data, ..Entry::default() }
}

fn learner(index: u64, id: u64, name: &str) -> Entry {
    let mut single = ConfChangeSingle::default();
    single.set_change_type(ConfChangeType::AddLearnerNode);
    single.node_id = id;
    let mut change = ConfChangeV2::default();
    change.set_changes(vec![single].into());
    change
        .set_context(serde_json::to_vec(&member(name)).expect("the member is serializable").into());
    let data = change.write_to_bytes().expect("encoding succeeds").into();
    let mut entry = Entry { index, term: 3, data, ..Entry::default() };
    entry.set_entry_type(EntryType::EntryConfChangeV2);
    entry
}

/// Writes the store of node 1 of three. Its log has uncommitted entries and a joined learner.
fn write_store(state_dir: &Path) {
    let mut state = ClusterState { applied: 1, ..ClusterState::default() };
    state.members = [(1, member("a")), (2, member("b")), (3, member("c"))].into();
    state.initialize = Initialize::Done { system_identifier: "77".into() };
    state.config = Some(json!({"ttl": 7}));
    state.sync =
        Some(Sync { leader: "b".into(), sync_standby: vec!["c".into()], ..Sync::default() });
    let mut snapshot = Snapshot::default();
    let meta = snapshot.mut_metadata();
    (meta.index, meta.term) = (1, 1);
    meta.mut_conf_state().set_voters(vec![1, 2, 3]);
    snapshot.data = serde_json::to_vec(&state).expect("the state is serializable").into();
    let entries = [
        learner(2, 4, "d"),
        normal(3, Change::PatchConfig { patch: json!({"ttl": 9}) }),
        normal(4, Change::SetConfig { value: json!({"ttl": 8}), expected: None }),
    ];
    let bytes = |entry: &Entry| {
        (entry.index, entry.term, entry.write_to_bytes().expect("encoding succeeds"))
    };
    let hard_state = HardState { term: 5, vote: 2, commit: 2, ..HardState::default() };
    let founding_record =
        FoundingRecord { cluster_id: Some("cafe".into()), ..FoundingRecord::default() };
    let (mut log, _) = SledLog::open(&state_dir.join("log")).expect("a new log");
    log.write(LogWrite {
        snapshot: Some(snapshot.write_to_bytes().expect("encoding succeeds")),
        entries: entries.iter().map(bytes).collect(),
        hard_state: Some(hard_state.write_to_bytes().expect("encoding succeeds")),
        identity: Some(Identity {
            raft_id: 1,
            cluster_id: founding_record.cluster_id.clone(),
            ..Identity::default()
        }),
        genesis: Some(serde_json::to_value(&founding_record).expect("the record is serializable")),
        keys: Some(vec![PrivateKey([1; 32])]),
        ..LogWrite::default()
    })
    .expect("written");
}

#[test]
fn recovery_makes_survivor_the_only_voter() {
    let dir = tempfile::tempdir().expect("a directory");
    assert!(prepare(dir.path()).is_err_and(|why| why.says("no Raft log")));
    assert!(!dir.path().join("log").exists(), "a failed prepare creates no files");
    write_store(dir.path());

    let prepared = prepare(dir.path()).expect("the node can be recovered");
    let busy = prepare(dir.path()).err().expect("the log is locked");
    assert!(busy.says("daemon of this node is running; stop it first"), "{busy}");
    let text = prepared.text("a");
    for part in [
        "term           5, last index 4",
        "b (0000000000000002)",
        "d (0000000000000004)",
        "0 becomes 1",
        "not a synchronous standby (synchronous: b, c)",
    ] {
        assert!(text.contains(part), "{part} is missing:\n{text}");
    }
    prepared.write().expect("written");

    let (log, loaded) = SledLog::open(&dir.path().join("log")).expect("the log opens");
    drop(log);
    let memory = restored(&loaded).expect("the log is intact");
    assert_eq!(memory.last(), (4, 3), "none of the survivor's entries is lost");
    assert_eq!(
        (memory.hard_state.term, memory.hard_state.vote, memory.hard_state.commit),
        (6, 0, 4)
    );
    assert_eq!(memory.conf_state.voters, [1]);
    assert!(memory.conf_state.learners.is_empty() && loaded.entries.is_empty());
    let state: ClusterState = serde_json::from_slice(&memory.snapshot.data).expect("a state");
    assert_eq!(state.members.keys().collect::<Vec<_>>(), [&1]);
    assert_eq!((state.applied, state.config, state.sync), (4, Some(json!({"ttl": 8})), None));
    assert!(state.decisions.last().is_some_and(|d| d.reason.contains("surus recover")));
    let identity = loaded.identity.expect("the log has an identity");
    assert_eq!((identity.raft_id, identity.cluster_epoch), (1, 1));
    assert_eq!(identity.cluster_id.as_deref(), Some("cafe+1.1"));
    let journal = Journal::open(&dir.path().join("journal")).expect("a journal");
    let (_, record) = journal.last(MACHINE).expect("readable").expect("an audit entry");
    assert_eq!(record["knowledge"]["voters_before"], json!([[1, "a"], [2, "b"], [3, "c"]]));
}

#[test]
fn node_that_never_joined_cannot_be_recovered() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut log, _) = SledLog::open(&dir.path().join("log")).expect("a new log");
    log.write_identity(&Identity { raft_id: 7, ..Identity::default() }).expect("written");
    drop(log);
    assert!(prepare(dir.path()).is_err_and(|why| why.says("never been part of a cluster")));
}

/// If no member responds, only such a log remains. Its last entries are in no Raft snapshot yet.
#[test]
fn snapshot_of_stopped_node_is_complete_and_has_key() {
    let dir = tempfile::tempdir().expect("a directory");
    write_store(&dir.path().join("state"));
    let file = dir.path().join("saved.json");
    let mut surus = Command::new(env!("CARGO_BIN_EXE_surus"));
    surus.args(["snapshot", "save"]).arg(&file);
    let output = surus.arg("-c").arg(configure(dir.path(), "127.0.0.1:1")).output();
    let output = output.expect("surus runs");
    assert!(output.status.success(), "{output:?}");
    let text = std::fs::read_to_string(&file).expect("the file exists");
    let saved = Saved::read(&text).expect("the snapshot is valid");
    let config = Some(json!({"ttl": 8}));
    assert_eq!((saved.scope.as_str(), &saved.state.config), ("service/s", &config));
    assert!(
        saved.has_key(),
        "without a key, the old majority would keep running alongside the new cluster"
    );
}

/// Otherwise a power failure could undo a save that was reported as successful. The parent of a
/// bare file name is the empty path.
#[test]
fn snapshot_save_syncs_directory_after_rename() {
    let home = tempfile::tempdir().expect("a directory");
    let (disk, dir) = (FailingDisk::make(home.path()), home.path().join("backups"));
    write_store(&home.path().join("state"));
    std::fs::create_dir(&dir).expect("mkdir");
    for file in [dir.join("saved.json"), "saved.json".into()] {
        let mut surus = Command::new(env!("CARGO_BIN_EXE_surus"));
        surus.current_dir(&dir).args(["snapshot", "save"]).arg(file);
        surus.arg("-c").arg(configure(home.path(), "127.0.0.1:1"));
        let calls = disk.calls_of(&mut surus, &dir);
        let [.., rename, last] = &calls[..] else { panic!("{calls:?}") };
        assert!(rename.starts_with("rename "), "{calls:?}");
        assert_eq!(last.trim_end_matches("/."), format!("fsync {}", dir.display()));
    }
    let saved = std::fs::metadata(dir.join("saved.json")).expect("the file exists");
    assert_eq!(saved.mode() & 0o777, 0o600, "a snapshot contains secrets");
}
