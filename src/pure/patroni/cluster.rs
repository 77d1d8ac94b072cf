//! Builds the responses of `GET /cluster` and `GET /history` from each member's latest known facts.
use serde_json::{Map, Value, json};

use super::admin::{pause, rollout};
use super::format::units::ago;
use super::snapshot::{Snapshot, valid_sql_facts};
use super::why::outage;
use super::{members, sites, standby};
use crate::cluster::RaftId;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::failover::phases::LeaderChange;
use crate::cluster::slots::cascade::{is_fed_by_archive, upstream_chain};
use crate::cluster::slots::logical::wanted;
use crate::cluster::slots::synchronization::streams_from_leader;
use crate::cluster::state::{ClusterState, FailoverRequest, Member};
use crate::postgres::state::PgState;
use crate::postgres::version::{Feature, Version};
use crate::view::ReceivedFacts;

/// Returns the body of `/cluster`. Its last key, `surus`, shows how recent the information is.
pub fn body(snapshot: &Snapshot) -> Value {
    // Clients that count members need to notice when one is down. Without a quorum, it is this node
    // that is cut off, so no member is omitted.
    let (members, silent): (Vec<_>, Vec<_>) = snapshot
        .members()
        .into_iter()
        .partition(|(_, _, heard)| heard.is_some() || !snapshot.fresh());
    let rows = |members: Vec<(RaftId, &Member, Option<&ReceivedFacts>)>| -> Vec<Value> {
        members.into_iter().map(|(_, member, heard)| row(snapshot, member, heard)).collect()
    };
    let mut body = Map::new();
    body.insert("members".into(), rows(members).into());
    if let Some(mut scheduled) =
        snapshot.view.cluster.failover.as_ref().and_then(scheduled_switchover)
    {
        if let Some(site) = &snapshot.view.cluster.failover_site {
            scheduled["site"] = site.as_str().into();
        }
        body.insert("scheduled_switchover".into(), scheduled);
    }
    if snapshot.view.cluster.pause_is_active() {
        body.insert("pause".into(), true.into());
    }
    body.insert("scope".into(), snapshot.config.scope.as_str().into());
    let sites = sites::losses(snapshot);
    if !sites.is_empty() {
        body.insert("sites".into(), json!(sites));
    }
    let mut own = own(snapshot);
    own["silent_members"] = rows(silent).into();
    body.insert("surus".into(), own);
    Value::Object(body)
}

/// Returns `/history`, with one row `[timeline, lsn, reason, timestamp, new leader]` per promotion.
pub fn history(snapshot: &Snapshot) -> Value {
    let rows = snapshot.view.cluster.history.iter();
    rows.map(|row| json!([row.timeline, row.lsn.0, row.reason, row.timestamp, row.new_leader]))
        .collect()
}

/// Returns the body of `/leader-changes`: the recent leader changes, with the time of each phase in
/// ms since the previous leader's last heartbeat. A phase that was not observed is null.
pub fn leader_changes(snapshot: &Snapshot) -> Value {
    let cluster = &snapshot.view.cluster;
    let change = |(index, change): (usize, &LeaderChange)| {
        let phases: Map<String, Value> =
            change.phases.named().into_iter().map(|(name, at)| (name.into(), at.into())).collect();
        let left = change.left.map(|left| (left.timeline, left.at.0));
        let left = left.or_else(|| unobserved_switch_point(cluster, index));
        json!({"epoch": change.epoch, "leader": change.leader, "timeline": left.map(|left| left.0),
            "lsn": left.map(|left| left.1), "phases_ms": phases})
    };
    cluster.leader_changes.iter().enumerate().map(change).collect()
}

/// Returns the switch point of a leader change whose arbiter saw the promotion before the new
/// timeline. It is that of the leader's history row between the neighboring changes.
fn unobserved_switch_point(cluster: &ClusterState, index: usize) -> Option<(u32, u64)> {
    let changes = &cluster.leader_changes;
    let timeline = |change: &LeaderChange| change.left.map(|left| left.timeline);
    let known = changes[..index].iter().rposition(|change| change.left.is_some());
    let after = known.and_then(|known| timeline(&changes[known])).unwrap_or(0);
    let before = changes[index + 1..].iter().find_map(timeline).unwrap_or(u32::MAX);
    let leader = &changes[index].leader;
    let unobserved = &changes[known.map_or(0, |known| known + 1)..index];
    let earlier = unobserved.iter().filter(|change| change.leader == *leader).count();
    let rows = cluster.history.iter().filter(|row| after < row.timeline && row.timeline < before);
    let row = rows.filter(|row| row.new_leader == *leader).nth(earlier)?;
    Some((row.timeline, row.lsn.0))
}

