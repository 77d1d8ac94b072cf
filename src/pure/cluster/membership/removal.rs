//! Permanent removal of a member, which the operator requests and the arbiter performs.
use crate::cluster::RaftId;
use crate::cluster::state::command::Outcome;
use crate::cluster::state::{ClusterState, Member, REMOVED_MAX, RejectedRemoval};

impl ClusterState {
    /// Returns why the replicated state forbids removing this member, or `None` if it does not.
    pub fn objection_to_removal(&self, id: RaftId) -> Option<String> {
        let Some(member) = self.members.get(&id) else {
            return Some(format!("{id:016x} is not a member of the cluster"));
        };
        let name = &member.name;
        if self.lease.as_ref().is_some_and(|lease| lease.holder == id) {
            return Some(format!(
                "{name} holds the leader lease; run `surus ctl switchover` first, or wait until \
                 another node is the leader"
            ));
        }
        let sync = self.sync.as_ref()?;
        let named = sync.leader == *name || sync.sync_standby.contains(name);
        let other = self.members.iter().any(|(other, m)| *other != id && m.name == *name);
        (named && !other).then(|| {
            format!(
                "{name} is in the synchronous set and may be the only member that has all \
                 acknowledged commits; wait until a leader has removed it from the set"
            )
        })
    }

    /// Returns why a request to remove this member is rejected. With `even_if_alive`, it is
    /// accepted for a synchronous standby, and the leader first removes that from the synchronous
    /// set. A member that continues to stream would otherwise stay in the set indefinitely.
    pub fn objection_to_removal_request(&self, id: RaftId, even_if_alive: bool) -> Option<String> {
        let may_wait = even_if_alive && self.is_sync_standby_of_leader(id);
        self.objection_to_removal(id).filter(|_| !may_wait)
    }

    /// Returns true if this member is a synchronous standby of the current leader.
    pub fn is_sync_standby_of_leader(&self, id: RaftId) -> bool {
        let (leader, name) = (self.leader(), self.name_of(id));
        let Some(sync) = self.sync.as_ref().filter(|it| leader == Some(&*it.leader)) else {
            return false;
        };
        name != leader && sync.sync_standby.iter().any(|standby| name == Some(&**standby))
    }

    /// Records the operator's removal request. This is idempotent.
    pub(crate) fn remove_member(&mut self, id: RaftId, even_if_alive: bool) -> Outcome {
        if let Some(rejection) = self.objection_to_removal_request(id, even_if_alive) {
            return Outcome::refused(rejection);
        }
        let name = self.name_of(id).unwrap_or_default().to_owned();
        self.removing.insert(id, name);
        self.removing_alive.extend(even_if_alive.then_some(id));
        self.kept = None;
        Outcome::Done
    }

    pub(crate) fn keep_member(&mut self, id: RaftId, reason: String) -> Outcome {
        if self.removing.remove(&id).is_none() {
            return Outcome::refused(format!("no removal of {id:016x} was requested"));
        }
        self.removing_alive.remove(&id);
        self.kept = Some(RejectedRemoval { id, index: self.applied, reason });
        Outcome::Done
    }

    /// Applies the membership change that adds `member`.
    pub fn admit_member(&mut self, id: RaftId, member: Member) {
        let name = member.name.clone();
        if self.members.insert(id, member).is_none() {
            self.record_member_event(format!("{name} is a member"));
            self.record_member_since(id);
        }
    }

