//! Expiry of the reports ([`Facts`]) that members send about themselves.
//!
//! A host that loses power closes no connection, so the age of its last report is the only sign
//! that it is gone. Every member reports at least once per [`POLL_MS_MAX`], and a report expires
//! `ttl` after its arrival.
use std::collections::{BTreeMap, BTreeSet};

use super::{ReceivedFacts, View};
use crate::cluster::facts::Facts;
use crate::cluster::failover::lost_wal::Evidence;
use crate::cluster::state::ClusterState;
use crate::cluster::{Millis, RaftId};
use crate::config::POLL_MS_MAX;

impl ReceivedFacts {
    /// Returns true until the report expires.
    pub(crate) fn is_current(&self, now: Millis, ttl_ms: Millis) -> bool {
        now < self.heard_at.saturating_add(ttl_ms)
    }
}

impl View {
    /// Returns the members' reports as of `now`.
    pub fn reports(&self, now: Millis, ttl_ms: Millis) -> Reports<'_> {
        let deadline = self.lease.deadline.filter(|_| self.lease.held);
        Reports::new(self.own_id, &self.facts, now, ttl_ms, deadline)
    }
}

impl<'a> Evidence<'a> {
    pub fn of(view: &'a View) -> Evidence<'a> {
        let reports = view.cluster.members.keys().filter_map(|id| view.facts.get(id));
        Evidence {
            own: view.own_id,
            cluster: &view.cluster,
            reports: reports.map(|it| &*it.facts).collect(),
            disconnected: view.raft.disconnected().collect(),
        }
    }
}

/// The members' reports at one instant. The node's own report never expires.
#[derive(Clone, Copy)]
pub struct Reports<'a> {
    own: RaftId,
    received: &'a BTreeMap<RaftId, ReceivedFacts>,
    /// The instant at which the age of a report is measured.
    as_of: Millis,
    ttl_ms: Millis,
}

impl<'a> Reports<'a> {
    /// `lease_deadline` is the deadline of this node's lease, if it holds one.
    ///
    /// A primary that receives nothing sees all reports expire just before its lease does. If it
    /// then removed its synchronous standbys, no member could succeed it. Reports therefore do not
    /// age during the last report interval of the lease; a renewal lets them age again.
    pub(crate) fn new(
        own: RaftId,
        received: &'a BTreeMap<RaftId, ReceivedFacts>,
        now: Millis,
        ttl_ms: Millis,
        lease_deadline: Option<Millis>,
    ) -> Reports<'a> {
        let as_of = lease_deadline.map_or(now, |at| now.min(at.saturating_sub(POLL_MS_MAX)));
        Reports { own, received, as_of, ttl_ms }
    }

    /// Returns the member's report, or `None` if there is none or it has expired.
    pub fn get(self, id: RaftId) -> Option<&'a Facts> {
        let report = self.received.get(&id)?;
        (id == self.own || report.is_current(self.as_of, self.ttl_ms)).then_some(&*report.facts)
    }

    /// Returns the unexpired report of the member with this name.
    pub fn named(self, name: &str) -> Option<&'a Facts> {
        self.all().find(|facts| facts.name == name)
    }

    /// Returns all unexpired reports, including this node's.
    pub fn all(self) -> impl Iterator<Item = &'a Facts> {
        self.received.keys().filter_map(move |id| self.get(*id))
    }

    /// Returns the unexpired reports of the other members.
    pub fn others(self) -> Vec<&'a Facts> {
        self.received.keys().filter(|id| **id != self.own).filter_map(|id| self.get(*id)).collect()
    }

    /// Returns the reports of the other members that are known to be running: they are not
    /// `disconnected`, and have missed no report.
    pub fn running(self, disconnected: impl IntoIterator<Item = RaftId>) -> Vec<&'a Facts> {
        let absent: Vec<RaftId> = disconnected.into_iter().chain([self.own]).collect();
        let limit_ms = self.ttl_ms.min(2 * POLL_MS_MAX);
        let reports = self.received.iter().filter(|(id, _)| !absent.contains(id));
        let recent = reports.filter(|(_, report)| report.is_current(self.as_of, limit_ms));
        recent.map(|(_, report)| &*report.facts).collect()
    }

    /// Returns the other members that have no unexpired report.
    pub fn absent(self, cluster: &ClusterState) -> BTreeSet<RaftId> {
        let members = cluster.members.keys().copied();
        members.filter(|id| *id != self.own && self.get(*id).is_none()).collect()
    }

    /// Like [`Reports::absent`], but includes the members that a cutover keeps from streaming.
    /// Their slots would otherwise retain WAL until the operator ends the cutover.
    pub fn without_slot(self, cluster: &ClusterState) -> BTreeSet<RaftId> {
        let members = cluster.members.iter();
        let parked = members
            .filter(|(_, member)| cluster.cutover().is_some_and(|it| it.parks(&member.name)));
        self.absent(cluster).into_iter().chain(parked.map(|(id, _)| *id)).collect()
    }

    /// Returns the nodes that have been silent for `ttl`. For a member that has never reported,
    /// the silence counts from `started_at`, the start of this daemon.
    pub fn silent(self, cluster: &ClusterState, started_at: Option<Millis>) -> Vec<RaftId> {
        let has_waited = started_at.is_some_and(|at| self.as_of >= at.saturating_add(self.ttl_ms));
        let mut silent = if has_waited { self.absent(cluster) } else { BTreeSet::new() };
        silent.extend(self.received.keys().filter(|id| self.get(**id).is_none()));
        silent.into_iter().collect()
    }

    /// Returns the time at which the next report of another member expires unless it is renewed.
    pub fn next_expiry(self) -> Option<Millis> {
        let others = self.received.iter().filter(|(id, _)| **id != self.own);
        let expiries = others.map(|(_, report)| report.heard_at.saturating_add(self.ttl_ms));
        expiries.filter(|at| *at > self.as_of).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::Member;

    /// Returns the silent members as node 1 sees them. Its daemon started at 1 s, nodes 1 and 2
    /// last reported at 10 s, node 3 has never reported, and `ttl` is 5 s.
    fn silent(now: Millis, lease_deadline: Option<Millis>) -> Vec<RaftId> {
        let members = (1..=3).map(|id| (id, Member::default())).collect();
        let cluster = ClusterState { members, ..ClusterState::default() };
        let received = [1, 2]
            .map(|id| (id, ReceivedFacts { heard_at: 10_000, ..ReceivedFacts::default() }))
            .into();
        Reports::new(1, &received, now, 5_000, lease_deadline).silent(&cluster, Some(1_000))
    }

    #[test]
    fn report_of_another_member_expires_after_ttl() {
        assert_eq!((silent(14_999, None), silent(15_000, None)), (vec![3], vec![2, 3]));
    }

    #[test]
    fn member_without_report_is_silent_one_ttl_after_start() {
        assert_eq!((silent(5_999, None), silent(6_000, None)), (vec![], vec![3]));
    }

    #[test]
    fn report_does_not_expire_while_lease_is_running_out() {
        assert_eq!(silent(15_100, Some(15_200)), [3]);
        assert_eq!(silent(15_100, Some(19_000)), [2, 3]);
    }
}
