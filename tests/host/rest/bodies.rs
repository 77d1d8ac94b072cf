//! Compares response bodies byte for byte with Patroni's responses.
use serde_json::{Value, json};
use surus_pure::api::format::python_json::dumps;
use surus_pure::api::{cluster, keys, metrics, status};
use surus_pure::cluster::facts::sql::Slot;
use surus_pure::cluster::state::{FailoverRequest, Failsafe, HistoryRow, Initialize};
use surus_pure::config::{Dynamic, SynchronousMode};
use surus_pure::dump::assemble;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::view::{Promises, WatchdogView};

use super::metrics::metric;
use super::node::{LEADER_LSN, NOW, Node, leader, replica};

/// Returns the body of `/patroni` without the trailing `surus` key.
fn body(node: &Node) -> String {
    let mut body = status::body(&node.snapshot());
    let keys: Vec<_> = body.as_object().expect("an object").keys().cloned().collect();
    assert_eq!(keys.last().map(String::as_str), Some("surus"));
    body.as_object_mut().expect("an object").shift_remove("surus");
    dumps(&body)
}

#[test]
fn leader_status_body_matches_patroni() {
    let wanted = r#"{"state": "running", "postmaster_start_time": "2026-11-22 07:23:47.047734+00:00", "role": "primary", "server_version": 150018, "xlog": {"location": 67108960}, "timeline": 1, "replication": [{"usename": "replicator", "application_name": "pg2", "client_addr": "127.0.0.1", "state": "streaming", "sync_state": "async", "sync_priority": 0}], "dcs_last_seen": 1795332278, "tags": {"clonefrom": true}, "database_system_identifier": "7710893189902435061", "patroni": {"version": "4.1.4", "scope": "batman", "name": "pg0"}}"#;
    assert_eq!(body(&leader()), wanted);
}

