//! Checks P2: synchronous mode never loses an acknowledged commit. Asynchronous loss is counted.
pub(crate) mod first_commit;

use crate::engine::world::World;
use crate::model::client::Commit;
use crate::model::host::Host;
use crate::postgres::wal::{RECORD_BYTES, Wal, lsn_of};
use surus_pure::cluster::failover::last_leader::LastLeader;
use surus_pure::cluster::state::{Lease, Purpose};
use surus_pure::consensus::Consensus;

/// Checks the Raft log's claim that all but `quorum` of these standbys have each acknowledged
/// commit. A standby whose data directory has since been replaced is not relied on.
pub fn synchronous_quorum(world: &mut World, names: Vec<(String, Option<u64>)>, quorum: usize) {
    let known = std::mem::replace(&mut world.checks.synchronous, names.clone());
    if known == names {
        return;
    }
    let copies = names.iter().filter_map(|(name, copy)| {
        let host = world.hosts.iter().find(|host| host.name == *name)?;
        let cluster = host.postgres.cluster().filter(|it| it.wal.len() >= host.reverted_from)?;
        copy.is_none_or(|copy| copy == cluster.copy).then_some(&cluster.wal)
    });
    let copies: Vec<_> = copies.collect();
    let enough = names.len() - quorum.min(names.len());
    let held = |commit: &Commit| copies.iter().filter(|wal| commit.is_in(wal)).count();
    let gone = names.len() - copies.len();
    let lacks = |commit: &&Commit| commit.protected && held(commit) + gone < enough;
    if let Some(commit) = world.client.commits.iter().find(lacks) {
        let names: Vec<&str> = names.iter().map(|(name, _)| name.as_str()).collect();
        let (held, names) = (held(commit), names.join(", "));
        let what =
            format!("only {held} of {names} have {commit}, but at most {quorum} may lack it");
        world.checks.violate("P2", what);
    }
}

/// Checks that each standby newly listed as synchronous in the Raft log has every acknowledged
/// commit, because it may now be chosen as the leader. A standby whose data directory has since
/// been replaced cannot be chosen.
pub fn synchronous_set(world: &mut World, names: Vec<(String, Option<u64>)>) {
    let known = std::mem::replace(&mut world.checks.synchronous, names.clone());
    for (name, copy) in names.iter().filter(|named| !known.contains(named)) {
        let Some(host) = world.hosts.iter().find(|host| host.name == *name) else { continue };
        let cluster = host.postgres.cluster().filter(|it| it.wal.len() >= host.reverted_from);
        let cluster = cluster.filter(|c| copy.is_none_or(|copy| copy == c.copy));
        let Some(wal) = cluster.map(|cluster| &cluster.wal) else { continue };
        let lacks = |commit: &&Commit| commit.protected && !commit.is_in(wal);
        let lacks: Vec<_> = world.client.commits.iter().filter(lacks).collect();
        if let Some(first) = lacks.first() {
            let what = format!(
                "{name} (with {} WAL records) is eligible but lacks {} acknowledged commits, \
                 starting with {first}",
                wal.len(),
                lacks.len()
            );
            return world.checks.violate("P2", what);
        }
    }
}

/// Checks the lag of a member to which the newest arbiter granted the lease. Of the commits
/// acknowledged up to the last leader position known to the arbiter, the member may lack no more
/// than the operator allows. The check counts commits, because LSNs on different timelines are not
/// comparable. A member since given another cluster's data, which is rejected, is skipped.
pub fn lag(world: &World, lease: &Lease) -> Option<String> {
    let arbiters = world.hosts.iter().filter_map(|host| {
        let daemon = host.daemon.as_ref()?;
        Some((daemon.core.group().filter(|group| group.is_leader())?.term(), daemon))
    });
    let (_, arbiter) = arbiters.max_by_key(|(term, _)| *term)?;
    let lag_max = world.checks.lag_max;
    let ours = |host: &&Host| host.raft_id == lease.holder && world.is_of_this_cluster(host);
    let winner = world.hosts.iter().find(ours);
    let wal = &winner.and_then(|host| host.postgres.cluster())?.wal;
    let (epoch, position) = arbiter.leader_at;
    // A primary that is elected again may report a position from before its last commits.
    let heard = |c: &&Commit| c.epoch <= epoch && lsn_of(c.index + 1) <= position;
    let gone = world.client.commits.iter().filter(heard).filter(|commit| !commit.is_in(wal));
    let gone = gone.count() as u64 * RECORD_BYTES;
    (lease.purpose == Purpose::Lead && gone > lag_max).then(|| {
        let epoch = lease.epoch;
        format!(
            "epoch {epoch} was granted to a member that lacks {gone} bytes of acknowledged \
             commits, but only {lag_max} are allowed"
        )
    })
}

