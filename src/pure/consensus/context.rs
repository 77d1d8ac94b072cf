//! Defines the read-only state that all consensus components share.
use super::raft::group::ELECTION_TICKS;
use crate::cluster::state::{ClusterState, Member};
use crate::cluster::{Millis, RaftId};
use crate::config::Dynamic;

/// The shortest time in ms after which a write to the Raft log counts as stalled.
pub(super) const STUCK_MS_MIN: Millis = 5000;

/// Raft ticks per wakeup. A tick rarely triggers anything, and wakeups dominate idle CPU time.
pub const TICKS_PER_WAKEUP: u64 = 2;

/// Returns the interval between two ticks for this ttl, in ms.
pub(crate) fn tick_interval(ttl_ms: Millis) -> Millis {
    TICKS_PER_WAKEUP * (ttl_ms / 50).clamp(40, 250)
}

/// Identity and configuration of this node.
pub struct Settings {
    /// The Raft ID, which is generated once per state directory.
    pub id: RaftId,
    /// The description that this node publishes to its peers. It may change on reload.
    pub member: Member,
    /// Configured Raft addresses of the other nodes.
    pub partners: Vec<String>,
    /// Maximum number of voters, at least 1. Further members remain learners.
    pub voters_max: usize,
    /// Seed for all random choices.
    pub seed: u64,
    /// A value that distinguishes this daemon run from all other runs.
    pub life: u64,
    /// The ttl in ms that applies until a dynamic configuration exists.
    pub first_ttl_ms: Millis,
}

/// This node's current role in Raft.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Role {
    /// True if this node belongs to a Raft group.
    pub is_inside: bool,
    /// True if this node is the Raft leader.
    pub is_arbiter: bool,
    /// True if this node is the Raft leader and has applied everything committed before its term.
    pub is_settled: bool,
    /// The Raft leader as far as this node knows, or 0 if there is none.
    pub arbiter: RaftId,
}

/// The read-only part of a node's consensus state.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The local clock, in ms.
    pub now: Millis,
    /// Wall-clock time. It is used in messages, and affects no decision except join token expiry.
    pub wall: &'a str,
    pub own: &'a Settings,
    /// The replicated state as applied on this node.
    pub cluster: &'a ClusterState,
    /// The effective dynamic configuration.
    pub dynamic: &'a Dynamic,
    pub role: Role,
}

impl<'a> Context<'a> {
    /// Returns the effective ttl in ms. It comes from the lease, else the dynamic configuration,
    /// else the configuration file.
    pub fn ttl_ms(&self) -> Millis {
        match (&self.cluster.lease, &self.cluster.config) {
            (Some(lease), _) => lease.ttl_ms,
            (None, Some(_)) => self.dynamic.ttl_ms,
            (None, None) => self.own.first_ttl_ms,
        }
    }

    /// Returns the interval between two ticks in ms. Elections and heartbeats scale with the
    /// effective ttl, because an election (10 to 20 Raft ticks) must fit into the remainder of the
    /// holder's lease when the arbiter fails.
    pub fn tick_every(&self) -> Millis {
        tick_interval(self.ttl_ms())
    }

    /// Returns the time in ms within which a live peer responds. It is longer than two Raft
    /// heartbeat intervals.
    pub fn response_timeout_ms(&self) -> Millis {
        ELECTION_TICKS as u64 * self.tick_every() / TICKS_PER_WAKEUP
    }

    /// Returns the time in ms after which a Raft log write is considered stuck instead of slow.
    pub fn stuck_ms(&self) -> Millis {
        (2 * self.ttl_ms()).max(STUCK_MS_MIN)
    }

    /// Returns the maximum number of voters. Further members remain learners.
    pub fn voters_max(&self) -> usize {
        self.dynamic.voters_max.unwrap_or(self.own.voters_max)
    }

    /// Returns true if `holder` holds the lease of `epoch` in the applied state.
    pub fn lease_is(&self, holder: RaftId, epoch: u64) -> bool {
        self.cluster.lease.as_ref().is_some_and(|l| l.holder == holder && l.epoch == epoch)
    }

    pub fn name_of(&self, id: RaftId) -> Option<&'a str> {
        self.cluster.name_of(id)
    }
}

#[cfg(test)]
impl Settings {
    pub fn example(id: RaftId) -> Settings {
        Settings {
            id,
            member: Member::default(),
            partners: Vec::new(),
            voters_max: 5,
            seed: 7,
            life: 7,
            first_ttl_ms: 6_000,
        }
    }
}

/// The values that a context borrows.
#[cfg(test)]
pub struct Example {
    pub own: Settings,
    pub cluster: ClusterState,
    pub dynamic: Dynamic,
    pub role: Role,
}

#[cfg(test)]
impl Example {
    /// Returns an example in which node 1 is the arbiter of this cluster.
    pub fn of(cluster: ClusterState) -> Example {
        let role = Role { is_inside: true, is_arbiter: true, is_settled: true, arbiter: 1 };
        Example { own: Settings::example(1), dynamic: cluster.dynamic(), cluster, role }
    }

    pub fn at(&self, now: Millis) -> Context<'_> {
        let (own, cluster, dynamic, role) = (&self.own, &self.cluster, &self.dynamic, self.role);
        Context { now, wall: "", own, cluster, dynamic, role }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::{Lease, Purpose};
    use crate::operation::VOTE_MS_MAX;

    #[test]
    fn all_intervals_derive_from_effective_ttl() {
        let times = |lease_ms: Option<Millis>, config: Option<u64>| {
            let lease = lease_ms.map(|ttl_ms| Lease::new(2, 4, ttl_ms, Purpose::Lead));
            let config = config.map(|ttl| serde_json::json!({ "ttl": ttl }));
            let example = Example::of(ClusterState { lease, config, ..ClusterState::default() });
            let ctx = example.at(0);
            (ctx.ttl_ms(), ctx.tick_every(), ctx.response_timeout_ms(), ctx.stuck_ms())
        };
        assert_eq!(
            times(None, None),
            (6_000, 240, 1_200, 12_000),
            "the ttl comes from the local file"
        );
        assert_eq!(times(None, Some(4)), (4_000, 160, 800, 8_000));
        assert_eq!(times(Some(3_000), Some(4)), (3_000, 120, 600, 6_000));
        assert_eq!(times(Some(2_000), None), (2_000, 80, 400, 5_000));
        assert_eq!(times(Some(30_000), None).1, 500, "the tick interval is capped");
    }

    /// The arbiter may fail while a node is shutting down, and so may its successor. Promise P7.
    #[test]
    fn vote_release_timeout_covers_two_elections() {
        let lease = Some(Lease::new(2, 4, 300_000, Purpose::Lead));
        let example = Example::of(ClusterState { lease, ..ClusterState::default() });
        // Randomization can double the election timeout.
        let election_ms = 2 * example.at(0).response_timeout_ms();
        assert!(VOTE_MS_MAX >= 2 * election_ms, "{election_ms}");
    }

    #[test]
    fn lease_is_matched_by_holder_and_epoch() {
        let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
        let mut example = Example::of(ClusterState { lease, ..ClusterState::default() });
        let ctx = example.at(0);
        assert!(ctx.lease_is(2, 4) && !ctx.lease_is(1, 4) && !ctx.lease_is(2, 3));
        assert_eq!(ctx.voters_max(), 5, "the limit comes from the local file");
        example.dynamic.voters_max = Some(3);
        assert_eq!(example.at(0).voters_max(), 3);
    }
}
