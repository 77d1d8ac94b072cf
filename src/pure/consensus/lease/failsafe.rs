//! Implements `failsafe_mode`: a leader that cannot reach an arbiter continues as long as every
//! candidate promises not to become leader.
//!
//! The leader's deadline is the same as with an arbiter's acknowledgment: the time at which it
//! *sent* the renewal + ttl − margin. Each member promises not to use another lease for ttl × (1 +
//! drift) from the *arrival* of that renewal. Therefore no member accepts writes before this
//! leader's guard has acted, whatever an unreachable arbiter decides. The lease is never granted to
//! a node outside this set ([`cluster::failsafe`](crate::cluster::failover::failsafe)).
mod status;

use std::collections::{BTreeMap, BTreeSet};

use super::arithmetic::{Renewal, renew_every};
use crate::cluster::state::Purpose;
use crate::cluster::state::command::Command;
use crate::cluster::{Millis, RaftId};
use crate::consensus::context::Context;

/// The interval in ms after which a proposal that was not applied is repeated.
const REPEAT_MS: Millis = 1000;
/// The maximum number of incomplete rounds that are tracked.
const ROUNDS_MAX: usize = 64;

/// A renewal that was also sent to the members.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Round {
    renewal: Renewal,
    sent: Millis,
    promised: BTreeSet<RaftId>,
    /// The shortest duration in ms that any member promised.
    ttl_ms: Millis,
}

/// A proposal that sets the failsafe members.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Proposed {
    members: BTreeSet<RaftId>,
    /// The version of the member set that the proposal replaces. It has no effect on any other.
    expected: u64,
    at: Millis,
}

/// The holder's state for `failsafe_mode`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Failsafe {
    /// The union of all member sets that this daemon has proposed, kept until the last proposal is
    /// applied. Any of these sets may be in effect on other nodes.
    named: BTreeSet<RaftId>,
    /// Whether one of the pending proposals disables the mode. Once it takes effect, any member may
    /// become leader, including one that joined without this node's knowledge.
    disable_pending: bool,
    /// The last proposal, or `None` if none is in flight.
    proposed: Option<Proposed>,
    rounds: BTreeMap<u64, Round>,
    /// The time of an arbiter's last acknowledgment, if there was one since the daemon started.
    acked_at: Option<Millis>,
    /// The time since which the deadline has depended on promises.
    since: Option<Millis>,
}

/// Returns the members that could become leader: those that run PostgreSQL and have not left.
fn candidates(ctx: &Context) -> BTreeSet<RaftId> {
    let members = ctx.cluster.members.iter();
    let eligible =
        members.filter(|(id, member)| **id == ctx.own.id || !member.witness && !member.left);
    eligible.map(|(id, _)| *id).collect()
}

impl Failsafe {
    /// Returns a proposal that updates the failsafe members, if one is due. When the mode is off,
    /// the proposal clears the set. Only a holder with a live lease may submit it.
    pub fn propose(&mut self, ctx: &Context) -> Option<Command> {
        let lease = ctx.cluster.lease.as_ref().filter(|lease| lease.purpose == Purpose::Lead)?;
        // A standby leader never accepts writes.
        let wanted = ctx.dynamic.failsafe_mode && !ctx.cluster.only_follows(ctx.dynamic);
        let known = ctx.cluster.failsafe.as_ref();
        let members = wanted.then(|| candidates(ctx));
        let expected = known.map_or(0, |known| known.version);
        // An earlier proposal may still take effect, unless the version has changed.
        let is_in_flight = self.proposed.as_ref().is_some_and(|made| made.expected == expected);
        let agreed = match (known, &members) {
            (None, None) => true,
            (Some(known), Some(members)) => {
                known.named_by == ctx.own.life && known.members == *members
            }
            _ => false,
        };
        if agreed && !is_in_flight {
            (self.named, self.disable_pending, self.proposed) = (BTreeSet::new(), false, None);
            return None;
        }
        let proposal = members.clone().unwrap_or_default();
        let is_recent = |made: &Proposed| made.members == proposal && ctx.now < made.at + REPEAT_MS;
        if self.proposed.as_ref().is_some_and(is_recent) {
            return None;
        }
        self.named.extend(&proposal);
        self.disable_pending |= members.is_none();
        self.proposed = Some(Proposed { members: proposal, expected, at: ctx.now });
        let (epoch, named_by) = (lease.epoch, ctx.own.life);
        Some(Command::SetFailsafe { epoch, members, named_by, expected })
    }

    /// Returns all other members that could become leader, or `None` if that set is uncertain.
    fn others(&self, ctx: &Context) -> Option<BTreeSet<RaftId>> {
        let known = ctx.cluster.failsafe.as_ref();
        let ours = known.filter(|known| known.named_by == ctx.own.life && !self.disable_pending)?;
        let all = ours.members.union(&self.named).copied();
        Some(all.filter(|id| *id != ctx.own.id).collect())
    }

