//! Decides whether the other site is still active although only standbys of it respond.
//!
//! Its primary can be missing from `standby_cluster.host`, or be unreachable from this site. A
//! demoted site and a site that has lost its primary also consist of standbys, but their WAL ends.
use super::hold;
use crate::cluster::Millis;
use crate::cluster::facts::Facts;
use crate::cluster::state::ClusterState;
use crate::config::{HostPort, StandbyCluster};
use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};

pub use crate::cluster::facts::remote_activity::Activity;

/// The shortest observation that shows that the WAL of the other site has ended.
pub const CONFIRMATION_MS: Millis = 1_000;
/// The time without progress after which writing or a transfer of WAL counts as ended.
const STANDSTILL_MS: Millis = 5_000;
/// The number of advances that show a primary. A single advance can be a shutdown checkpoint.
const ADVANCES_MIN: u8 = 2;
/// The time for which a primary still counts while every search fails. The limit permits the
/// promotion after a loss of that primary, whose standbys notice a power failure only much later.
const FAILED_SEARCH_MS: Millis = 20_000;

/// A timeline and a WAL position.
type Position = (u32, Lsn);

/// The observations of consecutive polls that found only standbys.
#[derive(Clone, Copy, Debug, Default)]
pub struct Watch {
    /// The highest position of the other site, and when it was first seen.
    remote: Option<(Position, Millis)>,
    advances: u8,
    /// The position of this cluster's leader, and when it was first seen.
    own: (Position, Millis),
}

impl Watch {
    /// Records a poll, and returns the activity that the positions show.
    pub fn observe(&mut self, now: Millis, remote: Position, own: Position) -> Option<Activity> {
        let (end, since) = self.remote.get_or_insert((remote, now));
        if remote > *end {
            (*end, *since, self.advances) = (remote, now, self.advances.saturating_add(1));
        }
        if own > self.own.0 {
            self.own = (own, now);
        }
        if self.advances >= ADVANCES_MIN && now < *since + STANDSTILL_MS {
            Some(Activity::Advancing)
        } else if own < remote && now < self.own.1.max(*since) + STANDSTILL_MS {
            Some(Activity::Sending)
        } else {
            (now < *since + CONFIRMATION_MS).then_some(Activity::Unconfirmed)
        }
    }
}

/// The result of a search for a primary that a list of hosts lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Search {
    Found(HostPort),
    /// No listed standby streams from such a primary.
    Absent,
    /// The standby could not be queried, or its upstream did not respond.
    Failed,
}

/// The primary that consecutive searches have found outside a list of hosts.
#[derive(Clone, Debug, Default)]
pub struct UnlistedPrimary {
    address: Option<HostPort>,
    failing_since: Option<Millis>,
}

impl UnlistedPrimary {
    /// Returns the primary that must be assumed to accept writes, if there is one.
    pub fn address(&self) -> Option<&HostPort> {
        self.address.as_ref()
    }

    /// Returns true if the last search has found a primary.
    pub fn responds(&self) -> bool {
        self.address.is_some() && self.failing_since.is_none()
    }

    /// Records the result of a search.
    pub fn record(&mut self, now: Millis, search: Search) {
        match search {
            Search::Found(at) => (self.address, self.failing_since) = (Some(at), None),
            Search::Failed if now < *self.failing_since.get_or_insert(now) + FAILED_SEARCH_MS => {}
            Search::Failed | Search::Absent => self.address = None,
        }
    }
}

