//! The finding about a halted rolling restart.
use super::{Finding, warning};
use crate::patroni::snapshot::Snapshot;

pub(super) fn halted(snapshot: &Snapshot) -> Option<Finding> {
    let reason = snapshot.view.cluster.rollout.as_ref()?.halt_reason()?;
    let remedy = "remove the cause and repeat `surus ctl restart --rolling` to continue, or run \
                  `surus ctl restart --cancel`";
    Some(warning("rollout_halted", format!("a rolling restart has halted: {reason}"), remedy))
}
