use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::thread;

use serde_json::json;

use super::*;
use surus_pure::config::load;

#[test]
fn error_page_is_reduced_to_its_message() {
    let page = "<!DOCTYPE html>\n<html><body><h1>Error 502</h1><p>a &lt;b&gt; &amp; c</p></body>";
    assert_eq!(error_page_message(page).as_deref(), Some("a <b> & c"));
    assert_eq!(error_page_message("plain <p>text</p>"), None);
}

/// Members without `restapi.certfile` publish an `http` address, to which the password would
/// otherwise be sent unencrypted.
/// Spec: SEC-28.
#[test]
fn https_for_first_member_applies_to_all() {
    let requested = |first: &str| {
        let client = Client::new(None, vec![first.to_owned(), "http://b:1".to_owned()]);
        client.route("GET", "http://c:1", "/liveness").url
    };
    assert_eq!(requested("https://a:1"), "https://c:1");
    assert_eq!(requested("http://a:1"), "http://c:1");
}

/// Spec: SEC-28.
#[test]
fn password_leaves_host_only_over_tls() {
    let text = "scope: s\nname: n\nraft: {data_dir: /r, self_addr: '127.0.0.1:2'}\nrestapi: {listen: \
                '127.0.0.1:1', authentication: {username: a, password: b}}\n";
    let config =
        load("surus.yml".as_ref(), text, &Default::default()).expect("the configuration is valid");
    let client = Client::new(Some(config), Vec::new());
    // No host has this address (RFC 5737).
    let (remote, local) = ("http://198.51.100.7:1", "http://127.0.0.1:1");
    let route = |method: &str, base: &str, path: &str| {
        let route = client.route(method, base, path);
        assert!(!route.is_unverified);
        (route.url.starts_with("https://"), route.with_login)
    };
    for (method, path, wants_login) in [
        ("GET", "/cluster", false),
        ("GET", "/members", false),
        ("GET", "/events", true),
        ("GET", "/dcs/config", true),
        ("POST", "/restart", true),
    ] {
        assert_eq!(route(method, remote, path), (wants_login, wants_login), "{method} {path}");
        assert_eq!(route(method, local, path), (false, wants_login), "{method} {path}");
    }
    for read in roles::READS_BY_LOGIN {
        assert_eq!(route("GET", remote, &format!("/{read}?x")), (true, true), "{read}");
    }
    let url = format!("{remote}/patroni");
    let members = json!({"n2": {"api_url": url, "certificate": "77"}});
    client.record_pins(local, &json!({"surus": {"members": members}}));
    assert_eq!(
        route("GET", remote, "/cluster"),
        (true, true),
        "the member has published its certificate"
    );
    let forged = json!({"n2": {"api_url": url, "certificate": "66"}});
    client.record_pins("http://198.51.100.8:1", &json!({"surus": {"members": forged}}));
    assert_eq!(client.pins.of("198.51.100.7:1").as_deref(), Some("77"));
}

/// A partitioned member reports a stale cluster state, including a former leader.
#[test]
fn cluster_prefers_member_with_quorum() {
    let members = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let [first, second] =
        members.each_ref().map(|it| it.local_addr().expect("the listener is bound"));
    let others = json!({"n2": {"api_url": format!("http://{second}/patroni")}});
    let partitioned = json!({"surus": {"quorum": false, "members": others}});
    for (member, body) in members.into_iter().zip([partitioned, json!({"surus": {"quorum": true}})])
    {
        let body = body.to_string();
        thread::spawn(move || member.incoming().flatten().for_each(|it| respond(it, &body)));
    }
    let client = Client::new(None, vec![format!("http://{first}")]);
    let response = client.cluster().expect("both members respond");
    assert_eq!(response["surus"]["quorum"], true);
}

/// The change would be applied to the wrong cluster.
#[test]
fn change_is_not_sent_to_other_cluster() {
    let nodes = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let [other, own] = nodes.each_ref().map(|it| it.local_addr().expect("the listener is bound"));
    for (node, scope) in nodes.into_iter().zip(["other", "s"]) {
        // The member publishes an address that this host cannot reach.
        let n1 = json!({"api_url": "http://127.0.0.1:1/patroni"});
        let surus = json!({"quorum": true, "node": "n1", "members": {"n1": n1}});
        let body = json!({"scope": scope, "surus": surus}).to_string();
        thread::spawn(move || node.incoming().flatten().for_each(|it| respond(it, &body)));
    }
    let text = format!(
        "scope: s\nname: n\nraft: {{data_dir: /r, self_addr: '127.0.0.1:2'}}\n\
         restapi: {{connect_address: '{other}', listen: '{own}'}}\n"
    );
    let config =
        load("surus.yml".as_ref(), &text, &Default::default()).expect("the configuration is valid");
    let done = Client::of(config)
        .change("POST", "/reload", None)
        .expect("one node belongs to this cluster");
    assert!(done.body.contains("\"s\""), "{}", done.body);
}