/// A writable leader's report, as received by a node.
pub struct LeaderReport {
    pub id: u64,
    /// The serial number of the facts that contained the report.
    pub serial: u64,
    /// The leader's lease and WAL position.
    pub leader: LastLeader,
    /// The last Raft log entry that the node had applied at that time.
    pub applied: u64,
}

/// Checks that a node remembers the leader's reported position, because it may become the next
/// arbiter. This applies even if its Raft log does not yet record that this leader accepts writes.
/// Facts that were discarded, or made obsolete by a later entry, are ignored.
pub fn forgotten(core: &Consensus, heard: &LeaderReport) -> Option<String> {
    let (cluster, known, leader) = (core.cluster(), core.last_leader(), heard.leader);
    let is_accepted =
        core.received_facts().get(&heard.id).is_some_and(|now| now.facts.serial == heard.serial);
    let applies =
        is_accepted && cluster.applied == heard.applied && leader.on >= cluster.binds_from;
    let is_same = (known.epoch, known.on) == (leader.epoch, leader.on);
    let lacks = known.epoch < leader.epoch || is_same && known.at < leader.at;
    let text = |it: LastLeader| format!("{} on timeline {} in epoch {}", it.at, it.on, it.epoch);
    (applies && lacks).then(|| {
        format!("the leader reported {}, but the node remembers {}", text(leader), text(known))
    })
}

/// Checks that no other node is already the leader without a protected commit that this node has
/// just acknowledged.
pub fn acknowledged(world: &World, at: usize) -> Option<String> {
    let last = world.client.commits.last()?;
    let lacks = |host: &&Host| {
        let wal = host.postgres.cluster().map(|cluster| &cluster.wal);
        host.at != at && world.may_commit(host) && wal.is_some_and(|wal| !last.is_in(wal))
    };
    let leader = world.hosts.iter().find(lacks)?;
    let (old, new) = (&world.hosts[at].name, &leader.name);
    Some(format!("{old} acknowledged commit {} while {new} is the leader and lacks it", last.id))
}

/// Checks that a server that becomes writable has every acknowledged commit in its history. A
/// server that was promoted manually is checked later, when Surus makes it the leader.
pub fn promoted(world: &mut World, at: usize) {
    let host = &world.hosts[at];
    if host.postgres.is_manually_promoted() {
        return;
    }
    let Some(wal) = host.postgres.cluster().map(|cluster| &cluster.wal) else { return };
    let commits = &mut world.client.commits;
    if world.ctx.now < host.guard.waking_until {
        // The server resumes after a suspension, and its guard will stop it. The commits of earlier
        // leaders that it lacks were already given up at its grant.
        let epoch = host.guard.epoch().unwrap_or(0);
        commits.retain(|commit| commit.protected || commit.epoch >= epoch || commit.is_in(wal));
        return;
    }
    let missing = take_missing(commits, wal);
    world.checks.promotions += 1;
    world.checks.lost_commits.extend(missing.iter().cloned());
    if let Some(lost) = missing.iter().find(|commit| commit.protected) {
        let (name, old) = (&host.name, &world.hosts[lost.node].name);
        let what = format!(
            "{name} is the leader but lacks commit {}, which {old} acknowledged at {} in epoch {}",
            lost.id, lost.at, lost.epoch
        );
        world.checks.violate("P2", what);
    }
}

/// Checks the number of lost commits that a returning member reports. It must include every lost
/// commit in the member's WAL that the leader lacks.
pub fn counted(world: &World, (ours, leader): (&Wal, &Wal), reported: u64) -> Option<String> {
    let is_there = |commit: &&Commit| commit.is_in(ours) && !commit.is_in(leader);
    let lost = world.checks.lost_commits.iter().filter(is_there).count() as u64;
    (reported < lost)
        .then(|| format!("{lost} acknowledged commits are lost, but only {reported} are reported"))
}

/// Removes and returns the commits that are not in `wal`.
fn take_missing(commits: &mut Vec<Commit>, wal: &Wal) -> Vec<Commit> {
    let (kept, missing) = std::mem::take(commits).into_iter().partition(|c| c.is_in(wal));
    *commits = kept;
    missing
}
