//! Eligibility: may this member become leader, and if not, why.
//!
//! One predicate for every caller: the arbiter's decision, the leader before it stops for a planned
//! exchange, the REST interface before it accepts one, and (in part) the creation of a cluster.
//! Separate lists drift apart, and then a leader stops for a candidate that the arbiter refuses.
//!
//! The differences between them are fields of [`Election`] and nothing else.
//!
//! Invariant: a candidate that passes while the leader runs is refused after its stop only for
//! something that became known, or true, in between.

use super::last_leader::LastLeader;
use super::timelines::Timelines;
use crate::cluster::facts::{DataDirectory, Facts, Phase};
use crate::cluster::state::{ClusterState, FailoverRequest, Member, Sync};
use crate::config::{Dynamic, SynchronousMode};
use crate::postgres::wal::lsn::Lsn;

mod ineligible;
mod position;
mod quorum;

pub use ineligible::Ineligible;
use position::{answers, kept, lags, older};

/// A member, with the facts about it.
#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    /// Its Raft id.
    pub id: u64,
    /// Its entry in the replicated state.
    pub member: &'a Member,
    /// Facts that are young enough to decide by; `None`: none arrived in time.
    pub fresh: Option<&'a Facts>,
}

/// The circumstances of an election.
pub struct Election<'a> {
    /// The replicated state.
    pub cluster: &'a ClusterState,
    /// The configuration in force.
    pub dynamic: &'a Dynamic,
    /// The known switch points: those on record, and that of the last leader by its own facts.
    pub timelines: &'a Timelines,
    /// The furthest position that the last leader is known to have reached; zero: unknown.
    pub optime: Lsn,
    /// The newest timeline that a leader has begun; where `led_on` is not known, the newest that any member was on. 0:
    /// unknown.
    pub timeline: u32,
    /// The timeline of the last leader, where no leader has begun a newer one: a member that is on a newer one was
    /// promoted by hand. `None`: that is not known.
    pub led_on: Option<u32>,
    /// The member that a request in force names; it may lag, as its operator has looked. `None`: no
    /// member is named.
    pub wanted: Option<&'a str>,
    /// That request is a failover: the member may be outside the synchronous set, too.
    pub forced: bool,
    /// The leader still runs: only a standby may follow it, and one that streams may lag, because
    /// it is sent the rest before the leader's shutdown ends.
    pub leader_runs: bool,
}

impl<'a> Election<'a> {
    /// The election that follows when the leader stops for this request now.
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
            leader_runs: cluster.lease.is_some(),
        }
    }

    pub(crate) fn wants(&self, member: &Member) -> bool {
        self.wanted == Some(member.name.as_str())
    }

    /// The operator named it, and there is no leader: it is taken with what it has. A leader that
    /// runs would stop for a candidate that cannot be sent what it lacks.
    fn is_ordered(&self, member: &Member) -> bool {
        self.wants(member) && !self.leader_runs
    }

    /// In a pause no other member stands in for the one that is named, unless a leader has handed over.
    fn is_open_to(&self, member: &Member) -> bool {
        let pause = self.cluster.pause.as_ref().filter(|pause| !pause.handing_over);
        pause.is_none() || self.wanted.is_none() || self.wants(member)
    }

    /// A standby cluster acknowledges no commit, and what its leader lacks comes from the remote:
    /// the furthest leads, however far that is.
    fn only_follows(&self) -> bool {
        self.cluster.only_follows(self.dynamic)
    }
}

/// Timeline and position of an eligible member, as far as they count.
pub type Kept = (u32, Lsn);

/// May this member lead, whatever its data directory holds?
///
/// # Errors
/// The first reason why not.
pub fn may_lead<'a>(member: &Member, fresh: Option<&'a Facts>) -> Result<&'a Facts, Ineligible> {
    check_host(may_create(member, fresh)?)
}

/// Returns false if the member reports something that would prevent its promotion in a failover.
pub(crate) fn is_promotable(facts: &Facts) -> bool {
    let is_available = !facts.lacks_quorum && facts.phase != Phase::Rebuilding;
    is_available && !facts.nofailover() && check_host(facts).is_ok()
}

/// Checks that the member's host is able to run a primary.
fn check_host(facts: &Facts) -> Result<&Facts, Ineligible> {
    if facts.watchdog_failed {
        return Err(Ineligible::WatchdogUnusable);
    }
    if facts.disk_hangs {
        return Err(Ineligible::DiskHangs);
    }
    if facts.postmaster_hangs {
        return Err(Ineligible::PostmasterHangs);
    }
    if let Some(at) = &facts.pre_promote_failed {
        return Err(Ineligible::PrePromoteFailed { at: at.clone() });
    }
    Ok(facts)
}

/// May this member create the cluster? A required watchdog that is broken is found by the attempt,
/// whose failure names the device.
///
/// # Errors
/// The first reason why not.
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

