//! Implements `POST /failsafe`. A leader without an arbiter uses it to ask a member for a promise
//! not to become leader when the Raft port between them is unreachable.
//!
//! Patroni's members send this request without a password. Surus authenticates it like any other
//! change, because otherwise any client could use it to keep a cluster without a leader. Slot
//! information travels in the facts, which are sent in both directions (FS-6).
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::Answer;
use super::snapshot::Snapshot;
use crate::cluster::facts::Facts;
use crate::cluster::{Millis, RaftId};
use crate::problem::Problem;

#[derive(Clone, Debug, PartialEq)]
pub struct PromiseRequest {
    /// The leader that makes the request.
    pub from: RaftId,
    /// The epoch of the lease to extend.
    pub epoch: u64,
    /// The requested duration of the promise, in ms.
    pub ttl_ms: Millis,
    /// The leader's facts, or `None` if the request contained no readable facts.
    pub facts: Option<Box<Facts>>,
}

/// Returns the body with which member `name` requests a promise of `ttl_ms` for the lease `epoch`.
pub fn request(
    name: &str,
    cluster_id: &str,
    (epoch, ttl_ms): (u64, Millis),
    facts: Option<&Facts>,
) -> Value {
    json!({"name": name, "cluster_id": cluster_id, "epoch": epoch, "ttl_ms": ttl_ms, "facts": facts})
}

/// Parses and checks a request body. Consensus decides whether the promise can be given.
///
/// # Errors
/// Returns Patroni's responses if the mode is off or this node is the leader. Otherwise the error
/// gives the reason.
pub fn check(snapshot: &Snapshot, body: &Map<String, Value>) -> Result<PromiseRequest, Answer> {
    if !snapshot.dynamic.failsafe_mode {
        return Err(Answer::new(502, "failsafe_mode is off"));
    }
    let text = |key: &str| body.get(key).and_then(Value::as_str);
    let number = |key: &str| body.get(key).and_then(Value::as_u64);
    let (Some(name), Some(cluster_id)) = (text("name"), text("cluster_id")) else {
        return Err(Answer::new(400, "a failsafe request requires name and cluster_id"));
    };
    let (Some(epoch), Some(ttl_ms)) = (number("epoch"), number("ttl_ms")) else {
        return Err(Answer::new(400, "a failsafe request requires epoch and ttl_ms"));
    };
    if cluster_id != snapshot.view.raft.cluster_id {
        return Err(Answer::new(412, "this node is a member of another cluster"));
    }
    if snapshot.lease() {
        return Err(Answer::new(500, "Running as a leader"));
    }
    // The Raft log may also contain a former member with the same name.
    let cluster = &snapshot.view.cluster;
    let holder = cluster.lease.as_ref().map(|lease| lease.holder);
    let holder = holder.filter(|id| cluster.name_of(*id) == Some(name));
    let Some(from) = holder.or_else(|| snapshot.id_of(name)) else {
        return Err(Answer::no_member(name));
    };
    Ok(PromiseRequest { from, epoch, ttl_ms, facts: facts_of(from, body.get("facts")) })
}

/// Returns the response body with which this member confirms its promise.
pub fn promise(snapshot: &Snapshot, ttl_ms: Millis) -> Value {
    json!({"raft_id": snapshot.view.own_id, "ttl_ms": ttl_ms, "facts": snapshot.facts()})
}

/// Returns the duration in ms that the member `from` promised in this response, and its facts.
///
/// # Errors
/// Returns an error if the response is malformed or comes from another node. A configuration
/// mistake can give two members the same address, and `from`, which was then never asked, could
/// become leader.
pub fn promised(from: RaftId, answer: &Value) -> Result<(Millis, Option<Box<Facts>>), Problem> {
    if answer["raft_id"].as_u64() != Some(from) {
        let why = "another node responds at this address; correct restapi.connect_address in the \
             member's configuration file";
        return Err(why.into());
    }
    let ttl_ms = answer["ttl_ms"]
        .as_u64()
        .ok_or("the response does not contain the duration of the promise")?;
    Ok((ttl_ms, facts_of(from, answer.get("facts"))))
}

/// Parses the facts that the member `id` reported about itself.
fn facts_of(id: RaftId, reported: Option<&Value>) -> Option<Box<Facts>> {
    let facts = Facts::deserialize(reported?).ok()?;
    (facts.raft_id == id).then(|| Box::new(facts))
}
