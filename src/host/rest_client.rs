//! REST client for the nodes of a cluster, used by `surus ctl` and by a daemon that cannot start.
//!
//! The configuration provides this node's REST address, and the other addresses are discovered from
//! `/cluster`. An unreachable member costs one short connection attempt. The local daemon is
//! contacted through its Unix socket if this OS user may use it. Nothing here needs a quorum. Each
//! request is sent only once, so the outcome of a change without a response is unknown.
//!
//! Invariant: a password leaves this host only over TLS. Members without `restapi.certfile` are
//! authenticated by the certificate fingerprints that they have published to the cluster. All other
//! members are authenticated by the certificates that the `ctl` section trusts.
mod cluster;
mod endpoints;
mod local_socket;
mod pinning;
mod stream;
mod tcp;
mod tls;

use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use ureq::Agent;
use ureq::http::Request;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector};

use self::local_socket::Local;
use self::pinning::Pins;
use self::tcp::Tcp;
use self::tls::Encrypting;
use super::rest::server::unix_socket;
use surus_pure::api::auth::{basic, roles};
use surus_pure::api::format::python_json;
use surus_pure::config::{ClientTls, Config};
use surus_pure::problem::{Problem, ResultExt, problem};

pub use self::endpoints::{base, configured_endpoints, is_local_host, local_endpoints};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The query of a health check that `doctor` must not mistake for that of a load balancer.
pub const NOT_A_BALANCER: &str = "client=surus-ctl";
/// Timeout for the response to a restart or a switchover.
pub const ACTION_WAIT: Duration = Duration::from_secs(600);

/// A node's HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub code: u16,
    /// The body as text. For an error page, only its message.
    pub body: String,
    /// The ETag header with the version of the resource, or `None` if it is absent.
    pub etag: Option<String>,
}

/// A client for one cluster. Threads that each use a clone do not block each other.
#[derive(Clone)]
pub struct Client {
    agent: Agent,
    authorization: Option<String>,
    /// The configuration of a node in the cluster, or `None` if only addresses were given.
    pub config: Option<Config>,
    /// Base URLs (`http://host:port`) in the order in which they are tried.
    endpoints: Vec<String>,
    /// Whether to use TLS for all members, because the first URL uses `https` although that is not
    /// required. Every member also accepts TLS at the address that it publishes as `http`.
    encrypts: bool,
    /// Fingerprints of the members' self-signed certificates.
    pins: Arc<Pins>,
    /// Whether the operator gave the address, so that no configured address may be tried.
    has_explicit_target: bool,
}

impl Client {
    /// Creates a client from a configuration alone.
    pub fn of(config: Config) -> Client {
        let endpoints = configured_endpoints(&config);
        Client::new(Some(config), endpoints)
    }

    /// Creates a client that tries these addresses in order, with credentials from `config`.
    pub fn new(config: Option<Config>, endpoints: Vec<String>) -> Client {
        Client::pinned(config, endpoints, None)
    }

    /// Like [`Client::new`]. If `pin` is given, the first address, which must use `https`, is
    /// authenticated only by that certificate fingerprint, regardless of what else is trusted.
    pub fn pinned(
        config: Option<Config>,
        mut endpoints: Vec<String>,
        pin: Option<String>,
    ) -> Client {
        let mut seen = Vec::new();
        endpoints.retain(|endpoint| {
            !seen.contains(endpoint) && {
                seen.push(endpoint.clone());
                true
            }
        });
        let agent = Agent::config_builder()
            .http_status_as_error(false)
            .proxy(None)
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .max_idle_connections(0)
            .build();
        let credentials = config.as_ref().and_then(|config| {
            config.ctl.authentication.as_ref().or(config.restapi.authentication.as_ref())
        });
        let authorization = credentials.map(basic::header);
        let tls = config.as_ref().map(|config| config.ctl.tls.clone()).unwrap_or_default();
        let own = config.as_ref().and_then(|config| config.restapi.tls.as_ref());
        let own = own.map(|tls| tls.certfile.clone());
        let connector = ().chain(local(config.as_ref())).chain(Tcp);
        let first = endpoints.first().and_then(|endpoint| endpoint.strip_prefix("https://"));
        let pins = Arc::new(Pins::with(first.map(str::to_owned).zip(pin)));
        let connector = connector.chain(Encrypting { tls, own, pins: pins.clone() });
        let agent = Agent::with_parts(agent, connector, DefaultResolver::default());
        let is_plain = config.as_ref().is_none_or(|config| config.restapi.tls.is_none());
        let encrypts =
            is_plain && endpoints.first().is_some_and(|endpoint| endpoint.starts_with("https://"));
        Client {
            agent,
            authorization,
            config,
            endpoints,
            encrypts,
            pins,
            has_explicit_target: false,
        }
    }

