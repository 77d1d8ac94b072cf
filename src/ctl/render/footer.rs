//! Formats the footer of the member table: scheduled changes, running operations and warnings.
use serde_json::Value;

use super::progress::{source, wait_reason};
use surus_pure::patroni::format::strip_output::OUTPUT_MARKERS;

/// Returns the lines to print below the member table.
pub fn footers(body: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    if body["pause"] == true {
        lines.push(" Maintenance mode: on".to_owned());
    }
    lines.extend(scheduled(&body["scheduled_switchover"]));
    let surus = &body["surus"];
    lines.extend(leader_change(&surus["switchover"]));
    lines.extend(rolling_restart(&surus["rollout"]));
    lines.extend(surus["no_leader"].as_str().map(|reason| format!(" No leader: {reason}")));
    lines.extend(surus["no_leader_members"].as_array().into_iter().flatten().filter_map(obstacle));
    lines.extend(surus["no_leader_remedy"].as_str().map(|remedy| format!(" Remedy: {remedy}")));
    if let Some(leader) = surus["resume_waits_for"].as_str() {
        lines.push(format!(
            " Resume waits for {leader}, the leader, whose PostgreSQL may still be running; start \
             its daemon, or verify that PostgreSQL is stopped there and resume with \
             --leader-is-down {leader}"
        ));
    }
    for one in surus["parallel_primaries"].as_array().into_iter().flatten() {
        lines.extend(
            one.as_str().map(|text| {
                format!(" Second primary: {text} is running in addition to the leader")
            }),
        );
    }
    if surus["quorum"] == false {
        let node = surus["node"].as_str().unwrap_or("?");
        let age = surus["quorum_age_s"].as_u64().map(|s| format!(" {s} s ago")).unwrap_or_default();
        lines.push(format!(" No quorum: showing the state known to member {node}{age}"));
    }
    if surus["votes"]["dead"].as_array().is_some_and(|dead| !dead.is_empty()) {
        lines.extend(surus["votes"]["sentence"].as_str().map(|text| format!(" Votes: {text}")));
    }
    let no_sync_standby = surus["no_synchronous"].as_str();
    lines.extend(no_sync_standby.map(|text| format!(" Synchronous mode: {text}")));
    lines.extend(failed_bootstrap(&surus["initialize_failure"]));
    if let (Some(node), Some(obstacle)) = (surus["node"].as_str(), surus["joining"].as_str()) {
        lines.push(format!(" {node} has not joined a cluster yet; waiting for {obstacle}"));
    }
    lines.extend(down_members(body));
    lines.extend(remote(&surus["standby"]));
    for (name, member) in surus["members"].as_object().into_iter().flatten() {
        lines.extend(member_lines(name, member));
    }
    if let Some(error) = surus["initialize_failure"]["reason"].as_str() {
        shorten_repetitions(&mut lines, error);
    }
    lines
}

/// Keeps a long `error` only in the first line that contains it.
fn shorten_repetitions(lines: &mut [String], error: &str) {
    const REPEATED_CHARS_MAX: usize = 80;
    let repeats = lines.iter_mut().filter(|line| line.contains(error)).skip(1);
    for line in repeats.filter(|_| error.len() > REPEATED_CHARS_MAX) {
        *line = line.replace(error, "see the error above");
    }
}

/// Formats the reason why one member cannot be promoted.
fn obstacle(entry: &Value) -> Option<String> {
    Some(format!("   {}: {}", entry["member"].as_str()?, entry["reason"].as_str()?))
}

fn member_lines(name: &str, member: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    lines.extend(member["recovery"].as_str().map(|text| format!(" Restoring {name}: {text}")));
    let failure = member["sql_failure"].as_str();
    lines.extend(failure.map(|text| format!(" {name}: Surus could not query PostgreSQL: {text}")));
    if member["watchdog_failed"] == true {
        lines.push(format!(
            " {name} cannot become the leader: its watchdog is required but unusable"
        ));
    }
    if let Some(count) = member["logical_slots_not_ready"].as_u64() {
        lines.push(format!(" {name}: {count} logical slot(s) not ready for failover"));
    }
    let texts = |key: &str| member[key].as_array().into_iter().flatten().filter_map(Value::as_str);
    let waits = |slot| format!(" {name}: slot {slot} does not exist yet (requires a restart)");
    lines.extend(texts("slots_need_restart").map(waits));
    lines.extend(texts("remarks").map(|text| format!(" {name}: {text}")));
    lines.extend(build_line(name, &member["build"]));
    lines
}

/// Formats a running leader change, for example ` Leader change: pg1 stops PostgreSQL (started 3.2
/// s ago)`.
fn leader_change(switchover: &Value) -> Option<String> {
    let step = switchover["phase"].as_str()?;
    let since = switchover["since"].as_str().map(|ago| format!(" (started {ago})"));
    Some(format!(" Leader change: {step}{}", since.unwrap_or_default()))
}

