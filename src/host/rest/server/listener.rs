//! Accepts connections for the REST API. Each connection takes a slot before anything is read from
//! it, so the limits also apply during the TLS handshake (SEC-41).
use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::Duration;

use actix_http::error::DispatchError;
use actix_http::{Extensions, HttpService, Protocol, Request};
use actix_service::{
    IntoServiceFactory, Service, ServiceFactory, ServiceFactoryExt, apply_fn_factory, fn_service,
    map_config,
};
use actix_web::dev::{AppConfig, Server, ServiceResponse};
use actix_web::rt::net::{TcpStream, UnixStream};
use actix_web::{App, HttpResponse, web};
use tokio_util::either::Either;

use super::connection_limit::{self, Slot, Slots};
use super::default_host::DefaultHost;
use super::idle_timeout::{IDLE_TIMEOUT, with_idle_timeout};
use super::tls::{self, Stream, Tls};
use super::unix_socket;
use crate::daemon::panics::{catch, contain};
use crate::os::{rlimit, socket_owner};
use crate::peer::rest_proof::Binding;
use crate::rest::auth::access;
use crate::rest::auth::audit_file::AuditFile;
use crate::rest::auth::lockout::Guesses;
use crate::rest::auth::rate_limit::Rates;
use crate::rest::handle::Handle;
use crate::rest::health_check_clients::Balancers;
use crate::rest::ui::WebView;
use crate::rest::{current, dispatch};
use crate::tls::libpq::fingerprint;

/// Timeout for a client to close its side of a finished connection.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Marks a TLS connection with its channel binding.
pub(crate) struct Encrypted(pub(crate) Binding);

/// Marks a TCP connection from this host with the UID that owns the client's socket.
pub(crate) struct Owner(pub(crate) u32);

/// Marks a connection whose client presented a valid certificate.
pub struct Certified {
    /// The certificate's subject, such as `CN=operator`.
    pub subject: String,
    /// The certificate's fingerprint, as returned by [`fingerprint`].
    pub fingerprint: String,
}

#[derive(Clone)]
struct ListenerState {
    slots: Slots,
    guesses: web::Data<Guesses>,
    rates: web::Data<Rates>,
    balancers: web::Data<Balancers>,
    refused: web::Data<AuditFile>,
    web_view: web::Data<WebView>,
    handle: Handle,
}

/// Serves on these TCP listeners as configured by `tls`, and on the local Unix socket in plain
/// text. The server runs when the result is awaited or spawned.
///
/// # Errors
/// Returns an error if a listener cannot be used.
pub(crate) fn serve(
    (listeners, local): (Vec<TcpListener>, Option<UnixListener>),
    tls: Arc<Tls>,
    handle: Handle,
) -> io::Result<Server> {
    let listener_state = ListenerState::new(handle);
    let mut server = Server::build().workers(1).shutdown_timeout(1).disable_signals();
    for listener in listeners {
        let (listener_state, tls, shutdown) =
            (listener_state.clone(), tls.clone(), server.graceful_shutdown_signal());
        let shutdown_signal = move || {
            let shutdown = shutdown.clone();
            async move { shutdown.notified().await }
        };
        server = server.listen("rest", listener, move || {
            let http = HttpService::build().client_disconnect_timeout(DISCONNECT_TIMEOUT);
            let http = http
                .graceful_shutdown_signal(shutdown_signal.clone())
                .on_connect_ext(mark_connection);
            let tls = tls.clone();
            let open = move |stream: TcpStream| {
                let (tls, client) = (tls.clone(), stream.peer_addr().ok());
                async move {
                    let opened = tls.open(stream).await.map_err(DispatchError::Io)?;
                    Ok::<_, DispatchError>((DefaultHost::new(opened), Protocol::Http1, client))
                }
            };
            contained(
                listener_state
                    .with_slot_limit(fn_service(open).and_then(http.finish(listener_state.app()))),
            )
        })?;
    }
    if let Some(local) = local {
        let shutdown = server.graceful_shutdown_signal();
        server = server.listen_uds("local", local, move || {
            let shutdown = shutdown.clone();
            let http = HttpService::build().client_disconnect_timeout(DISCONNECT_TIMEOUT);
            let http = http.graceful_shutdown_signal(move || {
                let shutdown = shutdown.clone();
                async move { shutdown.notified().await }
            });
            let http = http.on_connect_ext(|stream: &DefaultHost<UnixStream>, extensions| {
                unix_socket::identify(stream.get_ref(), extensions);
            });
            let plain = |stream: UnixStream| async {
                Ok((DefaultHost::new(stream), Protocol::Http1, None))
            };
            contained(fn_service(plain).and_then(http.finish(listener_state.app())))
        })?;
    }
    Ok(server.run())
}

