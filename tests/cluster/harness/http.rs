//! Short requests to a node's REST API.
use std::time::Duration;

use serde_json::Value;

/// Returns the status and body, or `None` if there is no response in time.
pub fn get(at: &str, path: &str) -> Option<(u16, String)> {
    status_and_body(agent(Duration::from_secs(20)).get(format!("http://{at}{path}")).call())
}

pub fn get_json(at: &str, path: &str) -> Option<Value> {
    serde_json::from_str(&get(at, path)?.1).ok()
}

pub fn post(at: &str, path: &str, body: &str) -> Option<(u16, String)> {
    let agent = agent(Duration::from_secs(60));
    status_and_body(agent.post(format!("http://{at}{path}")).send(body))
}

pub fn patch(at: &str, path: &str, body: &str) -> Option<(u16, String)> {
    let agent = agent(Duration::from_secs(30));
    status_and_body(agent.patch(format!("http://{at}{path}")).send(body))
}

pub fn delete(at: &str, path: &str) -> Option<(u16, String)> {
    status_and_body(agent(Duration::from_secs(30)).delete(format!("http://{at}{path}")).call())
}

/// Sends a request with any method. An empty `body` is omitted.
pub fn request(at: &str, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
    let request = ureq::http::Request::builder().method(method).uri(format!("http://{at}{path}"));
    let agent = agent(Duration::from_secs(60));
    status_and_body(match body.is_empty() && method != "POST" {
        true => agent.run(request.body(()).expect("a valid request")),
        false => agent.run(request.body(body).expect("a valid request")),
    })
}

fn agent(limit: Duration) -> ureq::Agent {
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(limit))
        .http_status_as_error(false)
        .max_idle_connections(0)
        .build();
    config.new_agent()
}

/// Returns a client that keeps its connection open for the next request.
pub fn keep_alive_agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(Duration::from_secs(30)))
        .http_status_as_error(false)
        .build();
    config.new_agent()
}

pub fn status_and_body(
    response: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
) -> Option<(u16, String)> {
    let mut response = response.ok()?;
    let status = response.status().as_u16();
    Some((status, response.body_mut().read_to_string().ok()?))
}
