//! Carries PostgreSQL's output to the server log, so that PostgreSQL never waits for the Raft disk.
//!
//! PostgreSQL writes to a non-blocking pipe, and `cat` copies the pipe to the file. While the disk
//! hangs or is full, messages are lost instead of blocking sessions. The relay outlives the daemon,
//! and exits after the last process of the server.
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, OFlags, fcntl_setfl, flock};

use crate::os::account::Account;
use crate::postgres::{Server, ServerLog};
use surus_pure::problem::{Problem, ResultExt};

/// `cat` exits with status 1 if a write fails. It is then started again. On an XFS file system that
/// has shut down, `cat` fails before it reads, and would never see the end of the pipe. The relay
/// then closes the file, so that the file system can be unmounted.
const SCRIPT: &str =
    "while cat; [ $? = 1 ]; do [ -e /proc/self/fd/1 ] || exec cat >/dev/null; sleep 1; done";
/// The capacity of the pipe, which is the default of `fs.pipe-max-size`.
const PIPE_BYTES: libc::c_int = 1 << 20;
/// The time that the relay of an exited server is given to write the last messages.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(2);

impl Server {
    /// Returns the descriptor for the output of a postmaster that is about to start.
    pub(crate) fn open_output(&self) -> Result<OwnedFd, Problem> {
        let log = self.log().open_log(OpenOptions::new().create(true).append(true).mode(0o600));
        let log = log.context(format_args!(
            "could not open {} for PostgreSQL",
            self.log().log_path().display()
        ))?;
        // The messages of this server decide whether the restore is kept, so none may be late.
        if self.data().is_unaccepted_restore()? {
            return Ok(log.into());
        }
        self.log().start_relay(log).context("could not start the relay for PostgreSQL's log")
    }
}

impl ServerLog<'_> {
    fn start_relay(&self, log: File) -> io::Result<OwnedFd> {
        let (reader, writer) = io::pipe()?;
        fcntl_setfl(&writer, OFlags::NONBLOCK)?;
        // SAFETY: the descriptor is open. If the size is refused, the pipe keeps its default size.
        unsafe {
            libc::fcntl(std::os::fd::AsRawFd::as_raw_fd(&writer), libc::F_SETPIPE_SZ, PIPE_BYTES)
        };
        // The lock ends with the relay. A file system without locks only loses `await_relay`.
        flock(&log, FlockOperation::NonBlockingLockShared).ok();
        let mut command = Command::new("/bin/sh");
        command.args(["-c", SCRIPT, "surus-log-relay"]).current_dir("/").env_clear();
        command.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.stdin(reader).stdout(log).stderr(Stdio::null());
        let run_as = self.run_as.cloned();
        // SAFETY: only async-signal-safe system calls on memory prepared before the fork.
        unsafe {
            command.pre_exec(move || {
                rustix::process::setsid()?;
                run_as.as_ref().map_or(Ok(()), Account::assume)
            });
        }
        let mut relay = command.spawn()?;
        std::thread::Builder::new().name("log relay".into()).spawn(move || relay.wait())?;
        Ok(writer.into())
    }

    /// Waits until the log has the last messages of a server that has exited. This call blocks.
    pub(super) fn await_relay(&self) {
        let Ok(log) = self.open_log(OpenOptions::new().read(true)) else { return };
        let is_locked = || {
            flock(&log, FlockOperation::NonBlockingLockExclusive)
                == Err(rustix::io::Errno::WOULDBLOCK)
        };
        let started = Instant::now();
        while self.held.alive().is_none() && is_locked() && started.elapsed() < DRAIN_TIMEOUT {
            std::thread::sleep(DRAIN_POLL_INTERVAL);
        }
    }
}
