use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};

use super::*;
use crate::config::bin_dir::PROGRAMS;
use crate::guard::GuardHandle;
use crate::guard::deadline::lock;
use crate::node::testing::FakeNode;
use crate::tls::libpq::{self, SslMode};
use surus_pure::config::JoinToken;

/// Replaces `old` with `new` in the node's configuration file.
fn edit(node: &FakeNode, old: &str, new: &str) {
    let file = node.dir.path().join("surus.yml");
    let text = std::fs::read_to_string(&file).expect("the file exists");
    std::fs::write(&file, text.replace(old, new)).expect("written");
}

#[actix::test]
async fn reload_applies_changed_file() {
    let node = FakeNode::new("  pg_ctl_timeout: 7\n");
    edit(&node, "timeout: 7", "timeout: 8");
    reload(&node.context).await.expect("the file is valid");
    assert_eq!(node.context.settings().pg_ctl_timeout, Some(8));
}

#[actix::test]
async fn rejected_file_is_reported_until_a_reload_succeeds() {
    let node = FakeNode::new("  pg_ctl_timeout: 7\n");
    let has_failed = || !node.context.rest.handle.files().reload_problems.is_empty();
    edit(&node, "timeout: 7", "timeout: [");
    assert!(reload(&node.context).await.is_err() && has_failed());
    edit(&node, "timeout: [", "timeout: 8");
    edit(&node, "name: n1", "name: n9");
    assert!(has_failed());
    assert_eq!(reload(&node.context).await, Ok(vec!["needs a restart of Surus: name".into()]));
    assert!(!has_failed(), "a deferred change is not a failure");
}

#[actix::test]
async fn file_with_name_of_another_member_is_rejected() {
    let node = FakeNode::new("  pg_ctl_timeout: 7\n");
    edit(&node, "timeout: 7", "timeout: 8");
    edit(&node, "name: n1", "name: n2");
    let problem = reload(&node.context).await.expect_err("the name is in use");
    assert!(problem.says("conflicts with the member n2"), "{problem}");
    assert_eq!(node.context.settings().pg_ctl_timeout, Some(7));
}

/// The running server listens on the old port until it restarts.
#[actix::test]
async fn reload_applies_new_user_but_not_new_port() {
    let node = FakeNode::new("  bin_dir: DIR/bin\n");
    // When the test runs as root, the files are accessed as PostgreSQL's OS user.
    let open = PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(node.dir.path(), open).expect("chmod");
    PROGRAMS.iter().for_each(|program| node.install(program, "true"));
    let own = node.context.postgresql().expect("the node has a postgresql section");
    // That user is the owner of the data directory, so the test needs no `postgres` user.
    if rustix::process::geteuid().is_root() {
        std::fs::create_dir_all(&own.data_dir).expect("mkdir");
        std::os::unix::fs::chown(&own.data_dir, Some(65_534), None).expect("chown");
    }
    edit(&node, "/pgpass", "/passwords");
    reload(&node.context).await.expect("the file is valid");
    let server = node.context.server().expect("the node has a server");
    let to = server.connection;
    assert_eq!((to.user.as_str(), to.port, own.port), ("boss", 1, 5432));
    assert!(
        server.pgpass.ends_with("passwords"),
        "a standby's files use the new passfile from now on"
    );
}

/// Otherwise standbys would switch at once to an address where nothing listens until the restart.
#[actix::test]
async fn new_address_is_published_only_after_restart() {
    let node = FakeNode::new("");
    let moved = "listen: 127.0.0.1,10.0.0.9:5432\n  connect_address: 10.0.0.9:5432";
    edit(&node, "listen: 127.0.0.1:5432", moved);
    node.context.listening_as_configured().expect("the node has a server");
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    for _ in 0..2 {
        reload(&node.context).await.expect("the file is valid"); // the second reload finds no change
    }
    let url = || node.context.member().conn_url;
    assert_eq!(
        url(),
        "postgres://10.0.0.1:5432/postgres",
        "the URL from the replicated state is kept"
    );
    node.context.listening_as_configured().expect("the node has a server");
    assert_eq!(
        url(),
        "postgres://10.0.0.9:5432/postgres",
        "the server is started at the new address"
    );
}

