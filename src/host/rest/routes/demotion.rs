//! `POST /check-demotion`: checks that the other site could take over, and changes nothing.
use std::time::Duration;

use serde_json::json;

use crate::config::local_member::server_of;
use crate::node::standby_cluster::{remote_choice, settings};
use crate::os::procfs::blocking;
use crate::rest::body::Body;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::{current, snapshot};
use surus_pure::api::admin::fields;
use surus_pure::api::standby_cluster::end_of_wal;
use surus_pure::config::Dynamic;
use surus_pure::doctor::site_settings::HandoverCheck;

const POLL_TIMEOUT: Duration = Duration::from_secs(8);

/// Checks the site whose `host` and `port` are in the body. With `compare`, the response is JSON
/// and also has the differences between the sites' settings.
pub(crate) async fn check(handle: &Handle, body: Body<'_>) -> Reply {
    let mut body = match body.required().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    if let Err(answer) = fields::check_keys(&body, &["host", "port", "compare"]) {
        return answer.into();
    }
    let compares = match fields::flag(body.shift_remove("compare").as_ref(), "compare") {
        Ok(flag) => flag.unwrap_or(false),
        Err(answer) => return answer.into(),
    };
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
    let (local, state_dir) = (own.clone(), config.raft.data_dir.clone());
    let server = match blocking(move || server_of(&local, &state_dir)).await.flatten() {
        Ok(server) => server,
        Err(problem) => return Reply::text(503, problem),
    };
    let (view, end) = (handle.view.borrow().clone(), snapshot(handle, end_of_wal));
    let identity = view.cluster.system_identifier();
    let choice =
        remote_choice::poll((&own, &server), &section, identity, POLL_TIMEOUT, &Default::default())
            .await;
    let mut checked = match view.cluster.check_successor(&choice.facts, end) {
        Ok(result) if compares => HandoverCheck { result, ..HandoverCheck::default() },
        Ok(text) => return Reply::text(200, text),
        Err(problem) => return Reply::text(409, problem),
    };
    // A site that already accepts writes takes nothing over.
    if choice.facts.accepts_writes != Some(true) {
        let other = (&section, &choice.facts);
        match Box::pin(settings::compare_with((&own, &server), &view.cluster, other)).await {
            Ok(differences) => checked.differences = differences,
            Err(problem) => checked.not_compared = Some(problem.to_string()),
        }
    }
    Reply::json(200, &json!(checked))
}
