//! `switchover` and `failover`.
use serde::Deserialize;
use serde_json::{Value, json};

use super::{list, why};
use crate::ctl::args::{Failover, Switchover};
use crate::ctl::client::{Client, Response, listing};
use crate::ctl::render::failover_steps::Steps;
use crate::ctl::render::table::{self, line};
use crate::ctl::schedule_time;
use crate::ctl::select::{self, Member};
use crate::ctl::{Outcome, Stop, prompt, sort_order, steps, unlogged};
use surus_pure::api::bodies::cluster::{Cluster, Lag};
use surus_pure::api::bodies::unlogged::UnloggedTables;
use surus_pure::cluster::progress::Step;
use surus_pure::config::{Dynamic, SynchronousMode};
use surus_pure::doctor::preflight::Report;
use surus_pure::why::DryRun;

#[derive(Default)]
struct SwitchRequest {
    action: &'static str,
    leader: Option<String>,
    candidate: Option<String>,
    site: Option<String>,
    scheduled_at: Option<String>,
    /// Whether an already scheduled switchover may be replaced.
    replace: bool,
    /// Whether to proceed even if consumers of logical slots would lose their position, or if the
    /// candidate sorts text differently.
    force: bool,
    only_if_drained: bool,
    /// The leader that the operator has confirmed to be down.
    leader_is_down: Option<String>,
}

pub fn switchover(client: &Client, task: &Switchover) -> Outcome {
    let (scope, body) = select::cluster_for_switch(client, task.cluster.as_deref())?;
    if task.site.is_some() && body.sites.is_empty() {
        return Err(format!("No member of cluster {scope} has a site").into());
    }
    if task.dry_run {
        return dry_run(client, task, &body);
    }
    line("Current cluster topology");
    select::print(&scope, &body);
    let all = select::all(&body);
    let leader = all.iter().find(|member| select::is_leader(member));
    let leader = leader.ok_or("This cluster has no leader")?;
    let title = if leader.row.is_standby_leader() { "Standby Leader" } else { "Primary" };
    let named = match &task.leader {
        Some(named) => named.clone(),
        None if task.force => leader.name.clone(),
        None => prompt::ask(title, Some(&leader.name))?,
    };
    if named != leader.name {
        return Err(format!("Member {named} is not the leader of cluster {scope}").into());
    }
    let candidate = match task.site {
        Some(_) => None,
        None => candidate(&scope, &all, Some(leader), &task.candidate, task.force)?,
    };
    let at = schedule_time::given_or_prompted(task.scheduled.as_deref(), "switchover", task.force)?;
    if at.is_some() && body.pause {
        return Err("Can't schedule switchover in the paused state".into());
    }
    print_consequences(client, &body, leader, at.is_some());
    let candidates = in_site(&all, task.site.as_deref());
    let lost = slot_loss_warning(&body, &candidates, candidate.as_deref());
    let named_now = candidate.as_deref().filter(|_| at.is_none());
    let other_order = sort_order::confirm(&body, named_now, task.force)?;
    let force = task.force || lost.is_some() || other_order.is_some();
    lost.iter().filter(|_| task.force).for_each(|text| line(text));
    if !task.force {
        print_findings(
            client,
            &dry_run_path(task, Some(&named), candidate.as_deref(), at.as_deref()),
            other_order.as_deref(),
        );
        // Print a notice, not another prompt, because scripts answer patronictl's prompts in order.
        lost.iter().for_each(|text| line(text));
        let question = match &at {
            None => format!(
                "Are you sure you want to switchover cluster {scope}, demoting current leader {named}?"
            ),
            Some(at) => format!(
                "Are you sure you want to schedule switchover of cluster {scope} at {at}, \
                 demoting current leader {named}?"
            ),
        };
        let declined =
            if at.is_some() { "Aborting scheduled switchover" } else { "Aborting switchover" };
        prompt::confirm_or_fail(&question, declined)?;
    }
    let replace = at.is_some() && (task.force || confirm_replace(&body)?);
    let request = SwitchRequest {
        action: "switchover",
        leader: Some(named),
        candidate,
        site: task.site.clone(),
        scheduled_at: at,
        replace,
        force,
        only_if_drained: task.only_if_drained,
        ..SwitchRequest::default()
    };
    send_request(client, &scope, &request)
}

