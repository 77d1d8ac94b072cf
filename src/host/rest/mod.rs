//! The Patroni-compatible REST API.
//!
//! Reads are served from the node's latest published view and never wait for Raft. Changes go
//! through [`Handle::requests`], and a slow request blocks only the connection that it arrived on.
pub(crate) mod auth;
mod body;
#[cfg(feature = "testing")]
pub(super) mod fuzz;
pub mod handle;
mod health_check_clients;
mod large_body;
mod reply;
pub(crate) mod routes;
pub(crate) mod server;
pub mod ui;
mod warning_headers;

use std::io;
use std::sync::Arc;

use actix_web::dev::Server;
use actix_web::http::Method;
use actix_web::{HttpRequest, HttpResponse, web};
use percent_encoding::percent_decode;

use self::body::Body;
use self::health_check_clients::Balancers;
use self::reply::{Reply, render};
use self::routes::read::parameters;
pub use self::server::interface::Interface;
use self::server::listener::{Certified, Encrypted, Owner};
use self::server::tls::Tls;
use crate::os::{clock, listen};
use crate::rest::handle::Handle;
use surus_pure::api::admin::fields;
use surus_pure::api::auth::recipient::{self, CLUSTER_HEADER, MEMBER_HEADER, Recipient};
use surus_pure::api::auth::roles;
use surus_pure::api::snapshot::Snapshot;
use surus_pure::config::{HostPort, RestRole};
use surus_pure::consensus::recovery::quorum_loss::original_id;

/// Maximum number of connections waiting to be accepted.
const BACKLOG: i32 = 1024;

/// Starts listening on `restapi.listen`. The server runs when the result is awaited or spawned.
///
/// # Errors
/// Returns an error that names the address that cannot be bound or the TLS file that cannot be
/// used.
#[cfg(feature = "testing")]
pub async fn serve(handle: Handle) -> io::Result<Server> {
    let config = current(&handle);
    let tls = Tls::of(&config).map_err(io::Error::other)?;
    serve_at(handle, &config.restapi.listen, tls)
}

/// Starts listening on `listen` and on the Unix socket.
fn serve_at(handle: Handle, listen: &HostPort, tls: Arc<Tls>) -> io::Result<Server> {
    let with_context = |error: io::Error| {
        let text = format!(
            "could not listen on {listen} (restapi.listen): {error}; free the port or change the \
             setting"
        );
        io::Error::new(error.kind(), text)
    };
    let opened = listen::open(listen).map_err(with_context)?;
    for listener in &opened {
        rustix::net::listen(listener, BACKLOG)?;
    }
    // Open the Unix socket last, so that a daemon that cannot listen leaves a running one's alone.
    let local = server::unix_socket::open(&current(&handle));
    server::listener::serve((opened, local), tls, handle).map_err(with_context)
}

fn current(handle: &Handle) -> Arc<surus_pure::config::Config> {
    let guard = handle.config.read().unwrap_or_else(|poisoned| poisoned.into_inner());
    guard.clone()
}

/// Calls `read` with this node's current state.
fn snapshot<T>(handle: &Handle, read: impl FnOnce(&Snapshot) -> T) -> T {
    let (view, local) = (handle.view.borrow().clone(), handle.local.borrow().clone());
    let (dynamic, config) = (handle.dynamic.borrow().clone(), current(handle));
    read(&Snapshot {
        view: &view,
        local: &local,
        dynamic: &dynamic,
        config: &config,
        now: clock::now(),
    })
}

/// Handles one request. The first path segment selects the handler, as in Patroni.
async fn dispatch(
    request: HttpRequest,
    payload: web::Payload,
    handle: web::Data<Handle>,
) -> HttpResponse {
    let _in_progress = server::idle_timeout::InProgress::begin();
    let paced = auth::rate_limit::throttle(&request, &handle).await;
    let config = current(&handle);
    let reply = match paced.and_then(|()| check_recipient(&request, &handle)) {
        Ok(()) => route(&request, payload, &handle).await,
        Err(refusal) => refusal,
    };
    auth::audit::name(&request, render(reply, &config.restapi))
}

