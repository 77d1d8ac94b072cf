//! Reads the state of a real cluster from the dump of one node or of all nodes.
use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value;

use super::condition::{Condition, Expected, has_data};
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::state::ClusterState;
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};
use surus_pure::stored::report::upgrade_report;

/// The parts of a dump that the simulator needs.
#[derive(Clone, Debug)]
pub(super) struct Dumped {
    pub cluster: ClusterState,
    pub cluster_id: String,
    /// The Raft term, at least 1.
    pub term: u64,
    /// The timeline of the current or last leader, at least 1.
    pub timeline: u32,
    /// The members, ordered by simulated node number.
    pub members: Vec<DumpedMember>,
    /// The pairs of running members that were not connected, lower node number first.
    pub cuts: BTreeSet<(usize, usize)>,
    /// The dumped node's configuration, which the simulation applies to every member.
    pub config: Value,
    /// The time in ms that the cluster gets to adapt to changed settings, or 0 if there are none.
    pub adaptation_ms: Millis,
}

/// One member as the dump shows it.
#[derive(Clone, Debug)]
pub(super) struct DumpedMember {
    pub id: RaftId,
    pub name: String,
    pub votes: bool,
    /// The member's last report, which may be old if the member is down.
    pub facts: Option<Facts>,
    pub condition: Condition,
    /// False if the member is known to have no usable copy of the data.
    pub has_data: bool,
    /// The amount of the leader's WAL that the member lacks, or 0 if it is unknown.
    pub lag_bytes: u64,
}

/// A member's last report, and whether the member was still running when the dump was taken.
struct Report {
    facts: Facts,
    is_current: bool,
}

impl Dumped {
    /// Parses the output of `surus dump --json`, with or without `--all`.
    ///
    /// # Errors
    /// Returns an error with the line and column of invalid JSON, or with the name of a missing
    /// part.
    pub(super) fn parse(text: &str) -> Result<Dumped, Problem> {
        let file: Value = serde_json::from_str(text).map_err(|error| {
            format!(
                "line {}, column {}: invalid or truncated JSON: {error}",
                error.line(),
                error.column()
            )
        })?;
        let dumps = file["dumps"].as_array().map_or(std::slice::from_ref(&file), Vec::as_slice);
        let newest = dumps.iter().rev().max_by_key(|dump| dump["cluster"]["applied"].as_u64());
        let dump = newest.ok_or_else(|| not_a_dump("`dumps` is empty"))?;
        let cluster = cluster(dump)?;
        let ids = |key: &str| -> Vec<RaftId> {
            let list = dump["raft"][key].as_array().into_iter().flatten();
            list.filter_map(Value::as_u64).collect()
        };
        let (voters, learners) = (ids("voters"), ids("learners"));
        let known = cluster.members.keys().copied();
        let ids: Vec<_> = known.filter(|id| voters.contains(id) || learners.contains(id)).collect();
        if !ids.iter().any(|id| voters.contains(id)) {
            return Err(not_a_dump("`raft.voters` lists no member"));
        }
        let ttl_ms = cluster.dynamic().ttl_ms;
        let reports = ids.iter().map(|id| (*id, report(dumps, *id, ttl_ms))).collect();
        let (timeline, members) = members(&cluster, reports, &voters);
        Ok(Dumped {
            cluster_id: dump["raft"]["cluster_id"].as_str().unwrap_or("dumped").to_owned(),
            term: dump["raft"]["term"].as_u64().unwrap_or(1).max(1),
            timeline,
            cuts: cuts(dumps, &members),
            config: dump["config"].clone(),
            adaptation_ms: 0,
            cluster,
            members,
        })
    }

    /// Returns the simulated node number of a member.
    pub(super) fn number_of(&self, name: &str) -> Option<usize> {
        self.members.iter().position(|member| member.name == name)
    }

    /// Returns the member names, ordered by simulated node number.
    pub(super) fn names(&self) -> Vec<String> {
        self.members.iter().map(|member| member.name.clone()).collect()
    }

    /// Returns the simulated node number of the lease holder.
    pub(super) fn holder(&self) -> Option<usize> {
        let lease = self.cluster.lease.as_ref()?;
        self.members.iter().position(|member| member.id == lease.holder)
    }

    /// Returns the lease holder if its PostgreSQL is running.
    pub(super) fn leader(&self) -> Option<usize> {
        self.holder().filter(|at| matches!(self.members[*at].condition, Condition::Running(_)))
    }

    pub(super) fn is_standby_cluster(&self) -> bool {
        self.cluster.only_follows(&self.cluster.dynamic())
    }
}

impl DumpedMember {
    pub(super) fn sql(&self) -> Option<&SqlFacts> {
        self.facts.as_ref()?.sql.as_ref()
    }
}

fn not_a_dump(reason: &str) -> Problem {
    problem!("the file is not a node's dump: {reason}")
}

fn cluster(dump: &Value) -> Result<ClusterState, Problem> {
    let cluster = dump.get("cluster").ok_or_else(|| not_a_dump("`cluster` is missing"))?;
    let cluster = ClusterState::deserialize(cluster)
        .map_err(|error| not_a_dump(&format!("`cluster`: {error}")))?;
    if cluster.system_identifier().is_none() {
        return Err("the dumped cluster is not initialized yet".into());
    }
    if cluster.cutover().is_some_and(|cutover| cutover.is_active()) {
        return Err("a restore or major upgrade is in progress; take a dump after its end".into());
    }
    Ok(cluster)
}

