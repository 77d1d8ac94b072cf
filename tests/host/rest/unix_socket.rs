//! Tests that operators on a node's host are authenticated through its Unix socket.
use std::ffi::OsString;

use serde_json::Value;

use super::live::Live;
use super::node::{LOGIN, leader};

/// The configuration file contains no password, so the operator cannot authenticate once the socket
/// is removed.
/// Spec: SEC-24.
#[test]
fn local_operator_needs_no_password() {
    let temp_dir = tempfile::tempdir().expect("a directory");
    let mut node = leader().with_password();
    node.config.raft.data_dir = temp_dir.path().into();
    let live = Live::start(node);
    let file = temp_dir.path().join("node.yml");
    let text = format!(
        "scope: batman\nname: pg0\nrestapi: {{listen: '127.0.0.1:{0}', connect_address: '127.0.0.1:{0}'}}\n\
         raft: {{data_dir: '{1}', self_addr: '127.0.0.1:1'}}\n",
        live.port,
        temp_dir.path().display()
    );
    std::fs::write(&file, text).expect("written");
    let ctl = |args: &[&str]| {
        let file = file.to_str().expect("text");
        let args = ["-c", file, "--strict"].into_iter().chain(args.iter().copied());
        surus::cli::run_ctl(args.map(OsString::from).collect(), "surus ctl")
    };
    let restart = ["restart", "batman", "pg0", "--force"];
    assert_eq!(ctl(&restart), 0);
    assert_eq!(live.received(), ["Restart None"]);
    assert_eq!(ctl(&["events", "--since", "1h", "-f", "json"]), 0);
    std::fs::remove_file(temp_dir.path().join("ctl.sock")).expect("the socket exists");
    assert_eq!((ctl(&restart), ctl(&["events"])), (1, 1), "the TCP endpoint requires the password");
    let event_list = live.raw(&format!("GET /events HTTP/1.0\r\n{LOGIN}\r\n")).2;
    let event_list: Value = serde_json::from_str(&event_list).expect("a list");
    let local_user = format!("uid {}", rustix::process::geteuid().as_raw());
    assert_eq!(
        (&event_list[0]["by"], &event_list[0]["from"]),
        (&local_user.into(), &"ctl.sock".into())
    );
}
