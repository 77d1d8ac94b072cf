//! Model-checks every history of a small group. Members become unresponsive, recover, are removed
//! and rejoin, and the operator revokes and restores a vote, while the arbiter makes one membership
//! change at a time.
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
const ORDERED: RaftId = 2;

/// A mutation that must make the safety property fail.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    /// The arbiter treats a connection as a response.
    ConnectionAnswers,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct World {
    group: State,
    /// Whether the arbiter found nothing to change and nothing has happened since.
    rests: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    /// A member stops responding. Enabled only if the remaining voters are a majority.
    FallsSilent(RaftId),
    Answers(RaftId),
    Joins(RaftId),
    /// The operator requests the removal of a member.
    IsRemoved(RaftId),
    /// The operator revokes or restores the vote of one member.
    VoteIsOrdered,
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

    fn answers(&self, id: RaftId) -> bool {
        id == 1 || self.answer.contains(&id)
    }

    fn hear(&mut self, id: RaftId) {
        self.answer.push(id);
        self.answer.sort_unstable();
    }

    /// Returns true if every responsive, eligible member is a voter, or if the voter set is full
    /// and all voters are responsive.
    fn has_its_voters(&self) -> bool {
        let waits = |id: &RaftId| self.answers(*id) && self.without_vote != Some(*id);
        let is_full = self.voters.len() as u64 >= self.voters_max;
        let all_answer = self.voters.iter().all(|id| self.answers(*id));
        !self.learners.iter().any(waits) || is_full && all_answer
    }
}

impl Groups {
    fn changed(&self, before: &State) -> World {
        let answer: &[RaftId] = match self.fault {
            Fault::None => &before.answer,
            Fault::ConnectionAnswers => &OTHERS,
        };
        let nodes = before.nodes_after(before.cluster(), answer);
        let after = nodes[&1].group().expect("the node is in a group");
        let (voters, learners) = (after.voters().to_vec(), after.learners());
        // A removal request is either carried out or refused with a reason.
        let mut group = State { voters, learners, removing: None, ..before.clone() };
        group.answer.retain(|id| after.voters().contains(id) || after.learners().contains(id));
        let rests = group == *before;
        World { group, rests }
    }
}

/// Applies `action` to the group. Returns false if the action is not enabled in this state.
fn act(group: &mut State, action: Action) -> bool {
    match action {
        Action::FallsSilent(id) => {
            let answered = group.answers(id);
            group.answer.retain(|other| *other != id);
            return answered && group.has_majority(&group.voters);
        }
        Action::Answers(id) if group.is_member(id) && !group.answers(id) => group.hear(id),
        Action::Joins(id) if !group.is_member(id) => {
            group.learners.push(id);
            group.learners.sort_unstable();
            group.hear(id);
        }
        Action::IsRemoved(id) if group.is_member(id) && group.removing.is_none() => {
            group.removing = Some(id);
        }
        Action::VoteIsOrdered => {
            group.without_vote = group.without_vote.xor(Some(ORDERED));
        }
        _ => return false,
    }
    true
}

impl Model for Groups {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let group = |voters_max| State { voters_max, ..State::of(&[1, 2, 3]) };
        [3, 5].map(|voters_max| World { group: group(voters_max), rests: false }).into()
    }

    fn actions(&self, _: &World, actions: &mut Vec<Action>) {
        let of = [Action::FallsSilent, Action::Answers, Action::Joins, Action::IsRemoved];
        actions.extend(OTHERS.iter().flat_map(|id| of.map(|action| action(*id))));
        actions.extend([Action::VoteIsOrdered, Action::Changes]);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        if action == Action::Changes {
            let decides = world.group.has_majority(&world.group.voters);
            return decides.then(|| self.changed(&world.group));
        }
        let mut group = world.group.clone();
        act(&mut group, action).then_some(World { group, rests: false })
    }

    fn properties(&self) -> Vec<Property<Groups>> {
        vec![
            Property::always(MAJORITY, |_, world: &World| {
                world.group.has_majority(&world.group.voters)
            }),
            Property::always(VOTES, |_, world: &World| {
                !world.rests || world.group.has_its_voters()
            }),
            Property::sometimes(
                "a lost voter is replaced by another member",
                |_, world: &World| {
                    let is_lost = |id: &RaftId| !world.group.answers(*id);
                    world.rests
                        && world.group.voters.len() == 3
                        && world.group.learners.iter().any(is_lost)
                },
            ),
        ]
    }
}

fn walk(fault: Fault) -> impl Checker<Groups> {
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
    walk(Fault::None).assert_properties();
}

#[test]
fn arbiter_trusting_connections_loses_majority() {
    assert!(walk(Fault::ConnectionAnswers).discovery(MAJORITY).is_some());
}
