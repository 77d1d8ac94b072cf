//! The holder's half of the lease: renewals to the arbiter, and the deadline that follows from
//! answers.
mod proposal;

use std::collections::BTreeSet;

use super::arithmetic::{Ack, Held, Renewal};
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

/// The holder's half; empty while this node holds no lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Holder {
    held: Option<Held>,
    /// The newest epoch whose lease this node has asked to end; `None` for never.
    relinquished_epoch: Option<u64>,
    /// Epoch, number and ttl of our last proposal that another ttl counts, and when it was made.
    proposed_ttl: Option<((u64, u64, Millis), Millis)>,
    /// The resumption for which the end of the pause was proposed last, and when.
    proposed_end: Option<(u64, Millis)>,
    /// The time at which a lease is to be given back again that this node gave back and still holds by the log.
    give_back_at: Option<Millis>,
    /// The pause was in force at the last renewal: the next one is due at once when that changes.
    paused: bool,
    /// The members' promises while no arbiter answers.
    failsafe: Failsafe,
    /// The promise to another leader: a lease of ours does not count before it ends.
    promised: Promised,
    /// Time in ms by which our deadlines are earlier than they had to be.
    reserve_ms: Millis,
}

impl Holder {
    /// A holder of before, as far as it is recorded.
    pub fn new(record: &FoundingRecord, now: Millis) -> Holder {
        let promised = Promised::restored(record.promise, now);
        let relinquished_epoch = record.relinquished_epoch;
        Holder { relinquished_epoch, promised, ..Holder::default() }
    }

    /// No write may be acknowledged at or after this instant of the own clock.
    pub fn deadline(&self) -> Option<Millis> {
        self.held.as_ref().and_then(Held::deadline)
    }

    pub fn is_live(&self, now: Millis) -> bool {
        self.write_deadline(now).is_some()
    }

    /// Epoch and deadline of our own lease, if we hold one that is alive, and know what was agreed
    /// on under it.
    pub fn live_lease(&self, now: Millis, applied: u64) -> Option<(u64, Millis)> {
        let caught_up_at = self.held.as_ref()?.caught_up_at?;
        self.write_deadline(now).filter(|_| applied >= caught_up_at)
    }

    /// The same, whatever is known: until then writes may be acknowledged.
    pub fn write_deadline(&self, now: Millis) -> Option<(u64, Millis)> {
        let held = self.held.as_ref().filter(|held| held.is_live(now))?;
        let counts = !self.promised.bars(held.epoch, now);
        Some((held.epoch, held.deadline().filter(|_| counts)?))
    }

    /// Our deadlines are earlier by this from now on: behind the guard stands something that acts before the
    /// lease is over (a watchdog device, which resets the machine), and PostgreSQL has to be down by then. The
    /// answer is the one in force, to which the guard has to be bound anew if it has moved.
    pub fn reserve(&mut self, reserve_ms: Millis) -> Option<Millis> {
        self.reserve_ms = reserve_ms;
        self.held.iter_mut().for_each(|held| held.reserve_ms = reserve_ms);
        self.deadline()
    }

    /// A renewal is due at once: another arbiter must receive one, or another deadline counts.
    pub fn arbiter_changed(&mut self) {
        if let Some(held) = &mut self.held {
            held.last_sent = None;
        }
    }

