//! Access control for changes: first the allowlist, then authentication by certificate or password.
//! Reads are unrestricted. If none of these is configured, [`admission`] decides by the client's OS
//! user or node key.
use std::net::IpAddr;
use std::time::{Duration, Instant};

use actix_web::http::header::AUTHORIZATION;
use actix_web::{HttpRequest, web};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::csrf;
use super::lockout::{self, Guesses};
use super::member_hosts::member_hosts;
use crate::os::socket_owner::is_local_address;
use crate::peer::rest_proof;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::server::unix_socket::{self, Local};
use crate::rest::{Certified, Encrypted, Owner, current};
use surus_pure::api::auth::admission::{self, Admission, Origin, Sender};
use surus_pure::api::auth::basic::{self, Refusal};
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::config::value::cidr::Network;
use surus_pure::config::{RestApi, RestRole, VerifyClient};

/// Headers that a proxy adds to a forwarded request.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "via", "x-forwarded-for", "x-real-ip"];

const PLAIN_HTTP_READ_ONLY: &str = "remote hosts have read-only access over plain HTTP (restapi.plain); run the command on this \
     member's host or use https";

/// Timeout for the DNS lookups that authorize a read.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
const LOOKUP_TIMED_OUT: &str = "timed out resolving the names of the allowed hosts; try again, or list their IP addresses in \
     restapi.allowlist";

/// The client that requests a change.
pub struct Caller {
    /// The user name, the OS user, the member or the subject of the client certificate. `anybody`
    /// if the client is known only by its address.
    pub name: String,
    /// The client's role, which determines its privileges.
    pub role: RestRole,
}

impl Caller {
    /// Returns a client admitted without a password. Such rules have no roles, so it is an admin.
    fn without_login(request: &HttpRequest) -> Caller {
        let name = match (request.conn_data::<Local>(), request.conn_data::<Certified>()) {
            (Some(Local(uid)), _) => format!("uid {uid}"),
            (None, Some(Certified { subject, .. })) => format!("certificate {subject}"),
            (None, None) => String::from("anybody"),
        };
        Caller { name, role: RestRole::Admin }
    }

    /// Returns the user in `restapi.users` whose certificate this connection presented.
    fn by_certificate(request: &HttpRequest, restapi: &RestApi) -> Option<Caller> {
        let presented = &request.conn_data::<Certified>()?.fingerprint;
        let user =
            restapi.users.iter().find(|user| user.cert_sha256.as_ref() == Some(presented))?;
        Some(Caller { name: user.login.username.clone(), role: user.role })
    }
}

/// Checks the origin, the allowlist and the password, in Patroni's order. A client on the Unix
/// socket is authenticated by the kernel and skips these checks.
pub async fn check(request: &HttpRequest, handle: &Handle) -> Result<Caller, Reply> {
    if request.conn_data::<Local>().is_some() {
        return Ok(Caller::without_login(request));
    }
    csrf::check(request, handle)?;
    let config = current(handle);
    let restapi = &config.restapi;
    let client = request.peer_addr().map(|address| address.ip());
    if restapi.admits_by_default() {
        csrf::check_name(request, handle)?;
        let caller = admit_by_default(request, handle).await?;
        return check_plain(request, restapi).map(|()| caller);
    }
    check_plain(request, restapi)?;
    if restapi.has_allowlist() {
        let mut hosts = restapi.allowlist.clone();
        if restapi.allowlist_include_members {
            hosts.extend(member_hosts(handle));
        }
        if !allowed(client, &hosts).await {
            return Err(Reply::text(403, "Access is denied"));
        }
    }
    let verify_client = restapi.verify_client();
    if verify_client != VerifyClient::None && request.conn_data::<Certified>().is_none() {
        return Err(Reply::text(403, "client certificate required"));
    }
    if restapi.requires_authentication() {
        return authenticate(request, restapi, handle).await;
    }
    if verify_client == VerifyClient::None {
        csrf::check_name(request, handle)?;
    }
    Ok(Caller::without_login(request))
}

