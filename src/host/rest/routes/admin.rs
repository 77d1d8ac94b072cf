//! REST handlers for configuration changes, reload, restart and reinitialize.
use std::time::Duration;

use actix_web::HttpMessage;
use serde_json::Value;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::check_config::delegate;
use super::read::parameters;
use super::time_zone;
use crate::os::clock;
use crate::rest::auth::audit::RequestedChange;
use crate::rest::body::Body;
use crate::rest::handle::{Handle, Request, propose_wait_ms};
use crate::rest::reply::Reply;
use crate::rest::snapshot;
use surus_pure::api::admin::{config, fields, hba_check, pause, reinit, restart, sort_order};
use surus_pure::api::auth::roles;
use surus_pure::api::{Answer, standby_cluster};
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::cluster::state::config_patch::difference;
use surus_pure::config::RestRole;
use surus_pure::config::dynamic::default_ttl;
use surus_pure::config::public;
use surus_pure::operation::ReinitOptions;
use surus_pure::problem::{Problem, problem};
use surus_pure::view::View;

/// Maximum time to wait for this node's view to reflect a change.
const VIEW_UPDATE_TIMEOUT: Duration = Duration::from_millis(500);

/// The response once the daemon no longer accepts requests.
pub const STOPPING: &str = "the daemon is stopping and no longer accepts requests";

/// Sends a request to the node and waits for the reply.
///
/// # Errors
/// Returns an error if the daemon is stopping or refuses the request.
pub async fn send_request<T>(
    handle: &Handle,
    make: impl FnOnce(oneshot::Sender<Result<T, Problem>>) -> Request,
) -> Result<T, Problem> {
    let (reply, answer) = oneshot::channel();
    handle.requests.send(make(reply)).await.map_err(|_| STOPPING)?;
    answer.await.map_err(|_| STOPPING)?
}

/// Proposes a command to the Raft log and waits until a majority has committed it.
pub async fn propose(handle: &Handle, command: Command) -> Result<Outcome, Problem> {
    let requested = send_request(handle, |reply| Request::Propose { command, reply });
    let wait_ms = propose_wait_ms(&handle.dynamic.borrow());
    match timeout(Duration::from_millis(wait_ms), requested).await {
        Ok(answer) => answer,
        Err(_) => Err(problem!(
            "no quorum: no majority confirmed the change within {} s; it may still take effect",
            wait_ms / 1000
        )),
    }
}

async fn validate(handle: &Handle, change: &Value) -> Result<(), Reply> {
    fields::check_visible_keys(change)?;
    delegate(handle, change).await?;
    let change = change.clone();
    send_request(handle, |reply| Request::Vet { change, reply })
        .await
        .map_err(|why| Reply::error(400, why))
}

/// Checks a patch with PostgreSQL on behalf of a witness, and stores nothing.
pub async fn check_only(handle: &Handle, body: Body<'_>) -> Reply {
    let checked = match body.required().await {
        Ok(patch) => validate(handle, &Value::Object(patch)).await,
        Err(reply) => return reply,
    };
    checked.err().unwrap_or_else(|| Reply::text(200, "PostgreSQL accepts the change"))
}

/// Checks that every new value is usable and that the pg_hba.conf rules do not lock Surus out. If
/// the change ends a pause, `?demote=` must name every second primary that would be demoted.
fn may_change(handle: &Handle, next: &Value, query: &[(String, String)]) -> Result<(), Answer> {
    let demote = query.iter().filter(|(key, _)| key == "demote").map(|(_, name)| name.as_str());
    let demote: Vec<&str> = demote.collect();
    snapshot(handle, |snapshot| {
        let is_unknown = |name: &&&str| snapshot.view.cluster.member_named(name).is_none();
        if let Some(name) = demote.iter().find(is_unknown) {
            let text =
                format!("cannot demote {name:?}, which is not a member; nothing was changed");
            return Err(Answer::new(400, text));
        }
        config::check_values(snapshot.view.cluster.config.as_ref(), next)?;
        hba_check::may_write(snapshot, next)?;
        pause::may_resume(snapshot, next, &demote)
    })
}

/// Returns warnings about ineffective settings and about members that pg_hba.conf locks out.
fn warnings(handle: &Handle, before: Option<&Value>, after: &Value) -> Vec<String> {
    let locked_out = snapshot(handle, |snapshot| hba_check::warnings(snapshot, before, after));
    for warning in &locked_out {
        tracing::warn!("configuration: {warning}");
    }
    locked_out.into_iter().chain(config::warnings(before, after)).collect()
}

