//! Tests invalid external input: garbage bytes, unknown nodes, foreign data and malformed requests.
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::writers::Writers;
use crate::harness::{http, process};
use crate::provision::origin::tool;

/// Spec: I-15, EX-44.
#[test]
fn garbage_and_unknown_nodes_are_rejected() {
    let spec = Spec { nodes: 5, ..Spec::steady() };
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    let raft = |k: usize| format!("127.0.0.1:{}", cluster.nodes[k].at.raft);
    for k in 0..3 {
        let partners: Vec<String> = (0..3).filter(|j| *j != k).map(raft).collect();
        cluster.edit(k, &json!({"raft": {"partner_addrs": partners}}));
    }
    (0..3).for_each(|k| cluster.start(k));
    let leader = cluster.wait_settled(60);
    cluster.make_table();
    let writers = Writers::with_long_timeout(&cluster.addresses());

    send_garbage_to_raft_port(&cluster, leader);
    send_malformed_requests(&cluster.nodes[leader].rest());
    cluster.edit(3, &json!({"scope": "another"}));
    cluster.edit(4, &json!({"name": cluster.nodes[(leader + 1) % 3].name}));
    cluster.start(3);
    cluster.start(4);
    std::thread::sleep(Duration::from_secs(5));
    assert_three_members(&cluster, leader);
    cluster.nodes[3].kill();
    cluster.nodes[4].kill();

    assert_eq!(cluster.wait_settled(10), leader);
    let failures = writers.failures(leader, cluster.started());
    assert!(failures.is_empty(), "{} writes failed, first {:?}", failures.len(), failures[0]);
    assert_port_in_use_is_reported(&mut cluster);
}

fn send_garbage_to_raft_port(cluster: &Cluster, k: usize) {
    let connect = || TcpStream::connect(("127.0.0.1", cluster.nodes[k].at.raft)).expect("open");
    let idle: Vec<TcpStream> = (0..50).map(|_| connect()).collect();
    let messages: [&[u8]; 5] = [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        &[0xff; 100_000],
        &[0; 100_000],
        b"\x00\x00\x00\x10surus",
        b"\x7f\xff\xff\xff",
    ];
    for message in messages {
        let mut stream = connect();
        stream.write_all(message).ok();
        stream.set_read_timeout(Some(Duration::from_millis(200))).expect("a timeout");
        let _bytes_read = stream.read(&mut [0; 4096]).unwrap_or(0);
    }
    assert_eq!(http::get(&cluster.nodes[k].rest(), "/primary").map(|a| a.0), Some(200));
    drop(idle);
}

fn send_malformed_requests(rest: &str) {
    let patch = |body: &str| raw(rest, "PATCH", "/config", body);
    for body in ["", "{", "[]", "\"x\"", "{\"ttl\": {\"ttl\": [1]}", "\u{0}\u{1}"] {
        assert!(patch(body).starts_with("HTTP/1.1 4"), "{body:?}: {}", patch(body));
    }
    let big = format!("{{\"x\": \"{}\"}}", "y".repeat(20 << 20));
    let answer = patch(&big);
    assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 4"), "{answer}");
    assert!(patch(&"[".repeat(100_000)).starts_with("HTTP/1.1 4"));
    assert!(raw(rest, "POST", "/switchover", "{").starts_with("HTTP/1.1 4"));
    assert!(raw(rest, "BREW", "/coffee", "").starts_with("HTTP/1.1 5"));
    let long = raw(rest, "GET", &format!("/{}", "x".repeat(1 << 20)), "");
    assert!(!long.starts_with("HTTP/1.1 2"), "{long}");
    let config = http::get_json(rest, "/config").expect("the node still responds");
    assert_eq!(config["ttl"], Spec::steady().ttl_s, "{config}");
}

fn raw(rest: &str, method: &str, path: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(rest).expect("open");
    stream.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    stream.set_write_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body.as_bytes())).ok();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).ok();
    String::from_utf8_lossy(&answer).into_owned()
}

