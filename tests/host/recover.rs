//! Tests `surus recover` on a stopped node's files, with a fake listener as another survivor.
use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use protobuf::Message as _;
use raft::eraftpb::Entry;
use serde_json::json;
use surus::tools::quorum_loss::{Prepared, prepare};
use surus_host::storage::raft_log::{Identity, LogStore, LogWrite, SledLog};
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::{ClusterState, Initialize, Member};
use surus_pure::consensus::recovery::snapshot_file::{Saved, Voucher};

/// Writes the log of node 7, whose cluster was restored from a snapshot that one entry follows.
fn write_log(path: &Path) -> Identity {
    let initialize = Initialize::Done { system_identifier: "77".into() };
    let state = ClusterState { initialize, ..ClusterState::default() };
    let names = (String::from("service/s"), String::from("c"));
    let saved = Saved::new(&state, names, String::new()).expect("the cluster is initialized");
    let restoration = saved.restore(7, Member { name: "n1".into(), ..Member::default() }, "now");
    let identity = Identity {
        raft_id: 7,
        cluster_id: restoration.founding_record.cluster_id.clone(),
        cluster_epoch: restoration.founding_record.cluster_epoch,
        voucher: Some(Voucher { key: NodeKey([5; 32]), signature: "by a member".into() }),
    };
    let last = restoration.snapshot.get_metadata();
    let entry = Entry { index: last.index + 1, term: last.term, ..Entry::default() };
    let (mut log, _) = SledLog::open(path).expect("the log opens");
    log.write(LogWrite {
        entries: vec![(
            entry.index,
            entry.term,
            entry.write_to_bytes().expect("encoding succeeds"),
        )],
        snapshot: Some(restoration.snapshot.write_to_bytes().expect("encoding succeeds")),
        hard_state: Some(restoration.hard_state.write_to_bytes().expect("encoding succeeds")),
        identity: Some(identity.clone()),
        genesis: Some(
            serde_json::to_value(&restoration.founding_record).expect("the record is serializable"),
        ),
        ..LogWrite::default()
    })
    .expect("the write succeeds");
    identity
}

/// Writes the configuration file of node n1 with the given REST API address.
pub fn configure(dir: &Path, rest: &str) -> PathBuf {
    let login = json!({"username": "a", "password": "b"});
    let config = json!({
        "scope": "s", "name": "n1", "restapi": {"listen": rest}, "bootstrap": {"dcs": {}},
        "raft": {"data_dir": dir.join("state"), "self_addr": "127.0.0.1:1"},
        "postgresql": {"listen": "127.0.0.1:5432", "data_dir": dir.join("data"),
            "authentication": {"superuser": login, "replication": login}},
    });
    let file = dir.join("surus.yml");
    fs::write(&file, config.to_string()).expect("written");
    file
}

/// Operators compare the survivors before they choose one to recover.
#[test]
fn recover_plan_changes_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("state/log");
    let before = write_log(&log);
    let mut surus = Command::new(env!("CARGO_BIN_EXE_surus"));
    surus.args(["recover", "--plan", "-c"]).arg(configure(dir.path(), "127.0.0.1:1"));
    let surus = surus.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = surus.spawn().expect("surus runs");
    child.stdin.take().expect("a pipe").write_all(b"y\n").ok();
    let output = child.wait_with_output().expect("surus exits");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(SledLog::read_stopped(&log).expect("the log is readable").identity, Some(before));
}

#[test]
fn forced_removal_asks_no_questions() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("state/log");
    write_log(&log);
    let file = configure(dir.path(), "127.0.0.1:1");
    for (args, is_removed) in
        [(&["s"][..], false), (&["t", "--force"], false), (&["s", "--force"], true)]
    {
        let mut surus = Command::new(env!("CARGO_BIN_EXE_surus"));
        let output = surus.args(["ctl", "remove", "-c"]).arg(&file).args(args).output();
        let output = output.expect("surus runs");
        assert_eq!(
            (output.status.success(), !log.exists()),
            (is_removed, is_removed),
            "{output:?}"
        );
    }
}

/// The node's state may be the only remaining copy of the cluster state.
/// Spec: CON-15.
#[test]
fn rejoin_keeps_state_when_no_member_responds() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("state/log");
    write_log(&log);
    let mut surus = Command::new(env!("CARGO_BIN_EXE_surus"));
    surus.args(["rejoin", "--new-identity", "-c"]).arg(configure(dir.path(), "127.0.0.1:1"));
    let output = surus.output().expect("surus runs");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(log.join("db").exists(), "{output:?}");
}

/// The old entries' history has ended. Root runs the recovery, but another OS user runs the daemon.
#[test]
fn recovered_log_is_compacted_and_owned_by_daemon_user() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = dir.path().join("state");
    write_log(&state.join("log"));
    let own = rustix::process::geteuid();
    let daemon = if own.is_root() { 65_534 } else { own.as_raw() };
    chown(&state, Some(daemon), None).expect("given");
    prepare(&state).and_then(Prepared::write).expect("recovered");
    for name in ["log/db", "journal/db"] {
        assert_eq!(
            fs::metadata(state.join(name)).expect("the file exists").uid(),
            daemon,
            "{name}"
        );
    }
    let loaded = SledLog::read_stopped(&state.join("log")).expect("the log is readable");
    assert!(loaded.entries.is_empty(), "{:?}", loaded.entries);
}

/// The survivor may be more up to date. The voucher (this node's external identity) is preserved.
#[test]
fn recover_requires_give_up_for_listening_survivor() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = dir.path().join("state");
    let before = write_log(&state.join("log"));
    let survivor = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let at = survivor.local_addr().expect("the listener is bound").to_string();
    std::thread::spawn(move || survivor.incoming().for_each(drop));
    let file = configure(dir.path(), &at);
    let recover = |more: &[&str]| {
        let mut surus = Command::new(env!("CARGO_BIN_EXE_surus"));
        let output = surus.args(["recover", "--yes", "-c"]).arg(&file).args(more).output();
        let output = output.expect("surus runs");
        let identity =
            SledLog::read_stopped(&state.join("log")).expect("the log is readable").identity;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (output.status.success(), text, identity.expect("the log has an identity"))
    };
    let endpoint = format!("http://{at}");
    let (is_done, output, identity) = recover(&[]);
    assert!(!is_done && output.contains(&format!("--give-up {endpoint}")), "{output}");
    assert_eq!(identity, before);
    let (is_done, output, identity) = recover(&["--give-up", &endpoint]);
    assert!(is_done && identity.cluster_epoch == before.cluster_epoch + 1, "{output}");
    assert_eq!(identity.voucher, before.voucher);
}

/// An inaccessible log and a wrong `raft.data_dir` are different errors with different remedies.
#[test]
fn inaccessible_log_is_not_reported_as_missing() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("log");
    let refused = || prepare(dir.path()).err().expect("there is no usable log").to_string();
    assert!(refused().contains("no Raft log found"), "{}", refused());
    std::os::unix::fs::symlink(&log, &log).expect("a symlink loop");
    assert!(!refused().contains("no Raft log found"), "{}", refused());
}