    /// Creates a client for the cluster at the given address, which can differ from the cluster of
    /// `config`.
    pub fn for_target(config: Option<Config>, endpoint: String, pin: Option<String>) -> Client {
        Client { has_explicit_target: true, ..Client::pinned(config, vec![endpoint], pin) }
    }

    /// Returns the base URLs of the REST APIs in the order in which they are tried.
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Sends a GET request to one member.
    pub fn get(&self, base: &str, path: &str) -> Result<Response, Problem> {
        self.call("GET", base, path, None, READ_TIMEOUT)
    }

    /// Sends a request to one member. Returns an error only if there is no response at all.
    pub fn call(
        &self,
        method: &str,
        base: &str,
        path: &str,
        body: Option<&Value>,
        wait: Duration,
    ) -> Result<Response, Problem> {
        self.conditional(method, base, path, body, None, wait)
    }

    /// Replaces the dynamic configuration if it still has this version.
    pub fn replace_config(
        &self,
        config: &Value,
        version: Option<&str>,
        wait: Duration,
    ) -> Result<Response, Problem> {
        let endpoint = self.reachable_endpoint()?;
        self.conditional("PUT", &endpoint, "/config", Some(config), version, wait)
    }

    fn conditional(
        &self,
        method: &str,
        base: &str,
        path: &str,
        body: Option<&Value>,
        version: Option<&str>,
        wait: Duration,
    ) -> Result<Response, Problem> {
        // The largest configuration fits in a request only as compact JSON.
        let encode = if path.contains("config") { Value::to_string } else { python_json::dumps };
        let text = body.map(encode).unwrap_or_default();
        let (base, with_login) = self.route(method, base, path);
        let mut request = Request::builder().method(method).uri(format!("{base}{path}"));
        if let Some(value) = self.authorization.as_ref().filter(|_| with_login) {
            request = request.header("Authorization", value);
        }
        if let Some(version) = version {
            request = request.header("If-Match", version);
        }
        let request = request.header("Content-Type", "application/json");
        let failed = |error: &dyn std::fmt::Display| format!("no response from {base}: {error}");
        let sent = match body {
            None => self.send(request.body(()).map_err(|e| failed(&e))?, wait),
            Some(_) => self.send(request.body(text).map_err(|e| failed(&e))?, wait),
        };
        let mut response = sent.map_err(|error| failed(&error))?;
        let etag = response.headers().get("ETag").and_then(|value| value.to_str().ok());
        let etag = etag.map(str::to_owned);
        let body = response.body_mut().with_config().limit(64 << 20).read_to_string();
        let body = body.map_err(|e| failed(&e))?;
        let body = error_page_message(&body).unwrap_or(body);
        Ok(Response { code: response.status().as_u16(), body, etag })
    }

    /// Returns the URL to use for the member at `base`, and whether to send the password. Every
    /// member also accepts TLS at the address that it publishes as `http`.
    fn route(&self, method: &str, base: &str, path: &str) -> (String, bool) {
        let Some(at) = base.strip_prefix("http://") else { return (base.to_owned(), true) };
        let needs_login = self.authorization.is_some() && depends_on_login(method, path);
        let encrypts = self.encrypts || self.pins.of(at).is_some();
        match encrypts || (needs_login && !is_local_host(at)) {
            true => (format!("https://{at}"), true),
            false => (base.to_owned(), needs_login),
        }
    }

