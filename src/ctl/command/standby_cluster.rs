//! `promote-cluster` and `demote-cluster`: swap the roles of two sites. `forget-peer` removes one.
//!
//! The first two wait for the outcome until a timeout. On timeout they report what the cluster is
//! waiting for, and the request remains active. A promotion that is held fails immediately.
use std::thread;
use std::time::{Duration, Instant};

use jiff::ZonedDateTime;
use serde_json::{Value, json};

use crate::ctl::args::{DemoteCluster, ForgetPeer, PromoteCluster};
use crate::ctl::client::{Client, Response, listing};
use crate::ctl::render::table::line;
use crate::ctl::select::{self, Member};
use crate::ctl::steps::StepWatch;
use crate::ctl::{Outcome, Stop, prompt, unlogged};
use surus_pure::api::bodies::cluster::{Cluster, Remote};
use surus_pure::api::bodies::diagnosis::Cause;
use surus_pure::api::format::units;
use surus_pure::api::standby_cluster::loss_warning;
use surus_pure::doctor::site_settings::HandoverCheck;
use surus_pure::flow::node::State;
use surus_pure::problem::Problem;

const POLL: Duration = Duration::from_millis(500);
/// The shortest interval between polls while writes may be paused on both sites.
const HANDOVER_POLL: Duration = Duration::from_millis(20);
const CHECK: &str = "/check-demotion";
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// The words for the timeout of a command.
struct Wording {
    participle: &'static str,
    consequence: &'static str,
}

const PROMOTION: Wording = Wording {
    participle: "promoted",
    consequence: "the request remains active until `surus ctl demote-cluster` cancels it",
};
const DEMOTION: Wording =
    Wording { participle: "demoted", consequence: "the request remains active" };

pub fn promote(client: &Client, task: &PromoteCluster) -> Outcome {
    let (scope, body) = select::cluster(client, task.cluster.as_deref())?;
    let wait = task.timeout.as_deref().map(duration).transpose()?;
    let now = leader(&body, "promotion")?;
    let waits = body.surus.standby.is_some();
    if !now.row.is_standby_leader() && !waits {
        return Err("Cluster is already in the required state".into());
    }
    line("Current cluster topology");
    select::print(&scope, &body);
    let diagnosis = body.surus.members.get(&now.name).and_then(|it| it.diagnosis.as_ref());
    if let Some(found) = diagnosis.filter(|it| it.cause == Cause::Diverged) {
        line(&format!("Warning: {}", loss_warning(&now.name, &found.description)));
    }
    crate::ctl::sort_order::confirm(&body, Some(&now.name), task.force)?;
    if task.even_if_remote_writes {
        line("This promotion does not stop the other site, so both can accept writes.");
    }
    if !task.force {
        let question = format!("Are you sure you want to promote {scope} cluster?");
        prompt::confirm_or_fail(&question, "Aborted cluster promotion")?;
    }
    let options = json!({"token": task.token, "even_if_remote_writes": task.even_if_remote_writes});
    check_accepted(client.change("POST", "/promote-cluster", Some(&options))?)?;
    let earlier_hold = body.surus.standby.as_ref().and_then(|it| it.promotion_hold);
    wait_for_outcome(client, &scope, wait, &PROMOTION, |body| {
        let standby = body.surus.standby.clone().unwrap_or_default();
        // A member that has not applied the request still shows the hold of an earlier request.
        if standby.promotion_hold > earlier_hold {
            let why = standby.promotion_waits_for.unwrap_or_default();
            return Some(Err(Stop::Error(format!("the cluster was not promoted: {why}"))));
        }
        let new = leader(body, "promotion").ok()?;
        let done = new.row.is_primary() && new.row.state == "running";
        done.then(|| Ok(successfully("promoted")))
    })
}

