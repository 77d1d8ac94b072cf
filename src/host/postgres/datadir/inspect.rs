//! Inspects the data directory to determine whether it is empty, unfinished, complete or broken,
//! and which processes use it.
mod new_data;

use std::path::{Path, PathBuf};

use crate::os::procfs::{blocking, with_suffix};
use crate::postgres::process::backends::{DirId, DirMatcher};
use crate::postgres::process::command::quoted;
use crate::postgres::{DataDir, Postmaster, Server, TOOL_TIMEOUT};
use crate::state_files::UNFINISHED_SUFFIX;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::postgres::delta::control_file;
use surus_pure::postgres::format::backup_label::{self, BackupLabel};
use surus_pure::postgres::format::controldata::{self, Control};
use surus_pure::postgres::format::postmaster_pid::{self, PostmasterPid};
use surus_pure::problem::{Problem, ResultExt, problem};

/// pg_controldata's message for a control file that PostgreSQL refuses to start with.
/// pg_controldata still prints the contents and exits successfully.
const DAMAGED: &str = "CRC checksum does not match value stored in";
/// Maximum used size of a control file (PG_CONTROL_MAX_SAFE_SIZE in PostgreSQL's `pg_control.h`).
/// pg_controldata prints any file of at least this size and exits successfully.
const CONTROL_BYTES_MAX: usize = 512;
/// Marker for a complete base backup on which no server has run yet.
pub const COPIED: &str = "copied";
/// Marker for a base backup on which a server has run, while replica creation is still in progress.
pub const STARTED: &str = "started";
/// Marker for a cluster whose removal has started, so that parts of it are missing.
pub const CLEARING: &str = "clear";

#[derive(Clone, Debug, Default)]
pub struct Inspected {
    /// State of the directory: empty, incomplete, broken or present.
    pub data: DataDirectory,
    /// Contents of the control file, or `None` if the directory is empty or the file is unreadable.
    pub control: Option<Control>,
    /// PID of the running postmaster, if any.
    pub postmaster: Option<i32>,
    /// Contents of postmaster.pid, if the running postmaster wrote it.
    pub pid_file: Option<PostmasterPid>,
    /// Whether this or an earlier run of the daemon started the running postmaster.
    pub started_by_us: bool,
    /// Whether a postmaster is running and its files show that it is not in recovery.
    pub running_as_primary: bool,
    pub standby_signal: bool,
    pub recovery_signal: bool,
    /// Contents of backup_label, which indicates a backup that has not been recovered yet. `None`
    /// if the file is missing or cannot be parsed.
    pub backup_label: Option<BackupLabel>,
    /// Name of the unfinished operation on the directory (`basebackup`, `rewind`, …), or `None` if
    /// there is no marker. After an unfinished `rewind` the directory contains a member's data and
    /// must not be removed unless requested.
    pub unfinished: Option<String>,
    /// Major version from PG_VERSION, or `None` if that file is missing or unreadable.
    pub major: Option<u32>,
}

impl Inspected {
    /// Returns true unless the directory is unfinished. A base backup on which a server has run is
    /// complete, even if replica creation then failed.
    fn is_complete(&self) -> bool {
        match self.unfinished.as_deref() {
            None | Some(STARTED) => true,
            Some(COPIED) => self.postmaster.is_some(),
            Some(_) => false,
        }
    }
}

/// The running PostgreSQL processes of a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Presence {
    /// PID of the running postmaster, if any.
    pub postmaster: Option<i32>,
    /// PIDs of backends and auxiliary processes.
    pub others: Vec<i32>,
}

impl Server {
    /// Inspects the data directory without changing it. Fails only if the directory or a process
    /// cannot be read.
    pub async fn inspect(&self) -> Result<Inspected, Problem> {
        let server = self.clone();
        let mut found = blocking(move || server.data().inspect_files()).await??;
        if found.data != DataDirectory::Unknown {
            return Ok(found);
        }
        let control = self.read_control().await?;
        found.control = control.as_ref().ok().cloned();
        found.running_as_primary = found.postmaster.is_some()
            && !found.standby_signal
            && found.control.as_ref().is_some_and(Control::out_of_recovery);
        found.data = match (found.is_complete(), control) {
            (false, _) => DataDirectory::Incomplete,
            (true, Err(problem)) => {
                // Binaries of another version may mistake the control file for a corrupt one.
                let mismatch = match found.major {
                    Some(major) => self.version_mismatch(major).await,
                    None => None,
                };
                DataDirectory::Broken { problem: mismatch.unwrap_or(problem).into() }
            }
            (true, Ok(_)) if found.major.is_none() && found.postmaster.is_none() => {
                let problem = "PG_VERSION is missing or unreadable, so PostgreSQL cannot start on this data \
                     directory";
                DataDirectory::Broken { problem: problem.into() }
            }
            (true, Ok(control)) => present(&control, &found),
        };
        Ok(found)
    }

    /// Returns the parsed output of `pg_controldata` for the data directory.
    pub async fn control(&self) -> Result<Control, Problem> {
        self.read_control().await?
    }