/// Refuses a request that names another member than this one.
fn check_recipient(request: &HttpRequest, handle: &Handle) -> Result<(), Reply> {
    let header = |name: &str| {
        let value = request.headers().get(name).map(|value| value.as_bytes());
        percent_decode(value.unwrap_or_default()).decode_utf8_lossy()
    };
    let (name, cluster_id) = (header(MEMBER_HEADER), header(CLUSTER_HEADER));
    let (config, view) = (current(handle), handle.view.borrow().clone());
    let own = Recipient { name: &config.name, cluster_id: original_id(&view.raft.cluster_id) };
    let wanted = Recipient { name: &name, cluster_id: original_id(&cluster_id) };
    recipient::check(wanted, own).map_err(Reply::from)
}

async fn route(request: &HttpRequest, payload: web::Payload, handle: &Handle) -> Reply {
    let segment = segment(request.path());
    match *request.method() {
        Method::GET => answer(request, handle, segment).await,
        // Load balancers and monitoring systems use these methods on any path.
        Method::HEAD | Method::OPTIONS => Reply::bare(answer(request, handle, segment).await.code),
        ref method if roles::required_role(method.as_str(), segment).is_some() => {
            auth::audit::change(request, payload, handle).await
        }
        ref method => Reply::error(501, format!("Unsupported method ('{method}')")),
    }
}

async fn answer(request: &HttpRequest, handle: &Handle, segment: &str) -> Reply {
    match segment {
        "ui" => ui::get(request, handle).await,
        "metrics" => routes::read::metrics(handle),
        _ if roles::depends_on_login("GET", segment) => {
            read_authenticated(request, handle, segment).await
        }
        _ => {
            if let Some(balancers) = Balancers::of(request) {
                balancers.record(request, segment);
            }
            routes::read::get(handle, segment, request.path(), request.query_string()).await
        }
    }
}

/// Handles the reads whose response depends on the client's identity. All other reads ignore
/// credentials, because clients do not send any with them.
async fn read_authenticated(request: &HttpRequest, handle: &Handle, segment: &str) -> Reply {
    let path = request.path();
    match segment {
        "events" => match auth::access::authenticate_reader(request, handle).await {
            Ok(()) => routes::read::events(handle),
            Err(refusal) => refusal,
        },
        // A snapshot contains all secrets, so it is authorized like a configuration change.
        "snapshot" => match auth::access::check_read(request, handle).await {
            Ok(caller) => match roles::may(caller.role, "GET", segment) {
                Ok(()) => routes::read::saved(handle).await,
                Err(refusal) => refusal.into(),
            },
            Err(refusal) => refusal,
        },
        "backups" => {
            routes::cutover::backups(handle, auth::access::is_trusted(request, handle).await)
        }
        "saved-wal" => routes::saved_wal::get(request, handle).await,
        "dump" => {
            let trusted = auth::access::is_trusted(request, handle).await;
            let query = parameters(request.query_string());
            if trusted && query.iter().any(|(key, _)| key == routes::dump::WITH_HISTORY) {
                return routes::dump::with_history(handle).await;
            }
            let is_admin = trusted && auth::access::is_admin(request, handle).await;
            routes::read::dump(handle, trusted, is_admin).await
        }
        // The names of tables are shown only to a client that may request a switchover.
        "why" if path.trim_matches('/') == "why/unlogged" => {
            match auth::access::check_read(request, handle).await {
                Ok(caller) => match roles::may(caller.role, "POST", "switchover") {
                    Ok(()) => routes::unlogged::get(handle).await,
                    Err(_) => Reply::text(403, "GET /why/unlogged requires the role operator"),
                },
                Err(refusal) => refusal,
            }
        }
        "why" => {
            let trusted = auth::access::is_trusted(request, handle).await;
            routes::preflight::get(handle, path, request.query_string(), trusted).await
        }
        "doctor" => {
            let is_admin = auth::access::is_admin(request, handle).await;
            let balancers = Balancers::of(request).filter(|_| is_admin);
            let balancers = balancers.map(|observed| observed.report()).unwrap_or_default();
            routes::read::doctor(handle, is_admin, balancers).await
        }
        _ if is_configuration(path) => {
            // If there is nothing to redact, skip authentication and DNS lookups.
            let sees_all =
                !routes::read::has_secrets(handle) || auth::access::is_admin(request, handle).await;
            match path.trim_matches('/') {
                "config/warnings" => routes::read::config_warnings(handle, sees_all),
                _ => routes::read::configuration(handle, segment, sees_all),
            }
        }
        _ => routes::read::get(handle, segment, path, request.query_string()).await,
    }
}

