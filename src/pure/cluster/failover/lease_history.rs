//! Reads a [`LeaseEnd`] from each place that can hold one.
//!
//! The replicated state has the record of the last end. Earlier ends, and those that an earlier
//! version has not recorded, are derived from a command or a decision.
use super::cause::Cause;
use super::previous::{self, Previous};
use crate::cluster::state::command::Command;
use crate::cluster::state::lease_end::{LeaseEnd, Observations};
use crate::cluster::state::{ClusterState, Decision, FailoverRequest};
use crate::postgres::wal::lsn::Lsn;
use crate::stored::lease_reason::Reason;

/// Returns the end of the current lease that `command` causes, if it causes one.
pub(crate) fn of_command(cluster: &ClusterState, command: &Command) -> Option<LeaseEnd> {
    let lease = cluster.lease.as_ref()?;
    let (epoch, cause, position, clean) = match command {
        Command::LeaseOver { epoch, reason, last, .. } => {
            (*epoch, Reason::decode(reason).cause, last.map(|last| (last.on, last.at)), false)
        }
        Command::Release { epoch, reason, shutdown, carried_out, .. } => {
            let cause = match carried_out {
                true => handover(cluster.failover.as_ref()),
                false => Reason::decode(reason).cause,
            };
            (
                *epoch,
                cause,
                shutdown.as_ref().map(|it| (it.timeline, it.optime)),
                shutdown.is_some(),
            )
        }
        _ => return None,
    };
    let holder = cluster.name_of(lease.holder).or_else(|| last_winner(cluster))?.to_owned();
    let is_returned = cause == Cause::NotRenewed && matches!(command, Command::Release { .. });
    let (ttl_ms, observed) = (if is_returned { 0 } else { lease.ttl_ms }, Observations::default());
    let end = LeaseEnd { epoch, holder, cause, ttl_ms, position, clean, observed };
    (epoch == lease.epoch).then_some(end)
}

fn handover(request: Option<&FailoverRequest>) -> Cause {
    match request {
        Some(FailoverRequest { scheduled_at: Some(_), .. }) => Cause::ScheduledSwitchover,
        Some(FailoverRequest { leader: None, .. }) => Cause::Failover,
        _ => Cause::Switchover,
    }
}

/// Returns the end of the lease that preceded `decision`, unless an older version decided.
pub(crate) fn before(decision: &Decision) -> Option<LeaseEnd> {
    Some(decision.previous()?.to_end(decision.epoch.saturating_sub(1)))
}

/// Returns the end of the last lease according to the replicated state. The cause is unknown while
/// that lease is held, and if neither a record nor a decision has followed it.
pub(crate) fn last(cluster: &ClusterState) -> Option<LeaseEnd> {
    let (epoch, stored) = (cluster.epoch, cluster.lease_end.as_deref());
    if let Some(stored) = stored.filter(|it| it.epoch == epoch) {
        return Some(stored.clone());
    }
    let holder = last_winner(cluster)?.to_owned();
    let is_recovery = since_last_grant(cluster).any(Decision::is_recovery);
    let cause = if is_recovery { Cause::Recovery } else { Cause::Unknown };
    let decided = last_decided(cluster).map(|it| it.to_end(epoch));
    decided.or(Some(LeaseEnd { epoch, holder, cause, ..LeaseEnd::default() }))
}

/// Returns the last holder as a decision without a winner has described it.
pub(crate) fn last_decided(cluster: &ClusterState) -> Option<Previous> {
    since_last_grant(cluster).find_map(Decision::previous)
}

/// Returns the positions at which recent primaries of this cluster shut down cleanly.
pub(crate) fn clean_stops(cluster: &ClusterState) -> impl Iterator<Item = (u32, Lsn)> {
    previous::recorded(cluster).filter(|it| it.clean).filter_map(|it| it.end)
}

/// Returns the name of the member that was granted the last lease.
pub(crate) fn last_winner(cluster: &ClusterState) -> Option<&str> {
    cluster.decisions.iter().rev().find_map(|decision| decision.winner.as_deref())
}

fn since_last_grant(cluster: &ClusterState) -> impl Iterator<Item = &Decision> {
    cluster.decisions.iter().rev().take_while(|decision| decision.winner.is_none())
}
