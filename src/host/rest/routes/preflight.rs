//! Serves this node's preflight reports, and requests the reports of a switchover's candidates.
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Map, Value, json};
use tokio::sync::Semaphore;

use super::read::{parameters, request_from_node};
use super::time_zone;
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::rest::handle::{Handle, Request};
use crate::rest::reply::Reply;
use crate::rest::{current, snapshot};
use crate::rest_client::{Client, Endpoint};
use surus_pure::api::Answer;
use surus_pure::api::admin::reinit;
use surus_pure::api::admin::switchover::preflight::{members_to_check, required_candidate};
use surus_pure::api::admin::switchover::{self, Accepted, Action, site};
use surus_pure::api::cluster;
use surus_pure::api::format::strip_output;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::config::Config;
use surus_pure::doctor::preflight::Report;
use surus_pure::operation::ReinitOptions;
use surus_pure::why;

/// How long a switchover waits for a member's check. The primary accepts writes in the meantime.
const MEMBER_WAIT: Duration = Duration::from_secs(6);

/// Limit the number of outstanding checks of each kind (SEC-42).
static PROMOTIONS: Semaphore = Semaphore::const_new(4);
static REBUILDS: Semaphore = Semaphore::const_new(2);
static DRY_RUNS: Semaphore = Semaphore::const_new(4);
const BUSY: &str = "too many checks are in progress; try again later";

/// Handles a GET request for a path below `/why`. Only a `trusted` client sees PostgreSQL's output.
pub(crate) async fn get(handle: &Handle, path: &str, query: &str, trusted: bool) -> Reply {
    let fields = parameters(query).into_iter().map(|(key, value)| (key, value.into()));
    let mut request = fields.collect();
    time_zone::resolve(&mut request, "scheduled_at");
    let body = match path.trim_matches('/') {
        "why/switchover" => switchover_dry_run(handle, &request).await,
        "why/promotion" => {
            let check = |reply| Request::CheckPromotion { reply };
            let report = request_from_node(handle, &PROMOTIONS, check).await;
            report.map(|report| json!(report)).ok_or_else(|| Answer::new(503, BUSY))
        }
        // The check measures the source, which is expensive.
        "why/reinitialize" if !trusted => Err(Answer::new(403, "this check requires a login")),
        "why/reinitialize" => reinit_dry_run(handle, &request).await,
        "why/cluster" | "why/replica-build" if !trusted => {
            Err(Answer::new(403, "the output of commands requires a login"))
        }
        "why/cluster" => Ok(snapshot(handle, cluster::body_with_output)),
        "why/replica-build" => Ok(snapshot(handle, super::read::replica_build)),
        _ => return super::read::why(handle, path, trusted),
    };
    match body {
        Ok(mut body) => {
            if !trusted {
                strip_output::remove(&mut body);
            }
            Reply::json(200, &body)
        }
        Err(answer) => answer.into(),
    }
}

async fn reinit_dry_run(handle: &Handle, request: &Map<String, Value>) -> Result<Value, Answer> {
    let reinit::Reinit { force, from_leader, method, source, keep_data } =
        snapshot(handle, |snapshot| reinit::check(snapshot, request))?;
    let reinit = ReinitOptions { from_leader, method, source, keep_data };
    let check = |reply| Request::CheckReinitialize { force, reinit, reply };
    match request_from_node(handle, &REBUILDS, check).await {
        Some(Ok(report)) => Ok(json!(report)),
        Some(Err(why)) => Err(Answer::new(503, why.to_string())),
        None => Err(Answer::new(503, BUSY)),
    }
}

/// Validates a switchover request, and adds the candidates' findings as the field `preflight`.
async fn switchover_dry_run(
    handle: &Handle,
    request: &Map<String, Value>,
) -> Result<Value, Answer> {
    let now = clock::epoch_s();
    let (mut result, accepted) = snapshot(handle, |snapshot| {
        let accepted = switchover::check(snapshot, Action::Switchover, request, now);
        (why::dry_run(snapshot, request, now), accepted)
    });
    let Ok(mut accepted) = accepted else { return Ok(json!(result)) };
    let _slot = DRY_RUNS.try_acquire().map_err(|_| Answer::new(503, BUSY))?;
    let report = check_candidates(handle, &mut accepted, site::requested(request)).await;
    result.candidate = accepted.request.candidate.or(result.candidate);
    let warnings = report.findings.iter().filter(|entry| !entry.blocks);
    result.warnings.extend(warnings.map(|entry| entry.message.clone()));
    if let Some(refusal) = refusal(&report) {
        for member in &mut result.members {
            if let Some(check) = member.switchover.as_mut().filter(|check| check.possible) {
                (check.possible, check.reason) = (false, Some(refusal.text.clone()));
                member.promotable = false;
            }
        }
        (result.accepted, result.refusal) = (false, Some(refusal.text));
    }
    let mut body = json!(result);
    body["preflight"] = json!(report);
    Ok(body)
}

/// Checks the hosts of the members that a switchover could promote. If only some of them pass, the
/// best of those becomes the request's candidate. A member that does not respond passes.
pub(super) async fn check_candidates(
    handle: &Handle,
    accepted: &mut Accepted,
    site: Option<&str>,
) -> Report {
    let names = snapshot(handle, |snapshot| {
        let mut names = members_to_check(snapshot, accepted);
        names.retain(|name| site::contains(snapshot, site, name));
        names
    });
    let reports = join_all(names.iter().map(|name| report_of(handle, name))).await;
    let mut reports: Vec<(String, Report)> = names.into_iter().zip(reports).collect();
    if reports.iter().any(|(_, report)| !report.passed)
        && let Some(leader) = &accepted.request.leader
    {
        let leader = report_of(handle, leader).await;
        let compared = |(name, report): (String, Report)| (name, report.compared_with(&leader));
        reports = reports.into_iter().map(compared).collect();
    }
    let checked: Vec<_> = reports.iter().map(|(name, it)| (name.as_str(), it.passed)).collect();
    if let Some(name) = required_candidate(&checked) {
        accepted.request.candidate = Some(name.to_owned());
    }
    Report::any_of(&reports)
}

/// Returns the response to a switchover request whose candidates have all failed their checks.
pub(super) fn refusal(report: &Report) -> Option<Answer> {
    let why = report.result().err()?;
    let text = format!("switchover is not possible: {why}; a failover request skips this check");
    Some(Answer::new(412, text))
}

/// Returns a member's report, which is empty if the member is unreachable.
async fn report_of(handle: &Handle, name: &str) -> Report {
    request_report(handle, name).await.unwrap_or(Report { passed: true, findings: Vec::new() })
}

async fn request_report(handle: &Handle, name: &str) -> Option<Report> {
    let (endpoint, pin) = snapshot(handle, |snapshot| {
        let (id, member) = snapshot.view.cluster.member_named(name)?;
        let facts = &snapshot.heard(id)?.facts;
        let is_inspected = facts.data != DataDirectory::Unknown;
        is_inspected
            .then(|| (Endpoint::of_member(name, &member.api_url), facts.certificate.clone()))
    })?;
    let config = Config::clone(&current(handle));
    let request = move || {
        let client = Client::for_member(config, &endpoint, pin);
        client.call("GET", &endpoint, "/why/promotion", None, MEMBER_WAIT)
    };
    match blocking(request).await.and_then(|response| response) {
        Ok(response) => serde_json::from_str(&response.body).ok(),
        Err(problem) => {
            tracing::info!(%problem, "could not request the preflight check of {name}");
            None
        }
    }
}
