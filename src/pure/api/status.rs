//! Builds the response of `GET /patroni`, which is also the body of every health check. It
//! describes one node, with the keys in Patroni's order.
//!
//! Flags that are false are omitted. The last key, `surus`, is a Surus extension.
use serde_json::{Map, Value, json};

use super::PATRONI_VERSION;
use super::admin::restart;
use super::bodies::status::{Extension, Identity, Sender, Status, Xlog};
use super::format::units::{ago, seconds};
use super::snapshot::{Snapshot, SyncDuty};
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::{Millis, RaftId};
use crate::view::Promises;

pub fn body(snapshot: &Snapshot) -> Value {
    let (sql, facts, tags) = (snapshot.sql(), snapshot.facts(), snapshot.tags());
    let duty = sql.and_then(|_| snapshot.own_sync_duty());
    let reasons = facts.map(|facts| facts.pending_restart.clone()).unwrap_or_default();
    let schedule = facts.and_then(|facts| facts.scheduled_restart.as_ref());
    let mut body = json!(Status {
        state: snapshot.state_text().into(),
        postmaster_start_time: sql.map(|sql| sql.postmaster_start_time.clone()),
        role: snapshot.role().text().into(),
        server_version: sql.map(|sql| sql.server_version),
        xlog: sql.map(xlog),
        sync_standby: matches!(duty, Some(SyncDuty::Sync)),
        quorum_standby: matches!(duty, Some(SyncDuty::Quorum)),
        timeline: sql.map(|sql| sql.timeline).filter(|timeline| *timeline > 0),
        replication_state: sql
            .filter(|it| it.in_recovery)
            .and_then(|it| it.replication_state.clone()),
        replication: sql.iter().flat_map(|sql| &sql.replication).map(walsender).collect(),
        cluster_unlocked: snapshot.unlocked(),
        pause: snapshot.view.cluster.pause_is_active(),
        failsafe_mode_is_active: snapshot.view.lease.failsafe,
        dcs_last_seen: snapshot.view.raft.quorum_at_epoch_s,
        tags: if tags.is_empty() { Value::Null } else { tags.into() },
        site: snapshot.config.tags.site().map(Into::into),
        database_system_identifier: system_identifier(snapshot),
        pending_restart: !reasons.is_empty(),
        pending_restart_reason: reasons,
        patroni: Some(Identity {
            version: PATRONI_VERSION.into(),
            scope: snapshot.config.scope.clone(),
            name: snapshot.config.name.clone(),
        }),
        scheduled_restart: schedule.map(restart::without_start_time),
        watchdog_failed: facts.is_some_and(|facts| facts.watchdog_failed),
        surus: Some(extension(snapshot)),
    });
    body["surus"] = snapshot.redact_output(body["surus"].take());
    body
}

fn xlog(sql: &SqlFacts) -> Xlog {
    if !sql.in_recovery {
        return Xlog::Primary { location: sql.flush_lsn.0 };
    }
    let received = if sql.receive_lsn.0 > 0 { sql.receive_lsn } else { sql.replay_lsn };
    Xlog::Standby {
        received_location: Some(received.0),
        replayed_location: Some(sql.replay_lsn.0),
        replayed_timestamp: sql.replay_timestamp.clone(),
        paused: Some(sql.replay_paused),
    }
}

fn walsender(row: &Walsender) -> Sender {
    Sender {
        usename: Some(row.usename.clone()),
        application_name: row.application_name.clone(),
        client_addr: row.client_addr.clone(),
        state: Some(row.state.clone()),
        sync_state: Some(row.sync_state.clone()),
        sync_priority: Some(row.sync_priority),
    }
}

/// Returns the system identifier from PostgreSQL, or else from the data directory, or else from the
/// replicated state.
pub fn system_identifier(snapshot: &Snapshot) -> Option<String> {
    use crate::cluster::facts::DataDirectory::Present;
    let sql = snapshot.sql().map(|sql| sql.system_identifier.as_str()).filter(|id| !id.is_empty());
    let data = snapshot.facts().and_then(|facts| match &facts.data {
        Present { system_identifier, .. } => Some(system_identifier.as_str()),
        _ => None,
    });
    sql.or(data).or(snapshot.view.cluster.system_identifier()).map(str::to_owned)
}

/// Returns the Surus extension, which includes the node flow's state, its status message, the lease
/// deadline and any running build.
fn extension(snapshot: &Snapshot) -> Extension {
    let (facts, view) = (snapshot.facts(), snapshot.view);
    let deadline = view.lease.deadline.filter(|_| snapshot.lease());
    Extension {
        version: env!("CARGO_PKG_VERSION").into(),
        node_state: facts.map_or("", |facts| facts.node_state.as_str()).into(),
        sentence: snapshot.local.sentence.clone(),
        lease_deadline_ms: deadline.map(|deadline| deadline.saturating_sub(snapshot.now)),
        failsafe: view.lease.promises.as_ref().map(|promises| failsafe(snapshot, promises)),
        standby: super::standby_cluster::remote(snapshot).filter(|_| snapshot.lease()),
        watchdog: facts.filter(|facts| facts.has_postgres).map(|_| watchdog(snapshot)),
        cluster_id: view.raft.cluster_id.clone(),
        joining: view.joining.clone(),
        witness: facts.is_some_and(|facts| !facts.has_postgres),
        sql_failure: facts.and_then(|facts| Some(facts.sql_failure.as_ref()?.text.clone())),
        recovery: json!(facts.and_then(|facts| facts.recovery.as_ref())),
        apply_delay_ms: facts.and_then(|it| it.sql.as_ref()).map_or(0, |sql| sql.apply_delay_ms),
        initialize_failure: json!(view.cluster.failed_creation()),
        build: facts.and_then(|facts| facts.build.as_deref().cloned()),
        step: facts.and_then(|facts| facts.step),
    }
}

/// Returns the promises on which this leader relies without an arbiter, and the members whose
/// promises are missing.
fn failsafe(snapshot: &Snapshot, promises: &Promises) -> Value {
    let name = |id: &RaftId| snapshot.view.cluster.name_of(*id).unwrap_or("?").to_owned();
    let until = |at: &Millis| format!("until {}", seconds(at.saturating_sub(snapshot.now)));
    let promised = promises.until.iter().map(|(id, at)| (name(id), Value::from(until(at))));
    json!({"active": promises.since.is_some() && snapshot.lease(),
        "since": promises.since.map(|at| ago(snapshot.now.saturating_sub(at))),
        "promised": promised.collect::<Map<String, Value>>(),
        "missing": promises.missing.iter().map(name).collect::<Vec<_>>()})
}

/// Returns the status of the kernel watchdog: whether it is active, and if not, why.
fn watchdog(snapshot: &Snapshot) -> Value {
    let seen = &snapshot.local.watchdog;
    let fed_s_ago = seen.fed_at.map(|at| snapshot.now.saturating_sub(at) / 1000);
    json!({"mode": seen.mode, "device": seen.device, "timeout_s": seen.timeout_s,
        "open": seen.fed_at.is_some(), "fed_s_ago": fed_s_ago, "problem": seen.problem})
}