pub fn demote(client: &Client, task: &DemoteCluster) -> Outcome {
    let (scope, body) = select::cluster(client, task.cluster.as_deref())?;
    let wait = task.timeout.as_deref().map(duration).transpose()?;
    if task.host.is_none() && task.port.is_none() && task.restore_command.is_none() {
        return Err("At least --host, --port or --restore-command should be specified".into());
    }
    let old = leader(&body, "demotion").ok();
    let is_pending = body.surus.standby.as_ref().is_some_and(|it| it.promotion_waits_for.is_some());
    if !is_pending && old.as_ref().is_some_and(|old| old.row.is_standby_leader()) {
        return Err("Cluster is already in the required state".into());
    }
    line("Current cluster topology");
    select::print(&scope, &body);
    let risk = if is_pending { None } else { print_plan(client, &body, task)? };
    if task.dry_run {
        return Ok(());
    }
    if !task.force {
        if let Some(risk) = risk {
            let question = format!("{risk}. Do you want to hand over anyway?");
            prompt::confirm_or_fail(&question, "Aborted cluster demotion")?;
        }
        let question = format!("Are you sure you want to demote {scope} cluster?");
        prompt::confirm_or_fail(&question, "Aborted cluster demotion")?;
    }
    let mut section = json!({});
    for (key, value) in [
        ("host", task.host.as_deref().map(Value::from)),
        ("port", task.port.map(Value::from)),
        ("restore_command", task.restore_command.as_deref().map(Value::from)),
        ("primary_slot_name", task.primary_slot_name.as_deref().map(Value::from)),
    ] {
        if let Some(value) = value {
            section[key] = value;
        }
    }
    let change = json!({"standby_cluster": section});
    check_accepted(client.change("PATCH", "/config", Some(&change))?)?;
    wait_for_outcome(client, &scope, wait, &DEMOTION, |body| {
        let standby = body.surus.standby.clone().unwrap_or_default();
        if is_pending {
            let is_canceled = standby.promotion_waits_for.is_none() && leads_standbys(body);
            return is_canceled.then(|| Ok(String::from("The pending promotion is canceled")));
        }
        let is_done = follows_other_site(body, old.as_ref(), task.host.is_some());
        is_done.then(|| match standby.accepts_writes() == Some(true) {
            true => Ok(successfully("demoted")),
            false => {
                Ok(demotion_message(standby.handover_token.as_deref()) + &archive_warnings(body))
            }
        })
    })
}

/// Prints what the demotion changes. Returns the risk that needs its own confirmation, if any.
fn print_plan(
    client: &Client,
    body: &Cluster,
    task: &DemoteCluster,
) -> Outcome<Option<&'static str>> {
    let mut checked = HandoverCheck::default();
    if task.host.is_some() && !task.skip_check {
        checked = check_other_site(client, body, task)?;
        line(&format!("The other site can take over: {}", checked.result));
    }
    let primary = leader(body, "demotion").ok();
    let tables = primary.and_then(|primary| unlogged::warning(client, &primary, "demotion"));
    for text in setting_warnings(&checked).into_iter().chain(tables).chain(slot_warning(body)) {
        line(&format!("Warning: {text}"));
    }
    Ok(durability_risk(&checked))
}

/// A standby cluster has no copies of logical slots.
fn slot_warning(body: &Cluster) -> Option<String> {
    let names = &body.surus.logical_slots;
    (!names.is_empty()).then(|| {
        format!(
            "the other site does not get these logical slots, so their consumers must be \
             reinitialized there: {}",
            names.join(", ")
        )
    })
}

fn setting_warnings(checked: &HandoverCheck) -> Vec<String> {
    let differences = checked.differences.iter().map(|it| match it.weakens_durability {
        true => format!("{}, so commits are less durable after the handover", it.text),
        false => it.text.clone(),
    });
    let failure = checked.not_compared.iter().map(|why| {
        format!("could not compare the sites' synchronous_mode, parameters and pg_hba: {why}")
    });
    differences.chain(failure).collect()
}

fn durability_risk(checked: &HandoverCheck) -> Option<&'static str> {
    if checked.differences.iter().any(|it| it.weakens_durability) {
        return Some("The other site protects commits less than this site does");
    }
    checked
        .not_compared
        .as_ref()
        .map(|_| "The other site may protect commits less than this site does")
}

/// Sends the check to one member. A member before 0.11.0 rejects the key `compare`.
fn request_check(
    client: &Client,
    member: &Member,
    task: &DemoteCluster,
) -> Result<Response, Problem> {
    let plain = json!({"host": task.host, "port": task.port.unwrap_or(5432)});
    let mut full = plain.clone();
    full["compare"] = true.into();
    let send =
        |request: &Value| client.call("POST", &member.base, CHECK, Some(request), CHECK_TIMEOUT);
    match send(&full)? {
        Response { code: 400, .. } => send(&plain),
        response => Ok(response),
    }
}

