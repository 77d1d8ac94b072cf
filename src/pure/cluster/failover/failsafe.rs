//! The closed set of members that may lead while `failsafe_mode` is on, stored in the Raft log.
//!
//! A leader can continue without a majority as long as no other member becomes writable. It knows
//! every member that could, because no lease is granted outside this set and only the leader
//! changes the set. See [`lease::failsafe`](crate::consensus::lease::failsafe) for the
//! promises that it collects from those members (FS-21 to FS-23).
use std::collections::BTreeSet;

use crate::cluster::RaftId;
use crate::cluster::state::command::Outcome;
use crate::cluster::state::{ClusterState, Failsafe};

impl ClusterState {
    /// Returns true if this member may not be granted the lease, because the last leader does not
    /// know it and may still be writing. If that leader released its lease, the member that the
    /// operator names in `wanted` is exempt.
    pub fn is_outside_failsafe(&self, id: RaftId, wanted: Option<&str>) -> bool {
        let member = self.members.get(&id);
        self.failsafe.as_ref().is_some_and(|failsafe| {
            let is_back = member.is_some_and(|member| failsafe.addrs.contains(&member.raft_addr));
            let is_wanted = member.is_some_and(|member| wanted == Some(member.name.as_str()));
            let is_chosen_by_operator = failsafe.released && is_wanted;
            !failsafe.members.contains(&id) && !is_back && !is_chosen_by_operator
        })
    }

    /// Extends the set to every member, including members that had left it, after the leader has
    /// released its lease and stopped writing. A member that joins later needs an explicit
    /// failover, because its data may be outdated (FS-4).
    pub(crate) fn widen_failsafe(&mut self) {
        // A version without node keys cannot read the field.
        let is_known = self.has_keys();
        let Some(failsafe) = &mut self.failsafe else { return };
        failsafe.released = is_known;
        for (id, member) in self.members.iter().filter(|(_, member)| !member.witness) {
            failsafe.members.insert(*id);
            failsafe.addrs.insert(member.raft_addr.clone());
        }
    }

