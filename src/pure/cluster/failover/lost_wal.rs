//! Detects a primary that no longer has WAL that it wrote, as after a revert to a disk snapshot.
//!
//! A primary reports and sends only flushed WAL, so no crash leaves it behind such a position. A
//! primary that is behind one must not continue its timeline, because it would write different
//! records at LSNs that its standbys already have. It also no longer has every commit (P2).
pub mod elected;

use crate::cluster::consistency::has_misleading_position;
use crate::cluster::facts::{DataDirectory, Facts};
use crate::cluster::state::{ClusterState, Purpose};
use crate::cluster::{Millis, RaftId};
use crate::config::POLL_MS_MAX;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::{LastRun, Lineage};
use crate::problem::{Problem, problem};

/// The time after a daemon's start in which the running members connect to it.
const CONNECT_MS: Millis = 500;
/// The time after a daemon's start until which a report may predate the primary's last commits.
const REPORT_MS: Millis = 2 * POLL_MS_MAX;

/// A position that a primary is known to have flushed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Written {
    pub timeline: u32,
    pub lsn: Lsn,
    /// The standby or cluster that has this WAL, or `None` if only the primary reported it.
    standby: Option<String>,
}

impl Written {
    /// Checks that the local WAL, which ends at `end`, includes this position.
    ///
    /// # Errors
    /// Returns the reason why PostgreSQL must not start as the primary.
    pub fn check(&self, end: (u32, Lsn)) -> Result<(), Problem> {
        let Written { timeline, lsn, standby } = self;
        if end >= (*timeline, *lsn) {
            return Ok(());
        }
        let evidence = match standby {
            Some(name) => format!("{name} has WAL"),
            None => String::from("this member has already written WAL"),
        };
        Err(problem!(
            "refusing to start as the primary: the local WAL ends at {} on timeline {}, but \
             {evidence} up to {lsn} on timeline {timeline}; the data directory may have been \
             reverted to a snapshot; if the cluster is paused, run `surus ctl resume` so that a \
             primary is elected",
            end.1,
            end.0
        ))
    }
}

/// Returns the reason why a primary must not start if the archived `file` shows later WAL.
pub fn behind_archive(file: &str) -> Problem {
    problem!(
        "refusing to start as the primary: {file} in the WAL archive shows later WAL than the data \
         directory has; the host may have been restored from a snapshot; the next primary replays \
         the archive and begins a new timeline; if the cluster is paused, run `surus ctl resume`"
    )
}

/// What a lease holder knows when it is about to start or promote its server.
pub struct Evidence<'a> {
    pub own: RaftId,
    pub cluster: &'a ClusterState,
    /// The last report of each member. An expired report still proves what the primary wrote.
    pub reports: Vec<&'a Facts>,
    pub disconnected: Vec<RaftId>,
}

impl Evidence<'_> {
    /// Returns false if no other member can have better data, so that any data may be started.
    pub fn applies(&self) -> bool {
        self.successors().next().is_some()
    }

    /// Returns false while the cluster is created, when no election can follow a refused start.
    pub fn leads(&self) -> bool {
        self.cluster.lease.as_ref().is_some_and(|it| it.purpose == Purpose::Lead)
    }

    /// Returns the members to ask for a report before the start. Only a daemon that has just
    /// started, at `started_at`, waits for reports.
    pub fn awaited(&self, started_at: Millis, now: Millis) -> Vec<RaftId> {
        let is_awaited = |id: &RaftId| {
            let limit = if self.disconnected.contains(id) { CONNECT_MS } else { REPORT_MS };
            // The round of a response is the time of the request on this node's clock.
            let is_response = |it: &&Facts| {
                it.raft_id == *id
                    && (started_at..=now).contains(&it.round)
                    && it.data != DataDirectory::Unknown
            };
            now < started_at + limit && !self.reports.iter().any(is_response)
        };
        self.successors().filter(is_awaited).collect()
    }

    /// Returns the furthest position that the data must have, given the `timeline` in its control
    /// file. Returns `None` if none is known, or if no other member can have better data.
    pub fn written(&self, timeline: u32) -> Option<Written> {
        self.successors().next()?;
        let cluster = self.cluster;
        let received = self.reports.iter().filter(|it| it.raft_id != self.own).filter_map(|it| {
            let (on, lsn) = standby_position(cluster, it)?;
            // The data may be from before the promotion.
            let is_ours = on == timeline || on == cluster.leader_timeline();
            is_ours.then(|| Written { timeline: on, lsn, standby: Some(it.name.clone()) })
        });
        // After a restore of all hosts, another member's Raft log can be newer than this data.
        let newest = cluster.timelines.newest();
        let begun =
            newest.filter(|on| *on > timeline && *on >= cluster.binds_from).and_then(|on| {
                let lsn = cluster.timelines.began(on)?.at;
                Some(Written { timeline: on, lsn, standby: Some("the cluster".into()) })
            });
        self.reported().chain(received).chain(begun).max()
    }

    /// Returns true if a standby has been the primary under this lease, and its WAL may end before
    /// what it wrote then. It must win another election before it is promoted. `end` is zero, and
    /// `timeline` is 0, if unknown.
    pub fn has_led(&self, reserved: u32, (timeline, end): (u32, Lsn)) -> bool {
        let is_recorded = self.cluster.timelines.began(reserved).is_some();
        let is_behind = self.reported().next().is_some()
            && self.written(timeline).is_some_and(|it| it.check((timeline, end)).is_err());
        timeline > 0 && (is_recorded || is_behind)
    }

    /// Returns the positions that the members remember from the reports under this lease.
    fn reported(&self) -> impl Iterator<Item = Written> {
        let known = self.reports.iter().map(|it| it.derived.last_leader.binding(self.cluster));
        known.filter(|last| last.epoch == self.cluster.epoch && last.on > 0).map(|last| Written {
            timeline: last.on,
            lsn: last.at,
            standby: None,
        })
    }

    /// Returns the other members with PostgreSQL. There are none while the cluster is created.
    fn successors(&self) -> impl Iterator<Item = RaftId> {
        let (leads, members) = (self.leads(), self.cluster.members.iter());
        members.filter(move |(id, it)| leads && **id != self.own && !it.witness).map(|(id, _)| *id)
    }
}

/// Returns how to compare a crashed primary whose WAL ends at `end` with a new `leader`.
///
/// WAL that ends before the switch point must be continued as a standby. The crash recovery before
/// pg_rewind would write a checkpoint in place of the missing records, and pg_rewind would then find
/// nothing to do.
pub fn crashed_run((timeline, end): (u32, Lsn), leader: &Lineage) -> LastRun {
    let is_behind = leader.history.iter().any(|it| it.timeline == timeline && end < it.at);
    if is_behind { LastRun::Standby { end } } else { LastRun::CrashedPrimary }
}

/// Returns a position up to which a standby of this cluster has received WAL from a leader.
pub(super) fn standby_position(cluster: &ClusterState, facts: &Facts) -> Option<(u32, Lsn)> {
    let (identifier, position) = match (&facts.sql, &facts.data) {
        _ if has_misleading_position(facts, cluster) => return None,
        (Some(sql), _) if sql.in_recovery && !sql.wrote_without_lease() => {
            (&sql.system_identifier, (sql.timeline, sql.position()))
        }
        (
            None,
            DataDirectory::Present { system_identifier, timeline, lsn, was_primary: false, .. },
        ) => (system_identifier, (*timeline, *lsn)),
        _ => return None,
    };
    (cluster.system_identifier() == Some(identifier.as_str())).then_some(position)
}

#[cfg(test)]
mod tests;
