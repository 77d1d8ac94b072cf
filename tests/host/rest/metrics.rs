//! `GET /metrics`.
use serde_json::{Value, json};
use surus_pure::api::{cluster, events, metrics};
use surus_pure::cluster::facts::BuildProgress;
use surus_pure::cluster::facts::sql::Slot;
use surus_pure::cluster::failover::data_loss::{Found, Loss};
use surus_pure::cluster::failover::phases::{LeaderChange, Phases};
use surus_pure::cluster::state::Pause;
use surus_pure::config::{Dynamic, ServerTls, SynchronousMode};
use surus_pure::postgres::state::PgState;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::Switch;

use super::node::{Node, leader, replica};

pub fn metric(node: &Node, name: &str) -> Option<String> {
    let text = metrics::text(&node.snapshot(), &[]);
    let start = format!("{name}{{scope=\"batman\",name=\"pg");
    let line = text.lines().find(|line| line.starts_with(&start))?;
    line.rsplit(' ').next().map(str::to_owned)
}

#[test]
fn metrics_reflect_node_state() {
    let value = |node: &Node, name: &str| metric(node, name).unwrap_or_default();
    let node = leader();
    assert_eq!(value(&node, "patroni_version"), "040104");
    assert_eq!(value(&node, "patroni_primary"), "1");
    assert_eq!(value(&node, "patroni_master"), "1", "for alerts written before Patroni 4");
    assert_eq!(value(&node, "patroni_xlog_location"), "67108960");
    assert_eq!(value(&node, "patroni_postmaster_start_time"), "1795332227.047734");
    assert_eq!(value(&node, "patroni_postgres_state"), "5");
    assert_eq!(value(&node, "surus_writable"), "1");
    let node = replica();
    assert_eq!(value(&node, "patroni_replica"), "1");
    assert_eq!(value(&node, "patroni_master"), "0");
    assert_eq!(value(&node, "patroni_postgres_streaming"), "1");
    assert_eq!(value(&node, "patroni_xlog_location"), "0");
    let down = replica().down(PgState::Running);
    assert_eq!(value(&down, "patroni_postgres_state"), "-1");
    assert_eq!(metric(&down, "patroni_postgres_streaming"), None);
    let running = [&node, &down].map(|node| value(node, "patroni_postgres_running"));
    assert_eq!(running, ["1", "0"]);
}