/// External commands may echo passwords in their output.
#[actix::test]
async fn password_added_by_reload_is_redacted() {
    let node = FakeNode::new("");
    edit(&node, "username: boss", "username: boss, password: brought-by-reload");
    let presented =
        || redact::redact("it said brought-by-reload").expect("the text is not an SQL statement");
    assert_eq!(presented(), "it said brought-by-reload");
    reload(&node.context).await.expect("the file is valid");
    assert_eq!(presented(), "it said <secret>");
}

/// Other members still reach the node at its old address, and the next reload retries.
#[actix::test]
async fn reload_rejects_listen_address_in_use() {
    let node = FakeNode::new("");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("the listener is bound").port();
    edit(&node, ":8008", &format!(":{port}"));
    for _ in 0..2 {
        let messages = reload(&node.context).await.expect("the file is valid").join("; ");
        assert!(messages.contains("refused: restapi.listen: "), "{messages}");
        let restapi = node.context.config().restapi.clone();
        assert_eq!((restapi.listen.port, restapi.connect_address.port), (8008, 8008));
    }
}

/// Creates a file that contains a certificate and its key.
fn certificate(path: PathBuf) -> PathBuf {
    let made = Command::new("openssl")
        .args(["req", "-new", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt"])
        .args(["ec_paramgen_curve:prime256v1", "-subj", "/CN=rest", "-out"])
        .args([&path, Path::new("-keyout"), &path])
        .output();
    assert!(made.expect("openssl").status.success());
    path
}

type Link = StreamOwned<ClientConnection, TcpStream>;

fn connect(port: u16) -> Link {
    let config = libpq::client(&[], SslMode::Prefer, None).expect("any server is trusted");
    let name = ServerName::try_from("localhost").expect("a name");
    let client = ClientConnection::new(Arc::new(config), name).expect("a client");
    StreamOwned::new(
        client,
        TcpStream::connect(("127.0.0.1", port)).expect("the REST API is listening"),
    )
}

/// Sends a request. Returns the still open connection and the server's certificate.
async fn ask(mut link: Link) -> (Link, Vec<u8>) {
    let request_task = tokio::task::spawn_blocking(move || {
        let request = b"HEAD /liveness HTTP/1.1\r\nHost: localhost\r\n\r\n";
        link.write_all(request).expect("the connection is open");
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            link.read_exact(&mut byte).expect("an answer");
            head.push(byte[0]);
        }
        let presented = link.conn.peer_certificates().expect("a certificate")[0].to_vec();
        (link, presented)
    });
    request_task.await.expect("the request finishes")
}

/// Spec: SEC-29.
#[actix::test]
async fn reload_applies_only_usable_rest_certificate() {
    let node = FakeNode::new("");
    let dir = node.dir.path();
    // Keep the socket bound so that no other process takes the port before the REST API does.
    let free = tokio::net::TcpSocket::new_v4().expect("a socket");
    free.set_reuseaddr(true).expect("an option");
    free.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let port = free.local_addr().expect("the socket is bound").port();
    let text = std::fs::read_to_string(dir.join("surus.yml")).expect("the file exists");
    let name = |certfile: &Path| {
        let restapi = format!("'127.0.0.1:{port}', certfile: {}", certfile.display());
        let text = text.replace("'127.0.0.1:8008'", &restapi);
        std::fs::write(dir.join("surus.yml"), text).expect("written");
    };
    let (one, other) = (certificate(dir.join("one")), certificate(dir.join("other")));
    name(&one);
    reload(&node.context).await.expect("from plain HTTP to TLS");
    let (link, first) = ask(connect(port)).await;
    name(&other);
    reload(&node.context).await.expect("another certificate");
    let (_, second) = ask(connect(port)).await;
    assert_ne!(first, second);
    ask(link).await;

    std::fs::write(&other, "").expect("written");
    let messages =
        reload(&node.context).await.expect("the configuration file is unchanged").join("; ");
    assert!(messages.contains("refused: restapi (TLS): restapi.certfile: "), "{messages}");
    assert_eq!(ask(connect(port)).await.1, second, "the previous certificate stays in use");
}

/// Other members derive from this setting how to connect to this node.
#[actix::test]
async fn unusable_rest_certificate_is_not_applied() {
    let node = FakeNode::new("");
    let empty = node.dir.path().join("empty");
    std::fs::write(&empty, "").expect("written");
    edit(&node, "'127.0.0.1:8008'", &format!("'127.0.0.1:8008', certfile: {}", empty.display()));
    let before = node.context.config().restapi.tls.clone();
    let messages = reload(&node.context).await.expect("the file is valid").join("; ");
    assert!(messages.contains("refused: restapi (TLS): "), "{messages}");
    assert_eq!(node.context.config().restapi.tls, before);
}

/// A token only admits a new node. Members authenticate each other by their keys.
#[actix::test]
async fn changed_token_applies_until_node_is_member() {
    let token = JoinToken::new(
        [7; 16],
        &[[1; 32]],
        vec!["10.0.0.2:2380".parse().expect("a valid address")],
    );
    let node = FakeNode::new("");
    std::fs::write(node.dir.path().join("token"), token.text()).expect("written");
    let mut config = (*node.context.config()).clone();
    config.raft.token_file = Some(node.dir.path().join("token"));
    store_config(&node.context, config);
    assert_eq!(new_access(&node.context).await, Ok(Access::Members(None)));
    node.update_view(|view| view.cluster.members.clear());
    assert_eq!(new_access(&node.context).await, Ok(Access::Members(Some(token))));
}

/// The response reports the token, and the next reload retries.
#[actix::test]
async fn unreadable_token_is_not_applied() {
    let node = FakeNode::new("");
    node.update_view(|view| view.cluster.members.clear());
    edit(&node, "self_addr:", "token_file: /absent, self_addr:");
    for _ in 0..2 {
        let messages = reload(&node.context).await.expect("the file is valid").join("; ");
        assert!(messages.contains("refused: raft.token_file: "), "{messages}");
        assert_eq!(node.context.config().raft.token_file, None);
    }
}

/// The node keeps presenting the previous certificate, and the next reload retries.
#[actix::test]
async fn unreadable_raft_certificate_is_not_applied() {
    let node = FakeNode::new("");
    edit(&node, "self_addr:", "tls: {certfile: /absent}, self_addr:");
    let messages = reload(&node.context).await.expect("the file is valid").join("; ");
    assert!(messages.contains("refused: raft.tls: "), "{messages}");
    assert_eq!(node.context.config().raft.tls, None);
}

/// Otherwise a leader that was protected by the kernel watchdog would continue without it.
#[actix::test]
async fn unopenable_watchdog_keeps_previous_device() {
    let node = FakeNode::with_watchdog();
    let _held = node.read_watchdog();
    node.lease(1);
    lock(&node.context.guarding.deadline).guard = Some(GuardHandle::without_process());
    let before = node.context.config().watchdog.clone();
    edit(&node, "automatic", "required");
    edit(&node, "/pipe", "/absent");
    let messages = reload(&node.context).await.expect("the file is valid").join("; ");
    assert!(messages.contains("refused: watchdog.device: "), "{messages}");
    assert_eq!(node.context.config().watchdog, before);
    assert!(
        lock(&node.context.guarding.deadline).watchdog.is_some(),
        "the previous watchdog is open again"
    );
}
