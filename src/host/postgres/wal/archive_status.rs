//! Lists the files in pg_wal with their archive status, and changes the status files as
//! [`surus_pure::postgres::wal::archiving::disposition`] decides.
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::position::open;
use crate::os::procfs::blocking;
use crate::postgres::{Server, Wal};
use surus_pure::postgres::wal::archiving::disposition::{
    Directory, Disposition, Kind, Role, Status, WalFile,
};
use surus_pure::postgres::wal::archiving::progress::Progress;
use surus_pure::postgres::wal::archiving::segments::{History, SegmentId};
use surus_pure::postgres::wal::{self, DEFAULT_SEGMENT_BYTES, timeline_history};
use surus_pure::problem::{Problem, ResultExt};

/// The offset of `xlp_sysid` in a segment.
const SYSTEM_IDENTIFIER_AT: u64 = 24;
/// Begins the label of each backup from which Surus builds a replica, in any letter case.
const OWN_LABEL: &str = "label: surus ";

/// The files in pg_wal at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Listing {
    pub(crate) directory: Directory,
    /// The name of each file in `directory`.
    pub(crate) names: Vec<String>,
    pub(crate) segment_bytes: u64,
    /// The cluster to which the WAL belongs, or `None` if there is no readable segment.
    pub(crate) system_identifier: Option<String>,
}

impl Listing {
    /// Returns true if `progress` describes this WAL, and not that of another cluster.
    pub(crate) fn is_described_by(&self, progress: &Progress) -> bool {
        self.system_identifier.as_ref() == Some(&progress.system_identifier)
    }

    /// Returns the files that have the `wanted` disposition.
    pub(crate) fn with(&self, progress: &Progress, wanted: Disposition) -> Vec<(String, WalFile)> {
        let dispositions = match self.is_described_by(progress) {
            true => self.directory.dispositions(progress),
            false => self.directory.dispositions(&Progress::default()),
        };
        let all = self.names.iter().zip(&self.directory.files).zip(dispositions);
        all.filter(|(_, it)| *it == wanted).map(|((name, file), _)| (name.clone(), *file)).collect()
    }

    /// Returns the complete segments of the server's own timeline that have lost their status file.
    pub(crate) fn without_status(&self, progress: &Progress) -> Vec<String> {
        let timeline = self.directory.history.timeline;
        let is_lost = |file: &WalFile| {
            file.status == Status::Missing
                && matches!(file.kind, Kind::Segment(id) if id.timeline == timeline)
        };
        let due = self.with(progress, Disposition::Archive).into_iter();
        due.filter(|(_, file)| is_lost(file)).map(|(name, _)| name).collect()
    }
}

impl Server {
    /// Lists pg_wal for a server on `timeline`. Without a timeline, the last written segment is
    /// searched for, which opens every preallocated file.
    ///
    /// # Errors
    /// Returns an error if a directory cannot be read.
    pub(crate) async fn list_wal(
        &self,
        role: Role,
        timeline: Option<u32>,
    ) -> Result<Listing, Problem> {
        let server = self.clone();
        blocking(move || server.list_wal_blocking(role, timeline)).await?
    }

    fn list_wal_blocking(&self, role: Role, timeline: Option<u32>) -> Result<Listing, Problem> {
        let wal = self.wal();
        let paths = self.files().entries(&wal.wal_dir())?;
        // Skip unreadable files, because they may be why the operator is reinitializing.
        let written = |path: &PathBuf| Some((path.clone(), wal.segment(path).ok()??));
        let first = paths.iter().find_map(written);
        let segment_bytes = first.as_ref().map_or(DEFAULT_SEGMENT_BYTES, |(_, it)| it.bytes());
        let last = timeline.is_none().then(|| paths.iter().rev().find_map(written)).flatten();
        let last = last.and_then(|(path, _)| SegmentId::parse(name_of(&path), segment_bytes));
        let timeline = timeline.or(last.map(|it| it.timeline)).unwrap_or_default();
        // Without its history, a server's earlier segments would all look abandoned.
        let switches = if timeline > 1 { self.own_history(timeline).ok().flatten() } else { None };
        let history =
            History::new(timeline, switches.as_deref().unwrap_or_default(), segment_bytes);
        let statuses = wal.statuses(if role == Role::Copy { 0 } else { timeline })?;
        let (mut names, mut files) = (Vec::new(), Vec::new());
        for path in paths.iter().filter(|path| wal::is_file_name(name_of(path))) {
            let name = name_of(path);
            let status = statuses.get(name).copied().unwrap_or(Status::Missing);
            let kind = wal.kind_of(name, status, segment_bytes)?;
            let is_known = match kind {
                _ if role == Role::Copy => true,
                Kind::Segment(id) if id.timeline < timeline => {
                    let may_inherit = role != Role::FormerPrimary && history.contains(id);
                    switches.is_some() && (!may_inherit || written(path).is_some())
                }
                Kind::History { .. } => timeline <= 1 || switches.is_some(),
                _ => true,
            };
            if is_known {
                names.push(name.to_owned());
                files.push(WalFile { kind, status });
            }
        }
        let with_status = files.iter().filter_map(|file| match file.kind {
            Kind::Segment(id) if id.timeline == timeline && file.status != Status::Missing => {
                Some(id)
            }
            _ => None,
        });
        let last = last.or(with_status.max());
        // A segment is set aside before it is marked, so this directory must be read last.
        let dir = wal.unarchived_dir();
        let is_file = self.files().at(&dir, || fs::metadata(&dir)).is_ok_and(|it| !it.is_dir());
        let preserved = if is_file { Vec::new() } else { self.preserved_files()? };
        let set_aside = preserved.iter().filter_map(|it| SegmentId::parse(it, segment_bytes));
        let set_aside = set_aside.collect();
        let directory =
            Directory { role, history, archives_in_recovery: false, files, last, set_aside };
        let system_identifier = first.and_then(|(path, _)| wal.system_identifier_in(&path));
        Ok(Listing { directory, names, segment_bytes, system_identifier })
    }

