//! Tests the record of the lease of n2, after which all daemons restart.
use super::shortfall_tests::{absent, primary_at, release};
use super::tests::{Case, report};
use super::*;
use crate::cluster::facts::Phase;
use crate::cluster::facts::sql::SqlFailure;
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::state::{Lease, Purpose};
use crate::consensus::election::ending::{Ending, with_record};
use crate::postgres::state::Role;
use crate::postgres::wal::lsn::Lsn;

/// The stored form of version 0.7.0.
const ENTRY: &str = r#"{"EndLease": {
    "command": {"Release": {"epoch": 4, "reason": "r", "shutdown": null, "hand_over_to": null,
        "carried_out": false}},
    "end": {"epoch": 4, "holder": "n2", "cause": "disk_full", "ttl_ms": 6000, "position": null,
        "clean": false, "observed": {"position": [3, 900], "is_outdated": false,
        "was_leaving": false, "had_outage": false, "was_recovering": true, "was_down": false}}}}"#;

/// Lets n2 hold the lease and send `reports`, a minute apart.
fn led(mut case: Case, reports: &[Facts]) -> Case {
    let cluster = &mut case.example.cluster;
    cluster.lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
    for member in cluster.members.values_mut() {
        member.key = Some(NodeKey([7; 32]));
    }
    for (minute, facts) in (0..).zip(reports) {
        case.seen.observe(&case.example.at(minute * 60_000), facts);
    }
    case
}

/// Commits the entry for `command`, and restarts all daemons, which apply that entry again.
fn restarted_after(mut case: Case, command: Command) -> Case {
    let entry = with_record(&case.example.at(0), &case.seen, command);
    case.seen = LeaderSeen::default();
    case.seen.record_end(Ending::of(&case.example.cluster, &entry).map(|it| it.end));
    assert_eq!(case.example.cluster.apply_of(2, 9, entry), Outcome::Done);
    case
}

/// Replaces the applied entries by a snapshot.
fn compacted(mut case: Case) -> Case {
    let snapshot = serde_json::to_vec(&case.example.cluster).expect("the state is serializable");
    case.example.cluster = serde_json::from_slice(&snapshot).expect("the snapshot is readable");
    case.seen.record_end(None);
    case
}

fn expiry(position: u64) -> Command {
    let reason = Cause::Unreachable.expiry_reason("n2", 6_000, "");
    let last = Some(LastLeader { epoch: 4, on: 3, at: Lsn(position), left: None });
    Command::LeaseOver { epoch: 4, reason, last, judged_at: None }
}

/// Promise P2.
#[test]
fn restart_does_not_end_the_wait_for_a_primary() {
    let (sql_failure, role) = (Some(SqlFailure::default()), Role::Primary);
    let silent = Facts { sql_failure, role, postmaster_alive: true, ..report(2, PgState::Running) };
    let silenced = restarted_after(led(absent(), &[primary_at(500), silent]), expiry(500));
    assert_eq!(silenced.wait_s(), Some(300));
    let leaving = Facts { leaving: true, ..primary_at(900) };
    let stopped = restarted_after(led(absent(), &[leaving]), expiry(900));
    assert_eq!(stopped.wait_s(), Some(300));
}

/// Promise P2.
#[test]
fn position_of_failed_primary_survives_restart() {
    let wait_s = |position| {
        let case = led(absent(), &[primary_at(position)]);
        compacted(restarted_after(case, release(4, Cause::DiskFull, None))).wait_s()
    };
    assert_eq!([900, 8 << 20].map(wait_s), [Some(0), None], "n1 is at 500");
}

#[test]
fn restart_gives_no_second_timeout_to_primary_that_failed_to_recover() {
    let recovering = Facts { phase: Phase::Recovering, ..report(2, PgState::Starting) };
    let case = led(Case::new("n2", 501, false), &[recovering]).with_wal_end(501);
    let case = restarted_after(case, release(4, Cause::StartFailed, None));
    assert_eq!(compacted(case).wait_s(), Some(0));
}

/// A cluster that was upgraded while it was stopped has its old versions, and may have no keys.
#[test]
fn every_end_is_recorded_whatever_the_recorded_versions() {
    for version in ["0.1.0", "0.2.0", "0.10.0"] {
        for command in [release(4, Cause::DaemonStopped, Some(948)), expiry(900)] {
            let mut case = led(absent(), &[primary_at(900)]);
            for member in case.example.cluster.members.values_mut() {
                (member.version, member.key) = (version.into(), None);
            }
            let entry = with_record(&case.example.at(0), &case.seen, command);
            let cluster = &mut case.example.cluster;
            assert_eq!(cluster.check_command_supported(&entry), Ok(()), "{version}");
            assert_eq!(cluster.apply_of(2, 9, entry), Outcome::Done, "{version}");
            assert_eq!(cluster.lease_end.as_ref().map(|end| end.epoch), Some(4), "{version}");
        }
    }
}

#[test]
fn record_of_an_unfinished_bootstrap_has_no_observations() {
    let mut case = led(absent(), &[primary_at(900)]);
    case.example.cluster.lease = Some(Lease::new(2, 4, 6_000, Purpose::Initialise));
    let end = restarted_after(case, expiry(900)).example.cluster.lease_end;
    assert_eq!(end.map(|end| end.observed), Some(Default::default()));
}

#[test]
fn record_is_stored_only_with_the_end_of_its_lease() {
    let entry: Command = serde_json::from_str(ENTRY).expect("the entry is readable");
    assert_eq!(serde_json::to_value(&entry).ok(), serde_json::from_str(ENTRY).ok());
    let Command::EndLease { command, end } = entry else { panic!("the entry ends a lease") };
    let is_stored = |origin, command: &Command, end: &LeaseEnd| {
        let mut cluster = led(absent(), &[]).example.cluster;
        let entry = Command::EndLease { command: Box::new(command.clone()), end: end.clone() };
        let outcome = cluster.apply_of(origin, 9, entry);
        assert_eq!(outcome == Outcome::Done, cluster.lease.is_none());
        cluster.feature_level() == "0.7.0"
    };
    assert!(is_stored(2, &command, &end));
    assert!(!is_stored(1, &command, &end), "only the holder releases its lease");
    let late = release(3, Cause::DiskFull, None);
    let late_end = LeaseEnd { epoch: 3, ..end.clone() };
    assert!(!is_stored(2, &late, &late_end));
    assert!(!is_stored(2, &command, &late_end));
}
