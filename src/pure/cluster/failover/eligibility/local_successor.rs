//! Lets a planned change of primary stay in the primary's site in quorum mode.
//!
//! With `prefer_remote`, which is a default, the local replicas are outside the synchronous set.
//! They still have every commit once they have received the leader's clean shutdown.
use super::{EffectivePosition, Election};
use crate::cluster::facts::Facts;
use crate::cluster::state::Sync;
use crate::config::{CrossSite, SynchronousMode};

/// Returns true if a member outside `sync` has all of the leader's WAL, or will receive it before
/// the leader has stopped for a switchover.
pub(super) fn gets_all_wal(
    election: &Election,
    sync: &Sync,
    facts: &Facts,
    (timeline, position): EffectivePosition,
) -> bool {
    let (cluster, dynamic) = (election.cluster, election.dynamic);
    if dynamic.synchronous_mode != SynchronousMode::Quorum
        || dynamic.synchronous_cross_site != CrossSite::PreferRemote
        || facts.tags.nosync()
    {
        return false;
    }
    if election.leader_runs {
        return !election.forced && facts.sql.as_ref().is_some_and(|sql| sql.streams_on(timeline));
    }
    let end = cluster.lease_end.as_deref();
    let end = end.filter(|it| it.clean && it.epoch == cluster.epoch && it.holder == sync.leader);
    end.and_then(|it| it.position).is_some_and(|end| end.0 == timeline && end.1 <= position)
}
