//! Finds the members that no voter can reach, so that a primary can remove a lost standby from the
//! synchronous set before the standby's report expires.
//!
//! Every node reports the members that have sent it no message for [`SILENCE_MS`]. That time counts
//! only while the node receives messages from a majority of the voters. A node's own partition,
//! freeze or restart therefore makes no member suspect. Surus 0.10.0 sends no such report, and is
//! assumed to reach every member.
use super::gossip::Gossip;
use crate::cluster::{Millis, RaftId};
use crate::config::POLL_MS_MAX;
use crate::consensus::context::Context;
use crate::consensus::io::{Outbox, Output};

/// The time without a message after which a member is unheard. The next tick notices that, so a
/// standby is removed within 3 s of its last message.
const SILENCE_MS: Millis = 2_500;
/// The time for which a message shows that its sender is running. It is shorter than
/// [`SILENCE_MS`], so a failure of all links ends the majority before any member is unheard.
const CONTACT_MS: Millis = 2 * POLL_MS_MAX;

/// The members that this node, and all voters, do not hear. It is empty in asynchronous mode.
#[derive(Default)]
pub struct Silence {
    /// The beginning of the current contact with a majority, and its end unless a message arrives.
    majority: Option<(Millis, Millis)>,
    unheard: Vec<RaftId>,
    lost: Vec<RaftId>,
}

impl Silence {
    /// Returns the members that this node does not hear.
    pub fn unheard(&self) -> &[RaftId] {
        &self.unheard
    }

    /// Returns the members that no voter hears. Only the lease holder determines them.
    pub fn lost(&self) -> &[RaftId] {
        &self.lost
    }

    /// Must be called after every input. Requests a poll, and so a report, if a result changes.
    pub fn update(&mut self, ctx: &Context, out: &mut Outbox, gossip: &Gossip, voters: &[RaftId]) {
        let heard_at = |id: RaftId| match id == ctx.own.id {
            true => Some(ctx.now),
            false => gossip.last_message_at(id),
        };
        let since = self.majority.filter(|(_, until)| ctx.now <= *until).map(|(since, _)| since);
        let times = ctx.cluster.sync.iter().flat_map(|_| voters).filter_map(|id| heard_at(*id));
        let mut times: Vec<Millis> = times.collect();
        times.sort_unstable();
        let until = times.iter().rev().nth(voters.len() / 2).map(|at| at + CONTACT_MS);
        self.majority = until.filter(|it| ctx.now <= *it).map(|it| (since.unwrap_or(ctx.now), it));

        let is_unheard = |id: &RaftId| {
            let last = self.majority.map(|(since, _)| heard_at(*id).unwrap_or(0).max(since));
            last.is_some_and(|at| ctx.now >= at + SILENCE_MS)
        };
        let unheard: Vec<RaftId> = ctx.cluster.members.keys().copied().filter(is_unheard).collect();
        let lost = match ctx.lease_is(ctx.own.id, ctx.cluster.epoch) {
            true => confirmed(ctx, gossip, voters, &unheard),
            false => Vec::new(),
        };
        if unheard != self.unheard || lost != self.lost {
            (self.unheard, self.lost) = (unheard, lost);
            out.push(Output::Changed);
            out.push(Output::AskFresh { round: 0 });
        }
    }
}

/// Returns the `unheard` members that the other voters do not hear either. Returns none if a voter
/// has no recent report although some node hears it, because that voter may hear them.
fn confirmed(ctx: &Context, gossip: &Gossip, voters: &[RaftId], unheard: &[RaftId]) -> Vec<RaftId> {
    let others = voters.iter().filter(|id| **id != ctx.own.id);
    let is_confirmed = |member: &RaftId| {
        others.clone().filter(|id| !unheard.contains(id)).all(|id| {
            let report = gossip.received().get(id).filter(|it| it.is_current(ctx.now, CONTACT_MS));
            report.is_some_and(|it| it.facts.derived.unheard.contains(member))
        })
    };
    let is_certain = others.clone().filter(|id| unheard.contains(id)).all(is_confirmed);
    unheard.iter().copied().filter(|id| is_certain && is_confirmed(id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::{Derived, Facts};
    use crate::cluster::state::{ClusterState, Lease, Member, Purpose, Sync};
    use crate::consensus::context::Example;

    /// Returns the first time at which node 1, the holder, finds that node 2 is lost. `reports`
    /// returns the unheard members in the report that a voter sends at a time, if it sends one.
    fn lost_at(
        voters: &[RaftId],
        reports: impl Fn(RaftId, Millis) -> Option<Vec<RaftId>>,
    ) -> Option<Millis> {
        let example = Example::of(ClusterState {
            members: voters.iter().map(|id| (*id, Member::default())).collect(),
            lease: Some(Lease::new(1, 0, 10_000, Purpose::Lead)),
            sync: Some(Sync::default()),
            ..ClusterState::default()
        });
        let (mut silence, mut gossip) = (Silence::default(), Gossip::new(1));
        (0..20_000).step_by(500).find(|now| {
            let (ctx, out) = (example.at(*now), &mut Outbox::default());
            for &raft_id in &voters[1..] {
                let Some(unheard) = reports(raft_id, *now) else { continue };
                let derived = Derived { unheard: unheard.into(), ..Derived::default() };
                let facts =
                    Facts { raft_id, name: raft_id.to_string(), derived, ..Facts::default() };
                gossip.receive(&ctx, out, facts.into());
            }
            silence.update(&ctx, out, &gossip, voters);
            silence.lost().contains(&2)
        })
    }

    #[test]
    fn member_is_lost_only_if_no_voter_hears_it() {
        let of_witness =
            |unheard: &[RaftId]| lost_at(&[1, 2, 3], |id, _| (id == 3).then(|| unheard.to_vec()));
        assert_eq!(of_witness(&[2]), Some(SILENCE_MS));
        assert_eq!(of_witness(&[]), None, "the witness reaches node 2 or runs 0.10.0");
        assert_eq!(lost_at(&[1, 2, 3], |_, _| Some(vec![2])), None, "the holder hears it");
        let without_5 = |unheard: &[RaftId]| {
            lost_at(&[1, 2, 3, 4, 5], |id, _| [3, 4].contains(&id).then(|| unheard.to_vec()))
        };
        assert_eq!(without_5(&[2, 5]), Some(SILENCE_MS));
        assert_eq!(without_5(&[2]), None, "node 5 is running, and may hear it");
    }

    /// Promise P8.
    #[test]
    fn only_time_with_a_majority_counts() {
        let is_stalled = |now| (1..9_000).contains(&now);
        let after_stall =
            lost_at(&[1, 2, 3], |id, now| (id == 3 && !is_stalled(now)).then(|| vec![2]));
        assert_eq!(after_stall, Some(9_000 + SILENCE_MS));
        assert_eq!(lost_at(&[1, 2], |_, _| None), None);
    }
}
