//! Archives the timeline history files after a promotion, including those of skipped timeline IDs.
//!
//! In the archive, the placeholder of a skipped ID would be mistaken for the newest timeline while
//! the leader's history is missing. Each skipped ID is therefore archived as a copy of the leader's
//! history up to that ID, and only after the leader's own history has been archived. A reader that
//! finds one of these files thus finds the complete history.
use std::ops::Range;
use std::time::{Duration, Instant};

use super::archiver::ArchiveState;
use crate::os::procfs::blocking;
use crate::postgres::recovery::timelines::{file, name};
use crate::postgres::{Server, Wal};
use surus_pure::postgres::wal::history_offers::{Answer, Archive, Offers};
use surus_pure::postgres::wal::timeline_history::{
    self, PLACEHOLDER_HISTORY, before, is_placeholder,
};
use surus_pure::problem::Problem;

/// Number of history files that are written to pg_wal per lock acquisition. All other changes to
/// the data directory wait for that lock, as do commits that need a new synchronous_standby_names.
const HISTORY_BATCH_SIZE: u32 = 16;
/// Maximum number of missing files that are reported.
const REPORTED_MAX: usize = 8;
/// Timeout for one run of archive_command on a file of a few lines.
const ARCHIVE_COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// The same timeout for archive_library. Both begin again whenever the archiver completes a file.
const LIBRARY_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of archiving the histories below the leader's timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryArchiving {
    /// The leader's own history has not been archived yet.
    NotYet,
    /// The archive has all histories, or this server does not archive.
    Whole,
    /// The leader's own history is missing from pg_wal. PostgreSQL needs it for every base backup.
    Lost,
    /// The timeline IDs whose histories could not be archived, and the last error.
    Lacks(Vec<u32>, String),
}

const ARCHIVING_QUERY: &str = "SELECT pg_catalog.current_setting('archive_mode'), \
    pg_catalog.current_setting('archive_library', true), \
    pg_catalog.current_setting('archive_command')";

/// The archiving method of a running server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Archiving {
    Off,
    /// Archiving is enabled without a command or library, so WAL accumulates.
    Waiting,
    /// archive_library, which only the server itself can call.
    Library,
    Command(String),
}

impl Server {
    /// Returns the archiving method of the running server according to its settings.
    pub async fn archiving(&self) -> Result<Archiving, Problem> {
        let rows = self.session("Surus archive").await?.rows(ARCHIVING_QUERY).await?;
        let row = rows.first().ok_or("PostgreSQL did not report its archive settings")?;
        let text = |column: usize| row.get(column).unwrap_or_default();
        Ok(match (text(0), text(1), text(2)) {
            ("off", ..) => Archiving::Off,
            (_, "", "" | "(disabled)") => Archiving::Waiting,
            (_, "", command) => Archiving::Command(command.to_owned()),
            _ => Archiving::Library,
        })
    }

    /// Archives the histories below `timeline`, on which this server is the primary, so that
    /// recovery from any older backup can reach it. Also writes missing histories to pg_wal for
    /// replicas.
    ///
    /// Skips the files that `restore_command` finds. Such a file may belong to another server,
    /// whose WAL would be unusable if it were replaced. `complete_to` is the timeline of a leader
    /// that is known to have finished this work.
    pub async fn archive_histories_up_to(
        &self,
        timeline: u32,
        archiving: &Archiving,
        restore_command: Option<&str>,
        complete_to: Option<u32>,
    ) -> Result<HistoryArchiving, Problem> {
        self.withdraw_stale_requests().await?;
        let Some(own) = self.read_history(timeline).await? else {
            return Ok(HistoryArchiving::Lost);
        };
        let parents = timeline_history::parse(&own)?;
        for first in (2..timeline).step_by(HISTORY_BATCH_SIZE as usize) {
            let numbers = first..timeline.min(first + HISTORY_BATCH_SIZE);
            let (server, lineage) = (self.clone(), own.clone());
            self.held
                .changing(move || {
                    server.wal().write_missing_histories(numbers, (timeline, &lineage))
                })
                .await??;
        }
        let state = self.archive_state(&name(timeline)).await?;
        let is_ancestor = |number: u32| parents.iter().any(|switch| switch.timeline == number);
        match archiving {
            Archiving::Off => return Ok(HistoryArchiving::Whole),
            _ if state == ArchiveState::Waiting => return Ok(HistoryArchiving::NotYet),
            Archiving::Waiting => return Ok(HistoryArchiving::NotYet),
            Archiving::Command(_) | Archiving::Library => {}
        }
        // PostgreSQL skips the history if archiving was off when the timeline started.
        if state != ArchiveState::Archived
            && let Err(problem) = self.archive_by(archiving, timeline).await
        {
            // Without the leader's history, a reader would mistake a skipped ID for the newest
            // timeline.
            let skipped = (2..timeline).filter(|number| !is_ancestor(*number));
            let missing = std::iter::once(timeline).chain(skipped).take(REPORTED_MAX).collect();
            return Ok(HistoryArchiving::Lacks(missing, problem.into()));
        }
        // restore_command may read a different archive, which would lack the leader's history.
        let mut reader = restore_command;
        if let Some(command) = reader.filter(|_| timeline > 2) {
            let fetched = self.fetch_history(command, timeline, ARCHIVE_COMMAND_TIMEOUT).await;
            reader = reader.filter(|_| fetched.is_ok_and(|text| text.as_ref() == Some(&own)));
        }
        let is_library = *archiving == Archiving::Library;
        let archive = Archive { complete_to, is_readable: reader.is_some(), is_library };
        let offers = Offers::new(timeline, &parents, archive);
        self.archive_older_histories(offers, &own, archiving, reader).await
    }

