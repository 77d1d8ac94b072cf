//! Pause, Patroni's maintenance mode: while it lasts nothing happens by itself.
//!
//! Invariant: between the entry that begins a pause and the one that ends it ([`Command::EndPause`], or the operator's
//! word in [`Command::LeaderIsDown`]) no lease ends by time, and what was judged before it and lands later is void. So
//! the holder's guard needs no deadline meanwhile ([`NEVER`](super::NEVER)): nobody else may be granted the
//! lease before that guard has one again. One exception: the lease of a leader that the operator says is down
//! ([`Command::ReplaceLeader`]). It still ends by time only, so that a leader that is up after all hands over instead.
//!
//! [`Command::EndPause`]: super::command::Command::EndPause
//! [`Command::LeaderIsDown`]: super::command::Command::LeaderIsDown
//! [`Command::ReplaceLeader`]: super::command::Command::ReplaceLeader
use crate::cluster::RaftId;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::command::Outcome;
use crate::cluster::state::{ClusterState, HistoryRow, Pause};
use crate::postgres::wal::timeline_history::Switch;

impl ClusterState {
    /// Nothing may happen by itself: the pause is in force, or its end waits for the holder.
    pub fn is_paused(&self) -> bool {
        self.pause.is_some()
    }

    /// The configuration asks for it: no guard needs a deadline.
    pub fn pause_is_in_force(&self) -> bool {
        self.pause.as_ref().is_some_and(|pause| pause.resumed.is_none())
    }

    /// The member whose guard has no deadline yet although the operator has resumed; `None`: nobody is waited for.
    pub fn resume_waits_for(&self) -> Option<&str> {
        self.pause.as_ref()?.resumed?;
        self.name_of(self.lease.as_ref()?.holder)
    }

    /// A pause keeps the lease of this epoch from running out.
    pub fn keeps_lease(&self, epoch: u64) -> bool {
        self.pause.as_ref().is_some_and(|pause| pause.leader_is_down != Some(epoch))
    }

    /// The cluster is paused, and the present lease runs out all the same: the operator says that its holder is down.
    pub fn replaces_leader(&self) -> bool {
        let ends = self.lease.as_ref().is_some_and(|lease| !self.keeps_lease(lease.epoch));
        self.is_paused() && ends
    }

    /// The pause is in force, and no lease ends by time: PostgreSQL may go without a guard, and no watchdog counts.
    pub fn no_lease_ends(&self) -> bool {
        self.pause_is_in_force() && !self.replaces_leader()
    }

    /// In a pause a lease is granted only as the consequence of an order.
    pub fn may_grant(&self) -> bool {
        self.failover_in_force || self.pause.as_ref().is_none_or(|pause| pause.handing_over)
    }

    /// The timeline on which the PostgreSQL of this member accepts writes that a person has let it, though another one
    /// leads, or none; `None`: it does not. A server that is `guarded` had a lease.
    ///
    /// A promotion may end with the pause, or after it. Outside of one, the first timeline is an old leader's: no
    /// promotion begins it.
    pub fn written_beside(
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

    /// True when this member is recorded as the leader that began the timeline with this history, or took it over from
    /// a promotion by hand. Where none is, as of the timeline on which the cluster was created or adopted, it counts
    /// whether the member itself `remembers` that it led.
    pub fn has_led(&self, member: &str, way: &[Switch], remembers: bool) -> bool {
        let began = |row: &&HistoryRow| {
            way.last().is_some_and(|left| (row.timeline, row.lsn) == (left.timeline, left.at))
        };
        self.history.iter().find(began).map_or(remembers, |row| row.new_leader == member)
    }

    /// The difference between a leader's timeline, which has this history, and the one that `member` has written
    /// without a lease, of the number `beside_on`. `None`: the numbers differ, or no other member is known to have led
    /// there.
    pub fn other_timeline(
        &self,
        member: &str,
        beside_on: u32,
        (timeline, way): (u32, &[Switch]),
    ) -> Option<String> {
        let is_another = beside_on == timeline && !self.has_led(member, way, true);
        is_another.then(|| format!("{member} has another timeline {timeline} than a leader had"))
    }

    /// Called after every change of the configuration.
    pub(crate) fn note_pause(&mut self, index: u64) {
        let wanted = self.config.is_some() && self.dynamic().pause;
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

    /// Without a holder there is no guard to wait for.
    pub(crate) fn end_pause_without_leader(&mut self) {
        if self.lease.is_none() {
            self.pause.take_if(|pause| pause.resumed.is_some());
        }
    }

    /// True when the end of a lease was judged before the last pause began, or would end one during it.
    pub(crate) fn is_void(&self, epoch: u64, judged_at: Option<u64>) -> bool {
        self.keeps_lease(epoch) || judged_at.unwrap_or(0) < self.last_pause
    }

    /// The holder's guard has a deadline again.
    pub(crate) fn end_pause(&mut self, epoch: u64, resumed: u64) -> Outcome {
        if self.pause.as_ref().and_then(|pause| pause.resumed) != Some(resumed) {
            return Outcome::refused("the cluster was paused again, or the pause is over");
        }
        self.with_lease(epoch, |s| s.pause = None)
    }

    /// The operator answers for it that the holder's PostgreSQL does not run: its guard is waited for no longer, and
    /// the lease ends by time again.
    /// Or, of a leader whose lease is over: it does not write by `failsafe_mode` either.
    pub(crate) fn leader_is_down(&mut self, epoch: u64) -> Outcome {
        if self.lease.is_none() && self.epoch == epoch && self.failsafe.take().is_some() {
            return Outcome::Done;
        }
        if self.resume_waits_for().is_none() {
            return Outcome::refused("no pause waits for a leader to end: resume first");
        }
        self.with_lease(epoch, |s| s.pause = None)
    }
}

#[cfg(test)]
mod tests;
