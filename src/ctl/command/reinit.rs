//! `reinit`: rebuilds replicas and, with `--wait`, reports the outcome.
use std::thread;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};

use super::restart::failed;
use super::why;
use crate::ctl::args::Reinit;
use crate::ctl::client::{ACTION_WAIT, Client, OutageTimer, Response, decode, listing, parse};
use crate::ctl::failure_output::for_build;
use crate::ctl::render::progress;
use crate::ctl::render::table::{self, line};
use crate::ctl::select::{self, Member};
use crate::ctl::steps::StepWatch;
use crate::ctl::{Outcome, Stop, prompt};
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::cluster::facts::BuildProgress;
use surus_pure::cluster::progress::StepReport;
use surus_pure::cluster::rollout::readiness;
use surus_pure::config::{Dynamic, Tags};
use surus_pure::doctor::preflight::Report;
use surus_pure::flow::replica_build::{ReplicaBuild, fallbacks};
use surus_pure::problem::Problem;
use surus_pure::why::diagnosis::build_error;

const POLL: Duration = Duration::from_millis(500);
const START_TIMEOUT: Duration = Duration::from_secs(30);

pub fn reinit(client: &Client, task: &Reinit) -> Outcome {
    let (scope, body) = select::cluster(client, task.cluster.as_deref())?;
    select::print(&scope, &body);
    let names = match task.members.is_empty() {
        false => task.members.clone(),
        true if task.force => return Err("Specify the members to reinitialize".into()),
        true => {
            let all = select::names(&select::all(&body));
            vec![prompt::ask(
                &format!("Which member do you want to reinitialize [{all}]?"),
                Some(""),
            )?]
        }
    };
    let list = select::choose(&scope, &body, &names, None)?;
    if task.cancel {
        return list.iter().try_for_each(|member| cancel(client, member));
    }
    if let Some(warning) = blocked_commits(client, &body, &list) {
        line(&format!("Warning: {warning}"));
    }
    if task.dry_run {
        let passed: Vec<bool> = list.iter().map(|member| dry_run(client, member, task)).collect();
        return if passed.contains(&false) { Err(Stop::Code(1)) } else { Ok(()) };
    }
    if !task.force {
        let names = select::names(&list);
        let question = format!("Are you sure you want to reinitialize members {names}?");
        prompt::confirm_or_fail(&question, "Aborted reinitialize")?;
    }
    let mut started = Vec::new();
    for member in &list {
        let before = build_of(client, member).ok();
        if start(client, member, task)? {
            started.push((member, before));
        }
    }
    if !task.wait {
        return Ok(());
    }
    if !started.is_empty() {
        let names: Vec<&str> = started.iter().map(|(member, _)| member.name.as_str()).collect();
        line(&format!("Waiting for reinitialize to complete on: {}", names.join(", ")));
    }
    let mut all_succeeded = started.len() == list.len();
    for (member, before) in started {
        all_succeeded &= wait(client, member, before)?;
    }
    if all_succeeded { Ok(()) } else { Err("Not every member was reinitialized".into()) }
}

/// Returns a warning if strict mode would have no standby while the members in `list` are rebuilt.
/// A cascading replica counts, because it follows the leader when its upstream stops.
fn blocked_commits(client: &Client, cluster: &Cluster, list: &[Member]) -> Option<String> {
    let standbys =
        cluster.members.iter().filter(|row| !row.is_leader() && row.state == "streaming");
    let eligible = standbys.filter(|row| !Tags::from(&row.tags).nosync());
    let names: Vec<&str> = eligible.map(|row| row.name.as_str()).collect();
    if names.is_empty() || !names.iter().all(|name| list.iter().any(|it| it.name == *name)) {
        return None;
    }
    match client.any("/config").and_then(parse) {
        Ok(config) => {
            readiness::is_strict(&Dynamic::with_defaults(Some(&config), cluster.surus.defaults))
                .then(|| readiness::last_standby(&names.join(" and ")))
        }
        Err(problem) => Some(format!("could not check whether commits would wait: {problem}")),
    }
}

