//! Offers saved WAL to the recovery of a restore, without putting it into the archive.
use std::fs;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;

use super::super::own_timeline::timeline_of;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::datadir::remove::{make_data_dir, remove_durably};
use crate::postgres::process::command::Program;
use surus_pure::cluster::diverged_wal::lost_rows::{Lost, Transactions};
use surus_pure::problem::{Problem, ResultExt};

/// The directory in the restored data. Backups and copies skip names with this prefix.
const STAGING: &str = "pgsql_tmp.saved_wal";

/// The methods block.
impl Server {
    fn staging_dir(&self) -> PathBuf {
        self.data_dir.join(STAGING)
    }

    /// Stores a saved file for the recovery. If it `precedes_archive`, it replaces the archive's
    /// file, which may end at the fork. Otherwise PostgreSQL reads it if the archive has none.
    pub(crate) fn stage_wal(
        &self,
        name: &str,
        contents: &[u8],
        precedes_archive: bool,
    ) -> Result<(), Problem> {
        make_data_dir(&self.staging_dir(), self.run_as.as_ref())?;
        let dir = if precedes_archive { self.staging_dir() } else { self.wal().wal_dir() };
        let path = dir.join(name);
        match self.files().exists(&path)? {
            true => Ok(()),
            false => self.files().write_private_bytes(&path, contents),
        }
    }

    /// Returns the lost transactions in the staged files. This call does not block.
    ///
    /// pg_waldump writes to a file, because the line of a commit with many subtransactions exceeds
    /// the length limit for captured output.
    pub(crate) async fn staged_transactions(
        &self,
        timeline: u32,
        lost: Lost,
    ) -> Result<Transactions, Problem> {
        let (dir, server) = (self.staging_dir(), self.clone());
        let records = dir.join("transactions.txt");
        let shell = Program::new("/bin/sh", &self.state_dir, self.run_as.as_ref());
        let dump = shell.args(["-c", r#"exec "$@" > "$0""#]).arg(&records);
        let dump = dump.arg(self.program("pg_waldump")).arg("--path").arg(&dir);
        let range = [format!("--timeline={timeline}"), format!("--start={}", lost.fork)];
        let dump = dump.arg("--rmgr=Transaction").args(range).env("LC_ALL", "C").env("TZ", "UTC");
        // The end of the WAL is an error for pg_waldump.
        let output = dump.run_any(&mut |_, _| true).await?;
        let read = move || {
            let mut found = Transactions::default();
            let file = server.files().at(&records, || fs::File::open(&records))?;
            for line in BufReader::new(file).split(b'\n') {
                found.read(&String::from_utf8_lossy(&line?));
            }
            Ok::<_, io::Error>(found)
        };
        let found = blocking(read).await?.context("could not read the lost transactions")?;
        if found.is_complete(lost) { Ok(found) } else { Err(output.failure("pg_waldump")) }
    }

    /// Makes a restore_command read the staged files first, if there are any.
    pub(crate) fn prefer_staged_wal(&self, command: &mut String) -> Result<(), Problem> {
        let prefix = format!("test -f {STAGING}/%f && exec cp {STAGING}/%f %p; ");
        if !command.starts_with(&prefix) && self.files().exists(&self.staging_dir())? {
            command.insert_str(0, &prefix);
        }
        Ok(())
    }

    /// Removes the staged files once the recovery to `timeline` has ended.
    ///
    /// PostgreSQL may have requested the archiving of the incomplete segment, under its own name
    /// or as a partial one. After a switch, that file could lead another recovery past the fork.
    pub(crate) fn unstage_wal(&self, timeline: u32) -> Result<(), Problem> {
        let (files, status) = (self.files(), self.wal().wal_dir().join("archive_status"));
        if !files.exists(&self.staging_dir())? {
            return Ok(());
        }
        for path in files.entries(&status)? {
            let name = super::last_component(&path).strip_suffix(".ready").unwrap_or_default();
            if timeline_of(name.trim_end_matches(".partial").as_ref()) == Some(timeline) {
                let renamed = files.at(&path, || fs::rename(&path, path.with_extension("done")));
                renamed.context(format_args!("could not rename {}", path.display()))?;
            }
        }
        files.sync_dir(&status)?;
        remove_durably(files, &[self.staging_dir()])
    }
}