/// Identifies an administrator if no login, allowlist or client certificate is configured.
async fn admit_by_default(request: &HttpRequest, handle: &Handle) -> Result<Caller, Reply> {
    let keys = proved_keys(request);
    let is_forwarded = is_forwarded(request);
    let sender = Sender { origin: origin(request), is_forwarded, keys: &keys };
    let view = handle.view.borrow().clone();
    let name = match admission::decide(&view.cluster, rustix::process::geteuid().as_raw(), sender) {
        Admission::User(uid) => format!("uid {uid}"),
        Admission::Member(name) => format!("member {name}"),
        Admission::IfMemberHost(refusal) => {
            let client = request.peer_addr().map(|address| address.ip());
            let is_member = allowed(client, &member_hosts(handle)).await;
            return is_member.then(|| Caller::without_login(request)).ok_or_else(|| refusal.into());
        }
        Admission::Refused(refusal) => return Err(refusal.into()),
    };
    Ok(Caller { name, role: RestRole::Admin })
}

/// Returns the node keys that the client has proved on this connection.
fn proved_keys(request: &HttpRequest) -> Vec<NodeKey> {
    let proof = request.conn_data::<Encrypted>().zip(request.headers().get(rest_proof::HEADER));
    proof.map(|(Encrypted(binding), header)| binding.proved(header.as_bytes())).unwrap_or_default()
}

/// Returns true if the client has proved the node key of a member, whatever logins are configured.
pub(crate) fn is_member(request: &HttpRequest, handle: &Handle) -> bool {
    let (keys, view) = (proved_keys(request), handle.view.borrow().clone());
    view.cluster.members.values().any(|member| member.key.is_some_and(|key| keys.contains(&key)))
}

fn origin(request: &HttpRequest) -> Origin {
    let owner = request.conn_data::<Owner>().map(|Owner(uid)| *uid);
    match owner.is_some() || request.peer_addr().is_none_or(|at| is_local_address(&at)) {
        true => Origin::ThisHost(owner),
        false => Origin::OtherHost,
    }
}

/// Returns true if a proxy forwarded the request, so the source address is not the client's.
fn is_forwarded(request: &HttpRequest) -> bool {
    PROXY_HEADERS.iter().any(|name| request.headers().contains_key(*name))
}

/// Refuses an unencrypted request from a remote host if `restapi.plain` requires that, because it
/// could be read or modified in transit.
fn check_plain(request: &HttpRequest, restapi: &RestApi) -> Result<(), Reply> {
    let is_encrypted = request.conn_data::<Encrypted>().is_some();
    if restapi.plain_changes || is_encrypted || origin(request) != Origin::OtherHost {
        return Ok(());
    }
    Err(Reply::text(426, PLAIN_HTTP_READ_ONLY))
}

/// Returns the client's address for audit records.
pub fn client(request: &HttpRequest) -> String {
    let address = request.peer_addr().map(|address| address.ip().to_canonical().to_string());
    address.unwrap_or_else(|| unix_socket::NAME.into())
}

/// Returns true if the client may read the secrets in the configuration. An admin password is
/// accepted from any address, so that a host that may not make changes can still take a backup. If
/// no password is required, the rules for changes apply.
pub async fn is_admin(request: &HttpRequest, handle: &Handle) -> bool {
    match login(request, handle).await {
        Ok(Some(caller)) => caller.role == RestRole::Admin,
        Ok(None) => {
            let caller = check_read(request, handle).await;
            caller.is_ok_and(|caller| caller.role == RestRole::Admin)
        }
        Err(_) => false,
    }
}

/// Like [`check`], with a timeout because DNS may hang and reads must not block on other systems.
pub async fn check_read(request: &HttpRequest, handle: &Handle) -> Result<Caller, Reply> {
    let checked = timeout(LOOKUP_TIMEOUT, check(request, handle)).await;
    checked.unwrap_or_else(|_| Err(Reply::text(503, LOOKUP_TIMED_OUT)))
}

/// Returns true if the client is authenticated as any user, or if no authentication is configured.
pub async fn is_trusted(request: &HttpRequest, handle: &Handle) -> bool {
    authenticate_reader(request, handle).await.is_ok()
}

/// Like [`is_trusted`], but returns the error response for an untrusted client.
pub async fn authenticate_reader(request: &HttpRequest, handle: &Handle) -> Result<(), Reply> {
    login(request, handle).await.map(drop)
}

