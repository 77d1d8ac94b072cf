//! Selects the learners to promote and the voters to demote, one at a time (CON-11, CON-13).
use std::cmp::Reverse;

use raft::eraftpb::ConfChangeType;

use crate::cluster::RaftId;
use crate::consensus::context::Context;
use crate::consensus::peers::gossip::Gossip;
use crate::consensus::raft::Raft;

/// The number of entries by which a learner may lag and still be promoted.
const PROMOTION_LAG_MAX: u64 = 20;

/// Promotes a learner if the voter limit allows it, or if the learner is to take over a vote from
/// another site. Returns true if a change was proposed.
pub fn promote_learner(ctx: &Context, raft: &mut Raft, gossip: &Gossip) -> bool {
    let Some(id) = learner_that_can_vote(ctx, raft, gossip) else { return false };
    if raft.voters().len() >= ctx.voters_max() && !evens_out_sites(ctx, raft.voters(), gossip, id) {
        return false;
    }
    raft.change(ConfChangeType::AddNode, id, Vec::new());
    true
}

/// Returns true if promoting `learner` leads to the demotion of a voter whose site has at least two
/// more votes. Every such exchange makes the distribution more even, so the exchanges end.
fn evens_out_sites(ctx: &Context, voters: &[RaftId], gossip: &Gossip, learner: RaftId) -> bool {
    let is_calm = voters.len() == ctx.voters_max()
        && !ctx.cluster.is_paused()
        && voters.iter().all(|id| gossip.is_responsive(ctx, *id));
    if !is_calm || ctx.cluster.site_of(learner).is_none() {
        return false;
    }
    let demoted = excess_voter(ctx, &[voters, &[learner]].concat(), gossip);
    let least = votes_in_site(ctx, voters, learner) + 2;
    demoted.is_some_and(|id| votes_in_site(ctx, voters, id) >= least)
}

/// Returns the number of `voters` in the site of `id`. A member without a site is alone in one.
fn votes_in_site(ctx: &Context, voters: &[RaftId], id: RaftId) -> usize {
    let site = ctx.cluster.site_of(id);
    let is_there = |it: &&RaftId| **it == id || site.is_some() && ctx.cluster.site_of(**it) == site;
    voters.iter().filter(is_there).count()
}

/// Returns true if `id` and the lease holder are known to be in different sites.
pub(super) fn is_apart_from_holder(ctx: &Context, id: RaftId) -> bool {
    let holder = ctx.cluster.lease.as_ref().and_then(|lease| ctx.cluster.site_of(lease.holder));
    holder.zip(ctx.cluster.site_of(id)).is_some_and(|(holder, own)| holder != own)
}

/// Returns true if this node is in the site of a working leader, and a voter in another site could
/// be the arbiter. The loss of the leader's site then needs no Raft election, after which the new
/// arbiter would wait for a whole `ttl` again.
pub(crate) fn should_leave_site(ctx: &Context, voters: &[RaftId], gossip: &Gossip) -> bool {
    let Some(holder) = ctx.cluster.lease.as_ref().map(|lease| lease.holder) else { return false };
    let site = ctx.cluster.site_of(holder);
    let is_elsewhere =
        |id: &RaftId| is_apart_from_holder(ctx, *id) && gossip.is_responsive(ctx, *id);
    site.is_some()
        && site == ctx.cluster.site_of(ctx.own.id)
        && voters.len() > 2
        && gossip.is_responsive(ctx, holder)
        && gossip.recent(ctx, holder).is_some_and(|facts| facts.phase.serves())
        && voters.iter().any(is_elsewhere)
}

/// Returns true if this node is the only synchronous standby, and the voter `id` is a witness that
/// should be the arbiter instead. After the loss of this node, commits would otherwise also wait
/// for a Raft election. A witness in the holder's site would return the role.
pub(crate) fn should_yield_to(ctx: &Context, gossip: &Gossip, id: RaftId) -> bool {
    let own = std::slice::from_ref(&ctx.own.member.name);
    ctx.cluster.sync.as_ref().is_some_and(|sync| sync.sync_standby == own && sync.timeline == 0)
        && ctx.cluster.lease.as_ref().is_some_and(|it| gossip.is_responsive(ctx, it.holder))
        && ctx.cluster.members.get(&id).is_some_and(|member| member.witness)
        && gossip.is_responsive(ctx, id)
        && (is_apart_from_holder(ctx, id) || !is_apart_from_holder(ctx, ctx.own.id))
}

/// Returns a learner that is reachable, not leaving, allowed to vote, and nearly caught up. The
/// site with the fewest votes is preferred.
pub fn learner_that_can_vote(ctx: &Context, raft: &Raft, gossip: &Gossip) -> Option<RaftId> {
    let group = raft.group()?;
    let last = group.log().last().0;
    let ready = group.learners().into_iter().filter(|id| {
        let caught_up = group
            .progress(*id)
            .is_some_and(|(at, recent)| recent && at > 0 && at + PROMOTION_LAG_MAX >= last);
        let stays = ctx.cluster.members.get(id).is_some_and(|m| !m.left);
        let may_vote = !ctx.cluster.is_without_vote(*id);
        caught_up && stays && may_vote && !gossip.is_leaving(*id) && gossip.is_reachable(ctx, *id)
    });
    ready.min_by_key(|id| votes_in_site(ctx, raft.voters(), *id))
}

