//! Classifies the node's condition in its cluster as one [`Assessment`]. No other code does so.
//!
//! The `deciding` state of the node chart chooses the response. Each of its transitions corresponds
//! to one [`Assessment`], so their order is irrelevant. The classification first considers what
//! must not be touched (foreign servers and data), then the node's role as leader, and finally what
//! it can become as a member.
//!
//! Invariant: a server that is known to accept writes, without the lease and without a live guard,
//! is never assessed as allowed to continue. The exception is a foreign server, which is left to
//! the operator.
use crate::cluster::facts::DataDirectory;
use crate::node::situation::{Demotion, LeaseStatus, Situation};
use crate::operation::{Inspection, Source};

/// The node's local knowledge and inspection results, as opposed to the situation.
#[derive(Clone, Copy, Debug)]
pub struct Own<'a> {
    /// The result of the last inspection of the data directory and its server.
    pub inspection: &'a Inspection,
    /// Whether this node started to create the cluster in this data directory.
    pub created_here: bool,
    /// The upstream in use, or `None` if none was set since the server was started.
    pub upstream: Option<&'a Source>,
    /// Whether a reinitialization was requested earlier and has not completed.
    pub reinit_kept: bool,
    /// The epoch of this node's current or last lease as leader, or 0 if it was never the leader.
    pub epoch: u64,
    /// Whether this node stopped PostgreSQL in a step that also starts it again.
    pub stopped_here: bool,
    /// Whether the standby has exited again without replaying more WAL.
    pub is_exit_repeated: bool,
}

/// The condition of a node in its cluster while no flow is operating on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assessment {
    /// The daemon is stopping, and Surus must not stop the local server.
    UnmanagedAtStop,
    /// The local server was not started by Surus and may not be adopted.
    Unmanaged,
    /// Stopped data from this node's attempt to create a cluster, while another cluster exists.
    FailedBootstrap,
    /// A server is running on this node's incomplete cluster creation or base backup.
    RunningAttempt,
    /// Broken data that the operator asked to replace.
    Replaceable,
    /// This node holds the lease, and its data belongs to another cluster or is broken.
    LeaderWithForeignData,
    /// This node holds the lease but has armed no guard, and another cluster's server is running.
    LeaderWithForeignServer,
    /// The local data belongs to another cluster or is broken.
    ForeignData,
    /// A guard is armed for a lease that has ended, and no local server can accept writes.
    LeftOverGuard,
    /// The holder of the lease that was granted to create the cluster.
    Creator,
    /// A leader that accepts writes, while its cluster is to become a standby cluster.
    LeaderToStepDown,
    /// A standby leader whose data cannot accept writes.
    StandbyLeader,
    /// A standby leader without data.
    StandbyLeaderWithoutData,
    /// The leader of a primary cluster, accepting writes.
    LeaderWritable,
    /// The leader of a primary cluster, accepting writes without an armed guard because the server
    /// was started manually during a pause. This also covers a primary that does not respond, which
    /// may be in crash recovery or have no free connection for Surus.
    LeaderUnguarded,
    /// The leader of a primary cluster, stopped as a primary.
    LeaderCrashed,
    /// The leader of a primary cluster, in any other condition.
    LeaderToPromote,
    /// A primary without the lease and without a live guard.
    WritableWithoutLease,
    /// A member for which the operator requested a reinitialization.
    ReplicaToRebuild,
    /// A member without data, while the cluster exists. A standby leader copies the remote.
    WithoutCopy,
    /// A running standby of the cluster.
    RunningReplica,
    /// A stopped standby whose next start must wait, because it would probably exit again (P12).
    ExitingStandby,
    /// A stopped replica with an upstream to rejoin.
    StoppedReplica,
    /// A standby that accepts no connections yet, and whose upstream is missing or outdated.
    WaitingReplica,
    /// A stopped replica without an upstream.
    StoppedWithoutUpstream,
    /// A leader that was stopped manually during a pause and that the operator wants started.
    LeaderToStart,
    /// A non-leader that was stopped during a pause and that the operator wants started. This also
    /// covers a requested restart of a running server that fits no other case, such as a manually
    /// started second primary.
    ReplicaToStart,
    /// No action is required.
    Settled,
}

