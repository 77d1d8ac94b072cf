//! Finds the guard that an earlier run of the daemon started, or starts a new guard.
use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, pidfd_open};

use super::exit_signal::ExitSignal;
use super::shared_page::{LINK_PREFIX, Memory, Page};
use super::{GUARD_FD, Guard, PIPE_FD, invalid};
use crate::os::environment::is_withheld;
use crate::os::private_file;
use crate::os::procfs::{identity, start_ticks};
use crate::os::rng::random_id;

/// Timeout from the start of a guard to its first poll.
const START_MAX: Duration = Duration::from_secs(5);
/// Path of the running binary. It remains valid after the file is replaced on disk.
const OWN_BINARY: &str = "/proc/self/exe";
/// Suffix that the kernel appends to the path of an executable that was replaced.
const DELETED: &str = " (deleted)";

/// Returns the guard that the PID file names.
///
/// The process is accepted only if all of the following hold: only this OS user can have written
/// the file; the PID, start time and boot ID match the recorded ones; the process runs as this OS
/// user and from the recorded executable; and its page contains the recorded nonce. Any other
/// process is left alone.
///
/// # Errors
/// Returns an error if the check could not be completed, in which case a guard may be running.
pub fn find(pid_file: &Path) -> io::Result<Option<Guard>> {
    let Some(recorded) = private_file::read(pid_file)?.as_deref().and_then(PidRecord::parse) else {
        return Ok(None);
    };
    let Some(pid) = Pid::from_raw(recorded.pid) else { return Ok(None) };
    let pidfd = pidfd_open(pid, PidfdFlags::empty());
    // Open the pidfd before the identity check, so that it surely refers to the checked process.
    if identity(recorded.pid).map_err(io::Error::other)?.as_deref() != Some(&recorded.identity) {
        return Ok(None);
    }
    // Handle a pidfd error only after the identity check. The PID may have been reused for a
    // thread, for which no pidfd can be opened.
    let pidfd = match pidfd {
        Ok(pidfd) => pidfd,
        Err(Errno::SRCH) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let candidate = is_ours(recorded.pid, &recorded.exe).and_then(|ours| match ours {
        true => page_of(recorded.pid),
        false => Ok(None),
    });
    let page = match candidate {
        Ok(Some(page)) if page.nonce.load(SeqCst) == recorded.nonce => Arc::new(page),
        Ok(_) => return Ok(None),
        Err(error) if is_gone(&error) => return Ok(None),
        Err(error) => return Err(error),
    };
    let exit_signal = match ExitSignal::open(&format!("/proc/{}/fd/{PIPE_FD}", recorded.pid)) {
        Err(error) if is_gone(&error) => return Ok(None),
        opened => take_over(opened?, &page)?,
    };
    let pid = recorded.pid.unsigned_abs();
    let pid_file = pid_file.to_owned();
    let recorded = AtomicBool::new(true);
    Ok(Some(Guard {
        page,
        exit_signal,
        pid,
        pidfd: pidfd.into(),
        child: Mutex::new(None),
        pid_file,
        is_in_pid_file: recorded,
    }))
}

/// Configures the exit signal from the current contents of the page.
fn take_over(signal: ExitSignal, page: &Page) -> io::Result<Arc<ExitSignal>> {
    let (pid, start) = page.server();
    if pid != 0 && start_ticks(pid.cast_signed()).map_err(io::Error::other)? == Some(start) {
        signal.set_recipient(pid);
    }
    signal.sync_with_grant(page);
    Ok(Arc::new(signal))
}

/// Returns true if the process runs as this OS user and from the executable `exe`.
pub(super) fn is_ours(pid: i32, exe: &str) -> io::Result<bool> {
    let owner = fs::metadata(format!("/proc/{pid}"))?.uid();
    Ok(owner == rustix::process::geteuid().as_raw() && exe_of(pid)? == exe)
}

/// Returns the shared page of a guard process, or `None` for any other process.
pub(super) fn page_of(pid: i32) -> io::Result<Option<Memory>> {
    let link = PathBuf::from(format!("/proc/{pid}/fd/{GUARD_FD}"));
    // Check the link before opening it, because descriptor 3 of another process may be anything.
    if !fs::read_link(&link)?.as_os_str().as_bytes().starts_with(LINK_PREFIX) {
        return Ok(None);
    }
    let file = fs::File::options().read(true).write(true).open(link)?;
    match Memory::open_any(file) {
        Ok(page) => Ok(Some(page)),
        Err(error) if error.kind() == ErrorKind::InvalidData => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the path of a process's executable, even if the file was replaced on disk.
pub(super) fn exe_of(pid: i32) -> io::Result<String> {
    let exe = fs::read_link(format!("/proc/{pid}/exe"))?;
    let exe = exe.to_string_lossy();
    Ok(exe.strip_suffix(DELETED).unwrap_or(&exe).to_owned())
}

fn is_gone(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH))
}

/// Contents of the PID file: PID, process identity, nonce and executable path, one per line.
struct PidRecord {
    pid: i32,
    identity: String,
    nonce: u64,
    exe: String,
}

impl PidRecord {
    fn parse(text: &str) -> Option<PidRecord> {
        let mut lines = text.lines();
        let pid = lines.next()?.trim().parse().ok()?;
        let identity = lines.next()?.to_owned();
        let nonce = u64::from_str_radix(lines.next()?, 16).ok()?;
        Some(PidRecord { pid, identity, nonce, exe: lines.next()?.to_owned() })
    }

    fn text(&self) -> String {
        let PidRecord { pid, identity, nonce, exe } = self;
        format!("{pid}\n{identity}\n{nonce:x}\n{exe}\n")
    }
}

/// Starts a guard. It inherits the grant and the postmaster of `before`, the guard that it
/// replaces, and enforces that grant from its first poll.
pub fn start(
    data_dir: &Path,
    pid_file: &Path,
    binary: Option<&Path>,
    before: Option<&Guard>,
) -> io::Result<Guard> {
    let (page, fd) = Memory::create(data_dir.as_os_str().as_bytes())?;
    if let Some(Guard { page: before, .. }) = before {
        let (server, start) = before.server();
        page.set_server(server, start);
        page.epoch.store(before.epoch.load(SeqCst), SeqCst);
        page.set_grant(before.grant());
    }
    page.nonce.store(random_id(), SeqCst);
    page.daemon_pid.store(std::process::id(), SeqCst);
    let exit_signal = before.map_or_else(ExitSignal::new, |before| before.exit_signal.share())?;
    let exit_signal = take_over(exit_signal, &page)?;
    let inherited = [&fd, &exit_signal.for_guard()?];
    let child = spawn(binary.unwrap_or(Path::new(OWN_BINARY)), data_dir, inherited)?;
    let pid = child.id();
    let pidfd = pidfd_open(Pid::from_child(&child), PidfdFlags::empty())?;
    let (child, pid_file) = (Mutex::new(Some(child)), pid_file.to_owned());
    let recorded = AtomicBool::new(false);
    let guard = Guard {
        page: Arc::new(page),
        exit_signal,
        pid,
        pidfd: pidfd.into(),
        child,
        pid_file,
        is_in_pid_file: recorded,
    };
    if !guard.notify_and_wait(START_MAX) {
        guard.kill()?;
        return Err(io::Error::other("the guard did not start"));
    }
    if let Err(error) = guard.ensure_pid_file() {
        // The disk is probably full. The next daemon start would not find this guard, which would
        // then stop PostgreSQL at its deadline. That is still better than an unguarded PostgreSQL.
        tracing::error!(
            "could not write the guard's PID file: {error}; free some disk space in raft.data_dir \
             before restarting Surus"
        );
    }
    Ok(guard)
}

pub(super) fn write_pid_file(guard: &Guard) -> io::Result<()> {
    let pid = guard.pid.cast_signed();
    let identity = identity(pid).map_err(io::Error::other)?;
    let identity = identity.ok_or_else(|| io::Error::other("the guard has exited"))?;
    let nonce = guard.page.nonce.load(SeqCst);
    let recorded = PidRecord { pid, identity, nonce, exe: exe_of(pid)? };
    private_file::write(&guard.pid_file, &recorded.text())
}

fn spawn(binary: &Path, data_dir: &Path, [page, pipe]: [&OwnedFd; 2]) -> io::Result<Child> {
    // Move both descriptors above the target numbers, so that each dup2 below really makes a copy.
    let page = rustix::io::fcntl_dupfd_cloexec(page, PIPE_FD + 1)?;
    let pipe = rustix::io::fcntl_dupfd_cloexec(pipe, PIPE_FD + 1)?;
    let mut command = Command::new(binary);
    command.arg0("surus").arg("guard").arg(data_dir).current_dir("/");
    // Remove only daemon-only variables, and keep those that identify the daemon's processes.
    for (name, _) in std::env::vars_os() {
        if is_withheld(&name.to_string_lossy()) {
            command.env_remove(&name);
        }
    }
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // SAFETY: dup2 is async-signal-safe, and the closure owns the descriptor that it copies.
    unsafe {
        for (from, to) in [(page, GUARD_FD), (pipe, PIPE_FD)] {
            command.pre_exec(move || match libc::dup2(from.as_raw_fd(), to) {
                -1 => Err(io::Error::last_os_error()),
                _ => Ok(()),
            });
        }
    }
    command.spawn().map_err(|e| {
        io::Error::new(e.kind(), format!("could not start the guard {}: {e}", binary.display()))
    })
}

/// Returns the path without symlinks, as the kernel reports it for a process whose working
/// directory it is. The directory itself need not exist.
pub fn resolve(data_dir: &Path) -> io::Result<PathBuf> {
    if let Ok(path) = data_dir.canonicalize() {
        return Ok(path);
    }
    let in_context = |e: io::Error| {
        io::Error::new(e.kind(), format!("postgresql.data_dir {}: {e}", data_dir.display()))
    };
    let name =
        data_dir.file_name().ok_or_else(|| invalid("the path has no final component".into()));
    let parent = data_dir.parent().unwrap_or(Path::new("/"));
    Ok(parent.canonicalize().map_err(in_context)?.join(name.map_err(in_context)?))
}

#[cfg(test)]
impl Guard {
    /// Returns an armed fake guard that stops nothing, because no process reads its page. Writing
    /// its PID file fails.
    pub fn without_process(epoch: u64, deadline: surus_pure::cluster::Millis) -> Guard {
        let page = Memory::create(b"/nowhere").expect("a page").0;
        page.epoch.store(epoch, SeqCst);
        page.set_grant(surus_pure::guard::Grant::new(epoch, deadline));
        page.heartbeat.store(crate::os::clock::now(), SeqCst);
        let pidfd = pidfd_open(rustix::process::getpid(), PidfdFlags::empty());
        Guard {
            page: Arc::new(page),
            exit_signal: Arc::default(),
            pid: std::process::id(),
            pidfd: pidfd.expect("this process is running").into(),
            child: Mutex::new(None),
            pid_file: PathBuf::new(),
            is_in_pid_file: AtomicBool::new(false),
        }
    }

    /// Starts a thread that acknowledges the page for a minute, like the guard process. It responds
    /// slowly enough that callers have to wait.
    pub fn start_acknowledging(&self) {
        self.acknowledge_after(Duration::ZERO);
    }

    /// Like `start_acknowledging`, but acknowledges nothing until `pause` has elapsed.
    pub fn acknowledge_after(&self, pause: Duration) {
        let (page, started) = (self.page.clone(), std::time::Instant::now());
        std::thread::spawn(move || {
            for _ in 0..6_000 {
                std::thread::sleep(Duration::from_millis(10));
                page.heartbeat.store(crate::os::clock::now(), SeqCst);
                if started.elapsed() >= pause {
                    page.acknowledge(page.sequence());
                }
            }
        });
    }

    /// Simulates a hung guard by resetting its heartbeat.
    pub fn hang(&self) {
        self.page.heartbeat.store(0, SeqCst);
    }

    /// Simulates that the guard has stopped PostgreSQL.
    pub fn simulate_fence(&self) {
        self.page.fenced_count.fetch_add(1, SeqCst);
    }

    /// Returns the postmaster PID that the daemon has passed to the guard, or 0 if there is none.
    pub fn watched_pid(&self) -> u32 {
        self.page.server().0
    }
}

#[cfg(test)]
mod tests;