    /// Creates and renames the status files of a listing. Inherited segments are not requested,
    /// because the archive may refuse them.
    ///
    /// # Errors
    /// Returns an error if a status file cannot be written.
    pub(crate) async fn update_status_files(
        &self,
        listing: &Listing,
        progress: &Progress,
    ) -> Result<(), Problem> {
        let useless = listing.with(progress, Disposition::MarkArchived);
        let (lost, role) = (listing.without_status(progress), listing.directory.role);
        if useless.is_empty() && lost.is_empty() {
            return Ok(());
        }
        if !lost.is_empty() {
            tracing::info!(segments = lost.len(), "recreating missing archive status files");
        }
        let waiting = useless.iter().filter(|(_, file)| file.status != Status::Missing).count();
        if waiting > 0 {
            tracing::info!(files = waiting, "marking WAL files that this server must not archive");
        }
        let server = self.clone();
        let update = move || {
            let (wal, dir) = (server.wal(), server.wal().status_dir());
            server.files().make_dir(&dir).context(dir.display())?;
            for (name, file) in &useless {
                wal.replace_status(name, file.status, "done")?;
            }
            lost.iter().try_for_each(|name| wal.replace_status(name, Status::Missing, "ready"))?;
            server.files().sync_dir(&dir)
        };
        self.held.changing(update).await??;
        if waiting > 0 && matches!(role, Role::Primary | Role::Standby) {
            // The archiver sleeps for a minute after three failures.
            self.wake_archiver().await.ok();
        }
        Ok(())
    }

    /// Marks the WAL of data that was just rewound or copied, so that it archives none of its
    /// source's files.
    ///
    /// # Errors
    /// Returns an error if pg_wal cannot be read or a status file cannot be written.
    pub(crate) async fn mark_copied_wal(&self) -> Result<(), Problem> {
        self.update_status_files(&self.list_wal(Role::Copy, None).await?, &Progress::default())
            .await
    }
}

