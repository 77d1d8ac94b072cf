//! Lets the timeout of a state count from the last progress of its operation (P9).
//!
//! When such a timeout expires, the driver asks for a [`postponement`] before it tells the flow. An
//! operation that reports no progress therefore has the timeout as its total limit.
use crate::cluster::Millis;
use crate::machine::any::AnyMachine;

/// The timeouts that limit a standstill, by flow. A limit that the operator sets is not listed.
const STANDSTILL_LIMITS: [(&str, &[&str]); 8] = [
    ("bootstrap", &["start_timeout"]),
    ("cluster_init", &["start_timeout"]),
    ("cutover", &["step_timeout", "copy_timeout"]),
    ("demote", &["checkpoint_timeout", "stop_timeout"]),
    ("rejoin", &["start_timeout", "rewind_timeout"]),
    ("replica_build", &["local_timeout", "copy_timeout", "start_timeout", "stop_timeout"]),
    ("restart", &["checkpoint_timeout", "stop_timeout"]),
    ("switchover", &["checkpoint_timeout", "stop_timeout"]),
];

/// Returns the time in ms after which an expired delay of `limit_ms` is due again, or `None` if it
/// is due now. `idle_ms` is the time since an operation of this node last made progress, if any has.
pub fn postponement(
    machine: &dyn AnyMachine,
    (delay, limit_ms): (usize, Millis),
    idle_ms: Option<Millis>,
) -> Option<Millis> {
    let (_, names) = STANDSTILL_LIMITS.iter().find(|(flow, _)| *flow == machine.flow())?;
    let limits_standstill = names.contains(&machine.delay_name(delay)?);
    limit_ms.checked_sub(idle_ms?).filter(|left_ms| limits_standstill && *left_ms > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chart::Name;
    use crate::flow::bootstrap::{Bootstrap, Delay};
    use crate::machine::Machine;

    /// Promise P9.
    #[test]
    fn progress_postpones_timeout_unless_operator_set_it() {
        let (machine, _) = Machine::start(Bootstrap::default());
        let left_ms = |delay: Delay, idle_ms| postponement(&machine, (delay.index(), 600), idle_ms);
        assert_eq!(left_ms(Delay::StartTimeout, Some(100)), Some(500));
        for idle_ms in [None, Some(600), Some(9_000)] {
            assert_eq!(left_ms(Delay::StartTimeout, idle_ms), None);
        }
        assert_eq!(left_ms(Delay::RecoveryTimeout, Some(100)), None);
    }
}