fn row(snapshot: &Snapshot, member: &Member, heard: Option<&ReceivedFacts>) -> Value {
    let facts = heard.map(|heard| &*heard.facts);
    let sql = facts.and_then(valid_sql_facts);
    let leads = snapshot.leader() == Some(member.name.as_str());
    let mut row = Map::new();
    let mut put = |key: &str, value: Value| row.insert(key.to_owned(), value);
    put("name", member.name.as_str().into());
    put("role", role(snapshot, member, leads, sql).into());
    let writes = leads && !snapshot.in_standby_cluster();
    let shown = if writes && facts.is_some_and(is_being_promoted) {
        "promoting".into()
    } else {
        state(facts, writes)
    };
    put("state", shown.into());
    put("api_url", member.api_url.as_str().into());
    if let Some(at) = member.host_port() {
        put("host", at.host.into());
        put("port", at.port.into());
    }
    if let Some(timeline) = sql.map(|sql| sql.timeline).filter(|timeline| *timeline > 0) {
        put("timeline", timeline.into());
    }
    optional_fields(&mut row, member, facts);
    if !leads {
        positions(&mut row, snapshot, sql);
    }
    Value::Object(row)
}

/// Clients must not treat a member that is being promoted as the primary until it accepts writes.
pub fn is_being_promoted(facts: &Facts) -> bool {
    match valid_sql_facts(facts) {
        Some(sql) => sql.in_recovery,
        None => facts.phase == Phase::Promoting,
    }
}

/// Adds the optional fields, which most members do not have.
fn optional_fields(row: &mut Map<String, Value>, member: &Member, facts: Option<&Facts>) {
    if let Some(facts) = facts.filter(|facts| !facts.pending_restart.is_empty()) {
        row.insert("pending_restart".into(), true.into());
        row.insert("pending_restart_reason".into(), facts.pending_restart.clone().into());
    }
    if let Some(schedule) = facts.and_then(|facts| facts.scheduled_restart.as_ref()) {
        row.insert("scheduled_restart".into(), schedule.clone());
    }
    let tags = facts.map_or(&member.tags, |facts| &facts.tags).shown();
    if !tags.is_empty() {
        row.insert("tags".into(), tags.into());
    }
    if let Some(site) = member.site() {
        row.insert("site".into(), site.into());
    }
}

/// Returns the member's role. A leader whose cluster is becoming a standby cluster is reported as
/// `leader` until it has stopped accepting writes.
fn role(snapshot: &Snapshot, member: &Member, leads: bool, sql: Option<&SqlFacts>) -> &'static str {
    let writes = sql.is_some_and(|sql| !sql.in_recovery);
    match (leads, snapshot.in_standby_cluster() && !writes) {
        (true, false) => "leader",
        (true, true) => "standby_leader",
        (false, _) => snapshot.sync_duty(&member.name).map_or("replica", |duty| duty.text()),
    }
}

/// Returns a member's state as shown in `/cluster`, or `unknown` if no facts have arrived for ttl.
/// A member that accepts writes has no replication state, but a standby leader does.
pub fn state(facts: Option<&Facts>, writes: bool) -> String {
    let Some(facts) = facts else {
        return "unknown".to_owned();
    };
    let streams = valid_sql_facts(facts).and_then(|sql| sql.replication_state.as_deref());
    match streams.filter(|_| !writes) {
        Some(state) => state.to_owned(),
        None => facts.state.text().to_owned(),
    }
}

