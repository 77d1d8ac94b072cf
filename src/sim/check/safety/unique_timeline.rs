//! Checks P2: no two leaders create the same timeline. Members and archives identify a history by
//! its timeline ID, so one leader's WAL would be mistaken for the other's.
use crate::engine::world::World;

/// Checks a timeline created at Surus's request. Manual and other sites' timelines are exempt.
/// So is a promotion that has slept beyond its lease and finds its successor's timeline in the
/// archive, because PostgreSQL then chooses a number that is not reserved.
pub fn begins(world: &mut World, at: usize, timeline: u32) {
    let host = &world.hosts[at];
    let reserved = host.postgres.server.as_ref().map_or(0, |server| server.next_timeline);
    let has_overslept = world.ctx.now < host.guard.waking_until && timeline > reserved;
    let is_checked = !host.postgres.is_manually_promoted() && !has_overslept;
    let Some(cluster) = host.postgres.cluster().filter(|_| is_checked) else { return };
    let is_first = world.checks.timelines.insert((cluster.system_identifier, timeline));
    if !is_first {
        let what = format!("{} creates timeline {timeline}, which already exists", host.name);
        world.checks.violate("P2", what);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::quiet_cluster;

    #[test]
    fn duplicate_timeline_is_reported() {
        let (mut world, _) = quiet_cluster();
        let mut is_violation = |at: usize, timeline: u32| {
            begins(&mut world, at, timeline);
            world.checks.end_event().is_err()
        };
        assert!(!is_violation(0, 7) && !is_violation(1, 8) && is_violation(2, 7));
    }
}
