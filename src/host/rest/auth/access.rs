//! Access control for changes: the allowlist first, then who asks, by a certificate or a password. Reads are open.
//! Without any of these rules changes are taken from this host and the members alone: a change of
//! the configuration can make every node run a program.
use std::net::IpAddr;
use std::time::{Duration, Instant};

use actix_web::http::header::AUTHORIZATION;
use actix_web::{HttpRequest, web};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::csrf;
use super::lockout::{self, Guesses};
use super::member_hosts::member_hosts;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::server::unix_socket::{self, Local};
use crate::rest::{Certified, Encrypted, current};
use surus_pure::config::value::cidr::Network;
use surus_pure::config::{RestApi, RestRole, VerifyClient};
use surus_pure::patroni::auth::basic::{self, Refusal};

const FROM_AFAR: &str = "without restapi.authentication changes are taken from this host and the \
    members alone, and through no proxy; set it, or restapi.allowlist";

/// Headers by which a proxy tells whose request it passes on.
const OF_PROXIES: [&str; 4] = ["forwarded", "via", "x-forwarded-for", "x-real-ip"];

const ONLY_READS: &str = "over plain HTTP other hosts may only read here (restapi.plain): run the \
    command on this member's own host, or ask by https";

/// Limit for a read to wait until the names of hosts are looked up that tell who asks.
const LOOKUP_MAX: Duration = Duration::from_secs(1);
const NOT_LOOKED_UP: &str = "the names of the hosts that may ask could not be looked up in time: \
    try again, or name their addresses in restapi.allowlist";

/// Whoever asks for a change.
pub struct Asker {
    /// Name of the login, or the subject of the client's certificate; `anybody` where neither is asked for.
    pub name: String,
    /// The rights.
    pub role: RestRole,
}

impl Asker {
    /// Let in by other rules than a password, which know no roles.
    fn without_login(request: &HttpRequest) -> Asker {
        let name = match (request.conn_data::<Local>(), request.conn_data::<Certified>()) {
            (Some(Local(uid)), _) => format!("uid {uid}"),
            (None, Some(Certified { subject, .. })) => format!("certificate {subject}"),
            (None, None) => String::from("anybody"),
        };
        Asker { name, role: RestRole::Admin }
    }

    /// The user of `restapi.users` that has the certificate of this connection.
    fn by_certificate(request: &HttpRequest, restapi: &RestApi) -> Option<Asker> {
        let shown = &request.conn_data::<Certified>()?.fingerprint;
        let user = restapi.users.iter().find(|user| user.cert_sha256.as_ref() == Some(shown))?;
        Some(Asker { name: user.login.username.clone(), role: user.role })
    }
}

/// Checks origin, allowlist and password, in Patroni's order. An account that the kernel answers for needs none.
pub async fn check(request: &HttpRequest, handle: &Handle) -> Result<Asker, Reply> {
    if request.conn_data::<Local>().is_some() {
        return Ok(Asker::without_login(request));
    }
    csrf::check(request, handle)?;
    let config = current(handle);
    let restapi = &config.restapi;
    let client = request.peer_addr().map(|address| address.ip());
    check_plain(request, restapi)?;
    let has_allowlist = !restapi.allowlist.is_empty() || restapi.allowlist_include_members;
    if has_allowlist {
        let mut hosts = restapi.allowlist.clone();
        if restapi.allowlist_include_members {
            hosts.extend(member_hosts(handle));
        }
        if !allowed(client, &hosts).await {
            return Err(Reply::text(403, "Access is denied"));
        }
    }
    let wants = restapi.tls.as_ref().map(|tls| tls.verify_client).unwrap_or_default();
    if wants != VerifyClient::None && request.conn_data::<Certified>().is_none() {
        return Err(Reply::text(403, "client certificate required"));
    }
    if restapi.asks_for_password() {
        return prove(request, restapi, handle).await;
    }
    if wants == VerifyClient::None {
        csrf::check_name(request, handle)?;
    }
    let known = wants != VerifyClient::None || has_allowlist;
    let near = client.filter(|_| !is_forwarded(request));
    if known || is_near(near, &member_hosts(handle)).await {
        return Ok(Asker::without_login(request));
    }
    Err(Reply::text(403, FROM_AFAR))
}

/// True where a proxy says that others have asked: its own place says nothing about them.
fn is_forwarded(request: &HttpRequest) -> bool {
    OF_PROXIES.iter().any(|name| request.headers().contains_key(*name))
}

/// Refuses what others on the way could read or change, where `restapi.plain` says so.
fn check_plain(request: &HttpRequest, restapi: &RestApi) -> Result<(), Reply> {
    let stays_here = request.peer_addr().is_some_and(|at| at.ip().to_canonical().is_loopback());
    if restapi.plain_changes || request.conn_data::<Encrypted>().is_some() || stays_here {
        return Ok(());
    }
    Err(Reply::text(426, ONLY_READS))
}

