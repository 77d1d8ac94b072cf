//! A command with an explicit target must never act on another cluster.
use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::{Command, Output};

use serde_json::{Value, json};

use super::live::Live;
use super::node::leader;
use crate::ports::free_ports;

/// Runs `surus ctl` with a configuration file that points to `local`.
fn ctl(local: &Live, environment: &[(&str, &str)], arguments: &[&str]) -> Output {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("surus.yml");
    let config = json!({
        "scope": "batman",
        "restapi": {"listen": format!("127.0.0.1:{}", local.port)},
        "raft": {"data_dir": dir.path().join("raft")},
    });
    std::fs::write(&file, config.to_string()).expect("the file is written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.arg("ctl").args(arguments).env_remove("HOME").env("PATRONICTL_CONFIG_FILE", &file);
    command.envs(environment.iter().copied()).output().expect("surus runs")
}

fn unused_address() -> String {
    format!("127.0.0.1:{}", free_ports(1)[0])
}

/// Answers every request with `body` and returns the server's address.
fn serve(body: Value) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("an address").to_string();
    let body = body.to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            if stream.read(&mut [0; 4096]).is_ok() {
                let length = body.len();
                write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{body}").ok();
                std::io::copy(&mut stream, &mut std::io::sink()).ok();
            }
        }
    });
    address
}

#[test]
fn unreachable_explicit_target_does_not_fall_back_to_configuration() {
    let (local, wrong) = (Live::start(leader()), unused_address());
    for command in ["list", "pause"] {
        let by_flag = ctl(&local, &[], &["-d", &wrong, command]);
        let by_variable = ctl(&local, &[("DCS_URL", &wrong)], &[command]);
        for output in [by_flag, by_variable] {
            assert_eq!(output.status.code(), Some(1), "{output:?}");
            assert!(String::from_utf8_lossy(&output.stderr).contains(&wrong), "{output:?}");
        }
    }
    assert_eq!(local.received(), Vec::<String>::new());
}

/// Behind a tunnel, the addresses that a remote cluster advertises can belong to a local cluster.
#[test]
fn advertised_address_of_another_cluster_is_not_used() {
    let local = Live::start(leader());
    let members = json!({"far": {"api_url": format!("http://127.0.0.1:{}/patroni", local.port)}});
    for quorum in [true, false] {
        let surus = json!({"node": "far", "quorum": quorum, "members": members});
        let remote = serve(json!({"scope": "robin", "members": [], "surus": surus}));
        let output = ctl(&local, &[], &["-d", &remote, "show-config"]);
        assert!(String::from_utf8_lossy(&output.stdout).contains("scope: robin"), "{output:?}");
    }
}

/// A standby cluster can have the scope and the system identifier of its source.
#[test]
fn advertised_address_of_another_site_is_not_used() {
    let mut node = leader();
    node.view.raft.cluster_id = "near".into();
    let local = Live::start(node);
    let members = json!({"pg0": {"api_url": format!("http://127.0.0.1:{}/patroni", local.port)}});
    let surus = json!({"node": "pg0", "cluster_id": "far", "quorum": true, "members": members});
    let remote = serve(json!({"scope": "batman", "members": [], "surus": surus}));
    let output = ctl(&local, &[], &["-d", &remote, "show-config"]);
    assert!(String::from_utf8_lossy(&output.stdout).contains("cluster_id: far"), "{output:?}");
}

#[test]
fn remove_with_a_remote_target_does_not_touch_local_state() {
    let local = Live::start(leader());
    let output = ctl(&local, &[], &["-d", &unused_address(), "remove", "batman"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("only on this node"), "{output:?}");
}
