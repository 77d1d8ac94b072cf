//! Builds the facts that a node publishes about itself, its PostgreSQL and the other site.
use crate::engine::context::Context;
use crate::model::daemon::Daemon;
use crate::model::host::Host;
use crate::model::remote_site::RemoteSite;
use crate::model::sort_order;
use crate::postgres::archive_recovery;
use crate::postgres::recovery::Blocker;
use crate::postgres::wal::lsn_of;
use crate::postgres::{Postgres, Sender};
use surus_pure::chart::Name;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::outage::Outage;
use surus_pure::cluster::facts::sql::{SqlFacts, SqlFailure, Walsender};
use surus_pure::cluster::facts::{Facts, RemoteFacts};
use surus_pure::cluster::failover::health::report::add_outage;
use surus_pure::cluster::failover::promotion_progress::has_declined;
use surus_pure::cluster::failover::wal_end;
use surus_pure::cluster::slots::logical::wanted;
use surus_pure::cluster::state::Purpose;
use surus_pure::node::status;
use surus_pure::postgres::guc::sync_standby_names;
use surus_pure::postgres::state::{PgState, Role};

/// The longest silence in ms for which a primary still lists a standby as streaming.
const SENDER_MS: Millis = 2500;
/// The longest silence in ms for which a standby still reports itself as streaming.
const STREAMS_MS: Millis = 1000;

/// Returns the current facts on which this node bases its local decisions.
pub fn own(host: &Host, sql: Option<SqlFacts>, remote: &RemoteSite, ctx: &Context) -> Facts {
    let published = host.daemon.as_ref().and_then(|daemon| daemon.published.as_deref());
    of(host, sql, remote, ctx).completed_from(published)
}

/// Returns the daemon's part of a report. `sql` is the result of its last poll. Decisions use
/// [`own`] instead.
pub fn of(host: &Host, sql: Option<SqlFacts>, remote: &RemoteSite, ctx: &Context) -> Facts {
    let postgres = &host.postgres;
    let (state, role) = state(postgres);
    let mut facts = Facts {
        raft_id: host.raft_id,
        name: host.name.clone(),
        serial: host.polls.facts_serial,
        has_postgres: !host.member.witness,
        state,
        role,
        postmaster_alive: postgres.runs(),
        data: postgres.data_directory(),
        copy: postgres.cluster().map_or(0, |cluster| cluster.copy),
        sort_order: sql.as_ref().and_then(|_| sort_order::report(host, &ctx.plan)).map(Box::new),
        sql,
        sql_failure: (host.query_fails && postgres.responds()).then(SqlFailure::default),
        pooler: host.daemon.as_ref().and_then(|daemon| daemon.pooler_facts.published()),
        tags: host.member.tags.clone(),
        config_version: host.daemon.as_ref().map_or(0, |it| it.core.cluster().config_version),
        node_state: host.state().map_or("starting", Name::text).to_owned(),
        phase: host.state().map(status::phase).unwrap_or_default(),
        paused: host.daemon.as_ref().is_some_and(|daemon| daemon.core.cluster().pause_is_active()),
        watchdog_failed: host.impairments.watchdog_failed,
        pre_promote_failed: declined(host, ctx).or(host.impairments.pre_promote_failed.clone()),
        leaving: host.daemon.as_ref().is_some_and(|daemon| daemon.requests.stop),
        bootstrap_ttl_ms: Some(ctx.plan.ttl_ms),
        begins_as_standby: ctx.plan.standby,
        logical_slots_ready: logical_slots_ready(host),
        slot_copies: host.disk.slots.known.report(),
        detached_at: host.daemon.as_ref().map_or(0, Daemon::detached_at),
        failed_timeline: host.daemon.as_ref().map_or(0, Daemon::failed_timeline),
        archived_histories: host.daemon.as_ref().and_then(|daemon| daemon.archived_histories),
        archive_progress: host.wal_files.progress.published(),
        remote: of_remote(host, remote, ctx).map(Box::new),
        ..Facts::default()
    };
    if host.daemon.as_ref().is_some_and(|it| wal_end::is_wanted(it.core.cluster(), &facts)) {
        let readable = postgres.cluster().filter(|_| !host.data_is_stuck(ctx));
        facts.wal_end =
            readable.map(|cluster| (cluster.wal.timeline(), lsn_of(postgres.flushed())));
    }
    if let Some(daemon) = &host.daemon {
        daemon.preparation.describe(&mut facts, host.local(ctx));
        if daemon.reloads > 0 && daemon.core.cluster().system_identifier().is_none() {
            facts.reloads = Some(daemon.reloads);
        }
    }
    if let Some(step) = ctx.long_step(host.at) {
        facts.step = Some(step.report(ctx.now));
    }
    if let Some(symptom) = host.daemon.as_ref().and_then(|daemon| daemon.health.1) {
        add_outage(&mut facts, Outage { symptom, error: String::new() });
    }
    facts
}

