//! Checks I-QC-2, a stronger form of P2: a leader chosen now would have every protected commit,
//! regardless of which members respond.
//!
//! A run exercises only one set of responding members at a time. This check therefore tries every
//! subset of members when a lease ends, and during a lease as soon as fewer standbys have a commit
//! than the Raft log claims.
use crate::driver::facts;
use crate::engine::world::{World, newest};
use crate::model::client::Commit;
use crate::model::host::Host;
use surus_pure::cluster::RaftId;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::state::{ClusterState, Sync};

/// The largest cluster for which every subset of members is tried.
const MEMBERS_MAX: usize = 9;

struct Member<'a> {
    id: RaftId,
    /// The facts that the member would report.
    facts: Facts,
    /// A protected commit that the member lacks.
    lacks: Option<&'a Commit>,
}

/// Runs the check when the Raft log has ended a lease, because the next leader may then be chosen.
pub fn lease_ended(world: &World) -> Option<String> {
    let cluster = newest(&world.hosts)?.cluster();
    if cluster.lease.is_none() { lacks_a_commit(world) } else { None }
}

/// Runs the check when a synchronous leader has acknowledged a protected commit. A leader without
/// the commit can be chosen only if too few standbys have it.
pub fn acknowledged(world: &World, at: usize) -> Option<String> {
    let last = world.client.commits.last().filter(|commit| commit.node == at)?;
    let state = world.checks.state.as_ref()?;
    let lease = state.lease.as_ref().filter(|lease| lease.epoch == last.epoch)?;
    let sync = state.sync.as_ref().filter(|_| lease.holder == world.hosts[at].raft_id)?;
    let have = sync.sync_standby.iter().filter(|name| may_have(world, sync, name, last)).count();
    if have + sync.quorum as usize >= sync.sync_standby.len() {
        return None;
    }
    lacks_a_commit(world)
}

/// Returns false if the standby lacks the commit. A different copy under the same name is ignored,
/// because the cluster does not rely on it.
fn may_have(world: &World, sync: &Sync, name: &str, commit: &Commit) -> bool {
    let host = world.hosts.iter().find(|host| host.name == name);
    let copy = host.and_then(|host| host.postgres.cluster());
    let known = sync.copies.get(name);
    let copy = copy.filter(|copy| known.is_none_or(|known| *known == copy.copy));
    copy.is_none_or(|copy| commit.is_in(&copy.wal))
}

/// Reports the first member that lacks a protected commit and would be chosen for some subset of
/// responding members.
fn lacks_a_commit(world: &World) -> Option<String> {
    let core =
        newest(&world.hosts).filter(|core| core.cluster().applied >= world.checks.applied)?;
    if !is_checked(world, core.cluster()) {
        return None;
    }
    let members = members(world);
    if members.len() > MEMBERS_MAX || members.iter().all(|member| member.lacks.is_none()) {
        return None;
    }
    let index_of = |id: RaftId| members.iter().position(|member| member.id == id);
    // Each bit indicates whether one member responds.
    (1..1_u32 << members.len()).find_map(|answers| {
        let has_responded = |at: &usize| answers >> at & 1 == 1;
        let fresh = |id: RaftId| Some(&members[index_of(id).filter(has_responded)?].facts);
        let chosen = &members[index_of(core.next_leader(fresh)?)?];
        let (name, commit) = (&chosen.facts.name, chosen.lacks?.id);
        let others = (0..members.len()).filter(has_responded).map(|at| &members[at].facts.name);
        let others = others.map(String::as_str).collect::<Vec<_>>().join(", ");
        Some(format!(
            "{name} lacks commit {commit} but would become the leader if {others} responded"
        ))
    })
}

/// Returns false if the check does not apply. An operator's failover or a lost disk may lose
/// commits, and a standby cluster's commits belong to the other site. During a pause, in failsafe
/// mode and on a host that has just resumed, a server may write concurrently with the leader.
fn is_checked(world: &World, cluster: &ClusterState) -> bool {
    let writes_concurrently = |host: &Host| {
        host.postgres.is_manually_promoted() || world.ctx.now < host.guard.waking_until
    };
    let may_lose_commits = cluster.failover.is_some() || world.checks.disks_lost > 0;
    let follows = cluster.standby.is_some();
    let keeps_lease = cluster.is_paused() || cluster.failsafe.is_some();
    let is_exempt =
        may_lose_commits || follows || keeps_lease || world.hosts.iter().any(writes_concurrently);
    cluster.sync.is_some() && !is_exempt
}

fn members(world: &World) -> Vec<Member<'_>> {
    let answers = |host: &&Host| {
        host.daemon.is_some() && !host.frozen && !world.network.is_suspended(host.at)
    };
    let member = |host: &Host| {
        let sql = facts::sql(host, &world.ctx);
        let lacks = sql.as_ref().and_then(|_| lacks(world, host));
        let facts = facts::of(host, sql, &world.remote, &world.ctx);
        Member { id: host.raft_id, facts, lacks }
    };
    world.hosts.iter().filter(answers).map(member).collect()
}

fn lacks<'a>(world: &'a World, host: &Host) -> Option<&'a Commit> {
    let wal = host.postgres.cluster().map(|cluster| &cluster.wal);
    let is_missing = |commit: &&Commit| wal.is_none_or(|wal| !commit.is_in(wal));
    world.client.commits.iter().rev().filter(|commit| commit.protected).find(is_missing)
}
