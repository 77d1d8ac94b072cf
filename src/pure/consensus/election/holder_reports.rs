//! Derives [`Observations`] from the reports of the most recent lease holder.
use crate::cluster::Millis;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::health;
use crate::cluster::state::lease_end::Observations;
use crate::config::POLL_MS_MAX;
use crate::consensus::context::Context;

/// What this daemon has heard under the most recent lease.
#[derive(Clone, Debug, Default)]
pub(super) struct HolderReports {
    epoch: u64,
    /// The time of the holder's first report.
    first_at: Option<Millis>,
    /// The time of the holder's last report.
    last_at: Millis,
    /// The serial number of the holder's last report. A new arbiter observes that report again.
    serial: u64,
    /// The time of the last position from the holder, or from a standby that streams from it.
    position_at: Option<Millis>,
    /// The time of the last report in which the holder accepted writes but its monitoring query
    /// failed. `None` if the query has succeeded since.
    failure_at: Option<Millis>,
    /// Whether the holder's last report announced the shutdown of its daemon.
    is_leaving: bool,
    /// Whether a crashed primary has not accepted writes again.
    is_recovering: bool,
    outage: Option<ReportedOutage>,
    downtime: Option<Downtime>,
}

/// The last report in which the holder's running server had an outage.
#[derive(Clone, Debug)]
pub(super) struct ReportedOutage {
    at: Millis,
    pub cause: Cause,
    /// The holder's description. Empty if it gave none.
    pub text: String,
}

/// A series of reports in which the server did not serve although its postmaster kept running.
#[derive(Clone, Copy, Debug)]
struct Downtime {
    first_at: Millis,
    last_at: Millis,
    /// True if it lasted longer than a stop by the guard does.
    is_long: bool,
}

impl HolderReports {
    /// Records a report of the holder of the current lease.
    pub(super) fn observe_holder(&mut self, ctx: &Context, holder: &Facts) {
        if self.epoch != ctx.cluster.epoch {
            *self = HolderReports { epoch: ctx.cluster.epoch, ..HolderReports::default() };
        }
        self.first_at.get_or_insert(ctx.now);
        self.observe_server(ctx, holder);
        if holder.serial != 0 && holder.serial == self.serial {
            return;
        }
        (self.serial, self.is_leaving, self.last_at) = (holder.serial, holder.leaving, ctx.now);
        if holder.sql.as_ref().is_some_and(|sql| !sql.end_is_unknown) {
            (self.position_at, self.failure_at) = (Some(ctx.now), None);
        } else if holder.is_writable() && !holder.hangs() {
            self.failure_at = Some(ctx.now);
        }
    }

    fn observe_server(&mut self, ctx: &Context, holder: &Facts) {
        if let Some(cause) = health::cause_of(holder) {
            let text = health::describe(holder);
            self.outage = Some(ReportedOutage { at: ctx.now, cause, text });
        } else if holder.sql.is_some() && self.outage(ctx, false).is_none() {
            // PostgreSQL responds more than one ttl after the outage, so it has recovered.
            // An earlier report may still contain SQL facts from before the outage.
            self.outage = None;
        }
        if holder.phase == Phase::Leading {
            self.observe_downtime(ctx, holder);
        }
        self.is_recovering |= holder.phase == Phase::Recovering;
        self.is_recovering &= !holder.is_writable();
    }

    /// Short periods of service do not end a downtime.
    fn observe_downtime(&mut self, ctx: &Context, holder: &Facts) {
        let (now, ttl_ms) = (ctx.now, ctx.ttl_ms());
        self.downtime.take_if(|it| holder.serves() && now > it.last_at + ttl_ms);
        if holder.postmaster_alive && !holder.serves() && !holder.hangs() {
            let first_at = self.downtime.map_or(now, |it| it.first_at);
            let is_long = now >= first_at + ttl_ms / 2;
            self.downtime = Some(Downtime { first_at, last_at: now, is_long });
        }
    }

    /// Records that a standby streams from the holder. Returns true if the standby's position
    /// must stand in for the holder's.
    pub(super) fn observe_stream(&mut self, ctx: &Context) -> bool {
        self.position_at = Some(ctx.now);
        // During a pause, a primary keeps writing without its daemon.
        self.failure_at.is_some()
            || ctx.now > self.last_at + ctx.ttl_ms() && ctx.cluster.is_paused()
    }

    /// Returns true if the last position is no older than it is in an ordinary failover.
    pub(super) fn has_recent_position(&self, ctx: &Context) -> bool {
        let is_recent = |at| ctx.now <= at + 2 * ctx.ttl_ms();
        self.epoch == ctx.cluster.epoch && self.position_at.is_some_and(is_recent)
    }

    /// Returns what the reports under the last lease show, except for the position.
    pub(super) fn observations(&self, ctx: &Context) -> Observations {
        if self.epoch != ctx.cluster.epoch {
            return Observations::default();
        }
        let is_outdated = self.failure_at.is_some_and(|failed| {
            self.position_at.is_none_or(|known| failed + POLL_MS_MAX > known + ctx.ttl_ms())
        });
        Observations {
            position: None,
            is_outdated,
            was_leaving: self.is_leaving,
            had_outage: self.outage.is_some(),
            was_recovering: self.is_recovering,
            was_down: self.downtime.is_some_and(|it| it.is_long),
        }
    }

    pub(super) fn has_position(&self, epoch: u64) -> bool {
        self.epoch == epoch && self.position_at.is_some()
    }

    /// Returns the time since the first report under the current lease.
    pub(super) fn held_ms(&self, ctx: &Context) -> Millis {
        let since = self.first_at.filter(|_| self.epoch == ctx.cluster.epoch);
        since.map_or(0, |at| ctx.now.saturating_sub(at))
    }

    /// Returns the outage for which the holder of the current lease stopped renewing it, if any.
    ///
    /// The holder stops reporting the outage when its guard stops PostgreSQL, shortly before the
    /// lease expires. Every report within the last `ttl` therefore counts. A change of arbiter delays
    /// the expiry, so an older report counts too if the holder is reachable and has not recovered.
    pub(super) fn outage(&self, ctx: &Context, is_reachable: bool) -> Option<&ReportedOutage> {
        let (lease, outage) = (ctx.cluster.lease.as_ref()?, self.outage.as_ref()?);
        let is_recent = ctx.now.saturating_sub(outage.at) <= lease.ttl_ms;
        (self.epoch == lease.epoch && (is_recent || is_reachable)).then_some(outage)
    }
}
