//! Routes a lease renewal from the holder to the arbiter, and the acknowledgment back.
//!
//! While no arbiter responds, the renewal is also sent to the members that could become leader,
//! which promise to wait.
use super::{Ack, Promise, Renewal};
use crate::cluster::facts::Facts;
use crate::cluster::{Millis, NEVER, RaftId};
use crate::consensus::context::Context;
use crate::consensus::message::PeerMessage;
use crate::consensus::{Consensus, context_of};

impl Consensus {
    pub(crate) fn hold_lease(&mut self) {
        let renewal = self.holder.follow(&context_of!(self), &mut self.out);
        let renewal = renewal.filter(|_| {
            let is_yielding = self.should_yield_lease();
            self.holder.set_yielding(is_yielding);
            !is_yielding
        });
        if let Some(renewal) = renewal {
            let arbiter = self.raft.role().arbiter;
            let Renewal { epoch, serial, nonce } = renewal;
            if arbiter == self.own.id {
                self.renewal(arbiter, renewal);
            } else if arbiter != 0 {
                self.send(arbiter, PeerMessage::Renew { epoch, serial, nonce });
            }
            let ctx = context_of!(self);
            let (members, ttl_ms) = self.holder.request_promises(&ctx, &mut self.out, renewal);
            for id in members {
                self.send(id, PeerMessage::Promise { epoch, serial, nonce, ttl_ms });
            }
        }
        let ctx = context_of!(self);
        let holder = &mut self.holder;
        let due =
            [holder.retime(&ctx), holder.end_pause(&ctx), holder.propose_failsafe_members(&ctx)];
        due.into_iter().flatten().for_each(|command| self.raft.put(&ctx, command));
    }

    /// Handles a request from a leader without an arbiter to promise not to use another lease.
    pub(crate) fn promise_requested(&mut self, from: RaftId, renewal: Renewal, ttl_ms: Millis) {
        let ctx = context_of!(self);
        let Renewal { epoch, serial, nonce } = renewal;
        let ttl_ms = ttl_ms.min(ctx.ttl_ms());
        let Some(record) = self.holder.promise(&ctx, from, Promise { epoch, ttl_ms }) else {
            return;
        };
        if let Some(record) = record {
            self.joining.promised(&mut self.out, record);
        }
        self.send(from, PeerMessage::Promised { epoch, serial, nonce, ttl_ms });
    }

    /// Returns true if this node should let its lease expire, because its disk accepts no writes or
    /// PostgreSQL accepts no clients, and another member could become leader. The guard then stops
    /// PostgreSQL. Nothing here can stop it sooner, because its processes hang.
    ///
    /// The decision is final at the deadline. Stopping PostgreSQL ends the hang, so a renewal would
    /// otherwise race with the expiry at the arbiter.
    ///
    /// A hang after the deadline is no reason to yield, because the guard causes it (P8).
    ///
    /// A guard that has no deadline because of a pause would not stop PostgreSQL. In that case
    /// renewals continue until an acknowledgment sets a deadline.
    fn should_yield_lease(&self) -> bool {
        let hangs = self.is_down_for_too_long()
            || self.gossip.facts_of(self.own.id).is_some_and(Facts::hangs);
        let hangs = hangs && !self.holder.is_overdue(self.clock.now);
        let can_end =
            !self.cluster().lease_expiry_is_suspended() && self.holder.deadline() != Some(NEVER);
        can_end && (self.holder.has_yielded(self.clock.now) || hangs && self.has_successor())
    }

    /// Returns true if PostgreSQL has been out of service for longer than `primary_start_timeout`.
    /// This includes the restarts that the postmaster performs itself, which no flow sees.
    fn is_down_for_too_long(&self) -> bool {
        self.gossip.is_down(self.clock.now, self.dynamic().primary_start_timeout_ms)
    }

    pub(crate) fn renewal(&mut self, from: RaftId, renewal: Renewal) {
        let ctx = context_of!(self);
        let Some(arbiter) = self.arbiter.as_mut() else { return };
        if !ctx.role.is_settled {
            return arbiter.lease.defer_renewal(from, renewal);
        }
        if ctx.lease_is(from, renewal.epoch) {
            let round = arbiter.lease.renewal(from, renewal);
            self.raft.read_index(round);
        }
    }

    pub(crate) fn acknowledge_renewals(&mut self) {
        let ctx = context_of!(self);
        let Some(arbiter) = &mut self.arbiter else { return };
        for (to, ack) in arbiter.lease.take_acks(&ctx) {
            self.raft.record_quorum(ctx.now);
            if to == ctx.own.id {
                self.holder.acknowledged(&ctx, &mut self.out, &ack);
            } else {
                self.gossip.send(&ctx, &mut self.out, to, PeerMessage::from(ack));
            }
        }
    }

    pub(crate) fn renewal_acknowledged(&mut self, ack: &Ack) {
        if self.holder.acknowledged(&context_of!(self), &mut self.out, ack) {
            self.raft.record_quorum(self.clock.now);
        }
    }
}
