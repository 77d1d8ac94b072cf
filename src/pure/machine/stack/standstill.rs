//! Lets the timeout of a state count from the last progress of its operation (P9).
//!
//! When such a timeout expires, the driver asks for a [`postponement`] before it tells the flow. An
//! operation that reports no progress therefore has the timeout as its total limit.
use crate::cluster::Millis;
use crate::cluster::progress::StepReport;
use crate::flow::any::REPLICA_START_MS;
use crate::flow::restart::Restart;
use crate::machine::Machine;
use crate::machine::any::AnyMachine;
use crate::operation::StartAs;

/// The timeouts that limit a standstill, by flow. A limit that the operator sets is not listed.
const STANDSTILL_LIMITS: [(&str, &[&str]); 11] = [
    ("bootstrap", &["start_timeout"]),
    ("cluster_init", &["start_timeout"]),
    ("cutover", &["step_timeout", "copy_timeout"]),
    ("demote", &["checkpoint_timeout", "stop_timeout"]),
    ("node", &["start_timeout"]),
    ("promote", &["start_timeout", "promote_timeout"]),
    ("rejoin", &["start_timeout", "rewind_timeout"]),
    ("replica_build", &["local_timeout", "copy_timeout", "start_timeout", "stop_timeout"]),
    ("restart", &["checkpoint_timeout", "stop_timeout"]),
    ("standby_leader", &["start_timeout"]),
    ("switchover", &["checkpoint_timeout", "stop_timeout"]),
];

/// Returns the time in ms after which an expired delay of `limit_ms` is due again, or `None` if it
/// is due now. `idle_ms` is the time since an operation of this node last made progress, if any has.
/// `step` is the long step that this node reports.
pub fn postponement(
    machine: &dyn AnyMachine,
    (delay, limit_ms): (usize, Millis),
    idle_ms: Option<Millis>,
    step: Option<StepReport>,
) -> Option<Millis> {
    let name = machine.delay_name(delay)?;
    let is_listed =
        |(flow, names): &(&str, &[&str])| *flow == machine.flow() && names.contains(&name);
    let awaits_shutdown = step.is_some_and(StepReport::is_progressing_shutdown);
    let limits_standstill = STANDSTILL_LIMITS.iter().any(is_listed)
        || name == "start_timeout" && (awaits_shutdown || restarts_replica_without_limit(machine));
    limit_ms.checked_sub(idle_ms?).filter(|left_ms| limits_standstill && *left_ms > 0)
}

/// The start timeout of any other restart is `primary_start_timeout` or part of the request.
fn restarts_replica_without_limit(machine: &dyn AnyMachine) -> bool {
    let restart = machine.as_any().downcast_ref::<Machine<Restart>>().map(Machine::knowledge);
    restart.is_some_and(|restart| {
        matches!(restart.start_as, StartAs::Standby { .. })
            && restart.start_timeout_ms == REPLICA_START_MS
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chart::Name;
    use crate::flow::bootstrap::{Bootstrap, Delay};
    use crate::flow::restart;
    use crate::machine::Input;
    use crate::operation::Report;

    /// Promise P9.
    #[test]
    fn progress_postpones_timeout_unless_operator_set_it() {
        let (machine, _) = Machine::start(Bootstrap::default());
        let left_ms =
            |delay: Delay, idle_ms| postponement(&machine, (delay.index(), 600), idle_ms, None);
        assert_eq!(left_ms(Delay::StartTimeout, Some(100)), Some(500));
        for idle_ms in [None, Some(600), Some(9_000)] {
            assert_eq!(left_ms(Delay::StartTimeout, idle_ms), None);
        }
        assert_eq!(left_ms(Delay::RecoveryTimeout, Some(100)), None);
    }

    #[test]
    fn only_default_start_timeout_of_replica_restart_is_postponed() {
        let is_postponed = |start_as, limit_ms| {
            let (mut machine, _) = Machine::start(Restart::new(start_as, true, limit_ms));
            machine.handle(Input::Done { visit: machine.visit(), report: Report::Done });
            let delay = restart::Delay::StartTimeout.index();
            postponement(&machine, (delay, limit_ms), Some(0), None).is_some()
        };
        let standby = || StartAs::Standby { source: None };
        assert!(is_postponed(standby(), REPLICA_START_MS) && !is_postponed(standby(), 9_000));
        assert!(!is_postponed(StartAs::Primary { epoch: 1 }, REPLICA_START_MS));
    }
}
