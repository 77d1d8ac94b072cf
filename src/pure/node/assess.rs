//! The node's standing in its cluster, as one value: the only place where that is judged.
//!
//! The chart `node` decides in its state `deciding` what to do about it; each row there stands for
//! one [`Assessment`], so that the order of the rows does not matter. The judgement goes from what
//! must not be touched (foreign servers and data) over what this node leads to what it can become.
//!
//! Invariant: a server known to accept writes, without the lease and without a live guard, is never
//! assessed as one that may go on, unless it is foreign: then it is left to the operator.
use crate::cluster::facts::DataDirectory;
use crate::node::situation::{Demotion, LeaseStatus, Situation};
use crate::operation::{Inspection, Source};

/// The node's own record and findings, without the situation.
#[derive(Clone, Copy, Debug)]
pub struct Own<'a> {
    /// The result of the last inspection of the data directory and its server.
    pub inspection: &'a Inspection,
    /// This node began to create the cluster in this data directory.
    pub created_here: bool,
    /// The upstream in use; `None` where none was set since the server was started.
    pub upstream: Option<&'a Source>,
    /// A reinitialize was asked for earlier and is not done yet.
    pub reinit_kept: bool,
    /// The lease under which this node leads, or led last; 0: it never led.
    pub epoch: u64,
    /// This node itself stopped PostgreSQL, in a step that includes its start.
    pub stopped_here: bool,
}

/// The standing of a node in its cluster while no flow works on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assessment {
    /// The daemon is to stop, and the server here is not Surus's to stop.
    UnmanagedAtStop,
    /// The server here was not started by Surus and may not be adopted.
    Unmanaged,
    /// A stopped creation of this node's own, while the cluster is another one.
    FailedBootstrap,
    /// A running server of this node's unfinished creation or copy.
    RunningAttempt,
    /// Broken data that the operator asked to replace.
    Replaceable,
    /// The lease is held, and the data here is another cluster's or broken.
    LeaderWithForeignData,
    /// The data here is another cluster's or broken.
    ForeignData,
    /// A guard armed for a lease that is over, with nothing here that can write.
    LeftOverGuard,
    /// The holder of the lease that was granted to create the cluster.
    Creator,
    /// A writing leader whose cluster is to follow another one.
    LeaderToStepDown,
    /// The leader of a standby cluster, with a copy that cannot write.
    StandbyLeader,
    /// The leader of a standby cluster, without a copy.
    StandbyLeaderWithoutData,
    /// The leader of a primary cluster, accepting writes.
    LeaderWritable,
    /// The same, and no guard is armed: somebody started the server in a pause. Or it runs as a primary
    /// and does not answer: it may recover from a crash, or have no connection left for us.
    LeaderUnguarded,
    /// The leader of a primary cluster, stopped as a primary.
    LeaderCrashed,
    /// The leader of a primary cluster, in any other condition.
    LeaderToPromote,
    /// A primary without the lease and without a live guard.
    WritableWithoutLease,
    /// A member for which the operator asked a new copy.
    ReplicaToRebuild,
    /// A member without a copy of the cluster that exists.
    WithoutCopy,
    /// A running standby of the cluster.
    RunningReplica,
    /// A stopped copy, with an upstream to rejoin.
    StoppedReplica,
    /// A standby started without an upstream that accepts no connections, with an upstream by now.
    WaitingReplica,
    /// A stopped copy without an upstream.
    StoppedWithoutUpstream,
    /// A leader that somebody stopped in a pause, and the operator wants started.
    LeaderToStart,
    /// The same, of a member that does not lead; or a server that runs here in no other way that is worked with, such
    /// as a second primary that a person started, which the operator wants restarted.
    ReplicaToStart,
    /// Nothing that calls for work.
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

    /// True for data begun here that is not the cluster's: another node has created that, or the
    /// copy was given up.
    fn is_an_attempt(&self, s: &Situation) -> bool {
        let failed_bootstrap = self.created_here && self.holds_foreign_data(s);
        let begun = failed_bootstrap || self.inspection.data == DataDirectory::Incomplete;
        begun && s.cluster.system_identifier.is_some() && !self.inspection.unmanaged
    }

    /// It was running before the daemon, and is not to be adopted: a standby while no cluster
    /// exists that it could belong to (its primary is somewhere, and may accept writes), or a
    /// server that does not answer, of which nothing is known.
    fn is_unmanaged(&self, s: &Situation) -> bool {
        let adoptable = match s.local.in_recovery {
            None => self.is_old_primary(s),
            Some(standby) => s.cluster.system_identifier.is_some() || !standby,
        };
        self.inspection.unmanaged && !adoptable && s.local.postmaster_alive
    }

    /// Until the running server is adopted, by an entry of the log or by this node's leading with
    /// it. A running cluster is taken over one daemon after the other: its primary goes on
    /// meanwhile.
    fn waits_to_be_adopted(&self, s: &Situation) -> bool {
        let adopted =
            s.cluster.system_identifier.is_some() || matches!(s.lease, LeaseStatus::Mine { .. });
        let unknown = self.inspection.unmanaged && !self.inspection.numbered;
        unknown && s.local.postmaster_alive && !adopted
    }

    /// Not Surus's to stop.
    pub fn is_foreign(&self, s: &Situation) -> bool {
        let elsewhere = self.inspection.unmanaged && self.holds_foreign_data(s);
        self.waits_to_be_adopted(s) || self.is_unmanaged(s) || elsewhere
    }

    /// It writes, or does not answer and was started as a primary, by its files.
    pub fn may_be_writable(&self, s: &Situation) -> bool {
        let primary = s.local.in_recovery.is_none() && self.inspection.running_as_primary;
        s.local.postmaster_alive && (s.local.in_recovery == Some(false) || primary)
    }

    /// The server says whether it is a standby, or was there at the last look at its files.
    fn knows_what_runs(&self, s: &Situation) -> bool {
        s.local.in_recovery.is_some() || self.inspection.postmaster_alive
    }

    /// A primary of this cluster by its files, while another member leads. Its clients may write though it tells Surus
    /// nothing: it refuses our login, or was not started by Surus and listens elsewhere.
    fn is_old_primary(&self, s: &Situation) -> bool {
        let is_ours = self.has_copy() && !self.holds_foreign_data(s) && may_be_rebuilt(s);
        let serves = s.local.accepts_connections || self.inspection.unmanaged;
        let is_silent = s.local.in_recovery.is_none();
        is_ours && serves && is_silent && self.may_be_writable(s)
    }

    /// A new copy was asked for, and another node's data is what counts.
    pub fn rebuild_asked(&self, s: &Situation) -> bool {
        (s.requests.reinitialize || self.reinit_kept) && may_be_rebuilt(s)
    }

    /// The data is broken and stopped, and the operator asked to replace it.
    pub fn replacement_asked(&self, s: &Situation) -> bool {
        !s.local.postmaster_alive && self.is_broken() && self.rebuild_asked(s)
    }

    /// Armed for another lease than the one held here, if any, with nothing here that can write.
    pub fn guard_is_left_over(&self, s: &Situation) -> bool {
        let left_over = s.local.armed.is_some() && s.local.armed != s.epoch() && !s.local.guarded;
        left_over && !self.may_be_writable(s)
    }
}