/// Returns the first segment of a path, which selects the handler.
fn segment(path: &str) -> &str {
    path.trim_start_matches('/').split('/').next().unwrap_or_default()
}

/// Returns true for the path of the dynamic configuration and for its DCS key in Patroni.
fn is_configuration(path: &str) -> bool {
    let mut segments = path.split('/').filter(|segment| !segment.is_empty());
    match segments.next() {
        Some("config") => true,
        Some("dcs") => segments.next() == Some("config"),
        _ => false,
    }
}

async fn dispatch_change(
    request: &HttpRequest,
    payload: web::Payload,
    handle: &Handle,
    role: RestRole,
) -> Reply {
    use surus_pure::api::admin::switchover::Action;
    #[cfg(test)]
    crate::daemon::panics::tests::inject(request.path().as_bytes(), "change");
    let (body, segment) = (Body { request, payload }, segment(request.path()));
    if let Err(answer) = roles::may(role, request.method().as_str(), segment) {
        return answer.into();
    }
    let (method, query) = (request.method().as_str(), request.query_string());
    if let Err(answer) = fields::check_target(method, request.path(), &parameters(query)) {
        return answer.into();
    }
    match (method, segment) {
        ("PATCH", "config") => routes::admin::patch_config(handle, body, role).await,
        ("PUT", "config") => routes::admin::put_config(handle, body).await,
        ("POST", "check-config") => routes::admin::check_only(handle, body).await,
        ("POST", "reload") => body.none(routes::admin::reload(handle)).await,
        ("POST", "restart") => routes::admin::restart(handle, body).await,
        ("DELETE", "restart") => body.none(routes::admin::delete_restart(handle)).await,
        ("POST", "cutover") => routes::cutover::post(handle, body).await,
        ("POST", "check-upgrade") => routes::cutover::check_upgrade(handle, body).await,
        ("POST", "list-drops") => routes::cutover::drops::list(handle, body).await,
        ("POST", "rollout") => routes::rollout::post(handle, body).await,
        ("DELETE", "rollout") => body.none(routes::rollout::delete(handle)).await,
        ("POST", "reinitialize") => routes::admin::reinitialize(handle, body).await,
        ("DELETE", "reinitialize") => body.none(routes::admin::delete_reinitialize(handle)).await,
        ("POST", "switchover") => routes::switchover::post(handle, body, Action::Switchover).await,
        ("POST", "failover") => routes::switchover::post(handle, body, Action::Failover).await,
        ("DELETE", "switchover") => body.none(routes::switchover::delete(handle)).await,
        ("DELETE", "members") => {
            body.none(routes::members::remove(handle, request.path(), query)).await
        }
        ("PATCH", "members") => routes::members::change(handle, request.path(), body).await,
        ("POST", "rekey") => body.none(routes::members::rekey(handle)).await,
        ("POST", "arbiter") => routes::members::move_arbiter(handle, body).await,
        ("POST", "upgrade") => body.none(routes::members::end_upgrade(handle)).await,
        ("POST", "tokens") => routes::tokens::issue(handle, body).await,
        ("DELETE", "tokens") => body.none(routes::tokens::revoke(handle, request.path())).await,
        ("POST", "leader-is-down") => routes::admin::leader_is_down(handle, body).await,
        ("POST", "promote-cluster") => routes::admin::promote_cluster(handle, body).await,
        ("POST", "forget-peer") => routes::admin::forget_peer(handle, body).await,
        ("POST", "record-sort-order") => body.none(routes::admin::record_sort_order(handle)).await,
        ("POST", "check-demotion") => routes::demotion::check(handle, body).await,
        ("POST", "failsafe") => routes::failsafe::promise(handle, body).await,
        _ => Reply::text(202, "shutdown scheduled"),
    }
}
