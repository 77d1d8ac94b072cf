//! Inspection of the data directory: empty, unfinished, complete or broken, and the processes that
//! work there.
use std::path::{Path, PathBuf};

use crate::os::procfs::{beside, blocking};
use crate::postgres::process::backends::{DirId, Place};
use crate::postgres::process::command::quoted;
use crate::postgres::{Server, TOOL_TIMEOUT};
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::postgres::format::backup_label::{self, BackupLabel};
use surus_pure::postgres::format::controldata::{self, Control};
use surus_pure::postgres::format::postmaster_pid::{self, PostmasterPid};
use surus_pure::problem::{Problem, ResultExt, problem};

/// Words of pg_controldata about a control file that PostgreSQL refuses to start with. It goes on to print what
/// stands there, and ends well.
const DAMAGED: &str = "CRC checksum does not match value stored in";
/// The part of a control file that holds anything (PG_CONTROL_MAX_SAFE_SIZE in PostgreSQL's `pg_control.h`). Of one that
/// is as long pg_controldata prints whatever is there, and ends well.
const CONTROL_BYTES_MAX: usize = 512;
/// Mark of a complete copy on which no server has run yet.
pub const COPIED: &str = "copied";
/// Mark of a copy on which a server has run, while its build is not over.
pub const STARTED: &str = "started";
/// Mark of a cluster whose removal has begun: parts of it are gone.
pub const CLEARING: &str = "clear";

/// Findings of one inspection.
#[derive(Clone, Debug, Default)]
pub struct Inspected {
    /// Verdict on the directory: empty, incomplete, broken or present.
    pub data: DataDirectory,
    /// Content of the control file; `None` where the directory is empty or the file cannot be read.
    pub control: Option<Control>,
    /// Pid of the live postmaster; `None`: none runs.
    pub postmaster: Option<i32>,
    /// Content of postmaster.pid, if the live postmaster wrote it.
    pub pid_file: Option<PostmasterPid>,
    /// True when Surus started the live postmaster, in this life of the daemon or an earlier one.
    pub started_by_us: bool,
    /// True when a postmaster is alive and, by the files, out of recovery.
    pub running_as_primary: bool,
    /// True when standby.signal exists.
    pub standby_signal: bool,
    /// True when recovery.signal exists.
    pub recovery_signal: bool,
    /// Content of backup_label: a backup that has not been recovered yet; `None` where it is absent
    /// or cannot be parsed.
    pub backup_label: Option<BackupLabel>,
    /// Name of the work (`basebackup`, `rewind`, …) that was begun on the directory and not
    /// finished; `None`: it is not marked. After an unfinished `rewind` the directory held a
    /// member's data: do not remove it unasked.
    pub unfinished: Option<String>,
    /// Major version of the data, from PG_VERSION; `None` where that is missing or unreadable.
    pub major: Option<u32>,
}

impl Inspected {
    /// True unless the directory is unfinished; a copy on which a server has run is complete, also
    /// when its build failed.
    fn is_whole(&self) -> bool {
        match self.unfinished.as_deref() {
            None | Some(STARTED) => true,
            Some(COPIED) => self.postmaster.is_some(),
            Some(_) => false,
        }
    }
}

/// Live PostgreSQL processes of a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Presence {
    /// Pid of the postmaster; `None`: none runs.
    pub postmaster: Option<i32>,
    /// Pids of backends and auxiliary processes.
    pub others: Vec<i32>,
}

impl Server {
    /// Inspects the data directory without changing it. Fails only where it, or a process, cannot
    /// be read.
    pub async fn inspect(&self) -> Result<Inspected, Problem> {
        let server = self.clone();
        let mut found = blocking(move || server.look()).await??;
        if found.data != DataDirectory::Unknown {
            return Ok(found);
        }
        let control = self.look_at_control().await?;
        found.control = control.as_ref().ok().cloned();
        found.running_as_primary = found.postmaster.is_some()
            && !found.standby_signal
            && found.control.as_ref().is_some_and(Control::out_of_recovery);
        found.data = match (found.is_whole(), control) {
            (false, _) => DataDirectory::Incomplete,
            (true, Err(problem)) => {
                // Programs of another version may take the control file for a damaged one.
                let unfit = match found.major {
                    Some(major) => self.unfit_for(major).await,
                    None => None,
                };
                DataDirectory::Broken { problem: unfit.unwrap_or(problem).into() }
            }
            (true, Ok(_)) if found.major.is_none() && found.postmaster.is_none() => {
                let problem = "PG_VERSION is missing or cannot be read, so that PostgreSQL will \
                               not start on it";
                DataDirectory::Broken { problem: problem.into() }
            }
            (true, Ok(control)) => present(&control, &found),
        };
        Ok(found)
    }

