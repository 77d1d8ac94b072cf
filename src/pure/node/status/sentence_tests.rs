//! Tests the status message for each condition that has a specific text.
use super::*;
use crate::cluster::state::{Initialize, InitializeFailure, Lease, Member, Purpose};
use crate::postgres::wal::lsn::Lsn;

static UNKNOWN: DataDirectory = DataDirectory::Unknown;

fn status_facts(state: State, cluster: &ClusterState) -> StatusFacts<'_> {
    super::tests::status_facts(state, cluster, &UNKNOWN)
}

/// Returns n1's status message while n2 is the leader, or without a leader if `is_led` is false.
fn status_message(is_led: bool, state: State, modify: impl FnOnce(&mut StatusFacts)) -> String {
    let members = [(2, Member { name: "n2".into(), ..Member::default() })].into();
    let lease = is_led.then(|| Lease::new(2, 1, 2_000, Purpose::Lead));
    let initialize = Initialize::Done { system_identifier: String::from("7") };
    let cluster = ClusterState { members, lease, initialize, ..ClusterState::default() };
    let mut seen = status_facts(state, &cluster);
    modify(&mut seen);
    seen.message()
}

#[test]
fn serving_node_reports_its_role() {
    let secondary = "no action. I am (n1), a secondary, and following a leader (n2)";
    assert_eq!(status_message(true, State::Following, |_| {}), secondary);
    let standby = "no action. I am (n1), the standby leader with the lock";
    assert_eq!(status_message(true, State::StandbyLeading, |_| {}), standby);
    let trouble = status_message(true, State::StandbyLeading, |status_facts| {
        status_facts.remote_problem = Some("no slot")
    });
    assert_eq!(trouble, format!("{standby}; no slot"));
    let failsafe =
        status_message(true, State::Leading, |status_facts| status_facts.failsafe = true);
    assert!(failsafe.starts_with("continue to run as a leader because failsafe"));
    let replica =
        status_message(true, State::Following, |status_facts| status_facts.failsafe = true);
    assert_eq!(replica, secondary, "the replica has only made a promise");
}

#[test]
fn non_serving_node_reports_what_it_waits_for() {
    assert_eq!(status_message(true, State::Building, |_| {}), "building; the leader is n2");
    assert_eq!(status_message(false, State::Building, |_| {}), "building; there is no leader");
    let fresh = status_message(false, State::Building, |status_facts| {
        (status_facts.has_quorum, status_facts.had_quorum) = (false, false);
    });
    assert_eq!(fresh, "building; there is no leader", "there has never been a majority");
}

#[test]
fn cluster_creation_reports_progress_or_failure() {
    let failure = InitializeFailure {
        node: "n2".into(),
        reason: "no room".into(),
        attempts: 3,
        at: String::new(),
    };
    let cluster = ClusterState { initialize_failure: Some(failure), ..ClusterState::default() };
    let failed =
        StatusFacts { postmaster_alive: false, ..status_facts(State::WaitingToRetry, &cluster) };
    let wanted = "waiting_to_retry; could not create the cluster on n2 (attempt 3): no room";
    assert_eq!(failed.message(), wanted);
    let progress = RecoveryProgress { lsn: Lsn(16), ..RecoveryProgress::default() };
    let initialize = Initialize::Done { system_identifier: String::from("7") };
    let later = ClusterState { initialize, ..cluster.clone() };
    let waits = StatusFacts { cluster: &later, ..failed };
    assert_eq!(
        waits.message(),
        "waiting_to_retry; there is no leader",
        "another node has created the cluster"
    );
    let recovers = StatusFacts { state: None, recovery: Some(&progress), ..failed };
    assert_eq!(recovers.message(), "starting; recovery, at 0/10");
}

#[test]
fn overdue_start_reports_why_it_continues() {
    let said =
        |state| status_message(true, state, |status_facts| status_facts.start_is_overdue = true);
    assert!(said(State::Recovering).contains("failover is not possible"));
    let in_time = self::status_message(true, State::Recovering, |_| {});
    assert_eq!(in_time, "recovering; the leader is n2");
    assert!(said(State::Restarting).contains("failover is not possible"));
    assert!(said(State::Leading).contains("the leader with the lock"));
}