/// Adds each kind of LSN and its lag in bytes. Both are the text `unknown` if the LSN is unknown.
fn positions(row: &mut Map<String, Value>, snapshot: &Snapshot, sql: Option<&SqlFacts>) {
    let leader = snapshot.leader_lsn();
    let pairs = [
        ("receive_lag", "receive_lsn", sql.map(|sql| sql.receive_lsn)),
        ("replay_lag", "replay_lsn", sql.map(|sql| sql.replay_lsn)),
        ("lag", "lsn", sql.map(SqlFacts::position)),
    ];
    for (lag, lsn, position) in pairs {
        let known = position.filter(|lsn| lsn.0 > 0);
        let shared = sql.zip(known).map(|(sql, lsn)| snapshot.shared_position(sql, lsn));
        let bytes = shared.map_or("unknown".into(), |lsn| Value::from(leader.since(lsn)));
        row.insert(lag.into(), bytes);
        row.insert(lsn.into(), known.map_or("unknown".into(), |lsn| lsn.to_string().into()));
    }
}

fn scheduled_switchover(request: &FailoverRequest) -> Option<Value> {
    let mut scheduled = Map::new();
    scheduled.insert("at".into(), request.scheduled_at.as_deref()?.into());
    if let Some(leader) = &request.leader {
        scheduled.insert("from".into(), leader.as_str().into());
    }
    if let Some(candidate) = &request.candidate {
        scheduled.insert("to".into(), candidate.as_str().into());
    }
    Some(Value::Object(scheduled))
}

/// Returns the Surus-specific part of the body: the responding node, whether a majority confirms
/// the arbiter, and what each member is doing.
fn own(snapshot: &Snapshot) -> Value {
    let raft = &snapshot.view.raft;
    let age = |at: u64| snapshot.now.saturating_sub(at) / 1000;
    let quorum_age = (raft.quorum_at > 0).then(|| age(raft.quorum_at));
    let members: Map<String, Value> = snapshot
        .view
        .cluster
        .members
        .iter()
        .map(|(id, member)| (member.name.clone(), member_extra(snapshot, *id, member)))
        .collect();
    let mut own = json!({"node": snapshot.config.name, "initialize": snapshot.view.cluster.initialize_key(),
        "quorum": snapshot.fresh(), "quorum_age_s": quorum_age, "votes": members::votes(snapshot),
        "members": members});
    if let Some((phase, since)) = switchover_phase(snapshot) {
        own["switchover"] = json!({"phase": phase, "since": since});
    }
    let cluster = &snapshot.view.cluster;
    if snapshot.unlocked()
        && let Some(outage) = outage::current(snapshot, false)
    {
        if snapshot.fresh() && cluster.system_identifier().is_some() {
            own["no_leader"] = outage.description.as_str().into();
        }
        own["no_leader_members"] = json!(outage.members);
        own["no_leader_remedy"] = outage.remedy.into();
    }
    let second = pause::second_primaries(snapshot);
    if !second.is_empty() {
        own["parallel_primaries"] = second.iter().map(ToString::to_string).collect();
    }
    if let Some(leader) = snapshot.view.cluster.resume_waits_for() {
        own["resume_waits_for"] = leader.into();
    }
    if let Some(text) = snapshot.without_synchronous() {
        own["no_synchronous"] = text.into();
    }
    if let Some(restart) = rollout::body(snapshot) {
        own["rollout"] = restart;
    }
    if let Some(waiting) = &snapshot.view.joining {
        own["joining"] = waiting.as_str().into();
    }
    if let Some(remote) = standby::own(snapshot) {
        own["standby"] = remote;
    }
    if let Some(failure) = &snapshot.view.cluster.initialize_failure {
        own["initialize_failure"] = serde_json::to_value(failure).unwrap_or_default();
    }
    snapshot.redact_output(own)
}

/// Returns a description of the current step of a leader change, or `None` if no change is in
/// progress. The second value is the time since the member started that step, if it reports one.
/// Clients may compare the descriptions, so do not reword them.
fn switchover_phase(snapshot: &Snapshot) -> Option<(String, Option<String>)> {
    let cluster = &snapshot.view.cluster;
    let Some(lease) = &cluster.lease else {
        let chosen = || (String::from("the next leader is chosen"), None);
        return cluster.failover_in_force.then(chosen);
    };
    let (name, heard) = (cluster.name_of(lease.holder)?, snapshot.heard(lease.holder)?);
    let step = match (heard.facts.phase, heard.facts.state) {
        (Phase::Promoting, _) => "is promoted",
        (Phase::Demoting, PgState::Running) => "waits until its successor has caught up",
        (Phase::Demoting, PgState::Stopping) => "stops PostgreSQL",
        (Phase::Demoting, _) => "gives the lease back",
        _ => return None,
    };
    let phase_ms = Some(heard.facts.phase_ms).filter(|ms| *ms > 0);
    let since = phase_ms.map(|ms| ago(snapshot.now.saturating_sub(heard.heard_at) + ms));
    Some((format!("{name} {step}"), since))
}

