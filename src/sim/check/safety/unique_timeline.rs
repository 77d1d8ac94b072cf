//! Checks P2: no two leaders create the same timeline. Members and archives identify a history by
//! its timeline ID, so one leader's WAL would be mistaken for the other's.
use crate::engine::world::World;

/// Checks a timeline that this server creates at Surus's request. Timelines created manually or by
/// another site are exempt.
pub fn begins(world: &mut World, at: usize, timeline: u32) {
    let host = &world.hosts[at];
    let is_judged = !world.ctx.plan.standby && !host.postgres.is_made_by_hand();
    let Some(cluster) = host.postgres.cluster().filter(|_| is_judged) else { return };
    let is_first = world.checks.timelines.insert((cluster.system_identifier, timeline));
    if !is_first {
        let what = format!("{} creates timeline {timeline}, which already exists", host.name);
        world.checks.broken("P2", what);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::quiet_cluster;

    #[test]
    fn duplicate_timeline_is_reported() {
        let (mut world, _) = quiet_cluster();
        let mut breaks = |at: usize, timeline: u32| {
            begins(&mut world, at, timeline);
            world.checks.end_event().is_err()
        };
        assert!(!breaks(0, 7) && !breaks(1, 8) && breaks(2, 7));
    }
}