fn logical_slots_ready(host: &Host) -> usize {
    let known = &host.disk.slots.known;
    host.daemon.as_ref().map_or(0, |it| known.count_ready(&wanted(it.core.dynamic())))
}

fn declined(host: &Host, ctx: &Context) -> Option<String> {
    let daemon = host.daemon.as_ref()?;
    let (at, ttl_ms) = (daemon.pre_promote_failed?, daemon.core.dynamic().ttl_ms);
    has_declined(at, ttl_ms, host.local(ctx)).then(|| at.to_string())
}

pub fn state(postgres: &Postgres) -> (PgState, Role) {
    match &postgres.server {
        None => (PgState::Stopped, Role::Uninitialized),
        Some(s) if s.stopping || s.smart_shutdown.is_some() => (PgState::Stopping, Role::Replica),
        Some(s) if !s.accepts => (PgState::Starting, Role::Replica),
        Some(s) if s.in_recovery => (PgState::Running, Role::Replica),
        Some(_) => (PgState::Running, Role::Primary),
    }
}

/// Returns the current SQL facts of this node's PostgreSQL, or `None` if it does not respond.
pub fn sql(host: &Host, ctx: &Context) -> Option<SqlFacts> {
    let postgres = &host.postgres;
    let server = postgres.server.as_ref().filter(|_| postgres.responds())?;
    let cluster = postgres.cluster()?;
    let end = lsn_of(postgres.flushed());
    let recovers = server.in_recovery;
    let streams = server.streamed_at.is_some_and(|at| match server.upstream {
        Some(from) => ctx.outages.appears_open(from, at + STREAMS_MS, ctx.now),
        None => ctx.now < at + STREAMS_MS,
    });
    let replayed = lsn_of(server.replayed);
    let mut sql = SqlFacts {
        in_recovery: recovers,
        system_identifier: cluster.system_identifier.to_string(),
        postmaster_start_time: server.generation.to_string(),
        timeline: cluster.wal.timeline(),
        left: cluster.wal.history().last().copied(),
        flush_lsn: if recovers { Default::default() } else { end },
        // As in production, a standby reports no receive LSN until it has replayed its startup WAL.
        receive_lsn: if recovers && replayed == end { end } else { Default::default() },
        replay_lsn: if recovers { replayed } else { Default::default() },
        replication_state: match recovers && streams {
            true => Some(String::from("streaming")),
            false => archive_recovery::has_command(host).then(|| "in archive recovery".into()),
        },
        replay_paused: server.recovery.blocker() == Some(Blocker::Limits),
        replay_conflict: server.recovery.blocker() == Some(Blocker::Conflict),
        replication: walsenders(postgres, ctx),
        synchronous_standby_names: cluster.synchronous_standby_names.clone(),
        has_local_commits: ctx.plan.environment.local_commits && (!recovers || server.waits),
        names_are_ours: !cluster.synchronous_standby_names.is_empty(),
        has_own_standby_names: Some(false),
        slots: cluster.slots.rows(),
        redo_lsn: cluster.slots.redo_lsn,
        ..SqlFacts::default()
    };
    sql.account_for_local_wal(end);
    sql.beside_on = second_primary_timeline(host);
    let first = host.daemon.as_ref().and_then(|daemon| daemon.first_names.as_ref());
    sql.names_from_the_start = first.is_some_and(|first| sql.has_first_names(first));
    Some(sql)
}

