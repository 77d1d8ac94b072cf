//! Checks I-AR: once the faults have ended, a restore from any backup on the primary's history
//! reaches the newest archived commit. The restore follows `latest`, as PostgreSQL does.
use crate::engine::world::World;
use crate::model::archive::{Archive, Site};
use crate::postgres::wal::Wal;

/// Returns why a restore would not reach the newest archived commit now. Files that are still
/// waiting for the archive can be the cause, so only a lasting result is a violation.
pub(crate) fn shortfall(world: &World) -> Option<String> {
    world.ctx.environment.archive?;
    let Some(primary) = world.leader().and_then(|at| world.hosts[at].postgres.cluster()) else {
        return Some(String::from("no server accepts writes"));
    };
    let (archives, wal) = (&world.ctx.archives, &primary.wal);
    let archive = archives.of(Site::Own, primary.system_identifier);
    let Some((archive, end)) = archive.and_then(|it| Some((it, it.end_of(wal.timeline())?))) else {
        return Some(format!("the archive has no WAL of timeline {}", wal.timeline()));
    };
    let ancestors = wal.history().into_iter().map(|switch| switch.timeline);
    let starts = ancestors.chain([wal.timeline()]).map(|timeline| wal.start_of(timeline));
    // A backup from before a major upgrade, or before the other site wrote, needs another archive.
    let has_backup = |start: &usize| wal.id(*start).is_some_and(|id| archive.backups.contains(&id));
    let mut backups = starts.rev().take_while(has_backup);
    backups.find_map(|start| check_restore(archive, wal, start + 1, end))
}

/// Restores a backup of the first `length` records of `wal`, which must reach `end` records.
fn check_restore(archive: &Archive, wal: &Wal, length: usize, end: usize) -> Option<String> {
    let mut restored = wal.clone();
    restored.truncate(length);
    let (first, target) = (restored.timeline(), archive.latest(restored.timeline()));
    if !archive.is_reachable(&restored, target) {
        return Some(format!(
            "a backup of timeline {first} is not on the history of the latest timeline, {target}"
        ));
    }
    archive.replay(&mut restored, target);
    let reached = restored.common(wal);
    (reached < end).then(|| {
        format!(
            "a restore from a backup of timeline {first} follows timeline {target}, and lacks {} \
             archived commits of the primary on timeline {}",
            end - reached,
            wal.timeline()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::archive::File;
    use crate::plan::Plan;
    use crate::plan::archive::Storage;
    use crate::testing::run_until;

    #[test]
    fn foreign_latest_timeline_is_reported() {
        let mut world = World::new(Plan::quiet(1, 3));
        world.ctx.environment.archive = Some(Storage::default());
        run_until(&mut world, 15_000);
        assert_eq!(shortfall(&world), None);
        let leader = world.leader().expect("a quiet cluster has a leader");
        let primary = world.hosts[leader].postgres.cluster().expect("the leader has data");
        let mut foreign = primary.wal.clone();
        foreign.truncate(20);
        (0..12).for_each(|id| foreign.push(2, 900_000_000 + id));
        let archive = world.ctx.archives.own_mut(primary.system_identifier);
        archive.store(File::History { timeline: 2, switches: foreign.history() });
        archive.store(File::segment(&foreign, 1).expect("the segment is complete"));
        assert!(shortfall(&world).is_some_and(|it| it.contains("follows timeline 2, and lacks")));
    }
}
