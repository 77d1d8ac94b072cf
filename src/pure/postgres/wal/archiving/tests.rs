//! Tests the dispositions and the shared record. A segment has 100 bytes.
use super::disposition::Disposition::{Archive, Leave, MarkArchived, Retain};
use super::disposition::Status::{Done, Missing, Ready, Requested};
use super::disposition::{Directory, Kind, Role, Status, WalFile};
use super::progress::Progress;
use super::report::Observation;
use super::segments::{History, SegmentId, SegmentSet};
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

fn id(timeline: u32, number: u64) -> SegmentId {
    SegmentId { timeline, number }
}

/// Returns a directory on the timeline after the `forks`, at which timelines 1, 2 etc. end.
fn directory(role: Role, forks: &[u64], files: &[(u32, u64, Status)]) -> Directory {
    let switches: Vec<Switch> =
        forks.iter().zip(1..).map(|(at, timeline)| Switch { timeline, at: Lsn(*at) }).collect();
    let file = |&(timeline, number, status): &(u32, u64, Status)| WalFile {
        kind: Kind::Segment(id(timeline, number)),
        status,
    };
    Directory {
        role,
        history: History::new(forks.len() as u32 + 1, &switches, 100),
        archives_in_recovery: false,
        files: files.iter().map(file).collect(),
        last: files.last().map(|it| id(it.0, it.1)),
        set_aside: Default::default(),
    }
}

fn at(current: u64) -> Observation {
    Observation { current, segment_bytes: 100, now: 1000, ..Observation::default() }
}

/// Returns the record of a primary on timeline 1 whose oldest waiting segment is the third.
fn with_backlog() -> Progress {
    let mut progress = Progress::default();
    let files = [(1, 2, Done), (1, 3, Ready), (1, 4, Ready), (1, 5, Missing)];
    progress.report(&directory(Role::Primary, &[], &files), at(5));
    progress
}

fn next(progress: &Progress) -> Option<SegmentId> {
    progress.backlog().map(|it| it.next)
}

fn gap(progress: &Progress) -> Option<(SegmentId, u64)> {
    progress.backlog()?.gap
}

#[test]
fn segment_names_are_converted_in_both_directions() {
    for (name, bytes) in
        [("0000001F00000016000000B3", 16 << 20), ("000000020000000100000FFF", 1 << 20)]
    {
        assert_eq!(SegmentId::parse(name, bytes).map(|it| it.name(bytes)).as_deref(), Some(name));
    }
    for name in ["00000002.history", "000000010000000000000001.partial", ""] {
        assert_eq!(SegmentId::parse(name, 16 << 20), None);
    }
}

#[test]
fn set_merges_adjacent_segments_and_forgets_the_oldest() {
    let mut set = SegmentSet::default();
    [3, 7, 4].into_iter().for_each(|number| set.insert(id(1, number)));
    assert_eq!(set.lacking(1, 2..9), [2..3, 5..7, 8..9]);
    (2..100).for_each(|timeline| set.insert(id(timeline, 1)));
    assert!(!set.contains(id(1, 3)) && set.contains(id(99, 1)));
}

#[test]
fn replica_retains_from_oldest_waiting_segment() {
    let progress = with_backlog();
    assert_eq!(next(&progress), Some(id(1, 3)));
    let standby = directory(Role::Standby, &[], &[(1, 2, Done), (1, 3, Done), (1, 4, Done)]);
    assert_eq!(standby.dispositions(&progress), [Leave, Retain, Retain]);
}

/// The data directory is being deleted.
#[test]
fn segment_that_disappears_is_not_archived() {
    let mut progress = with_backlog();
    progress.report(&directory(Role::Primary, &[], &[(1, 5, Missing)]), at(5));
    assert!(next(&progress) == Some(id(1, 3)) && !progress.has(id(1, 3)));
    progress.report(&directory(Role::Primary, &[], &[(1, 5, Done), (1, 6, Missing)]), at(5));
    assert_eq!(next(&progress), Some(id(1, 6)), "a checkpoint has removed the earlier segments");
}

#[test]
fn successor_archives_only_segments_that_end_at_or_before_the_fork() {
    let files = [(1, 2, Done), (1, 3, Done), (1, 4, Done), (1, 5, Done), (2, 5, Missing)];
    for (fork, fourth) in [(500, Archive), (550, Archive), (499, Leave)] {
        let found = directory(Role::Primary, &[fork], &files).dispositions(&with_backlog());
        assert_eq!(found, [Leave, Archive, fourth, Leave, Leave], "{fork}");
    }
    let unknown = directory(Role::Primary, &[550], &files).dispositions(&Progress::default());
    assert_eq!(unknown, [Leave; 5], "the archive probably has all of them");
}