/// Wraps a service so that a panic closes only the connection on which it occurs.
fn contained<S, F>(service: F) -> impl ServiceFactory<S, Config = (), InitError = F::InitError>
where
    F: ServiceFactory<S, Config = ()>,
{
    const SUBJECT: &str = "a REST connection";
    apply_fn_factory(service, |stream: S, service: &F::Service| {
        let served = catch(SUBJECT, || service.call(stream));
        async move {
            if let Some(served) = served {
                contain(SUBJECT, served).await.transpose()?;
            }
            Ok::<(), F::Error>(())
        }
    })
}

fn mark_connection(stream: &DefaultHost<Stream>, extensions: &mut Extensions) {
    let socket = match stream.get_ref() {
        Either::Left(plain) => plain,
        Either::Right(encrypted) => encrypted.get_ref().0,
    };
    if let Ok(uid) = socket_owner::of_peer(socket) {
        extensions.insert(Owner(uid));
    }
    let Either::Right(stream) = stream.get_ref() else { return };
    extensions.insert(Encrypted(Binding::of(stream.get_ref().1)));
    if let Some([own, ..]) = stream.get_ref().1.peer_certificates() {
        extensions.insert(Certified { subject: tls::subject(own), fingerprint: fingerprint(own) });
    }
}

impl ListenerState {
    fn new(handle: Handle) -> ListenerState {
        let slots = Slots::new(rlimit::client_connection_limit(connection_limit::CONNECTIONS_MAX));
        let refused = web::Data::new(AuditFile::open(&current(&handle)));
        let guesses = web::Data::new(Guesses::default());
        let rates = web::Data::new(Rates::default());
        let balancers = web::Data::new(Balancers::default());
        let web_view = web::Data::new(WebView::default());
        ListenerState { slots, guesses, rates, balancers, refused, web_view, handle }
    }

    fn app(
        &self,
    ) -> impl ServiceFactory<
        Request,
        Config = (),
        Response = ServiceResponse,
        Error = HttpResponse,
        InitError = (),
        Service: Service<Request, Future: 'static> + 'static,
        Future: 'static,
    > + use<> {
        let app = App::new().app_data(web::Data::new(self.handle.clone()));
        let app = app.app_data(self.guesses.clone()).app_data(self.refused.clone());
        let app = app.app_data(self.rates.clone()).app_data(self.balancers.clone());
        let app = app.app_data(self.web_view.clone()).default_service(web::to(dispatch));
        let app = app.into_factory().map_err(|error| error.error_response());
        map_config(app, |()| AppConfig::default())
    }

    /// Wraps a service so that connections that get no slot are closed immediately.
    fn with_slot_limit<F>(
        &self,
        http: F,
    ) -> impl ServiceFactory<TcpStream, Config = (), InitError = F::InitError> + use<F>
    where
        F: ServiceFactory<TcpStream, Config = (), Response = ()>,
    {
        let listener_state = self.clone();
        apply_fn_factory(http, move |stream: TcpStream, http: &F::Service| {
            let served = listener_state.slot(&stream).map(|slot| (slot, http.call(stream)));
            async move {
                match served {
                    Some((_place, served)) => {
                        with_idle_timeout(IDLE_TIMEOUT, served).await.unwrap_or(Ok(()))
                    }
                    None => Ok(()),
                }
            }
        })
    }

