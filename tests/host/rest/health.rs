//! Tests the health check matrix, which has one row per node state and one column per path.
use serde_json::json;
use surus_pure::api::health::{self, probe};
use surus_pure::cluster::NEVER;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::facts::sql::SqlFailure;
use surus_pure::cluster::state::{Lease, Pause, Purpose};
use surus_pure::config::SynchronousMode;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::wal::lsn::Lsn;

use super::node::{LEADER_LSN, NOW, Node, leader, replica};

const PATHS: [&str; 10] = [
    "/primary",
    "/leader",
    "/standby-leader",
    "/replica",
    "/read-only",
    "/health",
    "/sync",
    "/async",
    "/quorum",
    "/readiness",
];

fn code(node: &Node, path: &str) -> u16 {
    code_with_query(node, path, &[])
}

fn code_with_query(node: &Node, path: &str, query: &[(&str, &str)]) -> u16 {
    let query: Vec<_> = query.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    if path == "/readiness" {
        return if probe::readiness(&node.snapshot(), &query) { 200 } else { 503 };
    }
    health::code(&node.snapshot(), path, &query)
}

/// Checks one row of the matrix. `+` means 200, `-` means 503, and `.` is not checked.
fn assert_row(situation: &str, node: &Node, wanted: &str) {
    for (path, wanted) in PATHS.iter().zip(wanted.split_whitespace()) {
        let code = code(node, path);
        match wanted {
            "+" => assert_eq!(code, 200, "{situation}: {path}"),
            "-" => assert_eq!(code, 503, "{situation}: {path}"),
            _ => {}
        }
    }
    assert!(probe::liveness(&node.snapshot()), "{situation}: /liveness");
}

fn standby_leader() -> Node {
    let mut node = leader().standby_cluster();
    node.facts().role = Role::StandbyLeader;
    node.sql().in_recovery = true;
    node
}

#[test]
fn primary_past_deadline_of_guard_and_lease_is_suspended() {
    let mut node = leader();
    (node.facts().phase, node.facts().postmaster_alive) = (Phase::Leading, true);
    node.local.guard.deadline = Some(NOW);
    assert_row("the guard's deadline is outdated", &node, "+ + - - + + - - - +");
    for deadline in [Some(NOW), None] {
        node.view.lease.deadline = deadline;
        assert_row("suspended", &node, "- - - - - - - - - -");
        assert_eq!(node.snapshot().state_text(), "suspended");
    }
    node.facts().disk_hangs = true;
    assert_eq!(node.snapshot().state_text(), "running");
}

/// Spec: TG-7.
#[test]
fn health_endpoints_match_matrix() {
    //                          primary leader stdby-l replica r-only health sync async quorum ready
    assert_row("leader, running", &leader(), "+ + - - + + - - - +");
    for state in [PgState::Crashed, PgState::Starting, PgState::Stopping] {
        // The only difference from Patroni: a write path never returns 200 while writes are
        // impossible.
        assert_row("leader, PostgreSQL down", &leader().down(state), "- + - - - - - - - +");
    }
    assert_row(
        "leader, PostgreSQL not responding",
        &leader().down(PgState::Running),
        "- + - - - - - - - +",
    );
    let mut busy = leader().down(PgState::Running);
    let text = String::from("it did not answer in time");
    busy.facts().sql_failure = Some(SqlFailure { text, denied: false });
    assert_row("leader, too busy to answer the status query", &busy, "+ + - - . . - - - +");
    let (mut stalled, mut locked_out) = (leader(), replica());
    (stalled.facts().disk_hangs, locked_out.facts().postmaster_hangs) = (true, true);
    assert_row("leader that keeps its lease in a stall", &stalled, "+ + - - + - - - - +");
    assert_row("replica whose clients cannot work", &locked_out, "- - - - - - - - - .");
    assert_row("standby leader", &standby_leader(), "- + + - + + - - - +");
    let stopping = standby_leader().down(PgState::Stopping);
    assert_row("standby leader that shuts down", &stopping, "- + - - - - - - - .");
    let mut granted = standby_leader();
    granted.facts().role = Role::Replica;
    assert_row("standby leader, role not updated yet", &granted, "- + + - + + - - - +");
    assert_row(
        "leader that must become a standby leader",
        &leader().standby_cluster(),
        "- + - - - + - - - +",
    );
    assert_row("async replica", &replica(), "- - - + + + - + - +");
    let sync = replica().synchronous(SynchronousMode::On, &["pg1"]);
    assert_row("sync standby", &sync, "- - - + + + + - - +");
    let quorum = replica().synchronous(SynchronousMode::Quorum, &["pg1"]);
    assert_row("quorum standby", &quorum, "- - - + + + - - + +");
    let mut unbalanced = replica();
    unbalanced.tag("noloadbalance", json!(true));
    assert_row("noloadbalance", &unbalanced, "- - - - - + - - - +");
    let mut waiting = replica();
    waiting.sql().replication_state = None;
    assert_row("walreceiver not streaming", &waiting, "- - - + + + . . . -");
    assert_row("view older than ttl", &replica().stale(), "- - - + + + - - - +");
    let mut disconnected = replica().stale();
    disconnected.sql().latest_end_lsn = Default::default();
    assert_row("view older than ttl, no walreceiver", &disconnected, "- - - + + + - - - -");
    for state in [PgState::Stopped, PgState::CreatingReplica] {
        assert_row("replica down", &replica().down(state), "- - - - - - - - - -");
    }
    let former = leader().leaderless().down(PgState::Stopped);
    assert_row("former leader, stopped", &former, "- - - - - - - - - -");
}

