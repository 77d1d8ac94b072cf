//! Builds the responses of `GET /cluster` and `GET /history` from each member's latest known facts.
use serde_json::{Map, Value, json};

use super::admin::switchover::{is_awaiting_clients, is_checkpointing};
use super::admin::{cutover, pause, rollout};
use super::bodies::cluster::{
    Cluster, Extension, FailedBootstrap, Lag, LeaderChange as ChangeStep, MemberDetails,
    MemberObstacle, Row, ScheduledSwitchover,
};
use super::format::units::ago;
use super::snapshot::{SUSPENDED, Snapshot, valid_sql_facts};
use super::{members, sites, standby_cluster};
use crate::cluster::RaftId;
use crate::cluster::facts::slot_copies::CopyState;
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::failover::phases::LeaderChange;
use crate::cluster::slots::cascade::{is_fed_by_archive, upstream_chain};
use crate::cluster::slots::logical::{followed, unready};
use crate::cluster::slots::synchronization::streams_from_leader;
use crate::cluster::state::{ClusterState, Member};
use crate::postgres::state::PgState;
use crate::postgres::version::{Feature, Version};
use crate::postgres::wal::lsn::Lsn;
use crate::view::ReceivedFacts;
use crate::why::diagnosis::diagnose;
use crate::why::{commit_remedy, outage};

/// Returns the body of `/cluster`. Its last key, `surus`, shows how recent the information is.
pub fn body(snapshot: &Snapshot) -> Value {
    let mut body = body_with_output(snapshot);
    // A row contains no output of a command, and its tags must stay as they are.
    let silent = body["surus"]["silent_members"].take();
    body["surus"] = snapshot.redact_output(body["surus"].take());
    body["surus"]["silent_members"] = silent;
    if snapshot.config.restapi.requires_authentication()
        && let Some(cutover) = body.pointer_mut("/surus/cutover").and_then(Value::as_object_mut)
    {
        cutover.shift_remove("findings");
    }
    body
}

/// Returns the body of `/why/cluster`, which also has the output of failed commands.
pub fn body_with_output(snapshot: &Snapshot) -> Value {
    // Clients that count members need to notice when one is down. Without a quorum, it is this node
    // that is cut off, so no member is omitted.
    let (members, silent): (Vec<_>, Vec<_>) = snapshot
        .members()
        .into_iter()
        .partition(|(_, _, heard)| heard.is_some() || !snapshot.fresh());
    let rows = |members: Vec<(RaftId, &Member, Option<&ReceivedFacts>)>| -> Vec<Row> {
        members.into_iter().map(|(_, member, heard)| row(snapshot, member, heard)).collect()
    };
    let cluster = &snapshot.view.cluster;
    let mut body = json!(Cluster {
        members: rows(members),
        scheduled_switchover: scheduled_switchover(cluster),
        pause: cluster.pause_is_active(),
        scope: snapshot.config.scope.clone(),
        sites: sites::losses(snapshot).iter().map(|loss| json!(loss)).collect(),
        surus: extension(snapshot),
    });
    body["surus"]["silent_members"] = json!(rows(silent));
    body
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

/// Returns the member with the leader's role. In a pause, the last leader keeps accepting writes
/// without a majority, which only its own node can know.
fn shown_leader<'a>(snapshot: &Snapshot<'a>) -> Option<&'a str> {
    let cluster = &snapshot.view.cluster;
    let keeps_writing = cluster.is_paused() && snapshot.primary_facts().is_some();
    let own = cluster.leader().filter(|name| keeps_writing && *name == snapshot.view.own_name);
    snapshot.leader().or(own)
}

fn row(snapshot: &Snapshot, member: &Member, heard: Option<&ReceivedFacts>) -> Row {
    let facts = heard.map(|heard| &*heard.facts);
    let sql = facts.and_then(valid_sql_facts);
    let leads = shown_leader(snapshot) == Some(member.name.as_str());
    let writes = leads && !snapshot.in_standby_cluster();
    let is_promoting = writes && facts.is_some_and(is_being_promoted);
    let (host, port) = member.host_port().map(|at| (at.host, at.port)).unzip();
    let reasons = facts.map(|facts| facts.pending_restart.clone()).unwrap_or_default();
    let tags = facts.map_or(&member.tags, |facts| &facts.tags).shown();
    let position =
        |of: fn(&SqlFacts) -> Lsn| (!leads).then(|| position(snapshot, facts, sql, of)).unzip();
    let (receive_lag, receive_lsn) = position(|sql| sql.receive_lsn);
    let (replay_lag, replay_lsn) = position(|sql| sql.replay_lsn);
    let (lag, lsn) = position(SqlFacts::position);
    Row {
        name: member.name.clone(),
        role: role(snapshot, member, leads, sql).into(),
        state: match is_promoting {
            true => "promoting".into(),
            false if member.name == snapshot.view.own_name && snapshot.is_suspended() => {
                SUSPENDED.into()
            }
            false => state(facts, writes),
        },
        api_url: member.api_url.clone(),
        host,
        port,
        timeline: sql.map(|sql| sql.timeline).filter(|timeline| *timeline > 0),
        pending_restart: !reasons.is_empty(),
        pending_restart_reason: reasons,
        scheduled_restart: facts.and_then(|facts| facts.scheduled_restart.clone()),
        tags: if tags.is_empty() { Value::Null } else { tags.into() },
        site: member.site().map(Into::into),
        receive_lag,
        receive_lsn,
        replay_lag,
        replay_lsn,
        lag,
        lsn,
    }
}