    fn send(
        &self,
        request: Request<impl ureq::AsSendBody>,
        wait: Duration,
    ) -> Result<ureq::http::Response<ureq::Body>, ureq::Error> {
        let request = self.agent.configure_request(request).timeout_global(Some(wait)).build();
        self.agent.run(request)
    }

    /// Returns the cluster name from a member's response, or else the configured scope.
    pub fn scope(&self, body: &Value) -> String {
        let reported = body["scope"].as_str().filter(|scope| !scope.is_empty());
        let configured = self.config.as_ref().map(|config| config.scope.as_str());
        reported.or(configured).unwrap_or_default().to_owned()
    }

    /// Sends a GET request to any reachable member.
    pub fn any(&self, path: &str) -> Result<Response, Problem> {
        self.get(&self.reachable_endpoint()?, path)
    }

    /// Sends a change that any member accepts. It is sent to only one member, because a change
    /// without a response may have been applied, and a retry would apply it twice.
    pub fn change(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response, Problem> {
        self.call(method, &self.reachable_endpoint()?, path, body, ACTION_WAIT)
    }
}

/// Returns true if credentials affect the response. Other reads omit them, so that no password is
/// sent to a member that has not been authenticated yet.
fn depends_on_login(method: &str, path: &str) -> bool {
    let first = path.trim_start_matches('/').split(['/', '?']).next().unwrap_or_default();
    roles::depends_on_login(method, first)
}

/// Returns true if a TCP connection to this address succeeds.
pub fn is_listening(endpoint: &str) -> bool {
    let at = endpoint.split_once("://").map_or(endpoint, |(_, at)| at);
    let mut resolved = at.to_socket_addrs().into_iter().flatten();
    resolved.any(|at| TcpStream::connect_timeout(&at, CONNECT_TIMEOUT).is_ok())
}

/// Returns an agent for another program's HTTP API. It uses TCP keepalives and has no TLS.
pub fn plain_agent(config: ureq::config::Config) -> Agent {
    let connector = ().chain(ConnectProxyConnector::default()).chain(Tcp);
    Agent::with_parts(config, connector, DefaultResolver::default())
}

/// Returns an agent for another program's HTTPS API, whose certificate the CAs in `cacert` sign.
pub fn verifying_agent(config: ureq::config::Config, cacert: PathBuf) -> Agent {
    let tls = ClientTls { cacert: Some(cacert), ..ClientTls::default() };
    let connector = ().chain(Tcp).chain(Encrypting { tls, own: None, pins: Arc::default() });
    Agent::with_parts(config, connector, DefaultResolver::default())
}

/// Returns the connector for the Unix socket of the daemon that this configuration describes.
fn local(config: Option<&Config>) -> Local {
    let dir = config.map(|config| &config.raft.data_dir).filter(|dir| dir.is_dir());
    let own = config.map(local_endpoints).unwrap_or_default();
    let address = |endpoint: String| endpoint.split_once("://").map(|(_, at)| at.to_owned());
    let addresses = own.into_iter().filter_map(address).collect();
    Local { socket: dir.map(|dir| dir.join(unix_socket::NAME)), addresses }
}

/// Parses the JSON body of a successful response.
pub fn parse(response: Response) -> Result<Value, Problem> {
    if response.code != 200 {
        return Err(problem!("status code {}, {}", response.code, response.body.trim()));
    }
    serde_json::from_str(&response.body).context("the response is not valid JSON")
}

/// Returns the message of an HTML error page, which Patroni uses for some errors, or `None` for any
/// other body.
fn error_page_message(body: &str) -> Option<String> {
    let page = body.strip_prefix("<!DOCTYPE html>")?;
    let message = page.split_once("<p>")?.1.split_once("</p>")?.0;
    Some(message.replace("&lt;", "<").replace("&gt;", ">").replace("&amp;", "&"))
}

#[cfg(test)]
mod tests;
