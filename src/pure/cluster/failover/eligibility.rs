//! Decides whether a member may become the leader, and if not, why.
//!
//! All callers share one predicate: the arbiter when it chooses a leader, the leader before it
//! stops for a switchover, the REST API before it accepts a switchover, and, in part, cluster
//! creation. Separate rule lists would drift apart, and a leader would then stop for a candidate
//! that the arbiter rejects.
//!
//! The fields of [`Election`] are the only differences between the callers.
//!
//! Invariant: a candidate that is eligible while the leader is running is rejected after the leader
//! has stopped only because of something that became known or true in between.

use super::last_leader::LastLeader;
use super::timelines::Timelines;
use crate::cluster::consistency::{is_ahead, must_be_named, stuck};
use crate::cluster::facts::outage::Component;
use crate::cluster::facts::{DataDirectory, Facts, Phase};
use crate::cluster::state::{ClusterState, FailoverRequest, Member, Sync};
use crate::config::{Dynamic, SynchronousMode};
use crate::postgres::wal::lsn::Lsn;

mod clean_stop;
mod ineligible;
mod position;
mod quorum;
mod reverted;

pub use ineligible::Ineligible;
use position::{check_lag, check_timeline, effective_position, reported_position};

/// A member together with its facts.
#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    pub id: u64,
    /// The member's entry in the replicated state.
    pub member: &'a Member,
    /// Facts that are recent enough for a decision, or `None` if none arrived in time.
    pub fresh: Option<&'a Facts>,
}

/// The inputs to an election.
pub struct Election<'a> {
    /// The replicated state.
    pub cluster: &'a ClusterState,
    /// The effective dynamic configuration.
    pub dynamic: &'a Dynamic,
    /// The known timeline switch points: the recorded ones, plus the last leader's reported one.
    pub timelines: &'a Timelines,
    /// The furthest LSN that the last leader is known to have reached, or zero if unknown.
    pub optime: Lsn,
    /// The newest timeline that a leader has started. If `led_on` is unknown, the newest timeline
    /// that any member was on. 0 if unknown.
    pub timeline: u32,
    /// The last leader's timeline, provided that no leader has started a newer one. A member on a
    /// newer timeline was promoted manually. `None` if unknown.
    pub led_on: Option<u32>,
    /// The effective request's candidate, if any. It may lag, because the operator chose it.
    pub wanted: Option<&'a str>,
    /// Whether that request is a failover, whose candidate may be outside the synchronous set.
    pub forced: bool,
    /// Whether that request was scheduled, so that the operator has not seen the current facts.
    pub is_scheduled: bool,
    /// Whether the leader is still running. Only a standby may then succeed it. A streaming standby
    /// may lag, because it receives the remaining WAL before the leader's shutdown completes.
    pub leader_runs: bool,
}

impl<'a> Election<'a> {
    /// Returns the election that would follow if the leader stopped for this request now.
    pub fn of_request(
        (cluster, dynamic): (&'a ClusterState, &'a Dynamic),
        (last, timelines): (&LastLeader, &'a Timelines),
        request: &'a FailoverRequest,
    ) -> Election<'a> {
        Election {
            cluster,
            dynamic,
            timelines,
            optime: last.optime(cluster, timelines),
            timeline: last.on.max(cluster.status.timeline),
            led_on: (last.on > 0).then_some(last.on),
            wanted: request.candidate.as_deref(),
            forced: request.leader.is_none(),
            is_scheduled: request.scheduled_at.is_some(),
            leader_runs: cluster.lease.is_some(),
        }
    }

