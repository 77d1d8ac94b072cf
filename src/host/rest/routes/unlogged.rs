//! `GET /why/unlogged`: names the primary's unlogged tables that are not empty.
use std::time::Duration;

use serde_json::json;

use crate::config::local_member::server_of;
use crate::os::procfs::blocking;
use crate::postgres::recovery::unlogged::with_rows;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::{current, snapshot};
use surus_pure::api::bodies::unlogged::UnloggedTables;
use surus_pure::problem::Problem;

/// A switchover away from a server that hangs waits this long for its plan.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Responds with names from the databases, so the caller must have authorized the client.
pub(crate) async fn get(handle: &Handle) -> Reply {
    match tokio::time::timeout(TIMEOUT, list(handle)).await {
        Ok(Ok(found)) => Reply::json(200, &json!(found)),
        Ok(Err(problem)) => Reply::text(503, problem),
        Err(_) => Reply::text(503, format!("the search took longer than {TIMEOUT:?}")),
    }
}

async fn list(handle: &Handle) -> Result<UnloggedTables, Problem> {
    let is_standby = snapshot(handle, |snapshot| {
        snapshot.facts().and_then(|facts| facts.sql.as_ref()).is_some_and(|sql| sql.in_recovery)
    });
    let config = current(handle);
    let own = config.postgresql.clone().filter(|_| !is_standby);
    let (own, state_dir) =
        (own.ok_or("this member is not the primary")?, config.raft.data_dir.clone());
    let server = blocking(move || server_of(&own, &state_dir)).await??;
    let searched = server.clone();
    let nodes = blocking(move || with_rows(&searched)).await??;
    server.name_unlogged(&nodes).await
}
