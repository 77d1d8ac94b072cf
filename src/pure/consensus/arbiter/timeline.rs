//! Chooses the timeline ID that a grant reserves for its holder.
//!
//! No two leaders may start the same timeline (P2). However, every skipped ID needs a history file
//! in the archive, so an ID that is known to be unused is reserved again.
use crate::cluster::RaftId;
use crate::cluster::state::ClusterState;
use crate::consensus::context::Context;
use crate::consensus::election::LeaderSeen;
use crate::consensus::election::ending::Ending;
use crate::consensus::peers::gossip::Gossip;

/// Returns true if the holder of the last lease has released it without starting its timeline, and
/// nothing else has a claim to the highest reserved ID.
pub(super) fn is_returned(cluster: &ClusterState, ending: Option<&Ending>) -> bool {
    let is_declared =
        ending.is_some_and(|it| it.has_unused_timeline && it.end.epoch == cluster.epoch);
    if !is_declared || cluster.lease.is_some() {
        return false;
    }
    let mut grants = cluster.decisions.iter().filter(|decision| decision.winner.is_some());
    let Some(grant) = grants.next_back() else { return false };
    // A restore, or the promotion of a standby cluster, may have reserved a later ID.
    let is_highest = grant.previous().is_some_and(|it| it.reserved == cluster.timeline);
    // The grant to a manually promoted server names a timeline that has already begun.
    let position = grant.chosen().and_then(|verdict| verdict.position());
    let is_new = position.is_some_and(|(timeline, _)| timeline < cluster.timeline);
    let has_begun = cluster.timelines.newest() >= Some(cluster.timeline);
    is_highest && is_new && !has_begun && cluster.timeline >= cluster.binds_from
}

/// Returns the timeline of a server that was promoted manually during a pause. The server leads on
/// that timeline and starts no new one.
pub(super) fn manually_promoted_timeline(
    ctx: &Context,
    gossip: &Gossip,
    holder: RaftId,
) -> Option<u32> {
    let sql = gossip.facts_of(holder)?.sql.as_ref();
    let writes = sql.filter(|sql| ctx.cluster.is_paused() && !sql.in_recovery)?;
    Some(writes.timeline)
}

/// Returns a timeline newer than any that a member has or an earlier leader may have started.
/// `is_last_unused` is true if no leader has started the highest reserved ID.
pub(super) fn unused_timeline(
    ctx: &Context,
    seen: &LeaderSeen,
    gossip: &Gossip,
    is_last_unused: bool,
) -> u32 {
    let (seen, newest) = (seen.timeline(ctx.cluster), gossip.newest_timeline(ctx));
    let taken = ctx.cluster.timeline.saturating_sub(u32::from(is_last_unused));
    seen.max(newest).max(taken) + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::failover::cause::{Cause, with_unused_timeline};
    use crate::cluster::failover::previous::Previous;
    use crate::cluster::state::command::Command;
    use crate::cluster::state::{Decision, Lease, Member, MemberVerdict, Purpose};
    use crate::postgres::wal::lsn::Lsn;
    use crate::postgres::wal::timeline_history::Switch;

    /// Returns a cluster whose holder was on the timeline `own` when it was granted timeline 4.
    fn granted(own: u32) -> ClusterState {
        let chosen = MemberVerdict {
            member: "a".into(),
            outcome: "chosen".into(),
            rule: String::new(),
            inputs: format!("timeline={own} position=0/8"),
        };
        let grant = Decision {
            epoch: 7,
            winner: Some("a".into()),
            reason: String::new(),
            verdicts: vec![chosen, Previous { reserved: 4, ..Previous::default() }.to_verdict()],
            at: String::new(),
        };
        ClusterState {
            members: [(1, Member::default())].into(),
            lease: Some(Lease::new(1, 7, 2_000, Purpose::Lead)),
            epoch: 7,
            timeline: 4,
            decisions: vec![grant],
            ..ClusterState::default()
        }
    }

    fn release(reason: String) -> Command {
        Command::Release {
            epoch: 7,
            reason,
            shutdown: None,
            hand_over_to: None,
            carried_out: false,
        }
    }

    fn is_returned_by(mut cluster: ClusterState, command: Command) -> bool {
        let ending = Ending::of(&cluster, &command);
        cluster.apply(9, command);
        is_returned(&cluster, ending.as_ref())
    }

    #[test]
    fn only_release_that_declares_it_returns_timeline() {
        let plain = Cause::PromotionFailed.release_reason("error");
        let reason = with_unused_timeline(&plain);
        assert!(is_returned_by(granted(3), release(reason.clone())));
        assert!(!is_returned_by(granted(3), release(plain)), "0.9.0 declares nothing");
        let quoted = Cause::PromotionFailed.release_reason(&with_unused_timeline("output"));
        assert!(!is_returned_by(granted(3), release(quoted)), "a script wrote this text");
        let expiry = Command::LeaseOver { epoch: 7, reason, last: None, judged_at: None };
        assert!(!is_returned_by(granted(3), expiry));
    }

    #[test]
    fn timeline_with_another_claim_is_not_returned() {
        let mut begun = granted(3);
        begun.timelines.record(4, &[Switch { timeline: 3, at: Lsn(8) }]);
        let restoring = ClusterState { timeline: 5, ..granted(3) };
        for cluster in [begun, restoring, granted(4)] {
            assert!(!is_returned_by(cluster, release(with_unused_timeline(""))));
        }
    }
}
