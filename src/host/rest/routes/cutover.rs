//! REST handlers for backups, restores and major upgrades.
pub(crate) mod drops;

use std::time::Duration;

use jiff::Timestamp;
use serde_json::json;
use surus_pure::api::admin::cutover::losses::{self, Inventory};
use surus_pure::api::admin::{cutover, fields};
use surus_pure::api::bodies::cutover::Plan;
use surus_pure::api::format::strip_output;
use surus_pure::api::{Answer, backups};
use surus_pure::cluster::cutover::Change;
use surus_pure::cluster::state::command::{Command, Outcome};
use tokio::sync::Semaphore;

use super::admin::propose;
use super::read::request_from_node;
use super::time_zone;
use crate::config::bin_dir::bin_dir_of;
use crate::config::local_member::server_of;
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::upgrade::{self, Findings};
use crate::rest::body::Body;
use crate::rest::handle::{Handle, Request};
use crate::rest::reply::Reply;
use crate::rest::{current, snapshot};

const INVENTORY_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits the number of listings that run for requests.
static LISTINGS: Semaphore = Semaphore::const_new(4);

/// Starts or controls an operation, and responds with the plan.
pub(crate) async fn post(handle: &Handle, body: Body<'_>) -> Reply {
    let mut body = match body.optional().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    time_zone::resolve(&mut body, "to_time");
    drops::resolve_period(&mut body);
    let request = match cutover::parse(&body, Timestamp::now()) {
        Ok(request) => drops::complete(handle, request).await,
        Err(answer) => Err(answer),
    };
    let (needs_inventory, is_undo) =
        request.as_ref().map_or((false, false), |it| (it.needs_inventory(), it.is_undo()));
    let accepted = async { accept(handle, request?).await }.await;
    let (plan, change) = match accepted {
        Err(answer) => return answer.into(),
        Ok((mut plan, None)) => {
            if needs_inventory && !plan.resumes {
                plan.warnings.extend(losses::of_databases(inventory(handle).await, is_undo));
            }
            return Reply::json(200, &json!(plan));
        }
        Ok((plan, Some(change))) => (plan, Change { at: clock::epoch_s(), ..change }),
    };
    match propose(handle, Command::Cutover(change)).await {
        Ok(Outcome::Done) => Reply::json(202, &json!(plan)),
        Ok(Outcome::Refused(why)) => Reply::text(409, why),
        Err(why) => Reply::text(503, why),
    }
}

/// Validates a request. The backups are listed only for a restore that nothing else prevents.
async fn accept(
    handle: &Handle,
    mut request: cutover::Request,
) -> Result<(Plan, Option<Change>), Answer> {
    let accepted = snapshot(handle, |snapshot| cutover::accept(snapshot, request.clone()))?;
    let source = snapshot(handle, |it| cutover::source_to_list(it, &request, &accepted.0));
    let Some(source) = source else { return Ok(accepted) };
    let listing =
        request_from_node(handle, &LISTINGS, |reply| Request::ListBackups { source, reply });
    let busy = || Answer::new(503, "too many requests wait for the backup tool; try again later");
    request.listing = Some(listing.await.ok_or_else(busy)?);
    snapshot(handle, |snapshot| cutover::accept(snapshot, request))
}

/// Handles `GET /backups`. Only a `trusted` client sees the output of commands.
pub(crate) fn backups(handle: &Handle, trusted: bool) -> Reply {
    let mut body = json!(snapshot(handle, backups::body));
    if !trusted {
        strip_output::remove(&mut body);
    }
    Reply::json(200, &body)
}

/// Reads the catalogs of this member's server.
async fn inventory(handle: &Handle) -> Result<Inventory, String> {
    let config = current(handle);
    let own = config.postgresql.clone().ok_or("the member that was asked is a witness")?;
    let state_dir = config.raft.data_dir.clone();
    let reading = async { blocking(move || server_of(&own, &state_dir)).await??.inventory().await };
    match tokio::time::timeout(INVENTORY_TIMEOUT, reading).await {
        Ok(found) => found.map_err(|problem| format!("{}: {problem}", config.name)),
        Err(_) => Err(format!("{} did not list them within {INVENTORY_TIMEOUT:?}", config.name)),
    }
}

/// Responds with the obstacles to a major upgrade on this member.
pub(crate) async fn check_upgrade(handle: &Handle, body: Body<'_>) -> Reply {
    let body = match body.optional().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    if let Err(answer) = fields::check_keys(&body, &["to"]) {
        return answer.into();
    }
    let Some(major) = body.get("to").and_then(|it| u32::try_from(it.as_u64()?).ok()) else {
        return Reply::text(400, "to must be the number of a major version");
    };
    let config = current(handle);
    let Some(own) = &config.postgresql else {
        return Reply::json(200, &json!(Findings::default()));
    };
    let (settings, state_dir) = (own.clone(), config.raft.data_dir.clone());
    let found = match blocking(move || server_of(&settings, &state_dir)).await.flatten() {
        Ok(server) => upgrade::check(server, major, bin_dir_of(own, major).await).await,
        Err(problem) => problem.into(),
    };
    Reply::json(200, &json!(found))
}