fn assert_three_members(cluster: &Cluster, leader: usize) {
    let dump = cluster.nodes[leader].dump().expect("the leader responds");
    let members = dump["cluster"]["members"].as_object().cloned().unwrap_or_default();
    assert_eq!(members.len(), 3, "{members:?}");
    assert_eq!(dump["raft"]["voters"].as_array().map(Vec::len), Some(3));
    for k in [3, 4] {
        assert_eq!(cluster.nodes[k].postmaster(), None, "node {k} must not start PostgreSQL");
    }
}

fn assert_port_in_use_is_reported(cluster: &mut Cluster) {
    let _taken =
        TcpListener::bind(("127.0.0.1", cluster.nodes[3].at.rest)).expect("the port is free");
    cluster.start(3);
    assert_eq!(cluster.nodes[3].wait_exit(10), Some(1));
    assert!(
        cluster.nodes[3].log_count("restapi.listen") > 0,
        "the error message names the configuration key"
    );
}

/// Creates a foreign data directory, owned by PostgreSQL's OS user.
fn foreign_data(cluster: &Cluster, k: usize) {
    let data = cluster.nodes[k].data();
    fs::remove_dir(&data).expect("the data directory is empty");
    tool("initdb", &["-D", &data.display().to_string(), "--auth=trust", "--no-sync"]);
}

/// Spec: I-10, EX-40.
#[test]
fn data_of_another_cluster_is_left_untouched() {
    let Some(mut cluster) = Cluster::plan(Spec::default()) else { return };
    foreign_data(&cluster, 2);
    cluster.start(0);
    cluster.start(1);
    cluster.wait_settled(60);
    cluster.start(2);
    let control = cluster.nodes[2].data().join("global/pg_control");
    let before = fs::read(&control).expect("read the control file");
    // The node reinspects the data every two seconds, and is in a different state while it does.
    let is_blocked_with_reason = || {
        let dump = cluster.nodes[2].dump().unwrap_or_default();
        let node = dump["machines"].as_array().cloned().unwrap_or_default();
        let is_blocked = node.iter().any(|m| m["flow"] == "node" && m["state"] == "blocked");
        is_blocked && dump.to_string().contains("the data directory has system identifier")
    };
    wait_until("the node to be blocked and report the reason", 20, is_blocked_with_reason);
    std::thread::sleep(Duration::from_secs(3));
    wait_until("the same state after another inspection", 20, is_blocked_with_reason);
    assert_eq!(
        fs::read(&control).expect("read the control file"),
        before,
        "the control file is unchanged"
    );
    assert_eq!(cluster.nodes[2].postmaster(), None);
}

/// Spec: I-14.
#[test]
fn unmanaged_postgres_is_left_untouched() {
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 1, ..Spec::default() }) else { return };
    foreign_data(&cluster, 0);
    let data = cluster.nodes[0].data().display().to_string();
    // The server rejects all logins, so Surus cannot determine what it is.
    let hba = "local all all reject\nhost all all all reject\n";
    fs::write(cluster.nodes[0].data().join("pg_hba.conf"), hba).expect("write pg_hba.conf");
    let options = format!(
        "-c port={} -c listen_addresses=127.0.0.1 -c unix_socket_directories=",
        cluster.nodes[0].at.postgresql
    );
    let log = cluster.nodes[0].dir.join("foreign.log").display().to_string();
    tool("pg_ctl", &["-D", &data, "-o", &options, "-l", &log, "-W", "start"]);
    wait_until("the server to start", 20, || cluster.nodes[0].postmaster().is_some());
    let pid = cluster.nodes[0].postmaster().expect("the server was started");
    let conf =
        fs::read(cluster.nodes[0].data().join("postgresql.conf")).expect("read postgresql.conf");

    cluster.start(0);
    wait_until("the daemon to respond", 20, || cluster.nodes[0].dump().is_some());
    std::thread::sleep(Duration::from_secs(5));
    assert_eq!(cluster.nodes[0].postmaster(), Some(pid), "the server was not stopped");
    let now =
        fs::read(cluster.nodes[0].data().join("postgresql.conf")).expect("read postgresql.conf");
    assert_eq!(now, conf, "the server's files were not changed");
    cluster.nodes[0].stop(20);
    assert!(
        process::title(pid).contains("postgres"),
        "a clean daemon shutdown does not stop the server either"
    );
}