    /// Returns the election for a leader that reports `facts`. A failover does not wait for a leader
    /// that accepts no writes (P10), so its candidate is evaluated as if there were no leader.
    pub(crate) fn with_leader(self, facts: Option<&Facts>) -> Election<'a> {
        let is_failover = self.forced && self.wanted.is_some() && !self.is_standby_cluster();
        let ends_wait = is_failover && facts.is_some_and(Facts::rejects_writes);
        Election { leader_runs: self.leader_runs && !ends_wait, ..self }
    }

    pub(crate) fn wants(&self, member: &Member) -> bool {
        self.wanted == Some(member.name.as_str())
    }

    /// Returns true if the operator named this member and there is no leader, so that it is
    /// accepted with whatever WAL it has. A running leader must not stop for a candidate that
    /// cannot receive the missing WAL.
    fn is_chosen_by_operator(&self, member: &Member) -> bool {
        self.wants(member) && !self.leader_runs
    }

    /// Returns true if the member may win although it sorts text differently. The operator has
    /// confirmed a candidate, and a standby cluster needs a leader to receive any WAL (P11).
    fn admits_other_order(&self, member: &Member) -> bool {
        let keeps_following = self.is_standby_cluster() && !self.dynamic.leaves_standby;
        self.wants(member) && !self.is_scheduled || keeps_following && !self.leader_runs
    }

    /// Returns false if the cluster is paused and the request names another member. No substitute
    /// is chosen then, unless a leader has handed over.
    fn is_open_to(&self, member: &Member) -> bool {
        let pause = self.cluster.pause.as_ref().filter(|pause| !pause.handing_over);
        pause.is_none() || self.wanted.is_none() || self.wants(member)
    }

    /// Returns true for a standby cluster. It acknowledges no commits, and its leader gets missing
    /// WAL from the remote server, so the most advanced member is chosen regardless of its lag.
    fn is_standby_cluster(&self) -> bool {
        self.cluster.only_follows(self.dynamic)
    }
}

/// The effective timeline and LSN of an eligible member.
pub type EffectivePosition = (u32, Lsn);

/// Checks whether this member may be the leader, regardless of the contents of its data directory.
///
/// # Errors
/// Returns the first reason why it may not.
pub fn may_lead<'a>(member: &Member, fresh: Option<&'a Facts>) -> Result<&'a Facts, Ineligible> {
    check_host(may_create(member, fresh)?)
}

/// Returns false if the member reports something that would prevent its promotion in a failover.
pub(crate) fn is_promotable(facts: &Facts, cluster: &ClusterState) -> bool {
    let is_available = !facts.derived.lacks_quorum && facts.phase != Phase::Rebuilding;
    is_available
        && !facts.nofailover()
        && check_host(facts).is_ok()
        && !cluster.sorts_differently(facts)
}

/// Checks that the member's host is able to run a primary.
fn check_host(facts: &Facts) -> Result<&Facts, Ineligible> {
    if facts.watchdog_failed {
        return Err(Ineligible::WatchdogUnusable);
    }
    if facts.has_outage(Component::Storage) {
        return Err(Ineligible::DiskHangs);
    }
    if facts.has_outage(Component::Server) {
        return Err(Ineligible::PostmasterHangs);
    }
    if let Some(at) = &facts.pre_promote_failed {
        return Err(Ineligible::PrePromoteFailed { at: at.clone() });
    }
    Ok(facts)
}

/// Checks whether this member may create the cluster. A required watchdog that is unusable is
/// detected by the attempt itself, whose error names the device.
///
/// # Errors
/// Returns the first reason why it may not.
pub fn may_create<'a>(member: &Member, fresh: Option<&'a Facts>) -> Result<&'a Facts, Ineligible> {
    if member.witness {
        return Err(Ineligible::Witness);
    }
    let facts = fresh.ok_or(Ineligible::NotHeard)?;
    if !facts.has_postgres {
        return Err(Ineligible::Witness);
    }
    if facts.leaving {
        return Err(Ineligible::Leaving);
    }
    if facts.nofailover() {
        return Err(Ineligible::Nofailover);
    }
    if facts.phase == Phase::Rebuilding {
        return Err(Ineligible::Rebuilding);
    }
    Ok(facts)
}