impl Own<'_> {
    pub fn has_no_copy(&self) -> bool {
        matches!(self.inspection.data, DataDirectory::Empty | DataDirectory::Incomplete)
    }

    pub fn has_copy(&self) -> bool {
        matches!(self.inspection.data, DataDirectory::Present { .. })
    }

    fn was_primary(&self) -> bool {
        matches!(self.inspection.data, DataDirectory::Present { was_primary: true, .. })
    }

    fn is_broken(&self) -> bool {
        matches!(self.inspection.data, DataDirectory::Broken { .. })
    }

    fn holds_foreign_data(&self, s: &Situation) -> bool {
        match (&self.inspection.data, &s.cluster.system_identifier) {
            (DataDirectory::Present { system_identifier, .. }, Some(cluster)) => {
                system_identifier != cluster
            }
            (DataDirectory::Broken { .. }, _) => true,
            _ => false,
        }
    }

    /// Returns true for data created by this node that is not the cluster's data: another node
    /// created the cluster, or the base backup was abandoned.
    fn is_abandoned_attempt(&self, s: &Situation) -> bool {
        let failed_bootstrap = self.created_here && self.holds_foreign_data(s);
        let is_partial = failed_bootstrap || self.inspection.data == DataDirectory::Incomplete;
        is_partial && s.cluster.system_identifier.is_some() && !self.inspection.unmanaged
    }

    /// Returns true for a server that was running before the daemon and must not be adopted. This
    /// is either an unresponsive server about which nothing is known, or a standby while no cluster
    /// exists. The primary of such a standby is elsewhere and may accept writes, which is expected
    /// only in a standby cluster.
    fn is_unmanaged(&self, s: &Situation) -> bool {
        let adoptable = match s.local.in_recovery {
            None => self.is_old_primary(s),
            Some(standby) => {
                s.cluster.system_identifier.is_some() || !standby || s.standby.remote.is_some()
            }
        };
        self.inspection.unmanaged && !adoptable && s.local.postmaster_alive
    }

    /// Returns true until the running server is adopted, either by a Raft log entry or by this node
    /// becoming its leader. A running cluster is migrated one daemon at a time, and its primary
    /// keeps running in the meantime.
    fn waits_to_be_adopted(&self, s: &Situation) -> bool {
        let adopted = s.cluster.system_identifier.is_some() || s.can_use_lease();
        let unknown = self.inspection.unmanaged && !self.inspection.numbered;
        unknown && s.local.postmaster_alive && !adopted
    }

    /// Returns true if Surus must not stop the server.
    pub fn is_foreign(&self, s: &Situation) -> bool {
        let elsewhere = self.inspection.unmanaged && self.holds_foreign_data(s);
        self.waits_to_be_adopted(s) || self.is_unmanaged(s) || elsewhere
    }

    /// Returns true if the server accepts writes, or does not respond and was started as a primary
    /// according to its files.
    pub fn may_be_writable(&self, s: &Situation) -> bool {
        let primary = s.local.in_recovery.is_none() && self.inspection.running_as_primary;
        s.local.postmaster_alive && (s.local.in_recovery == Some(false) || primary)
    }

    /// Returns true if the server reports whether it is in recovery, or was already running at the
    /// last inspection of its files.
    fn knows_what_runs(&self, s: &Situation) -> bool {
        s.local.in_recovery.is_some() || self.inspection.postmaster_alive
    }

    /// Returns true if the files show a primary of this cluster while another member is the leader,
    /// and Surus cannot query the server. Clients may still be writing to it: it may refuse Surus's
    /// login, or it was not started by Surus and listens elsewhere.
    fn is_old_primary(&self, s: &Situation) -> bool {
        let is_ours = self.has_copy() && !self.holds_foreign_data(s) && another_leads(s);
        let serves = s.local.accepts_connections || self.inspection.unmanaged;
        let is_silent = s.local.in_recovery.is_none();
        is_ours && serves && is_silent && self.may_be_writable(s)
    }

    /// Returns true if a reinitialization was requested and another server's data is authoritative.
    pub fn rebuild_requested(&self, s: &Situation) -> bool {
        (s.requests.reinitialize || self.reinit_kept) && may_be_rebuilt(s)
    }

    /// Returns true if the operator asked to replace broken data and the server is stopped.
    pub fn replacement_requested(&self, s: &Situation) -> bool {
        !s.local.postmaster_alive && self.is_broken() && self.rebuild_requested(s)
    }

    /// Returns true if the guard is armed for a lease that this node does not hold, and no local
    /// server can accept writes.
    pub fn guard_is_left_over(&self, s: &Situation) -> bool {
        let left_over = s.local.armed.is_some() && s.local.armed != s.epoch() && !s.local.guarded;
        left_over && !self.may_be_writable(s)
    }
}

