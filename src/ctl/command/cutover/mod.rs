//! `restore` and `upgrade postgresql`. The members carry out the operation, and these commands only
//! request and watch it.
pub(crate) mod backups;
mod drops;
mod findings;
mod output;
mod watch;

use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use surus_pure::api::admin::schedule::resolve;
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::api::bodies::cutover::Plan;
use surus_pure::api::format::units;

use crate::ctl::args::{Consent, Restore, UpgradePostgresql};
use crate::ctl::client::{ACTION_WAIT, Client, Endpoint, Response, concurrently, decode, parse};
use crate::ctl::render::table::line;
use crate::ctl::{Outcome, prompt, select, steps};
use output::Output;

pub fn restore(client: &Client, task: &Restore) -> Outcome {
    let since = task.since.as_deref().map(|text| time_or_age("--since", text)).transpose()?;
    let until = task.until.as_deref().map(|text| time_or_age("--until", text)).transpose()?;
    if task.list_drops {
        let body = json!({"since": since, "until": until, "database": task.database});
        return drops::list(client, task, &body);
    }
    let time = task.to_time.as_deref().map(|text| time("--to-time", text)).transpose()?;
    let targets = [&time, &task.to_lsn, &task.to_xid, &task.to_name, &task.before_drop];
    let has_target = task.lost || targets.iter().any(|it| it.is_some());
    let flags = [(task.verify, "verify"), (has_target, "restore")];
    let action = action(&flags, [task.cancel, task.undo, task.finish]).unwrap_or("switch");
    let body = json!({
        "to_time": time,
        "to_lsn": task.to_lsn,
        "to_xid": task.to_xid,
        "to_name": task.to_name,
        "before_drop": task.before_drop,
        "lost": task.lost,
        "since": since,
        "until": until,
        "database": task.database,
        "exclusive": task.exclusive,
        "timeline": task.timeline,
        "member": task.on,
        "method": task.method,
        "backup": task.backup,
        "overwrite": task.overwrite,
        "drain": task.drain,
        "switch": task.switch && has_target,
        "operation": (!has_target && !task.verify).then_some("restore"),
    });
    run(client, task.cluster.as_deref(), (action, body), (&task.consent, Output(task.format)))
}

pub fn upgrade(client: &Client, task: &UpgradePostgresql) -> Outcome {
    let action = action(&[], [task.cancel, task.undo, task.finish]).unwrap_or("upgrade");
    let operation = task.to.is_none().then_some("upgrade");
    let body =
        json!({"to": task.to, "jobs": task.jobs, "timeout": task.timeout, "operation": operation});
    run(client, task.cluster.as_deref(), (action, body), (&task.consent, Output::default()))
}

