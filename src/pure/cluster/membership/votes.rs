//! Tracks non-voters, designated by the operator or by a tag in their configuration file (CON-11).
use crate::cluster::RaftId;
use crate::cluster::state::ClusterState;
use crate::cluster::state::command::Outcome;

impl ClusterState {
    /// Returns true if the member must be a learner, and must be demoted if it is a voter. This
    /// includes a member that is being removed while reachable. It may be the arbiter, which
    /// transfers the Raft leadership before it loses its vote.
    pub fn is_without_vote(&self, id: RaftId) -> bool {
        let tagged = self.members.get(&id).is_some_and(|member| member.tags.novote());
        tagged || self.without_vote.contains(&id) || self.removing_alive.contains(&id)
    }

    /// Grants or withdraws a member's vote. This is idempotent.
    pub(crate) fn set_vote(&mut self, id: RaftId, vote: bool) -> Outcome {
        let Some(member) = self.members.get(&id) else {
            return Outcome::refused(format!("{id:016x} is not a member of the cluster"));
        };
        if vote && member.tags.novote() {
            let name = &member.name;
            return Outcome::refused(format!(
                "{name} has the tag novote in its configuration file; remove the tag first"
            ));
        }
        match vote {
            true => self.without_vote.remove(&id),
            false => self.without_vote.insert(id),
        };
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::Member;
    use crate::config::Tags;

    /// Spec: CON-11.
    #[test]
    fn vote_can_be_toggled_unless_tagged_novote() {
        let tags = Tags::from(&serde_json::json!({"novote": true}));
        let tagged = Member { name: "n2".into(), tags, ..Member::default() };
        let members = [(1, Member::default()), (2, tagged)].into();
        let mut state = ClusterState { members, ..ClusterState::default() };
        assert!(!state.is_without_vote(1) && state.is_without_vote(2));
        assert_eq!(state.set_vote(1, false), Outcome::Done);
        assert!(state.is_without_vote(1));
        assert_eq!((state.set_vote(1, true), state.is_without_vote(1)), (Outcome::Done, false));
        let tagged = "n2 has the tag novote in its configuration file; remove the tag first";
        assert_eq!(state.set_vote(2, true), Outcome::refused(tagged));
        assert!(matches!(state.set_vote(3, false), Outcome::Refused(_)));
    }
}
