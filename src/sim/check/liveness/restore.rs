//! Checks I-AR: once the faults have ended, a restore from any backup on the primary's history
//! reaches the newest archived commit. The restore follows `latest`, as PostgreSQL does.
//!
//! The primary's archiver must not be blocked (P13).
//!
//! The check disregards the files of a server that was promoted without Surus. It disregards a
//! segment that was lost with the primary's disk only if a successor could not retain it, and the
//! gap is reported. It does not disregard a missing history file, or a timeline ID that Surus has
//! knowingly used a second time.
use crate::engine::world::World;
use crate::model::archive::{Archive, File, SEGMENT_RECORDS, Site};
use crate::model::daemon::Sighting;
use crate::postgres::archiver::blocks_archiver;
use crate::postgres::wal::Wal;
use surus_pure::postgres::wal::archiving::segments::SegmentId;

/// Records which daemons have received the report of a second primary.
pub(crate) fn watch_second_primaries(world: &mut World) {
    let (at, epoch) = (world.ctx.now, world.checks.epoch);
    for daemon in world.hosts.iter_mut().filter_map(|host| host.daemon.as_mut()) {
        let cluster = daemon.core.cluster();
        for report in daemon.core.received_facts().values() {
            let is_leader = cluster.leader() == Some(report.facts.name.as_str());
            if let Some(sql) = &report.facts.sql
                && cluster.is_paused()
                && !is_leader
                && !sql.in_recovery
            {
                daemon.second_primaries.entry(sql.timeline).or_insert(Sighting { at, epoch });
            }
        }
    }
}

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
    let files = &world.hosts[world.leader()?].wal_files;
    if let Some(next) = files.pending.front().filter(|next| blocks_archiver(archive, next)) {
        return Some(format!("the primary's archiver is blocked by {:?}", next.file.id()?));
    }
    let gap = files.progress.backlog().and_then(|it| it.gap).map(|(first, _)| first);
    let archive = &without_outside_damage(archive, wal, gap);
    let ancestors = wal.history().into_iter().map(|switch| switch.timeline);
    let starts = ancestors.chain([wal.timeline()]).map(|timeline| wal.start_of(timeline));
    // A backup from before a major upgrade, or before the other site wrote, needs another archive.
    let has_backup = |start: &usize| wal.id(*start).is_some_and(|id| archive.backups.contains(&id));
    let mut backups = starts.rev().take_while(has_backup);
    backups.find_map(|start| check_restore(archive, wal, start + 1, end))
}

/// Returns the archive as it would be without the damage that Surus has not caused. `wal` is the
/// primary's, and `gap` is the first segment that the primary reports as missing.
fn without_outside_damage(archive: &Archive, wal: &Wal, gap: Option<SegmentId>) -> Archive {
    let mut intact = archive.clone();
    for segment in &archive.lost_segments {
        if segment.id().is_some_and(|id| may_be_missing(archive, id, gap)) {
            intact.store(segment.clone());
        }
    }
    let history = wal.history();
    for other in archive.unmanaged.iter().filter(|it| !it.is_knowingly_reused) {
        let timeline = other.timeline;
        let is_on_history =
            timeline == wal.timeline() || history.iter().any(|it| it.timeline == timeline);
        if timeline > wal.timeline() {
            // `surus doctor` reports such a timeline, and the operator deletes it.
            intact.remove_timeline(timeline);
        } else if is_on_history && !wal.has(wal.start_of(timeline), other.first_record) {
            // The other server's files may have taken the place of these.
            intact.remove_timeline(timeline);
            intact.store(File::history(timeline, &history));
            for segment in complete_segments(wal, timeline) {
                intact.store(segment);
            }
        }
    }
    intact
}

/// Returns true if a later primary did not have to retain a lost segment, and either the gap is
/// reported or a primary could not know of it.
fn may_be_missing(archive: &Archive, id: SegmentId, gap: Option<SegmentId>) -> bool {
    let later = || archive.inheritances.range(id.timeline + 1..).map(|(_, it)| it);
    later().any(|it| it.from > id.number)
        && (gap.is_some_and(|first| first <= id) || later().any(|it| !it.is_informed))
}

fn complete_segments(wal: &Wal, wanted: u32) -> impl Iterator<Item = File> {
    let all = (0..wal.len() / SEGMENT_RECORDS).filter_map(|number| File::segment(wal, number));
    all.filter(move |file| matches!(file, File::Segment { timeline, .. } if *timeline == wanted))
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
    use crate::fault::{Fault, Target};
    use crate::inject::inject;
    use crate::model::archive::Inheritance;
    use crate::plan::Plan;
    use crate::plan::archive::Storage;
    use crate::testing::run_until;
    use surus_pure::postgres::slot::ARCHIVE_SLOT;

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

    #[test]
    fn lost_segment_may_be_missing_only_if_successor_lacked_it_and_reports_it() {
        let (mut archive, id) = (Archive::default(), SegmentId { timeline: 1, number: 5 });
        for (from, gap, expected) in [(5, Some(id), false), (6, None, false), (6, Some(id), true)] {
            archive.inheritances.insert(2, Inheritance { from, is_informed: true });
            assert_eq!(may_be_missing(&archive, id, gap), expected, "{from} {gap:?}");
        }
    }

    #[test]
    fn successor_archives_segments_that_were_lost_with_their_disk() {
        let mut world = World::new(Plan::quiet(1, 3));
        world.ctx.environment.archive = Some(Storage::default());
        world.ctx.environment.archiver_fails_ms = Some((15_000, 25_000));
        run_until(&mut world, 22_000);
        inject(&mut world, Fault::Replace { target: Target::Holder, ms: 5_000 });
        run_until(&mut world, 45_000);
        assert_eq!(shortfall(&world), None);
        let archive = world.ctx.archives.own_mut(world.checks.identity.expect("a cluster exists"));
        let lost: Vec<_> = archive.lost_segments.iter().filter_map(File::id).collect();
        assert!(lost.len() > 2, "the primary had a backlog");
        assert!(lost[..lost.len() - 1].iter().all(|id| archive.has(*id)));
        let leader = &world.hosts[world.leader().expect("a leader")];
        let slots = &leader.postgres.cluster().expect("the leader has data").slots;
        assert!(!slots.all.contains_key(ARCHIVE_SLOT));
    }
}
