use serde_json::{from_value, json};

use super::*;
use surus_pure::config::load;

const FILE: &str = "scope: main\nname: pg1\nrestapi: {listen: 'h1:1'}\n\
    raft: {data_dir: /r, self_addr: 'h1:2', partner_addrs: ['h2:2', 'h3:2'], insecure: true}\n\
    postgresql: {listen: 'h1:3', data_dir: /p, authentication: {superuser: {username: a}, \
    replication: {username: b}}}\n";

/// The inputs of the rules. They initially describe a replica that is ready.
struct Case {
    config: Config,
    is_valid: bool,
    status: Value,
    cluster: Value,
    live: Value,
    cache: Result<Option<String>, Problem>,
    server_conf: Result<Option<String>, Problem>,
    has_state: Result<bool, Problem>,
}

fn report(change: impl FnOnce(&mut Case)) -> Vec<String> {
    let live = json!({"ttl": 30, "postgresql": {"parameters": {"archive_command": "hunter2"}}});
    let mut case = Case {
        config: load("f".as_ref(), FILE, &Default::default()).expect("the file is valid"),
        is_valid: true,
        status: json!({"server_version": 150_018,
            "patroni": {"version": "4.1.5", "scope": "main", "name": "pg1"}}),
        cluster: json!({"members": [
            {"name": "pg1", "role": "replica", "state": "streaming"},
            {"name": "pg2", "role": "leader", "state": "running"},
            {"name": "pg3", "role": "sync_standby", "state": "streaming"}]}),
        cache: Ok(Some(live.to_string())),
        live,
        server_conf: Ok(Some("shared_preload_libraries = 'auto_explain'\n".into())),
        has_state: Ok(false),
    };
    change(&mut case);
    let Case { config, is_valid, status, cluster, live, cache, server_conf, has_state } = case;
    let patroni = Patroni {
        url: "http://h1:1".into(),
        status: from_value(status).expect("a status"),
        cluster: from_value(cluster).expect("a cluster"),
        config: live,
        history: Vec::new(),
    };
    let facts =
        Facts { config: &config, is_valid, patroni: &patroni, cache, server_conf, has_state };
    let lines: Vec<String> = assess(&facts).iter().map(ToString::to_string).collect();
    assert!(!lines.concat().contains("hunter2"), "{lines:#?}");
    lines
}

/// Checks that `change` adds exactly the lines that start with `expected`.
#[track_caller]
fn adds(expected: &[&str], change: impl FnOnce(&mut Case)) {
    let (ready, mut added) = (report(|_| ()), report(change));
    added.retain(|line| !ready.contains(line));
    let starts_match = added.iter().zip(expected).all(|(line, start)| line.starts_with(start));
    assert!(added.len() == expected.len() && starts_match, "{added:#?}");
}

#[test]
fn default_tls_is_announced_only_if_ssl_is_not_set() {
    let lines = report(|case| case.live["postgresql"]["parameters"]["ssl"] = "off".into());
    assert!(!lines.concat().contains("enables TLS"), "{lines:#?}");
}

#[test]
fn ready_node_gets_only_notes() {
    let lines = report(|_| ());
    let expected = [
        "ttl stays 30 s",
        "check_timeline is not set",
        "sorts text differently",
        "logical slots that neither",
        "synchronous_mode is not set",
        "synchronous_node_count is not set",
        "synchronous_cross_site is not set",
        "ssl is not set",
        "restapi.authentication is not set",
        "restapi.plain is `reads`",
        "exits with status 1",
        "keeps its trust rules",
        "read the DCS",
        "is not paused",
        "start Surus on pg2 first",
    ];
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    for (line, text) in lines.iter().zip(expected) {
        assert!(line.starts_with("note: ") && line.contains(text), "{line}");
    }
    adds(&["note: the cluster is paused"], |case| case.cluster["pause"] = true.into());
}

#[test]
fn old_postgresql_is_reported_unless_validate_reports_it() {
    adds(&[], |case| case.status["server_version"] = 120_022.into());
    adds(&["error: PostgreSQL 12.22 is not supported"], |case| {
        (case.status["server_version"], case.is_valid) = (120_022.into(), false);
    });
}

#[test]
fn citus_is_detected_in_server_configuration() {
    let conf = |libraries: &str| Ok(Some(format!("shared_preload_libraries = '{libraries}'\n")));
    adds(&["error: the server loads Citus"], |case| case.server_conf = conf("citus, pg_cron"));
    adds(&[], |case| case.server_conf = conf("citus_columnar"));
}