#[test]
fn backlog_survives_second_failover() {
    let mut progress = with_backlog();
    let files = [(1, 3, Done), (1, 4, Done), (2, 5, Ready), (2, 6, Missing)];
    progress.report(&directory(Role::Primary, &[550], &files), at(6));
    assert_eq!((next(&progress), gap(&progress)), (Some(id(1, 3)), None));
    progress.record_archived(id(1, 3));
    let files = [(1, 3, Done), (1, 4, Done), (2, 5, Done), (3, 6, Missing)];
    let third = directory(Role::Primary, &[550, 650], &files);
    assert_eq!(third.dispositions(&progress), [Leave, Archive, Archive, Leave]);
    [id(1, 4), id(2, 5)].into_iter().for_each(|it| progress.record_archived(it));
    progress.report(&third, at(6));
    assert_eq!(progress.backlog().map(|it| (it.since, it.next)), Some((id(3, 6), id(3, 6))));
}

/// Timeline 2 forked in segment 3 and was abandoned. This member has more of timeline 1.
#[test]
fn progress_on_abandoned_timeline_hides_no_segment() {
    let mut progress = with_backlog();
    progress.report(&directory(Role::Primary, &[350], &[(2, 8, Done), (2, 9, Missing)]), at(9));
    let mut third = directory(Role::Primary, &[], &[(1, 3, Done), (1, 4, Done)]);
    third.history = History::new(3, &[Switch { timeline: 1, at: Lsn(550) }], 100);
    assert_eq!(third.dispositions(&progress), [Archive, Archive]);
}

#[test]
fn standby_archives_segments_that_the_primary_lacks() {
    let files = [(1, 2, Done), (1, 3, Done), (1, 4, Done), (1, 5, Done), (2, 6, Done)];
    let (standby, mut progress) = (directory(Role::Standby, &[650], &files), with_backlog());
    assert!(!standby.dispositions(&progress).contains(&Archive));
    progress.report(&directory(Role::Primary, &[650], &[(1, 5, Done), (2, 6, Missing)]), at(6));
    assert_eq!(standby.dispositions(&progress), [Leave, Archive, Archive, Retain, Retain]);
}

#[test]
fn gap_is_reported_until_it_is_filled_or_a_later_backup_exists() {
    let successor = directory(Role::Primary, &[650], &[(1, 5, Done), (2, 6, Missing)]);
    let mut reported = with_backlog();
    reported.report(&successor, Observation { backup: Some(id(1, 1)), ..at(6) });
    assert_eq!((gap(&reported), next(&reported)), (Some((id(1, 3), 2)), Some(id(1, 5))));
    let after = |change: &dyn Fn(&mut Progress), backup| {
        let mut progress = reported.clone();
        change(&mut progress);
        progress.report(&successor, Observation { backup, now: 5000, ..at(6) });
        assert_eq!(next(&progress), Some(id(1, 5)), "earlier backups may still need this segment");
        gap(&progress)
    };
    assert_eq!(after(&|it| it.backup_at = Some(999), None), Some((id(1, 3), 2)));
    assert_eq!(after(&|it| it.record_archived(id(1, 3)), None), Some((id(1, 4), 1)));
    assert_eq!(after(&|it| it.backup_at = Some(1001), None), None);
    assert_eq!(after(&|_| (), Some(id(2, 6))), None);
    let third = directory(Role::Primary, &[650, 660], &[(1, 5, Done), (3, 6, Missing)]);
    reported.report(&third, at(6));
    assert_eq!(gap(&reported), Some((id(1, 3), 2)), "the next primary reports the gap too");
}

#[test]
fn segment_that_is_set_aside_is_retained_only_until_archive_works() {
    let mut progress = with_backlog();
    let mut stopped = directory(Role::FormerPrimary, &[], &[(1, 4, Done), (1, 5, Done)]);
    stopped.set_aside = [id(1, 3), id(1, 4)].into();
    progress.record_status_files(&stopped);
    assert_eq!([2, 3, 4, 5].map(|it| progress.has(id(1, it))), [true, false, false, true]);
    let mut again = directory(Role::Primary, &[650], &[(1, 4, Done), (2, 6, Missing)]);
    again.set_aside = stopped.set_aside;
    progress.report(&again, at(6));
    assert_eq!((next(&progress), gap(&progress)), (Some(id(1, 3)), None));
    again.files[1].status = Done;
    progress.report(&again, at(7));
    assert_eq!((next(&progress), gap(&progress)), (Some(id(2, 7)), None));
}

