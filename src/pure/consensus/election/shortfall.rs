//! Determines whether the best candidate lacks WAL that no failure has made unavailable (P2).
//!
//! Members give up their votes when they stop, so the first majority after a restart need not
//! include the member with the most WAL.
use super::leader_seen::LeaderSeen;
use crate::cluster::RaftId;
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::eligibility::EffectivePosition;
use crate::cluster::failover::lease_history::clean_stops;
use crate::cluster::state::Sync;
use crate::cluster::state::lease_end::LeaseEnd;
use crate::config::SynchronousMode;
use crate::consensus::context::Context;

const PAGE_BYTES: u64 = 8192;
/// The size of the header of a segment's first page. No record and page header fit in less.
const PAGE_HEADER_BYTES_MAX: u64 = 40;

/// The reason to wait for a member that is not available for the election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shortfall {
    /// The candidate lacks WAL that a primary wrote before a planned stop.
    Known,
    /// No member knows how far this last primary got, so `maximum_lag_on_failover` cannot be
    /// checked.
    Unbounded(RaftId),
    /// The lag is within that limit, but this last primary is expected back. It may have stopped
    /// cleanly without a majority to record it.
    Unrecorded(RaftId),
}

/// Returns the shortfall of a candidate at `position`, if it has one.
pub(super) fn of(
    ctx: &Context,
    (seen, last): (&LeaderSeen, &LeaseEnd),
    position: EffectivePosition,
) -> Option<Shortfall> {
    if planned_end(ctx, seen, last).is_some_and(|end| lacks(position, end)) {
        return Some(Shortfall::Known);
    }
    let is_forgotten = last.position.is_none() && seen.has_no_position(ctx.cluster);
    let is_unreported = last.may_be_ahead() && (is_forgotten || last.observed.is_outdated);
    let (id, _) = ctx.cluster.member_named(&last.holder).filter(|_| is_unreported)?;
    let is_recorded = last.observed.position.is_some() && !last.observed.is_outdated;
    if is_recorded || seen.wal_end(ctx.cluster).is_some() {
        return last.may_return_ahead().then_some(Shortfall::Unrecorded(id));
    }
    Some(Shortfall::Unbounded(id))
}

/// Returns the position that a primary had reached at a planned stop, unless a newer timeline has
/// begun since. That primary need not be the last holder, which may have stopped before its
/// promotion.
fn planned_end(ctx: &Context, seen: &LeaderSeen, last: &LeaseEnd) -> Option<EffectivePosition> {
    let cluster = ctx.cluster;
    let latest = match last.cause {
        _ if last.clean => last.position,
        // Without a record, a snapshot contains the position at the end of a lease but no cause.
        Cause::Unknown => Some((cluster.status.timeline, cluster.status.optime)),
        // The server may have been killed, and only a member with every confirmed commit is eligible.
        _ if standbys_have_all_commits(ctx) => None,
        _ => last.last_position().filter(|_| last.is_planned()),
    };
    let current = seen.last_leader(cluster).current_timeline(cluster);
    clean_stops(cluster).chain(latest).filter(|(on, _)| *on >= current).max()
}

/// Returns true if only the last primary and its synchronous standbys can be elected.
pub(super) fn is_synchronous(ctx: &Context) -> bool {
    ctx.dynamic.synchronous_mode != SynchronousMode::Off && ctx.cluster.sync.is_some()
}

/// Returns true if each standby that can be elected has every acknowledged commit.
pub(super) fn standbys_have_all_commits(ctx: &Context) -> bool {
    is_synchronous(ctx) && !ctx.cluster.sync.as_ref().is_some_and(Sync::records_local_commits)
}

/// Returns true if a record lies between `position` and `end`, the start of a shutdown checkpoint.
fn lacks(position: EffectivePosition, end: EffectivePosition) -> bool {
    let is_at_page = position.0 == end.0 && position.1.0.is_multiple_of(PAGE_BYTES);
    position < end && !(is_at_page && end.1.since(position.1) <= PAGE_HEADER_BYTES_MAX)
}
