//! Determines why a member of a standby cluster cannot follow its source (P11), and when to check.
//!
//! The result is only reported. It deletes nothing, because an archive or another standby may be
//! the one with the wrong data.
pub mod archive;
pub mod fault;

use std::mem::discriminant;

use crate::backoff::{Backoff, Conditions, Limits};
use crate::cluster::Millis;
use crate::cluster::state::ClusterState;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::{Lineage, Switch, passed_fork};
use fault::Fault;

/// The time for which replay must stand still before a check. An automatic rewind begins earlier.
const STANDSTILL_MS: Millis = 10_000;
/// The intervals between checks. They grow while the result stays the same, because object storage
/// charges for each request.
const INTERVALS: Limits = Limits { first_ms: 30_000, longest_ms: 300_000 };

/// The WAL that a standby has replayed.
#[derive(Clone, Debug, Default)]
pub struct Replayed {
    pub timeline: u32,
    /// The history of `timeline`, oldest switch first.
    pub history: Vec<Switch>,
    pub end: Lsn,
    /// The switch since which this cluster itself has written the WAL, as in a rehearsal.
    pub promotion: Option<Switch>,
}

impl Replayed {
    pub fn new(cluster: &ClusterState, timeline: u32, history: Vec<Switch>, end: Lsn) -> Replayed {
        let is_own = |switch: &Switch| {
            cluster
                .history
                .iter()
                .any(|row| (row.timeline, row.lsn) == (switch.timeline, switch.at))
        };
        let first = history.iter().copied().rev().take_while(is_own).last();
        // After a failover with a loss, the old timeline continues with this cluster's own WAL.
        let promotion = first.filter(|first| cluster.losses.iter().all(|loss| loss.left != *first));
        Replayed { timeline, history, end, promotion }
    }

    /// Returns the point at which replay has left `history`, the history of `timeline`.
    pub fn passed_fork(&self, timeline: u32, history: &[Switch]) -> Option<Switch> {
        passed_fork((self.timeline, &self.history), self.end, (timeline, history))
    }

    /// Compares replay with a server. A standby on an older timeline proves nothing about a
    /// timeline of the other site, because that standby may be about to be rewound.
    pub fn compare(&self, source: &Lineage, accepts_writes: bool) -> Option<Fault> {
        let fork = self.passed_fork(source.timeline, &source.history)?;
        let is_current =
            accepts_writes || source.timeline >= self.timeline || self.promotion == Some(fork);
        (is_current && source.position > fork.at)
            .then_some(Fault::Diverged { fork, timeline: source.timeline })
    }
}

/// Schedules the checks of one server against one source, and confirms their results.
#[derive(Debug, Default)]
pub struct Checks {
    /// The replay position, and the time at which it was first observed.
    position: Option<(Lsn, Millis)>,
    backoff: Backoff,
    /// The time from which a suspected fault can be confirmed.
    confirm_at: Millis,
    /// The result of the last check at this position.
    suspected: Option<Fault>,
    confirmed: Option<Fault>,
    /// A fork after whose discovery replay has continued.
    outlived: Option<Switch>,
}

impl Checks {
    /// Records the replay position, and returns true if a check is due.
    pub fn observe(&mut self, now: Millis, position: Lsn, conditions: Conditions) -> bool {
        if self.position.take_if(|(known, _)| *known != position).is_some() {
            self.suspected = None;
            if let Some(Fault::Diverged { fork, .. }) = self.confirmed.take() {
                self.outlived = Some(fork);
            }
        }
        let (_, since) = *self.position.get_or_insert((position, now));
        self.backoff.is_due(now, conditions) && now >= self.confirm_at.max(since + STANDSTILL_MS)
    }

    /// Records the result of a check. `retry_ms` is `wal_retrieve_retry_interval`.
    ///
    /// A file may have just arrived, and a request may fail once. Except for a fork, a fault
    /// therefore counts only if it is found again after PostgreSQL has retried.
    pub fn record(&mut self, now: Millis, found: Option<Fault>, retry_ms: Millis) {
        let found = found.map(|fault| match fault {
            Fault::Diverged { fork, timeline } if self.outlived == Some(fork) => {
                Fault::TwoBranches { fork, timeline }
            }
            fault => fault,
        });
        let kind = |fault: &Option<Fault>| fault.as_ref().map(discriminant);
        let is_certain = matches!(found, None | Some(Fault::Diverged { .. }));
        let is_repeated = match (&self.suspected, &found) {
            // The output of the command may contain the time.
            (Some(Fault::Unreadable(_)), Some(Fault::Unreadable(_))) => true,
            (suspected, found) => suspected == found,
        };
        self.suspected.clone_from(&found);
        if !is_certain && !is_repeated {
            self.confirm_at = now + STANDSTILL_MS.max(2 * retry_ms);
            return;
        }
        if kind(&found) != kind(&self.confirmed) {
            self.backoff.record_success();
        }
        self.confirmed = found;
        self.backoff.record_failure(now, INTERVALS, 0);
    }

    /// Records a check that had no result. The known fault remains.
    pub fn postpone(&mut self, now: Millis) {
        self.backoff.record_failure(now, INTERVALS, 0);
    }

    /// Returns the confirmed fault at the current replay position.
    pub fn fault(&self) -> Option<&Fault> {
        self.confirmed.as_ref()
    }
}

#[cfg(test)]
mod tests;
