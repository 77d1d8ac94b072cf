//! REST handlers for membership operations.
//!
//! - `DELETE /members/NAME` removes a member that is permanently lost.
//! - `PATCH /members/NAME` changes a member's vote or address.
//! - `POST /rekey` rotates this node's key.
//! - `POST /arbiter` transfers the arbiter role.
//! - `POST /upgrade` finalizes an upgrade.
use std::time::Duration;

use percent_encoding::percent_decode_str;
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use super::admin::{STOPPING, propose, send_request};
use crate::rest::body::Body;
use crate::rest::handle::{Handle, Request};
use crate::rest::reply::Reply;
use crate::rest::snapshot;
use surus_pure::api::admin::{fields, upgrade};
use surus_pure::api::arbiter;
use surus_pure::api::members::{self, Removal};
use surus_pure::cluster::RaftId;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::view::View;

/// Timeout for the arbiter to carry out a request. It checks every few hundred milliseconds, and
/// another change may be in progress.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(10);

/// Removes the member. `?even_if_alive` also allows removing a reachable member. With `?dry_run`,
/// the response only states whether the member may be removed.
pub async fn remove(handle: &Handle, path: &str, query: &str) -> Reply {
    let name = member_name(path);
    if name.is_empty() {
        return Reply::text(400, "the member name is missing; use DELETE /members/NAME");
    }
    let Removal { even_if_alive, dry_run } = match Removal::from_query(query) {
        Ok(removal) => removal,
        Err(answer) => return answer.into(),
    };
    let since = snapshot(handle, |snapshot| snapshot.view.cluster.applied);
    let validated =
        snapshot(handle, |snapshot| members::may_be_removed(snapshot, &name, even_if_alive));
    let id = match validated {
        Ok(id) => id,
        Err(answer) => return answer.into(),
    };
    if dry_run {
        return Reply::text(200, format!("{name} may be removed"));
    }
    match propose(handle, Command::RemoveMember { id, even_if_alive }).await {
        Ok(Outcome::Done) => wait_for_removal(handle, id, &name, since).await,
        Ok(Outcome::Refused(why)) => Reply::text(409, why),
        Err(why) => Reply::text(503, why),
    }
}

/// Returns the member name in the path.
fn member_name(path: &str) -> String {
    let name = path.trim_start_matches('/').strip_prefix("members").unwrap_or_default();
    percent_decode_str(name.trim_matches('/')).decode_utf8_lossy().into_owned()
}

/// Changes the vote of the member named in the path, or the address at which this node dials it.
pub async fn change(handle: &Handle, path: &str, body: Body<'_>) -> Reply {
    let (name, body) = match body.required().await {
        Ok(body) => (member_name(path), body),
        Err(reply) => return reply,
    };
    if let Err(answer) = fields::check_keys(&body, &["vote", "address"]) {
        return answer.into();
    }
    match (body.get("vote"), body.get("address")) {
        (Some(Value::Bool(vote)), None) => set_vote(handle, name, *vote).await,
        (None, Some(Value::String(address))) => move_member(handle, name, address).await,
        _ => Reply::text(
            400,
            "specify either the vote, {\"vote\": true} or {\"vote\": false}, or the address, \
             {\"address\": \"HOST:PORT\"}",
        ),
    }
}

/// Connects to a member at a new address. The rest of the cluster learns the address from the
/// member, whose configuration file contains it.
async fn move_member(handle: &Handle, name: String, address: &str) -> Reply {
    let validated = snapshot(handle, |snapshot| members::to_dial(snapshot, &name, address));
    let (id, addr) = match validated {
        Ok((id, addr)) => (id, addr.to_string()),
        Err(answer) => return answer.into(),
    };
    let request = Request::MoveMember { id, addr: addr.clone() };
    if handle.requests.send(request).await.is_err() {
        return Reply::text(503, STOPPING);
    }
    let done = |view: &View| {
        let is_connected = view.raft.peers.iter().any(|peer| peer.id == id && peer.connected);
        is_connected.then(|| Reply::text(200, format!("{name} is reachable at {addr}")))
    };
    let pending = format!(
        "{name} is not reachable at {addr} yet; this daemon keeps trying that address until \
             it exits"
    );
    wait_for_view(handle, done).await.unwrap_or_else(|| Reply::text(202, pending))
}

