//! Tests that the wire and on-disk formats are compatible between versions of Surus.
//!
//! Members are upgraded one at a time. A renamed field is missing on one side, a new required field
//! makes the whole message unreadable, and a new field that is always written halts older members
//! at the next log entry. The fixtures are exactly what 0.2.0 writes and must not be changed.
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use surus_pure::cluster::state::ClusterState;
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::message::{FoundingStatus, PeerMessage};
use surus_pure::consensus::raft::encoding::Proposal;

const MEMBER: &str = r#"{"name": "n2", "raft_addr": "n2:2380", "api_url": "http://n2:8008/patroni",
    "conn_url": "postgres://n2:5432/postgres", "version": "0.2.0", "tags": {"nosync": true},
    "witness": false, "left": true}"#;
const KEY: &str = r#""0707070707070707070707070707070707070707070707070707070707070707""#;

const MESSAGES: [&str; 13] = [
    r#"{"renew": {"epoch": 4, "serial": 2, "nonce": [7, 8]}}"#,
    r#"{"renew_ack": {"epoch": 4, "serial": 2, "applied": 9, "nonce": [7, 8], "ttl_ms": 3000}}"#,
    r#"{"promise": {"epoch": 4, "serial": 2, "nonce": [7, 8], "ttl_ms": 3000}}"#,
    r#"{"promised": {"epoch": 4, "serial": 2, "nonce": [7, 8], "ttl_ms": 3000}}"#,
    r#"{"ask": {"round": 3}}"#,
    r#"{"join": {"id": 2, "member": MEMBER, "key": KEY, "token": KEY}}"#,
    r#"{"join_refused": {"reason": "its name is taken", "is_running": true}}"#,
    r#"{"leave": {"id": 2}}"#,
    r#"{"founding_vote_request": {"founder": 1, "at": "n2:2380"}}"#,
    r#"{"founding_vote": {"founder": 1, "id": 2, "member": MEMBER, "key": KEY}}"#,
    r#"{"voted_for_another": {"founder": 1, "voted_for": 3}}"#,
    r#"{"genesis": {"cluster_id": "c", "voters": [[2, MEMBER]]}}"#,
    r#"{"book": {"1": "n1:2380", "2": {"addr": "n2:2380", "key": KEY}}}"#,
];

/// The facts on which other members base their decisions.
const FACTS: &str = r#"{"facts": {"raft_id": 2, "name": "n2", "serial": 39, "round": 7,
    "has_postgres": true, "state": "running", "role": "replica", "postmaster_alive": true,
    "data": {"Present": {"system_identifier": "7", "timeline": 2, "lsn": 9, "was_primary": true,
        "clean": true}},
    "copy": 5, "tags": {"nosync": true}, "pending_restart": {}, "watchdog_failed": true,
    "bootstrap_ttl_ms": 30000, "node_state": "following", "phase": "following", "sentence": "",
    "leaving": true, "paused": true, "disk_hangs": true, "postmaster_hangs": true, "detached_at": 8,
    "last_leader": {"epoch": 3, "on": 2, "at": 9, "left": {"timeline": 1, "at": 4}},
    "version": "0.2.0",
    "sql": {"in_recovery": true, "server_version": 160004, "system_identifier": "7",
        "postmaster_start_time": "then", "timeline": 2, "left": {"timeline": 1, "at": 4},
        "beside_on": 3, "flush_lsn": 1, "receive_lsn": 9, "replay_lsn": 8, "end_is_unknown": true,
        "replay_paused": true, "replication_state": "streaming", "latest_end_lsn": 9,
        "replication": [{"usename": "rep", "application_name": "n3", "client_addr": "10.0.0.3",
            "state": "streaming", "sync_state": "sync", "sync_priority": 1, "flush_lsn": 7,
            "replay_lsn": 6}],
        "synchronous_standby_names": "n3", "synchronous_commit": "on", "names_are_ours": true,
        "waits_since": 4, "waits_for": {"n3": 5}, "names_from_the_start": true, "slots": []}}}"#;

/// The founding status sent in every handshake. If it cannot be parsed, the receiver concludes that
/// no cluster exists.
const FOUNDING_STATUS: &str = r#"{"cluster_id": "c", "cluster_epoch": 1, "voted_for": 1,
    "heard_of": {"cluster_id": "c", "name": "n1", "addr": "n1:2380"}}"#;

