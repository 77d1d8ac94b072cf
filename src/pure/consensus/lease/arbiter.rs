//! The arbiter's half of the lease: renewals are answered after a majority confirmed the arbiter,
//! and the lease is respected until it has run out.
use std::collections::BTreeMap;

use super::arithmetic::{Ack, Renewal, Respected};
use crate::cluster::state::Lease;
use crate::cluster::{Millis, RaftId};
use crate::consensus::context::Context;

/// Renewals in flight at most; a holder sends a few per ttl.
const RENEWALS_MAX: usize = 256;

/// The arbiter's half, in one term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Arbiter {
    term: u64,
    respected: Respected,
    /// The last one that came before it was known here whose lease it is.
    early: Option<(RaftId, Renewal)>,
    /// Those whose round is under way, by its context.
    renewals: BTreeMap<Vec<u8>, (RaftId, Renewal)>,
    /// Rounds that a majority confirmed, until the entries before them are applied here too.
    confirmed: Vec<(u64, Vec<u8>)>,
    next_context: u64,
    /// The last time at which the lease was looked at.
    looked_at: Millis,
}

impl Arbiter {
    /// Of the term that was won now.
    pub fn new(term: u64, now: Millis) -> Arbiter {
        Arbiter {
            term,
            respected: Respected::new(now),
            early: None,
            renewals: BTreeMap::new(),
            confirmed: Vec::new(),
            next_context: 0,
            looked_at: now,
        }
    }

    pub fn term(&self) -> u64 {
        self.term
    }

    /// The instant of the won election, by the own clock.
    pub fn won_at(&self) -> Millis {
        self.respected.won_at
    }

    /// The earliest instant at which the lease may be declared over.
    pub fn not_before(&self, epoch: u64, ttl_ms: Millis) -> Millis {
        self.respected.not_before(epoch, ttl_ms)
    }

    /// The lease may be declared over: its holder's guard has stopped PostgreSQL by now.
    pub fn is_over(&self, now: Millis, lease: &Lease) -> bool {
        now >= self.not_before(lease.epoch, lease.ttl_ms)
    }

    /// The lease is looked at, as after every input. An arbiter that was suspended has heard nothing
    /// meanwhile: a leader that went on by `failsafe_mode` gets a ttl to renew its lease.
    pub fn wakes(&mut self, now: Millis, ttl_ms: Millis) {
        if now > self.looked_at + ttl_ms / 2 {
            self.respected.won_at = now;
        }
        self.looked_at = now;
    }

    /// The end of this epoch is proposed.
    pub fn is_ending(&self, epoch: u64) -> bool {
        self.respected.ending == Some(epoch)
    }

    /// The context of a round that is like no other.
    pub fn fresh_context(&mut self) -> Vec<u8> {
        self.next_context += 1;
        [self.term.to_be_bytes(), self.next_context.to_be_bytes()].concat()
    }

    /// Keeps a renewal until this arbiter has applied what was agreed on before it was elected. The holder sends the
    /// next one after a third of its patience only.
    pub fn keep_early(&mut self, from: RaftId, renewal: Renewal) {
        self.early = Some((from, renewal));
    }

    /// The renewal that was kept, once.
    pub fn take_early(&mut self) -> Option<(RaftId, Renewal)> {
        self.early.take()
    }

    /// A renewal arrived: the context of the round in which a majority is to confirm us.
    pub fn renewal(&mut self, from: RaftId, renewal: Renewal) -> Vec<u8> {
        if self.renewals.len() >= RENEWALS_MAX {
            self.renewals.pop_first();
        }
        let context = self.fresh_context();
        self.renewals.insert(context.clone(), (from, renewal));
        context
    }

    /// A majority confirmed us in a round that began after its renewal arrived. While our own disk
    /// is slow, entries may be committed by the others before they are applied here: the answer
    /// waits for them, because one of them may be about this very lease.
    pub fn confirmed(&mut self, index: u64, context: Vec<u8>) {
        self.confirmed.push((index, context));
    }

    /// Answers to the renewals whose round is confirmed and whose entries are applied.
    pub fn answers(&mut self, ctx: &Context) -> Vec<(RaftId, Ack)> {
        if self.confirmed.is_empty() {
            return Vec::new();
        }
        let applied = ctx.cluster.applied;
        let confirmed = std::mem::take(&mut self.confirmed);
        let (ready, waiting): (Vec<_>, Vec<_>) =
            confirmed.into_iter().partition(|(index, _)| *index <= applied);
        self.confirmed = waiting;
        ready.iter().filter_map(|(_, context)| self.answer(ctx, context)).collect()
    }

    fn answer(&mut self, ctx: &Context, context: &[u8]) -> Option<(RaftId, Ack)> {
        let (from, renewal) = self.renewals.remove(context)?;
        let lease = ctx.cluster.lease.as_ref()?;
        let counts = ctx.lease_is(from, renewal.epoch);
        if !counts || !self.respected.confirm(ctx.now, renewal.epoch) {
            return None;
        }
        let ttl_ms = Some(lease.counted_ms());
        Some((from, Ack { renewal, applied: ctx.cluster.applied, ttl_ms }))
    }

    /// A lease of this epoch is granted now.
    pub fn granted(&mut self, now: Millis, epoch: u64) {
        self.respected.confirm(now, epoch);
    }