pub fn forget_peer(client: &Client, task: &ForgetPeer) -> Outcome {
    let answer = client.change("POST", "/forget-peer", Some(&json!({"host": task.host})))?;
    let text = answer.body.trim().to_owned();
    check_accepted(answer)?;
    line(&text);
    Ok(())
}

/// Has a member check that the other site could take over, and returns what the member found.
fn check_other_site(
    client: &Client,
    body: &Cluster,
    task: &DemoteCluster,
) -> Outcome<HandoverCheck> {
    let mut members = select::all(body);
    members.sort_by_key(|member| !select::is_leader(member));
    let mut reason = String::from("the cluster has no member");
    for member in members {
        let name = &member.name;
        reason = match request_check(client, &member, task) {
            Ok(Response { code: 200, body, .. }) => {
                return Ok(serde_json::from_str(&body).unwrap_or_else(|_| HandoverCheck {
                    result: body.trim().to_owned(),
                    differences: Vec::new(),
                    not_compared: Some(format!("{name} runs a version before 0.11.0")),
                }));
            }
            Ok(Response { code: 409, body, .. }) => {
                reason = body.trim().to_owned();
                break;
            }
            Ok(other) => {
                format!("{name} could not check it: {}, {}", other.code, other.body.trim())
            }
            Err(problem) => format!("{name} could not check it: {problem}"),
        };
    }
    Err(Stop::Error(format!(
        "the other site cannot take over: {reason}; nothing was changed; to stop accepting writes \
         anyway, use --skip-check"
    )))
}

/// Returns true once the standby leader and the former primary, `old`, follow the other site. They
/// may be unable to stream until that site has been promoted.
fn follows_other_site(body: &Cluster, old: Option<&Member>, has_host: bool) -> bool {
    let Ok(new) = leader(body, "demotion") else { return false };
    let remote_writes = body.surus.standby.as_ref().and_then(Remote::accepts_writes);
    let follows = |member: &Member| match member.row.state.as_str() {
        "streaming" => true,
        "running" | "in archive recovery" => !has_host || remote_writes == Some(false),
        _ => false,
    };
    let is_old = |member: &&Member| old.is_some_and(|old| old.name == member.name);
    let old_follows = select::all(body).iter().filter(is_old).all(follows);
    leads_standbys(body) && follows(&new) && old_follows
}

/// Returns true if the leader is in service as a standby leader.
fn leads_standbys(body: &Cluster) -> bool {
    let Ok(new) = leader(body, "demotion") else { return false };
    let state = body.surus.members.get(&new.name).and_then(|it| it.node_state.as_deref());
    new.row.is_standby_leader() && state == Some(State::StandbyLeading.name())
}

/// Parses a duration: `90`, `90s` or `2min`.
fn duration(text: &str) -> Outcome<Duration> {
    let ms = units::milliseconds(text).and_then(|ms| u64::try_from(ms).ok());
    let ms = ms.ok_or_else(|| format!("--timeout {text} is not a duration such as 60 or 2min"))?;
    Ok(Duration::from_millis(ms))
}

/// Returns Patroni's final line, e.g. `2026-11-22 10:00:00 cluster is successfully promoted`.
fn successfully(what: &str) -> String {
    format!("{} cluster is successfully {what}", ZonedDateTime::now().strftime("%Y-%m-%d %H:%M:%S"))
}

/// Returns the message printed after a demotion, including the handover token for the other site.
fn demotion_message(token: Option<&str>) -> String {
    let done = successfully("demoted");
    match token {
        Some(token) => format!(
            "{done}\n\
             Handover token: {token}\n\
             Promote the other site with: promote-cluster --token {token}"
        ),
        None => format!(
            "{done}, but it did not shut down cleanly, so there is no handover token. Compare the \
             WAL positions before promoting the other site"
        ),
    }
}