/// Returns the timeline on which this copy accepted writes without ever holding its lease, or 0.
pub fn second_primary_timeline(host: &Host) -> u32 {
    let Some((copy, timeline)) = host.disk.beside else { return 0 };
    let Some(cluster) = host.postgres.cluster().filter(|it| it.copy == copy) else { return 0 };
    let mut history = cluster.wal.history();
    history.retain(|switch| switch.timeline < timeline);
    let has_led = host.daemon.as_ref().is_some_and(|daemon| {
        daemon.core.cluster().has_led(&host.name, &history, daemon.led_on() == timeline)
    });
    if has_led { 0 } else { timeline }
}

/// Returns the standbys that this server lists as streaming.
pub fn walsenders(postgres: &Postgres, ctx: &Context) -> Vec<Walsender> {
    let (Some(server), Some(cluster)) = (&postgres.server, postgres.cluster()) else {
        return Vec::new();
    };
    let wanted = sync_standby_names::read(&cluster.synchronous_standby_names);
    let fresh = server
        .senders
        .iter()
        .filter(|(from, s)| ctx.outages.appears_open(**from, s.seen_at + SENDER_MS, ctx.now));
    let sender = |(other, sender): (&usize, &Sender)| {
        let name = ctx.plan.name_of(*other);
        let is_synchronous = wanted.as_ref().is_some_and(|(_, names)| names.contains(&name));
        Walsender {
            application_name: name,
            state: String::from("streaming"),
            sync_state: String::from(if is_synchronous { "sync" } else { "async" }),
            flush_lsn: lsn_of(sender.flushed),
            ..Walsender::default()
        }
    };
    fresh.map(sender).collect()
}

/// Returns the facts about the other site, which a standby leader publishes while its lease is
/// valid. A member of a primary cluster publishes its last polls of the peers.
pub fn of_remote(host: &Host, remote: &RemoteSite, ctx: &Context) -> Option<RemoteFacts> {
    let Daemon { core, peer, .. } = host.daemon.as_ref()?;
    let Some(section) = &core.dynamic().standby_cluster else { return peer.report() };
    let lease = core.cluster().lease.as_ref().filter(|lease| lease.purpose == Purpose::Lead)?;
    core.live_lease(host.local(ctx)).filter(|(epoch, _)| *epoch == lease.epoch)?;
    if ctx.remote_hosts.leader().is_some() {
        return host.daemon.as_ref()?.remote.poll.clone();
    }
    let (address, config_version) = (section.address(), core.cluster().config_version);
    if section.host.is_none() {
        return Some(RemoteFacts { address, config_version, ..RemoteFacts::default() });
    }
    Some(poll_remote(remote, address, config_version))
}

pub fn poll_remote(remote: &RemoteSite, address: String, config_version: u64) -> RemoteFacts {
    if !remote.up {
        let problems = vec![String::from("the remote server does not respond")];
        return RemoteFacts { address, config_version, problems, ..Default::default() };
    }
    RemoteFacts {
        address: address.clone(),
        config_version,
        answered_by: Some(address),
        system_identifier: remote.identity().to_string(),
        timeline: remote.wal.timeline(),
        position: remote.wal.lsn(),
        server_version: 150_000,
        accepts_writes: Some(remote.writable),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::quiet_standby_cluster;

    /// As in production, the Raft log may show a lease long after its holder failed to renew it.
    #[test]
    fn standby_leader_reports_remote_only_while_lease_is_valid() {
        let (mut world, leader) = quiet_standby_cluster();
        let watches = |later: Millis| {
            world.ctx.now += later;
            of_remote(&world.hosts[leader], &world.remote, &world.ctx).is_some()
        };
        assert_eq!([0, 60_000].map(watches), [true, false]);
    }
}
