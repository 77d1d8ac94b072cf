//! Compares the lease of a paused cluster with the roles that its servers report.
//!
//! A lease does not expire during a pause, while the operator or another manager may move the
//! primary. The replicated state can then be arbitrarily old. A standby that is pointed at the
//! lease holder leaves the real primary, whose synchronous commits then wait indefinitely.
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::state::ClusterState;
use crate::config::Dynamic;

/// Whether the servers confirm that the lease holder is the cluster's primary.
#[derive(Clone, Debug, PartialEq)]
pub enum Leadership<'a> {
    /// The cluster is not paused, or the holder runs in the role that the lease implies.
    Confirmed,
    /// No member is known to run as a primary.
    Unconfirmed,
    /// These members run as primaries, and the holder is not known to.
    Contradicted(Vec<&'a Facts>),
}

impl<'a> Leadership<'a> {
    /// Evaluates the cluster. `facts` returns a member's report if it is recent.
    pub fn of(
        cluster: &ClusterState,
        dynamic: &Dynamic,
        facts: impl Fn(RaftId) -> Option<&'a Facts>,
    ) -> Leadership<'a> {
        let holder = cluster.lease.as_ref().and_then(|lease| facts(lease.holder));
        if !cluster.is_paused() || holder.is_some_and(Facts::is_writable) {
            return Leadership::Confirmed;
        }
        let is_primary = |facts: &&Facts| {
            let primary = facts.sql.as_ref().filter(|sql| !sql.in_recovery);
            primary.is_some_and(|sql| cluster.system_identifier() == Some(&sql.system_identifier))
        };
        let reports = cluster.members.keys().filter_map(|id| facts(*id));
        let primaries: Vec<&Facts> = reports.filter(is_primary).collect();
        match (primaries.is_empty(), &dynamic.standby_cluster) {
            (false, _) => Leadership::Contradicted(primaries),
            // A standby leader is in recovery.
            (true, Some(_)) => Leadership::Confirmed,
            (true, None) => Leadership::Unconfirmed,
        }
    }

    /// Returns true if the standby with these facts must keep its current upstream. A standby that
    /// is streaming may be attached to a primary whose daemon is not running.
    pub(crate) fn keeps_upstream(&self, own: Option<&Facts>) -> bool {
        let state = own.and_then(|own| own.sql.as_ref()?.replication_state.as_deref());
        match self {
            Leadership::Confirmed => false,
            Leadership::Unconfirmed => state == Some("streaming"),
            Leadership::Contradicted(_) => true,
        }
    }

    /// Returns the primary without a lease from which the standby `name` streams, if any.
    pub(crate) fn primary_of(&self, name: &str) -> Option<&'a Facts> {
        let Leadership::Contradicted(primaries) = self else { return None };
        primaries.iter().copied().find(|primary| {
            let mut standbys = primary.sql.iter().flat_map(|sql| &sql.replication);
            standbys.any(|standby| standby.application_name == name)
        })
    }

    /// Returns true if the configuration files of a running server must not be rewritten, because
    /// they would get an outdated upstream or outdated settings. `has_applied` is false until this
    /// daemon has written them once; the files may have been changed while it was stopped.
    pub fn keeps_files(&self, has_applied: bool) -> bool {
        match self {
            Leadership::Confirmed => false,
            Leadership::Unconfirmed => !has_applied,
            Leadership::Contradicted(_) => true,
        }
    }
}