/// Returns a line for each member with WAL that is not in the archive. Each begins with a newline.
fn archive_warnings(body: &Cluster) -> String {
    let mut warnings = String::new();
    for (name, member) in &body.surus.members {
        if let Some(segment) = &member.unarchived_wal {
            warnings += &format!(
                "\nWarning: {name} could not archive WAL segment {segment}, and retries in the \
                 background. A site that follows only the archive cannot take over until then; \
                 see `surus doctor`"
            );
        }
    }
    warnings
}

/// Returns the leader. `change` names the operation in the error if there is no leader.
fn leader(body: &Cluster, change: &str) -> Outcome<Member> {
    let all = select::all(body);
    let found = all.into_iter().find(select::is_leader);
    found.ok_or_else(|| format!("Cluster has no leader, {change} is not possible").into())
}

fn check_accepted(answer: Response) -> Outcome {
    match answer.code {
        200 | 202 => Ok(()),
        code => {
            let text = answer.body.trim();
            Err(Stop::Error(format!("the cluster rejected the request: {code}, {text}")))
        }
    }
}

fn wait_for_outcome(
    client: &Client,
    scope: &str,
    wait: Option<Duration>,
    wording: &Wording,
    done: impl Fn(&Cluster) -> Option<Outcome<String>>,
) -> Outcome {
    let (started, mut steps) = (Instant::now(), StepWatch::begin());
    let (mut last_reported, mut report_at) = (String::new(), started);
    loop {
        let asked_at = Instant::now();
        let (body, mut interval) = (listing(client), POLL);
        if let Ok(body) = &body {
            if let Some(outcome) = done(body) {
                let text = outcome?;
                select::print(scope, body);
                line(&text);
                return Ok(());
            }
            steps.observe(body);
            let waits = waits_for(body);
            let has_token = body.surus.standby.iter().any(|it| it.handover_token.is_some());
            let is_due =
                has_token || Instant::now() >= report_at || steps.time_left(wait).is_zero();
            if waits != last_reported && is_due {
                line(&format!("Waiting: {waits}"));
                (last_reported, report_at) = (waits, Instant::now() + POLL);
            }
            if body.surus.standby.as_ref().and_then(Remote::accepts_writes) != Some(true) {
                // The polls must not keep a slow host from its work.
                interval = (3 * asked_at.elapsed()).clamp(HANDOVER_POLL, POLL);
            }
        }
        if steps.time_left(wait).is_zero() {
            let why =
                if last_reported.is_empty() { "no member is reachable" } else { &last_reported };
            return Err(Stop::Error(format!(
                "the cluster was not {} within {} s: {why}; {}",
                wording.participle,
                wait.unwrap_or(started.elapsed()).as_secs(),
                wording.consequence
            )));
        }
        thread::sleep(interval);
    }
}

