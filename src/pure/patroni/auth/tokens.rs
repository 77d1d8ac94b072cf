//! `/tokens`: join tokens, by what the log knows of them (SEC-14). No secret passes here: a client
//! keeps that of the token it asks for, and sends the public half of the key that follows from it.
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::membership::tokens::{IssuedToken, TokenRole};
use crate::cluster::state::{ClusterState, Member};
use crate::patroni::Answer;
use crate::patroni::snapshot::Snapshot;

/// A request for a new token.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    key: NodeKey,
    #[serde(default)]
    role: TokenRole,
    ttl_s: u64,
    uses: u32,
}

/// The members as a new token names them.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Issuers {
    /// The token's, by which it is listed and revoked.
    pub id: String,
    /// Time of its end, ISO 8601.
    pub until: String,
    /// The voters' keys.
    pub keys: Vec<NodeKey>,
    /// The voters' raft addresses.
    pub addresses: Vec<String>,
}

/// The token that is asked for, and the answer once the log has it.
///
/// # Errors
/// The request cannot be read, or the members have no keys yet.
pub fn wanted(
    snapshot: &Snapshot,
    request: Map<String, Value>,
    now_s: u64,
) -> Result<(IssuedToken, Issuers), Answer> {
    let refused = |why: serde_json::Error| Answer::new(400, format!("Bad Request: {why}"));
    let Wanted { key, role, ttl_s, uses } =
        serde_json::from_value(request.into()).map_err(refused)?;
    let until_s = now_s.saturating_add(ttl_s);
    let token = IssuedToken { key, role, until_s, uses, revoked: false };
    let view = snapshot.view;
    let votes = |(id, member): (_, &Member)| {
        let key = member.key.filter(|_| view.raft.voters.contains(id))?;
        Some((key, member.raft_addr.clone()))
    };
    let (keys, addresses): (Vec<_>, Vec<_>) = view.cluster.members.iter().filter_map(votes).unzip();
    if keys.is_empty() {
        let text = "the log names no keys yet, by which a node that joins could know the members: it does ten \
                    minutes after every member was upgraded to 0.2.0 or later";
        return Err(Answer::new(409, text));
    }
    let issuers = Issuers { id: token.id(), until: token.until(), keys, addresses };
    Ok((token, issuers))
}

/// The body of `GET /tokens`, the newest last.
pub fn body(cluster: &ClusterState, now_s: u64) -> Value {
    let row = |token: &IssuedToken| {
        json!({"id": token.id(), "role": token.role, "uses_left": token.uses, "until": token.until(),
            "counts": token.check(now_s).is_ok()})
    };
    json!({"tokens": cluster.tokens.iter().map(row).collect::<Vec<Value>>()})
}

/// The key of the token that an operator names by its id.
///
/// # Errors
/// There is none.
pub fn named(cluster: &ClusterState, id: &str) -> Result<NodeKey, Answer> {
    let named = cluster.tokens.iter().find(|token| token.id() == id);
    named.map(|token| token.key).ok_or_else(|| Answer::new(404, format!("there is no token {id}")))
}