    fn slot(&self, stream: &TcpStream) -> Option<Slot> {
        let address = stream.peer_addr().ok()?.ip();
        self.slots.take(address, access::is_preferred(address, &self.handle))
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::path::Path;

    use actix_web::http::header::AUTHORIZATION;
    use actix_web::test::TestRequest;
    use rustls::pki_types::ServerName;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio_rustls::TlsConnector;

    use super::*;
    use crate::rest::auth::lockout::DELAY;
    use crate::tls::libpq::{SslMode, client};

    /// Returns the state of a node that has a password, which remote hosts may send only over TLS.
    fn listener_state(data_dir: &Path) -> ListenerState {
        let text = format!(
            "scope: s\nname: n\nraft: {{data_dir: {}, self_addr: '127.0.0.1:1'}}\nrestapi:\n  \
             listen: 'h:1'\n  plain: reads\n  authentication: {{username: u, password: p}}\n",
            data_dir.display()
        );
        ListenerState::new(Handle::fake(&text))
    }

    /// Spec: SEC-41.
    #[actix::test]
    async fn flood_from_one_address_is_rate_limited() {
        let app = listener_state("/absent".as_ref())
            .app()
            .new_service(())
            .await
            .expect("the service starts");
        let from = SocketAddr::from(([10, 0, 0, 3], 5));
        for _ in 0..10_000 {
            let request = TestRequest::with_uri("/history").peer_addr(from).to_request();
            if app.call(request).await.expect("a response").status().as_u16() == 429 {
                return;
            }
        }
        panic!("no request was rate-limited");
    }

    /// A switchover may take a minute, and its client must still receive the result.
    /// Spec: SEC-41.
    #[actix::test]
    async fn slow_request_is_not_closed_as_idle() {
        let app = listener_state("/absent".as_ref())
            .app()
            .new_service(())
            .await
            .expect("the service starts");
        let from = SocketAddr::from(([127, 0, 0, 1], 5));
        let wrong = TestRequest::with_uri("/events").peer_addr(from);
        let wrong = wrong.insert_header((AUTHORIZATION, "Basic eDp5")).to_request();
        let answer = with_idle_timeout(DELAY / 4, app.call(wrong))
            .await
            .expect("the request is not treated as idle");
        assert_eq!(answer.expect("a response").status().as_u16(), 401);
    }

    /// Otherwise remote operators would have to log in to this host.
    /// Spec: SEC-22.
    #[actix::test]
    async fn remote_change_is_possible_over_tls() {
        let slot = tempfile::tempdir().expect("a directory");
        let door = listener_state(slot.path());
        let tls = Tls::of(&current(&door.handle)).expect("the node has a certificate");
        let as_remote = |stream: &DefaultHost<Stream>, extensions: &mut Extensions| {
            mark_connection(stream, extensions);
            extensions.remove::<Owner>();
        };
        let http = HttpService::build().on_connect_ext(as_remote).finish(door.app());
        let http = http.new_service(()).await.expect("the service starts");
        let ours = client(&[], SslMode::Prefer, None).expect("any server is trusted");
        let ours = TlsConnector::from(Arc::new(ours));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let at = listener.local_addr().expect("the listener is bound");
        for (by_tls, wanted) in [(false, b"HTTP/1.1 426"), (true, b"HTTP/1.1 401")] {
            let client_stream = TcpStream::connect(at).await.expect("connect succeeds");
            let (server_stream, _) = listener.accept().await.expect("accept succeeds");
            let server_side = async {
                let opened =
                    tls.open(server_stream).await.expect("the listener accepts TLS and plain text");
                let from = SocketAddr::from(([10, 0, 0, 3], 5));
                http.call((DefaultHost::new(opened), Protocol::Http1, Some(from))).await.ok();
            };
            let client_side = async {
                let name = ServerName::try_from("h").expect("a name");
                let mut link = match by_tls {
                    true => Either::Right(
                        ours.connect(name, client_stream)
                            .await
                            .expect("the TLS handshake succeeds"),
                    ),
                    false => Either::Left(client_stream),
                };
                let request = b"POST /reload HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n";
                link.write_all(request).await.expect("write succeeds");
                let mut head = [0; 12];
                link.read_exact(&mut head).await.expect("the server responds");
                assert_eq!(&head, wanted, "TLS: {by_tls}");
            };
            tokio::join!(server_side, client_side);
        }
    }
}