fn action(own: &[(bool, &'static str)], [cancel, undo, finish]: [bool; 3]) -> Option<&'static str> {
    let shared = [(cancel, "cancel"), (undo, "undo"), (finish, "finish")];
    own.iter().chain(&shared).find(|(is_set, _)| *is_set).map(|(_, name)| *name)
}

/// Returns the time in ISO 8601. A zone is required, because the hosts and the operator may each
/// assume another one.
fn time(option: &str, text: &str) -> Outcome<String> {
    let resolved =
        resolve(text, Timestamp::now(), &TimeZone::system(), |name| TimeZone::get(name).ok());
    match resolved.map_err(|why| format!("could not read {option} {text:?}{why}"))? {
        time if time.has_zone => Ok(time.text()),
        _ => Err(format!("{option} {text:?} has no time zone; add one, such as +00").into()),
    }
}

/// Like [`time`], but also accepts a duration with a unit, which counts back from now.
fn time_or_age(option: &str, text: &str) -> Outcome<String> {
    let ms = units::milliseconds(text).filter(|ms| *ms >= 0 && text.ends_with(char::is_alphabetic));
    match ms.and_then(|ms| Timestamp::now().checked_sub(SignedDuration::from_millis(ms)).ok()) {
        Some(time) => Ok(time.strftime("%FT%TZ").to_string()),
        None => time(option, text),
    }
}

fn run(
    client: &Client,
    named: Option<&str>,
    (action, mut body): (&str, Value),
    (consent, output): (&Consent, Output),
) -> Outcome {
    let (_, cluster) = select::cluster(client, named)?;
    (body["action"], body["allow_waiting_commits"]) =
        (action.into(), consent.allow_waiting_commits.into());
    body["allow_single_copy"] = consent.allow_single_copy.into();
    // The request is shown in `surus ctl events`, where the defaults would be noise.
    if let Some(keys) = body.as_object_mut() {
        keys.retain(|_, value| !matches!(value, Value::Null | Value::Bool(false)));
    }
    let with = |key: &str, value: Value| {
        let mut body = body.clone();
        body[key] = value;
        body
    };
    let dry_run = with("dry_run", true.into());
    let mut plan = first_plan(client, &cluster, action, &dry_run)?;
    let switches = cluster.surus.cutover.as_ref().map_or(0, |it| it.switches);
    if plan.resumes {
        output.line("The operation is already in progress");
        if !consent.dry_run {
            return watch::until_done(client, action, (0, switches), output);
        }
        output.document(&json!(plan));
        return Ok(());
    }
    // Only the member that restores the backup knows whether it has the method.
    let member =
        cluster.surus.members.get(&plan.member).filter(|_| ["restore", "verify"].contains(&action));
    let member = member.map(|it| Endpoint::of_member(&plan.member, &it.api_url));
    let post = |body: &Value| post_to(client, member.clone(), body);
    if member.is_some() {
        plan = accepted(post(&dry_run)?)?;
    }
    if action == "upgrade" {
        check_upgrade(client, &cluster, &body["to"], &mut plan)?;
    }
    if consent.dry_run {
        output.document(&json!(plan));
    }
    print(&plan, output)?;
    if consent.dry_run {
        output.line("Nothing was changed");
        return Ok(());
    }
    if !consent.force {
        prompt::confirm("Are you sure you want to continue?")?;
    }
    let mut awaited = plan.awaited.clone();
    while !awaited.is_empty() {
        watch::until_copied(client, &awaited, output)?;
        awaited = accepted(post(&dry_run)?)?.awaited;
    }
    let mut body = with("version", plan.version.into());
    if member.is_some() {
        body["member"] = plan.member.into();
    }
    let searcher = body.get("before_drop").and_then(|_| drops::searcher(&cluster));
    accepted(post_to(client, searcher.or(member), &body)?)?;
    watch::until_done(client, action, (plan.version, switches), output)
}

fn post_to(client: &Client, member: Option<Endpoint>, body: &Value) -> Outcome<Response> {
    Ok(match member {
        Some(member) => steps::post(client, member, "/cutover", body)?,
        None => client.change("POST", "/cutover", Some(body))?,
    })
}

/// Requests the plan. For a switch or an undo, the primary is preferred, because the plan names
/// objects in its databases.
fn first_plan(client: &Client, cluster: &Cluster, action: &str, dry_run: &Value) -> Outcome<Plan> {
    let primary = cluster.members.iter().find(|it| it.is_primary() && it.state == "running");
    let response = primary.filter(|_| ["switch", "undo"].contains(&action)).and_then(|it| {
        let to = Endpoint::of_member(&it.name, &it.api_url);
        client.call("POST", to, "/cutover", Some(dry_run), ACTION_WAIT).ok()
    });
    accepted(match response {
        Some(response) => response,
        None => client.change("POST", "/cutover", Some(dry_run))?,
    })
}

fn accepted(response: Response) -> Outcome<Plan> {
    match response.code {
        200 | 202 => Ok(decode(serde_json::from_str(&response.body).unwrap_or_default())?),
        _ => Err(response.body.trim().into()),
    }
}

/// Adds the obstacles and warnings of each member to the plan.
fn check_upgrade(client: &Client, cluster: &Cluster, to: &Value, plan: &mut Plan) -> Outcome {
    line("Checking every member with a scratch server of the new version");
    let members: Vec<_> = cluster.surus.members.iter().filter(|(_, it)| !it.witness).collect();
    let urls: Vec<_> =
        members.iter().map(|(name, it)| Endpoint::of_member(name, &it.api_url)).collect();
    let body = json!({"to": to});
    let results = steps::watching(client, 6 * ACTION_WAIT, move |client| {
        concurrently(&urls, |url| {
            let sent = client.call("POST", url, "/check-upgrade", Some(&body), steps::NO_TIMEOUT);
            sent.and_then(parse).and_then(decode::<Plan>)
        })
    })?;
    for ((name, _), result) in members.iter().zip(results) {
        let failed = |why| Plan {
            obstacles: vec![format!("could not be checked: {why}")],
            ..Plan::default()
        };
        let (found, named) = (result.unwrap_or_else(failed), |text| format!("{name}: {text}"));
        plan.obstacles.extend(found.obstacles.into_iter().map(named));
        plan.warnings.extend(found.warnings.into_iter().map(named));
    }
    Ok(())
}

fn print(plan: &Plan, output: Output) -> Outcome {
    let line = |text: &str| output.line(text);
    line("Plan:");
    plan.steps.iter().zip(1..).for_each(|(text, number)| line(&format!("  {number}. {text}")));
    plan.warnings.iter().for_each(|text| line(&format!("Warning: {text}")));
    plan.obstacles.iter().for_each(|text| line(&format!("Obstacle: {text}")));
    match plan.obstacles.is_empty() {
        true => Ok(()),
        false => Err("the plan has obstacles; nothing was changed".into()),
    }
}
