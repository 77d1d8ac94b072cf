//! Derives the base URLs of a cluster's nodes from the configuration and from a node's response.
use std::net::{SocketAddr, ToSocketAddrs};

use serde_json::Value;

use crate::config::local_member::scheme;
use crate::os::socket_owner::is_local_address;
use surus_pure::config::{Config, HostPort, REST_PORT};
use surus_pure::problem::{Problem, problem};

pub(super) fn member_endpoints(members: &Value) -> Vec<String> {
    let Some(members) = members.as_object() else {
        return Vec::new();
    };
    members.values().filter_map(|member| member["api_url"].as_str()).map(base).collect()
}

/// Returns the body of `/cluster`, or an error if a configured address belongs to a different
/// cluster. That easily happens when a port is copied from another cluster's file. An address that
/// was given outside the configuration may belong to any cluster.
pub(super) fn check_same_cluster(
    config: Option<&Config>,
    endpoint: &str,
    body: Value,
) -> Result<Value, Problem> {
    let names = |config: &&Config| configured_endpoints(config).iter().any(|own| own == endpoint);
    let own = config.filter(names).map(|config| config.scope.as_str()).unwrap_or_default();
    let remote_scope = body["scope"].as_str().unwrap_or_default();
    if own.is_empty() || remote_scope.is_empty() || own == remote_scope {
        return Ok(body);
    }
    Err(problem!(
        "{endpoint} is a node of the cluster {remote_scope}, but the configuration is for {own}"
    ))
}

/// Returns the base URL (`http://host:port`) of an address or URL. Any scheme other than `https` is
/// replaced with `http`.
pub fn base(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let scheme = if scheme.eq_ignore_ascii_case("https") { "https" } else { "http" };
    format!("{scheme}://{}", rest.split('/').next().unwrap_or_default())
}

/// Returns true if `host:port` is on this host, so that a request does not cross the network.
pub fn is_local_host(at: &str) -> bool {
    let resolved: Vec<SocketAddr> = at.to_socket_addrs().into_iter().flatten().collect();
    !resolved.is_empty() && resolved.iter().all(is_local_address)
}

/// Returns this node's REST URLs, then the same port on its Raft partners' hosts. If this node has
/// no REST address, uses the default port and also includes the host of `raft.self_addr`.
pub fn configured_endpoints(config: &Config) -> Vec<String> {
    let (own, scheme) = (&config.restapi.connect_address, scheme(config));
    let port = if own.port > 0 { own.port } else { REST_PORT };
    let nearest = Some(&config.raft.self_addr).filter(|at| own.port == 0 && !at.host.is_empty());
    let partners = nearest.into_iter().chain(&config.raft.partner_addrs);
    let partners =
        partners.map(|addr| format!("{scheme}{}", HostPort { host: addr.host.clone(), port }));
    local_endpoints(config).into_iter().chain(partners).collect()
}

/// Returns the base URLs of this node's daemon.
pub fn local_endpoints(config: &Config) -> Vec<String> {
    let reachable = |at: &HostPort| {
        let host = match at.host.as_str() {
            "" | "*" | "0.0.0.0" | "::" => "127.0.0.1",
            host => host,
        };
        HostPort { host: host.to_owned(), port: at.port }
    };
    [&config.restapi.connect_address, &config.restapi.listen]
        .into_iter()
        .filter(|address| address.port > 0)
        .map(|address| format!("{}{}", scheme(config), reachable(address)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_normalizes_scheme_and_strips_path() {
        assert_eq!(base("http://10.0.0.1:8008/patroni"), "http://10.0.0.1:8008");
        assert_eq!(base("https://10.0.0.1:8008/patroni"), "https://10.0.0.1:8008");
        assert_eq!(base("10.0.0.1:8008"), "http://10.0.0.1:8008");
        assert_eq!(base("raft://[::1]:8008/service"), "http://[::1]:8008");
    }
}