    /// Like [`Server::control`], but the result may contain only the fields that
    /// [`control_file::summary`] reads. It normally starts no process, which would take several
    /// milliseconds while clients wait for a new primary.
    pub(crate) async fn control_summary(&self) -> Result<Control, Problem> {
        let (server, path) = (self.clone(), self.data_dir.join(control_file::PATH));
        let read = blocking(move || server.files().read_bytes(&path));
        let Ok(read) = tokio::time::timeout(TOOL_TIMEOUT, read).await else {
            return Err(problem!("timed out reading pg_control in {}", self.data_dir.display()));
        };
        // pg_controldata handles every other case, and explains what is wrong.
        match read?.ok().flatten().as_deref().and_then(control_file::summary) {
            Some(control) => Ok(control),
            None => self.control().await,
        }
    }

    /// Returns the parsed control file or, as the inner error, the reason why it is invalid.
    ///
    /// # Errors
    /// Returns an error if the check could not be run, which implies nothing about the data.
    pub(crate) async fn read_control(&self) -> Result<Result<Control, Problem>, Problem> {
        let run = self.tool("pg_controldata").arg("-D").arg(&self.data_dir);
        let output = run.timeout(TOOL_TIMEOUT).run_any(&mut |_, _| true).await?;
        let details = quoted(&output.tail);
        match output.code {
            0 if output.stdout.contains(DAMAGED) || details.contains(DAMAGED) => {
                return Ok(Err("the control file is damaged: checksum mismatch".into()));
            }
            0 => return Ok(controldata::parse(&output.stdout)),
            signal if signal < 0 => return Err(output.failure("pg_controldata")),
            _ => {}
        }
        // pg_controldata fails alike for a truncated file and a transient error opening it.
        let (server, path) = (self.clone(), self.data_dir.join("global/pg_control"));
        let content = blocking(move || server.files().read_bytes(&path)).await??;
        let failed = output.failure("pg_controldata");
        let is_complete = content.is_some_and(|content| content.len() >= CONTROL_BYTES_MAX);
        if is_complete { Err(failed) } else { Ok(Err(failed)) }
    }

    /// Returns true if the configured path contains a control file and is the working directory of
    /// the tracked postmaster.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub fn data_is_in_place(&self) -> Result<bool, Problem> {
        if !self.files().exists(&self.data_dir.join("global/pg_control"))? {
            return Ok(false);
        }
        let (Some(working_dir), true) = (self.held.dir(), self.held.alive().is_some()) else {
            return Ok(true);
        };
        let shown = self.data_dir.display();
        let named = self.files().at(&self.data_dir, || DirId::of(&self.data_dir));
        Ok(named.context(format_args!("could not stat {shown}"))? == working_dir)
    }

    /// Records that a server has run on the base backup, after which only the replica creation in
    /// progress may remove it. This call blocks.
    pub fn mark_started(&self) -> Result<(), Problem> {
        match self.data().unfinished()?.as_deref() {
            Some(COPIED) => self.data().mark_unfinished(STARTED),
            _ => Ok(()),
        }
    }
}

impl Postmaster<'_> {
    /// Returns this data directory's running PostgreSQL processes. Blocks for about 1 ms.
    ///
    /// # Errors
    /// Returns an error if they cannot be determined, in which case a server may be running.
    pub fn presence(&self) -> Result<Presence, Problem> {
        let known = match self.held.alive() {
            Some(hold) => Some(hold.pid),
            None => self.held.recorded_pid()?,
        };
        let processes = self.place(known)?.processes()?;
        let named = self.named();
        let postmaster = known
            .or_else(|| processes.iter().map(|process| process.pid).find(|pid| Some(*pid) == named))
            .or_else(|| {
                processes.iter().find(|process| !process.backend).map(|process| process.pid)
            });
        let others = processes
            .iter()
            .map(|process| process.pid)
            .filter(|pid| Some(*pid) != postmaster)
            .collect();
        Ok(Presence { postmaster, others })
    }

    /// Fails while `postgres --single` is using the data directory, because only a stop operation
    /// may terminate it. This call blocks.
    ///
    /// # Errors
    /// Returns an error if such a process exists or this cannot be determined.
    pub(crate) fn refuse_single_user(&self) -> Result<(), Problem> {
        let processes = self.place(None)?.processes()?;
        match processes.iter().find(|process| process.is_single_user()) {
            Some(process) => Err(problem!(
                "process {} (`postgres --single`) is using {}; wait for it to exit or terminate it",
                process.pid,
                self.data_dir.display()
            )),
            None => Ok(()),
        }
    }

    /// Returns a matcher for the data directory and the known postmaster's working directory.
    pub(crate) fn place(&self, known: Option<i32>) -> Result<DirMatcher, Problem> {
        let dir = match self.held.dir() {
            Some(dir) => Some(dir),
            None => known.map(DirId::of_process).transpose()?.flatten(),
        };
        DirMatcher::new(self.data_dir, dir)
    }

    /// Returns the PID in the lock file, if it is readable. The PID is only a hint.
    fn named(&self) -> Option<i32> {
        self.pid_file().ok().flatten().map(|file| file.pid)
    }

    /// Returns the contents of postmaster.pid, even if its server has exited, or `None` if the file
    /// does not exist. This call blocks.
    pub(crate) fn pid_file(&self) -> Result<Option<PostmasterPid>, Problem> {
        match self.files().read(&self.data_dir.join("postmaster.pid"))? {
            None => Ok(None),
            Some(text) => postmaster_pid::parse(&text).map(Some),
        }
    }
}

