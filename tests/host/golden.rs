//! Opens the files in `tests/golden/`, which earlier releases wrote.
use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::{Value, json};
use surus_host::node::state::method_history::TriedMethods;
use surus_host::node::state::scheduled_restart::ScheduledRestart;
use surus_host::os::private_file;
use surus_host::peer::frame::{check_peer_message, check_raft_message};
use surus_host::peer::{Hello, PeerEvent};
use surus_host::postgres::Server;
use surus_host::storage::journal::Journal;
use surus_host::storage::load::restored;
use surus_host::storage::raft_log::SledLog;
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::api::bodies::diagnosis::Cause;
use surus_pure::api::bodies::status::Status;
use surus_pure::api::{cluster, metrics};
use surus_pure::cluster::slots::logical::LogicalSlotTracker;
use surus_pure::cluster::state::ClusterState;
use surus_pure::config::ReplicaMethod;
use surus_pure::config::value::method_options::restore_origin;
use surus_pure::consensus::message::PeerMessage;
use surus_pure::consensus::recovery::quorum_loss::last_state;
use surus_pure::consensus::recovery::snapshot_file::Saved;
use surus_pure::doctor::restored_config::ignored_configuration;
use surus_pure::dump::recent::{Logs, Severity};
use surus_pure::flow::any::resume;
use surus_pure::why;
use surus_sim::plan::scenario::Scenario;
use tempfile::TempDir;

use crate::consensus::peers::{hello, node_with};
use crate::ports::free_ports;

const RELEASES: [&str; 10] =
    ["0.1.0", "0.2.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0"];
const NODES: [&str; 3] = ["n1", "n2", "witness"];
/// Frame types.
const HELLO: u8 = 1;
const RAFT: u8 = 5;
const PEER: u8 = 6;

pub fn sample(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(release).join(name)
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).expect("the file exists")).expect("valid JSON")
}

fn surus(arguments: &[&str], file: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(arguments).arg(file).output().expect("surus runs")
}

/// The unpacked state directory of one node.
struct StateDir(TempDir);