/// A node, a change to it, and the metrics that differ after the change.
type Changed = (Node, fn(&mut Node), &'static str);

/// Each alert is based on one metric and must fire only for its intended cause.
#[test]
fn each_fact_changes_only_its_metrics() {
    let changes: [Changed; 12] = [
        (leader(), |node| node.local.guard.armed = true, "surus_guard_armed 1"),
        (leader(), |node| node.local.guard.fenced_count = 2, "surus_guard_fenced_total 2"),
        (leader(), |node| node.view.raft.role = "leader".into(), "surus_raft_leader 1"),
        (leader(), |node| node.view.raft.term = 2, "surus_raft_term 2, surus_raft_terms_total 2"),
        (
            leader(),
            |node| node.view.raft.applied = 41,
            "surus_raft_applied_index 41, surus_raft_applied_entries_total 41",
        ),
        (leader(), |node| node.view.raft.fsync_count = 5, "surus_raft_fsync_total 5"),
        (leader(), |node| node.view.lease.held = false, "surus_writable 0, surus_lease_held 0"),
        (replica(), |node| node.sql().replay_paused = true, "patroni_xlog_paused 1"),
        (
            replica(),
            |node| node.view.raft.quorum_at = 1,
            "patroni_cluster_unlocked 1, surus_raft_quorum 0",
        ),
        (
            replica(),
            |node| node.sql().replication_state = Some("in archive recovery".into()),
            "patroni_postgres_streaming 0, patroni_postgres_in_archive_recovery 1",
        ),
        (
            replica(),
            |node| *node = node.clone().synchronous(SynchronousMode::On, &["pg1"]),
            "patroni_sync_standby 1",
        ),
        (
            replica(),
            |node| node.facts().build = Some(BuildProgress::default().into()),
            "surus_replica_build 1",
        ),
    ];
    let rows = |node: &Node| -> Vec<String> {
        let text = metrics::text(&node.snapshot(), &[]);
        let row = |line: &str| {
            let (name, rest) = line.split_once('{')?;
            Some(format!("{name} {}", rest.rsplit(' ').next()?))
        };
        text.lines().filter_map(row).collect()
    };
    for (before, change, wanted) in changes {
        let (mut after, known) = (before.clone(), rows(&before));
        change(&mut after);
        let new: Vec<_> = rows(&after).into_iter().filter(|row| !known.contains(row)).collect();
        assert_eq!(new.join(", "), wanted);
    }
}

#[test]
fn replay_lag_is_reported_only_where_it_is_known() {
    let mut node = replica();
    node.sql().replay_lsn.0 -= 4096;
    assert_eq!(metric(&node, "surus_replay_lag_bytes").as_deref(), Some("4096"));
    assert_eq!(metric(&node.down(PgState::Stopped), "surus_replay_lag_bytes"), None);
    assert_eq!(metric(&leader(), "surus_replay_lag_bytes"), None);
}

#[test]
fn slowest_raft_write_is_reported_in_seconds() {
    let mut node = leader();
    node.view.raft.fsync_max_us = 2_000_450;
    assert_eq!(metric(&node, "surus_raft_fsync_max_seconds").as_deref(), Some("2.000450"));
}

/// Spec: SEC-29.
#[test]
fn metrics_report_certificate_expiry() {
    let mut node = leader();
    let expiry_rows = |node: &Node| {
        let text = metrics::text(&node.snapshot(), &[]);
        let rows = text.lines().filter_map(|row| row.strip_prefix("surus_certificate_not_after{"));
        rows.map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(expiry_rows(&node), [""; 0]);
    node.local.rest_certificate_ends_at = Some(1_795_332_300);
    assert_eq!(expiry_rows(&node), [r#"scope="batman",name="pg0",file="rest.pem"} 1795332300"#]);
    node.config.restapi.tls = Some(ServerTls::default());
    node.view.raft.certificate_ends_at = Some(7);
    let files = ["restapi.certfile\"} 1795332300", "raft.tls.certfile\"} 7"];
    let wanted = files.map(|file| format!("scope=\"batman\",name=\"pg0\",file=\"{file}"));
    assert_eq!(expiry_rows(&node), wanted);
}

#[test]
fn leader_change_duration_is_reported_in_seconds() {
    let mut node = leader();
    let phases = Phases { writable: Some(1_050), ..Phases::default() };
    node.view.cluster.leader_changes.push(LeaderChange { phases, ..LeaderChange::default() });
    assert_eq!(metric(&node, "surus_leader_change_seconds").as_deref(), Some("1.050"));
}

/// Each of these metrics is easily confused with a similar one, and an alert depends on exactly one
/// of them.
#[test]
fn similar_metrics_report_distinct_facts() {
    let values = |node: &Node, names: [&str; 3]| {
        names.map(|name| metric(node, &format!("patroni_{name}")).unwrap_or_default())
    };
    let mut node = replica();
    (node.sql().receive_lsn, node.sql().replay_lsn) = (Lsn(9), Lsn(7));
    let positions = ["xlog_received_location", "xlog_replayed_location", "dcs_last_seen"];
    assert_eq!(values(&node, positions), ["9", "7", "1795332278"]);

    let failsafe = ["failsafe_mode_enabled", "failsafe_mode_is_active", "cluster_unlocked"];
    node.dynamic.failsafe_mode = true;
    assert_eq!(values(&node, failsafe), ["1", "0", "0"]);
    assert_eq!(values(&node.clone().leaderless(), failsafe), ["1", "0", "1"]);
    assert_eq!(
        values(&node.clone().stale(), failsafe),
        ["1", "0", "1"],
        "another member may be the leader by now"
    );
    node.view.lease.failsafe = true;
    assert_eq!(values(&node, failsafe), ["1", "1", "0"]);

    let mut node = leader();
    let work = ["pending_restart", "is_paused", "failover_priority"];
    assert_eq!(values(&node, work), ["0", "0", "1"]);
    node.facts().pending_restart.insert("max_connections".into(), json!({}));
    node.view.cluster.pause = Some(Pause::default());
    node.tag("failover_priority", json!(5));
    assert_eq!(values(&node, work), ["1", "1", "5"]);
}

/// Spec: SL-46.
#[test]
fn unready_logical_slots_on_replica_are_counted() {
    let mut node = replica();
    let count = |node: &Node| {
        let body = cluster::body(&node.snapshot());
        let reported =
            |name: &str| body["surus"]["members"][name]["logical_slots_not_ready"].as_u64();
        ["pg0", "pg1"].map(reported)
    };
    assert_eq!(count(&node), [None, None]);
    let logical = json!({"type": "logical", "database": "d", "plugin": "pgoutput"});
    let slots = json!({"slots": {"cdc": logical, "audit": logical, "backup": null}});
    node.dynamic = Dynamic::from_value(Some(&slots));
    assert_eq!(count(&node), [None, Some(2)], "the leader already has the slots");
    let restarts = |node: &Node| {
        let body = cluster::body(&node.snapshot());
        body["surus"]["members"]["pg1"]["slots_need_restart"].clone()
    };
    assert_eq!(restarts(&node), json!([]), "the replica restarts automatically");
    node.dynamic.restarts_for_slots = false;
    assert_eq!(restarts(&node), json!(["cdc", "audit"]));
    node.sql().slots = vec![Slot { name: "cdc".into(), ..Slot::default() }];
    assert_eq!(restarts(&node), json!(["audit"]));
    node.facts().logical_slots_ready = 1;
    assert_eq!(count(&node), [None, Some(1)]);
    node.tag("nofailover", json!(true));
    assert_eq!(count(&node), [None, None], "no consumer will ever fail over to this member");
}

/// Without strict mode commits do not block, so only this report reveals the condition.
/// Spec: QC-21.
#[test]
fn unprotected_commits_are_reported() {
    let reported = |node: &Node| {
        let own = cluster::body(&node.snapshot())["surus"]["no_synchronous"].clone();
        (own.as_str().map(str::to_owned), metric(node, "surus_commits_unprotected"))
    };
    let is = |flag: &str| Some(flag.to_owned());
    assert_eq!(reported(&leader()), (None, is("0")), "synchronous mode is off");
    assert_eq!(reported(&leader().synchronous(SynchronousMode::On, &["pg1"])), (None, is("0")));
    let mut without_standby = leader().synchronous(SynchronousMode::On, &[]);
    let text = "commits are stored on only one machine: there is no synchronous standby";
    assert_eq!(reported(&without_standby), (is(text), is("1")));
    assert_eq!(metric(&without_standby, "surus_commits_blocked"), is("0"));
    let mut waiting = leader();
    waiting.facts().waiting_commits = Some(1);
    assert_eq!(metric(&waiting, "surus_commits_blocked"), is("1"), "the mode is irrelevant");
    without_standby.dynamic.synchronous_mode_strict = true;
    assert_eq!(metric(&without_standby, "surus_commits_blocked"), is("1"));
    let text = "commits are blocked: there is no synchronous standby";
    assert_eq!(reported(&without_standby), (is(text), is("0")));
}

/// Spec: PA-53.
#[test]
fn resume_waiting_for_leader_is_exposed_as_metric() {
    let mut node = replica();
    assert_eq!(metric(&node, "surus_resume_waits").as_deref(), Some("0"));
    node.view.cluster.pause = Some(Pause { resumed: Some(7), ..Pause::default() });
    assert_eq!(metric(&node, "surus_resume_waits").as_deref(), Some("1"));
}

#[test]
fn lost_wal_is_reported_as_event_and_total() {
    let mut node = leader();
    assert_eq!(metric(&node, "surus_lost_wal_bytes_total").as_deref(), Some("0"));
    let loss = |timeline, bytes, found| {
        let left = Switch { timeline, at: Lsn(7) };
        Loss { at: "2026-11-22T07:00:00+00:00".into(), left, bytes, found }
    };
    let found = Some(Found { member: "pg1".into(), commits: 2 });
    node.view.cluster.losses = vec![loss(1, 300, found), loss(2, 44, None)];
    assert_eq!(metric(&node, "surus_lost_wal_bytes_total").as_deref(), Some("344"));
    let reported = events::body(&node.snapshot());
    let reported =
        reported.as_array().into_iter().flatten().filter(|event| event["kind"] == "loss");
    let reported: Vec<_> = reported.map(|event| (&event["bytes"], &event["commits"])).collect();
    assert_eq!(reported, [(&json!(300), &json!(2)), (&json!(44), &Value::Null)]);
}

#[test]
fn every_series_has_help_and_type_in_patroni_order() {
    let text = metrics::text(&leader().snapshot(), &[]);
    let names: Vec<&str> = text
        .lines()
        .filter(|line| line.starts_with("patroni_"))
        .filter_map(|line| line.split('{').next())
        .collect();
    let wanted = "patroni_version patroni_postgres_running patroni_postmaster_start_time \
        patroni_primary patroni_master patroni_xlog_location patroni_standby_leader \
        patroni_replica patroni_sync_standby patroni_quorum_standby patroni_xlog_received_location \
        patroni_xlog_replayed_location patroni_xlog_replayed_timestamp patroni_xlog_paused \
        patroni_postgres_streaming patroni_postgres_in_archive_recovery \
        patroni_postgres_server_version patroni_cluster_unlocked patroni_failsafe_mode_is_active \
        patroni_failsafe_mode_enabled patroni_failsafe_member patroni_postgres_timeline \
        patroni_dcs_last_seen patroni_pending_restart patroni_is_paused patroni_postgres_state \
        patroni_failover_priority";
    assert_eq!(names, wanted.split_whitespace().collect::<Vec<_>>());
    for name in names {
        assert!(text.contains(&format!("# HELP {name} ")), "{name}");
        assert!(text.contains(&format!("# TYPE {name} ")), "{name}");
    }
}
