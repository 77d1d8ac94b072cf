//! `pause` and `resume`: maintenance mode.
//!
//! A pause is effective once every reachable member has applied it and the leader's guard no longer
//! has a deadline. It is over once that guard has a deadline again.
use std::thread;
use std::time::{Duration, Instant};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

use super::restart::loop_wait_s;
use crate::ctl::args::{Pause, Resume};
use crate::ctl::client::{Client, Response, listing, parse};
use crate::ctl::render::table::{failed, line};
use crate::ctl::{Outcome, Stop, select};
use surus_pure::api::bodies::cluster::{Cluster, MemberDetails};

const POLL: Duration = Duration::from_millis(100);
/// Minimum timeout for all members to apply the change.
const WAIT: Duration = Duration::from_secs(10);
/// The timeout without `--wait`, after which members that have not applied the change are listed.
const SHORT_WAIT: Duration = Duration::from_secs(1);
/// Members whose last contact is older than this many seconds are not waited for.
const LAST_CONTACT_MAX_S: u64 = 10;

pub fn pause(client: &Client, task: &Pause) -> Outcome {
    let (_, body) =
        select::cluster(client, task.cluster.as_deref()).map_err(no_accessible_member)?;
    if body.pause {
        return Err("Cluster is already paused".into());
    }
    let answer = client.change("PATCH", "/config", Some(&json!({"pause": true})))?;
    if refused("pause", &answer) {
        return Ok(());
    }
    wait_and_report(client, task.wait, true)
}

pub fn resume(client: &Client, task: &Resume) -> Outcome {
    let (_, body) =
        select::cluster(client, task.cluster.as_deref()).map_err(no_accessible_member)?;
    let waits = body.surus.resume_waits_for.is_some();
    let paused = body.pause || waits;
    if !paused && task.leader_is_down.is_none() {
        return Err("Cluster is not paused".into());
    }
    if paused {
        let path = config_path(&task.demote);
        let answer = client.change("PATCH", &path, Some(&json!({"pause": null})))?;
        if refused("resume", &answer) {
            return Ok(());
        }
    }
    if let Some(leader) = &task.leader_is_down {
        let answer = client.change("POST", "/leader-is-down", Some(&json!({"leader": leader})))?;
        if answer.code != 200 {
            return Err(answer.body.trim().into());
        }
    }
    if paused { wait_and_report(client, task.wait, false) } else { Ok(()) }
}

/// Prefixes the error with Patroni's message for the case that no member is reachable.
fn no_accessible_member(why: Stop) -> Stop {
    match why {
        Stop::Error(why) => format!("Can not find accessible cluster member: {why}").into(),
        other => other,
    }
}

/// Returns the `/config` path with a `demote` parameter for each of the given members.
fn config_path(demote: &[String]) -> String {
    let escaped = |name: &String| utf8_percent_encode(name, NON_ALPHANUMERIC).to_string();
    let named: Vec<_> = demote.iter().map(|name| format!("demote={}", escaped(name))).collect();
    if named.is_empty() { "/config".into() } else { format!("/config?{}", named.join("&")) }
}

/// Prints a member's rejection and returns true if there was one.
fn refused(what: &str, answer: &Response) -> bool {
    let refused = answer.code != 200;
    if refused {
        let body = answer.body.trim();
        let code = answer.code;
        line(&failed(format_args!("{what} cluster management status code={code}, ({body})")));
    }
    refused
}

fn wait_and_report(client: &Client, wait: bool, paused: bool) -> Outcome {
    let what = if paused { "pause" } else { "resume" };
    if wait {
        line(&format!("'{what}' request sent, waiting until it is recognized by all nodes"));
    }
    let timeout = if wait { wait_timeout(client) } else { SHORT_WAIT };
    let pending = await_all(client, paused, timeout);
    if let Some(pending) = pending.as_ref().filter(|_| wait) {
        let seconds = timeout.as_secs();
        let text = format!(
            "the {what} has not taken effect on all members after {seconds} s: {pending}; the \
             request remains active"
        );
        return Err(text.into());
    }
    line(&format!("Success: cluster management is {what}d"));
    if let Some(pending) = pending {
        line(&format!("Not yet in effect: {pending}"));
    }
    Ok(())
}