/// Prints the warnings that apply even if the command asks for no confirmation.
fn print_consequences(client: &Client, body: &Cluster, leader: &Member, is_scheduled: bool) {
    rewind_warnings(body).filter(|_| !is_scheduled).for_each(|text| line(&text));
    if let Some(text) = unlogged::warning(client, leader, "switchover") {
        line(&format!("warning: {text}"));
    }
}

/// Validates the request that a confirmed switchover would send.
fn dry_run(client: &Client, task: &Switchover, body: &Cluster) -> Outcome {
    let all = select::all(body);
    let primary = all.iter().find(|member| select::is_leader(member));
    let leader = task.leader.clone().or(primary.map(|it| it.name.clone()));
    let at = schedule_time::given_or_prompted(task.scheduled.as_deref(), "switchover", true)?;
    let path = dry_run_path(task, leader.as_deref(), task.candidate.as_deref(), at.as_deref());
    let mut result: DryRun = why::fetch(client, &path, "switchover --dry-run")?;
    if leader.is_none() {
        result.refusal = Some("the cluster has no primary; run `surus ctl why`".into());
    }
    let slots =
        slot_loss_warning(body, &in_site(&all, task.site.as_deref()), task.candidate.as_deref());
    result.warnings.retain(|text| text != UnloggedTables::WARNING);
    result.warnings.extend(primary.and_then(|it| unlogged::warning(client, it, "switchover")));
    result.warnings.extend(slots);
    result.warnings.extend(rewind_warnings(body).filter(|_| at.is_none()));
    let scheduled = body.scheduled_switchover.as_ref().map(|it| &it.at);
    let replaced =
        scheduled.map(|at| format!("the switchover scheduled at {at} would be replaced"));
    result.warnings.extend(replaced);
    let is_json = task.format.is_some_and(|format| format.is_json());
    line(&if is_json { json!(result).to_string() } else { why::text::dry_run(&result) });
    if result.accepted { Ok(()) } else { Err(Stop::Code(1)) }
}

/// Returns the members of `site`, or all members if it is `None`.
fn in_site(all: &[Member], site: Option<&str>) -> Vec<Member> {
    all.iter()
        .filter(|it| site.is_none_or(|site| it.row.site.as_deref() == Some(site)))
        .cloned()
        .collect()
}

fn dry_run_path(
    task: &Switchover,
    leader: Option<&str>,
    candidate: Option<&str>,
    at: Option<&str>,
) -> String {
    let mut path = String::from("/why/switchover?force=true&replace=true");
    for (key, value) in [("leader", leader), ("candidate", candidate), ("scheduled_at", at)] {
        path += &format!("&{key}={}", why::percent_encoded(value.unwrap_or_default()));
    }
    if let Some(site) = &task.site {
        path += &format!("&site={}", why::percent_encoded(site));
    }
    path
}

