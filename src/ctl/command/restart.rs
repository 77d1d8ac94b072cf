//! `restart`, `reload` and `flush`: each sends one request per selected member.
use std::time::Duration;

use serde_json::{Value, json};

use crate::ctl::args::{Flush, Reload, Restart};
use crate::ctl::client::{Client, Response};
use crate::ctl::render::table::{self, line};
use crate::ctl::select::{self, Member};
use crate::ctl::steps;
use crate::ctl::{Outcome, Stop, prompt, schedule_time};
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::config::Dynamic;
use surus_pure::config::reload_diff::is_failure;
use surus_pure::problem::Problem;

const SHORT_WAIT: Duration = Duration::from_secs(30);

pub fn restart(client: &Client, task: &Restart) -> Outcome {
    let chosen = &task.chosen;
    let (scope, body) = select::cluster(client, chosen.cluster.as_deref())?;
    select::print(&scope, &body);
    let mut list = select::choose(&scope, &body, &chosen.members, chosen.role)?;
    let at = schedule_time::given_or_prompted(task.scheduled.as_deref(), "restart", chosen.force)?;
    if at.is_some() && body.pause {
        return Err("Can't schedule restart in the paused state".into());
    }
    if task.pending && at.is_none() {
        list.retain(|member| member.row.pending_restart);
        if list.is_empty() {
            line("No restart is pending");
            return Ok(());
        }
    }
    if task.any {
        // Select the member by the current second, so that the first member is not always chosen.
        let second = jiff::Timestamp::now().as_second().unsigned_abs() as usize;
        list = list.get(second % list.len().max(1)).cloned().into_iter().collect();
    }
    // A setting that prevents PostgreSQL from starting should hit a replica first, and a standby
    // needs a raised limit such as max_connections before the primary has it.
    list.sort_by_key(select::is_leader);
    if !chosen.force {
        let (question, declined) = question(&select::names(&list), at.as_deref(), task.pending);
        prompt::confirm_or_fail(&question, declined)?;
    }
    let body = conditions(task, at.as_deref())?;
    for member in &list {
        let replaces = chosen.force && at.is_some();
        line(&restart_message(member, request_restart(client, member, &body, replaces)));
    }
    Ok(())
}

/// Sends a restart request. With `replaces`, an already scheduled restart is canceled, but only if
/// the member otherwise accepts the new request.
fn request_restart(
    client: &Client,
    member: &Member,
    body: &Value,
    replaces: bool,
) -> Result<Response, Problem> {
    let post = || steps::post(client, &member.base, "/restart", body);
    match post() {
        Ok(Response { code: 409, .. }) if replaces => {
            let _ = client.call("DELETE", &member.base, "/restart", None, SHORT_WAIT);
            post()
        }
        answer => answer,
    }
}

/// Returns Patroni's confirmation prompt for a restart and its message for a declined prompt. For a
/// scheduled restart, members with a pending restart are identified at the scheduled time.
fn question(names: &str, at: Option<&str>, pending: bool) -> (String, &'static str) {
    let question = match at {
        None => {
            return (
                format!("Are you sure you want to restart members {names}?"),
                "Aborted restart",
            );
        }
        Some(_) if pending => String::from(
            "The nodes needing a restart will be identified at the scheduled time, and might be different from the ones \
             showing pending restart right now. Is this fine?",
        ),
        Some(at) => {
            format!("Are you sure you want to schedule restart of members {names} at {at}?")
        }
    };
    (question, "Aborted scheduled restart")
}

fn conditions(task: &Restart, at: Option<&str>) -> Outcome<Value> {
    let mut body = json!({});
    let version = match &task.pg_version {
        Some(version) => version.clone(),
        None if task.chosen.force => String::new(),
        None => {
            let question = "Restart if the PostgreSQL version is less than provided (e.g. 9.5.2) ";
            prompt::ask(question, Some(""))?
        }
    };
    if !version.is_empty() {
        if surus_pure::api::admin::restart::version(&version).is_none() {
            return Err(format!(
                "invalid PostgreSQL version {version}; expected a version such as 15.4 or 9.6.2"
            )
            .into());
        }
        body["postgres_version"] = version.into();
    }
    if task.pending {
        body["restart_pending"] = true.into();
    }
    if let Some(timeout) = &task.timeout {
        body["timeout"] = timeout.as_str().into();
    }
    if let Some(at) = at {
        body["schedule"] = at.into();
    }
    Ok(body)
}

fn restart_message(member: &Member, answer: Result<Response, Problem>) -> String {
    let name = &member.name;
    match answer {
        Ok(Response { code: 200, .. }) => format!("Success: restart on member {name}"),
        Ok(Response { code: 202, .. }) => format!("Success: restart scheduled on member {name}"),
        Ok(Response { code: 409, .. }) => {
            table::failed(format_args!("another restart is already scheduled on member {name}"))
        }
        other => failed("restart", name, other),
    }
}

/// Formats the failure message for a member that rejected a request or did not respond.
pub fn failed(action: &str, name: &str, answer: Result<Response, Problem>) -> String {
    match answer {
        Err(error) => table::failed(format_args!("{action} for member {name}, {error}")),
        Ok(Response { code, body, .. }) => {
            let body = body.trim();
            table::failed(format_args!("{action} for member {name}, status code={code}, ({body})"))
        }
    }
}

