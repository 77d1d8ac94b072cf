//! Runs a real REST server on a free port, backed by a fake node.
use std::ffi::OsString;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use serde_json::{Value, json};
use surus_host::rest::handle::Handle;
use surus_pure::cluster::state::command::Outcome;
use surus_pure::config::Config;
use surus_pure::postgres::state::PgState;
use tokio::sync::{mpsc, watch};

use super::fake_replies::answer;
use super::node::{Node, leader, replica};
use crate::ports::free_ports;
use crate::stopwatch::Stopwatch;

/// The server's port and the requests that the fake node has received.
pub struct Live {
    pub port: u16,
    received: Arc<Mutex<Vec<String>>>,
}

impl Live {
    pub fn start(node: Node) -> Live {
        Live::start_with(node, 3_600_000, Outcome::Done, None)
    }

    /// Starts a server whose configuration is replaced once it listens, so that the files that
    /// `config` names need not exist.
    pub fn with_config(node: Node, config: Config) -> Live {
        Live::start_with(node, 3_600_000, Outcome::Done, Some(config))
    }

    /// Starts a server whose Raft log rejects every change.
    pub fn refusing(node: Node, why: &str) -> Live {
        Live::start_with(node, 3_600_000, Outcome::refused(why), None)
    }

    /// Starts a server whose lease, if the node holds it, expires after `lease_ms` milliseconds.
    fn leased_for(node: Node, lease_ms: u64) -> Live {
        Live::start_with(node, lease_ms, Outcome::Done, None)
    }

    fn start_with(mut node: Node, lease_ms: u64, outcome: Outcome, config: Option<Config>) -> Live {
        let port = free_ports(1)[0];
        node.config.restapi.listen.port = port;
        node.config.restapi.connect_address.port = port;
        // The fixture uses a fixed time. Shift it to the real clock, or every view would be stale.
        let now = surus_host::os::clock::now();
        node.view.now = now;
        node.view.raft.quorum_at = now;
        node.view.lease.deadline = node.view.lease.deadline.map(|_| now + lease_ms);
        node.view.facts.values_mut().for_each(|member_facts| member_facts.heard_at = now);
        let own = node.view.own_id;
        if let Some(member) = node.view.cluster.members.get_mut(&own) {
            member.api_url = format!("http://127.0.0.1:{port}/patroni");
        }
        let received = Arc::new(Mutex::new(Vec::new()));
        let (ready, is_ready) = std::sync::mpsc::channel();
        let record = received.clone();
        std::thread::spawn(move || {
            actix_rt::System::new().block_on(async move {
                let (view, views) = watch::channel(Arc::new(node.view));
                let (requests, queue) = mpsc::channel(8);
                let shared = Arc::new(RwLock::new(Arc::new(node.config)));
                let local = watch::channel(Arc::new(node.local)).1;
                let dynamic = watch::channel(Arc::new(node.dynamic)).1;
                let handle = Handle::new(shared.clone(), views, local, dynamic, requests);
                actix_rt::spawn(answer(queue, (view, outcome), record));
                let server = surus_host::rest::serve(handle).await;
                let server = actix_rt::spawn(server.expect("the port is free"));
                if let Some(config) = config {
                    *shared.write().expect("the lock is not poisoned") = Arc::new(config);
                }
                ready.send(()).expect("the test is waiting");
                let _ = server.await;
            });
        });
        is_ready.recv().expect("the server started");
        Live { port, received }
    }

    pub fn received(&self) -> Vec<String> {
        self.received.lock().expect("the mutex is not poisoned").clone()
    }

    /// Sends a raw request and returns the status code, headers and body of the response.
    pub fn raw(&self, request: &str) -> (u16, String, String) {
        let mut socket =
            TcpStream::connect(("127.0.0.1", self.port)).expect("the server accepts connections");
        socket.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
        socket.write_all(request.as_bytes()).expect("send the request");
        let mut text = String::new();
        socket.read_to_string(&mut text).expect("the server responds and closes the connection");
        let (head, body) = text.split_once("\r\n\r\n").expect("a header section");
        let code =
            head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status code");
        (code, head.to_owned(), body.to_owned())
    }

