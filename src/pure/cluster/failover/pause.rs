//! Implements pause, Patroni's maintenance mode, during which no automatic action is taken.
//!
//! Invariant: between the entry that starts a pause and the entry that ends it
//! ([`Command::EndPause`], or the operator's confirmation in [`Command::LeaderIsDown`]), no lease
//! expires. An expiry that was decided before the pause but committed later is rejected. The
//! holder's guard therefore needs no deadline during a pause ([`NEVER`]), and no
//! other member may be granted the lease until that guard has a deadline again. The one exception
//! is the lease of a leader that the operator has declared down ([`Command::ReplaceLeader`]). That
//! lease still has to expire, so that a leader that is in fact running hands over instead.
//!
//! [`NEVER`]: crate::cluster::NEVER
//! [`Command::EndPause`]: crate::cluster::state::command::Command::EndPause
//! [`Command::LeaderIsDown`]: crate::cluster::state::command::Command::LeaderIsDown
//! [`Command::ReplaceLeader`]: crate::cluster::state::command::Command::ReplaceLeader
use crate::cluster::RaftId;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::command::Outcome;
use crate::cluster::state::{ClusterState, HistoryRow, Pause};
use crate::postgres::wal::timeline_history::Switch;

impl ClusterState {
    /// Returns true if automatic actions are disabled: the pause is active, or the resume is
    /// waiting for the lease holder.
    pub fn is_paused(&self) -> bool {
        self.pause.is_some()
    }

    /// Returns true if the configuration requests a pause, in which case no guard needs a deadline.
    pub fn pause_is_active(&self) -> bool {
        self.pause.as_ref().is_some_and(|pause| pause.resumed.is_none())
    }

    /// Returns the member whose guard still has no deadline although the operator has resumed, or
    /// `None` if no resume is waiting.
    pub fn resume_waits_for(&self) -> Option<&str> {
        self.pause.as_ref()?.resumed?;
        self.name_of(self.lease.as_ref()?.holder)
    }

    /// Returns true if a pause prevents the lease of `epoch` from expiring.
    pub fn keeps_lease(&self, epoch: u64) -> bool {
        self.pause.as_ref().is_some_and(|pause| pause.leader_is_down != Some(epoch))
    }

    /// Returns true if the cluster is paused but the current lease can expire, because the operator
    /// has declared its holder down.
    pub fn replaces_leader(&self) -> bool {
        let ends = self.lease.as_ref().is_some_and(|lease| !self.keeps_lease(lease.epoch));
        self.is_paused() && ends
    }

    /// Returns true if the pause is active and no lease can expire. PostgreSQL may then run without
    /// a guard, and the watchdog does not apply.
    pub fn lease_expiry_is_suspended(&self) -> bool {
        self.pause_is_active() && !self.replaces_leader()
    }

    /// Returns true if a lease may be granted. During a pause, this requires an operator request.
    pub fn may_grant(&self) -> bool {
        self.failover_in_force || self.pause.as_ref().is_none_or(|pause| pause.handing_over)
    }

    /// Returns the timeline, if any, on which this member's PostgreSQL accepts writes without the
    /// lease after a manual intervention. A `guarded` server has held a lease and is excluded.
    ///
    /// A manual promotion may complete as the pause ends, or later. Outside a pause, a primary on
    /// timeline 1 is a former leader, because no promotion creates that timeline.
    pub fn timeline_written_without_lease(
        &self,
        member: RaftId,
        guarded: bool,
        sql: Option<&SqlFacts>,
    ) -> Option<u32> {
        self.system_identifier()?;
        let leads = self.lease.as_ref().is_some_and(|lease| lease.holder == member);
        let sql = sql.filter(|sql| !leads && !guarded && !sql.in_recovery)?;
        (self.is_paused() || sql.timeline > 1).then_some(sql.timeline)
    }

    /// Returns true if `member` is recorded as the leader that started the timeline with this
    /// history, or that took it over after a manual promotion. If no leader is recorded, as for the
    /// timeline on which the cluster was created or adopted, returns `remembers`: the member's own
    /// record of having led.
    pub fn has_led(&self, member: &str, switch_points: &[Switch], remembers: bool) -> bool {
        let began = |row: &&HistoryRow| {
            switch_points
                .last()
                .is_some_and(|left| (row.timeline, row.lsn) == (left.timeline, left.at))
        };
        self.history.iter().find(began).map_or(remembers, |row| row.new_leader == member)
    }

    /// Describes a timeline ID collision between a leader's timeline, given with its history, and
    /// the timeline `beside_on` that `member` wrote without a lease. Returns `None` if the IDs
    /// differ, or if no other member is known to have led on that timeline.
    pub fn timeline_collision(
        &self,
        member: &str,
        beside_on: u32,
        (timeline, switch_points): (u32, &[Switch]),
    ) -> Option<String> {
        let is_another = beside_on == timeline && !self.has_led(member, switch_points, true);
        is_another.then(|| {
            format!(
                "{member} has a timeline {timeline} that differs from a leader's timeline with the \
             same ID"
            )
        })
    }

    /// Updates the pause state. Called after every configuration change.
    pub(crate) fn update_pause(&mut self, index: u64) {
        let wanted = self.config.is_some() && self.dynamic_of(&["pause"]).pause;
        let handing_over = self.pause.as_ref().is_some_and(|pause| pause.handing_over);
        match (&mut self.pause, wanted) {
            (Some(Pause { resumed: None, .. }), true) | (None, false) => {}
            (_, true) => {
                self.pause = Some(Pause { handing_over, ..Pause::default() });
                self.last_pause = index;
            }
            (Some(pause), false) => {
                pause.resumed.get_or_insert(index);
            }
        }
        self.end_pause_without_leader();
    }

    /// Completes a pending resume if there is no lease holder, and thus no guard to wait for.
    pub(crate) fn end_pause_without_leader(&mut self) {
        if self.lease.is_none() {
            self.pause.take_if(|pause| pause.resumed.is_some());
        }
    }

    /// Returns true if a lease expiry must be rejected, because it was decided before the last
    /// pause started or would end a lease during a pause.
    pub(crate) fn is_expiry_obsolete(&self, epoch: u64, judged_at: Option<u64>) -> bool {
        self.keeps_lease(epoch) || judged_at.unwrap_or(0) < self.last_pause
    }

    /// Ends the pause after the holder has reported that its guard has a deadline again.
    pub(crate) fn end_pause(&mut self, epoch: u64, resumed: u64) -> Outcome {
        if self.pause.as_ref().and_then(|pause| pause.resumed) != Some(resumed) {
            return Outcome::refused(
                "the cluster was paused again, or the pause has already ended",
            );
        }
        self.with_lease(epoch, |s| s.pause = None)
    }

    /// Applies the operator's confirmation that the holder's PostgreSQL is not running. The resume
    /// no longer waits for the holder's guard, and the lease can expire again. If the lease has
    /// already ended, this confirms that the former leader is not writing under `failsafe_mode`
    /// either.
    pub(crate) fn leader_is_down(&mut self, epoch: u64) -> Outcome {
        if self.lease.is_none() && self.epoch == epoch && self.failsafe.take().is_some() {
            return Outcome::Done;
        }
        if self.resume_waits_for().is_none() {
            return Outcome::refused(
                "no resume is waiting for the leader; resume the cluster first",
            );
        }
        self.with_lease(epoch, |s| s.pause = None)
    }
}

#[cfg(test)]
mod tests;