impl Wal<'_> {
    /// Returns the time of the last change of any status file. This call blocks.
    pub(crate) fn status_changed_at(&self) -> Option<SystemTime> {
        let dir = self.status_dir();
        self.files().at(&dir, || fs::metadata(&dir)?.modified()).ok()
    }

    /// Returns the system identifier in the segment at `path`, if it can be read. This call blocks.
    pub(crate) fn system_identifier_in(&self, path: &Path) -> Option<String> {
        let mut bytes = [0; 8];
        let read = || open(path)?.read_exact_at(&mut bytes, SYSTEM_IDENTIFIER_AT);
        self.files().at(path, read).ok()?;
        Some(u64::from_ne_bytes(bytes).to_string())
    }

    /// Returns the first segment of the last backup that was taken from this server, apart from
    /// Surus's own copies. PostgreSQL keeps the history file of the last backup. This call blocks.
    pub(crate) fn last_backup(&self, listing: &Listing) -> Option<SegmentId> {
        let is_real = |name: &&String| {
            let text = self.files().read(&self.wal_dir().join(name)).ok().flatten();
            text.is_some_and(|text| !text.to_lowercase().contains(OWN_LABEL))
        };
        let mut backups = listing.names.iter().rev().filter(|name| name.ends_with(".backup"));
        SegmentId::parse(backups.find(is_real)?.get(..24)?, listing.segment_bytes)
    }

    /// Returns the status of each file that has one. A long backlog consists of segments of the
    /// server's `timeline`, so their status files are not examined.
    fn statuses(&self, timeline: u32) -> Result<BTreeMap<String, Status>, Problem> {
        let (mut found, prefix) = (BTreeMap::new(), format!("{timeline:08X}"));
        // The entries are sorted, so a `.ready` file overrides a `.done` file.
        for path in self.files().entries(&self.status_dir())? {
            let (name, status) = match name_of(&path).rsplit_once('.') {
                Some((name, "done")) => (name, Status::Done),
                Some((name, "ready")) if name.len() == 24 && name.starts_with(&prefix) => {
                    (name, Status::Ready)
                }
                Some((name, "ready")) => (name, self.request_in(&path)),
                _ => continue,
            };
            found.insert(name.to_owned(), status);
        }
        Ok(found)
    }

    /// Returns who has created a `.ready` file. PostgreSQL's are empty.
    fn request_in(&self, path: &Path) -> Status {
        let has_content = self.files().at(path, || fs::metadata(path)).is_ok_and(|it| it.len() > 0);
        if has_content { Status::Requested } else { Status::Ready }
    }

    fn kind_of(&self, name: &str, status: Status, segment_bytes: u64) -> Result<Kind, Problem> {
        if let Some(timeline) = timeline_history::file_number(name) {
            let text = if status == Status::Ready { self.history_text(timeline)? } else { None };
            let is_placeholder = text.is_some_and(|text| timeline_history::is_placeholder(&text));
            return Ok(Kind::History { timeline, is_placeholder });
        }
        Ok(match SegmentId::parse(name, segment_bytes) {
            Some(id) => Kind::Segment(id),
            None if name.ends_with(".partial") => Kind::Partial { is_name_in_archive: false },
            None => Kind::Backup,
        })
    }

    /// Gives a file the status file with this `extension`, unless its status is no longer `listed`.
    fn replace_status(&self, name: &str, listed: Status, extension: &str) -> Result<(), Problem> {
        let (files, ready) = (self.files(), self.status_path(name, "ready"));
        // A running server renames `.ready` to `.done`, and removes a segment before its `.done`
        // file. The order of these checks therefore misses neither change.
        if files.exists(&ready)? {
            let is_unchanged = listed == Status::Requested || listed == self.request_in(&ready);
            return if is_unchanged { self.rename_status_file(name) } else { Ok(()) };
        }
        let is_missing = listed == Status::Missing
            && !files.exists(&self.status_path(name, "done"))?
            && files.exists(&self.wal_dir().join(name))?;
        if is_missing { files.write(&self.status_path(name, extension), "") } else { Ok(()) }
    }
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::write_segment;
    use surus_pure::postgres::wal::timeline_history::PLACEHOLDER_HISTORY;

    fn write(server: &Server, path: &str, text: &str) {
        fs::write(server.wal().wal_dir().join(path), text).expect("written");
    }

    async fn update(server: &Server, role: Role, timeline: Option<u32>) -> Vec<String> {
        let listing = server.list_wal(role, timeline).await.expect("pg_wal is readable");
        server.update_status_files(&listing, &Progress::default()).await.expect("updated");
        server.wal().waiting_for_archive().expect("pg_wal is readable")
    }

    /// Such a segment would never be archived if its server lost power and then became a standby. A
    /// bad block in the WAL must prevent neither a rewind nor a new copy.
    #[tokio::test]
    async fn completed_segment_without_status_file_is_requested() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let waiting = async || update(&server, Role::FormerPrimary, None).await;
        assert_eq!(waiting().await, [""; 0], "there is no WAL");
        let names = [1, 2, 3, 4, 5].map(|number| write_segment(&server, number));
        fs::create_dir(server.wal().wal_dir().join("000000010000000000000006")).expect("mkdir");
        assert_eq!(waiting().await, [""; 0], "the server does not archive");
        for (name, end) in [(&names[1], "done"), (&names[2], "ready")] {
            write(&server, &format!("archive_status/{name}.{end}"), "");
        }
        assert_eq!(waiting().await, names[2..4], "the last segment is not complete");
    }

    #[tokio::test]
    async fn copy_has_no_requests_of_its_source() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let names = [1, 2, 3, 4].map(|number| write_segment(&server, number));
        write(&server, &format!("archive_status/{}.ready", names[1]), "surus\n");
        write(&server, &format!("archive_status/{}.ready", names[2]), "");
        assert_eq!(update(&server, Role::Copy, None).await, [""; 0]);
        let is_done = names.map(|name| server.wal().status_path(&name, "done").exists());
        assert_eq!(is_done, [true, true, true, false]);
    }

    #[tokio::test]
    async fn standby_archives_neither_placeholder_nor_incomplete_segment() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let [complete, cut] = [1, 2].map(|number| write_segment(&server, number));
        write(&server, "00000002.history", PLACEHOLDER_HISTORY);
        for name in [&complete, &cut, "00000002.history", "00000003.history"] {
            write(&server, &format!("archive_status/{name}.ready"), "");
        }
        assert_eq!(update(&server, Role::Standby, Some(3)).await.len(), 4, "no history is known");
        write(&server, "00000003.history", "1\t0/20000A0\tno reason\n");
        assert_eq!(update(&server, Role::Standby, Some(3)).await, ["00000003.history", &complete]);
    }

    #[tokio::test]
    async fn copy_for_a_replica_is_no_backup() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        for (number, label) in [(1, "weekly"), (2, "Surus replica"), (3, "surus delta")] {
            let name = format!("{}.00000028.backup", write_segment(&server, number));
            write(&server, &name, &format!("LABEL: {label}\n"));
        }
        let listing = server.list_wal(Role::Primary, Some(1)).await.expect("pg_wal is readable");
        assert_eq!(server.wal().last_backup(&listing), Some(SegmentId { timeline: 1, number: 1 }));
    }
}
