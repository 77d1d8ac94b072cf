//! The end of an operator's orders: as soon as the flow `node` has taken them up, or they have no object any more.
use super::situation::OperatorRequests;
use crate::flow::node::State;
use crate::problem::{Problem, problem};

/// The node went from one state to another: an order that this fulfils is removed, and so is what was asked of a replica
/// that leads now. Done when it has lost the lease again it would cost what only this copy has.
pub fn moved(requests: &mut OperatorRequests, from: State, to: State) {
    match to {
        State::Restarting => requests.restart = false,
        State::Rebuilding
        | State::Promoting
        | State::Recovering
        | State::Leading
        | State::StandbyLeading => {
            (requests.reinitialize, requests.build) = (false, Default::default());
        }
        _ => {}
    }
    if from != to && !copies(to) {
        requests.cancel_build = false;
    }
}

/// A copy may be under way in this state. Elsewhere an order to cancel one has no object, and must
/// not cancel the next.
fn copies(state: State) -> bool {
    matches!(state, State::Rebuilding | State::Building | State::Initialising)
}

/// The outcome of the restart that an operator ordered; `None` where this transition does not end
/// it.
pub fn restart_outcome(from: State, to: State, cause: &str) -> Option<Result<(), Problem>> {
    match (from, to) {
        (State::Restarting, State::Restarting) => None,
        (State::Restarting, State::Inspecting) => Some(Ok(())),
        (State::Restarting, _) => Some(Err(problem!("restart failed: {cause}"))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_end_when_they_are_taken_up() {
        let all = OperatorRequests {
            restart: true,
            reinitialize: true,
            cancel_build: true,
            ..OperatorRequests::default()
        };
        let after = |from, to| {
            let mut requests = all.clone();
            moved(&mut requests, from, to);
            (requests.restart, requests.reinitialize, requests.cancel_build)
        };
        assert_eq!(after(State::Leading, State::Restarting), (false, true, false));
        for leads in [State::Promoting, State::Recovering, State::Leading, State::StandbyLeading] {
            assert_eq!(after(State::Comparing, leads), (true, false, false), "{leads:?}");
        }
        assert_eq!(after(State::Following, State::Rebuilding), (true, false, true));
        assert_eq!(after(State::Building, State::Building), (true, true, true));
        assert!(after(State::Rebuilding, State::Building).2, "it is called off there");
        for copies in [State::Building, State::Initialising] {
            assert_eq!(after(copies, State::WaitingToRetry), (true, true, false), "{copies:?}");
        }
    }

    #[test]
    fn restart_ends_well_where_the_node_is_inspected_next() {
        let end = |to| restart_outcome(State::Restarting, to, "failed: why");
        assert_eq!(end(State::Restarting), None);
        assert_eq!(end(State::Inspecting), Some(Ok(())));
        assert_eq!(end(State::Demoting), Some(Err("restart failed: failed: why".into())));
        assert_eq!(restart_outcome(State::Leading, State::Inspecting, ""), None);
    }
}