    /// `pg_controldata` of the data directory.
    pub async fn control(&self) -> Result<Control, Problem> {
        self.look_at_control().await?
    }

    /// The control file, or what is wrong with it.
    ///
    /// # Errors
    /// It could not be looked at, which says nothing of the data.
    pub(crate) async fn look_at_control(&self) -> Result<Result<Control, Problem>, Problem> {
        let run = self.tool("pg_controldata").arg("-D").arg(&self.data_dir);
        let output = run.timeout(TOOL_TIMEOUT).run_any(&mut |_, _| true).await?;
        let said = quoted(&output.tail);
        match output.code {
            0 if output.stdout.contains(DAMAGED) || said.contains(DAMAGED) => {
                return Ok(Err("the control file is damaged: its checksum is wrong".into()));
            }
            0 => return Ok(controldata::parse(&output.stdout)),
            signal if signal < 0 => return Err(problem!("pg_controldata was killed{said}")),
            _ => {}
        }
        // It fails alike for a file that is cut off and for one that could not be opened just then.
        let (server, path) = (self.clone(), self.data_dir.join("global/pg_control"));
        let content = blocking(move || server.files().read_bytes(&path)).await??;
        let failed = problem!("pg_controldata ended with exit code {}{said}", output.code);
        let is_whole = content.is_some_and(|content| content.len() >= CONTROL_BYTES_MAX);
        if is_whole { Err(failed) } else { Ok(Err(failed)) }
    }

    /// Live PostgreSQL processes of this data directory. Blocks for about a millisecond.
    ///
    /// # Errors
    /// It cannot be determined: a server may run.
    pub fn presence(&self) -> Result<Presence, Problem> {
        let known = match self.held.alive() {
            Some(hold) => Some(hold.pid),
            None => self.held.noted()?,
        };
        let inhabitants = self.place(known)?.inhabitants()?;
        let named = self.named();
        let postmaster = known
            .or_else(|| inhabitants.iter().map(|one| one.pid).find(|pid| Some(*pid) == named))
            .or_else(|| inhabitants.iter().find(|one| !one.backend).map(|one| one.pid));
        let others =
            inhabitants.iter().map(|one| one.pid).filter(|pid| Some(*pid) != postmaster).collect();
        Ok(Presence { postmaster, others })
    }

    /// Refuses to go on while a `postgres --single` works here: only a stop may end it. Blocks.
    ///
    /// # Errors
    /// One does, or that cannot be determined.
    pub(crate) fn refuse_alone(&self) -> Result<(), Problem> {
        let inhabitants = self.place(None)?.inhabitants()?;
        match inhabitants.iter().find(|one| one.is_alone()) {
            Some(one) => Err(problem!(
                "process {} (`postgres --single`) works in {}: wait for its end, or end it",
                one.pid,
                self.data_dir.display()
            )),
            None => Ok(()),
        }
    }

    /// True when the path leads to a control file, and to the directory in which the postmaster
    /// that is held works.
    ///
    /// # Errors
    /// It cannot be determined.
    pub fn data_is_in_place(&self) -> Result<bool, Problem> {
        if !self.files().is_there(&self.data_dir.join("global/pg_control"))? {
            return Ok(false);
        }
        let (Some(works_in), true) = (self.held.dir(), self.held.alive().is_some()) else {
            return Ok(true);
        };
        let shown = self.data_dir.display();
        let named = self.files().at(&self.data_dir, || DirId::of(&self.data_dir));
        Ok(named.context(format_args!("could not look at {shown}"))? == works_in)
    }

    /// The data directory by its path, and where the postmaster that is known works.
    pub(crate) fn place(&self, known: Option<i32>) -> Result<Place, Problem> {
        let dir = match self.held.dir() {
            Some(dir) => Some(dir),
            None => known.map(DirId::of_process).transpose()?.flatten(),
        };
        Place::new(&self.data_dir, dir)
    }

    /// Pid in the lock file, if that can be read: a hint, never an answer.
    fn named(&self) -> Option<i32> {
        self.pid_file().ok().flatten().map(|file| file.pid)
    }

