//! Determines for each site whether the cluster would survive losing it now.
//!
//! The answer depends on the current voters and on the synchronous set in the Raft log, and not on
//! `synchronous_cross_site`. The `zone` tag counts for a member without a site. A member that has
//! neither could be anywhere, so it is assumed to be lost with every site.
use std::collections::BTreeSet;

use serde::Serialize;

use super::admin::switchover::verdicts;
use super::snapshot::Snapshot;
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::state::{FailoverRequest, Member};
use crate::config::SynchronousMode;

/// The consequences of losing all members of one site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SiteLoss {
    pub name: String,
    /// The names of its members, sorted, including witnesses.
    pub members: Vec<String>,
    pub has_leader: bool,
    /// Whether the responsive voters elsewhere are a majority.
    pub keeps_quorum: bool,
    /// Whether the leader is elsewhere, or a member elsewhere would be promoted automatically.
    pub keeps_candidate: bool,
    /// Whether every acknowledged commit is also stored elsewhere.
    pub keeps_commits: bool,
    /// False if strict synchronous mode would be left without a standby.
    pub keeps_writes: bool,
    /// Whether all four conditions hold.
    pub survivable: bool,
}

impl SiteLoss {
    /// Returns a sentence that names the site and the consequences.
    pub fn describe(&self) -> String {
        let consequences = [
            (self.keeps_quorum, "no majority of the voters would be left"),
            (self.keeps_candidate, "no member would be promoted"),
            (self.keeps_commits, "acknowledged commits could be lost"),
            (self.keeps_writes, "commits would wait for a synchronous standby"),
        ];
        let found: Vec<&str> = consequences.iter().filter(|it| !it.0).map(|it| it.1).collect();
        match found.is_empty() {
            true => format!("the loss of site {} is survivable", self.name),
            false => {
                format!("the loss of site {} is not survivable: {}", self.name, found.join("; "))
            }
        }
    }
}

/// Returns the consequences for each site, sorted by name.
pub fn losses(snapshot: &Snapshot) -> Vec<SiteLoss> {
    let members = snapshot.view.cluster.members.values();
    let names: BTreeSet<String> = members.filter_map(|it| it.tags.failure_domain()).collect();
    if names.is_empty() {
        return Vec::new();
    }
    let verdicts = verdicts(snapshot, &FailoverRequest::default()).into_iter();
    let eligible: Vec<&str> = verdicts.filter(|it| it.1.is_ok()).map(|it| it.0).collect();
    names.into_iter().map(|name| loss(snapshot, name, &eligible)).collect()
}

fn loss(snapshot: &Snapshot, name: String, eligible: &[&str]) -> SiteLoss {
    let (cluster, voters) = (&snapshot.view.cluster, &snapshot.view.raft.voters);
    let is_there = |member: &&Member| member.tags.failure_domain().as_ref() == Some(&name);
    let mut members: Vec<String> =
        cluster.members.values().filter(is_there).map(|member| member.name.clone()).collect();
    members.sort();
    let rest = Survivors::of(snapshot, &name);
    let keeps_quorum =
        rest.0.iter().filter(|it| voters.contains(&it.id)).count() * 2 > voters.len();
    let leader = snapshot.leader().and_then(|leader| rest.named(leader));
    let has_complete_standby = rest.have_complete_standby(snapshot);
    // Quorum commit promotes a member only if enough members of the set respond.
    let is_set_known =
        has_complete_standby || cluster.sync.as_ref().is_none_or(|it| it.quorum == 0);
    let next: Vec<&Survivor> = match leader {
        Some(leader) => vec![leader],
        None if cluster.is_paused() || !is_set_known => Vec::new(),
        None => eligible.iter().filter_map(|name| rest.named(name)).collect(),
    };
    let keeps_candidate = !next.is_empty();
    let keeps_commits = cluster.only_follows(snapshot.dynamic)
        || leader.is_some_and(|leader| leader.facts.is_writable())
        || has_complete_standby;
    let keeps_writes = next.iter().all(|leader| rest.can_commit(snapshot, leader));
    SiteLoss {
        has_leader: members.iter().any(|member| snapshot.leader() == Some(member.as_str())),
        name,
        members,
        keeps_quorum,
        keeps_candidate,
        keeps_commits,
        keeps_writes,
        survivable: keeps_quorum && keeps_candidate && keeps_commits && keeps_writes,
    }
}

struct Survivor<'a> {
    id: RaftId,
    member: &'a Member,
    facts: &'a Facts,
}

/// The responsive members that are known to be outside a site.
struct Survivors<'a>(Vec<Survivor<'a>>);

impl<'a> Survivors<'a> {
    fn of(snapshot: &Snapshot<'a>, site: &str) -> Survivors<'a> {
        let survivors = snapshot.view.cluster.members.iter().filter_map(|(id, member)| {
            let is_elsewhere = member.tags.failure_domain().is_some_and(|own| own != site);
            let report = snapshot.heard(*id).filter(|_| snapshot.is_responsive(*id))?;
            is_elsewhere.then(|| Survivor { id: *id, member, facts: &report.facts })
        });
        Survivors(survivors.collect())
    }

    fn named(&self, name: &str) -> Option<&Survivor<'a>> {
        self.0.iter().find(|survivor| survivor.member.name == name)
    }

    /// Returns true if more synchronous standbys survive than may lack a commit.
    fn have_complete_standby(&self, snapshot: &Snapshot) -> bool {
        let Some(sync) = &snapshot.view.cluster.sync else { return false };
        let is_complete = |name: &&String| {
            let known = sync.copies.get(*name);
            let reaches = |it: &Survivor, (timeline, lsn)| {
                it.facts
                    .sql
                    .as_ref()
                    .is_some_and(|sql| sql.timeline >= timeline && sql.position() >= lsn)
            };
            self.named(name).is_some_and(|it| {
                known.is_none_or(|copy| *copy == it.facts.copy)
                    && sync.floor.is_none_or(|floor| reaches(it, floor))
            })
        };
        snapshot.dynamic.synchronous_mode != SynchronousMode::Off
            && sync.sync_standby.iter().filter(is_complete).count() > sync.quorum as usize
    }

    /// Returns false if strict mode would find no synchronous standby for `leader`.
    fn can_commit(&self, snapshot: &Snapshot, leader: &Survivor) -> bool {
        let (dynamic, rule) = (snapshot.dynamic, snapshot.dynamic.synchronous_cross_site);
        let is_standby = |other: &Survivor| {
            other.id != leader.id
                && other.facts.sql.is_some()
                && !(other.facts.tags.nosync() || other.facts.tags.nostream())
                && rule.permits(leader.member.site(), other.member.site())
        };
        !dynamic.synchronous_mode_strict
            || dynamic.synchronous_mode == SynchronousMode::Off
            || snapshot.in_standby_cluster()
            || self.0.iter().any(is_standby)
    }
}

/// Returns true if `id` would pass the arbiter role on to a voter outside the leader's site.
pub(super) fn would_lose_arbiter_role(snapshot: &Snapshot, id: RaftId) -> bool {
    let (cluster, voters) = (&snapshot.view.cluster, &snapshot.view.raft.voters);
    let Some(site) = snapshot.leader().and(cluster.current_site()) else { return false };
    let is_elsewhere = |id: &RaftId| {
        cluster.site_of(*id).is_some_and(|other| other != site) && snapshot.is_responsive(*id)
    };
    voters.len() > 2 && cluster.site_of(id) == Some(site) && voters.iter().any(is_elsewhere)
}
