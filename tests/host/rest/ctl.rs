//! Tests the requests that operator commands send to a node, and their exit codes.
use std::ffi::OsString;

use serde_json::json;
use surus_pure::cluster::state::FailoverRequest;

use super::live::Live;
use super::node::leader;
use crate::ports::free_ports;

#[test]
fn member_removal_dry_run_removes_nothing() {
    let live = Live::start(leader());
    let wanted = (200, "pg2 may be removed".to_owned());
    for query in ["dry_run", "dry_run=true", "even_if_alive=false&dry_run=1"] {
        let path = format!("/members/pg2?{query}");
        assert_eq!(live.send("DELETE", &path, "", ""), wanted, "{query}");
    }
    assert_eq!(live.ctl(&["members", "remove", "pg2", "--dry-run"]), 0);
    assert_eq!(live.ctl(&["members", "remove", "pg2", "--dry-run", "--even-if-alive"]), 0);
    assert_eq!(live.received(), Vec::<String>::new());
}

/// If ignored, either of the last two typos would remove the member.
#[test]
fn member_removal_with_misspelled_option_removes_nothing() {
    let live = Live::start(leader());
    for (query, named) in [
        ("dry_run=ture", "dry_run"),
        ("dryrun", "dryrun"),
        ("even_if_alive=flase", "even_if_alive"),
    ] {
        let (code, response) = live.send("DELETE", &format!("/members/pg2?{query}"), "", "");
        assert!(code == 400 && response.contains(named), "{query}: {code} {response}");
    }
    assert_eq!(live.received(), Vec::<String>::new());
}

/// A restart may become pending only after it was scheduled.
/// Spec: SD-9.
#[test]
fn scheduled_pending_restart_is_sent_even_if_none_is_pending() {
    let live = Live::start(leader());
    let args = ["restart", "batman", "pg0", "--pending", "--force"];
    assert_eq!(live.ctl(&args), 0);
    assert_eq!(live.received(), Vec::<String>::new(), "nothing is pending");
    let later = ["--scheduled", "2230-01-01T00:00Z"];
    assert_eq!(live.ctl(&[&args[..], &later].concat()), 0);
    let requests = live.received();
    assert!(requests.len() == 1 && requests[0].contains("restart_pending"), "{requests:?}");
}

/// Spec: CL-9.
#[test]
fn ctl_commands_reach_node() {
    let live = Live::start(leader());
    for args in [
        &["list"][..],
        &["list", "batman", "-f", "json"],
        &["topology"],
        &["show-config"],
        &["history"],
        &["history", "--phases"],
        &["events", "--since", "1h"],
        &["backups"],
        &["version"],
        &["version", "batman", "pg0"],
        &["dsn"],
        &["dcs-get", "leader"],
    ] {
        assert_eq!(live.ctl(args), 0, "{args:?}");
    }
    assert_eq!(live.ctl(&["dcs-get", "failover"]), 1);
    assert_eq!(live.ctl(&["resume"]), 1);
    assert_eq!(live.ctl(&["dsn", "-m", "pg9"]), 1);
    assert_eq!(live.ctl(&["lisst"]), 2);
    assert_eq!(live.received(), Vec::<String>::new());
    assert_eq!(live.ctl(&["edit-config", "-s", "loop_wait=5", "--force"]), 0);
    assert_eq!(live.ctl(&["edit-config", "-s", "ttl=30", "--force"]), 0);
    assert_eq!(live.ctl(&["edit-config", "-s", "ttl=never", "--force"]), 1);
    assert_eq!(live.ctl(&["restart", "batman", "pg0", "--force"]), 0);
    assert_eq!(live.ctl(&["restart", "batman", "pg9", "--force"]), 1);
    let conditions = ["restart", "batman", "pg0", "--force", "--pg-version", "9.6.2"];
    assert_eq!(
        live.ctl(&conditions),
        0,
        "as with patronictl, only the message reports the failure"
    );
    assert_eq!(live.ctl(&[&["--strict"], &conditions[..]].concat()), 1);
    assert_eq!(live.ctl(&["restart", "nowhere", "--force"]), 1);
    assert_eq!(live.ctl(&["reload", "batman", "pg0", "--force"]), 0);
    assert_eq!(live.ctl(&["flush", "batman", "switchover"]), 0);
    assert_eq!(live.ctl(&["flush", "batman", "pg0"]), 2, "usage error, as with patronictl");
    assert_eq!(live.ctl(&["switchover", "--candidate", "pg9", "--force"]), 1);
    assert_eq!(live.ctl(&["switchover", "--leader", "pg0", "--candidate", "pg1", "--force"]), 0);
    let requests = live.received();
    let starts: Vec<_> = requests.iter().filter_map(|text| text.split([' ', '{']).next()).collect();
    assert_eq!(starts, ["SetConfig", "Restart", "Reload", "SetFailover"], "{requests:?}");
    assert!(requests[0].contains("expected: Some(0)"), "{requests:?}");
    assert!(requests[3].contains("candidate: Some(\"pg1\")"), "{requests:?}");
}

/// Otherwise the action would still run when no operator expects it anymore.
#[test]
fn flush_cancels_scheduled_restart_and_switchover() {
    let mut node = leader();
    node.facts().scheduled_restart = Some(json!({"schedule": "2230-01-01T00:00:00+00:00"}));
    let scheduled_at = Some(String::from("2230-01-01T00:00Z"));
    node.view.cluster.failover = Some(FailoverRequest { scheduled_at, ..Default::default() });
    let live = Live::start(node);
    assert_eq!(live.ctl(&["flush", "batman", "pg0", "restart", "--force"]), 0);
    assert_eq!(live.received(), ["ScheduleRestart None"]);
    assert_eq!(live.ctl(&["flush", "batman", "switchover"]), 0);
    assert!(live.received()[1..].iter().any(|requests| requests.starts_with("ClearFailover")));
}

/// With `--wait`, the command also fails if the base backup never started.
#[test]
fn reinit_wait_fails_when_member_refuses() {
    let live = Live::start(leader());
    assert_eq!(live.ctl(&["reinit", "batman", "pg0", "--force", "--wait"]), 1);
    assert_eq!(live.received(), Vec::<String>::new());
}

/// A member that is down may have a different state.
#[test]
fn members_check_fails_when_members_are_unreachable() {
    let mut node = leader();
    assert_eq!(Live::start(node.clone()).ctl(&["members", "check"]), 1);
    node.view.cluster.members.retain(|id, _| *id == 1);
    assert_eq!(Live::start(node).ctl(&["members", "check"]), 0);
}

#[test]
fn command_fails_when_no_member_responds() {
    let free = format!("127.0.0.1:{}", free_ports(1)[0]);
    let args = ["-d", &free, "list"].map(OsString::from).to_vec();
    assert_eq!(surus::cli::run_ctl(args, "patronictl"), 1);
    let args = ["-c", "nowhere.yml", "list"].map(OsString::from).to_vec();
    assert_eq!(surus::cli::run_ctl(args, "patronictl"), 1);
}