/// Merges the body into the dynamic configuration and responds with the result.
pub async fn patch_config(handle: &Handle, body: Body<'_>, role: RestRole) -> Reply {
    if !matches!(body.if_match(), Ok(None)) {
        return Reply::error(400, "Bad Request: If-Match applies only to PUT /config");
    }
    let demoted = parameters(body.request.query_string());
    let patch = match body.required().await {
        Ok(patch) => patch,
        Err(reply) => return reply,
    };
    if let Err(answer) = roles::may_patch(role, &patch) {
        return answer.into();
    }
    let Some(current) = snapshot(handle, |snapshot| snapshot.view.cluster.config.clone()) else {
        return Reply::error(503, "the cluster has no configuration yet");
    };
    if let Err(answer) = config::check(&config::different(Some(&current), &patch)) {
        return answer.into();
    }
    let patch = config::with_case_variants_deleted(&current, Value::Object(patch));
    let patch = default_ttl::patch(&current, patch);
    let patch = config::with_followed_section(&handle.view.borrow().cluster, patch);
    let merged = config::patched(&current, &patch);
    if let Err(answer) = may_change(handle, &merged, &demoted) {
        return answer.into();
    }
    if let Err(reply) = validate(handle, &patch).await {
        return reply;
    }
    match propose(handle, Command::PatchConfig { patch }).await {
        Ok(Outcome::Done) => {
            // The operator role may pause the cluster but may not read secrets.
            let is_admin = role == RestRole::Admin;
            let published = if is_admin { merged.clone() } else { public::dynamic(&merged) };
            Reply::json(200, &published).with_warnings(warnings(handle, Some(&current), &merged))
        }
        Ok(Outcome::Refused(why)) | Err(why) => Reply::error(409, &why),
    }
}

/// Replaces the dynamic configuration. With `If-Match`, does so only if the configuration still has
/// that version.
pub async fn put_config(handle: &Handle, body: Body<'_>) -> Reply {
    let expected = match body.if_match() {
        Ok(expected) => expected,
        Err(reply) => return reply,
    };
    let request = body.request;
    let demoted = parameters(request.query_string());
    let config = match body.required().await {
        Ok(config) => config,
        Err(reply) => return reply,
    };
    let current = snapshot(handle, |snapshot| snapshot.view.cluster.config.clone());
    if let Err(answer) = config::check(&config::different(current.as_ref(), &config)) {
        return answer.into();
    }
    let value = default_ttl::replacement(current.as_ref(), Value::Object(config));
    let change = difference(current.as_ref().unwrap_or(&Value::Null), &value);
    if let Value::Object(requested) = &change {
        request.extensions_mut().insert(RequestedChange(requested.clone()));
    }
    if current.as_ref() == Some(&value) {
        return Reply::json(200, &value);
    }
    if let Err(answer) = may_change(handle, &value, &demoted) {
        return answer.into();
    }
    if let Err(reply) = validate(handle, &change).await {
        return reply;
    }
    match propose(handle, Command::SetConfig { value: value.clone(), expected }).await {
        Ok(Outcome::Done) => {
            Reply::json(200, &value).with_warnings(warnings(handle, current.as_ref(), &value))
        }
        Ok(Outcome::Refused(why)) if expected.is_some() => Reply::error(409, &why),
        Ok(Outcome::Refused(why)) | Err(why) => Reply::error(502, &why),
    }
}

/// Records the operator's assertion that the leader's PostgreSQL is not running, so that resuming
/// from a pause no longer waits for it.
pub async fn leader_is_down(handle: &Handle, body: Body<'_>) -> Reply {
    let body = match body.required().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    let epoch = match snapshot(handle, |snapshot| pause::leader_that_is_down(snapshot, &body)) {
        Ok(epoch) => epoch,
        Err(answer) => return answer.into(),
    };
    match propose(handle, Command::LeaderIsDown { epoch }).await {
        Ok(Outcome::Done) => Reply::text(200, "the cluster is choosing a leader"),
        Ok(Outcome::Refused(why)) => Reply::text(409, why),
        Err(why) => Reply::text(503, why),
    }
}

/// Requests a standby cluster's promotion, which the leader performs once its conditions are met.
pub async fn promote_cluster(handle: &Handle, body: Body<'_>) -> Reply {
    let body = match body.optional().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    let order = match snapshot(handle, |snapshot| {
        standby_cluster::parse_promotion_request(snapshot, &body)
    }) {
        Ok(order) => order,
        Err(answer) => return answer.into(),
    };
    let loss = snapshot(handle, standby_cluster::promotion_loss);
    match propose(handle, Command::PromoteCluster { order }).await {
        Ok(Outcome::Done) => {
            let mut text = String::from("promotion of the cluster requested");
            if let Some(loss) = loss {
                tracing::warn!("{loss}");
                text += &format!("; {loss}");
            }
            Reply::text(202, text)
        }
        Ok(Outcome::Refused(why)) => Reply::text(409, why),
        Err(why) => Reply::text(503, why),
    }
}

/// Forgets a site that this cluster has learned.
pub async fn forget_peer(handle: &Handle, body: Body<'_>) -> Reply {
    let body = match body.required().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    let parsed = snapshot(handle, |it| standby_cluster::parse_forgetting(&it.view.cluster, &body));
    let (change, text) = match parsed {
        Ok(parsed) => parsed,
        Err(answer) => return answer.into(),
    };
    match propose(handle, Command::Peers(change)).await {
        Ok(Outcome::Done) => Reply::text(200, text),
        Ok(Outcome::Refused(why)) => Reply::text(409, why),
        Err(why) => Reply::text(503, why),
    }
}

