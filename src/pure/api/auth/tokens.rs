//! Serves `/tokens`: the join tokens in the replicated state (SEC-14). No secret passes through
//! this endpoint. The client keeps the token's secret and sends only the derived public key.
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::api::Answer;
use crate::api::snapshot::Snapshot;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::membership::tokens::{IssuedToken, TokenRole};
use crate::cluster::state::{ClusterState, Member};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TokenRequest {
    key: NodeKey,
    #[serde(default)]
    role: TokenRole,
    ttl_s: u64,
    uses: u32,
}

/// The response to a token request, which identifies the members that a joining node contacts.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Issuers {
    /// The token ID, used to list and revoke the token.
    pub id: String,
    /// Expiration time in ISO 8601 format.
    pub until: String,
    /// The voters' keys.
    pub keys: Vec<NodeKey>,
    /// The voters' Raft addresses.
    pub addresses: Vec<String>,
}

/// Returns the requested token and the response to send once the token is committed.
///
/// # Errors
/// Returns an error if the request is malformed or the members have no keys yet.
pub fn prepare_token(
    snapshot: &Snapshot,
    request: Map<String, Value>,
    now_s: u64,
) -> Result<(IssuedToken, Issuers), Answer> {
    let refused = |why: serde_json::Error| Answer::new(400, format!("Bad Request: {why}"));
    let TokenRequest { key, role, ttl_s, uses } =
        Deserialize::deserialize(&Value::from(request)).map_err(refused)?;
    let until_s = now_s.saturating_add(ttl_s);
    let token = IssuedToken { key, role, until_s, uses, revoked: false };
    let view = snapshot.view;
    let voter_identity = |(id, member): (_, &Member)| {
        let key = member.key.filter(|_| view.raft.voters.contains(id))?;
        Some((key, member.raft_addr.clone()))
    };
    let (keys, addresses): (Vec<_>, Vec<_>) =
        view.cluster.members.iter().filter_map(voter_identity).unzip();
    if keys.is_empty() {
        let text = "the Raft log has no member keys yet, so a joining node could not authenticate the \
             members; the keys are recorded as soon as a majority is reachable";
        return Err(Answer::new(409, text));
    }
    let issuers = Issuers { id: token.id(), until: token.until(), keys, addresses };
    Ok((token, issuers))
}

/// Returns the body of `GET /tokens`, with the newest token last.
pub fn body(cluster: &ClusterState, now_s: u64) -> Value {
    let row = |token: &IssuedToken| {
        json!({"id": token.id(), "role": token.role, "uses_left": token.uses, "until": token.until(),
            "counts": token.check(now_s).is_ok()})
    };
    json!({"tokens": cluster.tokens.iter().map(row).collect::<Vec<Value>>()})
}

/// Returns the key of the token with the given ID.
///
/// # Errors
/// Returns a 404 response if no such token exists.
pub fn named(cluster: &ClusterState, id: &str) -> Result<NodeKey, Answer> {
    let named = cluster.tokens.iter().find(|token| token.id() == id);
    named
        .map(|token| token.key)
        .ok_or_else(|| Answer::new(404, format!("token {id} does not exist")))
}