    /// Applies the membership change that removes a member. Its ID can never be a member again.
    pub fn forget_member(&mut self, id: RaftId) {
        if let Some(member) = self.members.remove(&id) {
            member.key.into_iter().for_each(|key| self.revoke(key));
            self.record_member_event(format!("{} is no longer a member", member.name));
        }
        self.removing_alive.remove(&id);
        self.removing.remove(&id);
        self.without_vote.remove(&id);
        self.member_since.remove(&id);
        self.removed.retain(|old| *old != id);
        self.removed.push(id);
        let excess = self.removed.len().saturating_sub(REMOVED_MAX);
        self.removed.drain(..excess);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::command::Command;
    use crate::cluster::state::{Decision, Lease, Purpose, Sync};

    fn cluster() -> ClusterState {
        let member = |name: &str| Member { name: name.into(), ..Member::default() };
        let members = (1..=3).map(|id| (id, member(&format!("n{id}")))).collect();
        let lease = Lease::new(1, 1, 2000, Purpose::Lead);
        ClusterState { members, epoch: 1, lease: Some(lease), ..ClusterState::default() }
    }

    fn remove(id: RaftId) -> Command {
        Command::RemoveMember { id, even_if_alive: false }
    }

    fn refused(state: &mut ClusterState, command: Command) -> String {
        match state.apply(9, command) {
            Outcome::Refused(why) => why.to_string(),
            Outcome::Done => panic!("the command was accepted"),
        }
    }

    /// Spec: CON-6, QC-56.
    #[test]
    fn removal_rejects_holder_sync_standby_and_unknown_id() {
        let mut state = cluster();
        let message = refused(&mut state, remove(1));
        assert!(message.starts_with("n1 holds the leader lease"), "{message}");
        let message = refused(&mut state, remove(9));
        assert!(message.ends_with("is not a member of the cluster"), "{message}");
        let sync_standby = vec![String::from("n2")];
        state.sync = Some(Sync { leader: "n1".into(), sync_standby, ..Sync::default() });
        let message = refused(&mut state, remove(2));
        assert!(message.starts_with("n2 is in the synchronous set"), "{message}");
        assert_eq!(state.apply(9, remove(3)), Outcome::Done);
    }

    /// Once its removal is requested, a member is neither granted the lease nor added to the
    /// synchronous set.
    #[test]
    fn member_being_removed_gets_no_lease_or_sync_role() {
        let mut state = cluster();
        assert_eq!(state.apply(5, remove(3)), Outcome::Done);
        let sync =
            Some(Sync { leader: "n1".into(), sync_standby: vec!["n3".into()], ..Sync::default() });
        let set = Command::SetSync { epoch: 1, sync, expected: None };
        assert_eq!(refused(&mut state, set), "n3 is being removed");
        state.lease = None;
        state.initialize =
            crate::cluster::state::Initialize::Done { system_identifier: "7".into() };
        let decision = Decision {
            epoch: 2,
            winner: None,
            reason: String::new(),
            verdicts: vec![],
            at: String::new(),
        };
        let grant = Command::Grant {
            epoch: 2,
            holder: 3,
            ttl_ms: 2000,
            purpose: Purpose::Lead,
            decision,
            timeline: 0,
            copy: None,
            config_version: None,
        };
        assert_eq!(refused(&mut state, grant), "3 is being removed");
        let keep = Command::KeepMember { id: 3, reason: "it answers".into() };
        assert_eq!(state.apply(6, keep.clone()), Outcome::Done);
        assert!(state.removing.is_empty() && state.members.contains_key(&3));
        assert!(refused(&mut state, keep).starts_with("no removal of"));
        state.forget_member(3);
        assert_eq!((state.members.len(), state.removed.clone()), (2, vec![3]));
    }

    /// A later request for the same member does not inherit `even_if_alive`.
    #[test]
    fn even_if_alive_is_cleared_when_request_completes() {
        let mut state = cluster();
        let forced = Command::RemoveMember { id: 3, even_if_alive: true };
        let keeps = Command::KeepMember { id: 3, reason: String::new() };
        for command in [forced.clone(), keeps, forced] {
            assert_eq!(state.apply(9, command), Outcome::Done);
            assert_eq!(state.removing_alive.len(), state.removing.len());
        }
        assert!(state.is_without_vote(3), "the member may be the arbiter");
        state.forget_member(3);
        assert!(state.removing_alive.is_empty());
    }

    /// A streaming synchronous standby leaves the set only if the leader removes it. Without a
    /// leader, it may be the only member that has all commits.
    /// Spec: CON-6, SEC-16.
    #[test]
    fn sync_standby_removal_requires_leader() {
        let forced = Command::RemoveMember { id: 2, even_if_alive: true };
        let sync_standby = vec![String::from("n2")];
        let sync = Some(Sync { leader: "n1".into(), sync_standby, ..Sync::default() });
        let mut state = ClusterState { sync, ..cluster() };
        assert_eq!(state.clone().apply(9, forced.clone()), Outcome::Done);
        assert!(
            refused(&mut state, remove(2)).contains("synchronous set"),
            "the member may return"
        );
        state.lease = None;
        assert!(refused(&mut state, forced).contains("synchronous set"));
    }

    /// A member that lost its state directory has rejoined under its old name.
    #[test]
    fn sync_name_protects_only_last_member_with_that_name() {
        let sync = Some(Sync { leader: "n2".into(), ..Sync::default() });
        let mut state = ClusterState { sync, ..cluster() };
        assert!(refused(&mut state, remove(2)).contains("synchronous set"));
        let back = state.members[&2].clone();
        state.members.insert(5, back);
        assert_eq!(state.objection_to_removal(2), None);
    }

    #[test]
    fn removed_ids_are_recorded_once() {
        let mut state = cluster();
        for command in [Command::SetVote { id: 3, vote: false }, remove(3)] {
            assert_eq!(state.apply(9, command), Outcome::Done);
        }
        [3, 2, 3].into_iter().for_each(|id| state.forget_member(id));
        assert_eq!((state.removed.as_slice(), state.members.len()), (&[2, 3][..], 1));
        assert!(
            state.removing.is_empty() && state.without_vote.is_empty(),
            "the removal is complete"
        );
    }
}
