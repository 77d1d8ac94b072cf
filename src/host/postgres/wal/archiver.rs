//! Requests the archiving of files with `.ready` files, as PostgreSQL does. Only the server's
//! archiver can call archive_library, and an asynchronous archive_command ignores other files.
//! The archiver also runs one command at a time, which a command with a temporary file may need.
//!
//! The archiver handles history files first and then the oldest segment, and does not continue
//! until that file is archived. A request that the archive rejects is therefore withdrawn. If this
//! daemon exits first, the next run of the daemon or the next server start withdraws it.
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::sync::Mutex;

use crate::os::procfs::blocking;
use crate::postgres::client::session::literal;
use crate::postgres::recovery::timelines;
use crate::postgres::{Server, Wal};
use surus_pure::postgres::wal;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Polling interval for a file that is waiting to be archived.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum wait for the end of the archiver's current command.
const ARCHIVER_WAIT: Duration = Duration::from_secs(10);
/// Polling interval for a failure in `pg_stat_archiver`.
const FAILURE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After a failure, PostgreSQL makes two more attempts at one-second intervals.
const RETRIES_DURATION: Duration = Duration::from_secs(3);
/// Contents of the `.ready` files that Surus writes. PostgreSQL's are empty.
const OWN_STATUS_CONTENT: &str = "surus\n";
/// Contents of the `.done` file of a leader's history once all earlier histories are archived too.
const ALL_HISTORIES_CONTENT: &str = "surus\nall histories\n";
/// Held while the archiver has a request from this daemon. Any other `.ready` file written by Surus
/// is from an earlier run.
static REQUEST_LOCK: Mutex<()> = Mutex::const_new(());
/// Name of an incomplete copy. PostgreSQL removes such a file at startup.
const TEMPORARY_SEGMENT: &str = "xlogtemp.surus";
/// Returns NULL on a standby.
const CURRENT_SEGMENT_QUERY: &str = "SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery() \
    THEN pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_lsn()) END";

/// The archiving state of a file, according to PostgreSQL's status files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArchiveState {
    /// There is no status file.
    Unknown,
    Waiting,
    Archived,
}

impl Server {
    /// Asks the running server to archive a file in pg_wal. The request is withdrawn if the archive
    /// rejects the file, or if the archiver completes no file within `at_most`. That time should
    /// exceed PostgreSQL's three attempts at one-second intervals.
    ///
    /// # Errors
    /// Returns an error if no server is running or the server does not archive the file.
    pub(crate) async fn archive_by_server(
        &self,
        file: &str,
        at_most: Duration,
    ) -> Result<(), Problem> {
        let _request = REQUEST_LOCK.lock().await;
        self.request_archiving(file).await?;
        let archived = tokio::select! {
            archived = self.wait_until_archived(file, at_most) => archived,
            () = self.wait_until_rejected(file) => {
                Err("PostgreSQL could not archive the file; see its log".into())
            }
        };
        if archived.is_err() {
            let (server, name) = (self.clone(), file.to_owned());
            self.held.changing(move || server.wal().withdraw(&name)).await??;
            self.wait_for_archiver_command().await;
            // The archiver sleeps for a minute after three failures.
            self.wake_archiver().await.ok();
        }
        archived
    }

    /// Runs archive_command for a file of a stopped server while the file has a `.ready` file. An
    /// asynchronous archiver, such as pgBackRest with archive-async, rejects a file that has none.
    ///
    /// # Errors
    /// Returns an error if the command fails.
    pub(crate) async fn archive_by_command(
        &self,
        command: &str,
        file: &str,
        timeout: Duration,
    ) -> Result<(), Problem> {
        let _request = REQUEST_LOCK.lock().await;
        if self.archive_state(file).await? == ArchiveState::Waiting {
            // The request is PostgreSQL's own, and must not be withdrawn.
            return self.archive(command, file, timeout).await;
        }
        self.request_archiving(file).await?;
        let archived = self.archive(command, file, timeout).await;
        let (server, name, is_archived) = (self.clone(), file.to_owned(), archived.is_ok());
        let finish = move || match is_archived {
            true => server.wal().mark_archived_blocking(&name),
            false => server.wal().withdraw(&name),
        };
        self.held.changing(finish).await??;
        archived
    }

    /// Creates a `.ready` file, which the next start of the server withdraws.
    pub(super) async fn request_archiving(&self, file: &str) -> Result<(), Problem> {
        let (server, name) = (self.clone(), file.to_owned());
        self.held.changing(move || server.wal().request_archiving(&name)).await?
    }

