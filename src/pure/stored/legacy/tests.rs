use serde_json::{Value, json};

use super::*;

/// A cluster that 0.1.0 created, and the same log as 0.2.0 applies it.
struct Log {
    applier: Applier,
    state: ClusterState,
    state_of_0_2: ClusterState,
}

fn member(id: RaftId, version: &str) -> Member {
    Member { name: format!("n{id}"), version: version.into(), ..Member::default() }
}

fn grant(epoch: u64, holder: RaftId, purpose: &str) -> Value {
    let decision = json!({"epoch": epoch, "winner": null, "reason": "", "verdicts": [], "at": ""});
    json!({"Grant": {"epoch": epoch, "holder": holder, "ttl_ms": 5000, "purpose": purpose,
        "decision": decision, "timeline": epoch, "copy": null}})
}

fn row(timeline: u32, lsn: u64) -> Value {
    json!({"timeline": timeline, "lsn": lsn, "reason": "", "timestamp": "", "new_leader": "n1"})
}

impl Log {
    fn new(config: Value) -> Log {
        let members = [1, 2].map(|id| (id, member(id, "0.1.0"))).into();
        let state = ClusterState { members, ..ClusterState::default() };
        let mut log = Log { applier: Applier::default(), state_of_0_2: state.clone(), state };
        log.append(grant(1, 1, "initialise"));
        let created = json!({"epoch": 1, "system_identifier": "7", "config": config});
        log.append(json!({"Initialised": created}));
        log
    }

    fn append_from(&mut self, origin: RaftId, command: Value) {
        let entry = json!({"origin": origin, "ticket": 0, "command": command}).to_string();
        let command: Command = serde_json::from_value(command).expect("a command");
        let index = self.state.applied + 1;
        self.state_of_0_2.apply_of(origin, index, command.clone());
        self.applier.entry(&mut self.state, (origin, index), command, entry.as_bytes());
    }

    fn append(&mut self, command: Value) {
        self.append_from(1, command);
    }

    fn upgrade(&mut self, id: RaftId, version: &str) {
        self.append_from(id, json!({"SetMember": {"id": id, "member": member(id, version)}}));
    }

    /// Records a promotion as 0.2.0 and later versions do. Timeline `n` ends at position `100 * n`.
    fn promote(&mut self, timeline: u32) {
        let way: Vec<_> = (1..timeline).map(|n| json!({"timeline": n, "at": 100 * n})).collect();
        let row = row(timeline - 1, 100 * u64::from(timeline - 1));
        self.append(json!({"AddHistory": {"row": row, "timeline": timeline, "way": way}}));
    }

    fn history(&self) -> Vec<u32> {
        self.state.history.iter().map(|row| row.timeline).collect()
    }
}

#[test]
fn legacy_history_survives_later_promotions() {
    let mut log = Log::new(json!({"max_timelines_history": 3}));
    log.append(json!({"AddHistory": {"row": row(1, 150)}}));
    log.promote(3);
    assert_eq!(log.history(), [1, 2], "before any member has reported its new version");
    log.upgrade(1, "0.3.0");
    log.promote(4);
    assert_eq!(log.history(), [1, 2, 3]);
    log.promote(5);
    assert_eq!(log.history(), [2, 3, 4]);
}

#[test]
fn cluster_upgraded_through_0_2_0_keeps_the_state_of_0_2_0() {
    let mut log = Log::new(json!({}));
    log.append(json!({"AddHistory": {"row": row(1, 150)}}));
    log.append(json!({"PatchConfig": {"patch": {"slots": {"a": null}}}}));
    log.promote(3);
    assert_ne!(log.state, log.state_of_0_2);
    for (id, version) in [(1, "0.2.0"), (2, "0.2.0"), (1, "0.3.0"), (2, "0.3.0")] {
        log.upgrade(id, version);
        assert_eq!(log.state, log.state_of_0_2);
    }
}

#[test]
fn legacy_history_is_dropped_while_a_member_runs_0_2_0() {
    let mut log = Log::new(json!({}));
    log.upgrade(1, "0.2.0");
    log.upgrade(2, "0.3.0");
    // A snapshot of 0.1.0 contained this row.
    log.state.history.push(serde_json::from_value(row(1, 150)).expect("a row"));
    log.promote(3);
    assert_eq!(log.history(), [2]);
}

#[test]
fn snapshot_is_requested_once_after_the_upgrade() {
    let mut log = Log::new(json!({}));
    assert!(!log.applier.take_snapshot_request());
    log.upgrade(1, "0.3.0");
    assert!(log.applier.take_snapshot_request());
    log.upgrade(2, "0.3.0");
    assert!(!log.applier.take_snapshot_request());
}

#[test]
fn ignored_pause_does_not_invalidate_legacy_failover() {
    let mut log = Log::new(json!({"pause": true}));
    log.append(json!({"PatchConfig": {"patch": {"loop_wait": 2}}}));
    log.append(json!({"LeaseOver": {"epoch": 1, "reason": ""}}));
    log.append(grant(2, 2, "lead"));
    assert_eq!(log.state.leader(), Some("n2"));
}

#[test]
fn scheduled_switchover_ended_by_0_1_0_does_not_return() {
    for candidate in [None, Some("n2")] {
        let mut log = Log::new(json!({}));
        let request = json!({"leader": "n1", "candidate": candidate, "scheduled_at": "2099"});
        log.append(json!({"SetFailover": {"request": request}}));
        let release = json!({"epoch": 1, "reason": "", "shutdown": null, "hand_over_to": null});
        log.append(json!({"Release": release}));
        assert_eq!(log.state.failover.is_some(), candidate.is_some());
        log.append(grant(2, 1, "lead"));
        assert_eq!(log.state.failover, None);
    }
}

#[test]
fn current_entry_before_first_version_report_uses_current_rules() {
    let mut log = Log::new(json!({}));
    for ttl_ms in [6000, 7000] {
        log.append(json!({"Retime": {"epoch": 1, "ttl_ms": ttl_ms, "expected": 0}}));
    }
    assert_eq!(log.state.lease.map(|lease| lease.ttl_ms), Some(6000));
}
