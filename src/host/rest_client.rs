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
//!
//! A daemon without a login admits a client that proves a member's node key. The client does that
//! if this OS user may read the key. A request for one member names it in its [`Endpoint`].
mod cluster;
mod endpoints;
mod local_socket;
mod pinning;
mod recipient;
mod stream;
mod tcp;
mod tls;

use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde_json::Value;
use ureq::Agent;
use ureq::http::Request;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector};

use self::local_socket::Local;
use self::pinning::Pins;
use self::recipient::KnownCluster;
use self::tcp::Tcp;
use self::tls::Encrypting;
use super::rest::server::unix_socket;
use crate::peer::{OwnKeys, rest_proof};
use surus_pure::api::auth::recipient::MISDIRECTED;
use surus_pure::api::auth::{basic, roles};
use surus_pure::api::format::python_json;
use surus_pure::config::{ClientTls, Config};
use surus_pure::problem::{Problem, ResultExt, problem};

pub use self::endpoints::{base, configured_endpoints, is_local_host, local_endpoints};
pub use self::recipient::Endpoint;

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
    local: Local,
    authorization: Option<String>,
    keys: Keys,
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
    known: Arc<Mutex<KnownCluster>>,
}

/// The source of the node keys that a client proves.
#[derive(Clone)]
enum Keys {
    None,
    /// The copy in this state directory. Each request reads it, because the keys may be rotated.
    In(PathBuf),
    Given(OwnKeys),
}