    /// Content of postmaster.pid, also of a server that has ended; `None` where it is absent.
    /// Blocks.
    pub fn pid_file(&self) -> Result<Option<PostmasterPid>, Problem> {
        match self.files().read(&self.data_dir.join("postmaster.pid"))? {
            None => Ok(None),
            Some(text) => postmaster_pid::parse(&text).map(Some),
        }
    }

    /// What shows without a program; the data are judged only where the directory is empty. Blocks.
    fn look(&self) -> Result<Inspected, Problem> {
        let files = self.files();
        let empty = files.is_empty(&self.data_dir)?;
        let presence = self.presence()?;
        let file = |name: &str| files.read(&self.data_dir.join(name));
        let pid_file = self.pid_file().ok().flatten();
        let label = file("backup_label")?.and_then(|text| backup_label::parse(&text).ok());
        let away = if empty && presence.postmaster.is_none() { self.missing_disk()? } else { None };
        Ok(Inspected {
            data: match away {
                Some(problem) => DataDirectory::Broken { problem },
                None if empty => DataDirectory::Empty,
                None => DataDirectory::Unknown,
            },
            started_by_us: match presence.postmaster {
                Some(pid) => self.is_our_own(pid)?,
                None => false,
            },
            pid_file: pid_file.filter(|file| Some(file.pid) == presence.postmaster),
            postmaster: presence.postmaster,
            standby_signal: files.is_there(&self.data_dir.join("standby.signal"))?,
            recovery_signal: files.is_there(&self.data_dir.join("recovery.signal"))?,
            backup_label: label,
            unfinished: if empty { None } else { self.unfinished()? },
            major: file("PG_VERSION")?.and_then(|text| text.trim().parse().ok()),
            ..Inspected::default()
        })
    }

    /// The name of the work that was begun on this directory and never finished. Blocks.
    pub fn unfinished(&self) -> Result<Option<String>, Problem> {
        let mark = self.mark()?;
        Ok(mark.map(|mark| mark.lines().next().unwrap_or_default().to_owned()))
    }

    /// The text of the mark: that name, and below it the control file that lay here then. Blocks.
    pub(crate) fn mark(&self) -> Result<Option<String>, Problem> {
        for path in self.marker_paths() {
            if let Some(text) = self.files().read(&path)? {
                return Ok(Some(text));
            }
        }
        Ok(None)
    }

    /// Marks the directory as unfinished by `work`, until [`Server::mark_finished`]. Blocks.
    pub fn mark_unfinished(&self, work: &str) -> Result<(), Problem> {
        let text = format!("{work}\n{}\n", self.control_file()?);
        self.write_mark(&text)?;
        // Not before: where it fails, what a person has put here would count as this life's own work.
        self.held.note_mark();
        Ok(())
    }

    fn write_mark(&self, text: &str) -> Result<(), Problem> {
        let (files, paths) = (self.files(), self.marker_paths());
        let mut last = String::new();
        for (place, path) in paths.iter().enumerate() {
            match files.write_note(path, text) {
                // An older mark in a place that is read before this one would go on counting.
                Ok(()) => {
                    return paths[..place].iter().try_for_each(|path| files.remove_for_good(path));
                }
                Err(problem) => last = problem.into(),
            }
        }
        Err(problem!("could not note that the copy is unfinished: {last}"))
    }

    /// Notes that a server has run on the copy that was made here: only its build may still remove
    /// it. Blocks.
    pub fn mark_started(&self) -> Result<(), Problem> {
        match self.unfinished()?.as_deref() {
            Some(COPIED) => self.mark_unfinished(STARTED),
            _ => Ok(()),
        }
    }

    /// Removes the mark of unfinished work for good, so that no power cut brings it back; call it
    /// when the work is done and on disk. Blocks.
    pub fn mark_finished(&self) -> Result<(), Problem> {
        self.marker_paths().iter().try_for_each(|path| self.files().remove_for_good(path))
    }

    pub(crate) fn marker_paths(&self) -> [PathBuf; 2] {
        let name: String = self.data_dir.display().to_string();
        let flat = name.trim_matches('/').replace('/', "-");
        [
            beside(&self.data_dir, ".surus-incomplete"),
            self.state_dir.join(format!("{flat}.surus-incomplete")),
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

/// True when the path exists, links followed, with the daemon's own rights: for paths outside of a
/// cluster's files. Blocks.
///
/// # Errors
/// It cannot be determined.
pub fn is_there(path: &Path) -> Result<bool, Problem> {
    path.try_exists().context(format_args!("could not look at {}", path.display()))
}

#[cfg(test)]
mod tests;
