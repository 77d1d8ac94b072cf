//! Protects against cross-site requests from browsers (SEC-27). Other clients send no `Origin`
//! header and may use any name for this node.
use std::net::IpAddr;

use actix_web::HttpRequest;
use actix_web::http::Method;
use actix_web::http::header::{CONTENT_TYPE, HOST, ORIGIN};

use super::member_hosts::member_hosts;
use crate::rest::current;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;

const UNKNOWN_NAME: &str =
    "the requested host name is not a name of this node; use the name in restapi.connect_address";

/// Refuses a change that a page from another site requests.
pub fn check(request: &HttpRequest, handle: &Handle) -> Result<(), Reply> {
    let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
    let site = header("sec-fetch-site").unwrap_or("none");
    let origin = header(ORIGIN.as_str());
    if origin.is_none() && !matches!(site, "cross-site" | "same-site") {
        return Ok(());
    }
    let host = header(HOST.as_str()).unwrap_or_default();
    let own = origin.and_then(|origin| origin.split_once("://")).is_some_and(|(_, at)| at == host);
    if !own {
        return Err(Reply::text(403, "cross-site requests may not make changes"));
    }
    if !is_known(host_name(host), handle) {
        return Err(Reply::text(421, UNKNOWN_NAME));
    }
    let json =
        header(CONTENT_TYPE.as_str()).is_some_and(|kind| kind.starts_with("application/json"));
    if json { Ok(()) } else { Err(Reply::text(415, "send Content-Type: application/json")) }
}

/// Protects reads that are authorized only by their source address against DNS rebinding. Another
/// site's name can resolve to this node, and a browser sends no origin with such a `GET`.
pub fn check_name(request: &HttpRequest, handle: &Handle) -> Result<(), Reply> {
    let host = request.headers().get(HOST).and_then(|value| value.to_str().ok());
    let is_ours = host.is_none_or(|host| is_known(host_name(host), handle));
    match is_ours || *request.method() != Method::GET {
        true => Ok(()),
        false => Err(Reply::text(421, UNKNOWN_NAME)),
    }
}

/// Returns `host` without its port and brackets.
fn host_name(host: &str) -> &str {
    match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    }
}

/// Returns true for an IP address or a configured host name. Other names are not trusted, because
/// any DNS zone can point a name at this node.
fn is_known(name: &str, handle: &Handle) -> bool {
    let config = current(handle);
    let restapi = &config.restapi;
    let host = rustix::system::uname();
    // Browsers send host names in lowercase, whatever the configuration uses.
    let is_named = |known: &str| known.eq_ignore_ascii_case(name);
    let own = [&restapi.listen.host, &restapi.connect_address.host, &config.raft.self_addr.host];
    name.parse::<IpAddr>().is_ok()
        || is_named("localhost")
        || host.nodename().to_str().is_ok_and(is_named)
        || own.into_iter().any(|own| is_named(own))
        || member_hosts(handle).iter().any(|member| is_named(member))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_name_strips_port_and_brackets() {
        assert_eq!(host_name("db1.example:8008"), "db1.example");
        assert_eq!(host_name("db1.example"), "db1.example");
        assert_eq!(host_name("[::1]:8008"), "::1");
    }
}
