//! `POST /failsafe`: a leader without an arbiter asks a member to lead nowhere meanwhile, where the Raft port between
//! them is cut off.
//!
//! Patroni's members ask each other so without a password. Here it is a change like any other: any client could keep a
//! cluster without a leader by it. What a member says of its slots is in its facts, which go both ways (FS-6).
use serde_json::{Map, Value, json};

use super::Answer;
use super::snapshot::Snapshot;
use crate::cluster::facts::Facts;
use crate::cluster::{Millis, RaftId};
use crate::problem::Problem;

/// A request for a promise.
#[derive(Clone, Debug, PartialEq)]
pub struct PromiseRequest {
    /// The leader that asks.
    pub from: RaftId,
    /// The lease that is to go on.
    pub epoch: u64,
    /// The time in ms for which the promise is to count.
    pub ttl_ms: Millis,
    /// The facts about that leader; `None`: none came that can be read.
    pub facts: Option<Box<Facts>>,
}

/// The body by which the member `name` asks for a promise of `ttl_ms` to the lease `epoch`.
pub fn request(
    name: &str,
    cluster_id: &str,
    (epoch, ttl_ms): (u64, Millis),
    facts: Option<&Facts>,
) -> Value {
    json!({"name": name, "cluster_id": cluster_id, "epoch": epoch, "ttl_ms": ttl_ms, "facts": facts})
}

/// Reads such a body. Whether the promise can be given is up to the consensus.
///
/// # Errors
/// Patroni's answers where the mode is off, and where this node leads itself; else the reason.
pub fn check(snapshot: &Snapshot, body: &Map<String, Value>) -> Result<PromiseRequest, Answer> {
    if !snapshot.dynamic.failsafe_mode {
        return Err(Answer::new(502, "failsafe_mode is off"));
    }
    let text = |key: &str| body.get(key).and_then(Value::as_str);
    let number = |key: &str| body.get(key).and_then(Value::as_u64);
    let (Some(name), Some(cluster_id)) = (text("name"), text("cluster_id")) else {
        return Err(Answer::new(400, "a promise is asked for with name and cluster_id"));
    };
    let (Some(epoch), Some(ttl_ms)) = (number("epoch"), number("ttl_ms")) else {
        return Err(Answer::new(400, "a promise is asked for with epoch and ttl_ms"));
    };
    if cluster_id != snapshot.view.raft.cluster_id {
        return Err(Answer::new(412, "this is a member of another cluster"));
    }
    if snapshot.lease() {
        return Err(Answer::new(500, "Running as a leader"));
    }
    // The log may have a former one of the name, too.
    let cluster = &snapshot.view.cluster;
    let holder = cluster.lease.as_ref().map(|lease| lease.holder);
    let holder = holder.filter(|id| cluster.name_of(*id) == Some(name));
    let Some(from) = holder.or_else(|| snapshot.id_of(name)) else {
        return Err(Answer::no_member(name));
    };
    Ok(PromiseRequest { from, epoch, ttl_ms, facts: facts_of(from, body.get("facts")) })
}

/// The answer of this member, which has promised.
pub fn promise(snapshot: &Snapshot, ttl_ms: Millis) -> Value {
    json!({"raft_id": snapshot.view.own_id, "ttl_ms": ttl_ms, "facts": snapshot.facts()})
}

/// The time in ms that the member `from` has promised by this answer, and its facts.
///
/// # Errors
/// It is no such answer, or that of another node: by a slip in a file two members may have one address, and `from`,
/// which was not asked, could lead.
pub fn promised(from: RaftId, answer: &Value) -> Result<(Millis, Option<Box<Facts>>), Problem> {
    if answer["raft_id"].as_u64() != Some(from) {
        let why = "another node answers there: correct restapi.connect_address in its file";
        return Err(why.into());
    }
    let ttl_ms = answer["ttl_ms"].as_u64().ok_or("its answer does not say for how long")?;
    Ok((ttl_ms, facts_of(from, answer.get("facts"))))
}

/// What a member says of itself.
fn facts_of(id: RaftId, told: Option<&Value>) -> Option<Box<Facts>> {
    let facts = serde_json::from_value::<Facts>(told?.clone()).ok()?;
    (facts.raft_id == id).then(|| Box::new(facts))
}
