//! Searches the WAL for dropped tables, for `POST /list-drops` and for a restore.
use jiff::Timestamp;
use serde_json::{Map, Value, json};

use crate::config::local_member::server_of;
use crate::os::procfs::blocking;
use crate::rest::body::Body;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::routes::time_zone;
use crate::rest::{current, snapshot};
use surus_pure::api::Answer;
use surus_pure::api::admin::cutover::drops::{self, Found, Search};
use surus_pure::api::admin::cutover::{self, Request};

pub(crate) async fn list(handle: &Handle, body: Body<'_>) -> Reply {
    let mut body = match body.optional().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    resolve_period(&mut body);
    let listing = async {
        let search = drops::parse(&body, Timestamp::now())?;
        let found = find(handle, &search).await?;
        Ok::<_, Answer>(snapshot(handle, |it| drops::list(&it.view.cluster, &search, &found)))
    };
    listing.await.map_or_else(Reply::from, |list| Reply::json(200, &json!(list)))
}

pub(super) fn resolve_period(body: &mut Map<String, Value>) {
    time_zone::resolve(body, "since");
    time_zone::resolve(body, "until");
}

/// Finds the candidates of a request that starts a restore to before a drop.
pub(super) async fn complete(handle: &Handle, request: Request) -> Result<Request, Answer> {
    let Some(search) = request.search() else { return Ok(request) };
    // The search may take long, so other reasons for a refusal come first.
    if snapshot(handle, |it| cutover::accept(it, request.clone()))?.0.resumes {
        return Ok(request);
    }
    request.with_found(find(handle, &search).await?)
}

async fn find(handle: &Handle, search: &Search) -> Result<Found, Answer> {
    let config = current(handle);
    let searching = async {
        let own = config.postgresql.clone().ok_or("a witness has no WAL")?;
        let state_dir = config.raft.data_dir.clone();
        let server = blocking(move || server_of(&own, &state_dir)).await??;
        Box::pin(server.find_drops(search, snapshot(handle, drops::sources))).await
    };
    let failure =
        |why| Answer::new(412, format!("{} could not search the WAL: {why}", config.name));
    searching.await.map_err(failure)
}
