//! Builds a simulated cluster in the state that a dump recorded for a real cluster.
//!
//! The members, votes, lease, dynamic configuration, synchronous set, tags, timelines and lag come
//! from the dump. Clocks, network and disks are those of a fault-free simulation. Only the end of
//! the WAL, where members may differ, is modeled.
use std::collections::BTreeMap;

use serde_json::Value;

use crate::engine::world::World;
use crate::model::disk::DurableLog;
use crate::model::guard::GuardProcess;
use crate::model::host::raft_id;
use crate::model::network::addr_of;
use crate::plan::Plan;
use crate::postgres::data_directory::{Cluster, Data};
use crate::postgres::wal::{RECORD_BYTES, Wal};
use surus_pure::cluster::RaftId;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::state::ClusterState;
use surus_pure::config::Dynamic;
use surus_pure::consensus::lease::MARGIN_MS;
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::problem::{Problem, problem};

/// The number of records that all members have in common.
const COMMON_RECORDS: u64 = 200;
/// The largest lag that affects the result, in records.
const LAG_RECORDS_MAX: u64 = 200_000;

/// The parts of a dump that the simulator needs.
#[derive(Clone, Debug)]
pub struct Dumped {
    pub cluster: ClusterState,
    pub cluster_id: String,
    /// The Raft term, at least 1.
    pub term: u64,
    /// The members, ordered by simulated node number.
    pub members: Vec<DumpedMember>,
    /// Notes for the user about aspects of the real cluster that are not simulated.
    pub left_out: Vec<String>,
}

/// One member as the dump shows it.
#[derive(Clone, Debug)]
pub struct DumpedMember {
    pub id: RaftId,
    pub name: String,
    pub votes: bool,
    /// The member's facts, or `None` if it did not report shortly before the dump.
    pub facts: Option<Facts>,
    /// The number of records by which the member lags the most advanced member.
    pub lag_records: u64,
}

impl Dumped {
    /// Parses the output of `surus dump --json`.
    ///
    /// # Errors
    /// Returns an error with the line and column of invalid JSON, or with the name of a missing
    /// part.
    pub fn parse(text: &str) -> Result<Dumped, Problem> {
        let dump: Value = serde_json::from_str(text).map_err(|error| {
            format!(
                "line {}, column {}: invalid or truncated JSON: {error}",
                error.line(),
                error.column()
            )
        })?;
        // The first of several dumps is from the queried node, which has the other nodes' facts.
        let dump = dump["dumps"].get(0).unwrap_or(&dump);
        let missing = |what: &str| problem!("the file is not a node's dump: {what}");
        let cluster = dump.get("cluster").ok_or_else(|| missing("`cluster` is missing"))?;
        let cluster: ClusterState = serde_json::from_value(cluster.clone())
            .map_err(|error| missing(&format!("`cluster`: {error}")))?;
        if cluster.system_identifier().is_none() {
            return Err("the dumped cluster is not initialized yet".into());
        }
        let heard: BTreeMap<RaftId, Facts> = facts(dump);
        let ids = |key: &str| -> Vec<RaftId> {
            let list = dump["raft"][key].as_array().into_iter().flatten();
            list.filter_map(Value::as_u64).collect()
        };
        let (voters, learners) = (ids("voters"), ids("learners"));
        if voters.is_empty() {
            return Err(missing("`raft.voters` is empty"));
        }
        let ahead = heard.values().filter_map(position).max().unwrap_or(0);
        let members: Vec<DumpedMember> = cluster
            .members
            .iter()
            .filter(|(id, _)| voters.contains(id) || learners.contains(id))
            .map(|(id, member)| DumpedMember {
                id: *id,
                name: member.name.clone(),
                votes: voters.contains(id),
                facts: heard.get(id).cloned(),
                lag_records: heard.get(id).and_then(position).map_or(0, |at| {
                    (ahead.saturating_sub(at)).div_ceil(RECORD_BYTES).min(LAG_RECORDS_MAX)
                }),
            })
            .collect();
        let left_out = left_out(dump, &cluster, &members);
        Ok(Dumped {
            cluster_id: dump["raft"]["cluster_id"].as_str().unwrap_or("dumped").to_owned(),
            term: dump["raft"]["term"].as_u64().unwrap_or(1).max(1),
            cluster,
            members,
            left_out,
        })
    }

    /// Returns the simulated node number of a member.
    pub fn number_of(&self, name: &str) -> Option<usize> {
        self.members.iter().position(|member| member.name == name)
    }

    /// Returns the member names, ordered by simulated node number.
    pub fn names(&self) -> Vec<String> {
        self.members.iter().map(|member| member.name.clone()).collect()
    }

    /// Returns the simulated node number of the lease holder.
    pub fn leader(&self) -> Option<usize> {
        let lease = self.cluster.lease.as_ref()?;
        self.members.iter().position(|member| member.id == lease.holder)
    }

    fn dynamic(&self) -> Dynamic {
        Dynamic::from_value(self.cluster.config.as_ref())
    }

