//! Implements `surus dump`, which returns everything one node knows as JSON with a stable schema.
//!
//! [`assemble`] redacts passwords, and [`recent`] adds the journal and the logs. [`publish`] then
//! hides all that is not known to be harmless. [`timeline`] merges several dumps.
use serde_json::{Value, json};

pub mod first_failures;
pub mod problems;
pub mod publish;
pub mod recent;
mod summary;
#[cfg(test)]
mod tests;
pub mod text;
pub mod timeline;
mod words;

use super::api::members;
use super::api::snapshot::{Snapshot, valid_sql_facts};
use super::config::redact::redacted;
use super::config::{Config, Dynamic, Postgresql};
use super::view::{LocalView, View};
use crate::api::standby_cluster;
use crate::cluster::failover::lease_history;
use crate::why::diagnosis::{current_facts, with_waits};

/// The dump's schema version. Keys may be added within a version, but never renamed or removed.
pub const SCHEMA: u32 = 1;

/// Builds the dump. `postgres` contains the host's observations of PostgreSQL's files and
/// processes. `wall` is left null for the host to fill in.
pub fn assemble(
    view: &View,
    local: &LocalView,
    dynamic: &Dynamic,
    config: &Config,
    postgres: Value,
) -> Value {
    let snapshot = Snapshot { view, local, dynamic, config, now: view.now };
    let mut node = configuration(config);
    node["effective_dynamic"] = to_value(dynamic);
    let mut cluster = to_value(&view.cluster);
    // The findings of a restore name objects in the databases.
    if let Some(restored) =
        cluster.pointer_mut("/timelines/cutover/restored").and_then(Value::as_object_mut)
    {
        restored.shift_remove("findings");
    }
    redacted(&json!({
        "schema": SCHEMA,
        "node": config.name,
        "scope": config.scope,
        "version": env!("CARGO_PKG_VERSION"),
        "wall": null,
        "now_ms": view.now,
        "verdict": verdict(&snapshot),
        "diagnoses": diagnoses(&snapshot),
        "sentence": local.sentence,
        "busy": local.busy,
        "joining": view.joining,
        "votes": members::votes(&snapshot),
        "raft": to_value(&view.raft),
        "lease": to_value(&view.lease),
        "guard": to_value(&local.guard),
        "cluster": cluster,
        "facts": to_value(&view.facts),
        "machines": to_value(&local.machines),
        "postgresql": postgres,
        "config": node,
    }))
}

/// Returns the node's configuration as a dump shows it, without passwords. The schema has four keys
/// of other sections at the top level too.
pub fn configuration(config: &Config) -> Value {
    let own = config.postgresql.as_ref();
    let mut shown = to_value(config);
    if let Some(command) = own.and_then(|own| own.settings.callbacks.on_cutover.as_deref()) {
        shown["on_cutover"] = command.into();
    }
    shown["cutover_task_timeout_s"] =
        own.map_or(Postgresql::CUTOVER_TASK_TIMEOUT_S, |own| own.cutover_task_timeout_s).into();
    shown["requires_all_partners"] = config.raft.requires_all_partners.into();
    shown["has_dynamic_address"] = config.raft.has_dynamic_address.into();
    redacted(&shown)
}

/// Returns the dumps in a file, which is one dump or the output of `surus dump --all`.
pub fn dumps_in(file: &Value) -> &[Value] {
    file["dumps"].as_array().map_or(std::slice::from_ref(file), Vec::as_slice)
}

fn to_value(value: &impl serde::Serialize) -> Value {
    serde_json::to_value(value).unwrap_or_else(|error| json!({"unprintable": error.to_string()}))
}

/// Returns the operator's summary: which member accepts writes, and what the cluster waits for.
fn verdict(snapshot: &Snapshot) -> Value {
    json!({
        "writable": writable(snapshot),
        "here": snapshot.is_writable(),
        "quorum": snapshot.fresh(),
        "waiting_for": waiting_for(snapshot),
        "sentence": summary(snapshot, true),
    })
}

/// Returns why each member is out of service and what it waits for, by the member's name.
fn diagnoses(snapshot: &Snapshot) -> Value {
    let members = snapshot.view.cluster.members.iter();
    members
        .map(|(id, member)| (member.name.clone(), to_value(&with_waits(snapshot, *id))))
        .collect()
}

