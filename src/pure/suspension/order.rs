//! Derives the daemon's order for the guard from what consensus knows.
use super::{GuardOrder, StopReason};
use crate::cluster::facts::Phase;
use crate::consensus::Consensus;

/// Returns the order for a guard that is armed for `epoch`, or `None` if the previous order still
/// applies. A restarted daemon therefore leaves a suspended server alone until it knows more.
pub fn order(core: &Consensus, epoch: u64) -> Option<GuardOrder> {
    let cluster = core.cluster();
    // While its Raft disk hangs, this node applies no entries, but it still receives reports.
    let mut reports = cluster.members.keys().filter_map(|id| core.received_facts().get(id));
    if reports.any(|report| report.facts.derived.last_leader.epoch > epoch) {
        return Some(GuardOrder::Stop(StopReason::LeaseEnded));
    }
    if cluster.epoch < epoch {
        return None;
    }
    let lease = cluster.lease.as_ref();
    if !lease.is_some_and(|lease| lease.holder == core.id() && lease.epoch == epoch) {
        return Some(GuardOrder::Stop(StopReason::LeaseEnded));
    }
    if core.is_yielding() {
        return Some(GuardOrder::Stop(StopReason::GaveWay));
    }
    let own = core.received_facts().get(&core.id())?;
    (own.facts.phase == Phase::Leading).then_some(match core.dynamic().primary_suspend_timeout_ms {
        0 => GuardOrder::Stop(StopReason::Disabled),
        limit_ms => GuardOrder::Suspend { limit_ms },
    })
}