    /// Returns a simulation in the dumped state, with randomness from `seed`.
    pub fn world(&self, seed: u64) -> World {
        let mut plan = Plan::quiet(seed, self.members.len());
        let dynamic = self.dynamic();
        plan.names = self.names();
        plan.config = self.cluster.config.clone().unwrap_or_default();
        plan.ttl_ms = self.cluster.lease.as_ref().map_or(dynamic.ttl_ms, |lease| lease.ttl_ms);
        plan.loop_wait_ms = dynamic.loop_wait_ms.max(1);
        plan.synchronous = self.cluster.sync.is_some();
        plan.heal_at = u64::MAX / 2;
        let mut world = World::new(plan);
        let state = self.simulated_state();
        for at in 0..self.members.len() {
            self.set_up_host(&mut world, at, &state);
        }
        world.checks.cluster_id = Some(self.cluster_id.clone());
        world.checks.identity = state.system_identifier().and_then(|text| text.parse().ok());
        (world.checks.applied, world.checks.epoch) = (state.applied, state.epoch);
        world.checks.synchronous_epochs.extend(state.sync.as_ref().map(|_| state.epoch));
        world
    }

    /// Returns the replicated state with simulated IDs and addresses.
    fn simulated_state(&self) -> ClusterState {
        let mut state = self.cluster.clone();
        state.applied = state.applied.max(1);
        state.members.clear();
        for (at, member) in self.members.iter().enumerate() {
            let mut own = self.cluster.members[&member.id].clone();
            own.raft_addr = addr_of(at);
            own.conn_url = format!("postgres://10.0.0.{}:5432/postgres", at + 1);
            state.members.insert(raft_id(at), own);
        }
        match self.leader() {
            Some(at) => {
                state.lease.iter_mut().for_each(|lease| lease.holder = raft_id(at));
            }
            None => state.lease = None,
        }
        state
    }

    fn set_up_host(&self, world: &mut World, at: usize, state: &ClusterState) {
        let votes = |wanted: bool| -> Vec<RaftId> {
            let of = self.members.iter().enumerate().filter(move |(_, m)| m.votes == wanted);
            of.map(|(number, _)| raft_id(number)).collect()
        };
        let log = DurableLog::from_state(state, self.term, (votes(true), votes(false)));
        let leads = self.leader() == Some(at);
        let incarnation = world.ctx.next_serial();
        let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
        host.disk.log = log;
        host.disk.founding_record = FoundingRecord {
            cluster_id: Some(self.cluster_id.clone()),
            ..FoundingRecord::default()
        };
        host.member = state.members[&raft_id(at)].clone();
        let member = &self.members[at];
        host.held_back = member.lag_records as usize;
        host.is_away = member.facts.is_none();
        let sql = member.facts.as_ref().and_then(|facts| facts.sql.as_ref());
        host.postgres.data = Data::Present(self.data(member, sql, leads));
        if host.is_away || sql.is_none() && !leads {
            return;
        }
        let upstream = self.leader().filter(|leader| *leader != at);
        host.postgres.start(!leads, upstream);
        if let Some(server) = &mut host.postgres.server {
            (server.accepts, server.streamed_at) = (true, Some(ctx.now));
        }
        if let Some(lease) = state.lease.as_ref().filter(|_| leads) {
            let deadline = host.local(ctx) + lease.ttl_ms.saturating_sub(MARGIN_MS);
            host.guard.process = Some(GuardProcess::new(lease.epoch, deadline, incarnation));
            host.guard.set_timer(true, ctx);
        }
    }

    fn data(&self, member: &DumpedMember, sql: Option<&SqlFacts>, leads: bool) -> Cluster {
        let newest = self.members.iter().filter_map(|m| m.facts.as_ref()?.sql.as_ref());
        let timeline = newest.map(|sql| sql.timeline).max().unwrap_or(1).max(1);
        let mut wal = Wal::default();
        let most = self.members.iter().map(|m| m.lag_records).max().unwrap_or(0);
        for id in 0..COMMON_RECORDS + most - member.lag_records {
            wal.push(timeline, 1_000_000_000 + id);
        }
        let identity = self.cluster.system_identifier().and_then(|text| text.parse().ok());
        Cluster {
            clean: false,
            copy: member.facts.as_ref().map_or(0, |facts| facts.copy),
            synchronous_standby_names: sql
                .map(|sql| sql.synchronous_standby_names.clone())
                .unwrap_or_default(),
            ..Cluster::complete(identity.unwrap_or_default(), wal, !leads)
        }
    }
}

fn facts(dump: &Value) -> BTreeMap<RaftId, Facts> {
    let heard = dump["facts"].as_object().into_iter().flatten();
    let read = |(id, heard): (&String, &Value)| {
        let facts = serde_json::from_value::<Facts>(heard["facts"].clone()).ok()?;
        Some((id.parse().ok()?, facts))
    };
    heard.filter_map(read).collect()
}

/// Returns the member's WAL position in bytes.
fn position(facts: &Facts) -> Option<u64> {
    let sql = facts.sql.as_ref()?;
    let at = if sql.in_recovery { sql.receive_lsn.max(sql.replay_lsn) } else { sql.flush_lsn };
    Some(at.0)
}

fn left_out(dump: &Value, cluster: &ClusterState, members: &[DumpedMember]) -> Vec<String> {
    let mut left_out = Vec::new();
    if dump["facts"].as_object().is_none_or(serde_json::Map::is_empty) {
        left_out.push(String::from(
            "the dump is from a stopped node, so every member is treated as down",
        ));
    }
    for member in members.iter().filter(|member| member.facts.is_none()) {
        left_out
            .push(format!("the dump has no report from {}, so it is treated as down", member.name));
    }
    let witnesses = cluster.members.values().filter(|member| member.witness);
    for witness in witnesses {
        left_out.push(format!("{} is a witness", witness.name));
    }
    if cluster.standby.is_some() {
        left_out.push(String::from(
            "the remote site that this standby cluster follows is a generic simulation",
        ));
    }
    left_out
}