/// Returns the timeout for all members to apply the change: one second more than an HA loop
/// iteration, and at least [`WAIT`].
fn wait_timeout(client: &Client) -> Duration {
    let config = client.any("/config").and_then(parse).unwrap_or_default();
    WAIT.max(Duration::from_secs(loop_wait_s(&config) + 1))
}

/// Polls until all members have applied the change or the timeout expires. On timeout, returns the
/// result of the last poll. Failed requests are retried because daemons may be restarting.
fn await_all(client: &Client, paused: bool, timeout: Duration) -> Option<String> {
    let started = Instant::now();
    loop {
        let pending = match listing(client).map(|body| pending_members(&body, paused).join(", ")) {
            Ok(pending) if pending.is_empty() => return None,
            Ok(pending) => format!("{pending} did not apply it"),
            Err(silent) => silent.into(),
        };
        if started.elapsed() > timeout {
            return Some(pending);
        }
        thread::sleep(POLL);
    }
}

/// Returns the reachable members that have yet to apply the change, and the leader a resume awaits.
fn pending_members(body: &Cluster, paused: bool) -> Vec<String> {
    let is_pending = |member: &MemberDetails| {
        let is_reachable = member.heard_s_ago.is_some_and(|ago_s| ago_s <= LAST_CONTACT_MAX_S);
        is_reachable && !member.left && member.paused != Some(paused)
    };
    let waited = body.surus.resume_waits_for.as_ref();
    let found =
        body.surus.members.iter().filter(|(name, it)| waited == Some(name) || is_pending(it));
    found.map(|(name, _)| name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::ctl::testing;
    use crate::ctl::testing::typed;

    /// The request was accepted, and members may restart while the command waits.
    #[test]
    fn wait_for_pause_survives_missing_response() {
        let member = json!({"surus": {"members": {"n1": {"heard_s_ago": 0, "paused": true}}}});
        let mut is_silent = true;
        let answer = move |_: &str| (!std::mem::take(&mut is_silent)).then(|| member.clone());
        let restarts = testing::client(answer);
        assert_eq!(await_all(&restarts, true, WAIT), None);
        let pending = await_all(&restarts, false, Duration::ZERO);
        assert_eq!(pending.as_deref(), Some("n1 did not apply it"));
        let silent = testing::client(|_| None);
        let pending = await_all(&silent, true, Duration::ZERO).expect("no member responds");
        assert!(
            pending.contains(&format!("no response from {}", silent.endpoints()[0])),
            "{pending}"
        );
    }

    /// Spec: PA-50.
    #[test]
    fn wait_timeout_grows_with_loop_wait() {
        let slow = json!({"ttl": 90, "loop_wait": 60, "retry_timeout": 10});
        let timeout_s = |answer: Option<Value>| {
            wait_timeout(&testing::client(move |_| answer.clone())).as_secs()
        };
        assert_eq!([Some(slow), Some(json!({"ttl": 30})), None].map(timeout_s), [61, 10, 10]);
    }

    /// Spec: PA-18.
    #[test]
    fn unreachable_cluster_error_starts_with_patroni_message() {
        let task = Pause { cluster: None, wait: false };
        match pause(&testing::client(|_| None), &task) {
            Err(Stop::Error(why)) => assert!(why.starts_with("Can not find accessible cluster")),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn config_path_lists_each_demoted_member() {
        let path = |names: &[&str]| {
            config_path(&names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>())
        };
        assert_eq!((&*path(&[]), &*path(&["n1"])), ("/config", "/config?demote=n1"));
        assert_eq!(path(&["n1", "b&c"]), "/config?demote=n1&demote=b%26c");
    }

    /// Spec: PA-50, HA-3.
    #[test]
    fn pending_members_are_reachable_and_not_yet_applied() {
        let members = json!({
            "n1": {"heard_s_ago": 0, "paused": false}, "n2": {"heard_s_ago": 1, "paused": true},
            "n3": {"heard_s_ago": 99, "paused": false}, "n4": {"left": true, "heard_s_ago": 1, "paused": false},
            "n5": {},
        });
        let mut body = json!({"surus": {"members": members}});
        assert_eq!(pending_members(&typed(&body), true), ["n1"]);
        assert_eq!(pending_members(&typed(&body), false), ["n2"]);
        body["surus"]["resume_waits_for"] = "n3".into();
        assert_eq!(
            pending_members(&typed(&body), false),
            ["n2", "n3"],
            "the leader's guard has no deadline yet"
        );
    }
}
