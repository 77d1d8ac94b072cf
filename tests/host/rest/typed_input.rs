//! Tests that a request is used completely or refused, and that its response stays readable.
use serde_json::{Map, Value, json};

use super::live::Live;
use super::node::{leader, replica};

#[test]
fn change_with_a_part_that_has_no_effect_is_refused() {
    let live = Live::start(replica());
    for (request, body, named) in [
        ("POST /switchover", r#"{"leader": "pg0", "schedule": "2230-01-01T00:00Z"}"#, "schedule"),
        ("POST /switchover", r#"{"leader": "pg0", "candidate": "pg1", "member": "pg2"}"#, "member"),
        ("POST /switchover", r#"{"leader": "pg0", "force": "maybe"}"#, "force"),
        ("POST /switchover?dry_run", r#"{"leader": "pg0"}"#, "dry_run"),
        ("POST /failover", r#"{"candidate": "pg1", "candidate": "pg2"}"#, "duplicate key"),
        ("POST /reinitialize", r#"{"keepdata": true}"#, "keepdata"),
        ("POST /reinitialize", r#"{"from_leader": true, "from-leader": false}"#, "from-leader"),
        ("POST /restart/pg2", "", "/pg2"),
        ("POST /restart?schedule=23:00Z", "", "schedule"),
        ("POST /restart", r#"{"restart_pending": []}"#, "restart_pending"),
        ("POST /reload", r#"{"member": "pg2"}"#, "no body"),
        ("POST /arbiter", r#"{"member": "pg2", "when": "later"}"#, "when"),
        ("POST /leader-is-down", r#"{"leader": "pg0", "candidate": "pg2"}"#, "candidate"),
        ("DELETE /members/pg2", r#"{"dry_run": true}"#, "no body"),
        ("PATCH /members/pg2", r#"{"vote": false, "adress": "h:1"}"#, "adress"),
        ("PATCH /config/postgresql", r#"{"use_slots": false}"#, "/postgresql"),
        ("PATCH /config?demote=pg9", r#"{"pause": null}"#, "pg9"),
        ("PATCH /config", "{\"loop_wait\u{200b}\": 5}", "U+200B"),
    ] {
        let (method, path) = request.split_once(' ').expect("a method and a path");
        let (code, response) = live.send(method, path, "", body);
        assert!(code == 400 && response.contains(named), "{request} {body}: {code} {response}");
    }
    assert_eq!(live.send("PATCH", "/config", "If-Match: \"7\"\r\n", r#"{"ttl": 40}"#).0, 400);
    assert_eq!(live.received(), Vec::<String>::new());
}

#[test]
fn no_break_space_between_json_tokens_is_named() {
    let (code, response) =
        Live::start(leader()).send("PATCH", "/config", "", "{\u{a0}\"ttl\": 40}");
    assert!(code == 400 && response.contains("a no-break space"), "{code} {response}");
}

#[test]
fn harmless_forms_of_a_request_are_accepted() {
    let live = Live::start(leader());
    for body in ["{}", "null", "\"\""] {
        assert_eq!(live.send("POST", "/reload/", "", body).0, 202, "{body}");
    }
    assert_eq!(live.send("PATCH", "/config", "", "\u{feff}{\r\n \"loop_wait\": 5}").0, 200);
    assert_eq!(live.send("POST", "/restart", "", r#"{"restart_pending": false}"#).0, 200);
}

#[test]
fn zone_of_a_scheduled_time_is_used_or_refused() {
    let live = Live::start(leader());
    let schedule =
        |at: &str| live.send("POST", "/restart", "", &json!({"schedule": at}).to_string());
    assert_eq!(schedule("2230-01-01T02:00+01:00[Asia/Tokyo]").0, 422);
    assert_eq!(schedule("1 Jan 2230 2:00 AM").0, 400);
    assert_eq!(schedule("1 Jan 2230 2:00 AM GMT").0, 202);
    assert!(live.received()[0].contains("2230-01-01T02:00:00+00:00"), "{:?}", live.received());
}

#[test]
fn invalid_lag_limit_is_refused_unless_the_leader_passes() {
    let live = Live::start(replica());
    let paths = ["/replica?lag=16mb", "/replica?lag=10s", "/readiness?mode=writes"];
    assert_eq!(paths.map(|path| live.get(path).0), [200, 400, 400]);
    let live = Live::start(leader());
    assert_eq!(["/primary?lag=x", "/readiness?lag=x"].map(|path| live.get(path).0), [200, 200]);
}

#[test]
fn many_long_warnings_leave_the_response_readable() {
    let keys = (0..200).map(|number| (format!("{number}{}", "é".repeat(500)), Value::from(1)));
    let mut node = leader();
    node.view.cluster.config = Some(keys.collect::<Map<_, _>>().into());
    let live = Live::start(node);
    let (_, head, _) = live.get("/config");
    assert!(head.len() < 4096 && head.is_ascii() && head.contains("and 192 more"), "{head}");
    let all: Vec<String> = serde_json::from_str(&live.get("/config/warnings").2).expect("a list");
    assert_eq!(all.len(), 200);
    assert_eq!(live.ctl(&["edit-config", "-q", "-s", "loop_wait=5", "--force"]), 0);
}

#[test]
fn configuration_with_thousands_of_rules_can_be_edited() {
    let rules = (0..10_000).map(|n| format!("hostssl db_{n} user_{n} 10.0.0.0/8 scram-sha-256"));
    let mut node = leader();
    node.view.cluster.config = Some(json!({"postgresql": {"pg_hba": Value::from_iter(rules)}}));
    let live = Live::start(node);
    assert_eq!(live.ctl(&["edit-config", "-q", "-s", "loop_wait=5", "--force"]), 0);
    assert!(live.received()[0].starts_with("SetConfig"));
}

#[test]
fn edit_config_refuses_two_values_for_one_parameter() {
    let live = Live::start(leader());
    let twice = ["-p", "work_mem=1MB", "-s", "postgresql.parameters.WORK_MEM=2MB"];
    assert_eq!(live.ctl(&[&["edit-config", "--force"], &twice[..]].concat()), 1);
    assert_eq!(live.received(), Vec::<String>::new());
}

#[test]
fn only_the_member_name_of_a_dcs_key_is_percent_decoded() {
    let live = Live::start(leader());
    assert_eq!(["/dcs/members/pg%31", "/dcs/%63onfig"].map(|path| live.get(path).0), [200, 404]);
}