/// Clients must not treat a member that is being promoted as the primary until it accepts writes.
pub fn is_being_promoted(facts: &Facts) -> bool {
    match valid_sql_facts(facts) {
        Some(sql) => sql.in_recovery,
        None => facts.phase == Phase::Promoting,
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

/// Returns the lag in bytes and the LSN of one position. Both may be the text `unknown`.
fn position(
    snapshot: &Snapshot,
    facts: Option<&Facts>,
    sql: Option<&SqlFacts>,
    of: fn(&SqlFacts) -> Lsn,
) -> (Lag, String) {
    let sql = sql.filter(|sql| of(sql).0 > 0);
    let lag = sql.and_then(|sql| snapshot.lag(facts?, of(sql)));
    let lsn = sql.map_or_else(|| "unknown".into(), |sql| of(sql).to_string());
    (lag.map_or_else(|| Lag::Unknown("unknown".into()), Lag::Bytes), lsn)
}

fn scheduled_switchover(cluster: &ClusterState) -> Option<ScheduledSwitchover> {
    let request = cluster.failover.as_ref()?;
    Some(ScheduledSwitchover {
        at: request.scheduled_at.clone()?,
        from: request.leader.clone(),
        to: request.candidate.clone(),
        site: cluster.failover_site.clone(),
    })
}

/// Returns the Surus-specific part of the body: the responding node, whether a majority confirms
/// the arbiter, and what each member is doing.
fn extension(snapshot: &Snapshot) -> Extension {
    let (raft, cluster) = (&snapshot.view.raft, &snapshot.view.cluster);
    let details =
        |(id, member): (&RaftId, &Member)| (member.name.clone(), details(snapshot, *id, member));
    let outage = snapshot.unlocked().then(|| outage::current(snapshot, false)).flatten();
    let is_confirmed = snapshot.fresh() && cluster.system_identifier().is_some();
    let obstacle = |it: &outage::MemberReason| MemberObstacle {
        member: it.member.clone(),
        reason: it.reason.clone(),
        lag_bytes: it.lag_bytes,
    };
    Extension {
        node: snapshot.config.name.clone(),
        cluster_id: raft.cluster_id.clone(),
        initialize: cluster.initialize_key(),
        quorum: Some(snapshot.fresh()),
        quorum_age_s: (raft.quorum_at > 0)
            .then(|| snapshot.now.saturating_sub(raft.quorum_at) / 1000),
        votes: members::count_votes(snapshot),
        members: cluster.members.iter().map(details).collect(),
        switchover: switchover_phase(snapshot).map(|(phase, since)| ChangeStep { phase, since }),
        no_leader: outage.as_ref().filter(|_| is_confirmed).map(|it| it.description.clone()),
        no_leader_members: outage.as_ref().map(|it| it.members.iter().map(obstacle).collect()),
        no_leader_remedy: outage.map(|it| it.remedy),
        parallel_primaries: pause::second_primaries(snapshot)
            .iter()
            .map(ToString::to_string)
            .collect(),
        resume_waits_for: cluster.resume_waits_for().map(Into::into),
        no_synchronous: snapshot.without_synchronous().map(Into::into),
        no_synchronous_remedy: commit_remedy(snapshot).map(Into::into),
        defaults: cluster.safe_defaults,
        logical_slots: logical_slots(snapshot),
        rollout: rollout::status(snapshot),
        cutover: cutover::status(snapshot),
        joining: snapshot.view.joining.clone(),
        standby: standby_cluster::remote(snapshot),
        peers: cluster.known_peers().iter().map(|it| Vec::from_iter(it.hosts.clone())).collect(),
        initialize_failure: cluster.failed_creation().cloned().map(|it| FailedBootstrap {
            node: it.node,
            reason: it.reason,
            attempts: it.attempts,
            at: it.at,
        }),
        silent_members: Vec::new(),
    }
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
        (Phase::Demoting, PgState::Running) if is_checkpointing(snapshot) => "writes a checkpoint",
        (Phase::Demoting, _) if is_awaiting_clients(snapshot) => "waits for the client of a slot",
        (Phase::Demoting, PgState::Running) => "waits until its successor has caught up",
        (Phase::Demoting, PgState::Stopping) => "stops PostgreSQL",
        (Phase::Demoting, _) => "gives the lease back",
        _ => return None,
    };
    let phase_ms = Some(heard.facts.phase_ms).filter(|ms| *ms > 0);
    let since = phase_ms.map(|ms| ago(snapshot.now.saturating_sub(heard.heard_at) + ms));
    Some((format!("{name} {step}"), since))
}

fn details(snapshot: &Snapshot, id: RaftId, member: &Member) -> MemberDetails {
    let recorded = MemberDetails {
        api_url: member.api_url.clone(),
        version: member.version.clone(),
        vote: snapshot.view.raft.voters.contains(&id),
        witness: member.witness,
        left: member.left,
        diagnosis: diagnose(snapshot, id),
        ..MemberDetails::default()
    };
    let Some(heard) = snapshot.view.facts.get(&id) else { return recorded };
    let (facts, is_own) = (&heard.facts, id == snapshot.view.own_id);
    let not_ready = slots_not_ready(snapshot, id, facts);
    let differing = snapshot.view.cluster.differing_collations(facts);
    MemberDetails {
        heard_s_ago: Some(if is_own {
            0
        } else {
            snapshot.now.saturating_sub(heard.heard_at) / 1000
        }),
        paused: Some(facts.paused),
        node_state: Some(facts.node_state.as_str().into()),
        sentence: Some(facts.sentence.as_str().into()),
        sql_failure: facts.sql_failure.as_ref().map(|failure| failure.text.clone()),
        certificate: facts.certificate.clone(),
        watchdog_failed: facts.watchdog_failed,
        remarks: facts.remarks.clone(),
        logical_slots_not_ready: not_ready.len(),
        slots_need_restart: (!not_ready.is_empty()).then(|| slots_for_restart(snapshot, facts)),
        slots_without_copy: not_ready,
        differing_collations: Vec::from_iter(differing.into_iter().map(String::from)),
        recovery: facts.recovery.as_ref().map(|recovery| recovery.text()),
        build: facts.build.as_deref().cloned(),
        step: facts.step.filter(|_| snapshot.heard(id).is_some()),
        unarchived_wal: facts.unarchived_wal.clone().map(|(first, _)| first),
        ..recorded
    }
}

fn leaders_slots<'a>(snapshot: &Snapshot<'a>) -> &'a [Slot] {
    let leader = snapshot.leader().and_then(|name| snapshot.heard(snapshot.id_of(name)?));
    leader.and_then(|heard| heard.facts.sql.as_ref()).map_or(&[][..], |it| &it.slots)
}