/// Formats a rolling restart that is not over, for example ` Rolling restart: draining pg2`.
fn rolling_restart(restart: &Value) -> Option<String> {
    let text = |key: &str| restart[key].as_str();
    let progress = [text("step"), text("waiting_for")].into_iter().flatten().collect::<Vec<_>>();
    Some(match text("state")? {
        "scheduled" => {
            format!(
                " Rolling restart scheduled at: {}",
                restart["options"]["scheduled_at"].as_str()?
            )
        }
        "running" if progress.is_empty() => " Rolling restart: in progress".to_owned(),
        "running" if text("step").is_none() => format!(" Rolling restart waits: {}", progress[0]),
        "running" => format!(" Rolling restart: {}", progress.join("; ")),
        "cancelling" => format!(" Rolling restart, cancelled: {}", progress.join("; ")),
        "halted" => format!(" Rolling restart halted: {}", text("reason")?),
        _ => return None,
    })
}

/// Formats the time of a scheduled switchover, with the old and new leader right-aligned below it.
fn scheduled(switchover: &Value) -> Vec<String> {
    let Some(at) = switchover["at"].as_str() else {
        return Vec::new();
    };
    let head = " Switchover scheduled at:";
    let mut lines = vec![format!("{head} {at}")];
    for key in ["from", "to"] {
        if let Some(name) = switchover[key].as_str() {
            lines.push(format!("{:>width$} {name}", format!("{key}:"), width = head.len()));
        }
    }
    lines
}

/// Formats a bootstrap failure, for example ` Bootstrap failed on pg1 (attempt 2, 2026-11-22
/// 10:00:00): reason`.
fn failed_bootstrap(failure: &Value) -> Option<String> {
    let (node, reason) = (failure["node"].as_str()?, failure["reason"].as_str()?);
    let at = failure["at"].as_str().unwrap_or_default();
    let attempt = failure["attempts"].as_u64().unwrap_or_default();
    Some(format!(" Bootstrap failed on {node} (attempt {attempt}, {at}): {reason}"))
}

