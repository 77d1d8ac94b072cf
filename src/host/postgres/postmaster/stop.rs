//! Stopping the postmaster, and noticing at once when it ends by itself.
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::os::procfs::{self, blocking};
use crate::postgres::Server;
use crate::postgres::datadir::inspect::{Presence, is_there};
use crate::postgres::process::backends::is_server;
use crate::postgres::process::command::Program;
use crate::postgres::process::pidfd::Hold;
use surus_pure::operation::StopMode;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::wal::archive_words;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt, problem};

/// State of a stopped cluster by its control file; all defaults where that cannot be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stopped {
    /// Timeline of the latest checkpoint; 0 where the control file cannot be read.
    pub timeline: u32,
    /// Position of the latest checkpoint; after a clean stop of a primary its shutdown checkpoint.
    pub checkpoint: Lsn,
    /// True after an orderly shutdown, in or out of recovery; false also where the control file
    /// cannot be read.
    pub clean: bool,
    /// The strongest means that was needed to stop it.
    pub by: StoppedBy,
}

/// The means by which a server was stopped, the mildest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoppedBy {
    /// PostgreSQL was not running.
    #[default]
    Nothing,
    Fast,
    Immediate,
    Kill,
}

/// Longest time for an immediate shutdown before SIGKILL.
const IMMEDIATE_MAX: Duration = Duration::from_secs(5);
/// The same for what is left of a server that has shut down: an archiver whose command heeds no signal.
const LEFT_MAX: Duration = Duration::from_secs(1);
/// Time for the kernel to end killed processes.
const KILL_WAIT: Duration = Duration::from_secs(30);
/// Time that a stop goes on polling while it cannot determine whether a server runs.
const LOOK_MAX: Duration = Duration::from_secs(30);
/// Pause between two of these polls.
const LOOK_PAUSE: Duration = Duration::from_millis(100);

impl Server {
    /// Stops PostgreSQL; done only when no process of this data directory is left.
    ///
    /// Fast becomes immediate after `escalate_after`, immediate becomes SIGKILL after at most 5 s.
    /// `None`: a fast shutdown takes as long as it takes. With a limit, a shutdown that has written
    /// everything and is held up from outside is not waited for (shut_down.rs); it is clean all the
    /// same.
    pub async fn stop(
        &self,
        mode: StopMode,
        escalate_after: Option<Duration>,
    ) -> Result<Stopped, Problem> {
        let mut by = StoppedBy::Nothing;
        let begun = Instant::now();
        // Done when a complete search finds neither the process that was held nor its children.
        loop {
            if let Some(postmaster) = self.look_until_seen().await? {
                by = by.max(self.end(&postmaster, mode, escalate_after).await?);
            }
            let server = self.clone();
            let left = blocking(move || server.left_without_orphans()).await??;
            if left == Presence::default() {
                break;
            }
            if begun.elapsed() > escalate_after.unwrap_or_default() + LOOK_MAX {
                return Err(problem!("PostgreSQL is started again and again: {left:?} live"));
            }
        }
        // Where the cluster itself is broken there is nothing to report, but it is stopped.
        let control = self.control().await.unwrap_or_default();
        Ok(Stopped {
            timeline: control.timeline,
            checkpoint: control.checkpoint,
            clean: control.clean(),
            by,
        })
    }

    /// The processes that are left once orphans were ended; one search where there are none. Blocks.
    fn left_without_orphans(&self) -> Result<Presence, Problem> {
        if self.presence() == Ok(Presence::default()) {
            self.held.forget_ended();
            return Ok(Presence::default());
        }
        self.end_orphans()?;
        self.presence()
    }

    /// Finds the postmaster, retrying for [`LOOK_MAX`] while the search fails; one that is held
    /// needs no search.
    async fn look_until_seen(&self) -> Result<Option<Arc<Hold>>, Problem> {
        let begun = Instant::now();
        loop {
            match self.hold_postmaster().await {
                Err(problem) if begun.elapsed() < LOOK_MAX => {
                    tracing::debug!(%problem, "looks again for the server that is to be stopped");
                    tokio::time::sleep(LOOK_PAUSE).await;
                }
                seen => return seen,
            }
        }
    }

