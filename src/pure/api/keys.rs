//! Derives the keys that Patroni stores in its DCS from the replicated state.
use serde_json::{Map, Value, json};

use super::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::state::{ClusterState, FailoverRequest, Member};
use crate::postgres::slot::slot_name;

/// Returns the value of a key (`leader`, `members/NAME`, …), or `None` if Patroni would lack it.
pub fn value(snapshot: &Snapshot, key: &str) -> Option<String> {
    let cluster = &snapshot.view.cluster;
    match key.trim_matches('/') {
        "initialize" => cluster.initialize_key(),
        "leader" => cluster.leader().map(str::to_owned),
        "config" => cluster.config.as_ref().map(Value::to_string),
        "history" => initialised(cluster).map(|()| super::cluster::history(snapshot).to_string()),
        "status" => initialised(cluster).map(|()| status(snapshot).to_string()),
        "sync" => sync(cluster).map(|value| value.to_string()),
        "failsafe" => failsafe(snapshot).map(|map| Value::from(map).to_string()),
        "failover" => cluster.failover.as_ref().map(|it| failover(cluster, it).to_string()),
        other => {
            let (id, member) = cluster.member_named(other.strip_prefix("members/")?)?;
            Some(member_value(snapshot, id, member).to_string())
        }
    }
}

/// Returns Patroni's failsafe map, from name to URL, of the members that a leader without a
/// majority contacts. A leader that is not promoted yet contacts no one and is the only entry.
/// Returns `None` if the mode is off or no leader has registered the members yet.
pub fn failsafe(snapshot: &Snapshot) -> Option<Map<String, Value>> {
    let cluster = &snapshot.view.cluster;
    let known = cluster.failsafe.as_ref()?;
    let holder = cluster.lease.as_ref().map(|lease| lease.holder);
    let sql = holder.and_then(|id| snapshot.heard(id)?.facts.sql.as_ref());
    let is_listed = |id: &&RaftId| sql.is_none_or(|sql| !sql.in_recovery) || Some(**id) == holder;
    let members = known.members.iter().filter(is_listed).filter_map(|id| cluster.members.get(id));
    Some(members.map(|member| (member.name.clone(), member.api_url.as_str().into())).collect())
}

fn initialised(cluster: &ClusterState) -> Option<()> {
    cluster.system_identifier().map(|_| ())
}

fn status(snapshot: &Snapshot) -> Value {
    let mut status = json!({"optime": snapshot.leader_lsn().0});
    let leader =
        snapshot.view.cluster.leader().and_then(|name| snapshot.view.cluster.member_named(name));
    let facts = leader.and_then(|(id, _)| snapshot.heard(id)).map(|heard| &*heard.facts);
    let slots = facts.and_then(|facts| Some(slots(snapshot, &facts.name, valid_sql_facts(facts)?)));
    let slots = slots.unwrap_or_default();
    if !slots.is_empty() {
        status["slots"] = slots.into();
    }
    let retained = retained_slots(snapshot);
    if !retained.is_empty() {
        status["retain_slots"] = retained.into();
    }
    if let Some(site) = snapshot.view.cluster.current_site() {
        status["current_site"] = site.into();
    }
    status
}

/// Returns the slots that are retained for `member_slots_ttl` after their member has left. These
/// are the member slots that are not permanent.
fn retained_slots(snapshot: &Snapshot) -> Vec<String> {
    let kept = |member: &&Member| !member.witness && !member.tags.nostream();
    let members = snapshot.view.cluster.members.values().filter(kept);
    let names = members
        .map(|member| slot_name(&member.name))
        .filter(|name| snapshot.dynamic.member_slots_ttl_ms > 0 && !is_permanent(snapshot, name));
    names.collect()
}

fn is_permanent(snapshot: &Snapshot, name: &str) -> bool {
    snapshot.dynamic.permanent_slots.iter().any(|slot| slot.name == name)
}