    /// Stores the set that the leader has named. `None` means that the mode is off.
    pub(crate) fn set_failsafe(
        &mut self,
        index: u64,
        epoch: u64,
        named: Option<(BTreeSet<RaftId>, u64)>,
        expected: u64,
    ) -> Outcome {
        if self.failsafe.as_ref().map_or(0, |known| known.version) != expected {
            return Outcome::refused("the failsafe members were changed concurrently");
        }
        self.with_lease(epoch, |s| {
            s.failsafe = named.map(|(members, named_by)| {
                let known = members.iter().filter_map(|id| s.members.get(id));
                let addrs = known.map(|member| member.raft_addr.clone()).collect();
                Failsafe { members, addrs, named_by, version: index, released: false }
            });
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::command::Command;
    use crate::cluster::state::{Decision, FailoverRequest, Initialize, Lease, Member, Purpose};

    fn led() -> ClusterState {
        let member = |name: &str| Member {
            name: name.to_owned(),
            raft_addr: format!("{name}:2380"),
            ..Member::default()
        };
        ClusterState {
            initialize: Initialize::Done { system_identifier: String::from("7") },
            members: [(1, member("n1")), (2, member("n2")), (3, member("n3"))].into(),
            lease: Some(Lease::new(1, 4, 2_000, Purpose::Lead)),
            epoch: 4,
            ..ClusterState::default()
        }
    }

    fn named(members: &[RaftId], expected: u64) -> Command {
        let members = Some(members.iter().copied().collect());
        Command::SetFailsafe { epoch: 4, members, named_by: 9, expected }
    }

    fn grant(to: RaftId) -> Command {
        let (reason, verdicts, at) = (String::new(), Vec::new(), String::new());
        let decision = Decision { epoch: 5, winner: None, reason, verdicts, at };
        Command::Grant {
            epoch: 5,
            holder: to,
            ttl_ms: 2_000,
            purpose: Purpose::Lead,
            decision,
            timeline: 0,
            copy: None,
            config_version: None,
        }
    }

    fn over() -> Command {
        Command::LeaseOver { epoch: 4, reason: String::new(), last: None, judged_at: None }
    }

    fn release() -> Command {
        Command::Release {
            epoch: 4,
            reason: String::new(),
            shutdown: None,
            hand_over_to: None,
            carried_out: false,
        }
    }

    /// Spec: FS-23.
    #[test]
    fn member_outside_set_gets_no_lease_after_expiry() {
        let mut cluster = led();
        assert_eq!(cluster.apply(10, named(&[1, 2], 0)), Outcome::Done);
        assert_eq!(cluster.apply(11, over()), Outcome::Done);
        let refused = |outcome| matches!(outcome, Outcome::Refused(_));
        assert!(refused(cluster.clone().apply(12, grant(3))));
        assert!(cluster.is_outside_failsafe(3, None));
        let back = cluster.members[&2].clone();
        cluster.members.insert(5, back);
        assert!(
            !cluster.is_outside_failsafe(5, None),
            "n2 has returned without its state directory"
        );
        assert_eq!(cluster.apply(12, grant(2)), Outcome::Done);
    }

    /// A leader that has released its lease does not write.
    /// Spec: FS-4.
    #[test]
    fn every_member_may_lead_after_release() {
        let mut cluster = led();
        assert_eq!(cluster.apply(10, named(&[1], 0)), Outcome::Done);
        assert_eq!(cluster.apply(11, release()), Outcome::Done);
        cluster.members.insert(4, Member::default());
        assert!(
            cluster.is_outside_failsafe(4, None),
            "the member joined later, possibly from an old backup"
        );
        assert_eq!(cluster.apply(12, grant(3)), Outcome::Done);
    }

    /// The late member's data may be the only copy left. However, a leader whose lease expired may
    /// still be writing, and so may the next leader. Promises P1 and P7.
    /// Spec: FS-4, FS-23.
    #[test]
    fn late_joiner_may_lead_by_failover_after_release() {
        let mut cluster = led();
        let key = Some(NodeKey([7; 32]));
        cluster.members.insert(2, Member { key, ..cluster.members[&2].clone() });
        assert_eq!(cluster.apply(10, named(&[1, 2], 0)), Outcome::Done);
        let candidate = Some(String::from("n4"));
        let request = FailoverRequest { candidate, ..FailoverRequest::default() };
        let ordered = |end: Command| {
            let mut cluster = cluster.clone();
            assert_eq!(cluster.apply(11, end), Outcome::Done);
            cluster.members.insert(4, Member { name: String::from("n4"), ..Member::default() });
            assert!(matches!(cluster.clone().apply(12, grant(4)), Outcome::Refused(_)));
            let order = Command::SetFailover { request: request.clone() };
            assert_eq!(cluster.apply(12, order), Outcome::Done);
            cluster
        };
        assert!(matches!(ordered(over()).apply(13, grant(4)), Outcome::Refused(_)));
        assert_eq!(ordered(release()).apply(13, grant(4)), Outcome::Done);
        let mut led_again = ordered(release());
        assert_eq!(led_again.apply(13, grant(1)), Outcome::Done);
        assert!(led_again.is_outside_failsafe(4, Some("n4")));
    }

    /// A long-delayed proposal may name members that a later proposal has removed.
    #[test]
    fn late_proposal_changes_nothing() {
        let mut cluster = led();
        assert_eq!(cluster.apply(10, named(&[1, 2], 0)), Outcome::Done);
        assert_eq!(cluster.apply(11, named(&[1], 10)), Outcome::Done);
        assert!(matches!(cluster.apply(12, named(&[1, 3], 10)), Outcome::Refused(_)));
        assert!(cluster.is_outside_failsafe(3, None));
    }
}
