//! Builds a simulated cluster in the state that a dump recorded for a real cluster.
//!
//! The members, their conditions, the votes, lease, dynamic configuration, synchronous set, tags
//! and lag come from the dump. Clocks, network and disks are those of a fault-free simulation. Only
//! the end of the WAL, where members may differ, is modeled.
use super::condition::Condition;
use super::dump::{Dumped, DumpedMember};
use crate::engine::world::World;
use crate::model::disk::DurableLog;
use crate::model::guard::GuardProcess;
use crate::model::network::addr_of;
use crate::model::remote_site::REMOTE;
use crate::plan::Plan;
use crate::postgres::data_directory::{Cluster, Data};
use crate::postgres::wal::{RECORD_BYTES, Wal};
use surus_pure::cluster::state::{ClusterState, Member};
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::consensus::lease::MARGIN_MS;
use surus_pure::consensus::membership::founding::FoundingRecord;

/// The number of records that all members have in common.
const COMMON_RECORDS: usize = 200;
/// The largest simulated lag, in records.
const LAG_RECORDS_MAX: u64 = 200_000;

/// Returns a simulation in the dumped state, with randomness from `seed`.
pub(super) fn world(dumped: &Dumped, seed: u64) -> World {
    let wal = leader_wal(dumped);
    let state = simulated_state(dumped, &wal);
    let mut world = World::new(plan(dumped, &state, seed));
    let identity = state.system_identifier().and_then(|text| text.parse().ok());
    world.checks.cluster_id = Some(dumped.cluster_id.clone());
    world.checks.identity = identity;
    (world.checks.applied, world.checks.epoch) = (state.applied, state.epoch);
    world.checks.synchronous_epochs.extend(state.sync.as_ref().map(|_| state.epoch));
    for at in 0..dumped.members.len() {
        set_up_daemon(dumped, &mut world, at, &state);
        set_up_postgres(dumped, &mut world, at, &wal);
    }
    for (one, other) in &dumped.cuts {
        world.network.cut(*one, *other);
        world.network.cut(*other, *one);
    }
    (world.remote.system_identifier, world.remote.wal) = (identity.unwrap_or_default(), wal);
    world
}

fn plan(dumped: &Dumped, state: &ClusterState, seed: u64) -> Plan {
    let (dynamic, config) = (state.dynamic(), &dumped.config);
    let quiet = Plan::quiet(seed, dumped.members.len());
    let rewinds = config["postgresql"]["settings"]["use_pg_rewind"].as_bool();
    Plan {
        names: dumped.names(),
        config: state.config.clone().unwrap_or_default(),
        ttl_ms: state.lease.as_ref().map_or(dynamic.ttl_ms, |lease| lease.ttl_ms),
        loop_wait_ms: dynamic.loop_wait_ms.max(1),
        synchronous: state.sync.is_some(),
        standby: dumped.is_standby_cluster(),
        use_pg_rewind: rewinds.or(dynamic.postgresql.use_pg_rewind).unwrap_or(false),
        watchdog: config["watchdog"]["mode"] == "required",
        voters_max: config["raft"]["voters_max"].as_u64().map_or(quiet.voters_max, |n| n as usize),
        one_disk: true,
        silent_power_cuts: true,
        heal_at: Millis::MAX / 2,
        ..quiet
    }
}

/// Returns the number of real bytes for each simulated byte of lag. The same factor applies to
/// `maximum_lag_on_failover`, so that a lag beyond [`LAG_RECORDS_MAX`] stays on its side of it.
fn lag_scale(dumped: &Dumped) -> u64 {
    let most = dumped.members.iter().map(|member| member.lag_bytes).max().unwrap_or(0);
    let relevant = most.min(dumped.cluster.dynamic().maximum_lag_on_failover.saturating_mul(2));
    relevant.div_ceil(LAG_RECORDS_MAX * RECORD_BYTES).max(1)
}

fn lag_records(dumped: &Dumped, member: &DumpedMember) -> usize {
    member.lag_bytes.div_ceil(lag_scale(dumped) * RECORD_BYTES).min(LAG_RECORDS_MAX) as usize
}

