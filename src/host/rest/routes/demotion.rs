//! `POST /check-demotion`: checks that the other site could take over, and changes nothing.
use std::time::Duration;

use serde_json::json;

use crate::config::local_member::server_of;
use crate::node::standby_cluster::remote_choice;
use crate::os::procfs::blocking;
use crate::rest::body::Body;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::{current, snapshot};
use surus_pure::api::admin::fields;
use surus_pure::api::standby_cluster::end_of_wal;
use surus_pure::config::Dynamic;

const POLL_TIMEOUT: Duration = Duration::from_secs(8);

/// Checks the site whose `host` and `port` are in the body.
pub(crate) async fn check(handle: &Handle, body: Body<'_>) -> Reply {
    let body = match body.required().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    if let Err(answer) = fields::check_keys(&body, &["host", "port"]) {
        return answer.into();
    }
    let wanted = Dynamic::from_value(Some(&json!({"standby_cluster": body})));
    if let Some(warning) = wanted.warnings.first() {
        return Reply::error(400, warning);
    }
    let Some(section) = wanted.standby_cluster.filter(|section| !section.hosts().is_empty()) else {
        return Reply::error(400, "host must name the hosts of the other site");
    };
    let config = current(handle);
    let Some(own) = config.postgresql.clone() else {
        return Reply::text(503, "this node is a witness; send the request to another member");
    };
    let (settings, state_dir) = (own.clone(), config.raft.data_dir.clone());
    let server = match blocking(move || server_of(&settings, &state_dir)).await.flatten() {
        Ok(server) => server,
        Err(problem) => return Reply::text(503, problem),
    };
    let (view, end) = (handle.view.borrow().clone(), snapshot(handle, end_of_wal));
    let identity = view.cluster.system_identifier();
    let choice =
        remote_choice::poll((&own, &server), &section, identity, POLL_TIMEOUT, &Default::default())
            .await;
    match view.cluster.check_successor(&choice.facts, end) {
        Ok(text) => Reply::text(200, text),
        Err(problem) => Reply::text(409, problem),
    }
}