    pub fn get(&self, path: &str) -> (u16, String, String) {
        self.raw(&format!("GET {path} HTTP/1.0\r\n\r\n"))
    }

    pub fn send(&self, method: &str, path: &str, headers: &str, body: &str) -> (u16, String) {
        let length = body.len();
        let request =
            format!("{method} {path} HTTP/1.0\r\n{headers}Content-Length: {length}\r\n\r\n{body}");
        let (code, _, body) = self.raw(&request);
        (code, body)
    }

    pub fn ctl(&self, args: &[&str]) -> i32 {
        let address = format!("127.0.0.1:{}", self.port);
        let args = ["-d", &address].into_iter().chain(args.iter().copied());
        surus::cli::run_ctl(args.map(OsString::from).collect(), "patronictl")
    }
}

/// Spec: FS-30.
#[test]
fn legacy_clients_get_patroni_responses() {
    let live = Live::start(leader());
    let (code, head, body) = live.raw("OPTIONS / HTTP/1.0\r\n\r\n");
    assert_eq!((code, body.as_str()), (200, ""), "{head}");
    assert_eq!(live.raw("HEAD /replica HTTP/1.0\r\n\r\n").0, 503);
    // HAProxy's health checks use OPTIONS by default. Source: patroni/patroni#2035.
    for path in ["/liveness", "/readiness", "/patroni", "/cluster", "/config", "/metrics"] {
        for method in ["HEAD", "OPTIONS"] {
            let (code, _, body) = live.raw(&format!("{method} {path} HTTP/1.0\r\n\r\n"));
            assert_eq!((code, body.as_str()), (200, ""), "{method} {path}");
        }
    }
    let (code, head, body) = live.get("/");
    assert_eq!(code, 200);
    assert!(head.to_lowercase().contains("content-type: application/json"), "{head}");
    assert!(body.starts_with(r#"{"state": "running", "postmaster_start_time": "#), "{body}");
    assert_eq!(live.get("/replica?lag=1MB").0, 503);
    for path in ["/patroni", "/cluster", "/history", "/config", "/metrics"] {
        assert_eq!(live.get(path).0, 200, "{path}");
    }
    for path in ["/liveness", "/readiness"] {
        let (code, _, body) = live.get(path);
        assert_eq!((code, body.as_str()), (200, ""), "{path}");
    }
    assert_eq!(live.get("/nonsense").0, 503);
    assert_eq!(live.get("/failsafe").0, 502);
    assert_eq!(live.get("/dcs/leader").2, "pg0");
    assert_eq!(live.get("/dcs/members/pg9").0, 404);
    assert_eq!(live.send("POST", "/nonsense", "", "").0, 501);
}

/// A replica that is being built is alive, but does not accept clients yet.
#[test]
fn liveness_and_readiness_are_independent() {
    let code = |live: &Live, path: &str| live.get(path).0;
    let building = Live::start(replica().down(PgState::CreatingReplica));
    assert_eq!(["/liveness", "/readiness"].map(|path| code(&building, path)), [200, 503]);
    let live = Live::start(replica());
    for path in ["/replica", "/readiness"] {
        let received = [path.to_owned(), format!("{path}?lag=-1")];
        assert_eq!(received.map(|path| code(&live, &path)), [200, 503], "{path}");
    }
}

/// Security scanners check for these headers and for exposed software versions.
#[test]
fn responses_have_configured_headers() {
    let mut node = leader();
    node.config.restapi.http_extra_headers.insert("X-Frame-Options".into(), "DENY".into());
    node.config.restapi.server_tokens = "productonly".into();
    let head = Live::start(node).get("/patroni").1.to_lowercase();
    for wanted in ["x-frame-options: deny", "server: patroni"] {
        assert!(head.lines().any(|line| line == wanted), "{head}");
    }
}

/// HAProxy sends `option httpchk GET /primary HTTP/1.1` without a Host header.
#[test]
fn health_check_without_host_header_succeeds() {
    let live = Live::start(leader());
    for method in ["GET", "HEAD", "OPTIONS"] {
        let request = format!("{method} /primary HTTP/1.1\r\nConnection: close\r\n\r\n");
        assert_eq!(live.raw(&request).0, 200, "{method}");
    }
    let page = "Origin: http://other.example\r\nConnection: close\r\nContent-Length: 0\r\n";
    assert_eq!(live.raw(&format!("POST /reload HTTP/1.1\r\n{page}\r\n")).0, 403);
}

/// A hung consensus module publishes no new view, so load balancers would otherwise send writes to
/// this node forever.
#[test]
fn lease_expires_without_view_update() {
    let live = Live::leased_for(leader(), 1);
    std::thread::sleep(Duration::from_millis(5));
    for path in ["/", "/primary", "/leader", "/read-write"] {
        assert_eq!(live.get(path).0, 503, "{path}");
    }
}

#[test]
fn dump_needs_no_response_from_node() {
    let live = Live::start(leader());
    let dump: Value = serde_json::from_str(&live.get("/dump").2).expect("JSON");
    assert_eq!((&dump["schema"], &dump["raft"]["commit"]), (&json!(1), &json!(42)));
    assert_eq!(dump["verdict"]["writable"], "pg0");
    let text = surus_pure::dump::text::text(&dump);
    assert!(text.starts_with("pg0 is writable (this node, epoch 1, lease "), "{text}");
    assert!(text.contains("replicas streaming: 2 of 2"), "{text}");
}

#[test]
fn allowlist_rejects_changes_from_other_addresses() {
    let mut node = leader();
    node.config.restapi.allowlist = vec!["10.0.0.0/8".into()];
    let live = Live::start(node.clone());
    let denied = (403, "Access is denied".to_owned());
    assert_eq!(live.send("POST", "/reload", "", ""), denied);
    assert_eq!(live.get("/patroni").0, 200);
    node.config.restapi.allowlist_include_members = true;
    assert_eq!(Live::start(node.clone()).send("POST", "/reload", "", "").0, 202);
    node.config.restapi.allowlist = vec!["127.0.0.1".into()];
    node.config.restapi.allowlist_include_members = false;
    assert_eq!(Live::start(node).send("POST", "/reload", "", "").0, 202);
}

#[test]
fn port_in_use_returns_descriptive_error() {
    let live = Live::start(leader());
    let mut node = leader();
    node.config.restapi.listen.port = live.port;
    let error = actix_rt::System::new().block_on(async move {
        let handle = Handle::unconnected(node.config);
        surus_host::rest::serve(handle).await.err().expect("the port is in use").to_string()
    });
    let start = format!("could not listen on 127.0.0.1:{} (restapi.listen): ", live.port);
    assert!(error.starts_with(&start), "{error}");
}

/// Incomplete requests from one address leave connection slots for other addresses.
/// Spec: SEC-8, SEC-41, SEC-43.
#[test]
fn connection_flood_from_one_address_does_not_block_others() {
    let live = Live::start(leader());
    let flood: Vec<_> = (0..600).filter_map(|_| half_open(live.port)).collect();
    assert!(flood.len() > 500, "only {} connected", flood.len());
    let watch = Stopwatch::start();
    let mut probe =
        TcpStream::connect(("127.0.0.1", live.port)).expect("the server accepts connections");
    probe.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    probe.write_all(b"GET /primary HTTP/1.1\r\nHost: x\r\n\r\n").expect("send the request");
    let mut head = [0; 12];
    probe.read_exact(&mut head).expect("the server responds");
    assert_eq!(&head, b"HTTP/1.1 200");
    let took = watch.elapsed();
    assert!(took < Duration::from_secs(3), "{took:?}");
}

/// Sends an incomplete request from 127.0.0.2, which the server treats as a separate address.
fn half_open(port: u16) -> Option<std::os::fd::OwnedFd> {
    use rustix::net::{AddressFamily, SocketType, bind, connect, send, socket};
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None).ok()?;
    let at = |last: u8, port| std::net::SocketAddrV4::new([127, 0, 0, last].into(), port);
    bind(&socket, &at(2, 0)).ok()?;
    connect(&socket, &at(1, port)).ok()?;
    send(&socket, b"GET /primary HT", rustix::net::SendFlags::NOSIGNAL).ok()?;
    Some(socket)
}
