//! Relates the `cutover` flow to the code that knows only the states of the `node` flow.
use crate::cluster::cutover::Job;
use crate::flow::cutover::{Cutover, State};
use crate::flow::node;
use crate::operation::Part;

/// Returns the state of the `node` flow in which the server is used as it is in this `state`. It
/// determines the member's phase, and which background tasks may touch the server.
pub fn acts_as(state: State, flow: &Cutover) -> node::State {
    let part = flow.assignment().map(|it| it.part);
    match (state, part) {
        (State::ShuttingDown | State::GivingUpVote | State::Stopped, _) => {
            node::State::ShuttingDown
        }
        _ if is_isolated(state, flow) => node::State::Initialising,
        (State::Checking, _) => node::State::Following,
        (State::Rewinding | State::Comparing, _) => node::State::Rejoining,
        (State::Starting | State::CatchingUp | State::Building, _) => node::State::Building,
        (_, Some(Part::Withdraw)) => node::State::Restarting,
        (_, Some(Part::HandOver | Part::Convert)) => node::State::SwitchingOver,
        _ => node::State::Inspecting,
    }
}

/// Returns true if any server on the data directory belongs to a restore or to pg_upgrade. The
/// daemon must not mistake it for a server of the cluster.
pub fn is_isolated(state: State, flow: &Cutover) -> bool {
    let Some(assignment) = flow.assignment() else { return false };
    match (assignment.part, &assignment.job) {
        (Part::Restore, _) => state != State::Stopping,
        (Part::Offer | Part::Release | Part::Return, Job::Restore(_)) => true,
        _ => state == State::Converting,
    }
}

/// Returns true if any server on the data directory was started by an operator, to read data that
/// is not the cluster's. The daemon must neither report nor reconfigure it.
pub fn is_parked(state: State) -> bool {
    matches!(state, State::Parking | State::Keeping | State::AwaitingLeader)
}