/// Returns the positions of the leader's slots, and the leader's own position under its slot name,
/// so that a cascading replica finds all of them here. If members keep no slots (`member_slots_ttl:
/// 0`), only permanent slots are included. Spec: SL-12.
fn slots(snapshot: &Snapshot, leader: &str, sql: &SqlFacts) -> Map<String, Value> {
    let own = (slot_name(leader), sql.position());
    let position =
        |slot: &Slot| if slot.physical { slot.restart_lsn } else { slot.confirmed_flush_lsn };
    let slots = sql.slots.iter().map(|slot| (slot.name.clone(), position(slot)));
    let all = slots.filter(|(name, _)| *name != own.0).chain([own.clone()]);
    let for_members = snapshot.dynamic.member_slots_ttl_ms > 0;
    let shown = all.filter(|(name, _)| for_members || is_permanent(snapshot, name));
    shown.map(|(name, lsn)| (name, Value::from(lsn.0))).collect()
}

fn sync(cluster: &ClusterState) -> Option<Value> {
    let sync = cluster.sync.as_ref()?;
    let standbys = (!sync.sync_standby.is_empty()).then(|| sync.sync_standby.join(","));
    Some(json!({"leader": sync.leader, "quorum": sync.quorum, "sync_standby": standbys}))
}

fn failover(cluster: &ClusterState, request: &FailoverRequest) -> Value {
    let fields = [
        ("leader", &request.leader),
        ("member", &request.candidate),
        ("scheduled_at", &request.scheduled_at),
        ("site", &cluster.failover_site),
    ];
    let present = fields.into_iter().filter_map(|(key, value)| Some((key, value.as_deref()?)));
    present.map(|(key, value)| (key.to_owned(), Value::from(value))).collect::<Map<_, _>>().into()
}

/// Returns the member's addresses, its state, and its WAL positions if PostgreSQL responds.
pub fn member_value(snapshot: &Snapshot, id: RaftId, member: &Member) -> Value {
    let facts = snapshot.heard(id).map(|heard| &*heard.facts);
    let mut row = Map::new();
    row.insert("conn_url".into(), member.conn_url.as_str().into());
    row.insert("api_url".into(), member.api_url.as_str().into());
    row.insert("state".into(), facts.map_or("unknown", |facts| facts.state.text()).into());
    row.insert("role".into(), facts.map_or("uninitialized", |facts| facts.role.text()).into());
    row.insert("version".into(), super::PATRONI_VERSION.into());
    let tags = facts.map_or(&member.tags, |facts| &facts.tags).shown();
    if !tags.is_empty() {
        row.insert("tags".into(), tags.into());
    }
    if let Some(site) = member.site() {
        row.insert("site".into(), site.into());
    }
    if let Some(facts) = facts {
        of_facts(&mut row, facts);
    }
    Value::Object(row)
}

fn of_facts(row: &mut Map<String, Value>, facts: &Facts) {
    if let Some(url) = &facts.proxy_url {
        row.insert("proxy_url".into(), url.as_str().into());
    }
    if !facts.pending_restart.is_empty() {
        row.insert("pending_restart".into(), true.into());
        row.insert("pending_restart_reason".into(), facts.pending_restart.clone().into());
    }
    if let Some(sql) = valid_sql_facts(facts) {
        positions(row, sql);
    }
    if let Some(schedule) = &facts.scheduled_restart {
        row.insert("scheduled_restart".into(), schedule.clone());
    }
    if facts.paused {
        row.insert("pause".into(), true.into());
    }
}

fn positions(row: &mut Map<String, Value>, sql: &SqlFacts) {
    row.insert("xlog_location".into(), sql.position().0.into());
    if sql.in_recovery {
        row.insert("replay_lsn".into(), sql.replay_lsn.0.into());
        row.insert("receive_lsn".into(), sql.receive_lsn.0.into());
    }
    if let Some(state) = &sql.replication_state {
        row.insert("replication_state".into(), state.as_str().into());
    }
    if sql.timeline > 0 {
        row.insert("timeline".into(), sql.timeline.into());
    }
}
