//! The holder's side of the lease protocol: sends renewals to the arbiter and derives the write
//! deadline from the acknowledgments.
mod proposal;

pub(crate) use proposal::ProposedRelease;

use std::collections::BTreeSet;

use super::arithmetic::{Ack, HeldLease, Renewal};
use super::failsafe::Failsafe;
use super::promise::{Promise, Promised};
use crate::cluster::state::Lease;
use crate::cluster::state::command::Command;
use crate::cluster::{Millis, NEVER, RaftId};
use crate::consensus::context::Context;
use crate::consensus::event::ConsensusEvent;
use crate::consensus::io::{Outbox, Output};
use crate::consensus::membership::founding_record::FoundingRecord;
use crate::view::Promises;

/// The holder's lease state. It is empty while this node holds no lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Holder {
    held: Option<HeldLease>,
    /// The newest epoch whose lease this node has asked to end, or `None` if it never has.
    relinquished_epoch: Option<u64>,
    /// The epoch, sequence number and ttl of this node's last proposed ttl change, and its time.
    proposed_ttl: Option<((u64, u64, Millis), Millis)>,
    /// The resume request for which the end of the pause was last proposed, and when.
    proposed_end: Option<(u64, Millis)>,
    /// When to repeat the release of a lease that the Raft log still assigns to this node.
    retry_release_at: Option<Millis>,
    /// Whether the pause was in effect at the last renewal. A change makes a renewal due at once.
    paused: bool,
    /// The members' promises, used while no arbiter responds.
    failsafe: Failsafe,
    /// This node's promise to another leader. Its own lease is unusable until the promise expires.
    promised: Promised,
    /// The time in ms by which deadlines are moved earlier.
    reserve_ms: Millis,
}

impl Holder {
    /// Restores the holder from the persisted record.
    pub fn new(record: &FoundingRecord, now: Millis) -> Holder {
        let promised = Promised::restored(record.promise, now);
        let relinquished_epoch = record.relinquished_epoch;
        Holder { relinquished_epoch, promised, ..Holder::default() }
    }

    /// Returns the time on this node's clock at and after which no write may be acknowledged.
    pub fn deadline(&self) -> Option<Millis> {
        self.held.as_ref().and_then(HeldLease::deadline)
    }

    pub fn is_live(&self, now: Millis) -> bool {
        self.write_deadline(now).is_some()
    }

    /// Returns the epoch and deadline of this node's lease if it is live and this node has applied
    /// the entries committed under it.
    pub fn live_lease(&self, now: Millis, applied: u64) -> Option<(u64, Millis)> {
        let caught_up_at = self.held.as_ref()?.caught_up_at?;
        self.write_deadline(now).filter(|_| applied >= caught_up_at)
    }

    /// Returns the epoch of the live lease and the deadline until which writes may be acknowledged,
    /// whether or not this node has caught up with the Raft log.
    pub fn write_deadline(&self, now: Millis) -> Option<(u64, Millis)> {
        let held = self.held.as_ref().filter(|held| held.is_live(now))?;
        let is_usable = !self.promised.blocks(held.epoch, now);
        Some((held.epoch, held.deadline().filter(|_| is_usable)?))
    }

    /// Moves all deadlines earlier by `reserve_ms`. The guard of a server with many sessions needs
    /// that time, and so does a watchdog device that resets the machine before the lease expires.
    /// Returns the effective deadline. If it moved, the guard must be updated.
    pub fn reserve(&mut self, reserve_ms: Millis) -> Option<Millis> {
        self.reserve_ms = reserve_ms;
        self.held.iter_mut().for_each(|held| held.reserve_ms = reserve_ms);
        self.deadline()
    }

    /// Makes a renewal due immediately, because a new arbiter must receive one or a different
    /// deadline applies.
    pub fn arbiter_changed(&mut self) {
        if let Some(held) = &mut self.held {
            held.last_sent = None;
        }
    }

    /// Synchronizes the holder with the applied cluster state, and returns the due renewal, if any.
    pub fn follow(&mut self, ctx: &Context, out: &mut Outbox) -> Option<Renewal> {
        let is_usable = |lease: &&Lease| {
            lease.holder == ctx.own.id && Some(lease.epoch) > self.relinquished_epoch
        };
        let Some(lease) = ctx.cluster.lease.as_ref().filter(is_usable) else {
            self.drop_lease(out);
            return None;
        };
        if self.held.as_ref().is_none_or(|held| held.epoch != lease.epoch) {
            let held = self.held.insert(HeldLease::new(lease.epoch, ctx.own.seed));
            held.reserve_ms = self.reserve_ms;
            self.failsafe = Failsafe::default();
            let known = ctx.cluster.failsafe.as_ref();
            if known.is_some_and(|known| !known.members.contains(&ctx.own.id)) {
                self.promised.assume_lost_promise(lease.ttl_ms);
            }
        }
        let paused = ctx.cluster.pause_is_active() && ctx.cluster.keeps_lease(lease.epoch);
        if std::mem::replace(&mut self.paused, paused) != paused {
            self.arbiter_changed();
        }
        if self.suspend(ctx) {
            self.publish_deadline(ctx, out);
        }
        let ttl_ms = lease.renewal_ttl_ms();
        let has_arbiter = ctx.role.arbiter != 0;
        let retries = |held: &HeldLease| has_arbiter && ctx.now >= held.retry_at();
        let held = self.held.as_mut().filter(|it| it.is_due(ctx.now, ttl_ms) || retries(it))?;
        (has_arbiter || self.failsafe.is_needed(ctx, ttl_ms)).then(|| {
            let (serial, nonce) = held.renewal(ctx.now, ttl_ms);
            Renewal { epoch: held.epoch, serial, nonce }
        })
    }