impl DataDir<'_> {
    /// Performs the part of the inspection that needs no external command. The data is classified
    /// only if the directory is empty. This call blocks.
    fn inspect_files(&self) -> Result<Inspected, Problem> {
        let files = self.files();
        let empty = files.is_empty(self.data_dir)?;
        let presence = self.postmaster().presence()?;
        let file = |name: &str| files.read(&self.data_dir.join(name));
        let pid_file = self.postmaster().pid_file().ok().flatten();
        let label = file("backup_label")?.and_then(|text| backup_label::parse(&text).ok());
        let missing_disk =
            if empty && presence.postmaster.is_none() { self.missing_disk()? } else { None };
        Ok(Inspected {
            data: match missing_disk {
                Some(problem) => DataDirectory::Broken { problem },
                None if empty => DataDirectory::Empty,
                None => DataDirectory::Unknown,
            },
            started_by_us: match presence.postmaster {
                Some(pid) => self.was_started_by_surus(pid)?,
                None => false,
            },
            pid_file: pid_file.filter(|file| Some(file.pid) == presence.postmaster),
            postmaster: presence.postmaster,
            standby_signal: files.exists(&self.data_dir.join("standby.signal"))?,
            recovery_signal: files.exists(&self.data_dir.join("recovery.signal"))?,
            backup_label: label,
            unfinished: if empty { None } else { self.unfinished()? },
            major: file("PG_VERSION")?.and_then(|text| text.trim().parse().ok()),
            ..Inspected::default()
        })
    }

    /// Returns the name of the unfinished operation on this directory, if any. This call blocks.
    pub fn unfinished(&self) -> Result<Option<String>, Problem> {
        let mark = self.mark()?;
        Ok(mark.map(|mark| mark.lines().next().unwrap_or_default().to_owned()))
    }

    /// Returns the marker's text: the operation name, followed by a line that identifies the
    /// control file at the time of marking. This call blocks.
    pub(crate) fn mark(&self) -> Result<Option<String>, Problem> {
        for path in self.marker_paths() {
            if let Some(text) = self.files().read(&path)? {
                return Ok(Some(text));
            }
        }
        Ok(None)
    }

    /// Marks the directory as having the unfinished operation `work`, until
    /// [`DataDir::mark_finished`] is called. This call blocks.
    pub fn mark_unfinished(&self, work: &str) -> Result<(), Problem> {
        let text = format!("{work}\n{}\n", self.control_file_identity()?);
        self.write_mark(&text)?;
        // Record this only after the write succeeded. Otherwise data that the operator put here
        // would be treated as this daemon's own.
        self.held.record_marked();
        Ok(())
    }

    fn write_mark(&self, text: &str) -> Result<(), Problem> {
        let (files, paths) = (self.files(), self.marker_paths());
        let mut last = String::new();
        for (place, path) in paths.iter().enumerate() {
            match files.write_state_file(path, text) {
                // An older marker at a path that is read first would take precedence.
                Ok(()) => {
                    return paths[..place].iter().try_for_each(|path| files.remove_durably(path));
                }
                Err(problem) => last = problem.into(),
            }
        }
        Err(problem!("could not mark the data directory as unfinished: {last}"))
    }

    /// Removes the marker durably, so that it cannot reappear after a power failure. Call it when
    /// the operation is complete and on disk. This call blocks.
    pub fn mark_finished(&self) -> Result<(), Problem> {
        self.marker_paths().iter().try_for_each(|path| self.files().remove_durably(path))
    }

    pub(crate) fn marker_paths(&self) -> [PathBuf; 2] {
        let name: String = self.data_dir.display().to_string();
        let flat = name.trim_matches('/').replace('/', "-");
        [
            with_suffix(self.data_dir, UNFINISHED_SUFFIX),
            self.state_dir.join(format!("{flat}{UNFINISHED_SUFFIX}")),
        ]
    }
}

fn present(control: &Control, found: &Inspected) -> DataDirectory {
    let (timeline, lsn) = control.position();
    let was_primary = control.out_of_recovery() && !found.standby_signal && !found.recovery_signal;
    DataDirectory::Present {
        system_identifier: control.system_identifier.clone(),
        timeline,
        lsn,
        was_primary: was_primary && found.backup_label.is_none(),
        clean: control.clean() && found.backup_label.is_none(),
    }
}

/// Returns true if the path exists, following symlinks. Uses the daemon's privileges, so it is only
/// for paths outside a cluster's files. This call blocks.
///
/// # Errors
/// Returns an error if existence cannot be determined.
pub fn is_there(path: &Path) -> Result<bool, Problem> {
    path.try_exists().context(format_args!("could not stat {}", path.display()))
}

#[cfg(test)]
mod tests;
