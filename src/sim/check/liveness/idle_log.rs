//! Checks HA-4: an idle cluster writes no Raft log entries. A recurring entry costs a write on
//! every member and displaces useful items from the lists that operators read.
use crate::engine::world::World;

/// Reports an entry that was written since the last check although the cluster had settled.
pub fn written(world: &mut World) -> Option<String> {
    let (now, applied) = (world.ctx.now, world.checks.applied);
    let is_idle = world.checks.calm.is_settled(now);
    let before = world.checks.idle_at.filter(|_| is_idle);
    world.checks.idle_at = is_idle.then_some(applied);
    let records = u64::from(has_new_leader_change(world));
    let is_written = before.is_some_and(|before| before + records < applied);
    is_written.then(|| format!("entry {applied} was written although the cluster was idle"))
}

/// Returns true at the first check after the phases of the current leader's change were recorded.
/// If commits stay blocked, the arbiter writes that entry a minute after the grant, and only once.
fn has_new_leader_change(world: &mut World) -> bool {
    let is_recorded = world.checks.state.as_ref().is_some_and(|state| {
        state.leader_changes.last().is_some_and(|change| change.epoch == state.epoch)
    });
    let now = world.ctx.now;
    world.checks.duration_of("the leader change is recorded", is_recorded, now) == 0 && is_recorded
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Plan;
    use surus_pure::cluster::Millis;

    #[test]
    fn entry_in_settled_cluster_is_reported() {
        let mut world = World::new(Plan::quiet(1, 3));
        world.ctx.now = 100_000;
        let mut is_reported = |well_since: Option<Millis>, applied: u64| {
            (world.checks.calm.well_since, world.checks.applied) = (well_since, applied);
            written(&mut world).is_some()
        };
        let samples = [(Some(0), 7), (Some(0), 7), (Some(0), 8), (None, 9), (Some(0), 10)];
        let reported = samples.map(|(well_since, applied)| is_reported(well_since, applied));
        assert_eq!(reported, [false, false, true, false, false]);
    }
}