    /// Records whether the due renewal is withheld so that another member can take over.
    pub(super) fn set_yielding(&mut self, is_yielding: bool) {
        self.held.iter_mut().for_each(|held| held.is_yielding = is_yielding);
    }

    /// Returns true if the last due renewal was withheld.
    pub(crate) fn is_yielding(&self) -> bool {
        self.held.as_ref().is_some_and(|held| held.is_yielding)
    }

    /// Returns true if the deadline has passed while renewals were withheld.
    pub(super) fn has_yielded(&self, now: Millis) -> bool {
        self.is_overdue(now) && self.held.as_ref().is_some_and(|held| held.is_yielding)
    }

    /// Returns true if the deadline has passed, so that the guard keeps PostgreSQL from running.
    pub(super) fn is_overdue(&self, now: Millis) -> bool {
        self.deadline().is_some_and(|deadline| deadline <= now)
    }

    /// Returns the time from which the holder needs ticks, for a renewal or an expiring promise.
    pub(crate) fn needs_ticks_at(&self, ttl_ms: Millis) -> Millis {
        match &self.held {
            _ if self.promised.record().is_some() => 0,
            Some(held) => held.due_at(ttl_ms).min(held.retry_at()),
            None => NEVER,
        }
    }

    /// Drops the lease because this node no longer holds it or must not rely on it.
    pub fn drop_lease(&mut self, out: &mut Outbox) {
        if let Some(old) = self.held.take() {
            out.push(Output::Deadline { epoch: old.epoch, deadline: None });
        }
    }

    /// Makes the guard stop PostgreSQL immediately, because the cluster continues elsewhere without
    /// this node. Otherwise a guard that has no deadline because of a pause would never stop it.
    pub fn end_writes(&mut self, ctx: &Context, out: &mut Outbox) {
        self.held = None;
        if let Some(lease) = ctx.cluster.lease.as_ref().filter(|it| it.holder == ctx.own.id) {
            out.push(Output::Deadline { epoch: lease.epoch, deadline: Some(0) });
        }
    }

    /// Records that a guard armed for `epoch` stops PostgreSQL no later than `deadline`. The caller
    /// must ensure that no guard unknown to the host is armed.
    pub fn guard_is_bound(&mut self, epoch: u64, deadline: Millis) {
        if let Some(held) = self.held.as_mut().filter(|held| held.epoch == epoch) {
            held.guard_is_bound(deadline);
        }
    }

    /// Marks the lease as relinquished if `command` asks to end it. Returns the epoch, which must
    /// be persisted before the proposal is sent.
    ///
    /// The holder never relies on that lease again, whatever the outcome of the proposal and even
    /// after a restart. The entry may be committed, and another member may be leader, long before
    /// this node finds out.
    pub fn relinquish(&mut self, command: &Command) -> Option<u64> {
        let (Command::Release { epoch, .. } | Command::InitialiseFailed { epoch, .. }) = command
        else {
            return None;
        };
        let is_newer = Some(*epoch) > self.relinquished_epoch;
        is_newer.then(|| *self.relinquished_epoch.insert(*epoch))
    }

    /// Handles the arbiter's acknowledgment. Returns true if it moved the deadline.
    ///
    /// The acknowledgment is valid only for the ttl that the arbiter knows, and the renewal only
    /// for the ttl known when it was sent. This matters because a daemon that has just restarted
    /// may not yet know what it committed to the Raft log itself.
    pub fn acknowledged(&mut self, ctx: &Context, out: &mut Outbox, ack: &Ack) -> bool {
        let Ack { renewal: Renewal { epoch, serial, nonce }, applied, ttl_ms } = *ack;
        let lease = ctx.cluster.lease.as_ref().filter(|lease| lease.epoch == epoch);
        let (Some(held), Some(lease)) = (&mut self.held, lease) else { return false };
        let ttl_ms = ttl_ms
            .map_or(lease.renewal_ttl_ms(), |arbiter_ttl| arbiter_ttl.min(lease.renewal_ttl_ms()));
        let had_no_deadline = held.deadline() == Some(NEVER);
        let is_updated = held.acknowledged(epoch, serial, nonce, ttl_ms);
        // An acknowledgment that arrives too late, for example after a freeze, must not end the
        // pause for the guard. The guard would stop PostgreSQL immediately, although the lease is
        // retained until it has a deadline again.
        if had_no_deadline && !held.is_live(ctx.now) && ctx.cluster.keeps_lease(epoch) {
            held.suspend();
        }
        if is_updated {
            if let Some(ms) = self.failsafe.arbiter_acked(ctx.now) {
                out.emit_event(ConsensusEvent::FailsafeEnded { ms });
            }
            held.caught_up_at.get_or_insert(applied);
            let since = held.paused_at.filter(|at| *at >= ctx.cluster.last_pause);
            held.paused_at = since.or(Some(applied));
            self.suspend(ctx);
            self.publish_deadline(ctx, out);
        }
        is_updated
    }