fn logical_slots(snapshot: &Snapshot) -> Vec<String> {
    let slots = leaders_slots(snapshot).iter().filter(|slot| !slot.physical && !slot.temporary);
    slots.map(|slot| slot.name.clone()).collect()
}

/// Returns the names of the logical slots that this replica gets only at its next restart, which
/// the operator must initiate.
fn slots_for_restart(snapshot: &Snapshot, facts: &Facts) -> Vec<String> {
    let Some(sql) = &facts.sql else { return Vec::new() };
    let leaders = leaders_slots(snapshot);
    let awaits_operator = |name: &str| {
        !snapshot.dynamic.restarts_for_slots
            || facts.slot_copy(name) == Some(CopyState::AwaitsRestart)
    };
    // Surus creates a missing slot with the `failover` property.
    let by_postgresql = |name: &str| {
        Version(sql.server_version).has(Feature::FAILOVER_SLOTS)
            && streams_from_leader(&snapshot.view.cluster, facts.raft_id)
            && leaders.iter().all(|slot| slot.name != name || slot.failover)
    };
    let names = followed(snapshot.dynamic, leaders).into_iter().map(|(name, _)| name);
    let names = names.filter(|name| awaits_operator(name) && !by_postgresql(name));
    names.filter(|name| !sql.slots.iter().any(|slot| slot.name == *name)).collect()
}

/// Returns the names of the logical slots whose consumers could not continue on this replica if
/// it were promoted now.
fn slots_not_ready(snapshot: &Snapshot, id: RaftId, facts: &Facts) -> Vec<String> {
    let follows = valid_sql_facts(facts).is_some_and(|sql| sql.in_recovery);
    if !follows || facts.nofailover() {
        return Vec::new();
    }
    match is_fed_by_archive(&upstream_chain(&snapshot.view.cluster, id)) {
        true => Vec::new(),
        false => unready(facts, &followed(snapshot.dynamic, leaders_slots(snapshot))),
    }
}