async fn set_vote(handle: &Handle, name: String, vote: bool) -> Reply {
    let id = match snapshot(handle, |snapshot| members::to_vote(snapshot, &name, vote)) {
        Ok(id) => id,
        Err(answer) => return answer.into(),
    };
    match propose(handle, Command::SetVote { id, vote }).await {
        Ok(Outcome::Done) => {}
        Ok(Outcome::Refused(why)) => return Reply::text(409, why),
        Err(why) => return Reply::text(503, why),
    }
    let done = |view: &View| {
        let text = if vote { "votes" } else { "has no vote" };
        (view.raft.voters.contains(&id) == vote).then(|| Reply::text(200, format!("{name} {text}")))
    };
    let pending = match vote {
        true => {
            "the member will get a vote once it has caught up and there are fewer voters than \
             raft.voters_max"
        }
        false => {
            "the member will lose its vote once the other reachable voters form a majority \
             without it"
        }
    };
    wait_for_view(handle, done)
        .await
        .unwrap_or_else(|| Reply::text(202, format!("{name}: {pending}")))
}

/// Transfers the arbiter role to the voter named in the body. Only the current arbiter can do this.
pub async fn move_arbiter(handle: &Handle, body: Body<'_>) -> Reply {
    let body = match body.required().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    let Some(name) = body.get("member").and_then(Value::as_str) else {
        return Reply::text(400, "specify the next arbiter: {\"member\": \"NAME\"}");
    };
    if let Err(answer) = fields::check_keys(&body, &["member"]) {
        return answer.into();
    }
    let to = match snapshot(handle, |snapshot| arbiter::successor(snapshot, name)) {
        Ok(to) => to,
        Err(answer) => return answer.into(),
    };
    if handle.requests.send(Request::MoveArbiter { to }).await.is_err() {
        return Reply::text(503, STOPPING);
    }
    let done = |view: &View| {
        (view.raft.leader == to).then(|| Reply::text(200, format!("{name} is the arbiter")))
    };
    let pending = || {
        let text = "this node or another voter is the arbiter (see `surus ctl members`)";
        Reply::text(409, format!("{name} did not take over: {text}"))
    };
    wait_for_view(handle, done).await.unwrap_or_else(pending)
}

/// Generates a new key for this node and waits until the Raft log records it.
pub async fn rekey(handle: &Handle) -> Reply {
    let key = match send_request(handle, |reply| Request::Rekey { reply }).await {
        Ok(key) => key,
        Err(why) => return Reply::text(409, why),
    };
    let own = |view: &View| view.cluster.members.get(&view.own_id).cloned().unwrap_or_default();
    let is_recorded = |view: &View| {
        let member = own(view);
        let text = || Reply::text(200, format!("{} has the key {key}", member.name));
        (member.key == Some(key)).then(text)
    };
    let pending =
        "the node has a new key; the Raft log will record it once a majority is reachable";
    wait_for_view(handle, is_recorded).await.unwrap_or_else(|| Reply::text(202, pending))
}

/// Waits until an upgrade from Surus 0.1.0 is final.
pub async fn end_upgrade(handle: &Handle) -> Reply {
    if let Err(answer) = snapshot(handle, upgrade::check_can_finalize) {
        return answer.into();
    }
    let is_final = |view: &View| view.cluster.has_keys().then(|| Reply::text(200, upgrade::FINAL));
    let pending = "the upgrade becomes final once a majority is reachable";
    wait_for_view(handle, is_final).await.unwrap_or_else(|| Reply::text(202, pending))
}

async fn wait_for_removal(handle: &Handle, id: RaftId, name: &str, since: u64) -> Reply {
    let outcome = |view: &View| members::outcome(view, id, name, since).map(Reply::from);
    let pending = "the removal was requested but is not complete yet; check `surus ctl members`";
    wait_for_view(handle, outcome).await.unwrap_or_else(|| Reply::text(202, pending))
}

/// Waits until the callback derives a response from a view. Returns `None` on timeout.
async fn wait_for_view(handle: &Handle, answer: impl Fn(&View) -> Option<Reply>) -> Option<Reply> {
    let deadline = Instant::now() + COMPLETION_TIMEOUT;
    let mut views = handle.view.clone();
    loop {
        let view = views.borrow_and_update().clone();
        if let Some(reply) = answer(&view) {
            return Some(reply);
        }
        let woken = timeout_at(deadline, views.changed()).await;
        if !matches!(woken, Ok(Ok(()))) {
            return None;
        }
    }
}
