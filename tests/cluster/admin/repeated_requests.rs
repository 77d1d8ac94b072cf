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
            let answer = http::patch(&rest, "/config", &change);
            told("PATCH /config", matches!(answer, Some((200, _))), &answer)
        });
    }

    /// Requests a switchover from leader `from` to the optional candidate `to`, retrying until it
    /// starts. Returns the response.
    #[track_caller]
    pub fn order_switchover(&self, from: usize, to: Option<usize>) -> (u16, String) {
        let mut order = json!({ "leader": self.nodes[from].name });
        if let Some(to) = to {
            order["candidate"] = json!(self.nodes[to].name);
        }
        let mut answer = None;
        wait_until("a switchover to start", 60, || {
            answer = http::post(&self.nodes[from].rest(), "/switchover", &order.to_string());
            let begins = |(code, said): &(u16, String)| *code != 412 && !said.contains("no quorum");
            told("POST /switchover", answer.as_ref().is_some_and(begins), &answer)
        });
        answer.expect("a response was received")
    }

    /// Switches over to any other node.
    #[track_caller]
    pub fn switch_over(&self) {
        wait_until("a switchover", 60, || {
            let (code, said) = self.ctl(self.leader(), &["switchover", "e2e", "--force"]);
            told("ctl switchover", code == 0, &said)
        });
    }
}

/// Returns `is_done`, and prints the response if it is false.
fn told(what: &str, is_done: bool, answer: &impl std::fmt::Debug) -> bool {
    if !is_done {
        eprintln!("{what}: {answer:?}");
    }
    is_done
}