    /// Keeps in step with what was applied; the renewal that is due now.
    pub fn follow(&mut self, ctx: &Context, out: &mut Outbox) -> Option<Renewal> {
        let counts = |lease: &&Lease| {
            lease.holder == ctx.own.id && Some(lease.epoch) > self.relinquished_epoch
        };
        let Some(lease) = ctx.cluster.lease.as_ref().filter(counts) else {
            self.let_go(out);
            return None;
        };
        if self.held.as_ref().is_none_or(|held| held.epoch != lease.epoch) {
            let held = self.held.insert(Held::new(lease.epoch, ctx.own.seed));
            held.reserve_ms = self.reserve_ms;
            self.failsafe = Failsafe::default();
            let known = ctx.cluster.failsafe.as_ref();
            if known.is_some_and(|known| !known.members.contains(&ctx.own.id)) {
                self.promised.may_be_forgotten(lease.ttl_ms);
            }
        }
        let paused = ctx.cluster.pause_is_in_force() && ctx.cluster.keeps_lease(lease.epoch);
        if std::mem::replace(&mut self.paused, paused) != paused {
            self.arbiter_changed();
        }
        if self.suspend(ctx) {
            self.tell_deadline(ctx, out);
        }
        let ttl_ms = lease.counted_ms();
        let held = self.held.as_mut().filter(|held| held.is_due(ctx.now, ttl_ms))?;
        let has_arbiter = ctx.role.arbiter != 0;
        (has_arbiter || self.failsafe.is_needed(ctx, ttl_ms)).then(|| {
            let (serial, nonce) = held.renewal(ctx.now, ttl_ms);
            Renewal { epoch: held.epoch, serial, nonce }
        })
    }

    /// This node holds no lease any more, or must not count on it.
    pub fn let_go(&mut self, out: &mut Outbox) {
        if let Some(old) = self.held.take() {
            out.push(Output::Deadline { epoch: old.epoch, deadline: None });
        }
    }

    /// The cluster goes on elsewhere, without this node: its guard stops PostgreSQL now. One that a pause has left
    /// without a deadline would never do so.
    pub fn end_writes(&mut self, ctx: &Context, out: &mut Outbox) {
        self.held = None;
        if let Some(lease) = ctx.cluster.lease.as_ref().filter(|it| it.holder == ctx.own.id) {
            out.push(Output::Deadline { epoch: lease.epoch, deadline: Some(0) });
        }
    }

    /// A guard that is armed for this epoch stops PostgreSQL at this deadline or earlier, and none
    /// that the host does not know of may be armed.
    pub fn guard_is_bound(&mut self, epoch: u64, deadline: Millis) {
        if let Some(held) = self.held.as_mut().filter(|held| held.epoch == epoch) {
            held.guard_is_bound(deadline);
        }
    }

    /// A holder that asks for the end of its own lease never counts on it again, whatever becomes
    /// of that, and though it is started again: the entry may be in the log, and another member
    /// lead, long before this node knows. The epoch to keep, durably before the proposal leaves.
    pub fn relinquish(&mut self, command: &Command) -> Option<u64> {
        let (Command::Release { epoch, .. } | Command::InitialiseFailed { epoch, .. }) = command
        else {
            return None;
        };
        let is_newer = Some(*epoch) > self.relinquished_epoch;
        is_newer.then(|| *self.relinquished_epoch.insert(*epoch))
    }

    /// Takes the arbiter's answer; true if it moved the deadline. An answer speaks for the ttl that
    /// the arbiter knows, and the renewal for the one that was known when it left: a daemon that
    /// has just come back may not know yet what it wrote into the log itself.
    pub fn answered(&mut self, ctx: &Context, out: &mut Outbox, ack: &Ack) -> bool {
        let Ack { renewal: Renewal { epoch, serial, nonce }, applied, ttl_ms } = *ack;
        let lease = ctx.cluster.lease.as_ref().filter(|lease| lease.epoch == epoch);
        let (Some(held), Some(lease)) = (&mut self.held, lease) else { return false };
        let ttl_ms = ttl_ms.map_or(lease.counted_ms(), |theirs| theirs.min(lease.counted_ms()));
        let had_none = held.deadline() == Some(NEVER);
        let is_news = held.answered(epoch, serial, nonce, ttl_ms);
        // One that comes too late, as after a freeze, ends no pause for the guard: it would stop PostgreSQL at once,
        // though the lease is kept until it has a deadline again.
        if had_none && !held.is_live(ctx.now) && ctx.cluster.keeps_lease(epoch) {
            held.suspend();
        }
        if is_news {
            if let Some(ms) = self.failsafe.arbiter_answered(ctx.now) {
                out.note(ConsensusEvent::FailsafeEnded { ms });
            }
            held.caught_up_at.get_or_insert(applied);
            let since = held.paused_at.filter(|at| *at >= ctx.cluster.last_pause);
            held.paused_at = since.or(Some(applied));
            self.suspend(ctx);
            self.tell_deadline(ctx, out);
        }
        is_news
    }

