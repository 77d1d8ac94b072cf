//! Reports a standby cluster's remote and its progress toward promotion, as shown by every node.
use std::str::FromStr;

use serde_json::{Map, Value, json};

use super::Answer;
use super::admin::fields::{check_keys, flag};
use super::bodies::cluster::{Remote, RemoteAnswer};
use super::snapshot::Snapshot;
use crate::cluster::consistency::Contradiction;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::standby_cluster::activity::check_promotion;
use crate::cluster::standby_cluster::handover::Token;
use crate::cluster::standby_cluster::hold;
use crate::cluster::standby_cluster::remote::{RemoteRelation, relation};
use crate::cluster::state::peers::{Change, Peer};
use crate::cluster::state::{ClusterState, PromotionOrder};
use crate::config::HostPort;
use crate::postgres::wal::lsn::Lsn;
use crate::quoting::ctl;

/// Returns the remote, its problems and the unmet promotion conditions. A demoted cluster also
/// includes its handover token. Returns `None` for a primary cluster.
pub fn own(snapshot: &Snapshot) -> Option<Value> {
    remote(snapshot).map(|remote| json!(remote))
}

pub(super) fn remote(snapshot: &Snapshot) -> Option<Remote> {
    let section = snapshot.dynamic.standby_cluster.as_ref()?;
    let facts = leader(snapshot).and_then(|facts| facts.remote.as_deref());
    let cluster = &snapshot.view.cluster;
    let token = cluster.handover.as_ref().filter(|it| it.timeline > 0);
    Some(Remote {
        remote: section.address(),
        slot: section.primary_slot_name.clone(),
        problems: facts.map(|facts| facts.problems.clone()).unwrap_or_default(),
        answer: facts.filter(|facts| facts.answered_by.is_some()).map(|facts| RemoteAnswer {
            answered_by: facts.answered_by.clone(),
            system_identifier: facts.system_identifier.clone(),
            timeline: facts.timeline,
            server_version: facts.server_version,
            accepts_writes: facts.accepts_writes,
        }),
        handover_token: token.map(ToString::to_string),
        promotion_waits_for: waits_for(snapshot),
        promotion_hold: hold::held_version(cluster, leader(snapshot)),
    })
}

pub(crate) fn leader<'a>(snapshot: &Snapshot<'a>) -> Option<&'a Facts> {
    let (id, _) = snapshot.view.cluster.member_named(snapshot.view.cluster.leader()?)?;
    snapshot.heard(id).map(|heard| &*heard.facts)
}

/// Returns the unmet condition of the promotion once the `standby_cluster` section has been
/// removed. Returns `None` before that and for a primary cluster.
pub fn waits_for(snapshot: &Snapshot) -> Option<String> {
    let section =
        snapshot.dynamic.standby_cluster.as_ref().filter(|_| snapshot.dynamic.leaves_standby)?;
    let waits = check_promotion(&snapshot.view.cluster, section, leader(snapshot)).err();
    Some(waits.map_or_else(|| "the leader is about to be promoted".into(), String::from))
}

/// Returns true if this node is a standby leader whose remote belongs to a different cluster.
pub fn follows_foreign_cluster(snapshot: &Snapshot) -> bool {
    let remote = snapshot.facts().and_then(|facts| facts.remote.as_deref());
    snapshot.dynamic.standby_cluster.as_ref().is_some_and(|section| {
        let identity = snapshot.view.cluster.system_identifier();
        relation(section, remote, identity) == RemoteRelation::Foreign
    })
}

/// Returns the end of the leader's WAL, or the last known position if no leader reports one.
pub fn end_of_wal(snapshot: &Snapshot) -> (u32, Lsn) {
    let recorded = &snapshot.view.cluster.status;
    let sql = leader(snapshot).and_then(|facts| facts.sql.as_ref());
    sql.map_or((recorded.timeline, recorded.optime), |sql| (sql.timeline, sql.position()))
}

/// Checks that the leader can be rebuilt, which requires a remote server or a backup.
///
/// # Errors
/// Returns the reason for refusing the request.
pub fn may_rebuild_leader(snapshot: &Snapshot) -> Result<(), String> {
    const REFUSAL: &str = "I am the leader, can not reinitialize";
    let section = snapshot.dynamic.standby_cluster.as_ref().ok_or(REFUSAL)?;
    let facts = leader(snapshot).ok_or(REFUSAL)?;
    let identity = snapshot.view.cluster.system_identifier();
    let responds = relation(section, facts.remote.as_deref(), identity) == RemoteRelation::Same;
    let reason = match () {
        () if section.host.is_none() && lacks_backup_method(snapshot) => {
            "standby_cluster has no host to copy from, and none of its create_replica_methods has \
             no_leader"
        }
        () if snapshot.dynamic.leaves_standby => "the cluster is being promoted",
        () if !snapshot.view.cluster.only_follows(snapshot.dynamic) => {
            "the demotion is in progress"
        }
        () if !responds && facts.phase != Phase::Building => "the remote server is not available",
        () => return Ok(()),
    };
    Err(format!("{REFUSAL}: {reason}"))
}