    /// Returns true if no arbiter has acknowledged the last renewals, so that the members must be
    /// asked for promises.
    pub fn is_needed(&self, ctx: &Context, ttl_ms: Millis) -> bool {
        let silent = self.acked_at.is_some_and(|at| ctx.now >= at + 2 * renew_every(ttl_ms));
        silent && !ctx.cluster.is_paused() && self.others(ctx).is_some()
    }

    /// Starts a round for `renewal` and returns the members to which it must also be sent.
    pub fn start_round(
        &mut self,
        ctx: &Context,
        renewal: Renewal,
        ttl_ms: Millis,
    ) -> BTreeSet<RaftId> {
        let round = Round { renewal, sent: ctx.now, promised: BTreeSet::new(), ttl_ms };
        self.rounds.insert(renewal.serial, round);
        if self.rounds.len() > ROUNDS_MAX {
            self.rounds.pop_first();
        }
        self.others(ctx).unwrap_or_default()
    }

    /// Records a member's promise. When the round is complete, returns the renewal's send time and
    /// the duration for which the promises hold.
    pub fn promised(
        &mut self,
        ctx: &Context,
        from: RaftId,
        renewal: Renewal,
        ttl_ms: Millis,
    ) -> Option<(Millis, Millis)> {
        let others = self.others(ctx)?;
        let round = self.rounds.get_mut(&renewal.serial).filter(|r| r.renewal == renewal)?;
        round.promised.insert(from);
        round.ttl_ms = round.ttl_ms.min(ttl_ms);
        if !others.is_subset(&round.promised) {
            return None;
        }
        let validity = (round.sent, round.ttl_ms);
        self.rounds.retain(|serial, _| *serial > renewal.serial);
        self.since.get_or_insert(ctx.now);
        Some(validity)
    }

    /// Records an arbiter's acknowledgment. If the lease depended on promises until now, returns
    /// for how long, in ms.
    pub fn arbiter_acked(&mut self, now: Millis) -> Option<Millis> {
        self.acked_at = Some(now);
        self.rounds.clear();
        self.since.take().map(|since| now - since)
    }