async fn is_near(client: Option<IpAddr>, members: &[String]) -> bool {
    client.is_some_and(|ip| ip.to_canonical().is_loopback()) || allowed(client, members).await
}

/// Address of the client, for records.
pub fn client(request: &HttpRequest) -> String {
    let address = request.peer_addr().map(|address| address.ip().to_canonical().to_string());
    address.unwrap_or_else(|| unix_socket::NAME.into())
}

/// True for a reader who sees the secrets of the configuration: with an admin's password from anywhere, as it may be
/// backed up where nothing may be changed from; where no password is asked for, by the rules for changes.
pub async fn is_admin(request: &HttpRequest, handle: &Handle) -> bool {
    match login(request, handle).await {
        Ok(Some(asker)) => asker.role == RestRole::Admin,
        Ok(None) => {
            let asker = check_read(request, handle).await;
            asker.is_ok_and(|asker| asker.role == RestRole::Admin)
        }
        Err(_) => false,
    }
}

/// As [`check`], for a read: the DNS may not answer, and reads never wait for others.
pub async fn check_read(request: &HttpRequest, handle: &Handle) -> Result<Asker, Reply> {
    let checked = timeout(LOOKUP_MAX, check(request, handle)).await;
    checked.unwrap_or_else(|_| Err(Reply::text(503, NOT_LOOKED_UP)))
}

/// True for a reader with any login, and for all where there is none.
pub async fn is_trusted(request: &HttpRequest, handle: &Handle) -> bool {
    prove_reader(request, handle).await.is_ok()
}

/// As [`is_trusted`], with the answer for others.
pub async fn prove_reader(request: &HttpRequest, handle: &Handle) -> Result<(), Reply> {
    login(request, handle).await.map(drop)
}

/// The user that reads; `None`: no user is asked for.
async fn login(request: &HttpRequest, handle: &Handle) -> Result<Option<Asker>, Reply> {
    let config = current(handle);
    if !config.restapi.asks_for_password() || request.conn_data::<Local>().is_some() {
        return Ok(None);
    }
    check_plain(request, &config.restapi)?;
    prove(request, &config.restapi, handle).await.map(Some)
}

/// Finds out who asks. A wrong password is answered late, and many close the address out.
async fn prove(request: &HttpRequest, restapi: &RestApi, handle: &Handle) -> Result<Asker, Reply> {
    let has_logins = restapi.logins().next().is_some();
    let received = request.headers().get(AUTHORIZATION).filter(|_| has_logins);
    let received = received.map(|value| value.as_bytes());
    // A password is sent on purpose; a certificate is shown to every host that asks for one.
    if received.is_none()
        && let Some(asker) = Asker::by_certificate(request, restapi)
    {
        return Ok(asker);
    }
    let guesses = request.app_data::<web::Data<Guesses>>();
    let client = request.peer_addr().map(|address| address.ip().to_canonical());
    let counted = guesses.zip(client);
    let is_closed = counted.is_some_and(|(guesses, client)| {
        guesses.is_closed(client, is_favoured(client, handle), Instant::now())
    });
    if is_closed {
        return Err(Reply::text(429, "too many wrong passwords from this address; wait a minute"));
    }
    let refusal = match basic::who(received, restapi.logins()) {
        Ok((login, role)) => return Ok(Asker { name: login.username.clone(), role }),
        Err(refusal) => refusal,
    };
    if refusal == Refusal::Wrong
        && let Some((guesses, client)) = counted
    {
        if let Some(count) = guesses.note(client, Instant::now()) {
            tracing::warn!(%client, count, "wrong passwords for the REST interface");
        }
        tokio::time::sleep(lockout::DELAY).await;
    }
    Err(Reply::challenge(&refused(request, restapi, refusal)))
}

/// Patroni's words, and for a client that has only a certificate why that does not count: a renewed one is another.
fn refused(request: &HttpRequest, restapi: &RestApi, refusal: Refusal) -> String {
    let text = refusal.text();
    let counts = restapi.users.iter().any(|user| user.cert_sha256.is_some());
    match request.conn_data::<Certified>() {
        Some(Certified { fingerprint, .. }) if counts && refusal == Refusal::Missing => {
            format!("{text}, and no user of restapi.users has the certificate {fingerprint}")
        }
        _ => text.to_owned(),
    }
}

/// True when connections from this address may take the reserved slots: an entry of the allowlist,
/// a member, this host. Names are not resolved for it.
pub(crate) fn is_favoured(client: IpAddr, handle: &Handle) -> bool {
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

/// True when the address or network `entry` contains the client; `None` when it is a host name.
pub(crate) fn network_contains(entry: &str, client: IpAddr) -> Option<bool> {
    Network::parse(entry).map(|network| network.contains(client))
}

#[cfg(test)]
mod tests;
