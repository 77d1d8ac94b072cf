//! Builds the response of `GET /members`, which shows the votes, the dead voters, and the number of
//! failures that can be tolerated. Also checks requests to change a member.
use serde_json::{Value, json};

use super::admin::upgrade;
use super::bodies::cluster::Votes;
use super::snapshot::Snapshot;
use super::{Answer, arbiter, sites};
use crate::cluster::state::Member;
use crate::cluster::{Millis, RaftId};
use crate::config::{HostPort, SynchronousMode};
use crate::quoting::ctl;
use crate::view::View;

mod removal;

pub use removal::Removal;

/// Returns the body of `/members`.
pub fn body(snapshot: &Snapshot) -> Value {
    let mut rows: Vec<_> = snapshot.view.cluster.members.iter().collect();
    rows.sort_by(|a, b| a.1.name.cmp(&b.1.name));
    let rows: Vec<Value> =
        rows.into_iter().map(|(id, member)| row(snapshot, *id, member)).collect();
    let mut body = votes(snapshot);
    body["members"] = rows.into();
    let site = |loss: &sites::SiteLoss| {
        let mut site = json!(loss);
        site["sentence"] = loss.describe().into();
        site
    };
    body["sites"] = sites::losses(snapshot).iter().map(site).collect();
    body["quorum"] = snapshot.fresh().into();
    body["arbiter"] = arbiter::describe(snapshot).into();
    body["upgrade"] = upgrade::body(snapshot);
    let cluster = &snapshot.view.cluster;
    body["state"] = json!({"entry": cluster.applied, "digest": cluster.digest()});
    let age = |at: Millis| snapshot.now.saturating_sub(at) / 1000;
    let seen = snapshot.view.raft.quorum_at;
    body["quorum_age_s"] = (seen > 0).then(|| age(seen)).into();
    body["node"] = snapshot.config.name.as_str().into();
    body["scope"] = snapshot.config.scope.as_str().into();
    body
}

fn row(snapshot: &Snapshot, id: RaftId, member: &Member) -> Value {
    let view = snapshot.view;
    let heard = view.facts.get(&id);
    let own = id == view.own_id;
    let peer = view.raft.peers.iter().find(|peer| peer.id == id);
    let log = if own { Some(view.raft.last_index) } else { peer.and_then(|peer| peer.matched) };
    let sql = heard.and_then(|h| h.facts.sql.as_ref());
    let leads = snapshot.leader() == Some(member.name.as_str());
    let lag = sql.filter(|_| !leads).and_then(|sql| snapshot.lag(&heard?.facts, sql.position()));
    let heard_s = heard.map(|heard| snapshot.now.saturating_sub(heard.heard_at) / 1000);
    let log_write_us = heard.map(|heard| heard.facts.log_write_us_max).filter(|us| *us > 0);
    json!({
        "name": member.name,
        "raft_id": format!("{id:016x}"),
        "address": member.raft_addr,
        "site": member.site(),
        "vote": vote(view, id, member),
        "without_vote": without_vote(snapshot, id, member),
        "role": match (leads, member.witness) {
            (true, _) => "leader",
            (_, true) => "witness",
            _ => "replica",
        },
        "arbiter": view.raft.leader == id,
        "answers": snapshot.is_responsive(id),
        "heard_s_ago": if own { Some(0) } else { heard_s },
        "lag": lag,
        "log_index": log,
        "log_term": own.then_some(view.raft.last_term),
        "log_trails_by": log.map(|log| view.raft.last_index.saturating_sub(log)),
        "log_write_ms_max": log_write_us.map(|us| us.div_ceil(1000)),
        "version": member.version,
        // Null if the member was an initial member or was admitted by an older version.
        "since": view.cluster.member_since.get(&id).filter(|at| !at.is_empty()),
        "removing": view.cluster.removing.contains_key(&id),
        // The reason why even a forced removal is refused, or null if the member may be removed.
        "not_removable": may_be_removed(snapshot, &member.name, true).err().map(|why| why.text),
    })
}

/// Returns the reason why the member is not given a vote, or `None` if it is eligible.
/// Clients may compare these JSON values, so do not reword them.
fn without_vote(snapshot: &Snapshot, id: RaftId, member: &Member) -> Option<&'static str> {
    let is_silent = vote(snapshot.view, id, member) == "learner" && !snapshot.is_responsive(id);
    match snapshot.view.cluster.is_without_vote(id) {
        true if member.tags.novote() => Some("by its tag"),
        true => Some("by order"),
        false => is_silent.then_some("until it answers"),
    }
}