/// Returns true if another server's data is authoritative: that of the leader or, on a standby
/// leader, that of the remote or its backup.
pub fn may_be_rebuilt(s: &Situation) -> bool {
    let has_remote = s.standby.remote.as_ref().is_some_and(|remote| {
        remote.source.is_some() || remote.methods.iter().any(|method| method.no_leader)
    });
    let leads = matches!(s.lease, LeaseStatus::Mine { creates: false, .. });
    another_leads(s) || leads && has_remote && s.standby.demotion == Demotion::Settled
}

fn another_leads(s: &Situation) -> bool {
    s.cluster.system_identifier.is_some()
        && matches!(s.lease, LeaseStatus::Theirs { leader: Some(_) })
}

/// Assesses this node while no flow is operating on it. During a pause, any condition that would
/// cause an automatic start, stop, promotion, base backup or move is assessed as settled.
pub fn assess(own: &Own, s: &Situation) -> Assessment {
    use Assessment::{ExitingStandby, StandbyLeader, StoppedReplica, StoppedWithoutUpstream};
    let exists = s.cluster.system_identifier.is_some();
    let may_be_paused = s.policy.is_returning && exists && !s.local.postmaster_alive;
    let is_paused = s.policy.paused || may_be_paused;
    let found = if is_paused { assess_paused(own, s) } else { assess_managed(own, s) };
    let starts_standby = matches!(found, StoppedReplica | StoppedWithoutUpstream | StandbyLeader);
    if starts_standby && own.is_exit_repeated && !s.cluster.awaits_member {
        return ExitingStandby;
    }
    found
}

fn assess_paused(own: &Own, s: &Situation) -> Assessment {
    use Assessment::*;
    let found = assess_managed(own, s);
    // The leader's server would start as a standby, which is not promoted during a pause. The
    // restart request therefore waits for the lease.
    let is_requested = s.restart_is_due() && !s.cluster.lease_is_awaited;
    let restarts = s.policy.paused && is_requested && own.has_copy();
    if !s.local.postmaster_alive && restarts && !own.holds_foreign_data(s) {
        let as_leader = s.epoch().is_some() && s.standby.remote.is_none() && own.was_primary();
        return if as_leader { LeaderToStart } else { ReplicaToStart };
    }
    match found {
        // These cases either follow an operator request or leave the server untouched.
        UnmanagedAtStop | Unmanaged | Replaceable | ForeignData | LeftOverGuard => found,
        // The former leader still runs, although the operator declared it down and it was replaced.
        WritableWithoutLease if s.local.armed.is_some() => found,
        ReplicaToRebuild | LeaderWritable | LeaderUnguarded | RunningReplica => found,
        StandbyLeader if s.local.postmaster_alive => found,
        // The operator has just chosen this node as the leader.
        LeaderToPromote if s.epoch() != Some(own.epoch) => found,
        LeaderCrashed | LeaderToPromote | StandbyLeader if own.stopped_here => found,
        StoppedReplica | StoppedWithoutUpstream if own.stopped_here => found,
        WritableWithoutLease | WaitingReplica if restarts => ReplicaToStart,
        // Since the last inspection, a manually started primary may have entered crash recovery.
        LeaderToPromote if restarts && own.knows_what_runs(s) => ReplicaToStart,
        _ => Settled,
    }
}

fn assess_managed(own: &Own, s: &Situation) -> Assessment {
    if let Some(untouchable) = assess_foreign(own, s) {
        return untouchable;
    }
    if own.guard_is_left_over(s) {
        return Assessment::LeftOverGuard;
    }
    match s.lease {
        _ if !s.can_use_lease() => assess_member(own, s),
        LeaseStatus::Mine { creates: true, .. } => Assessment::Creator,
        _ if s.standby.remote.is_some() => assess_standby_leader(own, s),
        _ => assess_leader(own, s),
    }
}

/// Assesses a server or data that does not belong to the cluster.
fn assess_foreign(own: &Own, s: &Situation) -> Option<Assessment> {
    let runs = s.local.postmaster_alive;
    let leads = matches!(s.lease, LeaseStatus::Mine { creates: false, .. });
    let foreign = own.holds_foreign_data(s);
    // With an armed guard, this cluster's primary may still run on a directory that was moved (P1).
    let is_stranger = s.local.foreign && s.local.armed.is_none();
    Some(match () {
        () if s.stop_is_due() && own.is_foreign(s) => Assessment::UnmanagedAtStop,
        () if own.is_unmanaged(s) => Assessment::Unmanaged,
        () if own.created_here && !runs && foreign => Assessment::FailedBootstrap,
        () if runs && own.is_abandoned_attempt(s) && !leads => Assessment::RunningAttempt,
        () if own.replacement_requested(s) => Assessment::Replaceable,
        () if leads && !runs && foreign => Assessment::LeaderWithForeignData,
        () if leads && foreign && is_stranger && !s.policy.paused => {
            Assessment::LeaderWithForeignServer
        }
        () if foreign => Assessment::ForeignData,
        () => return None,
    })
}

