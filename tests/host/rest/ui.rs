//! Tests the routes of the web view.
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use surus_pure::config::Secret;
use surus_pure::view::{MachineView, TransitionView};

use super::live::Live;
use super::node::{LOGIN, Node, leader, replica};

/// Gives the node a flow whose last transition contains the output of a command.
fn with_flow(mut node: Node, state: &str) -> Node {
    let cause = "failed run_method: get ended with exit code 3: geheim".into();
    let transition =
        TransitionView { from: "deciding".into(), to: state.into(), cause, ..Default::default() };
    let (flow, state, transitions) = ("node".into(), state.into(), vec![transition]);
    node.local.machines = vec![MachineView { flow, state, transitions, ..Default::default() }];
    node
}

/// Starts pg0, for which pg1 and pg2 listen on these ports.
fn start_leader(mut node: Node, ports: [u16; 2]) -> Live {
    for (id, port) in [2, 3].into_iter().zip(ports) {
        let member = node.view.cluster.members.get_mut(&id).expect("a member");
        member.api_url = format!("http://127.0.0.1:{port}/patroni");
    }
    Live::start(node)
}

/// Returns a listener that never responds, and its port.
fn silent_member() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("an address").port();
    (listener, port)
}

fn wait_for_data(live: &Live, condition: impl Fn(&Value) -> bool) -> Value {
    let started = Instant::now();
    loop {
        let (code, _, body) = live.raw(&format!("GET /ui/data HTTP/1.0\r\n{LOGIN}\r\n"));
        assert_eq!(code, 200, "{body}");
        let data = serde_json::from_str(&body).expect("JSON");
        if condition(&data) {
            return data;
        }
        assert!(started.elapsed() < Duration::from_secs(90), "{data}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn page_keeps_its_policy_despite_configured_headers() {
    let mut node = leader().with_password();
    node.config.restapi.http_extra_headers.insert("Content-Security-Policy".into(), json!("x"));
    let live = Live::start(node);
    let (code, head, body) = live.get("/ui/");
    assert!(code == 200 && body.contains("id=\"chart-node\""), "{head}");
    for directive in ["default-src 'none'", "script-src 'sha256-", "frame-ancestors 'none'"] {
        assert!(head.contains(directive), "{head}");
    }
    let (code, head, _) = live.get("/ui");
    assert!(code == 302 && head.contains("location: ui/"), "{head}");
    assert_eq!(live.get("/ui/other").0, 404);
    assert_eq!(live.send("POST", "/ui/", LOGIN, "").0, 501);
}

#[test]
fn data_contains_flows_of_other_members_and_no_secrets() {
    let other = Live::start(with_flow(replica(), "following"));
    let (silent, port) = silent_member();
    let mut node = with_flow(leader().with_password(), "leading");
    node.config.raft.password = Some(Secret("short".into()));
    let live = start_leader(node, [other.port, port]);
    let data = wait_for_data(&live, |data| {
        data["members"][1]["flows"][0]["path"] == json!(["deciding", "following"])
            && data["members"][2]["flows_problem"].is_string()
    });
    assert_eq!(data["members"][0]["flows"][0]["state"], "leading");
    for text in [data.to_string(), live.get("/ui/node").2] {
        assert!(text.contains("ended with exit code 3"), "{text}");
        assert!(!text.contains("geheim") && !text.contains("short_password"), "{text}");
    }
    // A request that timed out on a busy machine may have sent nothing.
    let (stream, _) = silent.accept().expect("the daemon has connected");
    let request: Vec<String> = BufReader::new(stream).lines().map_while(Result::ok).collect();
    assert!(!request.concat().to_lowercase().contains("authorization"), "{request:?}");
}

#[test]
fn data_is_served_without_quorum() {
    let (_silent, port) = silent_member();
    let mut node = with_flow(leader(), "leading");
    node.dynamic.ttl_ms = 0;
    let data = wait_for_data(&start_leader(node, [port, port]), |_| true);
    assert_eq!(data["quorum"], false);
    assert_eq!(data["members"][1]["responsive"], false);
    assert!(data["quorum_age_ms"].is_u64() && data["members"][1]["age_ms"].is_u64(), "{data}");
}
