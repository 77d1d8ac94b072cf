//! Detaches standbys from a leader whose lease expired, when that leader uses quorum commit.
//!
//! Such a leader may be merely suspended rather than down. When it resumes, its PostgreSQL
//! acknowledges whatever its standbys confirm until its guard runs. If commits wait for every
//! standby named in the Raft log, this is harmless, because the next leader is one of those
//! standbys and confirms nothing further. With quorum commit, the remaining standbys may be enough
//! to acknowledge a commit.
//!
//! Invariant: unless the last leader has itself become a standby, the next leader is the most
//! advanced of at least `quorum` + 1 members of the set that have stopped streaming since the lease
//! expired. They never stream from the old leader again. Whatever the setting
//! ([`crate::cluster::sync`]), a commit waits for enough standbys to include one of those members.
//! Whenever a commit is acknowledged, even after the failover, one of those members therefore had
//! the commit before detaching, and the next leader has it too. A position includes all WAL that
//! the member holds, replayed or not (see `SqlFacts::account_for_local_wal`). A member that may
//! hold more than it reports is not counted.
use crate::cluster::facts::Facts;
use crate::cluster::state::{ClusterState, Sync};

impl ClusterState {
    /// Returns the index of the entry after which no standby may confirm commits of the last
    /// leader. Returns 0 if there is a leader or no standby has to detach.
    pub fn detaches_since(&self) -> u64 {
        self.former_sets().map(|sync| sync.ended_at).max().unwrap_or(0)
    }

    /// Returns true for a synchronous standby that has yet to detach from the last leader, so that
    /// its position is not final. Other standbys need not detach, because no commit waits for them.
    pub fn is_to_detach(&self, facts: &Facts) -> bool {
        let is_standby = facts.sql.as_ref().is_some_and(|sql| sql.in_recovery);
        let is_named = |sync: &Sync| sync.sync_standby.contains(&facts.name);
        is_standby && facts.detached_at < self.detaches_since() && self.former_sets().any(is_named)
    }

    /// Returns the last leader's synchronous set and the earlier sets that may still apply. Returns
    /// nothing while there is a leader.
    fn former_sets(&self) -> impl Iterator<Item = &Sync> {
        let last = self.sync.as_ref().filter(|_| self.lease.is_none());
        std::iter::successors(last, |sync| sync.before.as_deref())
    }

    /// Records that the lease has just expired, in which case its holder may still resume.
    pub(crate) fn record_lease_expiry(&mut self) {
        // A version without node keys would never detach, and cannot read the field.
        let (index, is_known) = (self.applied, self.has_keys());
        if let Some(sync) = self.sync.as_mut().filter(|sync| is_known && sync.quorum > 0) {
            sync.ended_at = index;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::command::{Command, Outcome};
    use crate::cluster::state::{Lease, Member, Purpose};

    /// Returns the cluster after `command` has ended its lease at index 30.
    fn ended(quorum: u32, key: Option<NodeKey>, command: Command) -> ClusterState {
        let sync_standby = vec![String::from("b"), String::from("c")];
        let mut cluster = ClusterState {
            members: [(1, Member { key, ..Member::default() })].into(),
            lease: Some(Lease::new(1, 4, 2_000, Purpose::Lead)),
            epoch: 4,
            sync: Some(Sync { leader: "a".into(), sync_standby, quorum, ..Sync::default() }),
            ..ClusterState::default()
        };
        assert_eq!(cluster.detaches_since(), 0);
        assert_eq!(cluster.apply(30, command), Outcome::Done);
        cluster
    }

    fn expiry() -> Command {
        Command::LeaseOver { epoch: 4, reason: String::new(), last: None, judged_at: None }
    }

    /// A leader that released its lease acknowledges nothing more, so a switchover needs no detach.
    #[test]
    fn detach_is_required_only_after_expiry_with_quorum() {
        let key = Some(NodeKey([7; 32]));
        assert_eq!(ended(1, key, expiry()).detaches_since(), 30);
        assert_eq!(
            ended(0, key, expiry()).detaches_since(),
            0,
            "every commit waited for the next leader"
        );
        assert_eq!(
            ended(1, None, expiry()).detaches_since(),
            0,
            "a member may run an older version"
        );
        let release = Command::Release {
            epoch: 4,
            reason: String::new(),
            shutdown: None,
            hand_over_to: None,
            carried_out: false,
        };
        assert_eq!(ended(1, key, release).detaches_since(), 0);
    }

    /// If an intermediate grant was never used, the previous leader's set still applies, and that
    /// leader may still resume.
    #[test]
    fn standby_must_detach_until_new_leader_exists() {
        let mut cluster = ended(1, Some(NodeKey([7; 32])), expiry());
        let sql = |in_recovery| Some(SqlFacts { in_recovery, ..SqlFacts::default() });
        let streams = Facts { name: "b".into(), sql: sql(true), ..Facts::default() };
        let facts = |detached_at| Facts { detached_at, ..streams.clone() };
        assert!(cluster.is_to_detach(&facts(29)) && !cluster.is_to_detach(&facts(30)));
        let outside = Facts { name: "d".into(), ..facts(29) };
        assert!(!cluster.is_to_detach(&outside), "no commit waits for this standby");
        assert!(
            !cluster.is_to_detach(&Facts { sql: sql(false), ..facts(0) }),
            "the server is not a standby"
        );
        assert!(!cluster.is_to_detach(&Facts::default()), "the server is not responding");
        cluster.sync = cluster.sync.take().map(|sync| sync.granted("b".into(), None, 5));
        assert_eq!(cluster.detaches_since(), 30);
        cluster.lease = Some(Lease::new(2, 5, 2_000, Purpose::Lead));
        assert!(!cluster.is_to_detach(&facts(0)), "the standby follows the new leader");
    }
}