    /// The cluster is paused: an end that was proposed is void, and renewals are answered again.
    pub fn forget_end(&mut self) {
        self.respected.ending = None;
    }

    /// From now on renewals of this epoch are not answered.
    pub fn end(&mut self, epoch: u64) {
        self.respected.ending = Some(epoch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::{ClusterState, Purpose};
    use crate::consensus::context::{Example, Role, Settings};

    fn renewal(serial: u64) -> Renewal {
        Renewal { epoch: 4, serial, nonce: [serial, 0] }
    }

    /// Serials of the renewals that are answered now: node 1 leads, and entry 9 is applied.
    fn answered(arbiter: &mut Arbiter) -> Vec<u64> {
        let lease = Some(Lease::new(1, 4, 6_000, Purpose::Lead));
        let cluster = ClusterState { lease, applied: 9, ..ClusterState::default() };
        let (own, dynamic, role) = (Settings::example(3), cluster.dynamic(), Role::default());
        let ctx =
            Context { now: 1, wall: "", own: &own, cluster: &cluster, dynamic: &dynamic, role };
        arbiter.answers(&ctx).iter().map(|(_, ack)| ack.renewal.serial).collect()
    }

    /// A majority that confirmed the arbiter before a renewal came says nothing of it. Promise P1.
    #[test]
    fn a_round_answers_its_own_renewal_alone() {
        let mut arbiter = Arbiter::new(2, 0);
        let [one, two, three] = [1, 2, 3].map(|serial| arbiter.renewal(1, renewal(serial)));
        assert_ne!(one, Arbiter::new(3, 0).fresh_context(), "each term has its own rounds");
        arbiter.confirmed(9, one);
        arbiter.confirmed(10, three);
        assert_eq!(answered(&mut arbiter), [1], "the third waits for an entry");
        arbiter.confirmed(9, two);
        assert_eq!(answered(&mut arbiter), [2]);
        let another = arbiter.renewal(2, renewal(4));
        arbiter.confirmed(9, another);
        assert!(answered(&mut arbiter).is_empty(), "that one does not hold the lease");
    }

    /// Another member may lead as soon as that end is agreed on. Promise P1.
    #[test]
    fn a_lease_whose_end_is_proposed_is_not_renewed() {
        let mut arbiter = Arbiter::new(2, 0);
        let is_answered = |arbiter: &mut Arbiter, serial: u64| {
            let round = arbiter.renewal(1, renewal(serial));
            arbiter.confirmed(9, round);
            answered(arbiter) == [serial]
        };
        assert!(is_answered(&mut arbiter, 1));
        arbiter.end(4);
        assert!(!is_answered(&mut arbiter, 2));
        arbiter.forget_end();
        assert!(is_answered(&mut arbiter, 3), "the cluster is paused: that end is void");
    }

    #[test]
    fn a_lease_is_respected_from_its_last_renewal_or_the_election_on() {
        let mut arbiter = Arbiter::new(2, 5_000);
        assert_eq!((arbiter.term(), arbiter.won_at()), (2, 5_000));
        assert_eq!(arbiter.not_before(4, 2_000), 7_020, "an earlier arbiter may have answered one");
        arbiter.granted(6_000, 4);
        assert_eq!((arbiter.not_before(4, 2_000), arbiter.not_before(5, 2_000)), (8_020, 7_020));
        let lease = Lease::new(1, 4, 2_000, Purpose::Lead);
        assert!(!arbiter.is_over(8_019, &lease) && arbiter.is_over(8_020, &lease));
    }

    #[test]
    fn an_arbiter_that_was_suspended_counts_anew() {
        let won_at = |looks: [Millis; 2]| {
            let mut arbiter = Arbiter::new(2, 0);
            looks.into_iter().for_each(|now| arbiter.wakes(now, 6_000));
            arbiter.won_at()
        };
        assert_eq!((won_at([3_000, 6_000]), won_at([3_000, 6_001])), (0, 6_001));
    }

    #[test]
    fn a_renewal_that_came_early_is_looked_at_once() {
        let mut arbiter = Arbiter::new(2, 0);
        arbiter.keep_early(1, renewal(3));
        assert_eq!(arbiter.take_early(), Some((1, renewal(3))));
        assert_eq!(arbiter.take_early(), None);
        assert!(!arbiter.is_ending(4));
        arbiter.end(4);
        assert!(arbiter.is_ending(4) && !arbiter.is_ending(5));
    }

    /// The holder may have proposed the shorter one already, and its guard is bound to it. Promise P1.
    #[test]
    fn an_answer_speaks_for_a_ttl_that_is_about_to_be_shorter() {
        let lease = Lease { lowest_ms: Some(2_000), ..Lease::new(1, 4, 6_000, Purpose::Lead) };
        let example = Example::of(ClusterState { lease: Some(lease), ..ClusterState::default() });
        let mut arbiter = Arbiter::new(2, 0);
        let round = arbiter.renewal(1, renewal(1));
        arbiter.confirmed(0, round);
        let answers = arbiter.answers(&example.at(1));
        assert_eq!(answers.first().and_then(|(_, ack)| ack.ttl_ms), Some(2_000));
    }
}
