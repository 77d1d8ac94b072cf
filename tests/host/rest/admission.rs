//! Tests who may make changes without a login, and that a request reaches only the named member.
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::fchown;
use std::time::Duration;

use rustix::net::{AddressFamily, SocketType};
use serde_json::json;
use surus_host::peer::OwnKeys;
use surus_host::rest_client::{Client, Endpoint};
use surus_host::storage::raft_log::PrivateKey;

use super::audit::events;
use super::live::Live;
use super::node::{Node, leader};
use crate::prerequisite::has_root;

const WAIT: Duration = Duration::from_secs(30);

/// Connects with a socket that belongs to an unprivileged OS user.
fn connect_as_stranger(port: u16) -> TcpStream {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None);
    let socket = socket.expect("a socket");
    fchown(&socket, Some(65_534), None).expect("root may change the owner");
    let server = SocketAddr::from(([127, 0, 0, 1], port));
    rustix::net::connect(&socket, &server).expect("the server accepts connections");
    socket.into()
}

fn ask_as_stranger(live: &Live, request: &str) -> String {
    let (mut socket, mut response) = (connect_as_stranger(live.port), String::new());
    write!(socket, "{request} HTTP/1.0\r\nContent-Length: 0\r\n\r\n").expect("send the request");
    socket.read_to_string(&mut response).expect("the server responds");
    response
}

/// Returns a port whose connections reach the server as those of an unprivileged OS user.
fn relay_as_stranger(port: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let own = listener.local_addr().expect("the listener is bound").port();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = connect_as_stranger(port);
            for ends in [[&client, &server], [&server, &client]] {
                let [mut from, mut to] = ends.map(|end| end.try_clone().expect("a descriptor"));
                std::thread::spawn(move || {
                    std::io::copy(&mut from, &mut to).ok();
                    to.shutdown(Shutdown::Write).ok();
                });
            }
        }
    });
    own
}

fn with_secret() -> Node {
    let mut node = leader();
    let parameters = json!({"archive_command": "send hunter2"});
    node.view.cluster.config = Some(json!({"postgresql": {"parameters": parameters}}));
    node
}

/// Spec: SEC-23.
#[test]
fn other_os_user_may_only_read_what_is_public() {
    if !has_root() {
        return;
    }
    let live = Live::start(with_secret());
    for request in ["POST /reload", "PATCH /config", "POST /failsafe", "GET /snapshot"] {
        let response = ask_as_stranger(&live, request);
        assert!(response.starts_with("HTTP/1.0 403") && response.contains("65534"), "{response}");
    }
    assert_eq!(live.received(), Vec::<String>::new());
    for request in ["GET /primary", "GET /cluster", "GET /config", "GET /dcs/config"] {
        let response = ask_as_stranger(&live, request);
        assert!(response.starts_with("HTTP/1.0 200"), "{response}");
        assert!(!response.contains("hunter2"), "{response}");
    }
    assert!(live.get("/config").2.contains("hunter2"));
    assert_eq!(live.send("POST", "/reload", "", "").0, 202);
    assert_eq!(events(&live, 1)[0]["by"], "uid 0");
}

/// Spec: SEC-23.
#[test]
fn allowlist_admits_every_os_user_of_its_hosts() {
    if !has_root() {
        return;
    }
    let mut node = leader();
    node.config.restapi.allowlist = vec!["127.0.0.1".into()];
    assert!(ask_as_stranger(&Live::start(node), "POST /reload").starts_with("HTTP/1.0 202"));
}

/// Spec: SEC-23.
#[test]
fn client_with_the_key_of_a_member_is_an_administrator() {
    if !has_root() {
        return;
    }
    let [server_dir, client_dir] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let mut node = leader();
    node.config.raft.data_dir = server_dir.path().into();
    let key = OwnKeys::new(&[PrivateKey([0; 32])]).expect("a key").current();
    node.view.cluster.members.get_mut(&2).expect("pg1").key = key;
    let mut config = node.config.clone();
    (config.raft.data_dir, config.ctl.tls.insecure) = (client_dir.path().into(), true);
    let live = Live::start(node);
    let url = format!("https://127.0.0.1:{}", relay_as_stranger(live.port));
    let client = Client::new(Some(config), vec![url.clone()]);
    let reload = || client.call("POST", &url, "/reload", None, WAIT).expect("a response").code;
    assert_eq!(reload(), 403, "the client has no key");
    for (first, code) in [('B', 403), ('A', 202)] {
        let text = format!("{first}{}=\n", "A".repeat(42));
        std::fs::write(client_dir.path().join("node.key"), text).expect("the file is written");
        assert_eq!(reload(), code);
    }
    assert_eq!(events(&live, 1)[0]["by"], "member pg1");
}

#[test]
fn request_for_another_member_is_not_carried_out() {
    let mut node = leader();
    node.view.raft.cluster_id = "c".into();
    let live = Live::start(node);
    let url = format!("http://127.0.0.1:{}", live.port);
    let client = Client::new(None, vec![url.clone()]);
    assert_eq!(client.cluster().expect("the member responds")["surus"]["cluster_id"], "c");
    for (method, path) in [("POST", "/restart"), ("POST", "/reinitialize"), ("GET", "/doctor")] {
        let sent = client.call(method, Endpoint::of_member("pg1", &url), path, None, WAIT);
        let error = sent.expect_err("pg0 has the address").to_string();
        assert!(error.contains("does not belong to pg1: the member pg0 responds"), "{error}");
    }
    let namesake = "X-Surus-Member: pg0\r\nX-Surus-Cluster: d\r\n";
    assert_eq!(live.send("POST", "/restart", namesake, "").0, 421);
    assert_eq!(live.received(), Vec::<String>::new());
    let sent = client.call("POST", Endpoint::of_member("pg0", &url), "/reload", None, WAIT);
    assert_eq!(sent.expect("a response").code, 202);
}
