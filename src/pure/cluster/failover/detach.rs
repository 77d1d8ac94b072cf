//! Standbys leave a leader whose lease ended by time, where its commits wait for a quorum.
//!
//! Such a leader may only be suspended. When it goes on, its PostgreSQL acknowledges what its standbys
//! confirm, until its guard has run. Where commits wait for every standby that the log names, the next
//! leader is one of those, and confirms nothing more. With a quorum the others may be enough.
//!
//! Invariant: the next leader is the furthest of at least `quorum` + 1 members of the set that have
//! stopped streaming since the lease was over, unless the last leader itself is a standby by now. They do
//! not stream from it again. A commit waits for so many standbys that one of these is among them, whatever
//! the setting ([`sync`](super::sync)). So, whenever it is acknowledged, that one had it before it left,
//! and the next leader has it. A position counts all that the member holds, replayed or not
//! ([`SqlFacts::count_held`](super::sql_facts::SqlFacts::count_held)); one that may hold more does not count.
use crate::cluster::facts::Facts;
use crate::cluster::state::{ClusterState, Sync};

impl ClusterState {
    /// Index of the entry since which no standby may confirm commits of the last leader; 0: a member
    /// leads, or none has to mind.
    pub fn detaches_since(&self) -> u64 {
        self.left_sets().map(|sync| sync.ended_at).max().unwrap_or(0)
    }

    /// True for a synchronous standby that has yet to leave the last leader: its position is not final. No commit
    /// waits for any other one.
    pub fn is_to_detach(&self, facts: &Facts) -> bool {
        let is_standby = facts.sql.as_ref().is_some_and(|sql| sql.in_recovery);
        let is_named = |sync: &Sync| sync.sync_standby.contains(&facts.name);
        is_standby && facts.detached_at < self.detaches_since() && self.left_sets().any(is_named)
    }

    /// The last leader's set, and those before it that may still count; none while a member leads.
    fn left_sets(&self) -> impl Iterator<Item = &Sync> {
        let last = self.sync.as_ref().filter(|_| self.lease.is_none());
        std::iter::successors(last, |sync| sync.before.as_deref())
    }

    /// The lease has just ended by time, and its holder may go on.
    pub(crate) fn note_end_by_time(&mut self) {
        // A member of a version before keys would never leave, and cannot read the field.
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

    /// The cluster after this end of its lease, at entry 30.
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

    fn by_time() -> Command {
        Command::LeaseOver { epoch: 4, reason: String::new(), last: None, judged_at: None }
    }

    /// What a leader that gave its lease back acknowledged is complete: a switchover waits for no standby.
    #[test]
    fn only_a_quorums_leader_that_may_go_on_is_left() {
        let key = Some(NodeKey([7; 32]));
        assert_eq!(ended(1, key, by_time()).detaches_since(), 30);
        assert_eq!(ended(0, key, by_time()).detaches_since(), 0, "the next leader was waited for");
        assert_eq!(ended(1, None, by_time()).detaches_since(), 0, "a member may be too old");
        let given_back = Command::Release {
            epoch: 4,
            reason: String::new(),
            shutdown: None,
            hand_over_to: None,
            carried_out: false,
        };
        assert_eq!(ended(1, key, given_back).detaches_since(), 0);
    }

    /// The grant in between came to nothing: the set of the leader before it counts, and that leader
    /// may still go on.
    #[test]
    fn a_standby_leaves_until_the_next_leader_has_named_its_own() {
        let mut cluster = ended(1, Some(NodeKey([7; 32])), by_time());
        let sql = |in_recovery| Some(SqlFacts { in_recovery, ..SqlFacts::default() });
        let streams = Facts { name: "b".into(), sql: sql(true), ..Facts::default() };
        let facts = |detached_at| Facts { detached_at, ..streams.clone() };
        assert!(cluster.is_to_detach(&facts(29)) && !cluster.is_to_detach(&facts(30)));
        let outside = Facts { name: "d".into(), ..facts(29) };
        assert!(!cluster.is_to_detach(&outside), "no commit waits for it");
        assert!(!cluster.is_to_detach(&Facts { sql: sql(false), ..facts(0) }), "it writes");
        assert!(!cluster.is_to_detach(&Facts::default()), "it does not answer");
        cluster.sync = cluster.sync.take().map(|sync| sync.granted("b".into(), None, 5));
        assert_eq!(cluster.detaches_since(), 30);
        cluster.lease = Some(Lease::new(2, 5, 2_000, Purpose::Lead));
        assert!(!cluster.is_to_detach(&facts(0)), "it follows the next one");
    }
}
