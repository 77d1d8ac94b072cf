//! The status that a node reports to other nodes: its phase, and a Patroni-style status message for
//! each HA loop iteration.
use crate::cluster::facts::{DataDirectory, Phase};
use crate::cluster::state::ClusterState;
use crate::flow::node::State;
use crate::postgres::guc::recovery_target::RecoveryProgress;

/// Returns the phase that other nodes see for this state of the node flow. The match is exhaustive,
/// so a new state must be added here.
pub fn phase(state: State) -> Phase {
    match state {
        State::Initialising => Phase::Initialising,
        State::Building => Phase::Building,
        State::Rebuilding => Phase::Rebuilding,
        State::Restarting => Phase::Restarting,
        State::Recovering => Phase::Recovering,
        State::Promoting | State::Withdrawing | State::ReturningLease => Phase::Promoting,
        State::Demoting
        | State::ReleasingLease
        | State::FailingOver
        | State::Yielding
        | State::SwitchingOver => Phase::Demoting,
        State::AwaitingLeader | State::Rejoining => Phase::Rejoining,
        State::Leading => Phase::Leading,
        State::StandbyLeading => Phase::LeadingStandby,
        State::Following => Phase::Following,
        State::Active
        | State::Inspecting
        | State::WaitingToRetry
        | State::Deciding
        | State::Disarming
        | State::Blocked
        | State::MovingAside
        | State::StandingBy
        | State::Retargeting
        | State::Detaching
        | State::Comparing
        | State::DivergenceUnknown
        | State::RejectingSwitchover
        | State::AdjustingSync
        | State::SteppingDown
        | State::ForgettingRemote
        | State::ShuttingDown
        | State::FailingOverAtStop
        | State::GivingUpVote
        | State::Stopped => Phase::Idle,
    }
}

/// The facts from which the status message is built.
#[derive(Clone, Copy, Debug)]
pub struct StatusFacts<'a> {
    /// The state of the node flow, or `None` until it has started.
    pub state: Option<State>,
    pub own_name: &'a str,
    /// Whether the leader is continuing on failsafe promises because no majority responds.
    pub failsafe: bool,
    /// Whether the node's tags prevent it from becoming leader.
    pub never_leads: bool,
    /// What prevents this node from entering a cluster, or `None` once it is in one.
    pub joining: Option<&'a str>,
    pub cluster: &'a ClusterState,
    /// Whether a majority has confirmed the arbiter within the last ttl.
    pub has_quorum: bool,
    /// Whether there has been a quorum at least once.
    pub had_quorum: bool,
    pub data: &'a DataDirectory,
    /// Whether a postmaster is running on this data directory.
    pub postmaster_alive: bool,
    /// The progress of a restored cluster's recovery, or `None` if no recovery is running.
    pub recovery: Option<&'a RecoveryProgress>,
    /// The first problem that a standby leader has with its remote, if any.
    pub remote_problem: Option<&'a str>,
    /// Whether a primary's start exceeded `primary_start_timeout` while no other member can lead.
    pub start_is_overdue: bool,
    /// The cause of the last retry delay, or empty if nothing failed since the node last served.
    pub failure: &'a str,
}

