//! Decides when a standby that cannot stream returns to PostgreSQL's own retry interval (P12).
//!
//! At each retry, PostgreSQL runs restore_command, logs in to the upstream and logs an error. Each
//! change of the interval costs a reload, so there are only two intervals.
use super::observed::Observed;
use super::repair::{Repair, RepairOrder};
use crate::backoff::LONGEST_DELAY_MS;
use crate::backoff::outage::commits_may_wait_for;
use crate::cluster::Millis;
use crate::cluster::facts::Phase;

/// The time after which `streaming` counts. PostgreSQL also shows it during a rejected attempt.
const STREAMING_MS_MIN: Millis = 3_000;

/// A period in which a standby has not streamed, and no new leader has entered service.
#[derive(Clone, Copy, Debug)]
struct Interruption {
    since: Millis,
    leader: Leader,
}

/// Changes when there is a new server to stream from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Leader {
    /// The timeline that the last promotion has ended. A lease whose promotion fails does not
    /// count, because a failing `pre_promote` causes a new lease after every `ttl`.
    Primary(Option<u32>),
    /// The epoch of the standby leader's lease.
    Standby(Option<u64>),
}

impl Leader {
    fn of(node: Observed) -> Leader {
        match node.cluster.only_follows(node.dynamic) {
            true => Leader::Standby(node.cluster.lease.as_ref().map(|lease| lease.epoch)),
            false => Leader::Primary(node.cluster.history.last().map(|row| row.timeline)),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Reconnection {
    streaming_since: Option<Millis>,
    interruption: Option<Interruption>,
    is_slow: bool,
}

impl Reconnection {
    /// Returns true if the standby must not use the short interval.
    pub(super) fn is_slow(&self, node: Observed) -> bool {
        self.is_slow && self.lasting_interruption(node).is_some()
    }

    /// Records one round. Returns the order to rewrite the files if the interval changes.
    pub(super) fn observe(&mut self, node: Observed) -> Option<RepairOrder> {
        // The end of a failed promotion leaves the standby as it was.
        if node.phase == Phase::Demoting {
            return None;
        }
        self.streaming_since = node.streams().then(|| self.streaming_since.unwrap_or(node.now));
        let streams = self.streaming_since.is_some_and(|at| node.now >= at + STREAMING_MS_MIN);
        self.interruption = match self.lasting_interruption(node) {
            _ if streams || !may_wait(node) => None,
            None => Some(Interruption { since: node.now, leader: Leader::of(node) }),
            lasting => lasting,
        };
        let is_slow = self.interruption.is_some_and(|it| node.now >= it.since + LONGEST_DELAY_MS);
        // The next start writes the files of a stopped server.
        if std::mem::replace(&mut self.is_slow, is_slow) == is_slow || !node.is_running {
            return None;
        }
        let reason = match is_slow {
            true => "this standby has not streamed for a minute; it now retries less often",
            false => "this standby retries a lost connection at the short interval again",
        };
        Some(RepairOrder { repair: Repair::Reconfigure, reason: reason.into() })
    }

    fn lasting_interruption(&self, node: Observed) -> Option<Interruption> {
        self.interruption.filter(|it| it.leader == Leader::of(node) && may_wait(node))
    }
}

/// Returns true for a running standby that has a connection to retry, and that no commit awaits.
fn may_wait(node: Observed) -> bool {
    use Phase::{Building, Following, Idle, LeadingStandby, Rejoining};
    let is_standby = matches!(node.phase, Following | LeadingStandby | Rejoining | Building | Idle)
        && node.sql.is_none_or(|sql| sql.in_recovery);
    let has_no_remote_host = node.phase == LeadingStandby
        && node.dynamic.standby_cluster.as_ref().is_some_and(|section| section.host.is_none());
    node.is_running
        && is_standby
        && !has_no_remote_host
        && !node.tags.nostream()
        && !commits_may_wait_for(node.name, node.cluster, node.dynamic)
}
