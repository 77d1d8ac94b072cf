//! Finds the periods in which a member was down or unreachable.
//!
//! A daemon that is killed or frozen records nothing. The evidence comes from the other members.
use super::flows::{Step, is_root, millis};
use crate::cluster::failover::cause::Cause;
use crate::cluster::state::Decision;
use crate::flow::any::NODE;
use crate::flow::node::State;

/// Names in a step the other members that have become down or unreachable since the previous step.
/// A member's absence ends with its next transition.
pub(super) fn mark(history: &mut [Step], decisions: &[Decision]) {
    let mut losses = losses(decisions).into_iter().peekable();
    let mut leader = None;
    for step in history {
        while let Some((_, name)) = losses.next_if(|(at_ms, _)| *at_ms <= step.at_ms) {
            step.absent.push(name);
        }
        let enters = |states: &[State]| {
            step.flow == NODE && states.iter().any(|state| state.name() == step.to)
        };
        let leads = enters(&[State::Leading, State::StandbyLeading]);
        // A leader whose daemon works leaves its state before the lease passes to another member.
        if leads || enters(&[State::Promoting]) {
            step.absent.extend(leader.take());
        }
        leader.take_if(|name| *name == step.member && is_root(&step.flow));
        leader = leads.then(|| step.member.clone()).or(leader);
        step.absent.retain(|name| *name != step.member);
    }
}

/// Returns each primary that became unreachable, with the time of that in ms, oldest first.
fn losses(decisions: &[Decision]) -> Vec<(i64, String)> {
    // Only the first election after a grant shows when the lease expired.
    let firsts = decisions.windows(2).filter(|pair| pair[0].winner.is_some()).map(|pair| &pair[1]);
    let losses = firsts.filter_map(|decision| {
        let old = decision.previous().filter(|old| old.cause == Cause::Unreachable)?;
        let at_ms = millis(&decision.at)?.checked_sub_unsigned(old.ttl_ms)?;
        (decision.winner.as_ref() != Some(&old.name)).then_some((at_ms, old.name))
    });
    losses.collect()
}
