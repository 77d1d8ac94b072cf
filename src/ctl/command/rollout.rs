//! `restart --rolling` and `restart --cancel`. The leader carries out a rolling restart, and this
//! command only watches it.
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::ctl::args::Restart;
use crate::ctl::client::{Client, OutageTimer, Response, listing};
use crate::ctl::render::table::line;
use crate::ctl::steps::StepWatch;
use crate::ctl::{Outcome, prompt, schedule_time, select};
use surus_pure::api::bodies::cluster::Rollout;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a step may last before its obstacle is printed, and the interval between such lines.
const OBSTACLE_INTERVAL: Duration = Duration::from_secs(10);

pub fn cancel(client: &Client, task: &Restart) -> Outcome {
    select::cluster(client, task.chosen.cluster.as_deref())?;
    let response = accepted(client.change("DELETE", "/rollout", None)?)?;
    line(&format!("Success: {}", response.body.trim()));
    Ok(())
}

pub fn start(client: &Client, task: &Restart) -> Outcome {
    let (scope, cluster) = select::cluster(client, task.chosen.cluster.as_deref())?;
    select::print(&scope, &cluster);
    let at = schedule_time::given_or_prompted(task.scheduled.as_deref(), "restart", true)?;
    let post = |dry_run: bool| -> Outcome<Value> {
        let body = request(task, at.as_deref(), dry_run);
        let response = accepted(client.change("POST", "/rollout", Some(&body))?)?;
        let invalid = |error| format!("could not parse the response to POST /rollout: {error}");
        Ok(serde_json::from_str(&response.body).map_err(invalid)?)
    };
    let asks = !task.chosen.force && !task.dry_run;
    let mut plan = post(asks || task.dry_run)?;
    plan_lines(&plan, at.is_some()).iter().for_each(|text| line(text));
    if asks && plan["needed"] == true {
        prompt::confirm_or_fail(
            "Are you sure you want to restart these members?",
            "Aborted restart",
        )?;
        plan = post(false)?;
    }
    match at {
        _ if task.dry_run => line("Nothing was changed"),
        _ if plan["needed"] != true => {}
        Some(at) => line(&format!("Success: rolling restart scheduled at {at}")),
        None => return watch(client, plan["previous_version"].as_u64().unwrap_or_default()),
    }
    Ok(())
}

fn request(task: &Restart, at: Option<&str>, dry_run: bool) -> Value {
    let mut body = json!({
        "restart_pending": task.pending,
        "postgres_version": task.pg_version.as_ref().filter(|version| !version.is_empty()),
        "schedule": at,
        "timeout": task.timeout,
        "drain": task.drain,
        "in_place": task.in_place,
        "switch_back": task.switch_back,
        "allow_waiting_commits": task.allow_waiting_commits,
        "dry_run": dry_run,
    });
    // The request is shown in `surus ctl events`, where the defaults would be noise.
    if let Some(keys) = body.as_object_mut() {
        keys.retain(|_, value| !matches!(value, Value::Null | Value::Bool(false)));
    }
    body
}

fn accepted(response: Response) -> Outcome<Response> {
    match response.code {
        200 | 202 => Ok(response),
        code => Err(format!("{} (status {code})", response.body.trim()).into()),
    }
}

fn plan_lines(plan: &Value, is_scheduled: bool) -> Vec<String> {
    if plan["needed"] != true {
        return vec!["No member needs a restart".into()];
    }
    let title = match (plan["continues"] == true, is_scheduled) {
        (_, true) => "Plan, which is made again at the scheduled time:",
        (true, false) => "Plan for continuing the halted rolling restart:",
        (false, false) => "Plan:",
    };
    let turns = plan["plan"].as_array().into_iter().flatten();
    let turns = turns.filter_map(|turn| turn["description"].as_str());
    let mut lines = vec![title.to_owned()];
    lines.extend(turns.zip(1..).map(|(text, number)| format!("  {number}. {text}")));
    lines.extend(plan["waiting_for"].as_str().map(|text| format!("It has to wait first: {text}")));
    lines
}

/// Prints the progress until the rolling restart that replaced version `previous` is over.
fn watch(client: &Client, previous: u64) -> Outcome {
    line("The rolling restart continues if you interrupt this command");
    let (started, mut outage) = (Instant::now(), OutageTimer::default());
    let report = |text: &str| line(&format!("{:6.1} s  {text}", started.elapsed().as_secs_f64()));
    let (mut printed, mut printed_at) = (None, started);
    let mut steps = StepWatch::begin();
    loop {
        let cluster = outage.tolerate(listing(client))?.unwrap_or_default();
        steps.observe(&cluster);
        // A member may not have applied the request yet.
        if let Some(restart) = cluster.surus.rollout.filter(|it| it.version > previous) {
            if let Some(outcome) = outcome(&restart) {
                return outcome.map(|text| line(&text));
            }
            let step = restart.step.clone().filter(|_| restart.step != printed);
            let is_slow = printed_at.elapsed() >= OBSTACLE_INTERVAL;
            let obstacle = restart.waiting_for.filter(|_| is_slow);
            if let Some(text) = step.or(obstacle.map(|it| format!("waiting: {it}"))) {
                report(&text);
                (printed, printed_at) = (restart.step, Instant::now());
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the last line of a rolling restart that is over, or `None` while it continues.
fn outcome(restart: &Rollout) -> Option<Outcome<String>> {
    let done = restart.done.join(", ");
    let done = match done.as_str() {
        "" if restart.state == "done" => "restarted no member".to_owned(),
        // The member in turn may have been restarted without returning to service.
        "" => "has not completed the restart of any member".to_owned(),
        names => format!("restarted {names}"),
    };
    Some(match restart.state.as_str() {
        "done" => Ok(format!("Success: {done}")),
        "cancelled" => Err(format!("the rolling restart was cancelled; it {done}").into()),
        "halted" => Err(format!(
            "the rolling restart has halted: {}\nIt {done}. Remove the cause and run the same \
             command to continue, or run `surus ctl restart --cancel`",
            restart.reason.as_deref().unwrap_or_default()
        )
        .into()),
        _ => return None,
    })
}
