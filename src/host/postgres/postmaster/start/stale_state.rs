//! Cleans up a killed server's processes and lock file, which would keep PostgreSQL from starting.
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal};

use super::POLL_INTERVAL;
use crate::os::procfs;
use crate::postgres::Postmaster;
use crate::postgres::datadir::inspect::Presence;
use surus_pure::postgres::format::postmaster_pid;
use surus_pure::problem::Problem;

/// Time for the orphans of a killed postmaster to exit after SIGQUIT.
const ORPHAN_QUIT_TIMEOUT: Duration = Duration::from_secs(1);
const ORPHAN_KILL_TIMEOUT: Duration = Duration::from_secs(10);

impl Postmaster<'_> {
    /// Terminates the backends whose postmaster has exited, and returns their number. Blocks until
    /// all have exited.
    pub(crate) fn kill_orphans(&self) -> Result<usize, Problem> {
        let find = || {
            let presence = self.presence()?;
            Ok(if presence.postmaster.is_some() { Vec::new() } else { presence.others })
        };
        let mut found: Result<Vec<i32>, Problem> = find();
        for pid in found.iter().flatten() {
            if let Some(pid) = Pid::from_raw(*pid) {
                let _ = rustix::process::kill_process(pid, Signal::QUIT);
            }
        }
        let orphans = found.as_ref().map_or(0, Vec::len);
        let deadline = Instant::now() + ORPHAN_QUIT_TIMEOUT;
        while !found.is_ok_and(|left| left.is_empty()) && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
            found = find();
        }
        procfs::kill_all(find, false, ORPHAN_KILL_TIMEOUT)?;
        self.held.forget_exited();
        Ok(orphans)
    }

    /// Removes postmaster.pid if its PID has been reused by another process, or if it is empty
    /// because a server was killed during startup. Either would prevent PostgreSQL from starting.
    pub(crate) fn remove_stale_lock(&self) -> Result<(), Problem> {
        let lock = self.data_dir.join("postmaster.pid");
        let Some(text) = self.files().read(&lock)? else { return Ok(()) };
        if text.is_empty() && self.presence()? == Presence::default() {
            return self.files().remove(&lock);
        }
        // Leave an unparsable lock file to PostgreSQL, which reports the problem. A single-user
        // backend writes its PID with a minus sign.
        let Ok(file) = postmaster_pid::parse(text.trim_start_matches('-')) else { return Ok(()) };
        let alive = Pid::from_raw(file.pid)
            .is_some_and(|pid| rustix::process::test_kill_process(pid).is_ok());
        if alive && !self.place(None)?.matches(file.pid)? {
            return self.files().remove(&lock);
        }
        Ok(())
    }
}