    /// Returns the archive_mode of the running server: `off`, `on` or `always`.
    pub(crate) async fn archive_mode(&self) -> Result<String, Problem> {
        let mode = self.session("Surus archive").await?.value("SHOW archive_mode").await?;
        Ok(mode.unwrap_or_default())
    }

    /// Returns the PID of the server's archiver, if it has one.
    pub(crate) async fn archiver_pid(&self) -> Result<Option<i32>, Problem> {
        let server = self.clone();
        blocking(move || server.postmaster().process(is_archiver)).await?
    }

    /// Waits until the command that the server's archiver is running now, if any, has ended.
    async fn wait_for_archiver_command(&self) {
        let running = async || {
            let server = self.clone();
            let find = move || server.postmaster().child_of(is_archiver);
            blocking(find).await.ok()?.ok()?
        };
        let (Some(run), started) = (running().await, Instant::now()) else { return };
        while started.elapsed() < ARCHIVER_WAIT && running().await == Some(run) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns true if the file was archived at the request of Surus. An empty `.done` file proves
    /// nothing, because a standby creates one for each file that it receives.
    pub(crate) async fn is_archived_on_request(&self, file: &str) -> Result<bool, Problem> {
        Ok(self.read_done_file(file).await?.is_some_and(|it| it.starts_with(OWN_STATUS_CONTENT)))
    }

    /// Returns true if this server has archived all histories up to that of `timeline`.
    pub(crate) async fn has_archived_all_histories(&self, timeline: u32) -> Result<bool, Problem> {
        let content = self.read_done_file(&timelines::name(timeline)).await?;
        Ok(content.as_deref() == Some(ALL_HISTORIES_CONTENT))
    }

    /// Records that the archive has all histories up to that of `timeline`.
    pub(crate) async fn mark_all_histories_archived(&self, timeline: u32) -> Result<(), Problem> {
        let (server, done) =
            (self.clone(), self.wal().status_path(&timelines::name(timeline), "done"));
        self.held.changing(move || server.files().write(&done, ALL_HISTORIES_CONTENT)).await?
    }

    async fn read_done_file(&self, file: &str) -> Result<Option<String>, Problem> {
        let (server, done) = (self.clone(), self.wal().status_path(file, "done"));
        blocking(move || server.files().read(&done)).await?
    }

    /// Like [`Server::archive_by_server`], for a file that was preserved next to the data directory.
    /// A segment that is no longer in pg_wal is copied back, and PostgreSQL's next checkpoints
    /// remove it again.
    ///
    /// # Errors
    /// Also returns an error if:
    /// - the server has not yet reached the end of the segment;
    /// - there is not enough free space;
    /// - pg_wal still contains a different file with that name;
    /// - the file is a history file that pg_wal lacks, whose timeline ID may collide with another.
    pub(crate) async fn archive_preserved_by_server(
        &self,
        file: &str,
        at_most: Duration,
    ) -> Result<(), Problem> {
        if !self.may_restore_preserved(file).await? {
            return Err(problem!("{file} is not part of the WAL that this server has written"));
        }
        let (server, name) = (self.clone(), file.to_owned());
        self.held.changing(move || server.restore_preserved(&name)).await??;
        self.archive_by_server(file, at_most).await
    }

    /// Returns true if the running server neither writes nor replays a copy of this file in pg_wal.
    async fn may_restore_preserved(&self, file: &str) -> Result<bool, Problem> {
        let (server, path) = (self.clone(), self.wal().wal_dir().join(file));
        let is_in_wal = blocking(move || server.files().exists(&path)).await??;
        if file.ends_with(".history") {
            return Ok(is_in_wal);
        }
        match self.session("Surus archive").await?.value(CURRENT_SEGMENT_QUERY).await? {
            // PostgreSQL would mistake a later segment for one that it preallocated for future WAL.
            Some(written) => Ok(*file < *written),
            None if is_in_wal => Ok(true),
            None => {
                let control = self.control().await?;
                let restartpoint =
                    wal::file_name(control.timeline, control.checkpoint, control.wal_segment_bytes);
                // The segment number follows the timeline ID.
                Ok(*file < *restartpoint && file.get(8..) < restartpoint.get(8..))
            }
        }
    }

    /// Withdraws the requests that an earlier daemon run left for the running server's archiver.
    ///
    /// # Errors
    /// Returns an error if the status files cannot be read or removed.
    pub(crate) async fn withdraw_stale_requests(&self) -> Result<(), Problem> {
        let _no_request = REQUEST_LOCK.lock().await;
        let server = self.clone();
        if self.held.changing(move || server.wal().withdraw_all()).await?? {
            self.wake_archiver().await.ok();
        }
        Ok(())
    }

    /// Returns the current archiving state of a file.
    pub(crate) async fn archive_state(&self, file: &str) -> Result<ArchiveState, Problem> {
        let (server, file) = (self.clone(), file.to_owned());
        blocking(move || {
            let has_status = |extension: &str| {
                server.files().exists(&server.wal().status_path(&file, extension))
            };
            Ok(match has_status("ready")? {
                true => ArchiveState::Waiting,
                false if has_status("done")? => ArchiveState::Archived,
                false => ArchiveState::Unknown,
            })
        })
        .await?
    }

    /// Makes the archiver look for `.ready` files now instead of within a minute.
    pub(super) async fn wake_archiver(&self) -> Result<(), Problem> {
        let (postmaster, pid) = (self.running_postmaster().await?, self.archiver_pid().await?);
        match pid.map(|pid| postmaster.child(pid)).transpose()?.flatten() {
            Some(archiver) => archiver.signal(Signal::USR1).context("could not wake the archiver"),
            // A reload wakes an archiver that was not recognized, except on PostgreSQL 13.
            None => self.reload().await,
        }
    }

    /// Returns the names of the files that are waiting for the archiver.
    async fn archiver_queue(&self) -> Result<BTreeSet<String>, Problem> {
        let server = self.clone();
        Ok(BTreeSet::from_iter(blocking(move || server.wal().waiting_for_archive()).await??))
    }

    /// Wakes the archiver, and waits until it has marked the file as archived. The archiver first
    /// finishes the files of its last directory scan, so each of them extends the time.
    async fn wait_until_archived(&self, file: &str, at_most: Duration) -> Result<(), Problem> {
        self.wake_archiver().await?;
        let (mut queue, mut started) = (self.archiver_queue().await?, Instant::now());
        loop {
            match self.archive_state(file).await? {
                ArchiveState::Archived => return Ok(()),
                ArchiveState::Unknown => {
                    return Err(
                        "its archive status file has disappeared; PostgreSQL may have been \
                         restarted"
                            .into(),
                    );
                }
                ArchiveState::Waiting if started.elapsed() > at_most => {
                    let earlier = std::mem::replace(&mut queue, self.archiver_queue().await?);
                    if earlier.is_subset(&queue) {
                        return Err(problem!("PostgreSQL archived no file within {at_most:?}"));
                    }
                    started = Instant::now();
                }
                ArchiveState::Waiting => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Waits until the archiver has failed on the file, and has had time for its other attempts.
    async fn wait_until_rejected(&self, file: &str) {
        let started = Instant::now();
        let has_failed = async || {
            let session = self.session("Surus archive").await.ok()?;
            let (name, elapsed_ms) = (literal(file), started.elapsed().as_millis());
            let query = format!(
                "SELECT last_failed_wal = {name} AND last_failed_time > pg_catalog.now() - \
                 interval '{elapsed_ms} ms' FROM pg_catalog.pg_stat_archiver"
            );
            session.value(&query).await.ok()?
        };
        loop {
            tokio::time::sleep(FAILURE_POLL_INTERVAL).await;
            if has_failed().await.as_deref() == Some("t") {
                return tokio::time::sleep(RETRIES_DURATION).await;
            }
        }
    }

    fn restore_preserved(&self, file: &str) -> Result<(), Problem> {
        let wal = self.data_dir.join("pg_wal");
        let (preserved, temporary, destination) =
            (self.wal().unarchived_dir().join(file), wal.join(TEMPORARY_SEGMENT), wal.join(file));
        if self.files().exists(&destination)? {
            // Otherwise the file in pg_wal would be archived, and the preserved one removed.
            return match self.wal().are_equal(&preserved, &destination)? {
                true => Ok(()),
                false => Err(problem!(
                    "waiting until the different file named {file} is removed from pg_wal"
                )),
            };
        }
        let bytes =
            self.files().at(&preserved, || fs::metadata(&preserved)).map_or(0, |meta| meta.len());
        self.data().check_free_space_in(&wal, bytes, true)?;
        let copied = self.files().as_postgres_user(|| {
            fs::copy(&preserved, &temporary)?;
            fs::File::open(&temporary)?.sync_all()?;
            fs::rename(&temporary, &destination)
        });
        copied.context(format_args!("could not copy {file} back into pg_wal"))?;
        self.files().sync_dir(&wal)
    }
}

/// A cluster or role can have the same name. A colon or the client's address then follows it.
fn is_archiver(title: &str) -> bool {
    title.rsplit_once(": archiver").is_some_and(|(_, rest)| !rest.contains([':', '[', '(']))
}

impl Wal<'_> {
    /// Withdraws all of Surus's requests without waking the archiver. Returns false if there were
    /// none. This call blocks.
    pub(crate) fn withdraw_all(&self) -> Result<bool, Problem> {
        let mut left = self.waiting_for_archive()?;
        left.retain(|file| {
            let status_file = self.status_path(file, "ready");
            self.files()
                .at(&status_file, || fs::metadata(&status_file))
                .is_ok_and(|meta| meta.len() > 0)
        });
        left.iter().try_for_each(|file| self.withdraw(file))?;
        Ok(!left.is_empty())
    }

    pub(crate) fn status_path(&self, file: &str, extension: &str) -> PathBuf {
        self.status_dir().join(format!("{file}.{extension}"))
    }

    fn request_archiving(&self, file: &str) -> Result<(), Problem> {
        self.withdraw_all()?;
        // PostgreSQL may remove a segment with a `.done` file, even if it also has a `.ready` file.
        self.files().remove_durably(&self.status_path(file, "done"))?;
        self.files().write(&self.status_path(file, "ready"), OWN_STATUS_CONTENT)
    }

    fn withdraw(&self, file: &str) -> Result<(), Problem> {
        match file.ends_with(".history") {
            true => self.files().remove_durably(&self.status_path(file, "ready")),
            // PostgreSQL would archive a segment that has no status file.
            false => self.mark_archived_blocking(file),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::Process;

    #[actix::test]
    async fn status_file_of_0_10_0_shows_that_all_histories_are_archived() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let done = server.wal().status_path(&timelines::name(2), "done");
        fs::create_dir_all(done.parent().expect("a directory")).expect("mkdir");
        let sample = crate::testing::golden("0.10.0/markers").join("history.done");
        fs::copy(sample, done).expect("the sample exists");
        assert_eq!(server.has_archived_all_histories(2).await, Ok(true));
    }

    #[test]
    fn archiver_is_not_confused_with_cluster_or_role() {
        for (title, expected) in [
            ("postgres: archiver ", true),
            ("postgres: archiver: archiver failed on 00000002.history", true),
            ("postgres: archiver: checkpointer ", false),
            ("postgres: main: archiver shop [local] idle", false),
            ("postgres: main: archiver shop 127.0.0.1(40112) idle", false),
        ] {
            assert_eq!(is_archiver(title), expected, "{title}");
        }
    }

    /// Otherwise PostgreSQL would archive its own segment instead of the preserved one, which would
    /// then be removed. Promise P4.
    #[test]
    fn preserved_segment_is_not_confused_with_same_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let (server, name) = (Server::example(dir.path()), "000000010000000000000001");
        fs::create_dir(server.wal().unarchived_dir()).expect("mkdir");
        fs::write(server.wal().unarchived_dir().join(name), "kept").expect("written");
        for (present, is_same) in [("kept", true), ("another", false)] {
            fs::write(server.data_dir.join("pg_wal").join(name), present).expect("written");
            assert_eq!(server.restore_preserved(name).is_ok(), is_same);
        }
    }

    /// Without the history file, a restore to `latest` stops before each skipped timeline ID. A
    /// file that keeps being rejected would block the archiving of all WAL.
    #[tokio::test]
    async fn file_is_archived_by_server_or_withdrawn() {
        let takes = "mv a.history.ready a.history.done";
        for (at_a_reload, limit_ms, is_archived) in [(takes, 20_000, true), (":", 50, false)] {
            let dir = tempfile::tempdir().expect("a directory");
            let server = Server::example(dir.path());
            let script = format!(
                "trap '(cd pg_wal/archive_status; {at_a_reload})' HUP\nwhile :; do sleep 0.01; done"
            );
            let _running = Process::start(&server, "postgres", &script);
            let limit = Duration::from_millis(limit_ms);
            let archived = server.archive_by_server("a.history", limit).await;
            assert_eq!(archived.is_ok(), is_archived, "{archived:?}");
            let exists = |extension: &str| {
                server
                    .data_dir
                    .join(format!("pg_wal/archive_status/a.history.{extension}"))
                    .exists()
            };
            assert_eq!((exists("ready"), exists("done")), (false, is_archived));
        }
    }

    /// The archiver takes a history file first only if PostgreSQL itself has requested that file.
    #[tokio::test]
    async fn request_waits_while_archiver_completes_other_files() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        for number in 1..=20 {
            fs::write(server.wal().status_path(&format!("{number:024X}"), "ready"), "")
                .expect("written");
        }
        let takes = "for it in *.ready; do sleep 0.1; mv $it ${it%.ready}.done; done";
        let script =
            format!("trap '(cd pg_wal/archive_status; {takes})' HUP\nwhile :; do sleep 0.01; done");
        let _running = Process::start(&server, "postgres", &script);
        assert_eq!(server.archive_by_server("a.history", Duration::from_secs(1)).await, Ok(()));
    }
}
