use std::net::TcpListener;

use serde_json::json;

use super::*;
use crate::consensus::peer_tests::{core_of, node};
use crate::node::testing::FakeNode;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::state::{ClusterState, Lease, Member, Purpose};

const PROMISE: PeerMessage =
    PeerMessage::Promise { epoch: 4, serial: 1, nonce: [1, 2], ttl_ms: 3_000 };
const PROMISED: PeerMessage =
    PeerMessage::Promised { epoch: 4, serial: 1, nonce: [1, 2], ttl_ms: 3_000 };

/// Returns a cluster of nodes 1 and 2 whose REST API is at `api_url` and whose leader is `holder`.
fn cluster(holder: RaftId, api_url: &str) -> ClusterState {
    let member = |id: RaftId| Member {
        name: format!("n{id}"),
        raft_addr: format!("n{id}:1"),
        api_url: api_url.to_owned(),
        ..Member::default()
    };
    ClusterState {
        applied: 1,
        epoch: 4,
        members: [1, 2].map(|id| (id, member(id))).into(),
        lease: Some(Lease::new(holder, 4, 6_000, Purpose::Lead)),
        ..ClusterState::default()
    }
}

/// The promise is persisted across a restart (P1).
/// Spec: FS-27.
#[tokio::test]
async fn rest_promise_is_equivalent_to_raft_port_promise() {
    let mut node = node().await;
    node.core = core_of(&cluster(2, ""));
    let mut ask = |epoch: u64| {
        let (reply, mut answer) = oneshot::channel();
        let facts = Some(Box::new(Facts { raft_id: 2, ..Facts::default() }));
        let request = PromiseRequest { from: 2, epoch, ttl_ms: 3_000, facts };
        node.handle(PromiseOverRest(request, reply), &mut Context::new());
        answer.try_recv().expect("the response is immediate")
    };
    assert!(ask(3).is_err(), "that lease has ended");
    assert_eq!(ask(4), Ok(3_000));
    let promise = node.core.founding_record().promise.expect("the promise is persisted");
    assert_eq!((promise.epoch, promise.ttl_ms), (4, 3_000));
    assert!(
        node.core.received_facts().contains_key(&2),
        "the leader's facts are recorded for slot maintenance"
    );
}

/// Otherwise another host's response would count as the member's, and there might be a second
/// leader (P1).
/// Spec: FS-27.
#[tokio::test]
async fn rest_promise_requires_verifiable_certificate() {
    let mut node = node().await;
    let mut endpoint = |api_url: &str, certificate: Option<&str>| {
        node.core = core_of(&cluster(1, api_url));
        let certificate = certificate.map(str::to_owned);
        let facts = Facts { raft_id: 2, certificate, ..Facts::default() };
        node.handle_input(Input::Peer { from: 2, message: PeerMessage::Facts(facts.into()) });
        node.endpoint_of(2)
    };
    assert_eq!(endpoint("http://n2:8008/patroni", None), None);
    let own = Some((String::from("https://n2:8008"), Some(String::from("ab"))));
    assert_eq!(endpoint("http://n2:8008/patroni", Some("ab")), own);
    let signed = Some((String::from("https://n2:8008"), None));
    assert_eq!(endpoint("https://n2:8008/patroni", None), signed);
}

/// Spec: FS-27.
#[actix::test]
async fn member_silent_on_raft_port_is_requested_over_rest() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let at = listener.local_addr().expect("the listener is bound");
    let (mut node, other) = (node().await, FakeNode::new(""));
    node.core = core_of(&cluster(1, &format!("https://{at}/patroni")));
    node.handle(AskOverRest(other.context.config.clone()), &mut Context::new());
    node.over_rest.record_raft_message(2, &PROMISED);
    node.ask_over_rest("n2:1", &PROMISE);
    // The request is sent from a separate thread.
    tokio::time::sleep(Duration::from_secs(1)).await;
    listener.set_nonblocking(true).expect("an option");
    assert!(listener.accept().is_err(), "the member answered the last request on the Raft port");
    listener.set_nonblocking(false).expect("an option");
    node.ask_over_rest("n2:1", &PROMISE);
    let contacted = tokio::task::spawn_blocking(move || listener.accept().is_ok());
    let contacted = tokio::time::timeout(Duration::from_secs(30), contacted).await;
    assert!(contacted.is_ok_and(|contacted| contacted.is_ok_and(|contacted| contacted)));
}

#[tokio::test]
async fn reason_for_missing_promise_is_logged() {
    let mut node = node().await;
    node.core = core_of(&cluster(1, ""));
    let renewal = Renewal { epoch: 4, serial: 1, nonce: [1, 2] };
    let refused = || Problem::from("status code 401, no auth header received");
    node.handle(Answered(2, renewal, Err(refused())), &mut Context::new());
    assert!(!node.complaints.is_due(&refused().to_string(), Instant::now()));
    let facts = Facts { raft_id: 2, ..Facts::default() };
    let answer = json!({"raft_id": 2, "ttl_ms": 3_000, "facts": facts});
    node.handle(Answered(2, renewal, Ok(answer)), &mut Context::new());
    assert!(
        node.core.received_facts().contains_key(&2),
        "the member's facts are recorded for slot maintenance"
    );
}

/// A configuration mistake can give two members the same address. The member that did not respond
/// has promised nothing and may become leader (P1).
#[test]
fn promise_counts_only_for_responding_member() {
    let answer = json!({"raft_id": 3, "ttl_ms": 3_000, "facts": null});
    assert_eq!(failsafe::promised(3, &answer), Ok((3_000, None)));
    let refused = failsafe::promised(2, &answer).expect_err("the response is from node 3");
    assert!(refused.says("another node responds at this address"), "{refused}");
}
