//! Model-checks every history of a small group. Members go silent, recover, are removed and rejoin,
//! and the operator revokes and restores a vote, while the arbiter makes one change at a time.
//!
//! The tests in the parent module try a single change from every state. This model follows
//! sequences of changes until the arbiter has nothing left to do.
use stateright::{Checker, HasDiscoveries, Model, Property};

use super::State;
use crate::cluster::RaftId;

const MAJORITY: &str = "a majority is responsive";
const VOTES: &str = "every eligible member eventually becomes a voter";

/// The members other than node 1, which is the arbiter.
const OTHERS: [RaftId; 3] = [2, 3, 4];
/// The member whose vote the operator revokes.
const VOTE_REVOKED_MEMBER: RaftId = 2;

/// A mutation that must make the safety property fail.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    /// The arbiter treats a connection as a response.
    ConnectionCountsAsResponse,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct ModelState {
    group: State,
    /// Whether the arbiter found nothing to change and nothing has happened since.
    is_quiescent: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    /// A member stops responding. Enabled only if the remaining voters are a majority.
    StopsResponding(RaftId),
    Responds(RaftId),
    Joins(RaftId),
    /// The operator requests the removal of a member.
    IsRemoved(RaftId),
    /// The operator revokes or restores the vote of one member.
    ToggleVote,
    /// The arbiter makes its next change.
    Changes,
}

struct Groups {
    fault: Fault,
}

impl State {
    fn is_member(&self, id: RaftId) -> bool {
        self.voters.contains(&id) || self.learners.contains(&id)
    }

    fn is_responsive(&self, id: RaftId) -> bool {
        id == 1 || self.responsive.contains(&id)
    }

    fn mark_responsive(&mut self, id: RaftId) {
        self.responsive.push(id);
        self.responsive.sort_unstable();
    }

    /// Returns true if every responsive, eligible member is a voter, or if the voter set is full
    /// and all voters are responsive.
    fn has_full_voter_set(&self) -> bool {
        let waits = |id: &RaftId| self.is_responsive(*id) && self.without_vote != Some(*id);
        let is_full = self.voters.len() as u64 >= self.voters_max;
        let all_responsive = self.voters.iter().all(|id| self.is_responsive(*id));
        !self.learners.iter().any(waits) || is_full && all_responsive
    }
}

impl Groups {
    fn changed(&self, before: &State) -> ModelState {
        let answer: &[RaftId] = match self.fault {
            Fault::None => &before.responsive,
            Fault::ConnectionCountsAsResponse => &OTHERS,
        };
        let nodes = before.nodes_after(before.cluster(), answer);
        let after = nodes[&1].group().expect("the node is in a group");
        let (voters, learners) = (after.voters().to_vec(), after.learners());
        // A removal request is either carried out or refused with a reason.
        let mut group = State { voters, learners, removing: None, ..before.clone() };
        group.responsive.retain(|id| after.voters().contains(id) || after.learners().contains(id));
        let is_quiescent = group == *before;
        ModelState { group, is_quiescent }
    }
}

/// Applies `action` to the group. Returns false if the action is not enabled in this state.
fn act(group: &mut State, action: Action) -> bool {
    match action {
        Action::StopsResponding(id) => {
            let was_responsive = group.is_responsive(id);
            group.responsive.retain(|other| *other != id);
            return was_responsive && group.has_majority(&group.voters);
        }
        Action::Responds(id) if group.is_member(id) && !group.is_responsive(id) => {
            group.mark_responsive(id)
        }
        Action::Joins(id) if !group.is_member(id) => {
            group.learners.push(id);
            group.learners.sort_unstable();
            group.mark_responsive(id);
        }
        Action::IsRemoved(id) if group.is_member(id) && group.removing.is_none() => {
            group.removing = Some(id);
        }
        Action::ToggleVote => {
            group.without_vote = group.without_vote.xor(Some(VOTE_REVOKED_MEMBER));
        }
        _ => return false,
    }
    true
}

impl Model for Groups {
    type State = ModelState;
    type Action = Action;

    fn init_states(&self) -> Vec<ModelState> {
        let group = |voters_max| State { voters_max, ..State::of(&[1, 2, 3]) };
        [3, 5].map(|voters_max| ModelState { group: group(voters_max), is_quiescent: false }).into()
    }

    fn actions(&self, _: &ModelState, actions: &mut Vec<Action>) {
        let of = [Action::StopsResponding, Action::Responds, Action::Joins, Action::IsRemoved];
        actions.extend(OTHERS.iter().flat_map(|id| of.map(|action| action(*id))));
        actions.extend([Action::ToggleVote, Action::Changes]);
    }

    fn next_state(&self, world: &ModelState, action: Action) -> Option<ModelState> {
        if action == Action::Changes {
            let has_quorum = world.group.has_majority(&world.group.voters);
            return has_quorum.then(|| self.changed(&world.group));
        }
        let mut group = world.group.clone();
        act(&mut group, action).then_some(ModelState { group, is_quiescent: false })
    }

    fn properties(&self) -> Vec<Property<Groups>> {
        vec![
            Property::always(MAJORITY, |_, world: &ModelState| {
                world.group.has_majority(&world.group.voters)
            }),
            Property::always(VOTES, |_, world: &ModelState| {
                !world.is_quiescent || world.group.has_full_voter_set()
            }),
            Property::sometimes(
                "a lost voter is replaced by another member",
                |_, world: &ModelState| {
                    let is_lost = |id: &RaftId| !world.group.is_responsive(*id);
                    world.is_quiescent
                        && world.group.voters.len() == 3
                        && world.group.learners.iter().any(is_lost)
                },
            ),
        ]
    }
}

fn check_model(fault: Fault) -> impl Checker<Groups> {
    Groups { fault }
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .threads(2)
        .spawn_dfs()
        .join()
}

/// Checks promises P1 and P7.
#[test]
fn majority_stays_responsive_in_every_history() {
    check_model(Fault::None).assert_properties();
}

#[test]
fn arbiter_trusting_connections_loses_majority() {
    assert!(check_model(Fault::ConnectionCountsAsResponse).discovery(MAJORITY).is_some());
}