/// Checks whether this member may win this election. `all` includes the last leader.
///
/// # Errors
/// Returns the first reason why it may not.
pub fn eligible(
    election: &Election,
    all: &[Candidate],
    candidate: &Candidate,
) -> Result<EffectivePosition, Ineligible> {
    let facts = may_lead(candidate.member, candidate.fresh)?;
    if election.cluster.cutover_obstacle(&candidate.member.name, facts).is_some() {
        // The verdict names the obstacle.
        return Err(Ineligible::NoCompleteCopy { state: facts.state });
    }
    if election.cluster.is_outside_failsafe(candidate.id, election.wanted) {
        let released = election.cluster.failsafe.as_ref().is_some_and(|known| known.released);
        return Err(Ineligible::OutsideFailsafe { released });
    }
    // Otherwise its grant would be proposed and refused repeatedly.
    if election.cluster.removing.contains_key(&candidate.id) {
        return Err(Ineligible::IsRemoved);
    }
    if !election.is_open_to(candidate.member) {
        return Err(Ineligible::NotNamed);
    }
    if election.cluster.sorts_differently(facts) && !election.admits_other_order(candidate.member) {
        return Err(Ineligible::SortsDifferently);
    }
    if shares_timeline(election, candidate.member, facts) {
        return Err(Ineligible::SharesTimeline);
    }
    if has_timeline_collision(election, candidate.member, facts)
        || has_other_history(election, candidate.member, facts)
    {
        return Err(Ineligible::WroteBeside);
    }
    let (timeline, position) = reported_position(election, candidate.member, facts)?;
    let (effective_timeline, position) =
        effective_position(election, candidate.member, timeline, position)?;
    check_same_cluster(election, facts)?;
    check_elected_wal(election, candidate.member, (effective_timeline, position))?;
    let holds_all = check_synchronous(election, all, candidate, (effective_timeline, position))?;
    if election.wants(candidate.member) && election.forced && is_ahead(facts, election.cluster) {
        return Ok((effective_timeline, position));
    }
    if !holds_all || election.leader_runs {
        check_lag(election, candidate.member, facts, (timeline, position))?;
        check_timeline(election, candidate.member, (timeline, position))?;
    }
    Ok((effective_timeline, position))
}

/// Returns true if an operator started this member as a primary during a pause without promoting
/// it. Its WAL then shares the last leader's timeline, and no member could distinguish them.
fn shares_timeline(election: &Election, member: &Member, facts: &Facts) -> bool {
    let led_on = election.led_on.filter(|_| election.cluster.is_paused() && !election.leader_runs);
    let sql = facts.sql.as_ref().filter(|sql| !sql.in_recovery && led_on == Some(sql.timeline));
    let last = election.cluster.decisions.iter().rev().find_map(|it| it.winner.as_ref());
    sql.is_some() && last.is_some_and(|last| *last != member.name)
}

/// Returns true if an operator promoted this member during a pause, and a leader started the same
/// timeline at the same LSN. Their timeline histories are then identical. The member's commits
/// would be mistaken for that leader's commits, which it lacks, and the next leader's data would be
/// mistaken for theirs. The operator may still choose the member explicitly.
fn has_timeline_collision(election: &Election, member: &Member, facts: &Facts) -> bool {
    let sql = facts.sql.as_ref().filter(|sql| sql.wrote_without_lease());
    let has_same_history =
        sql.is_some_and(|sql| election.timelines.began(sql.timeline) == sql.left);
    has_same_history && !election.is_chosen_by_operator(member) && !election.is_standby_cluster()
}

/// A standby cluster needs a leader for its repair, so any of its members may be elected.
fn has_other_history(election: &Election, member: &Member, facts: &Facts) -> bool {
    // A promotion would panic on the overwritten WAL, and the rows could then no longer be read.
    let is_overwritten = stuck(facts).is_some_and(|it| it.differs);
    let is_exempt = election.wants(member) && election.forced && !is_overwritten
        || election.is_standby_cluster();
    !is_exempt && must_be_named(facts, election.cluster)
}

/// Only a failover that names the member accepts the loss of WAL for which it was elected (P2).
fn check_elected_wal(
    election: &Election,
    member: &Member,
    (timeline, position): EffectivePosition,
) -> Result<(), Ineligible> {
    match reverted::lost_since_election(election, &member.name, (timeline, position)) {
        Some(elected) if !(election.wants(member) && election.forced) => {
            let lag_bytes = elected.lsn.since(position);
            Err(Ineligible::LostSinceElection { timeline, position, lag_bytes })
        }
        _ => Ok(()),
    }
}