fn cancel(client: &Client, member: &Member) -> Outcome {
    match client.call("DELETE", &member.base, "/reinitialize", None, ACTION_WAIT) {
        Ok(Response { code: 200, .. }) => {
            line(&format!("Success: reinitialize cancelled for member {}", member.name));
            Ok(())
        }
        other => Err(failed("cancel reinitialize", &member.name, other).into()),
    }
}

/// Prints the result of a member's preflight check, and returns true if it passed. This is a GET
/// request, so a daemon that does not support dry runs cannot mistake it for a reinitialize.
fn dry_run(client: &Client, member: &Member, task: &Reinit) -> bool {
    let (name, body) = (&member.name, request(task, task.force));
    let fields = body.as_object().into_iter().flatten().map(|(key, value)| {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        format!("{key}={}", why::percent_encoded(&text))
    });
    let path = format!("/why/reinitialize?{}", fields.collect::<Vec<_>>().join("&"));
    let response = client.call("GET", &member.base, &path, None, ACTION_WAIT);
    let report = response.iter().find_map(|it| serde_json::from_str::<Report>(&it.body).ok());
    let Some(report) = report else {
        line(&failed("reinitialize", name, response));
        return false;
    };
    let verdict = if report.passed { "passed" } else { "failed" };
    line(&format!("Member {name} {verdict} the check for reinitialize. Nothing was changed."));
    report.lines().iter().for_each(|text| line(&format!("  {text}")));
    report.passed
}

/// Builds the request body. Unset options are omitted, so the member's configuration applies.
fn request(task: &Reinit, force: bool) -> Value {
    let mut body = json!({"force": force, "from_leader": task.from_leader});
    if let Some(method) = &task.method {
        body["method"] = method.as_str().into();
    }
    if let Some(source) = &task.source {
        body["source"] = source.as_str().into();
    }
    if task.keep_data {
        body["keep_data"] = true.into();
    }
    body
}

fn start(client: &Client, member: &Member, task: &Reinit) -> Outcome<bool> {
    let mut force = task.force;
    loop {
        let body = request(task, force);
        let answer = client.call("POST", &member.base, "/reinitialize", Some(&body), ACTION_WAIT);
        match answer {
            Ok(Response { code: 200, .. }) => {
                line(&format!("Success: reinitialize for member {}", member.name));
                return Ok(true);
            }
            Ok(Response { code: 503, ref body, .. })
                if body.contains("already in progress") && !force =>
            {
                line(&failed("reinitialize", &member.name, answer.clone()));
                if !prompt::yes("Do you want to cancel it and reinitialize anyway?")? {
                    return Ok(false);
                }
                force = true;
            }
            other => {
                line(&failed("reinitialize", &member.name, other));
                return Ok(false);
            }
        }
    }
}

fn build_of(client: &Client, member: &Member) -> Result<Value, Problem> {
    let build = client.get(&member.base, "/replica-build").and_then(parse)?;
    Ok(for_build(client, &member.base, build))
}

/// The stage of a build, derived from its state machine and from the state of PostgreSQL.
#[derive(Debug, PartialEq, Eq)]
enum Stage {
    NotStarted,
    Running,
    Done,
    Failed(String),
}

/// Returns the sequence number and time of the last transition. The time is needed because sequence
/// numbers restart at 1 in each run.
fn last_transition(build: &Value) -> Option<(u64, u64)> {
    let last = build["machine"]["transitions"].as_array()?.last()?;
    Some((last["seq"].as_u64()?, last["at"].as_u64().unwrap_or_default()))
}