fn member_extra(snapshot: &Snapshot, id: u64, member: &Member) -> Value {
    let mut extra = json!({"api_url": member.api_url, "version": member.version});
    extra["vote"] = snapshot.view.raft.voters.contains(&id).into();
    if member.witness {
        extra["witness"] = true.into();
    }
    if member.left {
        extra["left"] = true.into();
    }
    let Some(heard) = snapshot.view.facts.get(&id) else {
        return extra;
    };
    let heard_age =
        if id == snapshot.view.own_id { 0 } else { snapshot.now.saturating_sub(heard.heard_at) };
    extra["heard_s_ago"] = (heard_age / 1000).into();
    extra["paused"] = heard.facts.paused.into();
    extra["node_state"] = heard.facts.node_state.as_str().into();
    extra["sentence"] = heard.facts.sentence.as_str().into();
    if let Some(failure) = &heard.facts.sql_failure {
        extra["sql_failure"] = failure.text.as_str().into();
    }
    if let Some(certificate) = &heard.facts.certificate {
        extra["certificate"] = certificate.as_str().into();
    }
    if heard.facts.watchdog_failed {
        extra["watchdog_failed"] = true.into();
    }
    if !heard.facts.remarks.is_empty() {
        extra["remarks"] = heard.facts.remarks.clone().into();
    }
    let not_ready = slots_not_ready(snapshot, id, &heard.facts);
    if not_ready > 0 {
        extra["logical_slots_not_ready"] = not_ready.into();
        extra["slots_need_restart"] = slots_for_restart(snapshot, &heard.facts).into();
    }
    if let Some(recovery) = &heard.facts.recovery {
        extra["recovery"] = recovery.text().into();
    }
    if let Some(build) = &heard.facts.build {
        extra["build"] = serde_json::to_value(build).unwrap_or_default();
    }
    extra
}

/// Returns the names of the permanent logical slots that this replica gets only at its next
/// restart, which the operator must initiate.
fn slots_for_restart(snapshot: &Snapshot, facts: &Facts) -> Vec<String> {
    let sql = facts.sql.as_ref().filter(|_| !snapshot.dynamic.restarts_for_slots);
    let Some(sql) = sql else { return Vec::new() };
    let leader = snapshot.leader().and_then(|name| snapshot.heard(snapshot.id_of(name)?));
    let leaders = leader.and_then(|heard| heard.facts.sql.as_ref()).map_or(&[][..], |it| &it.slots);
    // Surus creates a missing slot with the `failover` property.
    let by_postgresql = |name: &str| {
        Version(sql.server_version).has(Feature::FAILOVER_SLOTS)
            && streams_from_leader(&snapshot.view.cluster, facts.raft_id)
            && leaders.iter().all(|slot| slot.name != name || slot.failover)
    };
    let names = wanted(snapshot.dynamic).into_iter().map(|(name, _)| name);
    let names = names.filter(|name| !by_postgresql(name));
    names.filter(|name| !sql.slots.iter().any(|slot| slot.name == *name)).collect()
}

/// Returns the number of permanent logical slots whose consumers could not continue on this replica
/// if it were promoted now.
fn slots_not_ready(snapshot: &Snapshot, id: RaftId, facts: &Facts) -> usize {
    let follows = valid_sql_facts(facts).is_some_and(|sql| sql.in_recovery);
    if !follows || facts.nofailover() {
        return 0;
    }
    match is_fed_by_archive(&upstream_chain(&snapshot.view.cluster, id)) {
        true => 0,
        false => wanted(snapshot.dynamic).len().saturating_sub(facts.logical_slots_ready),
    }
}