pub fn reload(client: &Client, task: &Reload) -> Outcome {
    let chosen = &task.chosen;
    let (scope, body) = select::cluster(client, chosen.cluster.as_deref())?;
    select::print(&scope, &body);
    let list = select::choose(&scope, &body, &chosen.members, chosen.role)?;
    if !chosen.force {
        let names = select::names(&list);
        prompt::confirm_or_fail(
            &format!("Are you sure you want to reload members {names}?"),
            "Aborted reload",
        )?;
    }
    let config = client.any("/config")?.body;
    let seconds = loop_wait_s(&serde_json::from_str(&config).unwrap_or_default());
    for member in &list {
        let name = &member.name;
        line(&match client.call("POST", &member.base, "/reload", None, SHORT_WAIT) {
            Ok(Response { code: 200, .. }) => format!("No changes to apply on member {name}"),
            Ok(Response { code: 202, body, .. }) => {
                // The first line is Patroni's fixed text.
                let details = || body.lines().skip(1);
                if details().any(is_failure) {
                    table::record_failure();
                }
                format!(
                    "Reload request received for member {name} and will be processed within \
                     {seconds} seconds{}",
                    details().map(|detail| format!("\n  {detail}")).collect::<String>()
                )
            }
            other => failed("reload", name, other),
        });
    }
    Ok(())
}

/// Returns the interval between HA loop iterations, in seconds, for this dynamic configuration.
pub fn loop_wait_s(config: &Value) -> u64 {
    Dynamic::from_value(Some(config)).loop_wait_ms / 1000
}

pub fn flush(client: &Client, task: &Flush) -> Outcome {
    let (target, names) = match task.words.split_last() {
        Some((target, names)) => (target.as_str(), names),
        None => ("", &task.words[..]),
    };
    if !["restart", "switchover"].contains(&target) {
        eprintln!("Error: cannot flush `{target}`; specify restart or switchover");
        return Err(Stop::Code(2));
    }
    let (scope, body) = select::cluster(client, Some(&task.cluster))?;
    match target {
        "restart" => flush_restarts(client, task, &scope, &body, names),
        _ => flush_switchover(client, &body),
    }
}

fn flush_restarts(
    client: &Client,
    task: &Flush,
    scope: &str,
    body: &Cluster,
    names: &[String],
) -> Outcome {
    let list = select::choose(scope, body, names, task.role)?;
    if !task.force {
        let names = select::names(&list);
        prompt::confirm_or_fail(
            &format!("Are you sure you want to flush members {names}?"),
            "Aborted flush",
        )?;
    }
    for member in &list {
        let name = &member.name;
        if member.row.scheduled_restart.is_none() {
            line(&format!("No scheduled restart for member {name}"));
            continue;
        }
        line(&match client.call("DELETE", &member.base, "/restart", None, SHORT_WAIT) {
            Ok(Response { code: 200, .. }) => {
                format!("Success: flush scheduled restart for member {name}")
            }
            Ok(Response { code: 404, .. }) => format!("No scheduled restart for member {name}"),
            other => failed("flush scheduled restart", name, other),
        });
    }
    Ok(())
}

fn flush_switchover(client: &Client, body: &Cluster) -> Outcome {
    if body.scheduled_switchover.is_none() && body.surus.switchover.is_none() {
        line("No pending scheduled switchover");
        return Ok(());
    }
    let answer = client.change("DELETE", "/switchover", None)?;
    line(&match answer.code {
        200 => format!("Success: {}", answer.body.trim()),
        404 => table::failed(answer.body.trim()),
        code => {
            let message = answer.body.trim();
            table::failed(format_args!("flush switchover, status code={code}, ({message})"))
        }
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::ctl::args::{Arguments, Task};

    #[test]
    fn reload_delay_uses_effective_loop_wait() {
        assert_eq!(loop_wait_s(&json!({})), 2, "the default");
        assert_eq!(loop_wait_s(&json!({"ttl": 60, "loop_wait": "7s"})), 7);
    }

    /// If a condition were dropped, unintended members would be restarted.
    #[test]
    fn restart_request_includes_all_conditions() {
        let sent = |args: &str, at: Option<&str>| {
            let args = format!("ctl restart c --force {args}");
            let task =
                Arguments::try_parse_from(args.split_whitespace()).expect("valid arguments").task;
            let Task::Restart(restart) = task else { panic!("{args}") };
            conditions(&restart, at)
        };
        let all = json!({"restart_pending": true, "timeout": "1min", "postgres_version": "15.4", "schedule": "later"});
        assert_eq!(sent("--pending --timeout 1min --pg-version 15.4", Some("later")), Ok(all));
        assert_eq!(sent("", None), Ok(json!({})));
        assert!(sent("--pg-version 15", None).is_err());
    }

    /// Spec: SD-9.
    #[test]
    fn scheduled_restart_prompt_defers_pending_check() {
        let prompt_for = |at: Option<&str>, pending: bool| question("a, b", at, pending);
        let now = "Are you sure you want to restart members a, b?";
        assert_eq!(prompt_for(None, true), (now.into(), "Aborted restart"));
        let (later, declined) = prompt_for(Some("2030-01-01"), false);
        assert!(later.ends_with("schedule restart of members a, b at 2030-01-01?"), "{later}");
        assert_eq!(declined, "Aborted scheduled restart");
        assert!(
            prompt_for(Some("2030-01-01"), true).0.contains("identified at the scheduled time")
        );
    }
}