/// Checks all conditions for the promotion of a cluster whose leader reports `leader`.
///
/// # Errors
/// Returns an error that states the unmet condition and what the operator can do.
pub fn check_promotion(
    cluster: &ClusterState,
    section: &StandbyCluster,
    leader: Option<&Facts>,
) -> Result<(), Problem> {
    if hold::is_held(cluster, leader) {
        return Err(hold::problem(cluster, section, leader));
    }
    let remote = leader.and_then(|facts| facts.remote.as_deref());
    cluster.may_be_promoted(section, leader.and_then(|facts| facts.sql.as_ref()), remote)?;
    let order = cluster.standby.as_ref().and_then(|it| it.order.clone()).unwrap_or_default();
    // A demoted site can write again only on a new timeline.
    let has_ended = order.token.zip(remote).is_some_and(|(end, it)| it.timeline <= end.timeline);
    let activity = leader.and_then(|facts| facts.remote_activity.clone());
    let Some(activity) = activity.filter(|_| !order.even_if_remote_writes && !has_ended) else {
        return Ok(());
    };
    Err(match activity.evidence_of_writes() {
        Some(evidence) => problem!(
            "the other site still accepts writes: {evidence}; stop or demote that site first, or \
             force the promotion with promote-cluster --even-if-remote-writes"
        ),
        None if activity == Activity::Sending => problem!(
            "the standby leader is receiving the remaining WAL of the other site; to discard that \
             WAL, run promote-cluster --even-if-remote-writes"
        ),
        None => "checking that the WAL of the other site has ended".into(),
    })
}

#[cfg(test)]
mod tests {
    use super::Activity::{Advancing, Sending, Unconfirmed};
    use super::*;

    /// Returns the result of the last poll. Each poll has its second, and the remote and own LSN.
    fn after(polls: &[[u64; 3]]) -> Option<Activity> {
        let (mut watch, mut found) = (Watch::default(), None);
        for [second, remote, own] in polls {
            found = watch.observe(1000 * second, (1, Lsn(*remote)), (1, Lsn(*own)));
        }
        found
    }

    #[test]
    fn only_continuing_wal_shows_a_primary() {
        assert_eq!(after(&[[0, 5, 5]]), Some(Unconfirmed));
        assert_eq!(after(&[[0, 5, 5], [1, 5, 5]]), None, "the primary is lost");
        assert_eq!(after(&[[0, 5, 5], [1, 6, 6]]), Some(Unconfirmed));
        assert_eq!(after(&[[0, 5, 5], [1, 6, 6], [2, 6, 6]]), None, "a shutdown checkpoint");
        assert_eq!(after(&[[0, 5, 5], [1, 6, 6], [2, 7, 7], [6, 7, 7]]), Some(Advancing));
        assert_eq!(after(&[[0, 5, 5], [1, 6, 6], [2, 7, 7], [7, 7, 7]]), None);
    }

    /// Promise P11.
    #[test]
    fn primary_outlasts_failed_searches_for_a_limited_time() {
        let (mut primary, found) =
            (UnlistedPrimary::default(), || Search::Found(HostPort::default()));
        let mut counts = |second: u64, search| {
            primary.record(1000 * second, search);
            primary.address().is_some()
        };
        assert!(!counts(0, Search::Failed) && counts(1, found()));
        assert!(counts(60, Search::Failed) && counts(79, Search::Failed));
        assert!(!counts(80, Search::Failed), "the primary is lost");
        assert!(counts(81, found()) && counts(82, Search::Failed) && !counts(83, Search::Absent));
    }

    /// Otherwise a promotion after the loss of that primary would be held.
    #[test]
    fn primary_responds_only_until_a_search_fails() {
        let mut primary = UnlistedPrimary::default();
        primary.record(0, Search::Found(HostPort::default()));
        assert!(primary.responds());
        primary.record(1_000, Search::Failed);
        assert!(primary.address().is_some() && !primary.responds());
    }

    #[test]
    fn remaining_wal_is_awaited_only_while_it_arrives() {
        assert_eq!(after(&[[0, 9, 1], [4, 9, 2], [8, 9, 2]]), Some(Sending));
        assert_eq!(after(&[[0, 9, 1], [4, 9, 2], [9, 9, 2]]), None);
        assert_eq!(after(&[[0, 9, 1], [1, 9, 9]]), None);
    }
}