    async fn end(
        &self,
        postmaster: &Hold,
        mode: StopMode,
        escalate_after: Option<Duration>,
    ) -> Result<StoppedBy, Problem> {
        if mode == StopMode::Fast {
            let clients = self.clients(postmaster).await;
            signal(postmaster, Signal::INT)?;
            let Some(limit) = escalate_after else {
                postmaster.ended().await;
                return Ok(StoppedBy::Fast);
            };
            let is_over = tokio::select! {
                is_over = self.shuts_down_within(postmaster, clients, limit) => is_over,
                never = self.end_slow_cleanups() => match never {},
            };
            if !is_over {
                // On a disk that hangs it cannot be read.
                let control = tokio::time::timeout(LEFT_MAX, self.control()).await;
                let control = control.ok().and_then(Result::ok).unwrap_or_default();
                return self.end_now(postmaster, time_to_end(&control, limit)).await;
            }
            return Ok(StoppedBy::Fast);
        }
        self.end_now(postmaster, escalate_after.unwrap_or(IMMEDIATE_MAX)).await
    }

    async fn end_now(&self, postmaster: &Hold, limit: Duration) -> Result<StoppedBy, Problem> {
        // A command that its archiver waits for would outlive it, and archive a file that holds something
        // else by then. PostgreSQL ends it with its group, but `timeout` gives it one of its own; and the
        // shell between the two ends at once, so that nothing shows any more whose command it was.
        let begun = Instant::now();
        let looking = tokio::time::timeout((limit / 2).min(LEFT_MAX), commands(postmaster.pid));
        let commands = looking.await.unwrap_or_default();
        let end_commands = || commands.iter().for_each(|it| drop(it.signal(Signal::KILL)));
        signal(postmaster, Signal::QUIT)?;
        let limit = limit.saturating_sub(begun.elapsed());
        if postmaster.ended_within(limit.min(IMMEDIATE_MAX)).await {
            end_commands();
            return Ok(StoppedBy::Immediate);
        }
        let pid = postmaster.pid;
        let family = blocking(move || procfs::family(pid)).await.and_then(|found| found);
        signal(postmaster, Signal::KILL)?;
        family.iter().flatten().skip(1).for_each(|pid| procfs::kill_one(*pid, false));
        end_commands();
        let server = self.clone();
        let find = move || {
            let presence = server.presence()?;
            Ok(presence.postmaster.into_iter().chain(presence.others).collect())
        };
        blocking(move || procfs::kill_all(find, false, KILL_WAIT)).await??;
        Ok(StoppedBy::Kill)
    }

    /// The archive_command of the stopped server; `None`: it does not archive. An empty one, as beside
    /// an archive_library or while archiving is paused, takes nothing, and WAL waits.
    pub async fn archive_command(&self) -> Result<Option<String>, Problem> {
        let mode = self.configured("archive_mode").await?;
        if mode != "on" && mode != "always" {
            return Ok(None);
        }
        self.configured("archive_command").await.map(Some)
    }

    /// A setting as the configuration files of the stopped server have it.
    pub(crate) async fn configured(&self, name: &str) -> Result<String, Problem> {
        let program = self.tool("postgres").args(["-C", name, "-D"]).arg(&self.data_dir);
        let program = program.args(self.conf_argument());
        Ok(program.timeout(crate::postgres::TOOL_TIMEOUT).run().await?.stdout.trim().to_owned())
    }

    /// Runs archive_command for one file of pg_wal, in the data directory, as PostgreSQL does.
    pub async fn archive(
        &self,
        command: &str,
        file: &str,
        at_most: Duration,
    ) -> Result<(), Problem> {
        self.archive_from(command, &format!("pg_wal/{file}"), file, at_most).await
    }