#[test]
fn replica_status_body_matches_patroni() {
    let wanted = r#""role": "replica", "server_version": 150018, "xlog": {"received_location": 67108960, "replayed_location": 67108960, "replayed_timestamp": null, "paused": false}, "timeline": 1, "replication_state": "streaming", "dcs_last_seen""#;
    assert!(body(&replica()).contains(wanted), "{}", body(&replica()));
    let sync = replica().synchronous(SynchronousMode::On, &["pg1"]);
    assert!(body(&sync).contains(r#""paused": false}, "sync_standby": true, "timeline": 1"#));
    let quorum = replica().synchronous(SynchronousMode::Quorum, &["pg1"]);
    assert!(body(&quorum).contains(r#""quorum_standby": true, "timeline": 1"#));
    assert!(!body(&sync.stale()).contains("sync_standby"));
}

/// Spec: QC-7.
#[test]
fn standby_cluster_reports_no_sync_standby() {
    let node = replica().synchronous(SynchronousMode::On, &["pg1"]).standby_cluster();
    assert!(!body(&node).contains("sync_standby"), "{}", body(&node));
    assert_eq!(cluster::body(&node.snapshot())["members"][1]["role"], "replica");
}

#[test]
fn status_body_reports_known_state_when_postgres_is_down() {
    let down = leader().down(PgState::Starting);
    let start = r#"{"state": "starting", "role": "primary", "dcs_last_seen": 1795332278, "tags""#;
    assert!(body(&down).starts_with(start), "{}", body(&down));
    let unresponsive = leader().down(PgState::Running);
    assert!(body(&unresponsive).starts_with(r#"{"state": "unknown", "role": "primary", "#));
    let mut building = replica().down(PgState::CreatingReplica);
    building.facts().role = Role::Uninitialized;
    let start = r#"{"state": "creating replica", "role": "uninitialized", "#;
    assert!(body(&building).starts_with(start));
    let leaderless = leader().leaderless().down(PgState::Stopped);
    let start = r#"{"state": "stopped", "role": "primary", "cluster_unlocked": true, "dcs_"#;
    assert!(body(&leaderless).starts_with(start), "{}", body(&leaderless));
    assert!(body(&replica().stale()).contains(r#""cluster_unlocked": true"#));
}

/// As in Patroni, the postmaster start time of a scheduled restart appears only in the cluster's
/// member entries.
/// Spec: PR-1, SD-7.
#[test]
fn pending_and_scheduled_restarts_are_reported() {
    let mut node = leader();
    let reason = json!({"max_connections": {"old_value": "45", "new_value": "100"}});
    node.facts().pending_restart = reason.as_object().cloned().expect("an object");
    let schedule = json!({"schedule": "2026-11-22T09:25:18.798045+00:00",
        "postgres_version": "15.99", "postmaster_start_time": "2026-11-22 07:23:47.047734+00:00"});
    node.facts().scheduled_restart = Some(schedule.clone());
    let body = body(&node);
    let pending = r#""pending_restart": true, "pending_restart_reason": {"max_connections": {"old_value": "45", "new_value": "100"}}, "patroni": {"#;
    assert!(body.contains(pending), "{body}");
    let end = r#""scheduled_restart": {"schedule": "2026-11-22T09:25:18.798045+00:00", "postgres_version": "15.99"}}"#;
    assert!(body.ends_with(end), "{body}");
    assert_eq!(cluster::body(&node.snapshot())["members"][0]["scheduled_restart"], schedule);
    let key = keys::value(&node.snapshot(), "members/pg0").expect("a key");
    assert!(key.contains(&format!(r#""scheduled_restart":{schedule}"#)), "{key}");
}

/// Patroni members and scripts wait for this flag.
/// Spec: PA-17.
#[test]
fn paused_member_reports_pause_in_member_key() {
    let mut node = replica();
    let reports_pause = |node: &Node| {
        let key = keys::value(&node.snapshot(), "members/pg1").expect("a key");
        key.ends_with(r#""pause":true}"#)
    };
    assert!(!reports_pause(&node));
    node.facts().paused = true;
    assert!(reports_pause(&node));
}

/// Spec: WD-13.
#[test]
fn watchdog_status_includes_last_keepalive() {
    let mut node = leader();
    let closed = metrics::text(&node.snapshot(), &[]);
    assert!(closed.contains("surus_watchdog_open{scope=\"batman\",name=\"pg0\"} 0"), "{closed}");
    node.local.watchdog = WatchdogView {
        mode: "automatic".into(),
        device: "/dev/watchdog".into(),
        timeout_s: Some(15),
        fed_at: Some(node.snapshot().now - 2500),
        problem: None,
    };
    let shown = json!({"mode": "automatic", "device": "/dev/watchdog", "timeout_s": 15, "open": true,
        "fed_s_ago": 2, "problem": null});
    assert_eq!(status::body(&node.snapshot())["surus"]["watchdog"], shown);
    let open = metrics::text(&node.snapshot(), &[]);
    assert!(open.contains("surus_watchdog_open{scope=\"batman\",name=\"pg0\"} 1"), "{open}");
}

/// A standby that restores from an archive has a walreceiver that has never received anything.
#[test]
fn non_streaming_replica_reports_replay_lsn_as_received() {
    let mut node = replica();
    node.sql().receive_lsn = Lsn(0);
    assert!(body(&node).contains(r#""received_location": 67108960, "#), "{}", body(&node));
    assert_eq!(metric(&node, "patroni_xlog_received_location").as_deref(), Some("67108960"));
}

/// `surus ctl pause` waits for the members that were reachable a few seconds ago. The other values
/// are for human readers.
#[test]
fn ages_are_in_seconds_and_lease_deadline_is_relative() {
    let mut node = leader();
    node.view.facts.get_mut(&3).expect("pg2").heard_at = NOW - 20_000;
    let own = cluster::body(&node.snapshot())["surus"].clone();
    assert_eq!(
        (&own["quorum_age_s"], &own["members"]["pg2"]["heard_s_ago"]),
        (&json!(1), &json!(20))
    );
    assert_eq!(status::body(&node.snapshot())["surus"]["lease_deadline_ms"], 12_300);
}

#[test]
fn history_rows_are_arrays() {
    let mut node = leader();
    assert_eq!(dumps(&cluster::history(&node.snapshot())), "[]");
    node.view.cluster.history.push(HistoryRow {
        timeline: 1,
        lsn: Lsn(67_417_112),
        reason: "no recovery target specified".into(),
        timestamp: "2026-11-22T07:28:27.506007+00:00".into(),
        new_leader: "pg1".into(),
    });
    let wanted = r#"[[1, 67417112, "no recovery target specified", "2026-11-22T07:28:27.506007+00:00", "pg1"]]"#;
    assert_eq!(dumps(&cluster::history(&node.snapshot())), wanted);
}

/// Spec: PR-8, QC-13.
#[test]
fn dcs_keys_have_patroni_values() {
    let mut node = replica().synchronous(SynchronousMode::On, &["pg1", "pg2"]);
    let get = |node: &Node, key: &str| keys::value(&node.snapshot(), key);
    assert_eq!(get(&node, "leader").as_deref(), Some("pg0"));
    assert_eq!(get(&node, "initialize").as_deref(), Some("7710893189902435061"));
    let sync = r#"{"leader":"pg0","quorum":0,"sync_standby":"pg1,pg2"}"#;
    assert_eq!(get(&node, "sync").as_deref(), Some(sync));
    let status =
        r#"{"optime":67108960,"slots":{"pg0":67108960},"retain_slots":["pg0","pg1","pg2"]}"#;
    assert_eq!(get(&node, "status").as_deref(), Some(status));
    assert_eq!(get(&node, "failover"), None);
    assert_eq!(get(&node, "members/nobody"), None);
    assert_eq!(get(&node, "nonsense"), None);
    node.view.cluster.failover = Some(FailoverRequest {
        leader: Some("pg0".into()),
        candidate: Some("pg1".into()),
        scheduled_at: None,
    });
    let failover = r#"{"leader":"pg0","member":"pg1"}"#;
    assert_eq!(get(&node, "failover").as_deref(), Some(failover));
    let pool = String::from("postgres://127.0.0.1:6432/postgres");
    node.view.facts.get_mut(&2).expect("pg1 has reported facts").facts.proxy_url = Some(pool);
    let member: Value =
        serde_json::from_str(&get(&node, "/members/pg1").expect("a key")).expect("JSON");
    assert_eq!(member["conn_url"], "postgres://127.0.0.1:15433/postgres");
    assert_eq!(member["proxy_url"], "postgres://127.0.0.1:6432/postgres");
    assert_eq!(member["xlog_location"], LEADER_LSN.0);
    node.sql().replay_lsn = Lsn(7);
    let member = get(&node, "members/pg1").expect("a key");
    assert!(member.contains(r#""replay_lsn":7,"receive_lsn":67108960"#), "{member}");
    node.view.cluster.initialize = Initialize::Absent;
    assert_eq!(get(&node, "initialize").as_deref(), Some(""));
    let node = node.leaderless();
    assert_eq!((get(&node, "initialize"), get(&node, "leader")), (None, None));
}

/// Spec: SD-10, PA-9.
#[test]
fn member_notices_appear_in_cluster_body() {
    let mut node = leader();
    let notices =
        |node: &Node| cluster::body(&node.snapshot())["surus"]["members"]["pg1"]["remarks"].clone();
    assert_eq!(notices(&node), Value::Null);
    node.view.facts.get_mut(&2).expect("pg1 has reported facts").facts.remarks = vec!["why".into()];
    assert_eq!(notices(&node), json!(["why"]));
}

/// Until the leader accepts writes, no member may follow it without a quorum.
/// Spec: FS-5.
#[test]
fn failsafe_key_lists_only_leader_before_promotion() {
    let mut node = leader();
    let members = node.view.cluster.members.keys().copied().collect();
    node.view.cluster.failsafe = Some(Failsafe { members, ..Failsafe::default() });
    let names = |node: &Node| {
        let map = keys::failsafe(&node.snapshot()).expect("the failsafe members are set");
        map.keys().cloned().collect::<Vec<_>>()
    };
    assert_eq!(names(&node), ["pg0", "pg1", "pg2"]);
    node.sql().in_recovery = true;
    assert_eq!(names(&node), ["pg0"]);
}

/// Spec: FS-29.
#[test]
fn leader_without_arbiter_reports_failsafe_promises() {
    let mut node = leader();
    let failsafe_status = |node: &Node| status::body(&node.snapshot())["surus"]["failsafe"].clone();
    assert_eq!(failsafe_status(&node), Value::Null, "an arbiter is reachable");
    node.view.lease.promises = Some(Promises {
        since: Some(NOW - 3_250),
        until: [(2, NOW + 4_100)].into(),
        missing: [3].into(),
    });
    let wanted = json!({"active": true, "since": "3.2 s ago", "promised": {"pg1": "until 4.1 s"},
        "missing": ["pg2"]});
    assert_eq!(failsafe_status(&node), wanted);
    node.view.lease.deadline = Some(NOW);
    assert_eq!(failsafe_status(&node)["active"], false, "the guard has stopped PostgreSQL");
}

/// Spec: SL-5, SL-12.
#[test]
fn status_key_lists_leader_slots_and_leader() {
    let mut node = leader();
    let slot = |name: &str, lsn: u64| Slot {
        name: name.to_owned(),
        physical: true,
        restart_lsn: Lsn(lsn),
        ..Slot::default()
    };
    let sql = node.facts().sql.as_mut().expect("the node has SQL facts");
    let cdc = Slot { physical: false, confirmed_flush_lsn: Lsn(6), ..slot("cdc", 5) };
    sql.slots = vec![slot("pg1", 7), slot("pg0", 8), slot("ours", 9), cdc];
    let status = |node: &Node| keys::value(&node.snapshot(), "status").expect("a key");
    assert_eq!(
        status(&node),
        r#"{"optime":67108960,"slots":{"pg1":7,"ours":9,"cdc":6,"pg0":67108960},"retain_slots":["pg0","pg1","pg2"]}"#
    );
    let permanent = json!({"member_slots_ttl": 0, "slots": {"ours": {"type": "physical"}}});
    node.dynamic = Dynamic::from_value(Some(&permanent));
    assert_eq!(status(&node), r#"{"optime":67108960,"slots":{"ours":9}}"#);
    assert_eq!(status(&node.down(PgState::Running)), r#"{"optime":0}"#);
}

/// The last facts of a dead leader do not prove that it accepts writes.
#[test]
fn dump_does_not_report_unreachable_leader_as_writable() {
    let writable = |node: &Node| {
        let Node { view, local, dynamic, config } = node;
        assemble(view, local, dynamic, config, Value::Null)["verdict"]["writable"].clone()
    };
    let mut node = replica();
    assert_eq!(writable(&node), "pg0");
    node.view.facts.get_mut(&1).expect("pg0").heard_at = 1;
    assert_eq!(writable(&node), Value::Null);
}