/// Returns `voter`, `witness` (a voter without data), `learner`, or `left` (gave up its vote).
fn vote(view: &View, id: RaftId, member: &Member) -> &'static str {
    match (view.raft.voters.contains(&id), member.witness) {
        (true, true) => "witness",
        (true, false) => "voter",
        (false, _) if member.left => "left",
        (false, _) => "learner",
    }
}

/// Returns the cluster's fault tolerance: the number of voters, the size of a majority, the dead
/// voters, and a summary message.
pub fn votes(snapshot: &Snapshot) -> Value {
    json!(count_votes(snapshot))
}

pub(crate) fn count_votes(snapshot: &Snapshot) -> Votes {
    let voters = &snapshot.view.raft.voters;
    let (alive, dead): (Vec<RaftId>, Vec<RaftId>) =
        voters.iter().copied().partition(|id| snapshot.is_responsive(*id));
    let majority = voters.len() / 2 + 1;
    let dead: Vec<String> = dead.into_iter().map(|id| name_of(snapshot.view, id)).collect();
    let sentence = tolerance_message(snapshot, &alive, majority, &dead);
    let can_lose = alive.len().saturating_sub(majority);
    Votes { voters: voters.len(), majority, can_lose, dead, sentence }
}

/// A member cannot tell lost voters from a majority behind a partition, so no command is advised.
pub(crate) const IF_VOTERS_ARE_LOST: &str = "the unreachable voters may still be a majority, so \
    follow disaster-recovery.md only if their hosts are permanently lost";

fn name_of(view: &View, id: RaftId) -> String {
    view.cluster.name_of(id).map_or_else(|| format!("{id:016x}"), str::to_owned)
}

fn tolerance_message(
    snapshot: &Snapshot,
    alive: &[RaftId],
    majority: usize,
    dead: &[String],
) -> String {
    let voters = snapshot.view.raft.voters.len();
    if voters == 0 {
        return String::from("this node is not part of a cluster yet");
    }
    let head = format!("{}, majority {majority}", pluralize(voters, "voter"));
    let mut text = match alive.len().checked_sub(majority) {
        None => format!(
            "{head}: only {} of them reachable from this node, and nothing can be committed \
             without a majority; start the other voters",
            alive.len()
        ),
        Some(0) if voters == 2 && snapshot.view.cluster.members.len() == 2 => {
            format!("{head}: losing either voter stops writes, which a witness would prevent")
        }
        Some(0) if voters == 1 => format!("{head}: there is no other voter that could take over"),
        Some(0) => format!("{head}: you cannot lose another voter"),
        Some(more) => format!("{head}: {}", tolerated_losses(snapshot, alive, more)),
    };
    if let Some(only) = only_copy(snapshot, alive) {
        text.push_str(&format!("; of the reachable members only {only} holds data"));
    }
    if !dead.is_empty() {
        let leader = snapshot.view.cluster.leader();
        let is_failing_over = dead.iter().any(|name| Some(name.as_str()) == leader);
        let can_replace = alive.len() >= majority && !is_failing_over;
        text.push_str(&format!("; {}", dead_voters_message(dead, can_replace)));
        let after_s = snapshot.dynamic.dead_voter_timeout_ms / 1000;
        let reduces_tolerance = voters.is_multiple_of(2) && alive.len() >= majority;
        if after_s > 0 && reduces_tolerance && !snapshot.view.cluster.is_paused() {
            text.push_str(&format!("; such a voter loses its vote after {after_s} s"));
        }
    }
    text
}

/// Describes the simultaneous failures that the cluster survives, if Raft survives `more`. A
/// failover also needs one of the standbys that have the last commit.
fn tolerated_losses(snapshot: &Snapshot, alive: &[RaftId], more: usize) -> String {
    let applies = snapshot.dynamic.synchronous_mode != SynchronousMode::Off
        && !snapshot.in_standby_cluster()
        && only_copy(snapshot, alive).is_none();
    let sync = snapshot.view.cluster.sync.as_ref().filter(|_| applies);
    match sync.map(|it| it.sync_standby.len().saturating_sub(it.quorum as usize)) {
        Some(0) => format!(
            "you can lose {more} more, but not the primary, because no standby is synchronous"
        ),
        Some(copies) if copies < more => format!(
            "you can lose {copies} more, because each commit waits for only {}",
            pluralize(copies, "standby")
        ),
        _ => format!("you can lose {more} more"),
    }
}

/// Returns a message that names the dead voters and what to do about them. A replacement requires
/// a majority, and is not the remedy for a leader whose lease has yet to expire.
fn dead_voters_message(dead: &[String], can_replace: bool) -> String {
    let names = dead.join(", ");
    match (dead.len(), can_replace) {
        (1, false) => format!("{names} is unreachable"),
        (_, false) => format!("{names} are unreachable"),
        (1, true) => format!(
            "{names} is unreachable but still a voter: bring it back, or add a member and run `{}`",
            ctl("members replace").operand(&names).flags("--with NEW")
        ),
        (_, true) => format!(
            "{names} are unreachable but still voters: bring them back, or add members and run \
             `surus ctl members replace NAME --with NEW`"
        ),
    }
}

