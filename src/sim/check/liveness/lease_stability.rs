//! Checks P7: no lease expires while the cluster is undisturbed. An expiry stops a healthy server
//! and makes clients wait for the next leader.
use crate::check::steady_state::SETTLES_MS;
use crate::engine::world::World;
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::command::Command;
use surus_pure::consensus::event::ConsensusEvent;

/// Maximum Raft log write time in ms for which the check applies. With slower writes, a change of
/// arbiter alone may take longer than a short `ttl`.
const FLUSH_MS_MAX: Millis = 50;

/// Checks an entry that a node has applied, whether or not it is the first node to apply it.
pub fn applied(world: &mut World, event: &ConsensusEvent) {
    let ConsensusEvent::Applied { index, command } = event else { return };
    let Command::LeaseOver { epoch, .. } = &**command else { return };
    let (now, checks) = (world.ctx.now, &world.checks);
    let state = checks.state.as_ref().filter(|state| state.system_identifier().is_some());
    let Some(lease) = state.and_then(|state| state.lease.as_ref()) else { return };
    let is_new = *index > checks.applied && world.ctx.plan.flush_ms_max <= FLUSH_MS_MAX;
    // A lost holder's lease is honored for one `ttl`, and by the next arbiter for another `ttl`.
    if is_new && checks.calm.has_lasted(2 * lease.ttl_ms + SETTLES_MS, now) {
        let what =
            format!("the lease of epoch {epoch} expired although the cluster was undisturbed");
        world.checks.violate("P7", what);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::quiet_cluster;

    #[test]
    fn lease_expiry_without_cause_is_reported() {
        let (mut world, _) = quiet_cluster();
        let (epoch, reason) = (world.checks.epoch, String::new());
        let over = Command::LeaseOver { epoch, reason, last: None, judged_at: None };
        let index = world.checks.applied + 1;
        let event = ConsensusEvent::Applied { index, command: Box::new(over) };
        let mut is_violation = |disturbed_at: Millis| {
            world.checks.calm.disturbed_at = disturbed_at;
            applied(&mut world, &event);
            world.checks.end_event().is_err()
        };
        assert!(is_violation(0) && !is_violation(10_000));
    }
}