/// Returns the member whose PostgreSQL accepts writes, as far as this node knows.
fn writable<'a>(snapshot: &Snapshot<'a>) -> Option<&'a str> {
    let leader = snapshot.view.cluster.leader()?;
    let id = snapshot.view.cluster.lease.as_ref()?.holder;
    let facts = current_facts(snapshot, id).filter(|facts| !facts.hangs())?;
    let is_own = id == snapshot.view.own_id;
    (facts.is_writable() && (!is_own || snapshot.is_writable())).then_some(leader)
}

fn waiting_for(snapshot: &Snapshot) -> Vec<String> {
    let cluster = &snapshot.view.cluster;
    let mut waits: Vec<String> = snapshot.view.joining.iter().cloned().collect();
    if !snapshot.fresh() {
        waits.push("a quorum: a majority of the voters has not responded within ttl".to_owned());
    }
    if let Some(failure) = cluster.failed_creation() {
        waits.push(format!(
            "cluster creation: attempt {} on {} failed: {}",
            failure.attempts, failure.node, failure.reason
        ));
    } else if cluster.system_identifier().is_none() {
        waits.push("a member to create the cluster".to_owned());
    }
    match cluster.leader() {
        None => waits.extend(cluster.decisions.last().map(|d| format!("a leader: {}", d.reason))),
        Some(_) if !snapshot.fresh() => {}
        Some(leader) if writable(snapshot).is_none() && !snapshot.in_standby_cluster() => {
            waits.push(format!("{leader}, which holds the lease, to accept writes"));
        }
        Some(_) => {}
    }
    if let Some(remote) = standby_cluster::own(snapshot) {
        let problems = remote["problems"].as_array().into_iter().flatten();
        waits.extend(problems.filter_map(Value::as_str).map(str::to_owned));
    }
    waits.extend(
        standby_cluster::waits_for(snapshot)
            .map(|why| format!("promotion of the standby cluster: {why}")),
    );
    if let Some(request) = &cluster.failover {
        let site = cluster.failover_site.as_ref().map(|site| format!("site {site}"));
        let to = request.candidate.as_deref().or(site.as_deref()).unwrap_or("any candidate");
        let at = request.scheduled_at.as_deref().map(|at| format!(", at {at}"));
        waits.push(format!("a requested switchover to {to}{}", at.unwrap_or_default()));
    }
    waits
}

/// Describes the cluster in one line. With `shows_lease`, the primary adds the time left on its lease.
pub(crate) fn summary(snapshot: &Snapshot, shows_lease: bool) -> String {
    let mut text = match writable(snapshot) {
        Some(name) => format!("{name} is writable"),
        None => "no member is known to be writable".to_owned(),
    };
    if shows_lease && snapshot.is_writable() && writable(snapshot).is_some() {
        let deadline = snapshot.view.lease.deadline.unwrap_or(snapshot.now);
        let left_ms = deadline.saturating_sub(snapshot.now);
        text.push_str(&format!(
            " (this node, epoch {}, lease {}.{} s left)",
            snapshot.view.lease.epoch,
            left_ms / 1000,
            left_ms % 1000 / 100
        ));
    }
    if let Some((streaming, all)) = replicas(snapshot) {
        text.push_str(&format!("; replicas streaming: {streaming} of {all}"));
    }
    let waits = waiting_for(snapshot);
    if !waits.is_empty() {
        text.push_str(&format!("; waiting for {}", waits.join("; ")));
    }
    text
}

/// Returns the number of replicas that are known to stream, and the number of all replicas. These
/// are the servers other than the current or last leader, whether or not they run.
fn replicas(snapshot: &Snapshot) -> Option<(usize, usize)> {
    let cluster = &snapshot.view.cluster;
    let last = || Some(lease_history::last(cluster)?.holder);
    let leader = cluster.leader().map(str::to_owned).or_else(last)?;
    let replicas = cluster.members.iter().filter(|(id, member)| {
        !member.witness && member.name != leader && snapshot.id_of(&member.name) == Some(**id)
    });
    let streaming = replicas.clone().filter(|(id, _)| {
        let sql = current_facts(snapshot, **id).and_then(valid_sql_facts);
        sql.and_then(|sql| sql.replication_state.as_deref()) == Some("streaming")
    });
    Some((streaming.count(), replicas.count()))
}