/// Another node leads a cluster that exists: its data is what counts.
pub fn may_be_rebuilt(s: &Situation) -> bool {
    s.cluster.system_identifier.is_some()
        && matches!(s.lease, LeaseStatus::Theirs { leader: Some(_) })
}

/// The standing of this node. Meant for the time when no flow of the node works. In a pause whatever would be started,
/// stopped, promoted, copied or moved by itself counts as settled.
pub fn assess(own: &Own, s: &Situation) -> Assessment {
    let exists = s.cluster.system_identifier.is_some();
    let may_be_paused = s.policy.is_returning && exists && !s.local.postmaster_alive;
    if s.policy.paused || may_be_paused { assess_paused(own, s) } else { assess_managed(own, s) }
}

fn assess_paused(own: &Own, s: &Situation) -> Assessment {
    use Assessment::*;
    let found = assess_managed(own, s);
    // The leader's server would start as a standby, which is not promoted in a pause: the order waits for its lease.
    let is_ordered = s.requests.restart && !s.cluster.lease_is_awaited;
    let restarts = s.policy.paused && is_ordered && own.has_copy();
    if !s.local.postmaster_alive && restarts && !own.holds_foreign_data(s) {
        let as_leader = s.epoch().is_some() && s.standby.remote.is_none() && own.was_primary();
        return if as_leader { LeaderToStart } else { ReplicaToStart };
    }
    match found {
        // An order, or nothing that is done to the server.
        UnmanagedAtStop | Unmanaged | Replaceable | ForeignData | LeftOverGuard => found,
        // It led, and runs on although the operator said that it is down: another one leads by that order.
        WritableWithoutLease if s.local.armed.is_some() => found,
        ReplicaToRebuild | LeaderWritable | LeaderUnguarded | RunningReplica => found,
        StandbyLeader if s.local.postmaster_alive => found,
        // The operator has just chosen it.
        LeaderToPromote if s.epoch() != Some(own.epoch) => found,
        LeaderCrashed | LeaderToPromote | StandbyLeader if own.stopped_here => found,
        StoppedReplica | StoppedWithoutUpstream if own.stopped_here => found,
        WritableWithoutLease | WaitingReplica if restarts => ReplicaToStart,
        // A person may have started it as a primary since the last look, which recovers from a crash.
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
        LeaseStatus::Mine { creates: true, .. } => Assessment::Creator,
        LeaseStatus::Mine { .. } if s.standby.remote.is_some() => assess_standby_leader(own, s),
        LeaseStatus::Mine { .. } => assess_leader(own, s),
        LeaseStatus::Theirs { .. } | LeaseStatus::Nobody => assess_member(own, s),
    }
}

