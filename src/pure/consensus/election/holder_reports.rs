//! Tracks whether the lease holder's reports show how far its WAL reaches.
use crate::cluster::Millis;
use crate::cluster::facts::Facts;
use crate::config::POLL_MS_MAX;
use crate::consensus::context::Context;

/// What this daemon has heard under the most recent lease.
#[derive(Default)]
pub(super) struct HolderReports {
    epoch: u64,
    /// The serial number of the holder's last report. A new arbiter observes that report again.
    serial: u64,
    /// The time of the last position from the holder, or from a standby that streams from it.
    position_at: Option<Millis>,
    /// The time of the last report in which the holder accepted writes but its monitoring query
    /// failed. `None` if the query has succeeded since.
    failure_at: Option<Millis>,
    /// Whether the holder's last report announced the shutdown of its daemon.
    is_leaving: bool,
}

impl HolderReports {
    /// Records a report of the holder of the current lease.
    pub(super) fn observe_holder(&mut self, ctx: &Context, holder: &Facts) {
        if self.epoch != ctx.cluster.epoch {
            *self = HolderReports { epoch: ctx.cluster.epoch, ..HolderReports::default() };
        } else if holder.serial != 0 && holder.serial == self.serial {
            return;
        }
        (self.serial, self.is_leaving) = (holder.serial, holder.leaving);
        if holder.sql.is_some() {
            (self.position_at, self.failure_at) = (Some(ctx.now), None);
        } else if holder.is_writable() && !holder.hangs() {
            self.failure_at = Some(ctx.now);
        }
    }

    /// Records that a standby streams from the holder. Returns true if the standby's position
    /// must stand in for the holder's.
    pub(super) fn observe_stream(&mut self, now: Millis) -> bool {
        self.position_at = Some(now);
        self.failure_at.is_some()
    }

    pub(super) fn is_leaving(&self, epoch: u64) -> bool {
        self.epoch == epoch && self.is_leaving
    }

    pub(super) fn has_position(&self, epoch: u64) -> bool {
        self.epoch == epoch && self.position_at.is_some()
    }

    /// Returns true if the holder may have written for more than `ttl` after its last position.
    pub(super) fn is_outdated(&self, ctx: &Context) -> bool {
        let failure_at = self.failure_at.filter(|_| self.epoch == ctx.cluster.epoch);
        failure_at.is_some_and(|failed| {
            self.position_at.is_none_or(|known| failed + POLL_MS_MAX > known + ctx.ttl_ms())
        })
    }
}
