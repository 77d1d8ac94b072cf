//! Files that the running server archives by its own archiver: no other program can call its archive_library.
//!
//! The archiver takes histories first, then the oldest segment, and nothing before that is taken. So what it refuses is
//! withdrawn; by the next life of the daemon, or the next start, where this one had no time for it.
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Pause between two looks for a file that waits.
const STEP: Duration = Duration::from_millis(20);
/// Content of our notes that a file waits. PostgreSQL's own are empty.
const OURS: &str = "surus\n";
/// Held while the archiver has a file of ours: other notes of ours are of an earlier life.
static GIVEN: Mutex<()> = Mutex::const_new(());
/// Name of a copy that is not complete yet. PostgreSQL removes such a file when it starts.
const DRAFT: &str = "xlogtemp.surus";
const WRITTEN: &str = "SELECT pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_lsn())";

/// A file's way into the archive, by PostgreSQL's notes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArchiveState {
    /// Nothing is noted.
    Unknown,
    Waiting,
    Archived,
}

impl Server {
    /// Has the running server archive a file of pg_wal within `at_most`, which is to be longer than PostgreSQL's three
    /// tries, one a second. What the library refuses is withdrawn.
    ///
    /// # Errors
    /// No server runs, or the library does not take the file.
    pub(crate) async fn archive_by_server(
        &self,
        file: &str,
        at_most: Duration,
    ) -> Result<(), Problem> {
        let _given = GIVEN.lock().await;
        let (server, name) = (self.clone(), file.to_owned());
        self.held.changing(move || server.ask_archiver(&name)).await??;
        let taken = self.until_taken(file, at_most).await;
        if taken.is_err() {
            let (server, name) = (self.clone(), file.to_owned());
            self.held.changing(move || server.withdraw(&name)).await??;
            // After three refusals the archiver rests for a minute.
            self.reload().await.ok();
        }
        taken
    }

    /// As [`Server::archive_by_server`], for a file that is kept beside the data of a primary. A segment that is gone
    /// from pg_wal is put back, until PostgreSQL's next checkpoints remove it.
    ///
    /// # Errors
    /// Also, the server is a standby, or has not written as far yet, or has no room; or pg_wal still has another file
    /// of that name; or it is a history, whose number may be that of another one.
    pub(crate) async fn archive_kept_by_server(
        &self,
        file: &str,
        at_most: Duration,
    ) -> Result<(), Problem> {
        let written = self.session("Surus archive").await?.value(WRITTEN).await?;
        // PostgreSQL would take a later segment for one that it had set aside for its next WAL.
        if file.ends_with(".history") || written.is_none_or(|written| *file >= *written) {
            return Err(problem!("{file} is not of the WAL that this server has written"));
        }
        let (server, name) = (self.clone(), file.to_owned());
        self.held.changing(move || server.return_kept(&name)).await??;
        self.archive_by_server(file, at_most).await
    }

    /// Withdraws what an earlier life of the daemon has left to the archiver of the running server.
    ///
    /// # Errors
    /// The notes cannot be read, or one cannot be removed.
    pub(crate) async fn withdraw_left(&self) -> Result<(), Problem> {
        let _none_is_given = GIVEN.lock().await;
        let server = self.clone();
        if self.held.changing(move || server.withdraw_all()).await?? {
            self.reload().await.ok();
        }
        Ok(())
    }

    /// The same while no server runs, or none is to be woken; false where nothing was left. Blocks.
    pub(crate) fn withdraw_all(&self) -> Result<bool, Problem> {
        let mut left = self.waiting_for_archive()?;
        left.retain(|file| {
            let note = self.archive_note(file, "ready");
            self.files().at(&note, || fs::metadata(&note)).is_ok_and(|meta| meta.len() > 0)
        });
        left.iter().try_for_each(|file| self.withdraw(file))?;
        Ok(!left.is_empty())
    }

    /// A file's way into the archive, as it is noted now.
    pub(crate) async fn archive_state(&self, file: &str) -> Result<ArchiveState, Problem> {
        let (server, file) = (self.clone(), file.to_owned());
        blocking(move || {
            let is_noted = |end: &str| server.files().is_there(&server.archive_note(&file, end));
            Ok(match is_noted("ready")? {
                true => ArchiveState::Waiting,
                false if is_noted("done")? => ArchiveState::Archived,
                false => ArchiveState::Unknown,
            })
        })
        .await?
    }