/// A server or data that is not the cluster's.
fn assess_foreign(own: &Own, s: &Situation) -> Option<Assessment> {
    let runs = s.local.postmaster_alive;
    let leads = matches!(s.lease, LeaseStatus::Mine { creates: false, .. });
    let foreign = own.holds_foreign_data(s);
    Some(match () {
        () if s.requests.stop && own.is_foreign(s) => Assessment::UnmanagedAtStop,
        () if own.is_unmanaged(s) => Assessment::Unmanaged,
        () if own.created_here && !runs && foreign => Assessment::FailedBootstrap,
        () if runs && own.is_an_attempt(s) && !leads => Assessment::RunningAttempt,
        () if own.replacement_asked(s) => Assessment::Replaceable,
        () if leads && !runs && foreign => Assessment::LeaderWithForeignData,
        () if foreign => Assessment::ForeignData,
        () => return None,
    })
}

/// The holder of the lease where the configuration names another cluster to follow.
///
/// Until a leader has stepped down in order, the log does not know how far this cluster was, and
/// only members that hold what was acknowledged may lead. So a copy that comes to lead meanwhile,
/// as after a crash, is a primary once more, and steps down then.
fn assess_standby_leader(own: &Own, s: &Situation) -> Assessment {
    if s.local.postmaster_alive && s.local.in_recovery == Some(false) {
        Assessment::LeaderToStepDown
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

/// The holder of the lease of a primary cluster.
fn assess_leader(own: &Own, s: &Situation) -> Assessment {
    match (s.local.postmaster_alive, s.local.in_recovery) {
        (true, Some(false)) if s.local.armed == s.epoch() => Assessment::LeaderWritable,
        (true, Some(false)) => Assessment::LeaderUnguarded,
        (true, None) if own.inspection.running_as_primary => Assessment::LeaderUnguarded,
        (false, _) if own.was_primary() => Assessment::LeaderCrashed,
        _ => Assessment::LeaderToPromote,
    }
}

/// A node without the lease.
fn assess_member(own: &Own, s: &Situation) -> Assessment {
    let answers = s.local.postmaster_alive && s.local.in_recovery == Some(false);
    let writable = answers || own.is_old_primary(s);
    if writable && !s.local.guarded && !own.waits_to_be_adopted(s) {
        return Assessment::WritableWithoutLease;
    }
    if own.rebuild_asked(s) {
        return Assessment::ReplicaToRebuild;
    }
    if s.local.postmaster_alive { assess_running(own, s) } else { assess_stopped(own, s) }
}

/// A server runs here that does not lead.
fn assess_running(own: &Own, s: &Situation) -> Assessment {
    if s.cluster.system_identifier.is_none() {
        return Assessment::Settled;
    }
    let is_standby = !own.inspection.running_as_primary;
    // It was started while nothing led: it may need WAL to become consistent, and gets none.
    let waits = own.has_copy() && is_standby;
    match s.local.in_recovery {
        Some(true) => Assessment::RunningReplica,
        // Our login is refused, as with a new password that only the file has: its clients go on.
        None if is_standby && s.local.accepts_connections => Assessment::RunningReplica,
        None if waits && s.upstream.is_some() && s.upstream.as_ref() != own.upstream => {
            Assessment::WaitingReplica
        }
        _ => Assessment::Settled,
    }
}

/// No server runs here, and another node leads or none.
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
