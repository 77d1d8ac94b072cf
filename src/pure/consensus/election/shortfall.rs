//! Determines whether the best candidate lacks WAL that no failure has made unavailable (P2).
//!
//! Members give up their votes when they stop, so the first majority after a restart need not
//! include the member with the most WAL.
use super::ending::recorded_previous;
use super::leader_seen::LeaderSeen;
use crate::cluster::RaftId;
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::eligibility::EffectivePosition;
use crate::cluster::failover::previous::{Previous, recorded};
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
    /// checked. The primary may also have stopped cleanly without a majority to record it.
    Unbounded(RaftId),
}

/// Returns the shortfall of a candidate at `position`, if it has one.
pub(super) fn of(
    ctx: &Context,
    seen: &LeaderSeen,
    position: EffectivePosition,
) -> Option<Shortfall> {
    let previous = seen.previous(ctx.cluster).cloned();
    let previous = previous.or_else(|| recorded_previous(ctx.cluster))?;
    if planned_end(ctx, seen, &previous).is_some_and(|end| lacks(position, end)) {
        return Some(Shortfall::Known);
    }
    // A primary that gave way because of a fault is not expected back.
    let may_return = matches!(
        previous.cause,
        Cause::Unreachable | Cause::NotRenewed | Cause::DaemonStopped | Cause::Unknown
    );
    let is_forgotten = previous.end.is_none() && seen.has_no_position(ctx.cluster);
    let is_unbounded = !previous.clean && (is_forgotten || seen.is_outdated(ctx));
    let (id, _) = ctx.cluster.member_named(&previous.name)?;
    (may_return && is_unbounded).then_some(Shortfall::Unbounded(id))
}

/// Returns the position that a primary had reached at a planned stop, unless a newer timeline has
/// begun since. That primary need not be the last holder, which may have stopped before its
/// promotion.
fn planned_end(ctx: &Context, seen: &LeaderSeen, previous: &Previous) -> Option<EffectivePosition> {
    let (cluster, last) = (ctx.cluster, seen.last_leader(ctx.cluster));
    let reported = (last.epoch == cluster.epoch).then_some((last.on, last.at));
    let latest = match previous.cause {
        _ if previous.clean => previous.end,
        // A snapshot contains the position at the end of a lease, but not the cause.
        Cause::Unknown => Some((cluster.status.timeline, cluster.status.optime)),
        // The server may have been killed, and only a member with every confirmed commit is eligible.
        _ if is_synchronous(ctx) => None,
        // The shutdown was not clean, or its release did not reach a majority.
        Cause::DaemonStopped => reported.or(previous.end),
        _ => reported.filter(|_| seen.was_leaving(cluster)),
    };
    let earlier = recorded(cluster).filter(|it| it.clean).filter_map(|it| it.end);
    earlier.chain(latest).filter(|(on, _)| *on >= last.current_timeline(cluster)).max()
}

/// Returns true if only the last primary and its synchronous standbys can be elected.
pub(super) fn is_synchronous(ctx: &Context) -> bool {
    ctx.dynamic.synchronous_mode != SynchronousMode::Off && ctx.cluster.sync.is_some()
}

/// Returns true if a record lies between `position` and `end`, the start of a shutdown checkpoint.
fn lacks(position: EffectivePosition, end: EffectivePosition) -> bool {
    let is_at_page = position.0 == end.0 && position.1.0.is_multiple_of(PAGE_BYTES);
    position < end && !(is_at_page && end.1.since(position.1) <= PAGE_HEADER_BYTES_MAX)
}