/// Returns true if this node's replica methods all need a server. A witness does not know them.
fn lacks_backup_method(snapshot: &Snapshot) -> bool {
    let (own, section) = (&snapshot.config.postgresql, snapshot.dynamic.standby_cluster.as_ref());
    own.as_ref().is_some_and(|own| !own.methods(section).iter().any(|method| method.no_leader))
}

/// Returns the steps that replace the data of the standby leader, and then that of its replicas.
pub fn advice_to_rebuild_leader(snapshot: &Snapshot) -> String {
    let section = snapshot.dynamic.standby_cluster.as_ref();
    let has_host = section.is_some_and(|section| section.host.is_some());
    let first = match (has_host, may_rebuild_leader(snapshot).is_ok()) {
        (true, true) => "",
        (true, false) => "make standby_cluster.host reachable, or remove it to use a backup, then ",
        (false, true) => "take a new backup on the other site, then ",
        (false, false) => "give standby_cluster a host or a method with no_leader, then ",
    };
    let (scope, name) = (&snapshot.config.scope, snapshot.view.cluster.leader().unwrap_or("NAME"));
    format!(
        "{first}run `{}`, and repeat that for each replica that does not follow afterwards",
        ctl("reinit").operand(scope).operand(name)
    )
}

/// Describes the loss in the promotion of a standby `leader`, which has diverged for this `reason`.
pub fn loss_warning(leader: &str, reason: &str) -> String {
    format!(
        "standby leader {leader} has diverged, so the promotion loses all later commits of the \
         other site, and keeps changes that the other site does not have ({reason})"
    )
}

/// Returns the [`loss_warning`] that applies to a promotion now, if any.
pub fn promotion_loss(snapshot: &Snapshot) -> Option<String> {
    let facts = leader(snapshot)?;
    Some(loss_warning(&facts.name, &Contradiction::of(facts, &snapshot.view.cluster)?.to_string()))
}

/// Parses and checks the body of `POST /promote-cluster`.
pub fn parse_promotion_request(
    snapshot: &Snapshot,
    body: &Map<String, Value>,
) -> Result<PromotionOrder, Answer> {
    let known = ["token", "even_if_remote_writes"];
    if let Some((key, _)) = body.iter().find(|(key, _)| !known.contains(&key.as_str())) {
        return Err(Answer::new(
            400,
            format!("unknown key {key}; valid keys are {}", known.join(", ")),
        ));
    }
    if snapshot.view.cluster.standby.is_none() {
        return Err(Answer::new(409, "Cluster is already in the required state"));
    }
    let token = match body.get("token") {
        None | Some(Value::Null) => None,
        Some(Value::String(text)) => {
            Some(Token::from_str(text).map_err(|why| Answer::new(400, why))?)
        }
        Some(other) => {
            return Err(Answer::new(400, format!("token must be a string, not {other}")));
        }
    };
    let identity = snapshot.view.cluster.system_identifier().unwrap_or_default();
    if let Some(token) = token.as_ref().filter(|token| token.system_identifier != identity) {
        let theirs = &token.system_identifier;
        let text =
            format!("the token is for system identifier {theirs}, but this cluster has {identity}");
        return Err(Answer::new(409, text));
    }
    let key = "even_if_remote_writes";
    let even_if_remote_writes = flag(body.get(key), key)?.unwrap_or(false);
    Ok(PromotionOrder { token, even_if_remote_writes })
}

/// Parses the body of `POST /forget-peer`. Returns the change, and the text of the response.
pub fn parse_forgetting(
    cluster: &ClusterState,
    body: &Map<String, Value>,
) -> Result<(Change, String), Answer> {
    check_keys(body, &["host"])?;
    let Some(wanted) = body.get("host").and_then(Value::as_str) else {
        return Err(Answer::new(400, "host must name a host of the other site"));
    };
    let is_named =
        |at: HostPort| HostPort::parse(wanted, at.port).is_ok_and(|named| named.is_same(&at));
    let has_host = |peer: &&Peer| peer.hosts.iter().filter_map(|at| at.parse().ok()).any(is_named);
    let list =
        |peers: &[&Peer]| Vec::from_iter(peers.iter().map(ToString::to_string)).join(" and ");
    let known = Vec::from_iter(cluster.known_peers());
    let found: Vec<&Peer> = known.iter().copied().filter(has_host).collect();
    if found.is_empty() {
        let known = if known.is_empty() { "none".into() } else { list(&known) };
        return Err(Answer::new(404, format!("no peer has the host {wanted}; peers: {known}")));
    }
    let text = format!("forgot the site at {}", list(&found));
    Ok((Change::Forget(found.iter().map(|peer| peer.id).collect()), text))
}
