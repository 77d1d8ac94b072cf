//! Audits every change that an operator requests: who, from where, what, and the result (SEC-36).
//! The record goes to the cluster's event log, or to a local file if the request was refused. The
//! response contains the record's ID.
use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::{HttpMessage, HttpRequest, HttpResponse, rt, web};
use serde_json::{Map, Value};
use tokio::sync::oneshot;

use super::access;
use super::audit_file::AuditFile;
use crate::daemon::panics::contain;
use crate::os::clock;
use crate::os::rng::random_id;
use crate::rest::handle::{Handle, Request};
use crate::rest::reply::Reply;
use crate::rest::{dispatch_change, segment, snapshot};
use surus_pure::api::events;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::cluster::state::events::{Event, Operator};

/// The part of a request body that describes the change, as parsed by its handler.
pub struct RequestedChange(pub Map<String, Value>);

/// The response header that contains the request ID.
const HEADER: &str = "x-surus-request";

/// Names a change in the log line of a panic. Each change runs in its own task.
const SUBJECT: &str = "a REST request";

/// The ID of a change request. It appears in the response, the log file and the audit record.
struct Id(String);

/// Adds the request ID to the response, if the request has one.
pub fn name(request: &HttpRequest, mut response: HttpResponse) -> HttpResponse {
    let extensions = request.extensions();
    let id = extensions.get::<Id>().and_then(|Id(id)| HeaderValue::from_str(id).ok());
    if let Some(id) = id {
        response.headers_mut().insert(HeaderName::from_static(HEADER), id);
    }
    response
}

/// Authorizes and performs a change, which completes and is recorded even if the client leaves.
pub async fn change(request: &HttpRequest, payload: web::Payload, handle: &Handle) -> Reply {
    let at = clock::wall();
    request.extensions_mut().insert(Id(format!("{:016x}", random_id())));
    let caller = match access::check(request, handle).await {
        Ok(caller) => caller,
        Err(refusal) => {
            record_refusal(request, &event(request, handle, at, "", &refusal));
            return refusal;
        }
    };
    let (request, handle) = (request.clone(), handle.clone());
    let done = rt::spawn(contain(SUBJECT, async move {
        // Contained separately, so that a change that panics is still recorded.
        let reply =
            contain(SUBJECT, dispatch_change(&request, payload, &handle, caller.role)).await;
        let reply = reply.unwrap_or_else(internal_error);
        // `/failsafe` is requested by the leader on every lease renewal, never by an operator. A
        // check on behalf of a witness changes nothing, and the witness records the request.
        let segment = segment(request.path());
        let is_dry_run = segment == "members"
            && request.query_string() == "dry_run"
            && request.method() == actix_web::http::Method::DELETE;
        if !is_dry_run
            && !matches!(segment, "failsafe" | "check-config" | "check-demotion" | "list-drops")
        {
            record(&request, &handle, event(&request, &handle, at, &caller.name, &reply));
        }
        reply
    }));
    match done.await {
        Ok(reply) => reply.unwrap_or_else(internal_error),
        Err(_) => Reply::error(503, "the daemon is stopping"),
    }
}

fn internal_error() -> Reply {
    Reply::error(500, "internal error: the change may have taken effect; see this node's log")
}

fn event(request: &HttpRequest, handle: &Handle, at: String, by: &str, reply: &Reply) -> Event {
    let extensions = request.extensions();
    let body = extensions.get::<RequestedChange>().map(|requested| &requested.0);
    let path = request.uri().path_and_query().map_or("", |path| path.as_str());
    let operator = Operator {
        by: events::line(by),
        from: access::client(request),
        member: snapshot(handle, |snapshot| snapshot.view.own_name.clone()),
        code: reply.code,
        answer: events::line(reply.message()),
        request: extensions.get::<Id>().map(|Id(id)| id.clone()).unwrap_or_default(),
    };
    let what = events::request(request.method().as_str(), path, body);
    Event { at, what, operator: Some(operator) }
}

fn record_refusal(request: &HttpRequest, event: &Event) {
    if let Some(refused) = request.app_data::<web::Data<AuditFile>>() {
        refused.record(event);
    }
}

/// Proposes the event to the Raft log without making the client wait.
fn record(request: &HttpRequest, handle: &Handle, event: Event) {
    if let Some(Operator { by, from, code, request: id, .. }) = &event.operator {
        tracing::info!("{} by {by} from {from}: {code} (request {id})", event.what);
        if is_refusal(*code) {
            return record_refusal(request, &event);
        }
    }
    let (reply, outcome) = oneshot::channel();
    let command = Command::NoteEvent { event: event.clone() };
    // Send the proposal now, so that the node gets it even if the REST API is about to move.
    let sent = handle.requests.try_send(Request::Propose { command, reply });
    let request = request.clone();
    rt::spawn(contain(SUBJECT, async move {
        if sent.is_err() || !matches!(outcome.await, Ok(Ok(Outcome::Done))) {
            record_refusal(&request, &event);
        }
    }));
}

/// Returns true if the request was unauthorized or invalid. A conflict is not a refusal, because a
/// change that lacked a majority may still take effect.
fn is_refusal(code: u16) -> bool {
    (400..500).contains(&code) && code != 409
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cluster's event log must record a change that may still take effect.
    #[test]
    fn conflict_is_not_a_refusal() {
        let codes = [200, 202, 400, 401, 403, 409, 412, 429, 500, 503];
        let refusals: Vec<u16> = codes.into_iter().filter(|code| is_refusal(*code)).collect();
        assert_eq!(refusals, [400, 401, 403, 412, 429]);
    }
}