fn pluralize(number: usize, what: &str) -> String {
    format!("{number} {what}{}", if number == 1 { "" } else { "s" })
}

/// Returns the only possible leader, if several voters are reachable but only one member has data.
fn only_copy(snapshot: &Snapshot, alive: &[RaftId]) -> Option<String> {
    let members = &snapshot.view.cluster.members;
    let holds = |id: &&RaftId| members.get(id).is_some_and(|member| !member.witness);
    let mut copies = members.keys().filter(holds).filter(|id| snapshot.is_responsive(**id));
    let only = copies.next().filter(|_| alive.len() > 1 && copies.next().is_none())?;
    Some(name_of(snapshot.view, *only))
}

/// Returns the ID of the member `name` if it may be removed, as far as this node knows. With
/// `even_if_alive`, a responsive member may also be removed.
///
/// # Errors
/// Returns the reason for the refusal, with status 404 if there is no such member.
pub fn may_be_removed(
    snapshot: &Snapshot,
    name: &str,
    even_if_alive: bool,
) -> Result<RaftId, Answer> {
    let cluster = &snapshot.view.cluster;
    let named = cluster.members.iter().filter(|(_, member)| member.name == name);
    let mut ids: Vec<RaftId> = named.map(|(id, _)| *id).collect();
    ids.sort_by_key(|id| snapshot.is_responsive(*id));
    let id = ids.first().copied().ok_or_else(|| Answer::no_member(name))?;
    if id == snapshot.view.own_id {
        return Err(Answer::new(
            409,
            format!("{name} is the node handling this request and is still running"),
        ));
    }
    if let Some(rejection) = cluster.objection_to_removal_request(id, even_if_alive) {
        return Err(Answer::new(409, rejection));
    }
    if snapshot.is_responsive(id) && !even_if_alive {
        let text = format!(
            "{name} is still responding: stop its daemon first to remove it, or use \
             --even-if-alive if you cannot stop it"
        );
        return Err(Answer::new(409, text));
    }
    if !snapshot.fresh() {
        let text = "no quorum: a majority of the voters is unreachable, so nothing can be changed; start \
             the other voters";
        return Err(Answer::new(503, format!("{text}; {IF_VOTERS_ARE_LOST}")));
    }
    Ok(id)
}

/// Returns the ID of the member `name` if its vote may be set to `vote`.
///
/// # Errors
/// Returns an error if there is no such member, or the responsive voters would not be a majority
/// without it.
pub fn to_vote(snapshot: &Snapshot, name: &str, vote: bool) -> Result<RaftId, Answer> {
    let id = snapshot.id_of(name).ok_or_else(|| Answer::no_member(name))?;
    let others: Vec<RaftId> =
        snapshot.view.raft.voters.iter().copied().filter(|voter| *voter != id).collect();
    let answer = others.iter().filter(|other| snapshot.is_responsive(**other)).count();
    if !vote && answer * 2 <= others.len() {
        let text = format!(
            "cannot demote {name}: without its vote, the reachable voters would not be a majority"
        );
        return Err(Answer::new(409, text));
    }
    Ok(id)
}

/// Returns the ID of the member `name` and the address at which this node should dial it, in
/// addition to the address in the Raft log.
///
/// # Errors
/// Returns an error if the address is invalid, there is no such member, or the member is already
/// connected.
pub fn to_dial(
    snapshot: &Snapshot,
    name: &str,
    address: &str,
) -> Result<(RaftId, HostPort), Answer> {
    let addr = address.parse::<HostPort>();
    let addr = addr.map_err(|why| Answer::new(400, format!("`{address}` is {why}")))?;
    let id = snapshot.id_of(name).ok_or_else(|| Answer::no_member(name))?;
    if snapshot.is_connected(id) {
        let text = format!("{name} is connected and announces its address to the cluster itself");
        return Err(Answer::new(409, text));
    }
    Ok((id, addr))
}

/// Returns the outcome of the request to remove `id`, which was made after the entry `since`.
/// Returns `None` while the request is pending.
pub fn outcome(view: &View, id: RaftId, name: &str, since: u64) -> Option<Answer> {
    let cluster = &view.cluster;
    if !cluster.members.contains_key(&id) {
        return Some(Answer::new(200, format!("{name} is no longer a member")));
    }
    let kept = cluster.kept.as_ref().filter(|kept| kept.id == id && kept.index > since)?;
    Some(Answer::new(409, kept.reason.clone()))
}

#[cfg(test)]
mod tests;
