//! Handles `POST /failsafe`: a promise to a leader that cannot reach this node's Raft port (FS-27).
use super::admin::send_request;
use crate::rest::body::Body;
use crate::rest::handle::{Handle, Request};
use crate::rest::reply::Reply;
use crate::rest::snapshot;
use surus_pure::api::failsafe;

/// Promises not to become leader while the requesting leader continues, or refuses with a reason.
pub async fn promise(handle: &Handle, body: Body<'_>) -> Reply {
    let body = match body.required().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    let request = match snapshot(handle, |snapshot| failsafe::check(snapshot, &body)) {
        Ok(request) => request,
        Err(answer) => return answer.into(),
    };
    match send_request(handle, |reply| Request::Promise { request, reply }).await {
        Ok(ttl_ms) => {
            snapshot(handle, |snapshot| Reply::json(200, &failsafe::promise(snapshot, ttl_ms)))
        }
        Err(why) => Reply::text(409, why),
    }
}