/// Prints the errors and warnings of a dry run. The daemon repeats the checks when it receives
/// the request, so a failure to get them is ignored. A warning that was `shown` is not repeated.
fn print_findings(client: &Client, path: &str, shown: Option<&str>) {
    let Ok(mut body) = why::fetch::<Value>(client, path, "switchover") else { return };
    let report = body.get_mut("preflight").map(|it| Report::deserialize(&it.take()));
    let findings = report.and_then(Result::ok).map(|it| it.lines()).unwrap_or_default();
    findings.iter().for_each(|text| line(text));
    let warnings = body["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let warnings = warnings.filter(|text| *text != UnloggedTables::WARNING && Some(*text) != shown);
    let warnings = warnings.map(|text| format!("warning: {text}"));
    warnings.filter(|text| !findings.contains(text)).for_each(|text| line(&text));
}

/// Returns a warning for each member whose pg_rewind would lose its source.
fn rewind_warnings(body: &Cluster) -> impl Iterator<Item = String> {
    body.surus.members.iter().filter_map(|(name, member)| {
        let step = member.step.filter(|step| step.step == Step::Rewind)?.text();
        Some(format!(
            "A switchover ends the rewind of {name} ({step}), which may then need a new base backup"
        ))
    })
}

/// Returns a warning about the logical slots whose consumers would have to resynchronize on
/// the candidate (by default the best one). Returns `None` if there are no such slots.
fn slot_loss_warning(body: &Cluster, all: &[Member], candidate: Option<&str>) -> Option<String> {
    let may_lead = |member: &&Member| {
        let is_selected = candidate.is_none_or(|name| name == member.name);
        // A member that is down has no WAL position and reports no slots.
        let has_position = Lag::bytes(&member.row.lag).is_some() || member.row.timeline.is_some();
        let is_running_replica = has_position && !select::is_leader(member);
        is_selected && is_running_replica && !member.row.nofailover()
    };
    let unready_slots = |member: &Member| {
        let details = body.surus.members.get(&member.name);
        details.map(|it| (it.logical_slots_not_ready, it.slots_without_copy.join(", ")))
    };
    let (slots, names) =
        all.iter().filter(may_lead).map(unready_slots).min()?.filter(|it| it.0 > 0)?;
    // A daemon of version 0.10.0 reports no names.
    let names = if names.is_empty() { names } else { format!("No usable copy of {names}. ") };
    let next = candidate.unwrap_or("the next leader");
    Some(format!(
        "{names}Consumers of {slots} logical slot(s) would have to resynchronize on {next}"
    ))
}

/// Asks whether to replace the scheduled switchover. Returns false if none is scheduled.
fn confirm_replace(body: &Cluster) -> Outcome<bool> {
    let Some(at) = body.scheduled_switchover.as_ref().map(|it| &it.at) else { return Ok(false) };
    let question = format!("A switchover is already scheduled at {at}. Do you want to replace it?");
    prompt::confirm_or_fail(&question, "Aborting scheduled switchover").map(|()| true)
}

pub fn failover(client: &Client, task: &Failover) -> Outcome {
    let (scope, body) = select::cluster_for_switch(client, task.cluster.as_deref())?;
    line("Current cluster topology");
    select::print(&scope, &body);
    let all = select::all(&body);
    let leader = all.iter().find(|member| select::is_leader(member));
    let offered = in_site(&all, task.site.as_deref());
    if let Some(site) = task.site.as_ref().filter(|_| offered.is_empty()) {
        return Err(format!("Cluster {scope} has no reachable server in site {site}").into());
    }
    let candidate = candidate(&scope, &offered, leader, &task.candidate, task.force)?;
    let candidate = candidate.ok_or("Failover could be performed only to a specific candidate")?;
    let force = sort_order::confirm(&body, Some(&candidate), task.force)?.is_some();
    if !task.force {
        if is_asynchronous(client, &body, &candidate) {
            let question =
                format!("Are you sure you want to failover to the asynchronous node {candidate}?");
            prompt::confirm_or_fail(&question, "Aborting failover")?;
        }
        // A running leader sends its remaining WAL before it stops.
        let leader = leader.filter(|_| task.leader_is_down.is_none());
        if let Some(loss) = data_loss_warning(&all, &candidate).filter(|_| leader.is_none()) {
            line(&loss);
        }
        let demoting = leader.map(|leader| format!(", demoting current leader {}", leader.name));
        let demoting = demoting.unwrap_or_default();
        let question = format!("Are you sure you want to failover cluster {scope}{demoting}?");
        prompt::confirm_or_fail(&question, "Aborting failover")?;
    }
    let request = SwitchRequest {
        action: "failover",
        candidate: Some(candidate),
        force,
        leader_is_down: task.leader_is_down.clone(),
        ..SwitchRequest::default()
    };
    send_request(client, &scope, &request)
}

/// Describes the data loss of a failover to this member, or returns `None` if there is none.
fn data_loss_warning(all: &[Member], candidate: &str) -> Option<String> {
    let row = &all.iter().find(|member| member.name == candidate)?.row;
    match Lag::bytes(&row.lag) {
        Some(0) => None,
        Some(bytes) => Some(format!(
            "{candidate} is missing the last {bytes} bytes of the leader's WAL; transactions \
             committed in that range will be lost"
        )),
        None => {
            Some(format!("It is not known how much of the leader's WAL {candidate} is missing"))
        }
    }
}

/// Returns true if synchronous mode is on and commits do not wait for this member.
fn is_asynchronous(client: &Client, body: &Cluster, candidate: &str) -> bool {
    let config = client.any("/config").ok().and_then(|r| serde_json::from_str(&r.body).ok());
    let dynamic = Dynamic::with_defaults(config.as_ref(), body.surus.defaults);
    lacks_commits(&dynamic, &select::all(body), candidate)
}

fn lacks_commits(dynamic: &Dynamic, all: &[Member], candidate: &str) -> bool {
    let synchronous = dynamic.synchronous_mode != SynchronousMode::Off;
    let role = all.iter().find(|member| member.name == candidate).map(|m| &m.row.role);
    let listed = role.is_some_and(|role| role == "sync_standby" || role == "quorum_standby");
    synchronous && !listed
}

/// Returns the given candidate or prompts for one. `None` leaves the choice to the cluster.
fn candidate(
    scope: &str,
    all: &[Member],
    leader: Option<&Member>,
    given: &Option<String>,
    force: bool,
) -> Outcome<Option<String>> {
    let is_leader = |name: &str| leader.is_some_and(|leader| leader.name == name);
    let eligible: Vec<&str> = all
        .iter()
        .filter(|member| !is_leader(&member.name) && !member.row.nofailover())
        .map(|member| member.name.as_str())
        .collect();
    if eligible.is_empty() {
        return Err("No candidates found to switchover to".into());
    }
    let named = match given {
        Some(named) => named.clone(),
        None if force => String::new(),
        None => {
            let names: Vec<_> = eligible.iter().map(|name| format!("'{name}'")).collect();
            prompt::ask(&format!("Candidate [{}]", names.join(", ")), Some(""))?
        }
    };
    if named.is_empty() {
        return Ok(None);
    }
    if is_leader(&named) {
        return Err(format!("Member {named} is already the leader of cluster {scope}").into());
    }
    if !eligible.contains(&named.as_str()) {
        let text =
            format!("Member {named} does not exist in cluster {scope} or is tagged as nofailover");
        return Err(text.into());
    }
    Ok(Some(named))
}

fn send_request(client: &Client, scope: &str, request: &SwitchRequest) -> Outcome {
    let mut body = json!({});
    for (key, value) in [
        ("leader", &request.leader),
        ("candidate", &request.candidate),
        ("site", &request.site),
        ("scheduled_at", &request.scheduled_at),
        ("leader_is_down", &request.leader_is_down),
    ] {
        if let Some(value) = value {
            body[key] = value.as_str().into();
        }
    }
    for (key, is_set) in [
        ("replace", request.replace),
        ("force", request.force),
        ("only_if_drained", request.only_if_drained),
    ] {
        if is_set {
            body[key] = true.into();
        }
    }
    let (base, path) = (client.reachable_endpoint()?, format!("/{}", request.action));
    let phases = Steps::show(client);
    let answer = steps::post(client, &base, &path, &body);
    drop(phases);
    let answer = answer?;
    line(&report(request.action, &answer));
    if let Some(hint) = hint_for(&answer) {
        // Use standard error, because scripts read the last line of standard output as the reason.
        eprintln!("{hint}");
    }
    // No table follows a rejection, so that the reason is the last line, as in patronictl.
    if matches!(answer.code, 200 | 202)
        && let Ok(body) = listing(client)
    {
        select::print(scope, &body);
    }
    Ok(())
}

fn report(action: &str, answer: &Response) -> String {
    let text = answer.body.trim();
    // Patroni's API returns 200 even if a member other than the candidate has become the leader.
    if !matches!(answer.code, 200 | 202) || text.contains("\" instead of \"") {
        table::record_failure();
    }
    match answer.code {
        200 | 202 => format!("{} {text}", list::now()),
        503 if text.contains("status unknown") => {
            format!("{} result unknown, details: {}, {text}", titled(action), answer.code)
        }
        code => format!("{} failed, details: {code}, {text}", titled(action)),
    }
}

/// Returns a hint on where to find the reason if Patroni's message does not contain it.
fn hint_for(answer: &Response) -> Option<&'static str> {
    let text = answer.body.trim();
    if text.ends_with("no good candidates have been found") {
        return Some("run `surus ctl why NAME` to see what prevents the promotion of a member");
    }
    let is_aborted = answer.code == 503 && text.ends_with("over failed");
    is_aborted.then_some(
        "The old leader remains the leader, and its log shows how far the change got; run `surus \
         ctl doctor` to see what is wrong with the members",
    )
}

