//! Tests what other nodes derive from a node's facts.
use super::*;
use crate::postgres::wal::timeline_history::Switch;

/// Every report is allocated, sent and stored separately, so it should stay below two
/// kilobytes. The reference counts take 16 bytes.
#[test]
fn facts_take_less_than_two_kilobytes() {
    let bytes = size_of::<Facts>() + 16;
    assert!(bytes <= 1856, "{bytes}: box large, rarely used fields");
}

/// Neither a password that was changed outside Surus nor one slow response may remove the primary
/// from all load balancers.
#[test]
fn primary_with_failed_monitoring_query_is_writable() {
    let failure = SqlFailure { text: "FATAL: no (SQLSTATE 28P01)".into(), denied: true };
    let mut facts = Facts {
        state: PgState::Running,
        role: Role::Primary,
        postmaster_alive: true,
        sql_failure: Some(failure),
        ..Facts::default()
    };
    assert!(facts.is_writable());
    facts.role = Role::Replica;
    assert!(!facts.is_writable());
    facts.role = Role::Primary;
    facts.sql_failure.as_mut().expect("one").denied = false;
    assert!(facts.is_writable(), "the lease and the guard decide when it must stop writing");
    facts.sql_failure = None;
    assert!(!facts.is_writable(), "a starting or stopping server accepts no connections");
}

/// A concurrent restart or reinitialize request is refused with the name of the task in progress.
#[test]
fn only_busy_phases_have_a_task() {
    for phase in [Phase::Idle, Phase::Leading, Phase::LeadingStandby, Phase::Following] {
        assert_eq!(phase.task(), None, "{phase:?}");
    }
    assert_eq!(Phase::Rebuilding.task(), Some("reinitialize"));
    assert_eq!(Phase::Recovering.task(), Some("restart"));
}

#[test]
fn only_running_server_outside_recovery_is_writable() {
    let is_writable = |state, in_recovery| {
        let sql = Some(SqlFacts { in_recovery, ..SqlFacts::default() });
        Facts { state, sql, ..Facts::default() }.is_writable()
    };
    assert!(is_writable(PgState::Running, false));
    assert!(!is_writable(PgState::Running, true) && !is_writable(PgState::Stopping, false));
    let failure = Some(SqlFailure::default());
    let silent = Facts {
        state: PgState::Running,
        role: Role::Primary,
        sql_failure: failure,
        ..Facts::default()
    };
    assert!(!silent.is_writable(), "the postmaster has exited");
}

#[test]
fn server_in_recovery_reports_no_leader_position() {
    let at = |in_recovery| {
        let left = Some(Switch { timeline: 2, at: Lsn(500) });
        let (timeline, flush_lsn) = (3, Lsn(700));
        let sql = SqlFacts { in_recovery, timeline, flush_lsn, left, ..SqlFacts::default() };
        Facts { sql: Some(sql), ..Facts::default() }.as_leader(4)
    };
    let left = Some(Switch { timeline: 2, at: Lsn(500) });
    assert_eq!(at(false), LastLeader { epoch: 4, on: 3, at: Lsn(700), left });
    assert_eq!(at(true), LastLeader { epoch: 4, ..LastLeader::default() });
}

#[test]
fn data_directory_display_describes_contents() {
    let present = |was_primary| DataDirectory::Present {
        system_identifier: String::from("77"),
        timeline: 3,
        lsn: Lsn(16),
        was_primary,
        clean: true,
    };
    let broken = DataDirectory::Broken { problem: String::from("cut off") };
    for (data, expected) in [
        (DataDirectory::Unknown, "contents that have not been inspected"),
        (DataDirectory::Empty, "nothing"),
        (DataDirectory::Incomplete, "incomplete data"),
        (broken, "damaged data (cut off)"),
        (present(true), "a primary's data (system identifier 77, timeline 3, 0/10)"),
        (present(false), "a standby's data (system identifier 77, timeline 3, 0/10)"),
    ] {
        assert_eq!(data.to_string(), expected);
    }
    assert!(Phase::Leading.serves() && Phase::Following.serves() && !Phase::Promoting.serves());
}