    /// In a pause that is in force our deadline is [`NEVER`], once we know all that the
    /// arbiter had applied when it first answered in it: only we could have ended the pause since. The entry alone does
    /// not suffice: one that was cut off learns of it when the pause may be long over. True if that is news.
    fn suspend(&mut self, ctx: &Context) -> bool {
        let (Some(held), cluster) = (&mut self.held, ctx.cluster) else { return false };
        let is_kept = cluster.pause_is_in_force() && cluster.keeps_lease(held.epoch);
        is_kept && held.knows_pause(cluster.last_pause, cluster.applied) && held.suspend()
    }

    /// The guard is bound to our deadline, unless we have promised to wait for another leader.
    fn tell_deadline(&self, ctx: &Context, out: &mut Outbox) {
        let counts = |held: &&Held| !self.promised.bars(held.epoch, ctx.now);
        if let Some(held) = self.held.as_ref().filter(counts) {
            out.push(Output::Deadline { epoch: held.epoch, deadline: held.deadline() });
            out.push(Output::Changed);
        }
    }
}

impl Holder {
    /// The members that are asked, with this renewal, to let us go on without an arbiter; none while one
    /// answers. Where nobody else could lead, nobody is asked, and the lease goes on at once.
    pub fn ask_members(
        &mut self,
        ctx: &Context,
        out: &mut Outbox,
        renewal: Renewal,
    ) -> (BTreeSet<RaftId>, Millis) {
        let ttl_ms = ctx.cluster.lease.as_ref().map_or(0, Lease::counted_ms);
        if !self.failsafe.is_needed(ctx, ttl_ms) {
            return (BTreeSet::new(), ttl_ms);
        }
        let asked = self.failsafe.ask(ctx, renewal, ttl_ms);
        self.promise_came(ctx, out, ctx.own.id, renewal, ttl_ms);
        (asked, ttl_ms)
    }

    /// A member promised to take up no other lease for `ttl_ms` from the arrival of this renewal.
    pub fn promise_came(
        &mut self,
        ctx: &Context,
        out: &mut Outbox,
        from: RaftId,
        renewal: Renewal,
        ttl_ms: Millis,
    ) {
        let begins = !self.failsafe.is_active();
        let Some(held) = self.held.as_mut().filter(|held| held.epoch == renewal.epoch) else {
            return;
        };
        let Some((sent, ttl_ms)) = self.failsafe.promised(ctx, from, renewal, ttl_ms) else {
            return;
        };
        if held.goes_on(sent, ttl_ms) {
            out.push(Output::Deadline { epoch: held.epoch, deadline: held.deadline() });
            out.push(Output::Changed);
        }
        if begins {
            out.note(ConsensusEvent::FailsafeBegan);
        }
    }

    /// The holder of this epoch, which no arbiter answers, asks for our promise. True where it is given;
    /// with the record to be written first, if it is another one.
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

    /// True once, when our promise has ended.
    pub fn promise_ends(&mut self, now: Millis) -> bool {
        self.promised.ends(now)
    }

    /// The promises that our lease rests on, or would; `None`: we hold none, or an arbiter answers.
    pub fn promises(&self, ctx: &Context) -> Option<Promises> {
        self.held.as_ref().and_then(|held| self.failsafe.shown(ctx, held.deadline()))
    }

    /// Our lease rests on promises, or another's rests on ours.
    pub fn is_failsafe(&self, now: Millis) -> bool {
        self.failsafe.is_active() || self.promised.is_in_force(now)
    }
}

#[cfg(test)]
mod proposal_tests;

#[cfg(test)]
mod tests;