#[test]
fn expired_lease_fails_leader_checks() {
    let node = leader();
    let code = |now| health::code(&node.snapshot_at(now), "/primary", &[]);
    assert_eq!(code(NOW + 12_299), 200);
    assert_eq!(code(NOW + 12_300), 503);
    let mut lost = leader();
    lost.view.lease.held = false;
    assert_eq!(self::code(&lost, "/primary"), 503);
    assert_eq!(self::code(&lost, "/leader"), 503);
}

/// The node's data may still be discarded.
#[test]
fn bootstrapping_node_is_not_primary() {
    let mut node = leader();
    node.view.cluster.lease = Some(Lease::new(1, 1, 30_000, Purpose::Initialise));
    assert_eq!((code(&node, "/primary"), code(&node, "/leader")), (503, 503));
}

#[test]
fn quorum_view_stays_fresh_for_ttl() {
    let node = replica();
    let is_fresh = |later| node.snapshot_at(NOW + later).fresh();
    assert!(is_fresh(28_999) && !is_fresh(29_000));
}

/// During a pause no other member is granted the lease. Losing the quorum therefore takes no server
/// out of service, even if the daemon has restarted since.
/// Spec: PA-17.
#[test]
fn paused_primary_passes_check_without_quorum() {
    let mut node = leader().stale();
    node.view.lease = Default::default();
    assert_eq!(code(&node, "/primary"), 503);
    node.view.cluster.pause = Some(Pause::default());
    assert_eq!(code(&node, "/primary"), 200);
    node.view.cluster.pause = Some(Pause { resumed: Some(9), ..Pause::default() });
    assert_eq!(code(&node, "/primary"), 503, "the pause is about to end");
    let mut other = replica().stale();
    other.view.cluster.pause = Some(Pause::default());
    assert_eq!(code(&other, "/leader"), 503, "the replica does not hold the lease");
}

/// The operator declared the leader down, so its lease expires during the pause and another member
/// becomes leader.
/// Spec: PA-40.
#[test]
fn replaced_primary_fails_check_without_quorum() {
    let is_primary = |mut node: Node, leader_is_down| {
        node.view.lease.deadline = Some(NEVER);
        node.view.cluster.pause = Some(Pause { leader_is_down, ..Pause::default() });
        code(&node, "/primary") == 200
    };
    let epoch = leader().view.cluster.lease.map(|lease| lease.epoch);
    assert!(is_primary(leader().stale(), None) && !is_primary(leader().stale(), epoch));
    assert!(is_primary(leader(), epoch), "the leader is actually up and has not handed over yet");
}

#[test]
fn leader_in_recovery_fails_write_checks() {
    let mut node = leader();
    node.sql().in_recovery = true;
    for path in ["/", "/primary", "/read-write", "/master"] {
        assert_eq!(code(&node, path), 503, "{path}");
    }
    assert_eq!(code(&node, "/leader"), 200);
}

#[test]
fn paths_match_keywords_as_substrings_and_names_exactly() {
    for path in ["/", "//", "/master", "/read-write", "/xmaster/foo", "/primary/", "/leader"] {
        assert_eq!(code(&leader(), path), 200, "{path}");
        assert_eq!(code(&replica(), path), 503, "{path}");
    }
    for path in ["/replicaXYZ", "/replica/", "/read-only", "/asynchronous", "/healthy"] {
        assert_eq!(code(&replica(), path), 200, "{path}");
    }
    let sync = replica().synchronous(SynchronousMode::On, &["pg1"]);
    for path in ["/synchronous", "//sync", "/read-only-sync", "/read-only-synchronous"] {
        assert_eq!(code(&sync, path), 200, "{path}");
        assert_eq!(code(&replica(), path), 503, "{path}");
    }
    let quorum = replica().synchronous(SynchronousMode::Quorum, &["pg1"]);
    assert_eq!(code(&quorum, "/read-only-quorum"), 200);
    assert_eq!(code(&sync, "/read-only-quorum"), 503);
    for path in ["/sync/", "/async/", "/nonsense", "/patroni", "/cluster", ""] {
        assert_eq!(code(&sync, path), 503, "{path}");
    }
    for path in ["/read-only-sync", "/read-only-quorum"] {
        assert_eq!(code(&leader(), path), 200, "{path}");
    }
    assert_eq!(code(&standby_leader(), "/standby_leader"), 200);
}

