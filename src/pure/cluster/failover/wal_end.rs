//! Defines how the last lease holder reports the end of its WAL after it has stopped writing.
//!
//! A primary's reports are kept only in memory. After a power failure of all hosts, its data
//! directory is the only source of the position that `maximum_lag_on_failover` needs (P2).
use super::lease_history::last_winner;
use crate::cluster::facts::{DataDirectory, Facts, Phase};
use crate::cluster::state::ClusterState;
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;

/// Returns true if the member must search pg_wal for the end of its WAL.
pub fn is_wanted(cluster: &ClusterState, own: &Facts) -> bool {
    // The sessions of a leading server that does not respond may still write.
    let is_starting = own.state == PgState::Starting && own.phase != Phase::Leading;
    let is_down = !own.responds() && (!own.postmaster_alive || is_starting);
    let DataDirectory::Present { system_identifier, .. } = &own.data else { return false };
    let is_ours = cluster.system_identifier() == Some(system_identifier);
    is_down && is_ours && is_last_holder(cluster, own)
}

/// Returns the end of the last holder's WAL, if `facts` are from that member and contain it.
pub(crate) fn reported(cluster: &ClusterState, facts: &Facts) -> Option<(u32, Lsn)> {
    let end = match &facts.sql {
        None => facts.wal_end?,
        Some(sql) => {
            let is_final = sql.in_recovery && !sql.end_is_unknown;
            let is_ours = || cluster.system_identifier() == Some(&sql.system_identifier);
            (is_final && is_ours() && !sql.wrote_without_lease())
                .then(|| (sql.timeline, sql.position()))?
        }
    };
    is_last_holder(cluster, facts).then_some(end)
}

fn is_last_holder(cluster: &ClusterState, facts: &Facts) -> bool {
    last_winner(cluster) == Some(&facts.name) && cluster.withheld(&facts.name).is_none()
}
