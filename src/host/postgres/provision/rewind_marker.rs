//! Recognizes data that an interrupted pg_rewind has not changed.
//!
//! pg_rewind reads WAL and lists files for a long time before its first change. A change of leader
//! or a restart of the daemon loses its last output, so the files themselves are compared.
use std::path::Path;

use super::delta_target::boot_id;
use crate::os::procfs::{blocking, pids, read};
use crate::postgres::datadir::size::fingerprint;
use crate::postgres::{DataDir, Server};
use crate::state_files::REWIND_FINGERPRINT;
use surus_pure::problem::{Problem, problem};

impl Server {
    /// Removes the marker of an interrupted rewind if no file has changed since it was written.
    ///
    /// # Errors
    /// Returns an error if pg_rewind has not exited yet.
    pub(crate) async fn unmark_unchanged_rewind(&self) -> Result<(), Problem> {
        let path = self.state_dir.join(REWIND_FINGERPRINT);
        let server = self.clone();
        let Some(before) = blocking(move || server.files().read(&path)).await?? else {
            return Ok(());
        };
        let server = self.clone();
        self.held.changing(move || server.data().unmark_if_unchanged(&before)).await?
    }
}

impl DataDir<'_> {
    /// Marks the directory immediately before pg_rewind runs. Data that is already marked, such as
    /// that of a crashed standby, gets no fingerprint. This call blocks.
    pub(super) fn mark_rewind(&self) -> Result<(), Problem> {
        self.make_writable()?;
        let path = self.state_dir.join(REWIND_FINGERPRINT);
        if self.unfinished()?.is_none()
            && let Err(problem) =
                self.fingerprint().and_then(|text| self.files().write_state_file(&path, &text))
        {
            tracing::warn!(%problem, "an interruption of this rewind will require a new copy");
        }
        self.mark_unfinished("rewind")
    }

    pub(super) fn forget_fingerprint(&self) -> Result<(), Problem> {
        self.files().remove_durably(&self.state_dir.join(REWIND_FINGERPRINT))
    }

    fn unmark_if_unchanged(&self, before: &str) -> Result<(), Problem> {
        for pid in pids()? {
            if is_rewind_of(self.data_dir, pid)? {
                return Err(problem!("pg_rewind (process {pid}) has not exited yet"));
            }
        }
        let is_marked = self.unfinished()?.as_deref() == Some("rewind");
        if is_marked && self.fingerprint().is_ok_and(|now| now == before) {
            tracing::info!("the interrupted pg_rewind had not changed the data directory");
            self.mark_finished()?;
        }
        self.forget_fingerprint()
    }

    /// Includes the boot ID, because a power failure can keep a write but lose its timestamp.
    fn fingerprint(&self) -> Result<String, Problem> {
        Ok(format!("{:016x} {}", fingerprint(self.files(), self.data_dir)?, boot_id()?))
    }
}

/// Returns true if the process is a pg_rewind whose target is `data_dir`.
pub(super) fn is_rewind_of(data_dir: &Path, pid: i32) -> Result<bool, Problem> {
    let target = format!("--target-pgdata={}", data_dir.display());
    let cmdline = read(pid, "cmdline")?.unwrap_or_default();
    Ok(cmdline.split(|byte| *byte == 0).any(|arg| arg == target.as_bytes()))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[tokio::test]
    async fn fingerprint_of_0_8_0_does_not_unmark_other_data() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        server.data().mark_rewind().expect("marked");
        let sample = crate::testing::golden("0.8.0/markers").join(REWIND_FINGERPRINT);
        let path = server.state_dir.join(REWIND_FINGERPRINT);
        std::fs::copy(sample, &path).expect("copied");
        server.unmark_unchanged_rewind().await.expect("checked");
        assert_eq!(server.data().unfinished().expect("readable").as_deref(), Some("rewind"));
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn interrupted_rewind_stays_marked_after_any_change() {
        for (script, is_unchanged) in [
            ("touch pg_wal/RECOVERYXLOG pg_wal/surus.disk", true),
            ("printf b 1<> base/table", false),
            ("printf b 1<> ../space/table", false),
            ("rm base/table", false),
            ("touch base/new", false),
            ("mkdir base/5", false),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let server = Server::example(dir.path());
            let run = |script: &str| {
                let mut shell = Command::new("sh");
                let status = shell.args(["-ec", script]).current_dir(&server.data_dir).status();
                assert!(status.expect("sh runs").success(), "{script}");
            };
            run("mkdir -p base pg_wal pg_tblspc ../space; ln -s ../../space pg_tblspc/1");
            run("echo a > base/table; echo a > ../space/table; sleep 0.02");
            server.data().mark_rewind().expect("marked");
            run(script);
            server.unmark_unchanged_rewind().await.expect("checked");
            assert_eq!(server.data().unfinished() == Ok(None), is_unchanged, "{script}");
        }
    }
}