/// A standby marks all WAL that it receives as archived.
#[test]
fn status_files_count_only_on_the_member_that_wrote_the_timeline() {
    let mut progress = Progress::default();
    progress.learn(("", false), [(&with_backlog(), true)].into_iter());
    progress.record_status_files(&directory(Role::FormerPrimary, &[], &[(1, 3, Done)]));
    assert!(progress.has(id(1, 2)) && !progress.has(id(1, 3)));
}

#[test]
fn former_primary_skips_what_its_successor_has_archived() {
    let mut progress = with_backlog();
    progress.record_archived(id(1, 3));
    let files = [(1, 2, Done), (1, 3, Ready), (1, 4, Missing), (1, 5, Ready), (1, 6, Missing)];
    let mut stopped = directory(Role::FormerPrimary, &[], &files);
    assert_eq!(stopped.dispositions(&progress), [Leave, MarkArchived, Archive, Archive, Leave]);
    stopped.archives_in_recovery = true;
    assert_eq!(stopped.dispositions(&progress)[1], Archive, "it may have its own archive");
    let off = directory(Role::FormerPrimary, &[], &[(1, 4, Missing), (1, 5, Missing)]);
    assert_eq!(off.dispositions(&Progress::default()), [Leave; 2]);
}

#[test]
fn incomplete_segment_of_earlier_timeline_is_never_archived() {
    for role in [Role::Primary, Role::Standby, Role::FormerPrimary] {
        let files = [(1, 5, Missing), (1, 6, Ready), (1, 7, Done), (2, 5, Missing)];
        let mut found = directory(role, &[550], &files);
        found.archives_in_recovery = true;
        let expected = [MarkArchived, MarkArchived, Leave, Leave];
        assert_eq!(found.dispositions(&Progress::default()), expected, "{role:?}");
    }
}

#[test]
fn copy_archives_nothing_of_its_source() {
    let files = [(1, 5, Missing), (2, 5, Ready), (2, 6, Requested), (2, 7, Missing)];
    let mut copy = directory(Role::Copy, &[], &files);
    copy.files.push(WalFile { kind: Kind::Backup, status: Ready });
    let expected = [MarkArchived, MarkArchived, MarkArchived, Leave, MarkArchived];
    assert_eq!(copy.dispositions(&Progress::default()), expected);
}

#[test]
fn only_postgres_requests_for_useless_files_are_withdrawn() {
    let history = |timeline, is_placeholder| Kind::History { timeline, is_placeholder };
    let mut standby = directory(Role::Standby, &[], &[]);
    standby.history =
        History::new(4, &[1, 3].map(|timeline| Switch { timeline, at: Lsn(50) }), 100);
    for (kind, status, expected) in [
        (history(5, true), Ready, MarkArchived),
        (history(2, false), Ready, MarkArchived),
        (history(2, true), Requested, Leave),
        (history(3, false), Ready, Leave),
        (history(5, false), Ready, Leave),
        (Kind::Partial { is_name_in_archive: true }, Ready, MarkArchived),
        (Kind::Partial { is_name_in_archive: false }, Ready, Leave),
        (Kind::Segment(id(1, 7)), Requested, Leave),
    ] {
        standby.files = vec![WalFile { kind, status }];
        assert_eq!(standby.dispositions(&Progress::default()), [expected], "{kind:?} {status:?}");
    }
}

#[test]
fn backlog_ends_with_its_cluster_its_archiving_or_a_restore() {
    let learned = |cluster, own: &Progress, other: &Progress| {
        let mut progress = own.clone();
        progress.learn(cluster, [(other, false)].into_iter());
        next(&progress)
    };
    let (old, mut off) = (with_backlog(), with_backlog());
    assert_eq!(learned(("", false), &Progress::default(), &old), Some(id(1, 3)));
    assert_eq!([("7", false), ("", true)].map(|it| learned(it, &old, &old)), [None; 2]);
    off.report_no_archiving(2);
    assert_eq!([learned(("", false), &old, &off), learned(("", false), &off, &old)], [None; 2]);
    let (mut restored, seen) = (old, Observation { restored_timeline: Some(2), ..at(7) });
    restored.report(&directory(Role::Primary, &[550, 750], &[(3, 7, Missing)]), seen);
    assert_eq!((next(&restored), gap(&restored)), (Some(id(3, 7)), None));
}
