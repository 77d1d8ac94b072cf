//! Clears the requests once the node flow has accepted them or they no longer apply.
pub mod preparation;
pub mod scheduled_restart;

use super::situation::Requests;
use crate::flow::node::State;
use crate::problem::{Problem, error_in, problem};

/// Updates the requests after a transition of the node flow. A request that the transition fulfills
/// is cleared, and so is a reinitialization of a replica that is now the leader. Executing that
/// after the node has lost the lease again would destroy data that only this node has.
pub fn clear_after_transition(requests: &mut Requests, from: State, to: State) {
    if from == to {
        return;
    }
    match to {
        State::Restarting => (requests.restart, requests.repair_restart) = (false, false),
        State::Rebuilding
        | State::Promoting
        | State::Recovering
        | State::Leading
        | State::StandbyLeading => {
            (requests.reinitialize, requests.build) = (false, Default::default());
        }
        _ => {}
    }
    if supersedes_restart(from, to) {
        (requests.restart, requests.repair_restart) = (false, false);
    }
    if !copies(to) {
        requests.cancel_build = false;
    }
}

/// Returns true if this transition cancels a restart that still waits for its checkpoint. The
/// restart was requested for another role, and would interrupt the clients of a new primary.
fn supersedes_restart(from: State, to: State) -> bool {
    use State::*;
    let gives_way = matches!(to, ReleasingLease | FailingOver | SwitchingOver | Yielding);
    from != to && (gives_way || matches!(to, Promoting | Demoting | ShuttingDown))
}

/// Returns true if a replica build may be running in this state. In any other state a cancel
/// request does not apply, and must not cancel the next build.
fn copies(state: State) -> bool {
    matches!(state, State::Rebuilding | State::Building | State::Initialising)
}

/// Returns the outcome of a requested restart, or `None` if this transition does not complete it.
pub fn restart_outcome(from: State, to: State, cause: &str) -> Option<Result<(), Problem>> {
    match (from, to) {
        (State::Restarting, State::Restarting) => None,
        (State::Restarting, State::Inspecting) => Some(Ok(())),
        (State::Restarting, _) => {
            Some(Err(problem!("restart failed: {}", error_in(cause).unwrap_or(cause))))
        }
        _ if supersedes_restart(from, to) => {
            Some(Err("restart cancelled: this member is stopping or changing its role".into()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_cleared_when_accepted() {
        let all = Requests {
            restart: true,
            repair_restart: true,
            reinitialize: true,
            cancel_build: true,
            ..Requests::default()
        };
        let after = |from, to| {
            let mut requests = all.clone();
            clear_after_transition(&mut requests, from, to);
            (requests.wants_restart(), requests.reinitialize, requests.cancel_build)
        };
        assert_eq!(after(State::Leading, State::Restarting), (false, true, false));
        assert_eq!(after(State::Following, State::Promoting), (false, false, false));
        for leads in [State::Recovering, State::Leading, State::StandbyLeading] {
            assert_eq!(after(State::Comparing, leads), (true, false, false), "{leads:?}");
        }
        assert_eq!(after(State::Following, State::Rebuilding), (true, false, true));
        assert_eq!(after(State::Building, State::Building), (true, true, true));
        assert!(after(State::Rebuilding, State::Building).2, "the build is canceled in that state");
        for copies in [State::Building, State::Initialising] {
            assert_eq!(after(copies, State::WaitingToRetry), (true, true, false), "{copies:?}");
        }
    }

    #[test]
    fn restart_succeeds_if_next_state_is_inspecting() {
        let end = |to| restart_outcome(State::Restarting, to, "failed run_restart_flow: why");
        assert_eq!(end(State::Restarting), None);
        assert_eq!(end(State::Inspecting), Some(Ok(())));
        assert_eq!(end(State::Demoting), Some(Err("restart failed: why".into())));
        assert_eq!(restart_outcome(State::Leading, State::Inspecting, ""), None);
    }
}
