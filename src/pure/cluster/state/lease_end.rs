//! Defines the record of how a lease ended, and what the next election concludes from it.
use serde::{Deserialize, Serialize};

use crate::cluster::Millis;
use crate::cluster::failover::cause::Cause;
use crate::postgres::wal::lsn::Lsn;

/// How the lease of one epoch ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseEnd {
    pub epoch: u64,
    /// The name of the holder.
    pub holder: String,
    pub cause: Cause,
    /// The ttl of the lease, or 0 if its holder returned it because it could not renew it.
    pub ttl_ms: Millis,
    /// The holder's timeline and WAL position, if the command that ended the lease has them.
    pub position: Option<(u32, Lsn)>,
    /// Whether the holder shut down cleanly, so that `position` is the end of its WAL.
    pub clean: bool,
    pub observed: Observations,
}

/// What the reports of a lease holder showed. The default means that nothing was observed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Observations {
    /// The last timeline and WAL position at which the holder wrote.
    pub position: Option<(u32, Lsn)>,
    /// The holder may have written for more than `ttl` after that position.
    pub is_outdated: bool,
    /// The holder announced the shutdown of its daemon.
    pub was_leaving: bool,
    /// The running server had an outage, from which it has not recovered.
    pub had_outage: bool,
    /// The server had crashed and had not accepted writes since.
    pub was_recovering: bool,
    /// The server was in a crash loop, or did not serve although its postmaster was running.
    pub was_down: bool,
}

impl Observations {
    /// Combines the observations of two members, each of which may have missed reports.
    pub(crate) fn merged(self, other: Observations) -> Observations {
        Observations {
            position: self.position.max(other.position),
            is_outdated: self.is_outdated || other.is_outdated,
            was_leaving: self.was_leaving || other.was_leaving,
            had_outage: self.had_outage || other.had_outage,
            was_recovering: self.was_recovering || other.was_recovering,
            was_down: self.was_down || other.was_down,
        }
    }
}

impl LeaseEnd {
    /// Returns the highest position that the holder is known to have reached.
    pub(crate) fn last_position(&self) -> Option<(u32, Lsn)> {
        self.position.max(self.observed.position.filter(|_| !self.clean))
    }

    /// Returns true if the holder stopped on purpose, so that no failure excuses a loss (P2). The
    /// shutdown need not have been clean, and its release need not have reached a majority.
    pub(crate) fn is_planned(&self) -> bool {
        self.clean || self.cause == Cause::DaemonStopped || self.observed.was_leaving
    }

    /// Returns true if the holder may have WAL beyond its last position that no operator has
    /// given up.
    pub(crate) fn may_be_ahead(&self) -> bool {
        let is_given_up = matches!(self.cause, Cause::DeclaredDown | Cause::Recovery);
        // A failover gives up that WAL only for its candidate, which the election never delays.
        let is_switchover = self.cause.is_handover() && self.cause != Cause::Failover;
        !self.clean && !is_given_up && !is_switchover
    }

    /// Returns true if the holder may return with WAL beyond its last position. A primary that gave
    /// way because of a fault is not expected back.
    pub(crate) fn may_return_ahead(&self) -> bool {
        use Cause::{DaemonStopped, NotRenewed, Unknown, Unreachable};
        !self.clean && matches!(self.cause, Unreachable | NotRenewed | DaemonStopped | Unknown)
    }

    /// Returns true if the lease ended while the holder was restarting its crashed primary.
    ///
    /// A clean shutdown at an operator's request proves that the recovery has succeeded. The server
    /// may have accepted writes between two reports.
    pub(crate) fn failed_to_recover(&self) -> bool {
        let has_recovered = self.clean && !self.cause.is_failure();
        (self.observed.was_recovering || self.observed.was_down) && !has_recovered
    }

    /// Returns true if the holder wins a tie, because it neither gave up its lease nor failed.
    pub(crate) fn wins_tie(&self) -> bool {
        let is_lapse = matches!(self.cause, Cause::Unreachable | Cause::NotRenewed);
        is_lapse && !self.observed.had_outage && !self.failed_to_recover()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Promise P2: such a primary may have commits that no report has shown.
    #[test]
    fn clean_stop_on_request_proves_the_recovery() {
        let observed = Observations { was_recovering: true, ..Observations::default() };
        let end = |cause, clean| LeaseEnd { cause, clean, observed, ..LeaseEnd::default() };
        assert!(!end(Cause::DaemonStopped, true).failed_to_recover());
        assert!(end(Cause::DaemonStopped, false).failed_to_recover());
        assert!(end(Cause::Unreachable, true).failed_to_recover());
    }
}