    /// Sets the deadline to [`NEVER`] during a pause, and returns true if that changed it.
    ///
    /// This node must first have applied everything that the arbiter had applied at its first
    /// acknowledgment during the pause. After that, only this node could have ended the pause. The
    /// pause entry alone is not sufficient, because a partitioned node may learn of it long after
    /// the pause has ended.
    fn suspend(&mut self, ctx: &Context) -> bool {
        let (Some(held), cluster) = (&mut self.held, ctx.cluster) else { return false };
        let is_retained = cluster.pause_is_active() && cluster.keeps_lease(held.epoch);
        is_retained && held.knows_pause(cluster.last_pause, cluster.applied) && held.suspend()
    }

    /// Sends the deadline to the guard, unless this node has promised to wait for another leader.
    fn publish_deadline(&self, ctx: &Context, out: &mut Outbox) {
        let is_usable = |held: &&HeldLease| !self.promised.blocks(held.epoch, ctx.now);
        if let Some(held) = self.held.as_ref().filter(is_usable) {
            out.push(Output::Deadline { epoch: held.epoch, deadline: held.deadline() });
            out.push(Output::Changed);
        }
    }
}

impl Holder {
    /// Returns the members that must be asked for a failsafe promise with this renewal, and the
    /// ttl. The set is empty while an arbiter responds. If no other member could become leader, the
    /// lease is extended immediately.
    pub fn request_promises(
        &mut self,
        ctx: &Context,
        out: &mut Outbox,
        renewal: Renewal,
    ) -> (BTreeSet<RaftId>, Millis) {
        let ttl_ms = ctx.cluster.lease.as_ref().map_or(0, Lease::renewal_ttl_ms);
        if !self.failsafe.is_needed(ctx, ttl_ms) {
            return (BTreeSet::new(), ttl_ms);
        }
        let asked = self.failsafe.start_round(ctx, renewal, ttl_ms);
        self.promise_received(ctx, out, ctx.own.id, renewal, ttl_ms);
        (asked, ttl_ms)
    }

    /// Handles a member's promise not to use another lease for `ttl_ms` from the arrival of this
    /// renewal.
    pub fn promise_received(
        &mut self,
        ctx: &Context,
        out: &mut Outbox,
        from: RaftId,
        renewal: Renewal,
        ttl_ms: Millis,
    ) {
        let is_starting = !self.failsafe.is_active();
        let Some(held) = self.held.as_mut().filter(|held| held.epoch == renewal.epoch) else {
            return;
        };
        let Some((sent, ttl_ms)) = self.failsafe.promised(ctx, from, renewal, ttl_ms) else {
            return;
        };
        if held.extend_by_promises(sent, ttl_ms) {
            out.push(Output::Deadline { epoch: held.epoch, deadline: held.deadline() });
            out.push(Output::Changed);
        }
        if is_starting {
            out.emit_event(ConsensusEvent::FailsafeBegan);
        }
    }

    /// Handles a promise request from a holder that cannot reach an arbiter. Returns `None` if it
    /// is refused. Otherwise the inner value is the record to persist first, if it changed.
    pub fn promise(
        &mut self,
        ctx: &Context,
        from: RaftId,
        promise: Promise,
    ) -> Option<Option<Promise>> {
        let cluster = ctx.cluster;
        let leads = ctx.lease_is(from, promise.epoch) || cluster.epoch < promise.epoch;
        if !leads || self.held.as_ref().is_some_and(|held| held.is_live(ctx.now)) {
            return None;
        }
        let is_new = self.promised.give(promise, ctx.now)?;
        Some(self.promised.record().filter(|_| is_new))
    }

    /// Returns true once, when this node's promise has expired.
    pub fn expire_promise(&mut self, now: Millis) -> bool {
        self.promised.expire(now)
    }

    /// Returns the promises on which this node's lease depends or would depend. Returns `None` if
    /// this node holds no lease or an arbiter is responding.
    pub fn promises(&self, ctx: &Context) -> Option<Promises> {
        self.held.as_ref().and_then(|held| self.failsafe.summary(ctx, held.deadline()))
    }

    /// Returns true if this node's lease depends on promises, or another's on this node's promise.
    pub fn is_failsafe(&self, now: Millis) -> bool {
        self.failsafe.is_active() || self.promised.is_active(now)
    }
}

#[cfg(test)]
mod proposal_tests;

#[cfg(test)]
mod tests;