fn titled(action: &str) -> &'static str {
    if action == "failover" { "Failover" } else { "Switchover" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::testing::typed;

    /// Spec: SW-7.
    #[test]
    fn async_candidate_is_detected_for_every_mode_spelling() {
        let body = json!({"members": [{"name": "b", "role": "sync_standby"}, {"name": "c", "role": "replica"}]});
        let all = select::all(&typed(&body));
        let is_async = |mode: Value, name: &str| {
            let config = json!({"synchronous_mode": mode});
            lacks_commits(&Dynamic::from_value(Some(&config)), &all, name)
        };
        for on in [json!(true), json!("true"), json!("yes"), json!(1), json!("Quorum")] {
            assert!(is_async(on.clone(), "c") && !is_async(on.clone(), "b"), "{on}");
        }
        assert!(!is_async(json!("off"), "c") && !is_async(Value::Null, "c"));
    }

    /// Spec: SL-47.
    #[test]
    fn switchover_counts_unready_logical_slots() {
        let row =
            |name: &str, role: &str, lag: Value| json!({"name": name, "role": role, "lag": lag});
        let rows = [
            row("a", "leader", Value::Null),
            row("b", "replica", json!(0)),
            row("c", "replica", json!(7)),
            row("down", "replica", json!("unknown")),
        ];
        let report = |b: u64, c: u64, candidate: Option<&str>| {
            let slots = |number: u64| json!({ "logical_slots_not_ready": number });
            let own = json!({"members": {"a": {}, "b": slots(b), "c": slots(c)}});
            let body = json!({"members": rows, "surus": own});
            slot_loss_warning(&typed(&body), &select::all(&typed(&body)), candidate)
        };
        assert!(report(2, 0, Some("b")).is_some_and(|text| text.contains("2 logical slot(s)")));
        assert_eq!(
            (report(2, 0, Some("c")), report(2, 0, None)),
            (None, None),
            "all slots are ready on c"
        );
        assert!(report(2, 1, None).is_some_and(|text| text.contains("1 logical slot(s)")));
    }

    /// The recorded failure makes the command exit with 1.
    #[test]
    fn rejected_leader_change_is_a_failure() {
        let answer = |code| Response { code, body: String::from("why"), etag: None };
        assert!(report("switchover", &answer(200)).ends_with(" why"));
        assert_eq!(report("failover", &answer(412)), "Failover failed, details: 412, why");
        assert!(table::has_failed());
        for (code, body, is_failure) in [
            (503, "Switchover status unknown after 20 seconds", true),
            (200, "Switched over to \"b\" instead of \"c\"", true),
            (200, "Successfully switched over to \"b\"", false),
        ] {
            table::forget_failure();
            report("switchover", &Response { body: body.into(), ..answer(code) });
            assert_eq!(table::has_failed(), is_failure, "{body}");
        }
    }

    #[test]
    fn rejection_without_reason_gets_hint() {
        let hint = |code, body: &str| {
            hint_for(&Response { code, body: body.into(), etag: None }).unwrap_or_default()
        };
        assert!(hint(503, "Switchover failed").starts_with("The old leader remains the leader"));
        let refused = "switchover is not possible: no good candidates have been found";
        assert!(hint(412, refused).starts_with("run `surus ctl why NAME`"));
        assert_eq!([hint(412, "candidate lags 7 bytes"), hint(200, "Successfully")], ["", ""]);
    }

    /// Spec: SW-7.
    #[test]
    fn failover_reports_data_loss_beforehand() {
        let body = json!({"members": [{"name": "b", "role": "replica", "lag": 0},
            {"name": "c", "role": "replica", "lag": 4096}, {"name": "d", "role": "replica", "lag": "unknown"}]});
        let all = select::all(&typed(&body));
        assert_eq!(data_loss_warning(&all, "b"), None);
        assert!(
            data_loss_warning(&all, "c")
                .expect("a data loss warning")
                .contains("the last 4096 bytes")
        );
        assert!(
            data_loss_warning(&all, "d")
                .expect("a warning about the unknown lag")
                .contains("not known")
        );
    }

    #[test]
    fn switchover_warns_of_rewind_that_it_ends() {
        let member = |step| json!({"step": {"step": step, "elapsed_s": 9, "idle_s": 0}});
        let members = json!({"n1": {}, "n2": member("rewind"), "n3": member("recovery")});
        let body = crate::ctl::testing::typed(&json!({"surus": {"members": members}}));
        let warnings: Vec<String> = rewind_warnings(&body).collect();
        assert!(matches!(&warnings[..], [only] if only.contains("rewind of n2")), "{warnings:?}");
    }
}