/// Returns a voter that should be demoted, if the responsive voters are a majority without it.
pub fn superfluous(ctx: &Context, raft: &Raft, gossip: &Gossip) -> Option<RaftId> {
    let voters = raft.voters();
    let excluded = voters.iter().copied().find(|id| ctx.cluster.is_without_vote(*id));
    let id = excluded.or_else(|| excess_voter(ctx, voters, gossip))?;
    let others = || voters.iter().filter(|other| **other != id);
    let responsive_count = others().filter(|other| gossip.is_responsive(ctx, **other)).count();
    (responsive_count * 2 > others().count()).then_some(id)
}

/// Returns the voter to demote while there are too many. Unresponsive voters are demoted first. The
/// lease holder is demoted last. Otherwise the site with the most votes loses one, and within it a
/// witness is demoted last, because it exists only to vote.
///
/// This also reduces the voters of a new cluster. All initial members vote at first, because the
/// choice of the node that initializes the cluster must consider each of their data directories.
fn excess_voter(ctx: &Context, voters: &[RaftId], gossip: &Gossip) -> Option<RaftId> {
    let max = ctx.voters_max().max(1);
    let holder = ctx.cluster.lease.as_ref().map(|lease| lease.holder);
    let rank = |id: &RaftId| {
        let is_witness = ctx.cluster.members.get(id).is_some_and(|member| member.witness);
        let votes = Reverse(votes_in_site(ctx, voters, *id));
        (Some(*id) == holder, gossip.is_responsive(ctx, *id), votes, is_witness, Reverse(*id))
    };
    let candidates = voters.iter().copied().filter(|id| *id != ctx.own.id);
    candidates.filter(|_| voters.len() > max).min_by_key(rank)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::{ClusterState, Lease, Member, Purpose};
    use crate::consensus::context::Example;

    /// Returns which of five voters is demoted when node 1 is the arbiter and node 5 is the leader.
    fn demoted_voter(
        silent: &[RaftId],
        excluded: Option<RaftId>,
        voters_max: u64,
    ) -> Option<RaftId> {
        let member = |id: RaftId| (id, Member { witness: id == 4, ..Member::default() });
        let example = Example::of(ClusterState {
            members: (1..=5).map(member).collect(),
            lease: Some(Lease::new(5, 4, 6_000, Purpose::Lead)),
            config: Some(serde_json::json!({ "voters_max": voters_max })),
            without_vote: excluded.into_iter().collect(),
            ..ClusterState::default()
        });
        let responsive: Vec<RaftId> = (2..=5).filter(|id| !silent.contains(id)).collect();
        let ctx = example.at(1_000);
        superfluous(&ctx, &Raft::example(5), &Gossip::with_answers(&ctx, &responsive))
    }

    #[test]
    fn excess_voter_demotion_prefers_unresponsive_over_witness() {
        assert_eq!((demoted_voter(&[], None, 5), demoted_voter(&[], None, 3)), (None, Some(3)));
        assert_eq!(
            (demoted_voter(&[2], None, 3), demoted_voter(&[2, 4], None, 3)),
            (Some(2), Some(2))
        );
        assert_eq!(demoted_voter(&[4], None, 3), Some(4));
        assert_eq!(demoted_voter(&[], Some(2), 5), Some(2), "the operator requested the demotion");
        assert_eq!(
            demoted_voter(&[2, 3, 4], None, 3),
            None,
            "the remaining voters would have no quorum"
        );
    }

    /// Node 1 is the arbiter, node 5 is the leader, and three members may vote.
    /// Spec: SIT-8.
    #[test]
    fn votes_move_to_site_with_fewest() {
        let member = |(id, site): (RaftId, &str)| {
            let mut member = Member::default();
            member.tags.set_site(Some(site));
            (id, member)
        };
        let example = Example::of(ClusterState {
            members: (1..).zip(["a", "a", "b", "c", "b"]).map(member).collect(),
            lease: Some(Lease::new(5, 4, 6_000, Purpose::Lead)),
            config: Some(serde_json::json!({"voters_max": 3})),
            ..ClusterState::default()
        });
        let ctx = example.at(1_000);
        let gossip = Gossip::with_answers(&ctx, &[2, 3, 4, 5]);
        assert_eq!(excess_voter(&ctx, &[1, 2, 4, 5], &gossip), Some(2));
        assert!(evens_out_sites(&ctx, &[1, 2, 5], &gossip, 4));
        assert!(!evens_out_sites(&ctx, &[1, 2, 5], &gossip, 3), "b would have two votes instead");
        assert!(!evens_out_sites(&ctx, &[1, 4, 5], &gossip, 2));
        let silent = Gossip::with_answers(&ctx, &[2, 3, 4]);
        assert!(!evens_out_sites(&ctx, &[1, 2, 5], &silent, 4), "a fourth voter adds a risk");
    }

    #[test]
    fn file_voter_limit_applies_unless_set_dynamically() {
        let demoted_voter = |voters, in_file, dynamic| {
            let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
            let mut example = Example::of(ClusterState { lease, ..ClusterState::default() });
            (example.own.voters_max, example.dynamic.voters_max) = (in_file, dynamic);
            let ctx = example.at(1_000);
            superfluous(&ctx, &Raft::example(voters), &Gossip::with_answers(&ctx, &[2, 3, 4, 5, 6]))
        };
        assert_eq!([demoted_voter(6, 5, None), demoted_voter(5, 5, None)], [Some(6), None]);
        assert_eq!(demoted_voter(6, 5, Some(7)), None);
        assert_eq!(
            [demoted_voter(3, 1, None), demoted_voter(2, 1, None)],
            [Some(3), Some(2)],
            "the holder is last"
        );
    }
}