    /// Returns true if the deadline currently depends on promises.
    pub fn is_active(&self) -> bool {
        self.since.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::{ClusterState, Failsafe as Known, Lease, Member, Pause};
    use crate::consensus::context::{Example, Role, Settings};

    /// The leader can continue without a response from a witness or a stopped member.
    /// Spec: FS-7.
    #[test]
    fn candidates_are_proposed_until_committed() {
        let members = [(1, false, true), (2, false, false), (3, true, false), (4, false, true)]
            .map(|(id, witness, left)| (id, Member { witness, left, ..Member::default() }));
        let cluster = ClusterState {
            lease: Some(Lease::new(1, 4, 6_000, Purpose::Lead)),
            members: members.into(),
            config: Some(serde_json::json!({ "failsafe_mode": true })),
            ..ClusterState::default()
        };
        let (own, dynamic, role) = (Settings::example(1), cluster.dynamic(), Role::default());
        let mut failsafe = Failsafe::default();
        let mut named = |now| {
            let ctx =
                Context { now, wall: "", own: &own, cluster: &cluster, dynamic: &dynamic, role };
            match failsafe.propose(&ctx) {
                Some(Command::SetFailsafe { members, .. }) => members,
                Some(other) => panic!("{other:?}"),
                None => None,
            }
        };
        let eligible = Some(BTreeSet::from([1, 2]));
        assert_eq!((named(10_000), named(10_999)), (eligible.clone(), None));
        assert_eq!(named(11_000), eligible, "the proposal may have been lost");
    }

    /// Returns a cluster in which node 1 leads and its daemon has registered all three members.
    fn cluster_with_leader() -> Example {
        let known = Known { members: [1, 2, 3].into(), named_by: 7, ..Known::default() };
        Example::of(ClusterState {
            lease: Some(Lease::new(1, 4, 6_000, Purpose::Lead)),
            members: (1..=3).map(|id| (id, Member::default())).collect(),
            failsafe: Some(known),
            config: Some(serde_json::json!({ "failsafe_mode": true })),
            ..ClusterState::default()
        })
    }

    #[test]
    fn members_are_reproposed_after_restart_or_member_change() {
        let proposes = |modify: &dyn Fn(&mut ClusterState)| {
            let mut example = cluster_with_leader();
            modify(&mut example.cluster);
            Failsafe::default().propose(&example.at(5_000)).is_some()
        };
        assert!(!proposes(&|_| {}), "the member set is already committed");
        assert!(proposes(&|cluster| cluster.failsafe = None));
        assert!(proposes(&|cluster| cluster
            .failsafe
            .iter_mut()
            .for_each(|known| known.named_by = 8)));
        assert!(proposes(&|cluster| drop(cluster.members.insert(4, Member::default()))));
    }

    /// The new member may become leader as soon as the proposal takes effect (P1).
    #[test]
    fn proposed_member_is_asked_before_commit() {
        let (mut example, mut failsafe) = (cluster_with_leader(), Failsafe::default());
        example.cluster.members.insert(4, Member::default());
        assert!(failsafe.propose(&example.at(3_000)).is_some());
        let renewal = Renewal { epoch: 4, serial: 1, nonce: [1, 0] };
        assert_eq!(
            failsafe.start_round(&example.at(4_000), renewal, 6_000),
            BTreeSet::from([2, 3, 4])
        );
    }

    /// Spec: FS-31.
    #[test]
    fn members_are_asked_after_two_unacknowledged_renewals() {
        let (mut example, mut failsafe) = (cluster_with_leader(), Failsafe::default());
        assert!(
            !failsafe.is_needed(&example.at(90_000), 6_000),
            "no arbiter has responded since the daemon started"
        );
        assert_eq!(failsafe.arbiter_acked(10_000), None);
        let is_needed = |example: &Example, now| failsafe.is_needed(&example.at(now), 6_000);
        assert!(!is_needed(&example, 11_999) && is_needed(&example, 12_000));
        example.cluster.pause = Some(Pause::default());
        assert!(!is_needed(&example, 12_000), "leases do not expire while the cluster is paused");
        example.cluster.pause = None;
        example.own.life = 8;
        assert!(!is_needed(&example, 12_000), "an earlier daemon run registered the members");
    }

    /// The proposal may have taken effect in a partition that this leader cannot reach, and new
    /// members may have joined there.
    #[test]
    fn leader_disabling_failsafe_does_not_rely_on_promises() {
        let (mut example, mut failsafe) = (cluster_with_leader(), Failsafe::default());
        failsafe.arbiter_acked(10_000);
        let is_needed =
            |failsafe: &Failsafe, example: &Example| failsafe.is_needed(&example.at(12_000), 6_000);
        assert!(is_needed(&failsafe, &example));
        example.dynamic.failsafe_mode = false;
        assert!(failsafe.propose(&example.at(10_100)).is_some());
        assert!(!is_needed(&failsafe, &example));
        example.dynamic.failsafe_mode = true;
        assert!(
            failsafe.propose(&example.at(10_200)).is_some(),
            "the first proposal may still take effect"
        );
        assert!(!is_needed(&failsafe, &example));
        example.cluster.failsafe.iter_mut().for_each(|known| known.version = 20);
        assert!(
            failsafe.propose(&example.at(10_300)).is_none(),
            "the second proposal has taken effect"
        );
        assert!(is_needed(&failsafe, &example));
    }

    /// The renewal is valid from its send time, for the shortest promised duration.
    /// Spec: FS-28.
    #[test]
    fn renewal_is_valid_once_all_members_promise() {
        let (example, mut failsafe) = (cluster_with_leader(), Failsafe::default());
        let renewal = |serial| Renewal { epoch: 4, serial, nonce: [serial, 0] };
        let asked = failsafe.start_round(&example.at(4_000), renewal(1), 6_000);
        assert_eq!(asked, BTreeSet::from([2, 3]));
        let mut promised =
            |from, renewal, ttl_ms| failsafe.promised(&example.at(4_100), from, renewal, ttl_ms);
        assert_eq!(
            promised(2, Renewal { nonce: [9, 9], ..renewal(1) }, 6_000),
            None,
            "the nonce is forged"
        );
        assert_eq!(promised(3, renewal(1), 5_000), None, "one promise is missing");
        assert_eq!(promised(2, renewal(1), 6_000), Some((4_000, 5_000)));
        assert_eq!(promised(2, renewal(1), 6_000), None, "the round is already complete");
        assert!(failsafe.is_active());
        assert_eq!(failsafe.arbiter_acked(9_100), Some(5_000));
        assert!(!failsafe.is_active());
    }

    #[test]
    fn oldest_round_is_dropped_at_limit() {
        let (example, mut failsafe) = (cluster_with_leader(), Failsafe::default());
        let renewal = |serial| Renewal { epoch: 4, serial, nonce: [serial, 0] };
        let rounds = ROUNDS_MAX as u64 + 1;
        (1..=rounds)
            .for_each(|serial| drop(failsafe.start_round(&example.at(1), renewal(serial), 6_000)));
        let mut validity = |serial| {
            let ctx = example.at(1);
            let mut promised = |from| failsafe.promised(&ctx, from, renewal(serial), 6_000);
            promised(2).or(promised(3)).is_some()
        };
        assert!(!validity(1) && validity(2) && validity(3));
    }
}
