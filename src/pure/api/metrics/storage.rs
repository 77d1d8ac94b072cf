//! The series about disk space, the WAL archive and backups. Only the daemon knows their values.
use super::Page;
use crate::api::backups;
use crate::api::snapshot::Snapshot;

/// The space on the file system of one directory, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct DirectorySpace {
    /// The value of the label `directory`.
    pub name: &'static str,
    pub free: u64,
    pub size: u64,
}

/// Returns the series. A directory that could not be measured has no sample.
pub fn text(snapshot: &Snapshot, spaces: &[DirectorySpace], is_archive_failing: bool) -> String {
    let mut page = Page::new(snapshot);
    let help = "Available space on the file system of the directory data, wal or raft.";
    let samples = spaces.iter().map(|space| (space.name, space.free.to_string()));
    page.gauges("surus_disk_free_bytes", help, "directory", samples);
    let help = "Used and available space on the file system of the directory data, wal or raft.";
    let samples = spaces.iter().map(|space| (space.name, space.size.to_string()));
    page.gauges("surus_disk_size_bytes", help, "directory", samples);
    let help = "1 on a primary that has failed to archive the next WAL file for 90 s.";
    page.flag("surus_archive_failing", help, is_archive_failing);
    page.text
}

/// Returns the series that corresponds to the finding `foreign_history`.
pub fn foreign_timeline(snapshot: &Snapshot, is_found: bool) -> String {
    let mut page = Page::new(snapshot);
    let help = "1 if the last check found another server's timeline in the WAL archive or pg_wal.";
    page.flag("surus_foreign_timeline", help, is_found);
    page.text
}

/// Returns the series about the last backup, or nothing if its Unix time is unknown. `recorded` is
/// the time of this member's file `last-backup`.
pub fn last_backup(snapshot: &Snapshot, recorded: Option<i64>) -> String {
    let mut page = Page::new(snapshot);
    let listed = backups::known(snapshot).and_then(|summary| summary.listed.as_ref());
    let listed = listed.and_then(|it| {
        it.last.as_ref().map(|backup| backup.ended_at).or((!it.is_partial).then_some(0))
    });
    let help =
        "Unix time of the last listed or recorded backup; 0 if none exists, absent if unknown.";
    if let Some(time) = recorded.max(listed) {
        page.gauge("surus_last_backup_time_seconds", help, time);
    }
    page.text
}