#[test]
fn lag_is_measured_against_highest_known_lsn() {
    let mut node = replica();
    node.sql().replay_lsn.0 = LEADER_LSN.0 - 2048;
    for (lag, wanted) in
        [("2048", 200), ("2047", 503), ("2kB", 200), ("1kB", 503), ("x", 200), ("-1", 503)]
    {
        assert_eq!(code_with_query(&node, "/replica", &[("lag", lag)]), wanted, "lag={lag}");
    }
    assert_eq!(code_with_query(&leader(), "/primary", &[("lag", "-1")]), 200);
    // The leader reports its LSN more often than PostgreSQL is polled. The difference is not lag.
    let leader_sql = node
        .view
        .facts
        .get_mut(&1)
        .expect("pg0")
        .facts
        .sql
        .as_mut()
        .expect("the leader has SQL facts");
    leader_sql.flush_lsn.0 += 1 << 30;
    assert_eq!(code_with_query(&node, "/replica", &[("lag", "2048")]), 200);
    node.sql().replication_state = None;
    assert_eq!(
        code_with_query(&node, "/replica", &[("lag", "2048")]),
        503,
        "the replica no longer receives WAL"
    );
}

/// Otherwise a cascading replica would appear current when it has caught up with a lagging
/// upstream, and clients would read data that is hours old.
#[test]
fn cascading_replica_lag_includes_upstream_lag() {
    let mut node = replica();
    let own = node.view.cluster.members.get_mut(&2).expect("pg1");
    own.tags.insert("replicatefrom".into(), json!("pg2"));
    let at = Lsn(LEADER_LSN.0 - (5 << 20));
    for id in [2, 3] {
        let facts = &mut node.view.facts.get_mut(&id).expect("a member").facts;
        let sql = facts.sql.as_mut().expect("the member has SQL facts");
        (sql.receive_lsn, sql.replay_lsn) = (at, at);
    }
    node.sql().latest_end_lsn = at;
    let lag_codes =
        |node: &Node| ["1MB", "6MB"].map(|lag| code_with_query(node, "/replica", &[("lag", lag)]));
    assert_eq!(lag_codes(&node), [503, 200]);
    let upstream = node.view.facts.get_mut(&3).expect("pg2").facts.sql.as_mut();
    upstream.expect("the upstream has SQL facts").replication_state = None;
    assert_eq!(lag_codes(&node), [503, 200], "the upstream receives no WAL itself");
    let upstream = node.view.facts.get_mut(&3).expect("pg2").facts.sql.as_mut();
    upstream.expect("the upstream has SQL facts").in_recovery = false;
    assert_eq!(
        lag_codes(&node),
        [200, 200],
        "the upstream was promoted manually, so the replica follows the leader"
    );
}

/// Spec: TG-9.
#[test]
fn replication_state_and_tags_must_match() {
    let mut node = replica();
    node.tag("rack", json!("A"));
    node.tag("weight", json!(1.4));
    let ask = |query: &[(&str, &str)]| code_with_query(&node, "/replica", query);
    assert_eq!(ask(&[("replication_state", "streaming")]), 200);
    assert_eq!(ask(&[("replication_state", "in archive recovery")]), 503);
    assert_eq!(ask(&[("tag_clonefrom", "true"), ("tag_rack", "A")]), 200);
    assert_eq!(ask(&[("tag_weight", "1.4")]), 200);
    assert_eq!(ask(&[("tag_rack", "a")]), 503);
    assert_eq!(ask(&[("tag_missing", "x")]), 503);
    let empty = [("tag_missing", ""), ("replication_state", "")];
    assert_eq!(ask(&empty), 200, "a template may leave the values empty");
    assert_eq!(code_with_query(&node, "/health", &[("tag_rack", "B")]), 503);
    assert_eq!(code_with_query(&leader(), "/primary", &[("tag_rack", "B")]), 200);
    assert_eq!(code_with_query(&leader(), "/leader", &[("tag_rack", "B")]), 200);
}

#[test]
fn readiness_honors_lag_and_mode() {
    let mut node = replica();
    node.sql().replay_lsn.0 = LEADER_LSN.0 - 2_000_000;
    assert_eq!(code(&node, "/readiness"), 503);
    assert_eq!(code_with_query(&node, "/readiness", &[("lag", "2MB")]), 200);
    assert_eq!(code_with_query(&node, "/readiness", &[("mode", "write")]), 200);
    assert_eq!(code_with_query(&node, "/readiness", &[("mode", "other")]), 503);
}

#[test]
fn liveness_fails_when_view_stops_updating() {
    let live = |node: &Node, later| probe::liveness(&node.snapshot_at(NOW + later));
    assert!(live(&leader(), 39_999) && !live(&leader(), 40_000));
    assert!(live(&replica(), 69_999) && !live(&replica(), 70_000));
    // A container platform would terminate PostgreSQL together with the daemon.
    let mut paused = leader();
    paused.view.cluster.pause = Some(Pause::default());
    assert!(live(&paused, 40_000) && !probe::is_making_progress(&paused.snapshot_at(NOW + 40_000)));
}
