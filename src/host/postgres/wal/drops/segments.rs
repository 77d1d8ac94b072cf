//! Copies the segments of this server's history into a scratch directory, from pg_wal or else from
//! the archive. All copies are named for timeline 1, because pg_waldump follows no timeline switch.
use std::fs::{self, File};
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path as FilePath, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;

use crate::os::fs::is_absent;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::process::command::Program;
use surus_pure::cluster::facts::wait::CommandKind;
use surus_pure::postgres::wal::continuity::Path;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::Switch;
use surus_pure::postgres::wal::{
    HEAD_BYTES, Segment, expand_archive_command, file_name, without_restartpoint,
};
use surus_pure::problem::{Problem, ResultExt, problem};

/// Backups and pg_rewind skip this directory, and PostgreSQL empties it when it starts.
const TEMPORARY_FILES: &str = "base/pgsql_tmp";
const FETCH_TIMEOUT: Duration = Duration::from_secs(600);
/// The highest exit code with which restore_command reports a missing file.
const NOT_FOUND_CODE_MAX: i32 = 125;
/// The offset of `xlp_sysid` in a segment.
const IDENTIFIER_AT: usize = 24;

/// The number of the latest search. A search continues when its client leaves, so a later one ends it.
static LATEST: AtomicU64 = AtomicU64::new(0);

pub(super) struct Segments {
    server: Server,
    restore_command: Option<String>,
    timeline: u32,
    history: Vec<Switch>,
    bytes: u64,
    system_identifier: String,
    search: u64,
    /// The scratch directory, relative to the data directory.
    dir: String,
}

impl Segments {
    pub async fn of(server: &Server, restore_command: Option<String>) -> Result<Segments, Problem> {
        let (control, timeline) = (server.control().await?, server.own_timeline().await?);
        let search = LATEST.fetch_add(1, Ordering::Relaxed) + 1;
        let dir = format!("{TEMPORARY_FILES}/pgsql_tmp.surus{search}");
        let (reader, path) = (server.clone(), server.data_dir.join(&dir));
        let prepare = move || {
            let create = || remove_dir(&path).and_then(|()| fs::create_dir_all(&path));
            reader.files().as_postgres_user(create).context(path.display())?;
            let history = reader.own_history(timeline)?.or_else(|| (timeline == 1).then(Vec::new));
            history.ok_or_else(|| problem!("pg_wal lacks the history of timeline {timeline}"))
        };
        Ok(Segments {
            server: server.clone(),
            restore_command,
            timeline,
            history: blocking(prepare).await??,
            bytes: control.wal_segment_bytes.max(1),
            system_identifier: control.system_identifier,
            search,
            dir,
        })
    }

    pub fn begin(&self, number: u64) -> Lsn {
        Lsn(number.saturating_mul(self.bytes))
    }

    pub fn number(&self, lsn: Lsn) -> u64 {
        lsn.0 / self.bytes
    }

    /// Returns the name of a segment in pg_wal and in the archive.
    pub fn name(&self, number: u64) -> String {
        Path::new(self.timeline, &self.history, self.bytes).file_of(self.begin(number))
    }

    /// Returns the arguments with which pg_waldump finds the copies.
    pub fn arguments(&self) -> [String; 2] {
        let dir = self.server.data_dir.join(&self.dir);
        [format!("--path={}", dir.display()), "--timeline=1".into()]
    }

    fn copy_of(&self, number: u64) -> PathBuf {
        self.server.data_dir.join(&self.dir).join(file_name(1, self.begin(number), self.bytes))
    }

    /// Makes a copy of a segment. The inner error says why the segment is not available.
    pub async fn fetch(&self, number: u64) -> Result<Result<(), Problem>, Problem> {
        if LATEST.load(Ordering::Relaxed) != self.search {
            return Err("a later search on this member has replaced this one".into());
        }
        let (name, partial) = (self.name(number), format!("{}/fetched", self.dir));
        if self.keep(number, &partial, true).await? {
            return Ok(Ok(()));
        }
        let Some(command) = &self.restore_command else {
            return Ok(Err(problem!("pg_wal lacks {name}, and no restore_command is configured")));
        };
        let Server { data_dir, state_dir, run_as, .. } = &self.server;
        let command = expand_archive_command(&without_restartpoint(command), &partial, &name);
        // The command may contain secrets, so it is not an argument.
        let output = Program::new("/bin/sh", state_dir, run_as.as_ref())
            .args(["-c", "cd \"$0\" || exit 126; eval \"$SURUS_RESTORE_COMMAND\""])
            .arg(data_dir)
            .env("SURUS_RESTORE_COMMAND", command)
            .reported_as(CommandKind::Other, "restore_command")
            .timeout(FETCH_TIMEOUT)
            .run_any(&mut |_, _| true)
            .await?;
        let failure =
            problem!("the archive does not return {name}; {}", output.failure("restore_command"));
        match output.code {
            0 if self.keep(number, &partial, false).await? => Ok(Ok(())),
            0 => Ok(Err(problem!("the archive returns no WAL of this cluster for {name}"))),
            1..=NOT_FOUND_CODE_MAX => Ok(Err(failure)),
            _ => Err(failure),
        }
    }

    /// Renames the file `partial` if it is the wanted segment, and removes it otherwise. With
    /// `is_local`, it is first copied from pg_wal, where PostgreSQL may recycle it at any time.
    async fn keep(&self, number: u64, partial: &str, is_local: bool) -> Result<bool, Problem> {
        let (server, name, copy) = (self.server.clone(), self.name(number), self.copy_of(number));
        let (partial, identifier) = (server.data_dir.join(partial), self.system_identifier.clone());
        let keep = move || {
            let local = server.data_dir.join("pg_wal").join(&name);
            let work = || {
                if is_local {
                    if_present(fs::copy(&local, &partial))?;
                }
                let is_wanted = head_of(&partial)?.is_some_and(|head| {
                    let own = head[IDENTIFIER_AT..].first_chunk().map(|it| u64::from_ne_bytes(*it));
                    Segment::read(&name, &head).is_some() && own == identifier.parse().ok()
                });
                match is_wanted {
                    true => fs::rename(&partial, &copy).map(|()| true),
                    false => if_present(fs::remove_file(&partial)).map(|_| false),
                }
            };
            server.files().as_postgres_user(work).context(format_args!("could not copy {name}"))
        };
        blocking(keep).await?
    }

    pub async fn discard(&self, numbers: Range<u64>) -> Result<(), Problem> {
        let (server, copies) =
            (self.server.clone(), Vec::from_iter(numbers.map(|it| self.copy_of(it))));
        blocking(move || copies.iter().try_for_each(|path| server.files().remove(path))).await?
    }
}

impl Drop for Segments {
    fn drop(&mut self) {
        let (server, path) = (self.server.clone(), self.server.data_dir.join(&self.dir));
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn_blocking(move || server.files().as_postgres_user(|| remove_dir(&path)));
        }
    }
}

fn remove_dir(path: &FilePath) -> io::Result<()> {
    if_present(fs::remove_dir_all(path)).map(drop)
}

fn head_of(path: &FilePath) -> io::Result<Option<[u8; HEAD_BYTES]>> {
    let Some(file) = if_present(File::open(path))? else { return Ok(None) };
    let mut head = Vec::new();
    file.take(HEAD_BYTES as u64).read_to_end(&mut head)?;
    Ok(head.try_into().ok())
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if is_absent(&error) => Ok(None),
        result => result.map(Some),
    }
}