/// May this member become leader in this election? `all` are the members, the last leader included.
///
/// # Errors
/// The first reason why not.
pub fn eligible(
    election: &Election,
    all: &[Candidate],
    candidate: &Candidate,
) -> Result<Kept, Ineligible> {
    let facts = may_lead(candidate.member, candidate.fresh)?;
    if election.cluster.is_outside_failsafe(candidate.id, election.wanted) {
        let released = election.cluster.failsafe.as_ref().is_some_and(|known| known.released);
        return Err(Ineligible::OutsideFailsafe { released });
    }
    // The log would refuse its grant, again and again.
    if election.cluster.removing.contains_key(&candidate.id) {
        return Err(Ineligible::IsRemoved);
    }
    if !election.is_open_to(candidate.member) {
        return Err(Ineligible::NotNamed);
    }
    if shares_timeline(election, candidate.member, facts) {
        return Err(Ineligible::SharesTimeline);
    }
    if passes_for_a_leader(election, candidate.member, facts) {
        return Err(Ineligible::WroteBeside);
    }
    let (timeline, position) = answers(election, candidate.member, facts)?;
    let (kept_on, position) = kept(election, candidate.member, timeline, position)?;
    same_cluster(election, facts)?;
    let holds_all = synchronous(election, all, candidate, (kept_on, position))?;
    if !holds_all || election.leader_runs {
        lags(election, candidate.member, facts, (timeline, position))?;
    }
    older(election, candidate.member, (timeline, position))?;
    Ok((kept_on, position))
}

/// A person has started it as a primary in a pause without promoting it: what it wrote and what the last leader
/// wrote have one timeline, and no other member could tell them apart.
fn shares_timeline(election: &Election, member: &Member, facts: &Facts) -> bool {
    let led_on = election.led_on.filter(|_| election.cluster.is_paused() && !election.leader_runs);
    let sql = facts.sql.as_ref().filter(|sql| !sql.in_recovery && led_on == Some(sql.timeline));
    let last = election.cluster.decisions.iter().rev().find_map(|it| it.winner.as_ref());
    sql.is_some() && last.is_some_and(|last| *last != member.name)
}

/// A person has promoted it in a pause, and a leader began the same timeline at the same place. By their histories the
/// two are one: its own commits would count as that leader's, which it lacks, and the next leader's data would be taken
/// for theirs. The operator may take it as it is.
fn passes_for_a_leader(election: &Election, member: &Member, facts: &Facts) -> bool {
    let sql = facts.sql.as_ref().filter(|sql| sql.is_beside());
    let is_one = sql.is_some_and(|sql| election.timelines.began(sql.timeline) == sql.left);
    is_one && !election.is_ordered(member) && !election.only_follows()
}

fn same_cluster(election: &Election, facts: &Facts) -> Result<(), Ineligible> {
    let own = facts.sql.as_ref().map_or("", |sql| sql.system_identifier.as_str());
    match election.cluster.system_identifier() {
        Some(sysid) if sysid != own => {
            Err(Ineligible::ForeignCluster { system_identifier: own.to_owned() })
        }
        _ => Ok(()),
    }
}

/// With synchronous_mode on, only the set that holds everything acknowledged may lead. True for a
/// member of it: what it lacks of the last leader's WAL was acknowledged to no client.
fn synchronous(
    election: &Election,
    all: &[Candidate],
    candidate: &Candidate,
    kept: Kept,
) -> Result<bool, Ineligible> {
    if election.dynamic.synchronous_mode == SynchronousMode::Off || election.only_follows() {
        return Ok(false);
    }
    let Some(sync) = &election.cluster.sync else { return Ok(false) };
    let sync = in_force(sync, all);
    let name = &candidate.member.name;
    if election.wants(candidate.member) && election.forced {
        return Ok(false);
    }
    if sync.leader != *name && !sync.sync_standby.contains(name) {
        return Err(Ineligible::NotSynchronous { sync_standby: sync.sync_standby.clone() });
    }
    let copy = candidate.fresh.map(|facts| facts.copy);
    match sync.copies.get(name) {
        Some(known) if Some(*known) != copy => {
            let copy = copy.unwrap_or_default();
            Err(Ineligible::OtherCopy { copy, synchronous: *known })
        }
        _ if sync.quorum > 0 && sync.leader != *name => {
            quorum::holds_everything(election, all, sync, (name, kept)).map(|()| true)
        }
        _ => Ok(true),
    }
}

/// The set that counts. A leader that was granted the lease and never began its timeline has
/// acknowledged nothing, and the set before it still holds. That it never began shows in its own
/// PostgreSQL, or in a copy that is still the granted one and not finished: such a copy is never
/// promoted.
fn in_force<'a>(sync: &'a Sync, all: &[Candidate]) -> &'a Sync {
    let leader = all.iter().find(|c| c.member.name == sync.leader);
    let facts = leader.and_then(|c| c.fresh);
    let never_led = facts.is_some_and(|facts| {
        let same = sync.copies.get(&sync.leader) == Some(&facts.copy);
        let unfinished = facts.copy != 0 && facts.data == DataDirectory::Incomplete;
        let recovers = facts.sql.as_ref().filter(|sql| sql.in_recovery && sql.timeline > 0);
        same && (unfinished || recovers.is_some_and(|sql| sql.timeline < sync.timeline))
    });
    match sync.before.as_deref().filter(|_| never_led) {
        Some(before) => in_force(before, all),
        None => sync,
    }
}

#[cfg(test)]
mod position_tests;
#[cfg(test)]
mod synchronous_tests;
#[cfg(test)]
mod tests;
