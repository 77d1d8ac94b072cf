//! The read-only half of the consensus, as every part sees it.
use super::raft::group::ELECTION_TICKS;
use crate::cluster::state::{ClusterState, Member};
use crate::cluster::{Millis, RaftId};
use crate::config::Dynamic;

/// Raft's ticks between two wakings of the node: what a tick decides is rarely due, and waking is
/// what an idle node spends its time on.
pub const TICKS_AT_ONCE: u64 = 2;

/// Identity and configuration of this node.
pub struct Settings {
    /// Drawn once for each state directory.
    pub id: RaftId,
    /// This node, as the others shall know it; another after a reload.
    pub member: Member,
    /// Configured raft addresses of the others.
    pub partners: Vec<String>,
    /// Members beyond this number stay learners; at least 1.
    pub voters_max: usize,
    /// Randomness, as a value.
    pub seed: u64,
    /// Tells this life of the daemon from every other.
    pub life: u64,
    /// The ttl in ms that counts before there is a configuration.
    pub first_ttl_ms: Millis,
}

/// The role of this node in Raft at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Role {
    /// There is a group, and this node is in it.
    pub is_inside: bool,
    /// This node is the Raft leader.
    pub is_arbiter: bool,
    /// The Raft leader, and everything committed before its term is applied.
    pub is_settled: bool,
    /// The Raft leader as far as this node knows; 0: none.
    pub arbiter: RaftId,
}

/// The read-only half of a node's consensus.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The node's own clock, in ms.
    pub now: Millis,
    /// The wall clock, for texts; it decides nothing but the end of join tokens.
    pub wall: &'a str,
    /// Identity and configuration of this node.
    pub own: &'a Settings,
    /// The replicated state, as far as it is applied here.
    pub cluster: &'a ClusterState,
    /// The configuration in force, parsed.
    pub dynamic: &'a Dynamic,
    /// The role of this node in Raft.
    pub role: Role,
}

impl<'a> Context<'a> {
    /// The ttl in force, in ms: the lease's, else the configuration's, else the file's.
    pub fn ttl_ms(&self) -> Millis {
        match (&self.cluster.lease, &self.cluster.config) {
            (Some(lease), _) => lease.ttl_ms,
            (None, Some(_)) => self.dynamic.ttl_ms,
            (None, None) => self.own.first_ttl_ms,
        }
    }

    /// Time between two ticks, in ms: elections and heartbeats scale with the ttl in force. An
    /// election (ten to twenty of Raft's ticks) must fit into what the holder has left of its lease
    /// when the arbiter dies.
    pub fn tick_every(&self) -> Millis {
        TICKS_AT_ONCE * (self.ttl_ms() / 50).clamp(40, 250)
    }

    /// A peer that is alive answers within this, in ms: a leader's heartbeats are less than half as
    /// far apart.
    pub fn answer_ms_max(&self) -> Millis {
        ELECTION_TICKS as u64 * self.tick_every() / TICKS_AT_ONCE
    }

    /// A write of the log that takes longer than this, in ms, is no longer just slow.
    pub fn stuck_ms(&self) -> Millis {
        (2 * self.ttl_ms()).max(5000)
    }

    /// Members beyond this number stay learners.
    pub fn voters_max(&self) -> usize {
        self.dynamic.voters_max.unwrap_or(self.own.voters_max)
    }

    /// True when this node holds the lease of this epoch, as far as is applied.
    pub fn lease_is(&self, holder: RaftId, epoch: u64) -> bool {
        self.cluster.lease.as_ref().is_some_and(|l| l.holder == holder && l.epoch == epoch)
    }

    pub fn name_of(&self, id: RaftId) -> Option<&'a str> {
        self.cluster.name_of(id)
    }
}

#[cfg(test)]
impl Settings {
    /// A node of this id.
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
    /// Node 1, the arbiter of this cluster.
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
    fn every_interval_follows_from_the_ttl_in_force() {
        let times = |lease_ms: Option<Millis>, config: Option<u64>| {
            let lease = lease_ms.map(|ttl_ms| Lease::new(2, 4, ttl_ms, Purpose::Lead));
            let config = config.map(|ttl| serde_json::json!({ "ttl": ttl }));
            let example = Example::of(ClusterState { lease, config, ..ClusterState::default() });
            let ctx = example.at(0);
            (ctx.ttl_ms(), ctx.tick_every(), ctx.answer_ms_max(), ctx.stuck_ms())
        };
        assert_eq!(times(None, None), (6_000, 240, 1_200, 12_000), "by its file");
        assert_eq!(times(None, Some(4)), (4_000, 160, 800, 8_000));
        assert_eq!(times(Some(3_000), Some(4)), (3_000, 120, 600, 6_000));
        assert_eq!(times(Some(2_000), None), (2_000, 80, 400, 5_000));
        assert_eq!(times(Some(30_000), None).1, 500, "no election takes longer");
    }

    /// The arbiter may be lost while a node stops, and so may the next one. Promise P7.
    #[test]
    fn a_vote_can_be_given_up_after_two_elections() {
        let lease = Some(Lease::new(2, 4, 300_000, Purpose::Lead));
        let example = Example::of(ClusterState { lease, ..ClusterState::default() });
        // The draw adds up to as many ticks again.
        let election_ms = 2 * example.at(0).answer_ms_max();
        assert!(VOTE_MS_MAX >= 2 * election_ms, "{election_ms}");
    }

    #[test]
    fn a_lease_is_known_by_its_holder_and_its_number() {
        let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
        let mut example = Example::of(ClusterState { lease, ..ClusterState::default() });
        let ctx = example.at(0);
        assert!(ctx.lease_is(2, 4) && !ctx.lease_is(1, 4) && !ctx.lease_is(2, 3));
        assert_eq!(ctx.voters_max(), 5, "by its file");
        example.dynamic.voters_max = Some(3);
        assert_eq!(example.at(0).voters_max(), 3);
    }
}