/// How one request is sent.
struct Route {
    /// The base URL.
    url: String,
    /// Whether to send the password.
    with_login: bool,
    /// The node keys to prove if the connection uses TLS.
    keys: Option<OwnKeys>,
    /// Whether TLS only replaces plain HTTP, and so accepts any certificate.
    is_unverified: bool,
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
        let credentials = config.as_ref().and_then(|config| {
            config.ctl.authentication.as_ref().or(config.restapi.authentication.as_ref())
        });
        let authorization = credentials.map(basic::header);
        let first = endpoints.first().and_then(|endpoint| endpoint.strip_prefix("https://"));
        let pins = Arc::new(Pins::with(first.map(str::to_owned).zip(pin)));
        let is_plain = config.as_ref().is_none_or(|config| config.restapi.tls.is_none());
        let encrypts =
            is_plain && endpoints.first().is_some_and(|endpoint| endpoint.starts_with("https://"));
        Client {
            local: local(config.as_ref()),
            authorization,
            keys: keys_of(config.as_ref()),
            config,
            endpoints,
            encrypts,
            pins,
            has_explicit_target: false,
            known: Arc::default(),
        }
    }

    /// Creates a client for the cluster at the given address, which can differ from the cluster of
    /// `config`.
    pub fn for_target(config: Option<Config>, endpoint: String, pin: Option<String>) -> Client {
        Client { has_explicit_target: true, ..Client::pinned(config, vec![endpoint], pin) }
    }

    /// Creates a daemon's client for another member. `pin` is the fingerprint of that member's
    /// self-signed certificate, with which it also accepts TLS at an `http` address.
    pub(crate) fn for_member(config: Config, member: &Endpoint, pin: Option<String>) -> Client {
        let url = match pin {
            Some(_) => member.url.replacen("http://", "https://", 1),
            None => member.url.clone(),
        };
        Client::pinned(Some(config), vec![url], pin)
    }

    /// Proves these node keys instead of those in the configured state directory.
    pub(crate) fn with_keys(self, keys: OwnKeys) -> Client {
        Client { keys: Keys::Given(keys), ..self }
    }

    /// Proves the node keys of the member that `node` describes, if the client's own configuration
    /// names no state directory. The proof is of no use to another cluster.
    pub fn or_keys_of(self, node: impl FnOnce() -> Option<Config>) -> Client {
        match self.keys {
            Keys::None => Client { keys: keys_of(node().as_ref()), ..self },
            _ => self,
        }
    }

    /// Returns the base URLs of the REST APIs in the order in which they are tried.
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Sends a GET request to one member.
    pub fn get(&self, to: impl Into<Endpoint>, path: &str) -> Result<Response, Problem> {
        self.call("GET", to, path, None, READ_TIMEOUT)
    }

    /// Sends a request to one member. Returns an error only if that member did not respond.
    pub fn call(
        &self,
        method: &str,
        to: impl Into<Endpoint>,
        path: &str,
        body: Option<&Value>,
        wait: Duration,
    ) -> Result<Response, Problem> {
        let to = to.into();
        if to.names_member() && self.known().has_old_member {
            let (unnamed, wait) = (Endpoint::from(&to.url), wait.min(READ_TIMEOUT));
            let status = self.conditional("GET", &unnamed, "/patroni", None, None, wait)?;
            to.check_status(&serde_json::from_str(&status.body).unwrap_or_default())?;
        }
        let response = self.conditional(method, &to, path, body, None, wait)?;
        match response.code == MISDIRECTED && to.names_member() {
            true => Err(to.misdirected(response.body.trim())),
            false => Ok(response),
        }
    }

    fn known(&self) -> KnownCluster {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces the dynamic configuration if it still has this version.
    pub fn replace_config(
        &self,
        config: &Value,
        version: Option<&str>,
        wait: Duration,
    ) -> Result<Response, Problem> {
        let endpoint = Endpoint::from(&self.reachable_endpoint()?);
        self.conditional("PUT", &endpoint, "/config", Some(config), version, wait)
    }

    fn conditional(
        &self,
        method: &str,
        to: &Endpoint,
        path: &str,
        body: Option<&Value>,
        version: Option<&str>,
        wait: Duration,
    ) -> Result<Response, Problem> {
        // The largest configuration fits in a request only as compact JSON.
        let encode = if path.contains("config") { Value::to_string } else { python_json::dumps };
        let text = body.map(encode).unwrap_or_default();
        let route = self.route(method, &to.url, path);
        let (base, with_login) = (&route.url, route.with_login);
        let mut request = Request::builder().method(method).uri(format!("{base}{path}"));
        if let Some(value) = self.authorization.as_ref().filter(|_| with_login) {
            request = request.header("Authorization", value);
        }
        if let Some(version) = version {
            request = request.header("If-Match", version);
        }
        for (name, value) in to.headers(&self.known()) {
            request = request.header(name, value);
        }
        let request = request.header("Content-Type", "application/json");
        let failed = |error: &dyn std::fmt::Display| format!("no response from {base}: {error}");
        let agent = self.agent(&route, wait);
        let sent = match body {
            None => agent.run(request.body(()).map_err(|e| failed(&e))?),
            Some(_) => agent.run(request.body(text).map_err(|e| failed(&e))?),
        };
        let mut response = sent.map_err(|error| failed(&error))?;
        let etag = response.headers().get("ETag").and_then(|value| value.to_str().ok());
        let etag = etag.map(str::to_owned);
        let body = response.body_mut().with_config().limit(64 << 20).read_to_string();
        let body = body.map_err(|e| failed(&e))?;
        let body = error_page_message(&body).unwrap_or(body);
        Ok(Response { code: response.status().as_u16(), body, etag })
    }

    /// Decides how to reach the member at `base`. Every member also accepts TLS at the address that
    /// it publishes as `http`, and by default requires it for changes from other hosts.
    fn route(&self, method: &str, base: &str, path: &str) -> Route {
        let is_personal = depends_on_login(method, path);
        let keys = match &self.keys {
            Keys::In(dir) if is_personal => rest_proof::load_keys(dir),
            Keys::Given(keys) if is_personal => Some(keys.clone()),
            _ => None,
        };
        let needs_tls = method != "GET" || keys.is_some();
        let route = Route { url: base.to_owned(), with_login: true, keys, is_unverified: false };
        let Some(at) = base.strip_prefix("http://") else { return route };
        let (url, with_login) =
            (format!("https://{at}"), self.authorization.is_some() && is_personal);
        if self.encrypts || self.pins.of(at).is_some() {
            return Route { url, ..route };
        }
        if !(with_login || needs_tls) || is_local_host(at) {
            return Route { with_login, ..route };
        }
        // A member's certificate is unknown while Raft does not reach it. Only a password needs a
        // verified server.
        let has_ca = self.config.as_ref().is_some_and(|config| config.ctl.tls.cacert.is_some());
        Route { url, with_login, is_unverified: !with_login && !has_ca, ..route }
    }

    /// Returns an agent for one request.
    fn agent(&self, route: &Route, wait: Duration) -> Agent {
        let settings = Agent::config_builder()
            .http_status_as_error(false)
            .proxy(None)
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_global(Some(wait))
            .max_idle_connections(0)
            // A redirect could make the client prove its keys in a request of the server's choice.
            .max_redirects(0)
            .build();
        let config = self.config.as_ref();
        let mut tls = config.map(|config| config.ctl.tls.clone()).unwrap_or_default();
        tls.insecure |= route.is_unverified;
        let own = config.and_then(|config| Some(config.restapi.tls.as_ref()?.certfile.clone()));
        let encrypting = Encrypting { tls, own, pins: self.pins.clone(), keys: route.keys.clone() };
        let connector = ().chain(self.local.clone()).chain(Tcp).chain(encrypting);
        Agent::with_parts(settings, connector, DefaultResolver::default())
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
    let connector =
        ().chain(Tcp).chain(Encrypting { tls, own: None, pins: Arc::default(), keys: None });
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

fn keys_of(config: Option<&Config>) -> Keys {
    let dir = config.map(|config| &config.raft.data_dir).filter(|dir| !dir.as_os_str().is_empty());
    dir.cloned().map_or(Keys::None, Keys::In)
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
