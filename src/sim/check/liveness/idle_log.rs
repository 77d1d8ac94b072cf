//! Checks HA-4: an idle cluster writes no Raft log entries. A recurring entry costs a write on
//! every member and displaces useful items from the lists that operators read.
use crate::engine::world::World;
use surus_pure::cluster::Millis;

/// Shortly after this real time in ms, all members have run for ten minutes and publish their keys.
const KEYS_MS: Millis = 590_000;

/// The Raft log at one check.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    applied: u64,
    /// The epoch of the last leader change whose phases are recorded.
    measured_epoch: Option<u64>,
}

impl Sample {
    /// The record of a leader change does not count. If commits stay blocked, the arbiter writes it
    /// a minute after the grant, and only once.
    fn has_entry_since(self, before: Sample) -> bool {
        let records = u64::from(self.measured_epoch > before.measured_epoch);
        self.applied > before.applied + records
    }
}

/// Reports an entry that was written since the last check although the cluster had settled.
pub fn written(world: &mut World) -> Option<String> {
    let (now, applied) = (world.ctx.now, world.checks.applied);
    let is_idle = world.checks.calm.is_settled(now) && now < KEYS_MS;
    let last_change = world.checks.state.as_ref().and_then(|state| state.leader_changes.last());
    let sample = Sample { applied, measured_epoch: last_change.map(|change| change.epoch) };
    let before = std::mem::replace(&mut world.checks.idle_at, is_idle.then_some(sample));
    let is_written = is_idle && before.is_some_and(|before| sample.has_entry_since(before));
    is_written.then(|| format!("entry {applied} was written although the cluster was idle"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Plan;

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