/// Makes the leader's sort order the cluster's.
pub async fn record_sort_order(handle: &Handle) -> Reply {
    let (command, text) = match snapshot(handle, sort_order::record) {
        Ok(accepted) => accepted,
        Err(answer) => return answer.into(),
    };
    match propose(handle, command).await {
        Ok(Outcome::Done) => Reply::text(200, text),
        Ok(Outcome::Refused(why)) => Reply::text(409, why),
        Err(why) => Reply::text(503, why),
    }
}

/// Reloads the configuration file. The response lists the file's validation errors, or contains
/// Patroni's text followed by one line for each change that needs a restart.
pub async fn reload(handle: &Handle) -> Reply {
    match send_request(handle, |reply| Request::Reload { reply }).await {
        Ok(pending) => {
            let lines = std::iter::once(String::from("reload scheduled")).chain(pending);
            Reply::text(202, lines.collect::<Vec<_>>().join("\n"))
        }
        Err(why) => Reply::text(500, why),
    }
}

/// Restarts PostgreSQL now, or schedules a restart.
pub async fn restart(handle: &Handle, body: Body<'_>) -> Reply {
    let mut body = match body.optional().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    time_zone::resolve(&mut body, "schedule");
    let is_scheduled = body.contains_key("schedule");
    if is_scheduled && snapshot(handle, |snapshot| snapshot.view.cluster.is_paused()) {
        return Reply::text(500, "Can't schedule restart in the paused state");
    }
    let wanted = match restart::parse(&body, clock::epoch_s()) {
        Ok(wanted) => wanted,
        Err(answer) => return answer.into(),
    };
    if let Some(schedule) = restart::scheduled(&wanted) {
        return match schedule_restart(handle, Some(schedule)).await {
            Ok(true) => Reply::text(202, "Restart scheduled"),
            Ok(false) => Reply::text(409, "Another restart is already scheduled"),
            Err(why) => Reply::text(503, why),
        };
    }
    if !snapshot(handle, |snapshot| restart::applies(&wanted, snapshot)) {
        return Reply::text(503, "restart conditions are not satisfied");
    }
    let timeout_ms = wanted.timeout_ms;
    match send_request(handle, |reply| Request::Restart { timeout_ms, reply }).await {
        Ok(()) => Reply::text(200, "restarted successfully"),
        Err(why) => Reply::text(503, why),
    }
}

/// Stores or removes the schedule, then waits until this node's view reflects that, because the
/// client may read it immediately.
async fn schedule_restart(handle: &Handle, schedule: Option<Value>) -> Result<bool, Problem> {
    let wanted = schedule.is_some();
    let changed =
        send_request(handle, |reply| Request::ScheduleRestart { schedule, reply }).await?;
    if changed {
        let mut views = handle.view.clone();
        let published = views.wait_for(|view| has_schedule(view) == wanted);
        timeout(VIEW_UPDATE_TIMEOUT, published).await.ok();
    }
    Ok(changed)
}

fn has_schedule(view: &View) -> bool {
    let own = view.facts.get(&view.own_id);
    own.is_some_and(|own| own.facts.scheduled_restart.is_some())
}

pub async fn delete_restart(handle: &Handle) -> Reply {
    match schedule_restart(handle, None).await {
        Ok(true) => Reply::text(200, "scheduled restart deleted"),
        Ok(false) => Reply::text(404, "no restarts are scheduled"),
        Err(why) => Reply::text(503, why),
    }
}

/// Reinitializes this replica. Nothing is changed if the body is invalid.
pub async fn reinitialize(handle: &Handle, body: Body<'_>) -> Reply {
    let body = match body.optional().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    let wanted = match snapshot(handle, |snapshot| reinit::check(snapshot, &body)) {
        Ok(wanted) => wanted,
        Err(answer) => return answer.into(),
    };
    let reinit::Reinit { force, from_leader, method, source, keep_data } = wanted;
    let reinit = ReinitOptions { from_leader, method, source, keep_data };
    match send_request(handle, |reply| Request::Reinitialize { force, reinit, reply }).await {
        Ok(()) => Reply::text(200, "reinitialize started"),
        Err(why) => Reply::text(503, why),
    }
}

pub async fn delete_reinitialize(handle: &Handle) -> Reply {
    match send_request(handle, |reply| Request::CancelReinitialize { reply }).await {
        Ok(true) => Reply::text(200, "reinitialize cancelled"),
        Ok(false) => Reply::text(404, "no reinitialize is in progress"),
        Err(why) => Reply::text(503, why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use surus_pure::config::Dynamic;

    /// Spec: PR-10.
    #[test]
    fn proposal_timeout_follows_retry_timeout() {
        let of = |retry_timeout_ms| Dynamic { retry_timeout_ms, ..Dynamic::default() };
        assert_eq!([2_000, 30_000].map(|ms| propose_wait_ms(&of(ms))), [10_000, 30_000]);
    }
}
