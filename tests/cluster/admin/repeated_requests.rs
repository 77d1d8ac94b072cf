//! Operator commands that are retried until they can be carried out.
//!
//! On a busy machine the arbiter may change at any time, and a member that has just started is not
//! reachable immediately. An operator would retry, whereas a test that tried only once would report
//! a failure.
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, wait_until};
use crate::harness::http;

impl Cluster {
    /// Changes the dynamic configuration through this node.
    #[track_caller]
    pub fn configure(&self, k: usize, change: &Value) {
        let (rest, change) = (self.nodes[k].rest(), change.to_string());
        wait_until(&format!("{change} to be committed"), 60, || {
            let response = http::patch(&rest, "/config", &change);
            print_unless_done("PATCH /config", matches!(response, Some((200, _))), &response)
        });
    }

    /// Requests a switchover from leader `from` to the optional candidate `to`, retrying until it
    /// starts. Returns the response.
    #[track_caller]
    pub fn request_switchover(&self, from: usize, to: Option<usize>) -> (u16, String) {
        let mut request = json!({ "leader": self.nodes[from].name });
        if let Some(to) = to {
            request["candidate"] = json!(self.nodes[to].name);
        }
        let mut response = None;
        wait_until("a switchover to start", 60, || {
            response = http::post(&self.nodes[from].rest(), "/switchover", &request.to_string());
            let has_started =
                |(code, text): &(u16, String)| *code != 412 && !text.contains("no quorum");
            print_unless_done(
                "POST /switchover",
                response.as_ref().is_some_and(has_started),
                &response,
            )
        });
        response.expect("a response was received")
    }

    #[track_caller]
    pub fn switch_over(&self) {
        wait_until("a switchover", 60, || {
            let (code, text) = self.ctl(self.leader(), &["switchover", "e2e", "--force"]);
            print_unless_done("ctl switchover", code == 0, &text)
        });
    }
}

/// Returns `is_done`, and prints the response if it is false.
fn print_unless_done(what: &str, is_done: bool, response: &impl std::fmt::Debug) -> bool {
    if !is_done {
        eprintln!("{what}: {response:?}");
    }
    is_done
}
