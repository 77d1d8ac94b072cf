//! Reads files from the archive through restore_command, as PostgreSQL does during recovery.
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;

use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::process::command::Program;
use crate::postgres::recovery::timelines::name;
use surus_pure::cluster::facts::wait::CommandKind;
use surus_pure::node::source_check::archive::Answer;
use surus_pure::node::standby::recovery_timeline::History;
use surus_pure::postgres::wal::archived::{Archived, compare, identifier_in};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::{
    Segment, expand_archive_command, file_name, timeline_history, without_restartpoint,
};
use surus_pure::problem::{Problem, problem};

/// The highest exit code with which restore_command reports a missing file.
const NOT_FOUND_CODE_MAX: i32 = 125;
/// Numbers the temporary files, because fetches may overlap.
static FETCHES: AtomicU64 = AtomicU64::new(0);

/// Removes the temporary file of a fetch that is canceled, for example by a promotion.
struct Leftover(Option<(Server, PathBuf)>);

impl Drop for Leftover {
    fn drop(&mut self) {
        if let (Some((server, path)), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn_blocking(move || server.files().remove(&path));
        }
    }
}

impl Server {
    /// Returns the archive's history file of `timeline`, or `None` if the command does not provide
    /// it. The file of that name in pg_wal is not changed.
    ///
    /// # Errors
    /// Returns an error if the command cannot be run, is killed or times out.
    pub(crate) async fn fetch_history(
        &self,
        command: &str,
        timeline: u32,
        timeout: Duration,
    ) -> Result<Option<String>, Problem> {
        let read = |server: &Server, path: &Path| server.files().read(path);
        Ok(self.fetch_from_archive(command, &name(timeline), timeout, read).await?.ok())
    }

    /// Returns the error of the restore `command` if it does not provide the WAL file `segment`.
    ///
    /// # Errors
    /// Returns an error if the command cannot be run, is killed or times out.
    pub(crate) async fn restore_error(
        &self,
        command: &str,
        segment: &str,
        timeout: Duration,
    ) -> Result<Option<Problem>, Problem> {
        let exists =
            |server: &Server, path: &Path| server.files().exists(path).map(|it| it.then_some(()));
        Ok(self.fetch_from_archive(command, segment, timeout, exists).await?.err())
    }

    /// Returns the system identifier in the archive's `segment`, or `None` if the restore `command`
    /// provides no segment with a header.
    ///
    /// # Errors
    /// Returns an error if the command cannot be run, is killed or times out.
    pub(crate) async fn archived_identifier(
        &self,
        command: &str,
        segment: &str,
        timeout: Duration,
    ) -> Result<Option<String>, Problem> {
        let read = |server: &Server, path: &Path| {
            identifier_in(&server.wal(), &path.file_name().unwrap_or_default().to_string_lossy())
        };
        let found = self.fetch_from_archive(command, segment, timeout, read).await?;
        Ok(found.ok().filter(|identifier| *identifier != 0).map(|it| it.to_string()))
    }

    /// Returns true if the restore `command` provides the same bytes as the file `name` in `dir`.
    ///
    /// # Errors
    /// Returns an error if the command cannot be run, is killed or times out.
    pub(crate) async fn has_identical(
        &self,
        command: &str,
        (dir, name): (&Path, &str),
        timeout: Duration,
    ) -> Result<bool, Problem> {
        let local = dir.join(name);
        let compare = move |server: &Server, path: &Path| {
            let is_fetched = server.files().exists(path)?;
            is_fetched.then(|| server.wal().are_equal(&local, path)).transpose()
        };
        Ok(self.fetch_from_archive(command, name, timeout, compare).await? == Ok(true))
    }

    /// Requests a history file or a segment with the restore `command`, and discards the file.
    pub(crate) async fn sample_archive(
        &self,
        command: &str,
        file: &str,
        timeout: Duration,
    ) -> Answer {
        let examine: fn(&Server, &Path) -> _ = match timeline_history::file_number(file) {
            Some(_) => |server, path| server.files().read(path),
            None => |server, path| server.files().exists(path).map(|it| it.then(String::new)),
        };
        let fetched = self.fetch_from_archive(command, file, timeout, examine).await;
        fetched.map_or_else(Answer::Failed, |it| it.map_or_else(Answer::Missing, Answer::Found))
    }