/// Determines the stage of a build. `has_started` is true if an earlier poll saw it running.
fn stage(build: &Value, before: Option<&Value>, has_started: bool) -> Stage {
    let state = build["state"].as_str().unwrap_or_default();
    let machine = build["machine"]["state"].as_str().unwrap_or_default();
    let has_transitioned = last_transition(build) != before.and_then(last_transition);
    let is_running = !build["build"].is_null() || state == "creating replica";
    if !(has_started || has_transitioned || is_running) {
        return Stage::NotStarted;
    }
    if has_transitioned && machine == "cancelled" {
        return Stage::Failed("it was cancelled".to_owned());
    }
    let progress = progress_in(build).unwrap_or_default();
    if let Some(problem) = build_error(&progress).filter(|_| has_transitioned) {
        let retry_s = progress.next_attempt_s.unwrap_or_default();
        return Stage::Failed(format!(
            "{problem}; the member retries in {retry_s} s and keeps retrying until `reinit --cancel`"
        ));
    }
    if !is_running && state == "running" {
        return Stage::Done;
    }
    Stage::Running
}

/// Waits for one build to finish. Returns true if PostgreSQL is running again.
fn wait(client: &Client, member: &Member, before: Option<Value>) -> Outcome<bool> {
    let bar = ProgressBar::new(0);
    bar.set_prefix(member.name.clone());
    let requested_at = Instant::now();
    let mut has_started = false;
    let (mut outage, mut steps) = (OutageTimer::default(), StepWatch::begin());
    loop {
        let build = outage.tolerate(build_of(client, member));
        if let Some(build) = build.inspect_err(|_| bar.finish_and_clear())? {
            let stage = stage(&build, before.as_ref(), has_started);
            has_started |= stage == Stage::Running;
            if let Some(succeeded) = report_if_finished(member, &stage, requested_at) {
                bar.finish_and_clear();
                let known = decode::<ReplicaBuild>(build["machine"]["knowledge"].clone()).ok();
                for text in known.filter(|_| succeeded).iter().flat_map(fallbacks) {
                    line(&format!("Warning: {text}"));
                }
                return Ok(succeeded);
            }
            let cluster = listing(client).unwrap_or_default();
            let step = cluster.surus.members.get(&member.name).and_then(|it| it.step);
            match bar.is_hidden() {
                true => steps.observe_members(&cluster, |name| name == member.name),
                false => show(&bar, progress_in(&build), step),
            }
        }
        thread::sleep(POLL);
    }
}

fn report_if_finished(member: &Member, stage: &Stage, requested_at: Instant) -> Option<bool> {
    let name = &member.name;
    let (text, succeeded) = match stage {
        Stage::Running => return None,
        Stage::NotStarted if requested_at.elapsed() < START_TIMEOUT => return None,
        Stage::NotStarted => {
            (table::failed(format_args!("reinitialize for member {name} did not start")), false)
        }
        Stage::Done => (format!("Reinitialize is completed on: {name}"), true),
        Stage::Failed(cause) => {
            (table::failed(format_args!("reinitialize for member {name}: {cause}")), false)
        }
    };
    line(&text);
    Some(succeeded)
}

fn progress_in(body: &Value) -> Option<BuildProgress> {
    decode(body["build"].clone()).ok()
}

/// Updates the progress display: a bar once the total size is known, and only text before that.
fn show(bar: &ProgressBar, build: Option<BuildProgress>, step: Option<StepReport>) {
    let (done, total) = build.as_ref().map_or((0, 0), |it| (it.bytes_done, it.bytes_total));
    let known = total > 0;
    let template = if known { "{prefix}: [{bar:30}] {msg}" } else { "{prefix}: {spinner} {msg}" };
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.progress_chars("=> "));
    }
    bar.set_length(total);
    bar.set_position(done);
    let mut text = build.as_ref().map_or_else(|| "waiting".to_owned(), progress::line);
    text.extend(step.map(|step| format!(", {}", step.text_in_build())));
    bar.set_message(text);
}

#[cfg(test)]
mod tests;
