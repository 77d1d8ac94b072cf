//! Chooses the cause of a lease release, which the `node` flow proposes without knowing it.
use super::running_flows::Flows;
use crate::cluster::facts::Facts;
use crate::cluster::failover::cause::Cause;
use crate::flow::node::State;
use crate::postgres::state::PgState;

/// Returns the state whose failure makes the `node` flow release the lease, while it does so.
fn failed_in(flows: &Flows) -> Option<State> {
    match (flows.node_came_from()?, flows.node_state()?) {
        (from, State::ReleasingLease) | (from @ State::Deciding, State::ReturningLease) => {
            Some(from)
        }
        _ => None,
    }
}

/// Returns true if the cause depends on the free disk space, which the host must then check.
pub fn depends_on_disk(flows: &Flows) -> bool {
    matches!(failed_in(flows), Some(State::Recovering | State::Promoting))
}

/// Returns the reason to store with the release, or `None` if the flow's own reason applies.
/// `failure` is the last error of this node's flows.
pub fn reason(flows: &Flows, own: &Facts, is_disk_full: bool, failure: &str) -> Option<String> {
    let Some(state) = failed_in(flows) else {
        // A node returns a lease under which it has already led, or after `pre_promote` has failed.
        let is_returning = flows.node_state() == Some(State::ReturningLease);
        let has_led = is_returning && own.pre_promote_failed.is_none();
        return has_led.then(|| Cause::NotRenewed.release_reason(""));
    };
    let cause = match state {
        State::Recovering | State::Promoting if is_disk_full => Cause::DiskFull,
        State::Recovering => Cause::StartFailed,
        State::Promoting if own.watchdog_failed => Cause::WatchdogUnusable,
        State::Promoting if own.state == PgState::StartFailed => Cause::StartFailed,
        State::Promoting | State::Withdrawing => Cause::PromotionFailed,
        _ => Cause::DataUnusable,
    };
    Some(cause.release_reason(failure))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flow::node::Node;
    use crate::machine::{Machine, Record};
    use crate::stored::lease_reason::Reason;

    fn after(states: &[&str]) -> Flows {
        let mut flows = Flows::default();
        for state in states {
            let record = Record { to: (*state).into(), ..Machine::start(Node::default()).1.record };
            flows.update(&Machine::resume(record).0);
        }
        flows
    }

    fn cause(states: &[&str], own: &Facts, is_disk_full: bool) -> Option<Cause> {
        reason(&after(states), own, is_disk_full, "error").map(|text| Reason::decode(&text).cause)
    }

    #[test]
    fn cause_follows_from_state_that_failed() {
        let own = Facts::default();
        let released = |from, is_full| cause(&[from, "releasing_lease"], &own, is_full);
        assert_eq!(released("recovering", false), Some(Cause::StartFailed));
        assert_eq!(released("recovering", true), Some(Cause::DiskFull));
        assert_eq!(released("promoting", false), Some(Cause::PromotionFailed));
        assert_eq!(released("withdrawing", true), Some(Cause::PromotionFailed));
        let unguarded = Facts { watchdog_failed: true, ..Facts::default() };
        let repeated = ["promoting", "releasing_lease", "releasing_lease"];
        assert_eq!(cause(&repeated, &unguarded, false), Some(Cause::WatchdogUnusable));
        let stopped = Facts { state: PgState::StartFailed, ..Facts::default() };
        assert_eq!(cause(&repeated, &stopped, false), Some(Cause::StartFailed));
        assert!(depends_on_disk(&after(&repeated)));
    }

    #[test]
    fn reason_of_flow_is_kept_without_known_failure() {
        let own = Facts::default();
        assert_eq!(cause(&["releasing_lease"], &own, true), None, "the flow was resumed");
        assert_eq!(cause(&["recovering", "promoting"], &own, true), None);
        assert_eq!(cause(&["promoting", "returning_lease"], &own, false), Some(Cause::NotRenewed));
        let rejected = Facts { pre_promote_failed: Some("then".into()), ..own };
        assert_eq!(cause(&["promoting", "returning_lease"], &rejected, false), None);
    }
}