impl StateDir {
    fn unpack(release: &str, node: &str) -> StateDir {
        let dir = tempfile::tempdir().expect("a directory");
        let archive = sample(release, &format!("{node}.tar.gz"));
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"]).arg(archive).current_dir(&dir);
        assert!(tar.status().expect("tar runs").success());
        StateDir(dir)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns the dump that the old release printed for this directory.
    fn dump(&self) -> Value {
        read_json(&self.path("dump.json"))
    }

    /// Returns the state that this version computes from the snapshot and the log.
    fn replay(&self) -> ClusterState {
        let loaded = SledLog::read_stopped(&self.path("log")).expect("the log opens");
        last_state(&restored(&loaded).expect("the log is readable")).expect("the log applies")
    }
}

/// A different digest would split a cluster during its rolling upgrade.
#[test]
fn state_has_the_digest_that_its_release_reported() {
    for release in RELEASES[1..].iter().chain(&["0.1.0-then-0.2.0"]) {
        let digests = read_json(&sample(release, "digests.json"));
        for node in NODES {
            let state = StateDir::unpack(release, node).replay();
            assert_eq!(digests[node]["entry"], state.applied, "{release} {node}");
            assert_eq!(digests[node]["digest"], state.digest(), "{release} {node}");
        }
    }
}

#[test]
fn states_with_the_records_of_0_11_0_have_their_digests() {
    let digests = read_json(&sample("0.11.0", "more-digests.json"));
    for node in ["defaults", "site-b"] {
        let state = StateDir::unpack("0.11.0", node).replay();
        assert_eq!(digests[node], json!({"entry": state.applied, "digest": state.digest()}));
    }
}

#[test]
fn state_of_0_1_0_matches_its_dump() {
    for node in NODES {
        let dir = StateDir::unpack("0.1.0", node);
        let dumped: ClusterState =
            serde_json::from_value(dir.dump()["cluster"].clone()).expect("a cluster state");
        assert_eq!(dir.replay(), dumped, "{node}");
    }
}

#[test]
fn journals_match_dumped_transitions() {
    for release in RELEASES {
        let dir = StateDir::unpack(release, "n1");
        let journal = Journal::read_stopped(&dir.path("journal")).expect("the journal opens");
        let dump = dir.dump();
        let machines = dump["machines"].as_array().expect("a list");
        assert!(!machines.is_empty() && machines.len() == journal.len(), "{release}");
        for machine in machines {
            let flow = machine["flow"].as_str().expect("a name");
            let (_, last) = journal[flow].last().expect("a record");
            assert_eq!(last["to"], machine["state"], "{release} {flow}");
        }
    }
}

#[test]
fn dumps_of_all_releases_can_be_replayed() {
    for release in RELEASES {
        let dir = StateDir::unpack(release, "n1");
        for name in ["dump.json", "running-dump.json"] {
            let output = surus(&["replay"], &dir.path(name));
            // Exit code 1 means that this version would decide some transition differently.
            let is_read = matches!(output.status.code(), Some(0 | 1));
            assert!(is_read && !output.stdout.is_empty(), "{release} {name}: {output:?}");
            let text = String::from_utf8_lossy(&output.stdout);
            let members = text.split_once("\nMembers at the time of the dump\n");
            let members = members.unwrap_or_else(|| panic!("{release} {name}: {text}")).1;
            let has_state = members.contains("primary, running") == (name == "running-dump.json");
            assert!(has_state && members.contains("  n2: "), "{release} {name}: {members}");
            assert!(members.contains("flow node: "), "{release} {name}: {members}");
        }
    }
}

#[test]
fn failover_states_of_0_8_0_are_read() {
    let dir = StateDir::unpack("0.8.0", "failovers");
    let journal = Journal::read_stopped(&dir.path("journal")).expect("the journal opens");
    for state in ["failing_over", "failing_over_at_stop"] {
        let (_, record) = journal["node"].iter().find(|it| it.1["to"] == state).expect("a record");
        assert!(resume("node", record.clone()).is_some(), "{state}");
    }
}

#[test]
fn dump_of_0_8_0_keeps_the_severity_of_events() {
    let dump = StateDir::unpack("0.8.0", "n1").dump();
    let logs: Logs = serde_json::from_value(dump["logs"].clone()).expect("valid logs");
    assert_eq!(Vec::from_iter(logs.events.into_values()), [Severity::Warning]);
}

#[test]
fn apply_delay_of_0_8_0_is_read() {
    let body = read_json(&sample("0.8.0", "delayed-status.json"));
    let status: Status = serde_json::from_value(body).expect("a valid body");
    assert_eq!(status.surus.map(|it| it.apply_delay_ms), Some(3_600_000));
}

#[test]
fn diagnosis_of_0_8_0_is_read() {
    let body = read_json(&sample("0.8.0", "diagnosed-cluster.json"));
    let body: Cluster = serde_json::from_value(body).expect("a valid body");
    let diagnosis = body.surus.members["n1"].diagnosis.as_ref().expect("a diagnosis");
    assert_eq!((diagnosis.cause, diagnosis.needs_operator), (Cause::Retrying, true));
}

#[test]
fn fault_reports_of_0_9_0_keep_their_facts() {
    let expected = [
        ("/contradictions/ahead/0/stage", json!("idle")),
        ("/contradictions/stuck", json!({"at": 50_851_072, "differs": true})),
        ("/contradictions/ahead/0/stage", json!("replaced")),
        ("/contradictions/is_timeline_unknown", json!(true)),
        ("/slot_gaps/0", json!({"slot": "kept", "bytes": 9_168_752, "client": "absent"})),
        ("/slot_gaps/0/client", json!("connected")),
        ("/slot_gaps/0/client", json!("disconnected")),
        ("/disconnected_slots", json!(["kept"])),
        ("/step/step", json!("catchup")),
        ("/waiting_commits", json!(1)),
        ("/unarchived_wal", json!(["000000010000000000000001", 4])),
        ("/candidacy/log_end", json!([7, 23])),
        ("/remote_activity", json!("unconfirmed")),
        ("/remote_activity", json!("advancing")),
        ("/remote_activity", json!("sending")),
        ("/remote_activity/primary", json!("127.0.0.1:27100")),
        ("/slot_gaps/0/client", json!("member")),
        ("/failure/kind", json!("superseded")),
        ("/raft_log_hangs", json!(true)),
    ];
    let text = fs::read_to_string(sample("0.9.0", "fault-reports.jsonl")).expect("the file exists");
    assert_eq!(text.lines().count(), expected.len());
    for (line, (path, value)) in text.lines().zip(expected) {
        let Ok(PeerMessage::Facts(facts)) = check_peer_message(line.as_bytes(), 1) else {
            panic!("not a valid report: {line}");
        };
        let read = json!(facts);
        assert_eq!(read.pointer(path), Some(&value), "{path}");
        let sent: Value = line.parse().expect("valid JSON");
        let name = path.split('/').nth(1).expect("the name of a fact");
        assert_eq!(read[name], sent["facts"][name], "{name}");
    }
}

#[test]
fn fault_reports_of_0_10_0_keep_their_facts() {
    let names = [
        "reloads",
        "saved_position",
        "handover",
        "promotion_hold",
        "unlisted_primary_responds",
        "awaits_leader",
        "waiting_flow",
        "commands",
        "archived_histories",
        "unreserved_timeline",
    ];
    let path = sample("0.10.0", "fault-reports.jsonl");
    let text = fs::read_to_string(path).expect("the file exists");
    assert_eq!(text.lines().count(), names.len());
    for (line, name) in text.lines().zip(names) {
        let Ok(PeerMessage::Facts(facts)) = check_peer_message(line.as_bytes(), 1) else {
            panic!("not a valid report: {line}");
        };
        let sent: Value = line.parse().expect("valid JSON");
        let read = json!(facts);
        assert_eq!(read.get(name), Some(&sent["facts"][name]), "{name}");
    }
}

#[test]
fn ignored_configuration_of_0_10_0_is_compared() {
    let path = sample("0.10.0", "markers/ignored-config.json");
    let text = fs::read_to_string(path).expect("the file exists");
    let finding = ignored_configuration("file", &text, &json!({})).expect("the settings differ");
    assert!(finding.sentence.contains("archive_"), "{finding:?}");
}

/// Returns the body of `GET /why` for a saved state of 0.9.0, on `n2` as a healthy replica.
fn explain_snapshot(name: &str) -> Value {
    let path = sample("0.9.0", name);
    let text = fs::read_to_string(&path).expect("the file exists");
    let saved = Saved::read(&text).expect("a valid snapshot");
    assert_eq!(saved.sealed(), read_json(&path));
    let mut node = crate::rest::node::replica().leaderless();
    let (id, _) = saved.state.member_named("n2").expect("a member");
    let mut report = node.view.facts.remove(&node.view.own_id).expect("a report");
    (report.facts.raft_id, report.facts.name) = (id, "n2".into());
    (node.view.own_id, node.view.own_name) = (id, "n2".into());
    (node.view.facts, node.view.cluster) = ([(id, report)].into(), saved.state);
    json!(why::explain(&node.snapshot(), true))
}

#[test]
fn verdict_of_0_9_0_on_diverged_member_is_read() {
    let why = explain_snapshot("diverged-snapshot.json");
    assert!(why["last_change"]["loss"].to_string().contains("n2 had diverged"), "{why:#}");
}

#[test]
fn verdict_of_0_9_0_on_member_behind_handover_is_read() {
    let why = explain_snapshot("handover-snapshot.json");
    let obstacle = "n2 has not received the WAL up to the handover token";
    assert!(why.to_string().contains(obstacle), "{why:#}");
}

/// A replica would otherwise lose its restore_command in the upgrade.
#[test]
fn restore_origin_of_0_9_0_identifies_its_method() {
    let stored = fs::read_to_string(sample("0.9.0", "markers/restore_command.method"));
    let (name, command) = ("from_backup".into(), "/tmp/golden/fetch-backup --latest".into());
    let method = ReplicaMethod { name, command, ..ReplicaMethod::default() };
    assert_eq!(stored.expect("the file exists"), restore_origin(&method));
}

#[test]
fn base_backup_of_0_9_0_is_distinguished_from_manual_backup() {
    let own = fs::read_to_string(sample("0.9.0", "markers/backup_label")).expect("the file exists");
    for (label, is_foreign) in [(own.replace("Surus replica", "manual"), true), (own, false)] {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        server.data().mark_unfinished("basebackup").expect("marked");
        fs::create_dir_all(server.data_dir.join("global")).expect("mkdir");
        for name in ["backup_manifest", "global/pg_control"] {
            fs::write(server.data_dir.join(name), "").expect("written");
        }
        fs::write(server.data_dir.join("backup_label"), &label).expect("written");
        assert_eq!(server.has_foreign_data(), Ok(is_foreign), "{label}");
    }
}

#[test]
fn saved_snapshots_are_read_without_loss() {
    let saved = RELEASES[1..].iter().map(|release| sample(release, "saved-snapshot.json"));
    for path in saved.chain([sample("0.5.0", "markers/daily-snapshot.json")]) {
        let text = fs::read_to_string(&path).expect("the file exists");
        assert_eq!(Saved::read(&text).expect("a valid snapshot").sealed(), read_json(&path));
    }
}

#[test]
fn small_state_files_of_0_4_0_are_read() {
    let copy = tempfile::tempdir().expect("a directory");
    let dir = copy.path().to_owned();
    for name in ["restart.json", "tried-methods.json", "logical_slots"] {
        let text = fs::read_to_string(sample("0.4.0", "markers").join(name)).expect("read");
        private_file::write(&dir.join(name), &text).expect("written");
    }
    let restart = ScheduledRestart::load(&dir);
    assert_eq!(restart.get().expect("a schedule")["schedule"], "2099-01-01T00:00:00+00:00");
    assert_eq!(TriedMethods::load(&dir).recent(1_798_508_642), ["basebackup"]);
    let slots = serde_json::from_value(read_json(&dir.join("logical_slots")));
    assert_eq!(slots.ok(), Some(LogicalSlotTracker::default()));
}

#[test]
fn ready_logical_slot_of_0_5_0_is_read() {
    let slots = serde_json::from_value(read_json(&sample("0.5.0", "markers/logical_slots")));
    assert!(slots.is_ok_and(|slots: LogicalSlotTracker| slots.is_ready("cdc")));
}

/// Unpacks the cutovers of 0.5.0. Also returns the name of each recorded state's directory.
fn cutovers() -> (StateDir, Vec<String>) {
    let dir = StateDir::unpack("0.5.0", "cutovers");
    let entries = fs::read_dir(dir.path("states")).expect("the directory exists").flatten();
    let names = entries.map(|entry| format!("states/{}", entry.file_name().display())).collect();
    (dir, names)
}

fn saved_state(dir: &StateDir, name: &str) -> ClusterState {
    let path = dir.path(name).join("snapshot.json");
    let text = fs::read_to_string(&path).expect("the file exists");
    let saved = Saved::read(&text).expect("a valid snapshot");
    assert_eq!(saved.sealed(), read_json(&path), "{name}");
    saved.state
}

#[test]
fn cutover_of_0_5_0_is_read_in_every_stage() {
    let ((dir, names), mut stages) = (cutovers(), BTreeSet::new());
    for name in names {
        let state = saved_state(&dir, &name);
        let record = state.cutover().expect("a record");
        let job = if record.upgrade().is_some() { "upgrade" } else { "restore" };
        let stage = format!("{:?}", record.stage).to_lowercase();
        assert!(name.ends_with(&format!("-{job}-{stage}-{}", record.switches)), "{name}");
        stages.insert(stage);

        let mut log = SledLog::read_stopped(&dir.path("log")).expect("the log opens");
        log.entries.retain(|(index, ..)| *index <= state.applied);
        let replayed = last_state(&restored(&log).expect("a readable log")).expect("it applies");
        assert_eq!(replayed.cutover(), Some(record), "{name}");
        let reported = read_json(&dir.path(&name).join("digest.json"));
        assert_eq!(reported["digest"], replayed.digest(), "{name}");
    }
    assert_eq!(stages.len(), 9);
}

#[test]
fn entries_that_raise_the_feature_level_are_read() {
    for (release, level) in [
        ("0.6.0", "0.6.0"),
        ("0.7.0", "0.7.0"),
        ("0.8.0", "0.7.0"),
        ("0.9.0", "0.7.0"),
        ("0.10.0", "0.7.0"),
        ("0.11.0", "0.11.0"),
    ] {
        for node in NODES {
            let state = StateDir::unpack(release, node).replay();
            assert_eq!(state.feature_level(), level, "{release} {node}");
        }
    }
}

/// Asserts that `now` has each field of `before` with its value. Sentences may be reworded or added.
#[track_caller]
fn assert_has_values(before: &Value, now: &Value, sentences: &[&str], name: &str) {
    for (key, value) in before.as_object().expect("an object") {
        let is_reworded = sentences.contains(&key.as_str()) && now[key].is_string();
        let is_kept = is_reworded || now.get(key) == Some(value);
        assert!(is_kept, "{name}: {key} was {value} and is {}", now[key]);
    }
}

#[test]
fn cutover_of_0_5_0_has_the_same_rest_bodies_in_every_stage() {
    let (dir, names) = cutovers();
    for name in names {
        let (mut node, at) = (crate::rest::node::leader(), dir.path(&name));
        node.view.cluster = saved_state(&dir, &name);
        let (mut before, now) =
            (read_json(&at.join("cluster.json")), cluster::body(&node.snapshot()));
        // Before 0.11.0, a passed drill was shown as canceled.
        let it = &mut before["surus"]["cutover"];
        if it["operation"] == "restore drill"
            && it["state"] == "canceled"
            && it["reached"].is_string()
        {
            it["state"] = "finished".into();
        }
        let sentences = ["goal", "step", "next"];
        assert_has_values(&before["surus"]["cutover"], &now["surus"]["cutover"], &sentences, &name);

        let now = json!(why::explain(&node.snapshot(), true));
        let before = read_json(&at.join("why.json"));
        let is_cutover = |why: &Value| why["last_change"]["title"].to_string().contains("Cutover");
        assert_eq!(is_cutover(&before), is_cutover(&now), "{name}");

        let values = |text: &str| -> BTreeSet<String> {
            let prefixes = ["surus_cutover_", "surus_restore_drill_"];
            let lines = text.lines().filter(|line| prefixes.iter().any(|it| line.starts_with(it)));
            let without_labels = |line: &str| {
                Some(format!("{}{}", line.split_once('{')?.0, line.split_once('}')?.1))
            };
            lines.filter_map(without_labels).collect()
        };
        let before = values(&fs::read_to_string(at.join("metrics.txt")).expect("the file exists"));
        let now = values(&metrics::text(&node.snapshot(), &[]));
        assert!(before.len() == 4 && before.is_subset(&now), "{name}: {before:?} {now:?}");
    }
}

/// Returns the payloads of the recorded frames of one kind.
fn frames(release: &str, kind: u8) -> Vec<Vec<u8>> {
    let bytes = fs::read(sample(release, "frames.bin")).expect("the file exists");
    let (mut rest, mut frames) = (&bytes[..], Vec::new());
    while let Some((length, tail)) = rest.split_first_chunk() {
        let (frame, tail) = tail.split_at(u32::from_be_bytes(*length) as usize);
        frames.extend(frame.strip_prefix(&[kind]).map(<[u8]>::to_vec));
        rest = tail;
    }
    frames
}

#[test]
fn handshakes_of_all_releases_are_parsed() {
    for (release, protocol) in
        [("0.1.0", 1), ("0.2.0", 3), ("0.4.0", 4), ("0.6.0", 5), ("0.10.0", 5)]
    {
        let hello: Hello = serde_json::from_slice(&frames(release, HELLO)[0]).expect("a handshake");
        assert_eq!((hello.magic.as_str(), hello.version), ("surus", protocol));
    }
}

#[test]
fn messages_of_0_2_0_are_accepted() {
    const RECORDER_ID: u64 = 7;
    let sender: Hello = serde_json::from_slice(&frames("0.2.0", HELLO)[0]).expect("a handshake");
    let (raft, peer) = (frames("0.2.0", RAFT), frames("0.2.0", PEER));
    assert_eq!((raft.len(), peer.len()), (1, 2));
    check_raft_message(&raft[0], sender.raft_id, RECORDER_ID).expect("a valid Raft message");
    for payload in peer {
        check_peer_message(&payload, sender.raft_id).expect("a valid peer message");
    }
}

#[tokio::test]
async fn handshakes_of_old_protocols_are_refused_with_the_remedy() {
    for release in ["0.1.0", "0.2.0", "0.4.0"] {
        let mut node = node_with(hello(1), None, free_ports(1)[0]).await;
        let handshake = &frames(release, HELLO)[0];
        let length = u32::try_from(handshake.len() + 1).expect("a short frame").to_be_bytes();
        let mut socket = TcpStream::connect(node.peers.local_addr()).expect("the node listens");
        socket.write_all(&[&length[..], &[HELLO], handshake].concat()).expect("sent");
        let refusal = |event| match event {
            PeerEvent::Refused { reason, .. } => Some(reason.to_string()),
            _ => None,
        };
        let reason = node.expect(refusal).await;
        assert!(reason.contains("to 0.10.0 first, or stop all members"), "{release}: {reason}");
    }
}

#[test]
fn scenario_of_0_1_0_is_parsed() {
    let text = fs::read_to_string(sample("0.1.0", "scenario.yaml")).expect("the file exists");
    assert!(
        !Scenario::parse(&text, &mut Vec::new()).expect("a valid scenario").plan.faults.is_empty()
    );
    let old = "scenario: s\ncluster: {deed_ms_max: 7, deeds_fail: 8}\nstory:\n\
               - {at_ms: 1, fault: {fail_deeds: {whom: leader, count: 1}}}\n\
               - {at_ms: 2, fault: {hang_deeds: {whom: n1, count: 2}}}\n";
    let new = old.replace("deed", "operation").replace("whom", "target");
    let plan = |text: &str| Scenario::parse(text, &mut Vec::new()).expect("a valid scenario").plan;
    assert_eq!(plan(old), plan(&new));
}

#[test]
fn dump_keeps_every_configuration_key_of_0_1_0() {
    let dir = StateDir::unpack("0.1.0", "witness");
    let config = json!({
        "scope": "golden",
        "name": "witness",
        "restapi": {"listen": format!("127.0.0.1:{}", free_ports(1)[0])},
        "ctl": {"insecure": true},
        "raft": {"data_dir": dir.path(""), "self_addr": "127.0.0.1:29542"},
    });
    fs::write(dir.path("surus.yml"), config.to_string()).expect("written");
    let output = surus(&["dump", "--json", "-c"], &dir.path("surus.yml"));
    let dump: Value = serde_json::from_slice(&output.stdout).expect("a dump");
    assert_eq!(dump["config"]["ctl"]["insecure"], true);
    for (name, section) in dir.dump()["config"].as_object().expect("an object") {
        let Some(now) = dump["config"][name].as_object() else { continue };
        for key in section.as_object().into_iter().flat_map(serde_json::Map::keys) {
            assert!(now.contains_key(key), "{name}.{key}");
        }
    }
}