const COMMANDS: [&str; 17] = [
    r#"{"SetMember": {"id": 2, "member": MEMBER}}"#,
    r#"{"RemoveMember": {"id": 2}}"#,
    r#"{"Grant": {"epoch": 2, "holder": 1, "ttl_ms": 3000, "purpose": "lead", "timeline": 3,
        "copy": 5, "config_version": 6, "decision": {"epoch": 2, "winner": "n1", "reason": "r",
        "at": "", "verdicts": [{"member": "n1", "outcome": "chosen", "rule": "r",
        "inputs": ""}]}}}"#,
    r#"{"LeaseOver": {"epoch": 1, "reason": "r",
        "last": {"epoch": 1, "on": 2, "at": 9, "left": null}}}"#,
    r#"{"Release": {"epoch": 1, "reason": "r", "shutdown": {"optime": 9, "timeline": 2},
        "hand_over_to": "n2", "carried_out": true}}"#,
    r#"{"Retime": {"epoch": 1, "ttl_ms": 3000, "expected": 1}}"#,
    r#"{"EndPause": {"epoch": 1, "resumed": 5}}"#,
    r#"{"Initialised": {"epoch": 1, "system_identifier": "7", "config": {"ttl": 3}}}"#,
    r#"{"InitialiseFailed": {"epoch": 1, "node": "n1", "reason": "r", "at": ""}}"#,
    r#"{"SetConfig": {"value": {"ttl": 3}, "expected": 4}}"#,
    r#"{"PatchConfig": {"patch": {"ttl": 3}}}"#,
    r#"{"SetFailover": {"request": {"leader": "n1", "candidate": "n2", "scheduled_at": null}}}"#,
    r#"{"ClearFailover": {"expected": null}}"#,
    r#"{"SetSync": {"epoch": 1, "expected": 3, "sync": {"leader": "n1", "sync_standby": ["n2"],
        "quorum": 0, "copies": {"n2": 5}, "timeline": 0}}}"#,
    r#"{"SetFailsafe": {"epoch": 1, "members": [1, 2], "named_by": 9, "expected": 0}}"#,
    r#"{"AddHistory": {"timeline": 2, "way": [{"timeline": 1, "at": 9}], "row": {"timeline": 1,
        "lsn": 9, "reason": "r", "timestamp": "", "new_leader": "n1"}}}"#,
    r#"{"Demoted": {"epoch": 1, "shutdown": {"optime": 9, "timeline": 2}}}"#,
];

const STATE: &str = r#"{"applied": 6, "members": {"2": MEMBER},
    "initialize": {"Done": {"system_identifier": "7"}}, "epoch": 2,
    "lease": {"holder": 2, "epoch": 2, "ttl_ms": 5000, "purpose": "lead", "retimes": 1},
    "config": {"ttl": 5}, "config_version": 4, "status": {"optime": 9, "timeline": 2},
    "sync": null, "sync_version": 0, "history": [], "timelines": {"2": {"timeline": 1, "at": 9}},
    "failsafe": {"members": [2], "addrs": ["n2:2380"], "named_by": 9, "version": 5},
    "failover": null, "failover_in_force": false, "decisions": [], "initialize_failure": null,
    "standby": null, "timeline": 3, "handover": null,
    "pause": {"resumed": 5, "handing_over": false}, "last_pause": 5}"#;

const RECORD: &str = r#"{"voted_for": 1, "genesis": {"cluster_id": "c", "voters": [[2, MEMBER]]},
    "cluster_id": "c", "cluster_epoch": 1, "relinquished_epoch": 3,
    "promise": {"epoch": 4, "ttl_ms": 3000}}"#;

/// Returns a fixture from the older version and the result of its round trip through this version.
fn round_trip<T: Serialize + DeserializeOwned>(before: &str) -> [Value; 2] {
    let before = before.replace("MEMBER", MEMBER).replace("KEY", KEY);
    let read = serde_json::from_str::<T>(&before);
    let read = read.unwrap_or_else(|why| panic!("could not parse {before}: {why}"));
    let written = serde_json::to_value(read).expect("the value is serializable");
    [before.parse().expect("the fixture is valid JSON"), written]
}

/// Returns true if `now` contains everything in `before`. It may contain additional fields.
fn is_preserved_in(before: &Value, now: &Value) -> bool {
    match (before, now) {
        (Value::Object(before), Value::Object(now)) => {
            let is_preserved = |(name, value): (&String, &Value)| {
                now.get(name).is_some_and(|now| is_preserved_in(value, now))
            };
            before.iter().all(is_preserved)
        }
        (Value::Array(before), Value::Array(now)) => {
            let is_preserved = |(before, now): (&Value, &Value)| is_preserved_in(before, now);
            before.len() == now.len() && before.iter().zip(now).all(is_preserved)
        }
        _ => before == now,
    }
}

/// A leader whose renewals cannot be parsed loses its lease, and a member whose facts cannot be
/// parsed never becomes the leader.
/// Spec: CON-25.
#[test]
fn peer_messages_are_compatible_across_versions() {
    for message in MESSAGES.into_iter().chain([FACTS]) {
        let [before, now] = round_trip::<PeerMessage>(message);
        assert!(is_preserved_in(&before, &now), "{before}\nis now\n{now}");
    }
    let [before, now] = round_trip::<FoundingStatus>(FOUNDING_STATUS);
    assert!(is_preserved_in(&before, &now), "{before}\nis now\n{now}");
}

/// A member halts at a log entry that it cannot parse or that contains unknown fields.
/// Spec: CON-25.
#[test]
fn log_format_is_identical_across_versions() {
    for command in COMMANDS {
        let entry = format!(r#"{{"origin": 2, "ticket": 7, "command": {command}}}"#);
        let [before, now] = round_trip::<Proposal>(&entry);
        assert_eq!(before, now);
    }
    let [before, now] = round_trip::<ClusterState>(STATE);
    assert_eq!(before, now);
}

/// Otherwise the node could vote twice or form a second cluster. Promise P3.
#[test]
fn founding_record_survives_upgrade() {
    let [before, now] = round_trip::<FoundingRecord>(RECORD);
    assert_eq!(before, now);
}