fn respond(mut stream: impl Read + Write, word: &str) {
    let requested = stream.read(&mut [0; 4096]).expect("read succeeds");
    assert!(requested > 0);
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close", word.len());
    stream.write_all(format!("{head}\r\n\r\n{word}").as_bytes()).expect("write succeeds");
}

/// Otherwise a command for another member would be executed locally.
#[test]
fn unix_socket_is_used_only_for_local_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let at_socket = UnixListener::bind(dir.path().join(unix_socket::NAME)).expect("bind succeeds");
    let [own, other] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let [own_at, other_at] =
        [&own, &other].map(|it| it.local_addr().expect("the listener is bound"));
    let text = format!(
        "scope: s\nname: n\nraft: {{data_dir: '{}', self_addr: '127.0.0.1:2'}}\nrestapi: {{listen: '{own_at}'}}\n",
        dir.path().display()
    );
    let config =
        load("surus.yml".as_ref(), &text, &Default::default()).expect("the configuration is valid");
    let client = Client::new(Some(config), Vec::new());
    thread::spawn(move || at_socket.incoming().flatten().for_each(|it| respond(it, "socket")));
    thread::spawn(move || other.incoming().flatten().for_each(|it| respond(it, "address")));
    let requested =
        |at| client.get(&format!("http://{at}"), "/liveness").expect("the server responds").body;
    assert_eq!([own_at, other_at].map(requested), ["socket", "address"]);
}

/// Otherwise each lost host would add its timeout to every command.
#[test]
fn remaining_members_are_queried_together() {
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let url = |it: &TcpListener| format!("http://{}", it.local_addr().expect("an address"));
    let client = Client::new(None, listeners.iter().map(url).collect());
    let [closed, second, third] = listeners;
    drop(closed);
    thread::spawn(move || {
        let (mut stream, _) = second.accept().expect("a request");
        let _other = third.accept().expect("a request before the first has a response");
        assert!(stream.read(&mut [0; 4096]).expect("the request") > 0);
        let body = json!({"scope": "second"}).to_string();
        write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())
            .expect("sent");
    });
    assert_eq!(client.cluster(), Ok(json!({"scope": "second"})));
}

/// `members move` contacts members whose certificates the first member does not know.
/// Spec: SEC-22.
#[test]
fn change_without_password_uses_tls_for_a_member_without_fingerprint() {
    let client = Client::new(None, Vec::new());
    let route = |method: &str, base: &str| {
        let route = client.route(method, base, "/config");
        (route.url.starts_with("https://"), route.is_unverified)
    };
    assert_eq!(route("PATCH", "http://198.51.100.7:1"), (true, true));
    assert_eq!(route("PATCH", "https://198.51.100.7:1"), (true, false));
    assert_eq!(route("PATCH", "http://127.0.0.1:1"), (false, false));
    assert_eq!(route("GET", "http://198.51.100.7:1"), (false, false));
}

#[test]
fn shared_address_gets_the_fingerprint_of_the_responder() {
    let member = |pin| json!({"api_url": "http://127.0.0.1:1/patroni", "certificate": pin});
    let members = json!({"n1": member("11"), "n2": member("22"), "n3": member("33")});
    let pins = Pins::default();
    pins.record(&json!({"node": "n2", "members": members}), true);
    assert_eq!(pins.of("127.0.0.1:1").as_deref(), Some("22"));
}

/// A daemon of Surus 0.10.0 ignores the header that names the member.
#[test]
fn old_daemon_gets_no_request_for_another_member() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("the listener is bound"));
    let surus = json!({"quorum": true, "members": {"n1": {"version": "0.10.0"}}});
    let body = json!({"patroni": {"name": "n1"}, "surus": surus}).to_string();
    thread::spawn(move || listener.incoming().flatten().for_each(|it| respond(it, &body)));
    let client = Client::new(None, vec![url.clone()]);
    client.cluster().expect("the member responds");
    let ask = |name| client.get(Endpoint::of_member(name, &url), "/members");
    assert!(ask("n1").is_ok());
    assert!(ask("n2").is_err_and(|why| why.says("does not belong to n2: the member n1 responds")));
}