fn check_same_cluster(election: &Election, facts: &Facts) -> Result<(), Ineligible> {
    let own = facts.sql.as_ref().map_or("", |sql| sql.system_identifier.as_str());
    match election.cluster.system_identifier() {
        Some(sysid) if sysid != own => {
            Err(Ineligible::ForeignCluster { system_identifier: own.to_owned() })
        }
        _ => Ok(()),
    }
}

/// Enforces that, with `synchronous_mode` on, only a member of the set that holds every
/// acknowledged commit may be the leader. Returns true if any WAL of the last leader that the
/// member lacks was never acknowledged to a client.
fn check_synchronous(
    election: &Election,
    all: &[Candidate],
    candidate: &Candidate,
    kept: EffectivePosition,
) -> Result<bool, Ineligible> {
    if election.dynamic.synchronous_mode == SynchronousMode::Off || election.is_standby_cluster() {
        return Ok(false);
    }
    let Some(sync) = &election.cluster.sync else { return Ok(false) };
    let sync = effective_set(sync, all);
    let name = &candidate.member.name;
    if election.wants(candidate.member) && election.forced {
        return Ok(false);
    }
    if sync.leader != *name && !sync.sync_standby.contains(name) {
        return match candidate.fresh {
            Some(facts) if clean_stop::gets_all_wal(election, sync, facts, kept) => Ok(false),
            _ => Err(Ineligible::NotSynchronous { sync_standby: sync.sync_standby.clone() }),
        };
    }
    let has_all = !sync.has_local_commits || sync.leader == *name;
    let copy = candidate.fresh.map(|facts| facts.copy);
    let lag_bytes = reverted::lost_bytes(election, all, name, kept.1);
    let floor = sync.floor.unwrap_or_default();
    match sync.copies.get(name) {
        Some(known) if Some(*known) != copy => {
            let copy = copy.unwrap_or_default();
            Err(Ineligible::OtherCopy { copy, synchronous: *known })
        }
        _ if lag_bytes > 0 => {
            Err(Ineligible::LostWal { timeline: kept.0, position: kept.1, lag_bytes })
        }
        _ if sync.leader == *name => Ok(has_all),
        _ if kept < floor || kept.1 < floor.1 => {
            let (timeline, position) = kept;
            Err(Ineligible::BelowFloor { timeline, position, lag_bytes: floor.1.since(position) })
        }
        _ if sync.quorum > 0 => {
            quorum::holds_everything(election, all, sync, (name, kept)).map(|()| has_all)
        }
        _ => Ok(has_all),
    }
}

/// Returns the effective synchronous set. A leader that was granted the lease but never started its
/// timeline has acknowledged nothing, so the previous set still applies. That is known either from
/// the leader's PostgreSQL, or because its data directory is still the granted one and is
/// incomplete, since an incomplete one is never promoted.
fn effective_set<'a>(sync: &'a Sync, all: &[Candidate]) -> &'a Sync {
    let leader = all.iter().find(|c| c.member.name == sync.leader);
    let facts = leader.and_then(|c| c.fresh);
    let never_led = facts.is_some_and(|facts| {
        let same = sync.copies.get(&sync.leader) == Some(&facts.copy);
        let unfinished = facts.copy != 0 && facts.data == DataDirectory::Incomplete;
        let recovers = facts.sql.as_ref().filter(|sql| sql.in_recovery && sql.timeline > 0);
        same && (unfinished || recovers.is_some_and(|sql| sql.timeline < sync.timeline))
    });
    match sync.before.as_deref().filter(|_| never_led) {
        Some(before) => effective_set(before, all),
        None => sync,
    }
}

#[cfg(test)]
mod position_tests;
#[cfg(test)]
mod synchronous_tests;
#[cfg(test)]
mod tests;
