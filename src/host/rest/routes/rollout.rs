//! REST handlers that start and cancel a rolling restart.
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::admin::propose;
use super::time_zone;
use crate::os::clock;
use crate::rest::body::Body;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::snapshot;
use surus_pure::api::admin::rollout;
use surus_pure::cluster::rollout::Change;
use surus_pure::cluster::state::command::{Command, Outcome};

/// How long a request waits for the members to apply a configuration that has just been changed.
const CONFIGURATION_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Starts a rolling restart or continues a halted one, and responds with the plan.
pub(crate) async fn post(handle: &Handle, body: Body<'_>) -> Reply {
    let mut body = match body.optional().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    time_zone::resolve(&mut body, "schedule");
    let request = match rollout::parse(&body, clock::epoch_s()) {
        Ok(request) => request,
        Err(answer) => return answer.into(),
    };
    let applied = async {
        while snapshot(handle, rollout::awaits_configuration) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(CONFIGURATION_WAIT, applied).await.ok();
    match snapshot(handle, |snapshot| rollout::accept(snapshot, request)) {
        Err(answer) => answer.into(),
        Ok((plan, None)) => Reply::json(200, &plan),
        Ok((plan, Some(command))) => match propose(handle, command).await {
            Ok(Outcome::Done) => Reply::json(202, &plan),
            Ok(Outcome::Refused(why)) => Reply::text(409, why),
            Err(why) => Reply::text(503, why),
        },
    }
}

pub(crate) async fn delete(handle: &Handle) -> Reply {
    if snapshot(handle, |snapshot| snapshot.view.cluster.rollout.is_none()) {
        return Reply::text(404, "no rolling restart is in progress");
    }
    match propose(handle, Command::Rollout { change: Change::Cancel }).await {
        Ok(Outcome::Done) => {
            Reply::text(200, "rolling restart cancelled; no further member will be stopped")
        }
        Ok(Outcome::Refused(why)) => Reply::text(404, why),
        Err(why) => Reply::text(503, why),
    }
}
