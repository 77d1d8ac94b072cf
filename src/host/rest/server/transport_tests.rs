//! Tests of the listener on each of its transports: plain TCP, TLS and the Unix socket.
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

use super::tls::Tls;
use super::{listener, unix_socket};
use crate::daemon::panics::tests::with_hook;
use crate::rest::current;
use crate::rest::handle::Handle;
use crate::tls::libpq::{SslMode, client};

#[derive(Clone, Copy, Debug)]
enum Transport {
    Plain,
    Tls,
    Unix,
}

const TRANSPORTS: [Transport; 3] = [Transport::Plain, Transport::Tls, Transport::Unix];
const LAST_REQUEST: &str = "GET /history HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n";

struct Listener {
    address: SocketAddr,
    data_dir: TempDir,
}

impl Listener {
    fn start() -> Listener {
        let data_dir = tempfile::tempdir().expect("a directory");
        let handle = Handle::fake(&format!(
            "scope: s\nname: n\nraft: {{data_dir: {}, self_addr: '127.0.0.1:1'}}\n\
             restapi: {{listen: '127.0.0.1:2'}}\n",
            data_dir.path().display()
        ));
        let config = current(&handle);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let tls = Tls::of(&config).expect("a self-signed certificate");
        let server = listener::serve((vec![listener], unix_socket::open(&config)), tls, handle);
        actix::spawn(server.expect("the listeners are usable"));
        Listener { address, data_dir }
    }

    /// Sends `requests` on one connection, and returns the status codes of the responses.
    async fn codes(&self, transport: Transport, requests: &str) -> Vec<String> {
        let tcp = async { TcpStream::connect(self.address).await.expect("a connection") };
        match transport {
            Transport::Plain => exchange(tcp.await, requests).await,
            Transport::Tls => {
                let config = client(&[], SslMode::Prefer, None).expect("a client configuration");
                let name = ServerName::try_from("h").expect("a valid name");
                let stream = TlsConnector::from(Arc::new(config)).connect(name, tcp.await).await;
                exchange(stream.expect("a handshake"), requests).await
            }
            Transport::Unix => {
                let stream =
                    UnixStream::connect(self.data_dir.path().join(unix_socket::NAME)).await;
                exchange(stream.expect("a connection"), requests).await
            }
        }
    }
}

async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, requests: &str) -> Vec<String> {
    stream.write_all(requests.as_bytes()).await.expect("the listener reads");
    stream.flush().await.expect("the listener reads");
    let mut bytes = Vec::new();
    let closed = tokio::time::timeout(Duration::from_secs(20), stream.read_to_end(&mut bytes));
    assert!(closed.await.is_ok(), "the connection stays open");
    let text = String::from_utf8_lossy(&bytes);
    text.split("HTTP/1.1 ").skip(1).map(|response| response[..3].to_owned()).collect()
}

#[actix::test]
async fn requests_without_host_are_answered_on_every_transport() {
    let listener = Listener::start();
    let requests =
        format!("GET /history HTTP/1.1\r\n\r\nOPTIONS /primary HTTP/1.1\r\n\r\n{LAST_REQUEST}");
    for transport in TRANSPORTS {
        let codes = listener.codes(transport, &requests).await;
        assert_eq!(codes, ["200", "503", "200"], "{transport:?}");
        let invalid = "GET / HTTP/1.1\r\nContent-Length: x\r\n\r\n";
        assert_eq!(listener.codes(transport, invalid).await, ["400"], "{transport:?}");
    }
}

#[test]
fn panic_closes_only_its_connection_and_frees_its_slot() {
    let (status, log) = with_hook(|| {
        actix::System::new().block_on(async {
            let listener = Listener::start();
            let faulty = "GET /panic-in-read HTTP/1.1\r\n\r\n";
            // More connections than one address has slots.
            for transport in [Transport::Plain; 200].into_iter().chain(TRANSPORTS) {
                assert!(listener.codes(transport, faulty).await.is_empty(), "{transport:?}");
            }
            let change = "POST /reload/panic-in-change HTTP/1.1\r\nConnection: close\r\n\r\n";
            for transport in TRANSPORTS {
                assert_eq!(listener.codes(transport, change).await, ["500"], "{transport:?}");
                assert_eq!(listener.codes(transport, LAST_REQUEST).await, ["200"], "{transport:?}");
            }
        });
    });
    assert!(status.success(), "{log}");
    assert!(log.contains("a REST connection was dropped because its handler panicked at"), "{log}");
    assert!(log.contains("POST /reload/panic-in-change by"), "the change is audited: {log}");
}

#[actix::test]
async fn body_beyond_nesting_limit_gets_400() {
    let listener = Listener::start();
    // Within the limit, the node answers that it has no configuration yet.
    for (levels, code) in [(64, "503"), (65, "400"), (126, "400"), (5_000, "400")] {
        let body = format!("{}1{}", "{\"a\":".repeat(levels), "}".repeat(levels));
        let head = format!("Connection: close\r\nContent-Length: {}", body.len());
        let request = format!("PATCH /config HTTP/1.1\r\n{head}\r\n\r\n{body}");
        assert_eq!(listener.codes(Transport::Plain, &request).await, [code], "{levels} levels");
    }
}