#[test]
fn cache_must_match_live_configuration() {
    let start = "error: patroni.dynamic.json in the data directory";
    adds(&[&format!("{start} is missing")], |case| case.cache = Ok(None));
    adds(&[&format!("{start} contains no")], |case| case.cache = Ok(Some("hunter2".into())));
    let keys = "postgresql.parameters.archive_command, synchronous_mode,";
    adds(&[&format!("{start} differs from GET /config in {keys}")], |case| {
        case.live = json!({"ttl": 30, "synchronous_mode": true});
    });
    adds(&[], |case| (case.live["loop_wait"], case.live["pause"]) = (0.into(), true.into()));
    let yaml = "ttl: 30\npostgresql:\n  parameters:\n    archive_command: hunter2\n";
    adds(&[], |case| case.cache = Ok(Some(yaml.into())));
}

#[test]
fn failed_check_is_an_error() {
    let denied = || Problem::new("permission denied");
    adds(&["error: could not check patroni.dynamic.json"], |case| case.cache = Err(denied()));
    adds(&["error: could not check for Citus"], |case| case.server_conf = Err(denied()));
    adds(&["error: could not check raft.data_dir"], |case| case.has_state = Err(denied()));
}

#[test]
fn name_must_be_that_of_local_member() {
    adds(&["error: Patroni at http://h1:1 is the member pg1"], |it| it.config.name = "pg3".into());
    adds(&["error: Patroni has no member db1"], |case| {
        (case.config.name, case.status["patroni"]["name"]) = ("db1".into(), Value::Null);
    });
}

#[test]
fn raft_section_is_compared_with_members() {
    let drop_member = |case: &mut Case| {
        case.cluster["members"].as_array_mut().expect("a list").pop();
    };
    adds(&["error: Patroni has 3 members"], |case| case.config.raft.partner_addrs.truncate(1));
    adds(&["note: the raft section names 3 nodes"], drop_member);
    adds(&["warning: with two nodes"], |case| {
        drop_member(case);
        case.config.raft.partner_addrs.truncate(1);
    });
    adds(&[], |case| (case.config.raft.partner_addrs, case.is_valid) = (Vec::new(), false));
}

#[test]
fn earlier_state_blocks_only_a_witness() {
    adds(&["warning: /r contains the state"], |case| case.has_state = Ok(true));
    adds(&["error: /r contains the state"], |case| {
        (case.config.name, case.config.postgresql) = ("witness".into(), None);
        (case.cache, case.has_state) = (Ok(None), Ok(true));
    });
}

#[test]
fn replicas_must_stream_unless_tagged() {
    for state in ["running", "in archive recovery", "stopped"] {
        adds(&["error: pg3 is not streaming"], |it| {
            it.cluster["members"][2]["state"] = state.into()
        });
    }
    adds(&[], |case| {
        case.cluster["members"][2]["state"] = "in archive recovery".into();
        case.cluster["members"][2]["tags"] = json!({"nostream": true});
    });
    adds(&["warning: this version of Patroni does not report"], |case| {
        case.status["patroni"]["version"] = "3.0.2".into();
        case.cluster["members"][2]["state"] = "running".into();
    });
}

#[test]
fn pending_and_scheduled_actions_are_reported() {
    let expected = [
        "warning: pg1 has a pending restart",
        "error: the scheduled restart of pg3 would be lost",
        "error: the scheduled switchover would be lost",
    ];
    adds(&expected, |case| {
        case.cluster["members"][0]["pending_restart"] = true.into();
        case.cluster["members"][2]["scheduled_restart"] = json!({"schedule": "2030-01-01"});
        case.cluster["scheduled_switchover"] = json!({"at": "2030-01-01"});
    });
}

#[test]
fn leader_is_required_and_may_be_a_standby() {
    adds(&["error: the cluster has no leader"], |case| {
        case.cluster["members"][1] =
            json!({"name": "pg2", "role": "replica", "state": "streaming"});
    });
    adds(&["note: the standby leader streams from the other site as pg2"], |case| {
        case.cluster["members"][1] =
            json!({"name": "pg2", "role": "standby_leader", "state": "in archive recovery"});
    });
}

#[test]
fn unset_ttl_changes_to_shorter_default() {
    adds(&["warning: ttl is not set"], |case| case.live["ttl"] = Value::Null);
}

#[test]
fn configured_rest_access_is_not_announced() {
    let lines = report(|case| {
        case.config.restapi.allowlist = vec!["10.0.0.0/8".into()];
        case.config.restapi.plain_changes = true;
    });
    assert!(!lines.concat().contains("restapi."), "{lines:#?}");
}