    /// As [`Server::archive`], for a file at `path`, relative to the data directory or absolute.
    pub async fn archive_from(
        &self,
        command: &str,
        path: &str,
        file: &str,
        at_most: Duration,
    ) -> Result<(), Problem> {
        let quoted = |text: &str| {
            let quoted = shlex::try_quote(text).map(|text| text.into_owned());
            quoted.map_err(|error| error.to_string())
        };
        let place = quoted(&self.data_dir.display().to_string())?;
        // PostgreSQL's own paths need no quotes, and so few commands have any.
        let has_quotes = command.contains("\"%p\"") || command.contains("'%p'");
        let path = if has_quotes { path.to_owned() } else { quoted(path)? };
        let text = format!("cd {place} && {}", archive_words(command, &path, file));
        Program::new("/bin/sh", &self.state_dir, self.run_as.as_ref())
            .args(["-c".to_owned(), text])
            .timeout(at_most)
            .run()
            .await
            .map(|_| ())
    }

    /// Resolves when the present postmaster ends, with its pid; immediately, with `None`, when none
    /// is found.
    pub async fn watch_postmaster(&self) -> Option<i32> {
        let hold = self.hold_postmaster().await.ok().flatten()?;
        hold.ended().await;
        Some(hold.pid)
    }

    /// A hold on the live postmaster: the one that is held already, else the one that a search
    /// finds.
    ///
    /// # Errors
    /// None is held, and it cannot be determined whether one runs.
    pub async fn hold_postmaster(&self) -> Result<Option<Arc<Hold>>, Problem> {
        if let Some(hold) = self.held.alive() {
            return Ok(Some(hold));
        }
        let Some(pid) = self.postmaster_pid().await? else { return Ok(None) };
        let held = Hold::open(pid).context(format_args!("could not hold process {pid}"))?;
        let Some(hold) = held else { return Ok(None) };
        // Again, now that the pid cannot pass to another process unnoticed.
        let server = self.clone();
        if blocking(move || server.presence()).await??.postmaster != Some(pid) {
            return Ok(None);
        }
        let hold = Arc::new(hold);
        self.held.set(hold.clone());
        Ok(Some(hold))
    }

    /// True when no server runs here, or only a standby that was not ordered to leave recovery, by
    /// the signal file in its working directory.
    ///
    /// # Errors
    /// It cannot be determined.
    pub async fn cannot_write(&self) -> Result<bool, Problem> {
        self.hold_postmaster().await?;
        let server = self.clone();
        blocking(move || {
            let Presence { postmaster, others } = server.presence()?;
            let mut standby = others.is_empty();
            if let Some(pid) = postmaster {
                let signal = PathBuf::from(format!("/proc/{pid}/cwd/standby.signal"));
                standby = is_there(&signal)? && !server.held.is_promoted(pid)?;
            }
            Ok(standby)
        })
        .await?
    }

    /// Pid of the live postmaster; `None`: none runs.
    pub async fn postmaster_pid(&self) -> Result<Option<i32>, Problem> {
        let server = self.clone();
        Ok(blocking(move || server.presence()).await??.postmaster)
    }

    /// Ends programs that an earlier life of the daemon left behind, with their groups; returns
    /// their number. Call it before anything changes the data directory.
    pub async fn kill_leftovers(&self) -> Result<usize, Problem> {
        let mark = self.state_dir.display().to_string();
        let life = procfs::this_life();
        let find = move || procfs::leftovers(&mark, &life);
        blocking(move || procfs::kill_all(find, true, KILL_WAIT)).await?
    }
}

/// The programs that this postmaster's processes run, held; none where that cannot be seen.
async fn commands(postmaster: i32) -> Vec<Hold> {
    let find = move || {
        let mut family = procfs::family(postmaster)?;
        family.retain(|pid| is_server(*pid) == Ok(false));
        Ok::<_, Problem>(family)
    };
    let found = blocking(find).await.and_then(|found| found).unwrap_or_default();
    found.into_iter().filter_map(|pid| Hold::open(pid).ok().flatten()).collect()
}

/// Time for an immediate shutdown after a fast one that took too long: no client can write meanwhile.
fn time_to_end(control: &Control, limit: Duration) -> Duration {
    if control.clean() { limit.min(LEFT_MAX) } else { limit }
}

/// Signals the postmaster; one that has ended already is no error.
fn signal(hold: &Hold, signal: Signal) -> Result<(), Problem> {
    match hold.signal(signal) {
        Err(error) if error.raw_os_error() != Some(libc::ESRCH) => {
            Err(problem!("could not signal the postmaster, process {}: {error}", hold.pid))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