/// Assesses the lease holder when the configuration names another cluster to follow.
///
/// Until a leader has stepped down cleanly, the Raft log does not record the cluster's final WAL
/// position, and only members with all acknowledged commits may become leader. A member that
/// becomes leader in the meantime, for example after a crash, therefore runs as a primary once more
/// and then steps down.
///
/// A leader whose data was removed in its rejoin with the remote copies the remote itself, because
/// its replicas have diverged too. A leader that has lost its data otherwise leaves that to them.
fn assess_standby_leader(own: &Own, s: &Situation) -> Assessment {
    let has_rejoined = own.upstream.is_some_and(Source::is_remote) && may_be_rebuilt(s);
    if s.local.postmaster_alive && s.local.in_recovery == Some(false) {
        Assessment::LeaderToStepDown
    } else if own.rebuild_requested(s) && !own.may_be_writable(s) {
        Assessment::ReplicaToRebuild
    } else if own.has_no_copy() && !s.local.postmaster_alive && has_rejoined {
        Assessment::WithoutCopy
    } else if own.has_copy() && s.standby.demotion == Demotion::Owed {
        assess_leader(own, s)
    } else if own.has_copy() && s.standby.demotion == Demotion::Unknown {
        Assessment::Settled
    } else if own.has_copy() && !own.may_be_writable(s) {
        Assessment::StandbyLeader
    } else if own.has_no_copy() && !s.local.postmaster_alive {
        Assessment::StandbyLeaderWithoutData
    } else {
        Assessment::Settled
    }
}

/// Assesses the lease holder of a primary cluster.
fn assess_leader(own: &Own, s: &Situation) -> Assessment {
    match (s.local.postmaster_alive, s.local.in_recovery) {
        (true, Some(false)) if s.local.armed == s.epoch() => Assessment::LeaderWritable,
        (true, Some(false)) => Assessment::LeaderUnguarded,
        (true, None) if own.inspection.running_as_primary => Assessment::LeaderUnguarded,
        (false, _) if own.was_primary() => Assessment::LeaderCrashed,
        _ => Assessment::LeaderToPromote,
    }
}

/// Assesses a node that does not hold the lease.
fn assess_member(own: &Own, s: &Situation) -> Assessment {
    let reports_primary = s.local.postmaster_alive && s.local.in_recovery == Some(false);
    let writable = reports_primary || own.is_old_primary(s);
    if writable && !s.local.guarded && !own.waits_to_be_adopted(s) {
        return Assessment::WritableWithoutLease;
    }
    if own.rebuild_requested(s) {
        return Assessment::ReplicaToRebuild;
    }
    if s.local.postmaster_alive { assess_running(own, s) } else { assess_stopped(own, s) }
}

/// Assesses a non-leader whose server is running.
fn assess_running(own: &Own, s: &Situation) -> Assessment {
    if s.cluster.system_identifier.is_none() {
        return Assessment::Settled;
    }
    let is_standby = !own.inspection.running_as_primary;
    // The standby may need WAL from the new upstream to reach consistency.
    let waits = own.has_copy() && is_standby;
    match s.local.in_recovery {
        Some(true) => Assessment::RunningReplica,
        // Surus's login is refused, for example because a new password is only in the configuration
        // file. Clients are still being served.
        None if is_standby && s.local.accepts_connections => Assessment::RunningReplica,
        None if waits && s.upstream.is_some() && s.upstream.as_ref() != own.upstream => {
            Assessment::WaitingReplica
        }
        _ => Assessment::Settled,
    }
}

/// Assesses a non-leader whose server is stopped.
fn assess_stopped(own: &Own, s: &Situation) -> Assessment {
    match (own.has_copy(), s.upstream.is_some(), s.cluster.system_identifier.is_some()) {
        (true, true, _) => Assessment::StoppedReplica,
        (true, false, true) => Assessment::StoppedWithoutUpstream,
        (false, _, true) if own.has_no_copy() => Assessment::WithoutCopy,
        _ => Assessment::Settled,
    }
}

#[cfg(test)]
mod combination_tests;
#[cfg(test)]
mod tests;