/// Returns true if the dump's node had no connection to the member `id`.
fn is_disconnected(dump: &Value, id: RaftId) -> bool {
    let mut peers = dump["raft"]["peers"].as_array().into_iter().flatten();
    peers.any(|peer| peer["id"] == id && peer["connected"] == false)
}

/// Returns the best report of a member in any of the dumps. A node keeps the last report of a peer
/// that has failed, so a report is current only if it is recent and its sender is connected.
fn report(dumps: &[Value], id: RaftId, ttl_ms: Millis) -> Option<Report> {
    let reports = dumps.iter().filter_map(|dump| {
        let heard = &dump["facts"][id.to_string()];
        let mut facts = Facts::deserialize(&heard["facts"]).ok()?;
        upgrade_report(&mut facts);
        let age_ms = dump["now_ms"].as_u64()?.saturating_sub(heard["heard_at"].as_u64()?);
        let is_own = dump["raft"]["id"] == id;
        let is_current = is_own || age_ms <= ttl_ms && !is_disconnected(dump, id);
        Some(((is_own, is_current, std::cmp::Reverse(age_ms)), Report { facts, is_current }))
    });
    reports.max_by_key(|(rank, _)| *rank).map(|(_, report)| report)
}

fn cuts(dumps: &[Value], members: &[DumpedMember]) -> BTreeSet<(usize, usize)> {
    let running = || members.iter().enumerate().filter(|(_, it)| it.condition != Condition::Down);
    let mut cuts = BTreeSet::new();
    for dump in dumps {
        let Some((at, _)) = running().find(|(_, it)| dump["raft"]["id"] == it.id) else { continue };
        let others = running().filter(|(other, it)| *other != at && is_disconnected(dump, it.id));
        cuts.extend(others.map(|(other, _)| (at.min(other), at.max(other))));
    }
    cuts
}

/// Returns the timeline and the end of the WAL of the current or last leader.
fn leader_position(
    cluster: &ClusterState,
    leader: Option<&SqlFacts>,
    all: &[&Facts],
) -> (u32, Lsn) {
    if let Some(sql) = leader {
        return (sql.timeline.max(1), sql.position());
    }
    let remembered = all.iter().map(|facts| facts.derived.last_leader().binding(cluster));
    let last = remembered.max_by_key(|it| (it.epoch, it.on, it.at)).unwrap_or_default();
    let servers = || all.iter().filter_map(|facts| facts.sql.as_ref());
    let timeline = match last.on.max(cluster.status.timeline) {
        known if known > 0 && !cluster.only_follows(&cluster.dynamic()) => known,
        _ => servers().map(|sql| sql.timeline).max().unwrap_or(1).max(1),
    };
    let positions = servers().filter(|sql| sql.timeline == timeline).map(SqlFacts::position);
    (timeline, positions.fold(last.optime(cluster, &last.timelines(cluster)), Lsn::max))
}

/// Returns the cluster's timeline and its members.
fn members(
    cluster: &ClusterState,
    reports: Vec<(RaftId, Option<Report>)>,
    voters: &[RaftId],
) -> (u32, Vec<DumpedMember>) {
    let holder = cluster.lease.as_ref().map(|lease| lease.holder);
    let is_standby_cluster = cluster.only_follows(&cluster.dynamic());
    let all: Vec<&Facts> = reports.iter().filter_map(|(_, it)| Some(&it.as_ref()?.facts)).collect();
    let leader = reports.iter().find(|(id, _)| Some(*id) == holder).and_then(|(_, it)| it.as_ref());
    let leader = leader.filter(|it| it.is_current).and_then(|it| it.facts.sql.as_ref());
    let leader = leader.filter(|sql| sql.in_recovery == is_standby_cluster);
    let (timeline, end) = leader_position(cluster, leader, &all);
    let system_identifier = cluster.system_identifier().unwrap_or_default();
    let member = |(id, report): &(RaftId, Option<Report>)| {
        let (record, holds_lease) = (&cluster.members[id], Some(*id) == holder);
        let facts = report.as_ref().map(|report| &report.facts);
        let expected = Expected {
            cluster,
            system_identifier,
            timeline,
            in_recovery: is_standby_cluster || !holds_lease,
            streams: leader.is_some() && !holds_lease,
        };
        let current = facts.filter(|_| report.as_ref().is_some_and(|report| report.is_current));
        // Two members' reports are from different times, so the leader's view is more accurate.
        let senders = leader.into_iter().flat_map(|sql| &sql.replication);
        let senders = senders.filter(|it| it.application_name == record.name);
        let flushed = senders.map(|it| it.flush_lsn).filter(|lsn| *lsn > Lsn(0)).min();
        let position = flushed.or(facts.and_then(|it| it.sql.as_ref()).map(SqlFacts::position));
        DumpedMember {
            id: *id,
            name: record.name.clone(),
            votes: voters.contains(id),
            facts: facts.cloned(),
            condition: Condition::of(record, current, &expected),
            has_data: !record.witness && facts.is_none_or(|it| has_data(it, system_identifier)),
            lag_bytes: position.filter(|_| !holds_lease).map_or(0, |at| end.since(at)),
        }
    };
    (timeline, reports.iter().map(member).collect())
}