    /// Archives the histories below the leader's `own`. `reader` is a restore_command that is known
    /// to read the same archive.
    async fn archive_older_histories(
        &self,
        mut offers: Offers,
        own: &str,
        archiving: &Archiving,
        reader: Option<&str>,
    ) -> Result<HistoryArchiving, Problem> {
        let (parents, mut last_error) = (timeline_history::parse(own)?, String::new());
        while let Some(number) = offers.next_id() {
            let started = Instant::now();
            let is_ancestor = parents.iter().any(|switch| switch.timeline == number);
            let mut error = String::new();
            let answer = if self.is_history_archived(number, reader).await? {
                Answer::Present
            } else if let Err(problem) =
                self.archive_history(archiving, (number, is_ancestor), own).await
            {
                error = problem.into();
                Answer::Rejected
            } else {
                Answer::Accepted
            };
            offers.record(answer, started.elapsed().as_millis() as u64);
            if offers.missing().last() == Some(&number) {
                last_error = error;
            }
        }
        Ok(match offers.missing() {
            [] => HistoryArchiving::Whole,
            missing => HistoryArchiving::Lacks(missing.to_vec(), last_error),
        })
    }

    /// Returns true if this server has archived the history of `timeline`, or `reader` finds it.
    async fn is_history_archived(
        &self,
        timeline: u32,
        reader: Option<&str>,
    ) -> Result<bool, Problem> {
        if self.is_archived_on_request(&name(timeline)).await? {
            return Ok(true);
        }
        let Some(command) = reader else { return Ok(false) };
        Ok(self.fetch_history(command, timeline, ARCHIVE_COMMAND_TIMEOUT).await?.is_some())
    }

    /// Archives one history file. For a skipped ID, which is not an ancestor of the current
    /// timeline, the placeholder is replaced with the leader's history only while archive_command
    /// runs.
    async fn archive_history(
        &self,
        archiving: &Archiving,
        (number, is_ancestor): (u32, bool),
        own: &str,
    ) -> Result<(), Problem> {
        let (path, lineage) = (file(&self.wal().wal_dir(), number), before(own, number));
        // A daemon that exited during archiving may have left the leader's history in the file.
        let is_skipped = |text: String| is_placeholder(&text) || !is_ancestor && text == lineage;
        if !self.read_history(number).await?.is_none_or(is_skipped) {
            return self.archive_by(archiving, number).await;
        }
        let (to, server) = (path.clone(), self.clone());
        self.held.changing(move || server.files().write(&to, &lineage)).await??;
        let archived = self.archive_by(archiving, number).await;
        let server = self.clone();
        self.held.changing(move || server.files().write(&path, PLACEHOLDER_HISTORY)).await??;
        // A replica may have archived the placeholder. It is harmless beside the leader's history.
        if archived.is_err() && self.archive_mode().await.is_ok_and(|mode| mode == "always") {
            return self.archive_by(archiving, number).await;
        }
        archived
    }

    /// Like [`Server::history_text`], but on a blocking thread, because the disk of a running
    /// server may hang.
    pub(super) async fn read_history(&self, timeline: u32) -> Result<Option<String>, Problem> {
        let server = self.clone();
        blocking(move || server.wal().history_text(timeline)).await?
    }

    /// Archives the history file of a timeline as it is in pg_wal, and marks it as archived.
    ///
    /// A running server's archiver runs archive_command, so that two runs never overlap.
    async fn archive_by(&self, archiving: &Archiving, number: u32) -> Result<(), Problem> {
        let file = name(number);
        let Archiving::Command(command) = archiving else {
            return self.archive_by_server(&file, LIBRARY_TIMEOUT).await;
        };
        match self.postmaster_handle().await? {
            Some(_) => self.archive_by_server(&file, ARCHIVE_COMMAND_TIMEOUT).await,
            None => self.archive_by_command(command, &file, ARCHIVE_COMMAND_TIMEOUT).await,
        }
    }
}

impl Wal<'_> {
    /// Writes the missing histories in `numbers` to pg_wal. A replica on an old timeline requests
    /// each history up to the current one, and stops at the first that is missing.
    fn write_missing_histories(
        &self,
        numbers: Range<u32>,
        (timeline, own): (u32, &str),
    ) -> Result<(), Problem> {
        // Since the lock was last held, the data may have been rewound and have reached this
        // timeline through a different history.
        if self.history_text(timeline)?.as_deref() != Some(own) {
            return Ok(());
        }
        let parents = timeline_history::parse(own)?;
        let files = self.files();
        for number in numbers {
            if files.exists(&file(&self.wal_dir(), number))? {
                continue;
            }
            let is_ancestor = parents.iter().any(|switch| switch.timeline == number);
            let text =
                if is_ancestor { before(own, number) } else { PLACEHOLDER_HISTORY.to_owned() };
            files.write(&file(&self.wal_dir(), number), &text)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