    /// Returns an archived file that shows later WAL on this stopped server's timeline. That is the
    /// last local segment, the next one, or the history of a timeline that has forked later.
    ///
    /// # Errors
    /// Returns an error if the restore `command` gives no answer, or if the archive has the WAL of
    /// another history.
    pub(crate) async fn later_archived_file(
        &self,
        command: &str,
        timeout: Duration,
    ) -> Result<Option<String>, Problem> {
        let identifier = self.control_summary().await?.system_identifier;
        let (_, last) = self.last_own_segment().await?.ok_or("pg_wal contains no WAL segment")?;
        let next = Segment { begin: last.end, end: Lsn(last.end.0 + last.bytes()), ..last };
        for segment in [last, next] {
            let file = file_name(segment.timeline, segment.begin, segment.bytes());
            let identifier = identifier.clone();
            let examine = move |server: &Server, path: &Path| {
                let fetched = path.file_name().unwrap_or_default().to_string_lossy();
                compare(&server.wal(), segment, &fetched, &identifier).map(Some)
            };
            match self.fetch_from_archive(command, &file, timeout, examine).await? {
                Ok(Archived::Later) => return Ok(Some(file)),
                Ok(Archived::Conflicting) => {
                    return Err(problem!("the archived segment {file} belongs to another history"));
                }
                Ok(Archived::Contained) | Err(_) => {}
            }
        }
        let child = last.timeline + 1;
        let Some(text) = self.fetch_history(command, child, timeout).await? else {
            return Ok(None);
        };
        let (switches, (timeline, end)) =
            (timeline_history::parse(&text)?, self.stored_position().await?);
        // The replay of a segment switch moves a server to the end of that segment.
        let is_later = |at: Lsn| at > end && at != last.end;
        Ok(switches
            .iter()
            .any(|it| it.timeline == timeline && is_later(it.at))
            .then(|| name(child)))
    }

    /// Fetches `file` to a temporary path, and returns what `examine` finds there. The inner error
    /// is that of a command that does not provide the file.
    async fn fetch_from_archive<T: Send + 'static>(
        &self,
        command: &str,
        file: &str,
        timeout: Duration,
        examine: impl FnOnce(&Server, &Path) -> Result<Option<T>, Problem> + Send + 'static,
    ) -> Result<Result<T, Problem>, Problem> {
        // PostgreSQL removes files with this prefix after a crash.
        let path = format!("pg_wal/xlogtemp.fetched{}", FETCHES.fetch_add(1, Ordering::Relaxed));
        let command = without_restartpoint(command);
        let command = expand_archive_command(&command, &path, file);
        let script = format!("cd \"$1\" && rm -f {path} || exit 126\nshift\n{command}");
        let program = Program::new("/bin/sh", &self.state_dir, self.run_as.as_ref());
        let program = program.args(["-c", &script, "sh"]).arg(&self.data_dir).timeout(timeout);
        let program = program.reported_as(CommandKind::Other, "restore_command");
        let mut leftover = Leftover(Some((self.clone(), self.data_dir.join(&path))));
        let output = program.run_any(&mut |_, _| true).await;
        leftover.0.take();
        let (server, path) = (self.clone(), self.data_dir.join(path));
        let take = move || {
            let found = examine(&server, &path);
            server.files().remove(&path).and(found)
        };
        let (found, output) = (blocking(take).await?, output?);
        let failure = output.failure("restore_command");
        match output.code {
            0 => Ok(found?.ok_or(failure)),
            1..=NOT_FOUND_CODE_MAX => Ok(Err(failure)),
            _ => Err(failure),
        }
    }

    /// Returns the history of timeline `own`, if there is one, and the consecutive histories after
    /// it. PostgreSQL searches the same files for the latest timeline. `timeout` applies to each
    /// run of the restore `command`.
    pub(crate) async fn histories_from(
        &self,
        own: u32,
        command: Option<&str>,
        timeout: Duration,
    ) -> Result<Vec<History>, Problem> {
        let mut found = Vec::new();
        for timeline in own.max(2)..u32::MAX {
            let archived = match command {
                Some(command) => self.fetch_history(command, timeline, timeout).await?,
                None => None,
            };
            let is_archived = archived.is_some();
            let text = if is_archived { archived } else { self.read_history(timeline).await? };
            match text.map(|text| timeline_history::parse(&text).unwrap_or_default()) {
                Some(switches) => found.push(History { timeline, switches, is_archived }),
                None if timeline > own => break,
                None => {}
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn histories_are_read_from_archive_before_pg_wal() {
        let dir = tempfile::tempdir().expect("a directory");
        let (server, timeout) = (Server::example(dir.path()), Duration::from_secs(60));
        let wal = server.wal().wal_dir();
        for (place, timeline) in [(dir.path(), 2), (&wal, 2), (&wal, 3), (dir.path(), 5)] {
            fs::write(place.join(name(timeline)), "1\t0/3\ta\n").expect("written");
        }
        let files = fs::read_dir(&wal).expect("pg_wal exists").count();
        let command = format!("cp {}/%f %p", dir.path().display());
        let found = server.histories_from(1, Some(&command), timeout).await.expect("readable");
        let found: Vec<_> = found.iter().map(|it| (it.timeline, it.is_archived)).collect();
        assert_eq!(found, [(2, true), (3, false)]);
        assert_eq!(fs::read_dir(&wal).expect("pg_wal exists").count(), files);
        let killed = server.fetch_history("kill -9 $$", 2, timeout).await;
        assert!(killed.is_err(), "a failed check does not mean that the file is absent");
    }
}
