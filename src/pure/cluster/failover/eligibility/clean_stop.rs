//! Lets a replica outside the synchronous set succeed a primary that has stopped cleanly.
//!
//! In quorum mode, a replica is outside the set for a moment after it has started, and permanently
//! if it is in the primary's site under `prefer_remote`. It still has every commit once it has
//! received the end of the primary's WAL. Mode `on` keeps Patroni's stricter rule.
use super::{EffectivePosition, Election};
use crate::cluster::facts::Facts;
use crate::cluster::state::Sync;
use crate::cluster::state::lease_end::LeaseEnd;
use crate::config::SynchronousMode;

/// Returns true if a member outside `sync` has all of the leader's WAL, or will receive it before
/// the leader has stopped for a switchover.
pub(super) fn gets_all_wal(
    election: &Election,
    sync: &Sync,
    facts: &Facts,
    (timeline, position): EffectivePosition,
) -> bool {
    let (cluster, dynamic) = (election.cluster, election.dynamic);
    if dynamic.synchronous_mode != SynchronousMode::Quorum || facts.tags.nosync() {
        return false;
    }
    if election.leader_runs {
        return !election.forced && facts.sql.as_ref().is_some_and(|sql| sql.streams_on(timeline));
    }
    let end = cluster.lease_end.as_deref();
    let end = end.filter(|it| it.clean && it.epoch == cluster.epoch && it.holder == sync.leader);
    let end = end.and_then(|it| end_of_wal(election, it));
    end.is_some_and(|end| end.0 == timeline && end.1 <= position)
}

/// Returns the position of the shutdown, unless the leader is known to have written more. Its data
/// directory has then been replaced with an older copy.
fn end_of_wal(election: &Election, end: &LeaseEnd) -> Option<EffectivePosition> {
    let observed = end.observed.position.unwrap_or_default().1;
    // After an immediate shutdown in a switchover, the position is that of the last byte.
    end.position.filter(|(_, at)| election.optime.max(observed).since(*at) <= 1)
}
