//! Builds advice for an unusable state directory from the responses of the other nodes.
//!
//! Moving the directory aside on one node loses nothing, but doing so on a majority of the nodes
//! loses the cluster state. The other nodes are therefore queried before the operator is advised to
//! move it aside.
use serde_json::Value;

use crate::rest_client::Client;
use surus_pure::config::Config;

/// Returns advice about `raft.data_dir`. Queries the other nodes over REST, which can take seconds.
pub fn advice(config: &Config) -> String {
    let client = Client::of(config.clone());
    let endpoints = client.endpoints().join(", ");
    let response = client.cluster().ok();
    format_advice(response.as_ref(), &endpoints, &config.raft.data_dir.display().to_string())
}

fn format_advice(response: Option<&Value>, endpoints: &str, dir: &str) -> String {
    let node = |body: &Value| body["surus"]["node"].as_str().unwrap_or("another node").to_owned();
    match response {
        Some(body) if body["surus"]["quorum"] == true => format!(
            "{} reports that the other nodes have a majority without this node; move {dir} aside \
             and restart, and this node will rejoin under a new ID",
            node(body)
        ),
        Some(body) => format!(
            "{} is reachable but has no majority; leave {dir} where it is and start the other \
             nodes first; if their majority is permanently lost, run `surus recover` on a node \
             that still has its raft.data_dir",
            node(body)
        ),
        None => format!(
            "no other node responds at {endpoints}; leave {dir} where it is, start the other nodes \
             first, then restart this node; move the directory aside only while the other nodes \
             have a majority without this node, because doing so on a majority of the nodes loses \
             the cluster state (in that case run `surus recover` on a node that still has its \
             raft.data_dir)"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn moving_aside_is_advised_only_with_majority() {
        let advice_for = |quorum: bool| {
            format_advice(Some(&json!({"surus": {"node": "n2", "quorum": quorum}})), "a:8008", "/r")
        };
        assert!(
            advice_for(true).contains("n2 reports") && advice_for(true).contains("move /r aside")
        );
        let unknown = format_advice(Some(&json!({"surus": {"node": "n2"}})), "a:8008", "/r");
        for text in [advice_for(false), unknown, format_advice(None, "a:8008", "/r")] {
            assert!(
                text.contains("leave /r where it is") && text.contains("surus recover"),
                "{text}"
            );
        }
    }
}