/// Returns the wait condition that the cluster reports, or else the role and state of each member.
fn waits_for(body: &Cluster) -> String {
    let standby = body.surus.standby.clone().unwrap_or_default();
    // Writes are paused until the other site has the token, and a restart can take long.
    let token = standby.handover_token.as_ref().filter(|_| standby.accepts_writes() == Some(false));
    let restart = token.map(|token| {
        format!("the leader is restarting; the other site can already be promoted with {token}")
    });
    if let Some(why) =
        standby.promotion_waits_for.or(restart).or(standby.problems.into_iter().next())
    {
        return why;
    }
    let states = body.members.iter().map(|it| format!("{} is {} ({})", it.name, it.role, it.state));
    states.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use clap::Parser;

    use super::*;
    use crate::ctl::args::{Arguments, Task};
    use crate::ctl::testing;
    use crate::ctl::testing::typed;

    /// Returns the request body that this command sends to a cluster whose leader has `role`.
    fn sent(args: &str, role: &'static str) -> Value {
        let args = format!("ctl {args} --force --timeout 0");
        let read = Arguments::try_parse_from(args.split_whitespace()).expect("valid arguments");
        let (sender, received) = mpsc::channel();
        let client = testing::client(move |request_text| {
            sender.send(request_text.to_owned()).ok();
            Some(json!([{"name": "a", "role": role, "state": "running"}]))
        });
        let result = match &read.task {
            Task::PromoteCluster(task) => promote(&client, task),
            Task::DemoteCluster(task) => demote(&client, task),
            other => panic!("{other:?}"),
        };
        assert!(result.is_err(), "the leader's role does not change");
        let request = received.try_iter().find(|request_text| !request_text.starts_with("GET "));
        let request = request.expect("the command sends a request");
        let (_, body) = request.split_once("\r\n\r\n").expect("the request has headers");
        serde_json::from_str(body).expect("JSON")
    }

    /// If an option were lost, both sites could accept writes, or the remote primary could remove
    /// WAL that this site needs.
    #[test]
    fn promote_and_demote_requests_contain_given_options() {
        let promoted = |args: &str| sent(&format!("promote-cluster {args}"), "standby_leader");
        assert_eq!(promoted(""), json!({"token": null, "even_if_remote_writes": false}));
        let forced = json!({"token": "t", "even_if_remote_writes": true});
        assert_eq!(promoted("--token t --even-if-remote-writes"), forced);
        let args = "demote-cluster --host h --port 1 --restore-command get --primary-slot-name s --skip-check";
        let section =
            json!({"host": "h", "port": 1, "restore_command": "get", "primary_slot_name": "s"});
        assert_eq!(sent(args, "leader"), json!({ "standby_cluster": section }));
    }

    #[test]
    fn demotion_names_segment_that_was_not_archived() {
        let members = json!({"a": {"unarchived_wal": "000000010000000000000007"}, "b": {}});
        let warnings = archive_warnings(&typed(&json!({"surus": {"members": members}})));
        let expected = "\nWarning: a could not archive WAL segment 000000010000000000000007,";
        assert!(
            warnings.starts_with(expected) && warnings.matches('\n').count() == 1,
            "{warnings}"
        );
    }

    /// Spec: EX-97.
    #[test]
    fn promote_and_demote_require_a_leader() {
        let row = |name: &str, role: &str| json!({"name": name, "role": role, "state": "running"});
        let body = json!({"scope": "e", "members": [row("a", "replica"), row("b", "replica")]});
        let refused = Err("Cluster has no leader, demotion is not possible".into());
        assert_eq!(leader(&typed(&body), "demotion").map(|member| member.name), refused);
        let body = json!({"scope": "e", "members": [row("a", "replica"), row("b", "leader")]});
        assert_eq!(leader(&typed(&body), "demotion").map(|member| member.name), Ok("b".into()));
        assert_eq!(duration("2min"), Ok(Duration::from_secs(120)));
        assert!(duration("soon").is_err());
    }

    /// Otherwise a script that continues with writes would fail.
    #[test]
    fn promotion_completes_only_when_leader_is_running() {
        let promoted = |state: &'static str| {
            let mut is_requested = false;
            let client = testing::client(move |request_text| {
                is_requested |= request_text.starts_with("POST /promote-cluster ");
                let role = if is_requested { "leader" } else { "standby_leader" };
                Some(json!([{"name": "a", "role": role, "state": state}]))
            });
            let request = PromoteCluster {
                cluster: None,
                token: None,
                even_if_remote_writes: false,
                timeout: Some("0".into()),
                force: true,
            };
            promote(&client, &request)
        };
        assert_eq!(promoted("running"), Ok(()));
        assert!(promoted("promoting").is_err());
    }

    #[test]
    fn weaker_or_unknown_durability_needs_a_confirmation() {
        let checked = |weakens: bool| -> HandoverCheck {
            let difference = json!({"subject": "mode", "text": "x", "weakens_durability": weakens});
            typed(&json!({"differences": [difference]}))
        };
        assert_eq!(durability_risk(&checked(false)), None);
        assert!(durability_risk(&checked(true)).is_some());
        assert!(setting_warnings(&checked(true))[0].contains("less durable"));
        let failed = typed(&json!({"not_compared": "timeout"}));
        assert!(durability_risk(&failed).is_some() && setting_warnings(&failed).len() == 1);
    }

    #[test]
    fn plan_of_a_handover_names_the_logical_slots() {
        let warning =
            |slots: Value| slot_warning(&typed(&json!({"surus": {"logical_slots": slots}})));
        assert!(
            warning(json!(["cdc", "audit"])).is_some_and(|it| it.ends_with("there: cdc, audit"))
        );
        assert_eq!(warning(json!([])), None);
    }
}