/// Authenticates the client of a read. Returns `None` if no authentication is required.
async fn login(request: &HttpRequest, handle: &Handle) -> Result<Option<Caller>, Reply> {
    let config = current(handle);
    if !config.restapi.requires_authentication() || request.conn_data::<Local>().is_some() {
        return Ok(None);
    }
    check_plain(request, &config.restapi)?;
    authenticate(request, &config.restapi, handle).await.map(Some)
}

/// Authenticates the client. The response to a wrong password is delayed, and repeated failures
/// block the address.
async fn authenticate(
    request: &HttpRequest,
    restapi: &RestApi,
    handle: &Handle,
) -> Result<Caller, Reply> {
    let has_logins = restapi.logins().next().is_some();
    let received = request.headers().get(AUTHORIZATION).filter(|_| has_logins);
    let received = received.map(|value| value.as_bytes());
    // A password takes precedence. It is sent deliberately, whereas a certificate is presented to
    // any server that requests one.
    if received.is_none()
        && let Some(caller) = Caller::by_certificate(request, restapi)
    {
        return Ok(caller);
    }
    let guesses = request.app_data::<web::Data<Guesses>>();
    let client = request.peer_addr().map(|address| address.ip().to_canonical());
    let counted = guesses.zip(client);
    let is_closed = counted.is_some_and(|(guesses, client)| {
        guesses.is_blocked(client, is_preferred(client, handle), Instant::now())
    });
    if is_closed {
        return Err(Reply::text(429, "too many wrong passwords from this address; wait a minute"));
    }
    let refusal = match basic::authenticate(received, restapi.logins()) {
        Ok((login, role)) => return Ok(Caller { name: login.username.clone(), role }),
        Err(refusal) => refusal,
    };
    if refusal == Refusal::Wrong
        && let Some((guesses, client)) = counted
    {
        if let Some(count) = guesses.record_failure(client, Instant::now()) {
            tracing::warn!(%client, count, "password authentication failed repeatedly on the REST API");
        }
        tokio::time::sleep(lockout::DELAY).await;
    }
    Err(Reply::challenge(&refusal_text(request, restapi, refusal)))
}

/// Returns Patroni's refusal message. For a client with only a certificate, adds that no user has
/// its fingerprint, which changes on renewal.
fn refusal_text(request: &HttpRequest, restapi: &RestApi, refusal: Refusal) -> String {
    let text = refusal.text();
    let has_certificate_users = restapi.users.iter().any(|user| user.cert_sha256.is_some());
    match request.conn_data::<Certified>() {
        Some(Certified { fingerprint, .. })
            if has_certificate_users && refusal == Refusal::Missing =>
        {
            format!("{text}, and no user of restapi.users has the certificate {fingerprint}")
        }
        _ => text.to_owned(),
    }
}

/// Returns true if this address may use the reserved connection slots: it is on the allowlist,
/// belongs to a member, or is loopback. Host names are not resolved.
pub(crate) fn is_preferred(client: IpAddr, handle: &Handle) -> bool {
    let client = client.to_canonical();
    let listed = &current(handle).restapi.allowlist;
    let members = member_hosts(handle);
    let mut entries = listed.iter().chain(&members);
    client.is_loopback() || entries.any(|entry| network_contains(entry, client) == Some(true))
}

async fn allowed(client: Option<IpAddr>, entries: &[String]) -> bool {
    let Some(client) = client.map(|ip| ip.to_canonical()) else {
        return false;
    };
    if entries.iter().any(|entry| network_contains(entry, client) == Some(true)) {
        return true;
    }
    for host in entries.iter().filter(|entry| network_contains(entry, client).is_none()) {
        let found = lookup_host((host.as_str(), 0)).await;
        if found.is_ok_and(|mut found| found.any(|at| at.ip().to_canonical() == client)) {
            return true;
        }
    }
    false
}

/// Returns whether the address or network `entry` contains the client, or `None` for a host name.
pub(crate) fn network_contains(entry: &str, client: IpAddr) -> Option<bool> {
    Network::parse(entry).map(|network| network.contains(client))
}

#[cfg(test)]
mod tests;
