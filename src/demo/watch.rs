//! Polls the REST API of every node, with one thread per node, and parses the responses.
//!
//! A frozen node blocks only the thread that polls it. Patroni's keys are sufficient; the `surus`
//! object adds details if it is present.
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use serde::de::DeserializeOwned;

use super::plan::Plan;
use surus_pure::api::bodies::cluster::{Cluster, Lag, Row};
use surus_pure::api::bodies::status::Status;
use surus_pure::cluster::facts::BuildProgress;

const POLL_INTERVAL: Duration = Duration::from_millis(400);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Size limit for a response. The `/cluster` response for nine members is about 4 kB.
const RESPONSE_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PollResult {
    /// Zero-based index of the node in the plan.
    pub node: usize,
    /// The node's own status; `None` if it did not respond.
    pub own: Option<NodeStatus>,
    /// The node's view of all members; empty if it did not respond.
    pub members: Vec<Member>,
}

/// The relevant fields of the `GET /patroni` response.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeStatus {
    /// The state of PostgreSQL, in Patroni's terms.
    pub state: String,
    /// The node's role, in Patroni's terms.
    pub role: String,
    pub timeline: Option<u64>,
    /// `streaming` or `in archive recovery`; `None` on a primary or if neither applies.
    pub replication_state: Option<String>,
    /// State of the `node` flow; empty if the response comes from Patroni.
    pub node_state: String,
    /// Status message of the HA loop; empty if the response comes from Patroni.
    pub sentence: String,
    /// Progress of the replica build, if one is running.
    pub build: Option<Build>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Build {
    /// Name of the replica creation method.
    pub method: String,
    /// Phase of the build, such as `copying`.
    pub phase: String,
    /// Bytes copied so far.
    pub bytes_done: u64,
    /// Total bytes to copy; 0 if unknown.
    pub bytes_total: u64,
    /// Average transfer rate; 0 if unknown.
    pub bytes_per_second: u64,
}

/// A member in `GET /cluster`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Member {
    pub name: String,
    /// The member's role, in Patroni's terms.
    pub role: String,
    /// The member's state, in Patroni's terms.
    pub state: String,
    pub timeline: Option<u64>,
    /// Replication lag in bytes; `None` for a leader or if unknown.
    pub lag_bytes: Option<u64>,
}

/// Receives the poll results of all nodes. The polling threads exit after this value is dropped.
pub struct Watch {
    results: Receiver<PollResult>,
}

impl Watch {
    pub fn start(plan: &Plan) -> Watch {
        let (sender, results) = channel();
        for k in 0..plan.nodes {
            let base = format!("http://127.0.0.1:{}", plan.ports_of(k).rest);
            let sender = sender.clone();
            std::thread::spawn(move || keep_polling(usize::from(k), &base, &sender));
        }
        Watch { results }
    }

    /// Returns the poll results received since the last call, oldest first. Never blocks.
    pub fn results(&self) -> Vec<PollResult> {
        self.results.try_iter().collect()
    }
}

fn keep_polling(node: usize, base: &str, sender: &Sender<PollResult>) {
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(RESPONSE_TIMEOUT))
        .http_status_as_error(false)
        .proxy(None)
        .build();
    let agent = ureq::Agent::from(config);
    while sender.send(poll_node(node, base, &agent)).is_ok() {
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn poll_node(node: usize, base: &str, agent: &ureq::Agent) -> PollResult {
    let own = get_json(agent, &format!("{base}/patroni")).map(own);
    let cluster = own.is_some().then(|| get_json(agent, &format!("{base}/cluster"))).flatten();
    PollResult { node, own, members: cluster.map(members).unwrap_or_default() }
}

fn get_json<T: DeserializeOwned>(agent: &ureq::Agent, url: &str) -> Option<T> {
    let mut response = agent.get(url).call().ok()?;
    let body = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_string().ok()?;
    serde_json::from_str(&body).ok()
}

fn own(body: Status) -> NodeStatus {
    let surus = body.surus.unwrap_or_default();
    NodeStatus {
        state: body.state,
        role: body.role,
        timeline: body.timeline.map(u64::from),
        replication_state: body.replication_state,
        node_state: surus.node_state,
        sentence: surus.sentence,
        build: surus.build.map(build),
    }
}

fn build(progress: BuildProgress) -> Build {
    let BuildProgress { method, phase, bytes_done, bytes_total, bytes_per_second, .. } = progress;
    Build { method, phase, bytes_done, bytes_total, bytes_per_second }
}

fn members(body: Cluster) -> Vec<Member> {
    let member = |row: Row| Member {
        lag_bytes: Lag::bytes(&row.lag),
        timeline: row.timeline.map(u64::from),
        name: row.name,
        role: row.role,
        state: row.state,
    };
    body.members.into_iter().map(member).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    const LEADER: &str = r#"{"state": "running", "role": "primary", "server_version": 150018,
        "xlog": {"location": 67108960}, "timeline": 2, "dcs_last_seen": 1795332278}"#;
    const CREATING: &str = r#"{"state": "creating replica", "role": "uninitialized", "surus":
        {"node_state": "building", "sentence": "copying from n1", "build": {"method": "basebackup",
        "phase": "copying", "bytes_done": 10, "bytes_total": 40, "bytes_per_second": 5}}}"#;
    const CLUSTER: &str = r#"{"members": [
        {"name": "n1", "role": "leader", "state": "running", "timeline": 2},
        {"name": "n2", "role": "replica", "state": "streaming", "timeline": 2, "lag": 0},
        {"name": "n3", "role": "replica", "state": "creating replica", "lag": "unknown"}],
        "scope": "demo"}"#;

    /// Starts a server that responds like Patroni: HTTP/1.0 without Content-Length, with the body
    /// ending when the connection closes.
    fn serve(patroni: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("the listener is bound");
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let mut stream = stream;
                let mut request = [0; 2048];
                let length = stream.read(&mut request).unwrap_or(0);
                let cluster = request[..length].starts_with(b"GET /cluster ");
                let body = if cluster { CLUSTER } else { patroni };
                let head = "HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n";
                let _ = write!(stream, "{head}{body}");
            }
        });
        format!("http://{address}")
    }

    #[test]
    fn poll_parses_build_progress() {
        let result = poll_node(2, &serve(CREATING), &ureq::Agent::new_with_defaults());
        let own = result.own.expect("the node responded");
        assert_eq!(
            (own.state.as_str(), own.sentence.as_str()),
            ("creating replica", "copying from n1")
        );
        let build = own.build.expect("a build is reported");
        assert_eq!((build.bytes_done, build.bytes_total, build.bytes_per_second), (10, 40, 5));
        assert_eq!(result.members[1].lag_bytes, Some(0));
        assert_eq!(result.members[2].lag_bytes, None);
    }

    #[test]
    fn poll_accepts_response_without_surus_object() {
        let result = poll_node(0, &serve(LEADER), &ureq::Agent::new_with_defaults());
        let own = result.own.expect("the node responded");
        assert_eq!((own.role.as_str(), own.timeline, own.build), ("primary", Some(2), None));
    }

    #[test]
    fn poll_of_unreachable_node_is_empty() {
        let result = poll_node(1, "http://127.0.0.1:1", &ureq::Agent::new_with_defaults());
        assert_eq!(result, PollResult { node: 1, ..PollResult::default() });
    }
}