/// Returns the WAL of the current or last leader at the time of the dump.
pub(super) fn leader_wal(dumped: &Dumped) -> Wal {
    let most = dumped.members.iter().map(|member| lag_records(dumped, member)).max().unwrap_or(0);
    let mut wal = Wal::default();
    (0..COMMON_RECORDS + most).for_each(|id| wal.push(dumped.timeline, 1_000_000_000 + id as u64));
    wal
}

/// Returns the replicated state with simulated addresses and WAL positions.
fn simulated_state(dumped: &Dumped, wal: &Wal) -> ClusterState {
    let mut state = dumped.cluster.clone();
    state.applied = state.applied.max(1);
    state.members.clear();
    for (at, member) in dumped.members.iter().enumerate() {
        let mut own = dumped.cluster.members[&member.id].clone();
        own.raft_addr = addr_of(at);
        own.conn_url = format!("postgres://10.0.0.{}:5432/postgres", at + 1);
        state.members.insert(member.id, own);
    }
    state.lease.take_if(|_| dumped.holder().is_none());
    // The verdicts record real WAL positions, which the lags already account for.
    state.decisions.iter_mut().for_each(|decision| decision.verdicts.clear());
    (state.status.timeline, state.status.optime) = (dumped.timeline, wal.lsn());
    let (limit, scale) = (state.dynamic().maximum_lag_on_failover, lag_scale(dumped));
    let mode = serde_json::json!(state.dynamic().synchronous_mode);
    if let Some(config) = state.config.as_mut().and_then(|config| config.as_object_mut()) {
        config.insert("maximum_lag_on_failover".into(), (limit / scale).into());
        // The default can depend on the files of the primary, which are not simulated.
        config.insert("synchronous_mode".into(), mode);
    }
    state
}

fn set_up_daemon(dumped: &Dumped, world: &mut World, at: usize, state: &ClusterState) {
    let votes = |wanted: bool| -> Vec<RaftId> {
        dumped.members.iter().filter(|it| it.votes == wanted).map(|it| it.id).collect()
    };
    let (member, host) = (&dumped.members[at], &mut world.hosts[at]);
    host.raft_id = member.id;
    host.disk.log = DurableLog::from_state(state, dumped.term, (votes(true), votes(false)));
    host.disk.founding_record =
        FoundingRecord { cluster_id: Some(dumped.cluster_id.clone()), ..FoundingRecord::default() };
    host.member = Member { left: false, ..state.members[&member.id].clone() };
    host.is_away = member.condition == Condition::Down;
}

fn set_up_postgres(dumped: &Dumped, world: &mut World, at: usize, wal: &Wal) {
    let (member, incarnation) = (&dumped.members[at], world.ctx.next_serial());
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let holds_lease = dumped.holder() == Some(at);
    let is_primary = holds_lease && !ctx.plan.standby;
    let lag = lag_records(dumped, member);
    if member.has_data {
        let mut own = wal.clone();
        own.truncate(wal.len() - lag);
        let sql = member.sql().filter(|sql| sql.names_are_ours);
        let names = sql.map(|sql| sql.synchronous_standby_names.clone());
        host.postgres.data = Data::Present(Cluster {
            clean: false,
            copy: member.facts.as_ref().map_or(0, |facts| facts.copy),
            synchronous_standby_names: names.unwrap_or_default(),
            ..Cluster::complete(world.checks.identity.unwrap_or_default(), own, !is_primary)
        });
    }
    let Condition::Running(impairments) = &member.condition else {
        // While the port is taken, every start fails, also that of a new replica.
        if member.condition != Condition::Down || !member.has_data {
            host.port_taken_until = Millis::MAX;
        }
        return;
    };
    (host.held_back, host.impairments) = (lag, impairments.clone());
    let upstream = if holds_lease { ctx.plan.standby.then_some(REMOTE) } else { dumped.holder() };
    host.postgres.start(!is_primary, upstream);
    if let Some(server) = &mut host.postgres.server {
        server.accepts = true;
        server.streamed_at = Some(ctx.now).filter(|_| !impairments.cannot_stream);
    }
    if let Some(lease) = dumped.cluster.lease.as_ref().filter(|_| is_primary) {
        let deadline = host.local(ctx) + lease.ttl_ms.saturating_sub(MARGIN_MS);
        host.guard.process = Some(GuardProcess::new(lease.epoch, deadline, incarnation));
        host.guard.set_timer(true, ctx);
    }
}