/// Formats a standby cluster's remote primary problems, pending promotion and handover token.
fn remote(surus: &Value) -> Vec<String> {
    let problems = surus["problems"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let mut lines: Vec<String> = problems.map(|text| format!(" Remote: {text}")).collect();
    if let Some(why) = surus["promotion_waits_for"].as_str() {
        lines.push(format!(" Promotion pending: {why}"));
    }
    if let Some(token) = surus["handover_token"].as_str() {
        lines.push(format!(" Demoted; handover token: {token}"));
    }
    lines
}

/// Returns a status line for each member whose PostgreSQL is down or starting. Starting members are
/// included because a server that fails repeatedly is in that state most of the time.
fn down_members(body: &Value) -> Vec<String> {
    let members = body["members"].as_array().into_iter().flatten();
    let is_down = |member: &&Value| {
        let state = member["state"].as_str().unwrap_or_default();
        matches!(state, "stopped" | "crashed" | "starting") || state.ends_with("failed")
    };
    let names = members.filter(is_down).filter_map(|member| member["name"].as_str());
    let status =
        |name: &str| body["surus"]["members"][name]["sentence"].as_str().map(str::to_owned);
    let lines = names.filter_map(|name| Some(format!(" {name}: {}", status(name)?)));
    lines.filter(|text| !text.ends_with(": ")).collect()
}

/// Formats a replica build, for example ` Building pg2: basebackup from pg0, copying, 45 %`. After
/// a failure, the reason is appended.
fn build_line(name: &str, build: &Value) -> Option<String> {
    let field = |key: &str| build[key].as_str().filter(|text| !text.is_empty());
    let mut text = format!(" Building {name}: {}", field("method")?);
    if let Some(source) = source(build) {
        text.push_str(&format!(" from {source}"));
    }
    if let Some(phase) = field("phase") {
        text.push_str(&format!(", {phase}"));
    }
    let number = |key: &str| build[key].as_u64().unwrap_or_default();
    if number("bytes_total") > 0 {
        let percent = number("bytes_done").min(number("bytes_total")) * 100 / number("bytes_total");
        text.push_str(&format!(", {percent} %"));
    }
    if let Some(why) = wait_reason(build).filter(|why| !why.is_empty()) {
        text.push_str(&format!("; {why}"));
        if omits_command_output(why) {
            text.push_str(&format!(" (see the log of {name} for the command's output)"));
        }
    }
    Some(text)
}

/// Returns true if the reason ends with a command's exit code, signal or time limit (`30s`). The
/// command's output was then omitted, because read requests need no password.
fn omits_command_output(why: &str) -> bool {
    let is_number = |rest: &str| rest.starts_with(|c: char| c.is_ascii_digit());
    let is_last = |rest: &str| is_number(rest) && !rest.contains(' ');
    OUTPUT_MARKERS
        .into_iter()
        .any(|mark| why.rsplit_once(mark).is_some_and(|(_, rest)| is_last(rest)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn footer_without_leader_shows_reason() {
        let body = serde_json::json!({"surus": {"no_leader": "waiting for n2"}});
        assert_eq!(footers(&body), [" No leader: waiting for n2"]);
    }

    #[test]
    fn footer_without_leader_shows_reason_of_each_member() {
        let members = json!([{"member": "n1", "reason": "is unreachable"},
            {"member": "n2", "reason": "is 28 MB behind"}]);
        let body = json!({"surus": {"no_leader": "no candidate", "no_leader_members": members}});
        let wanted =
            [" No leader: no candidate", "   n1: is unreachable", "   n2: is 28 MB behind"];
        assert_eq!(footers(&body), wanted);
    }

    /// Spec: WD-5, WD-13.
    #[test]
    fn footer_reports_unusable_required_watchdog() {
        let members = json!({"n1": {}, "n2": {"watchdog_failed": true}});
        let status = footers(&json!({"surus": {"members": members}}));
        assert_eq!(status, [" n2 cannot become the leader: its watchdog is required but unusable"]);
    }

    /// Otherwise the problem would only appear when a consumer fails after a switchover to that
    /// member.
    /// Spec: SL-46.
    #[test]
    fn footer_reports_replica_missing_logical_slot() {
        let slots = json!({"logical_slots_not_ready": 1, "slots_need_restart": ["cdc"]});
        let status = footers(&json!({"surus": {"members": {"n1": {}, "n2": slots}}}));
        let waits = " n2: 1 logical slot(s) not ready for failover";
        assert_eq!(status, [waits, " n2: slot cdc does not exist yet (requires a restart)"]);
    }

    /// Spec: SD-10, PA-9.
    #[test]
    fn footer_lists_member_notices() {
        let members = json!({"n1": {}, "n2": {"remarks": ["cannot follow n1"]}});
        let status = footers(&json!({"surus": {"members": members}}));
        assert_eq!(status, [" n2: cannot follow n1"]);
    }

    /// Spec: QC-21.
    #[test]
    fn footer_reports_missing_synchronous_standby() {
        let status = footers(&json!({"surus": {"no_synchronous": "commits wait"}}));
        assert_eq!(status, [" Synchronous mode: commits wait"]);
    }

    /// The base backup is complete in this phase, and the operator has to fix a different problem.
    #[test]
    fn build_waiting_to_start_shows_reason() {
        let build = |phase: &str| {
            json!({"method": "basebackup", "phase": phase, "bytes_done": 9, "bytes_total": 9,
                "problem": "its port is in use"})
        };
        let status = |phase| build_line("pg2", &build(phase)).expect("a build line");
        let text = " Building pg2: basebackup, waiting to start, 100 %; its port is in use";
        assert_eq!(status("waiting to start"), text);
        assert_eq!(status("starting"), " Building pg2: basebackup, starting, 100 %");
    }

    /// Without the command's output, a wrong password is indistinguishable from any other failure.
    #[test]
    fn omitted_command_output_refers_to_member_log() {
        let status = |problem: &str| {
            build_line("pg2", &json!({"method": "m", "phase": "backing off", "problem": problem}))
                .expect("a build line")
        };
        for truncated in ["psql ended with exit code 2", "psql did not end within 1.5s"] {
            let wanted = format!("{truncated} (see the log of pg2 for the command's output)");
            assert!(status(truncated).ends_with(&wanted), "{}", status(truncated));
        }
        for complete in [
            "did not end within bootstrap.method_timeout (90 s)",
            "psql ended with exit code 2: no password",
            "m ended with exit code 1 and produced no output",
        ] {
            assert!(status(complete).ends_with(complete));
        }
    }

    #[test]
    fn footer_explains_down_member_and_joining_node() {
        let why = "waiting_to_retry; there is no leader; failed recover: No space left on device";
        let members =
            json!([{"name": "n1", "state": "running"}, {"name": "n2", "state": "stopped"}]);
        let surus = json!({"node": "n1", "members": {"n1": {"sentence": "no action"}, "n2": {"sentence": why}}});
        let status = footers(&json!({"members": members, "surus": surus}));
        assert_eq!(status, [format!(" n2: {why}")]);
        let starts = json!([{"name": "n2", "state": "starting"}]);
        assert_eq!(
            footers(&json!({"members": starts, "surus": surus})),
            status,
            "a member that keeps restarting is reported too"
        );
        let outside = json!({"surus": {"node": "pg-1", "joining": "distinct node names"}});
        let step = json!({"phase": "pg-1 stops PostgreSQL", "since": "3.2 s ago"});
        let text = " Leader change: pg-1 stops PostgreSQL (started 3.2 s ago)";
        assert_eq!(footers(&json!({"surus": {"switchover": step}})), [text]);
        let second = json!({"surus": {"parallel_primaries": ["pg2 (timeline 2 at 0/1)"]}});
        let text = " Second primary: pg2 (timeline 2 at 0/1) is running in addition to the leader";
        assert_eq!(footers(&second), [text]);
        assert_eq!(
            footers(&outside),
            [" pg-1 has not joined a cluster yet; waiting for distinct node names"]
        );
    }
}