    /// Waits until the archiver has noted that it took the file. A reload wakes it.
    async fn until_taken(&self, file: &str, at_most: Duration) -> Result<(), Problem> {
        self.reload().await?;
        let begun = Instant::now();
        loop {
            match self.archive_state(file).await? {
                ArchiveState::Archived => return Ok(()),
                ArchiveState::Unknown => {
                    return Err("its note is gone: PostgreSQL may have been started anew".into());
                }
                ArchiveState::Waiting if begun.elapsed() > at_most => {
                    return Err("archive_library does not take it: see PostgreSQL's log".into());
                }
                ArchiveState::Waiting => tokio::time::sleep(STEP).await,
            }
        }
    }

    fn archive_note(&self, file: &str, end: &str) -> PathBuf {
        self.status_dir().join(format!("{file}.{end}"))
    }

    fn ask_archiver(&self, file: &str) -> Result<(), Problem> {
        self.withdraw_all()?;
        // PostgreSQL may remove a segment that has this note, whatever else is noted.
        self.files().remove(&self.archive_note(file, "done"))?;
        self.files().write(&self.archive_note(file, "ready"), OURS)
    }

    fn withdraw(&self, file: &str) -> Result<(), Problem> {
        match file.ends_with(".history") {
            true => self.files().remove(&self.archive_note(file, "ready")),
            // PostgreSQL itself would give a segment without any note to its archiver.
            false => self.note_archived(file),
        }
    }

    fn return_kept(&self, file: &str) -> Result<(), Problem> {
        let wal = self.data_dir.join("pg_wal");
        let (kept, draft, place) =
            (self.unarchived_dir().join(file), wal.join(DRAFT), wal.join(file));
        if self.files().is_there(&place)? {
            // That one would be archived, and the kept one removed for it.
            return match self.are_equal(&kept, &place)? {
                true => Ok(()),
                false => Err(problem!("it waits until the other {file} in pg_wal is gone")),
            };
        }
        let bytes = self.files().at(&kept, || fs::metadata(&kept)).map_or(0, |meta| meta.len());
        self.has_room_beside(&wal, bytes, true)?;
        let copied = self.files().by_account(|| {
            fs::copy(&kept, &draft)?;
            fs::rename(&draft, &place)
        });
        copied.context(format_args!("{file} could not be put back into pg_wal"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::Process;

    /// PostgreSQL archived its own in place of the kept one, which was removed for that. Promise P4.
    #[test]
    fn a_kept_segment_is_no_other_one_of_its_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let (server, name) = (Server::example(dir.path()), "000000010000000000000001");
        fs::create_dir(server.unarchived_dir()).expect("mkdir");
        fs::write(server.unarchived_dir().join(name), "kept").expect("written");
        for (present, is_same) in [("kept", true), ("another", false)] {
            fs::write(server.data_dir.join("pg_wal").join(name), present).expect("written");
            assert_eq!(server.return_kept(name).is_ok(), is_same);
        }
    }

    /// Without it a restore to `latest` ended before each skipped number. One that stays refused keeps all WAL waiting.
    #[tokio::test]
    async fn a_file_is_taken_by_the_server_or_withdrawn() {
        let takes = "mv a.history.ready a.history.done";
        for (at_a_reload, limit_ms, is_taken) in [(takes, 20_000, true), (":", 50, false)] {
            let dir = tempfile::tempdir().expect("a directory");
            let server = Server::example(dir.path());
            let script = format!(
                "trap '(cd pg_wal/archive_status; {at_a_reload})' HUP\nwhile :; do sleep 0.01; done"
            );
            let _running = Process::start(&server, "postgres", &script);
            let limit = Duration::from_millis(limit_ms);
            let taken = server.archive_by_server("a.history", limit).await;
            assert_eq!(taken.is_ok(), is_taken, "{taken:?}");
            let is_there = |end: &str| {
                server.data_dir.join(format!("pg_wal/archive_status/a.history.{end}")).exists()
            };
            assert_eq!((is_there("ready"), is_there("done")), (false, is_taken));
        }
    }
}