impl StatusFacts<'_> {
    /// Returns the Patroni-style status message for this HA loop iteration.
    pub fn message(&self) -> String {
        let message = self.unpaused_message();
        if self.cluster.is_paused() { format!("PAUSE: {message}") } else { message }
    }

    fn unpaused_message(&self) -> String {
        let name = self.state.map_or("starting", State::name);
        if let Some(recovery) = self.recovery {
            return format!("{name}; {}", recovery.text());
        }
        if let Some(text) = self.without_leader_or_quorum(name) {
            return text;
        }
        if let Some(text) = self.pause_message() {
            return text.to_owned();
        }
        let own = self.own_name;
        match (self.state, self.cluster.leader()) {
            (Some(State::Leading), _) => {
                format!("no action. I am ({own}), the leader with the lock")
            }
            (Some(State::StandbyLeading), _) => {
                let trouble = self.remote_problem.map(|problem| format!("; {problem}"));
                let trouble = trouble.unwrap_or_default();
                format!("no action. I am ({own}), the standby leader with the lock{trouble}")
            }
            (Some(State::Following), Some(leader)) => {
                format!("no action. I am ({own}), a secondary, and following a leader ({leader})")
            }
            (_, Some(leader)) => {
                format!("{name}; the leader is {leader}{}", self.last_failure())
            }
            (_, None) => self.leaderless(name),
        }
    }

    fn without_leader_or_quorum(&self, name: &str) -> Option<String> {
        let own = self.own_name;
        Some(match self.state {
            Some(State::Recovering | State::Restarting) if self.start_is_overdue => String::from(
                "primary start has timed out, but continuing to wait because failover is not possible",
            ),
            Some(State::Blocked) => why_blocked(self.data, self.cluster.system_identifier()),
            Some(State::Leading) if self.failsafe => String::from(
                "continue to run as a leader because failsafe mode is enabled and all members are accessible",
            ),
            Some(State::Leading) if !self.has_quorum && self.cluster.is_paused() => String::from(
                "continue to run as primary after failing to update leader lock in DCS",
            ),
            Some(State::Following) if !self.has_quorum => {
                format!(
                    "no quorum: a majority is unreachable. I am ({own}), a secondary, and waiting"
                )
            }
            _ if !self.has_quorum && self.had_quorum => {
                format!("{name}; no quorum: a majority is unreachable")
            }
            _ => return None,
        })
    }

    /// Returns Patroni's message for an unusual condition that a pause leaves unchanged, if any.
    fn pause_message(&self) -> Option<&'static str> {
        if !self.cluster.is_paused() || self.state != Some(State::Deciding) {
            return None;
        }
        let leads = self.cluster.leader() == Some(self.own_name);
        match (self.postmaster_alive, self.data) {
            (false, DataDirectory::Empty) => Some("running with empty data directory"),
            (false, _) => Some("postgres is not running"),
            (true, DataDirectory::Present { was_primary: true, .. }) if !leads => {
                Some("continue to run as primary without lock")
            }
            (true, _) => None,
        }
    }

    fn last_failure(&self) -> String {
        if self.failure.is_empty() { String::new() } else { format!("; {}", self.failure) }
    }

    fn leaderless(&self, name: &str) -> String {
        let exists = self.cluster.system_identifier().is_some();
        if exists && self.never_leads && self.postmaster_alive {
            return String::from(
                "following a different leader because I am not allowed to promote",
            );
        }
        if self.state == Some(State::Deciding) && !exists && self.postmaster_alive {
            return String::from(
                "the running PostgreSQL server is left unchanged; it will be adopted when a \
                 majority of the members is up",
            );
        }
        if let Some(obstacle) = self.joining.filter(|_| !exists) {
            return format!("{name}; not in a cluster yet, waiting for {obstacle}");
        }
        match self.cluster.failed_creation() {
            Some(failure) => format!(
                "{name}; could not create the cluster on {} (attempt {}): {}",
                failure.node, failure.attempts, failure.reason
            ),
            _ => format!("{name}; there is no leader{}", self.last_failure()),
        }
    }
}

/// Explains why Surus does not touch the data or the server, and what the operator can do.
pub fn why_blocked(data: &DataDirectory, cluster: Option<&str>) -> String {
    match (data, cluster) {
        (DataDirectory::Broken { problem }, Some(_)) => format!(
            "the data directory is broken ({problem}); fix it, move it away, or replace it with a \
             new base backup (surus ctl reinit)"
        ),
        (DataDirectory::Broken { problem }, None) => {
            format!("the data directory is broken ({problem}); fix it or move it away")
        }
        (DataDirectory::Present { system_identifier, .. }, Some(cluster))
            if system_identifier != cluster =>
        {
            format!(
                "the data directory has system identifier {system_identifier}, but the cluster \
                 has {cluster}; mount the right volume or correct postgresql.data_dir, or move the \
                 directory away if it is not needed; only if this data must replace the cluster's \
                 data on all members, stop all daemons, move the other members' data away, run \
                 `surus ctl remove` on every node, and start the daemons"
            )
        }
        (DataDirectory::Present { was_primary: false, .. }, None) => String::from(
            "a PostgreSQL server that Surus did not start is running here as a standby, and its \
             cluster does not exist in Surus yet; start Surus on its primary's node first, \
             because a standby is never promoted automatically in this case",
        ),
        _ => String::from(
            "a PostgreSQL server that Surus did not start is running on the data directory, and \
             it belongs to no existing cluster or is unreachable at postgresql.listen; stop it so \
             that Surus can take over the directory, or correct postgresql.data_dir",
        ),
    }
}

#[cfg(test)]
mod sentence_tests;

#[cfg(test)]
mod tests;
