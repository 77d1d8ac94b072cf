//! Formats the footer of the member table: scheduled changes, running operations and warnings.
use super::progress::source;
use surus_pure::api::bodies::cluster::{
    Cluster, FailedBootstrap, LeaderChange, MemberDetails, Remote, Rollout, ScheduledSwitchover,
};
use surus_pure::api::bodies::cutover::Progress;
use surus_pure::api::bodies::diagnosis::{Cause, Diagnosis};
use surus_pure::api::format::strip_output::OUTPUT_MARKERS;
use surus_pure::cluster::facts::BuildProgress;
use surus_pure::cluster::progress::StepReport;
use surus_pure::quoting::option;

/// Returns the lines to print below the member table.
pub fn footers(body: &Cluster) -> Vec<String> {
    let (mut lines, surus) = (Vec::new(), &body.surus);
    if body.pause {
        lines.push(" Maintenance mode: on".to_owned());
    }
    lines.extend(body.scheduled_switchover.iter().flat_map(scheduled));
    lines.extend(surus.switchover.as_ref().map(leader_change));
    lines.extend(surus.rollout.as_ref().and_then(rolling_restart));
    lines.extend(surus.cutover.iter().flat_map(cutover));
    lines.extend(surus.no_leader.iter().map(|reason| format!(" No leader: {reason}")));
    let obstacles = surus.no_leader_members.iter().flatten();
    lines.extend(obstacles.map(|it| format!("   {}: {}", it.member, it.reason)));
    lines.extend(surus.no_leader_remedy.iter().map(|remedy| format!(" Remedy: {remedy}")));
    if let Some(leader) = &surus.resume_waits_for {
        lines.push(format!(
            " Resume waits for {leader}, the leader, whose PostgreSQL may still be running; start \
             its daemon, or verify that PostgreSQL is stopped there and resume with {}",
            option("--leader-is-down", leader)
        ));
    }
    for text in &surus.parallel_primaries {
        lines.push(format!(" Second primary: {text} is running in addition to the leader"));
    }
    let node = &surus.node;
    if surus.quorum == Some(false) {
        let age = surus.quorum_age_s.map(|s| format!(" {s} s ago")).unwrap_or_default();
        lines.push(format!(" No quorum: showing the state known to member {node}{age}"));
    }
    if !surus.votes.dead.is_empty() {
        lines.push(format!(" Votes: {}", surus.votes.sentence));
    }
    lines.extend(surus.no_synchronous.iter().map(|text| format!(" Synchronous mode: {text}")));
    lines.extend(surus.no_synchronous_remedy.iter().map(|remedy| format!("   To do: {remedy}")));
    let mut diagnoses = surus.members.values().filter_map(|it| it.diagnosis.as_ref());
    let is_superseded = diagnoses.any(|it| it.cause == Cause::Initializing);
    let failure = surus.initialize_failure.as_ref().filter(|_| !is_superseded);
    if let Some(FailedBootstrap { node, reason, attempts, at }) = failure {
        lines.push(format!(" Bootstrap failed on {node} (attempt {attempts}, {at}): {reason}"));
    }
    if let Some(obstacle) = &surus.joining {
        lines.push(format!(" {node} has not joined a cluster yet; waiting for {obstacle}"));
    }
    lines.extend(surus.standby.iter().flat_map(remote));
    lines.extend(surus.members.iter().flat_map(|(name, member)| member_lines(name, member)));
    if let Some(failure) = &surus.initialize_failure {
        shorten_repetitions(&mut lines, &failure.reason);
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

fn member_lines(name: &str, member: &MemberDetails) -> Vec<String> {
    let step = member.step.filter(StepReport::is_long);
    let mut lines = Vec::from_iter(member.build.as_ref().and_then(|it| build_line(name, it, step)));
    let diagnosis = member
        .diagnosis
        .as_ref()
        .filter(|it| it.needs_operator || it.error.is_some() || lines.is_empty());
    lines.extend(diagnosis.into_iter().flat_map(|it| diagnosis_lines(name, it)));
    if lines.is_empty() {
        lines.extend(step.map(|step| format!(" {name}: {}", step.text())));
    }
    if member.watchdog_failed {
        lines.push(format!(
            " {name} cannot become the leader: its watchdog is required but unusable"
        ));
    }
    if let count @ 1.. = member.logical_slots_not_ready {
        lines.push(format!(" {name}: {count} logical slot(s) not ready for failover"));
    }
    let waits = |slot| format!(" {name}: slot {slot} does not exist yet (requires a restart)");
    lines.extend(member.slots_need_restart.iter().flatten().map(waits));
    let remarks =
        member.remarks.iter().filter(|text| diagnosis.is_none_or(|it| it.text() != **text));
    lines.extend(remarks.map(|text| format!(" {name}: {text}")));
    lines
}

fn diagnosis_lines(name: &str, found: &Diagnosis) -> Vec<String> {
    let mut text = format!(" {name}: {}", found.text());
    if omits_command_output(&text) {
        text.push_str(&format!(" (see the log of {name} for the command's output)"));
    }
    let has_action = found.needs_operator || found.cause == Cause::PrimaryDown;
    let output = found.last_lines.last().map(|line| format!("   Output: {line}"));
    [text]
        .into_iter()
        .chain(output)
        .chain(has_action.then(|| format!("   To do: {}", found.remedy)))
        .collect()
}

/// Formats a running leader change, for example ` Leader change: pg1 stops PostgreSQL (started 3.2
/// s ago)`.
fn leader_change(change: &LeaderChange) -> String {
    let since = change.since.as_ref().map(|ago| format!(" (started {ago})"));
    format!(" Leader change: {}{}", change.phase, since.unwrap_or_default())
}

/// Formats a restore or major upgrade that is not over, with the next command.
fn cutover(progress: &Progress) -> Vec<String> {
    let Progress { operation, goal, state, step, .. } = progress;
    let mut lines = Vec::new();
    if progress.is_active() {
        lines.push(format!(" Cutover {state} ({operation}, {goal}): {step}"));
        lines.extend(progress.problem.iter().map(|problem| format!("   Problem: {problem}")));
        lines.extend(progress.psql.iter().map(|psql| format!("   Connect: {psql}")));
        lines.extend(progress.next.iter().map(|next| format!("   Next: {next}")));
    }
    if !progress.refreshing.is_empty() {
        lines.push(format!(
            " Catching up after the {operation}: {}",
            progress.refreshing.join(", ")
        ));
    }
    lines
}

/// Formats a rolling restart that is not over, for example ` Rolling restart: draining pg2`.
fn rolling_restart(restart: &Rollout) -> Option<String> {
    let progress = restart.step.iter().chain(&restart.waiting_for).cloned();
    let progress = progress.collect::<Vec<_>>().join("; ");
    let scheduled_at = restart.options["scheduled_at"].as_str();
    Some(match restart.state.as_str() {
        "scheduled" => format!(" Rolling restart scheduled at: {}", scheduled_at?),
        "running" if progress.is_empty() => " Rolling restart: in progress".to_owned(),
        "running" if restart.step.is_none() => format!(" Rolling restart waits: {progress}"),
        "running" => format!(" Rolling restart: {progress}"),
        "cancelling" => format!(" Rolling restart, cancelled: {progress}"),
        "halted" => format!(" Rolling restart halted: {}", restart.reason.as_ref()?),
        _ => return None,
    })
}

/// Formats the time of a scheduled switchover, with the old and new leader right-aligned below it.
fn scheduled(switchover: &ScheduledSwitchover) -> Vec<String> {
    let head = " Switchover scheduled at:";
    let mut lines = vec![format!("{head} {}", switchover.at)];
    for (label, name) in [("from:", &switchover.from), ("to:", &switchover.to)] {
        lines.extend(name.iter().map(|name| format!("{label:>0$} {name}", head.len())));
    }
    lines
}

/// Formats a standby cluster's remote primary problems, pending promotion and handover token.
fn remote(remote: &Remote) -> impl Iterator<Item = String> {
    let problems = remote.problems.iter().map(|text| format!(" Remote: {text}"));
    let promotion = remote.promotion_waits_for.iter().map(|it| format!(" Promotion pending: {it}"));
    let token = remote.handover_token.iter().map(|it| format!(" Demoted; handover token: {it}"));
    problems.chain(promotion).chain(token)
}

/// Formats a replica build, for example ` Building pg2: basebackup from pg0, copying, 45 %`.
fn build_line(name: &str, build: &BuildProgress, step: Option<StepReport>) -> Option<String> {
    let method = Some(&build.method).filter(|method| !method.is_empty())?;
    let mut text = format!(" Building {name}: {method}");
    text.extend(source(build).map(|source| format!(" from {source}")));
    if !build.phase.is_empty() {
        text.push_str(&format!(", {}", build.phase));
    }
    let done = build.bytes_done.min(build.bytes_total).saturating_mul(100);
    text.extend(done.checked_div(build.bytes_total).map(|percent| format!(", {percent} %")));
    text.extend(step.map(|step| format!(", {}", step.text_in_build())));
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
    use crate::ctl::testing::typed;

    #[test]
    fn footer_without_leader_shows_reason() {
        let body = serde_json::json!({"surus": {"no_leader": "waiting for n2"}});
        assert_eq!(footers(&typed(&body)), [" No leader: waiting for n2"]);
    }

    #[test]
    fn footer_without_leader_shows_reason_of_each_member() {
        let members = json!([{"member": "n1", "reason": "is unreachable"},
            {"member": "n2", "reason": "is 28 MB behind"}]);
        let body = json!({"surus": {"no_leader": "no candidate", "no_leader_members": members}});
        let wanted =
            [" No leader: no candidate", "   n1: is unreachable", "   n2: is 28 MB behind"];
        assert_eq!(footers(&typed(&body)), wanted);
    }

    /// Spec: WD-5, WD-13.
    #[test]
    fn footer_reports_unusable_required_watchdog() {
        let members = json!({"n1": {}, "n2": {"watchdog_failed": true}});
        let status = footers(&typed(&json!({"surus": {"members": members}})));
        assert_eq!(status, [" n2 cannot become the leader: its watchdog is required but unusable"]);
    }

    /// Otherwise the problem would only appear when a consumer fails after a switchover to that
    /// member.
    /// Spec: SL-46.
    #[test]
    fn footer_reports_replica_missing_logical_slot() {
        let slots = json!({"logical_slots_not_ready": 1, "slots_need_restart": ["cdc"]});
        let status = footers(&typed(&json!({"surus": {"members": {"n1": {}, "n2": slots}}})));
        let waits = " n2: 1 logical slot(s) not ready for failover";
        assert_eq!(status, [waits, " n2: slot cdc does not exist yet (requires a restart)"]);
    }

    /// Spec: SD-10, PA-9.
    #[test]
    fn footer_lists_member_notices() {
        let members = json!({"n1": {}, "n2": {"remarks": ["cannot follow n1"]}});
        let status = footers(&typed(&json!({"surus": {"members": members}})));
        assert_eq!(status, [" n2: cannot follow n1"]);
    }

    #[test]
    fn footer_shows_each_step_once() {
        let step = |step| json!({"step": step, "elapsed_s": 9, "idle_s": 0, "share": {"done": 1, "total": 4}});
        let build = json!({"method": "basebackup", "bytes_done": 1, "bytes_total": 4});
        let members = json!({"n1": {"step": step("rewind")},
            "n2": {"step": step("base_backup"), "build": build}});
        let wanted = [
            " n1: pg_rewind running for 9 s, 25 %",
            " Building n2: basebackup, 25 %, running for 9 s",
        ];
        assert_eq!(footers(&typed(&json!({"surus": {"members": members}}))), wanted);
    }

    /// Spec: QC-21.
    #[test]
    fn footer_reports_missing_synchronous_standby() {
        let status = footers(&typed(&json!({"surus": {"no_synchronous": "commits wait"}})));
        assert_eq!(status, [" Synchronous mode: commits wait"]);
    }

    fn failed_copy(error: &str) -> serde_json::Value {
        json!({"cause": "copy_fails", "severity": "warning", "description": "failed",
            "error": error, "needs_operator": true, "remedy": "fix it"})
    }

    #[test]
    fn footer_shows_diagnosis_below_build() {
        let build = json!({"method": "m", "phase": "waiting to start"});
        let members = json!({"n2": {"build": build, "diagnosis": failed_copy("no port")}});
        let wanted =
            [" Building n2: m, waiting to start", " n2: failed: no port", "   To do: fix it"];
        assert_eq!(footers(&typed(&json!({"surus": {"members": members}}))), wanted);
    }

    /// Without the command's output, a wrong password is indistinguishable from any other failure.
    #[test]
    fn omitted_command_output_refers_to_member_log() {
        let status = |error: &str| diagnosis_lines("pg2", &typed(&failed_copy(error))).remove(0);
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
    fn footer_explains_leader_change_and_joining_node() {
        let outside = json!({"surus": {"node": "pg-1", "joining": "distinct node names"}});
        let step = json!({"phase": "pg-1 stops PostgreSQL", "since": "3.2 s ago"});
        let text = " Leader change: pg-1 stops PostgreSQL (started 3.2 s ago)";
        assert_eq!(footers(&typed(&json!({"surus": {"switchover": step}}))), [text]);
        let second = json!({"surus": {"parallel_primaries": ["pg2 (timeline 2 at 0/1)"]}});
        let text = " Second primary: pg2 (timeline 2 at 0/1) is running in addition to the leader";
        assert_eq!(footers(&typed(&second)), [text]);
        assert_eq!(
            footers(&typed(&outside)),
            [" pg-1 has not joined a cluster yet; waiting for distinct node names"]
        );
    }
}
