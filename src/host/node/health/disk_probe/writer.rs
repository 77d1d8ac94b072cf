//! The process that writes the disk probe, and the daemon's handle to it.
//!
//! A thread that is blocked on a disk would prevent the daemon from exiting, so a child process
//! writes. The child is reused, because starting one costs several times as much as the write. It
//! keeps no file open between probes, and exits when the daemon does.
//!
//! Its standard input is a socket. A request is a path and a NUL byte; the path of a directory ends
//! with a slash. The response is an error number in decimal, or nothing on success, and a NUL byte.
use std::cell::RefCell;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, BufRead as _, Write as _};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::{Gid, Pid, Signal, Uid, WaitOptions, kill_process, waitpid};
use rustix::thread::{set_thread_gid, set_thread_groups, set_thread_uid};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

use crate::node::health::activity::Activity;
use crate::os::account::Account;
use surus_pure::cluster::failover::health::errors::DiskError;

/// The first argument of `surus` that selects [`main`].
pub const COMMAND: &str = "disk-probe";
const BLOCK: [u8; 512] = [0; 512];
/// A name that does not exist in a tested directory.
const ABSENT: &str = "surus.absent";
/// The longest wait for the killed writers. A writer that is blocked on a disk cannot exit.
const EXIT_TIMEOUT: Duration = Duration::from_millis(200);

thread_local! {
    /// The processes of the existing [`Writer`] values.
    static RUNNING: RefCell<Vec<Pid>> = const { RefCell::new(Vec::new()) };
}

/// Kills the writers and waits for them, so that none outlives the daemon. Blocks briefly.
pub(crate) fn stop_all() {
    let (mut running, began) = (RUNNING.take(), Instant::now());
    running.iter().for_each(|pid| _ = kill_process(*pid, Signal::KILL));
    while !running.is_empty() && began.elapsed() < EXIT_TIMEOUT {
        std::thread::sleep(Duration::from_millis(1));
        running.retain(|pid| matches!(waitpid(Some(*pid), WaitOptions::NOHANG), Ok(None)));
    }
}

/// Classifies the error of a probe for the health rule.
pub(in crate::node::health) fn disk_error(error: &io::Error) -> DiskError {
    match error.raw_os_error() {
        Some(libc::EROFS) => DiskError::ReadOnly,
        Some(libc::EIO | libc::EUCLEAN) => DiskError::Io,
        Some(libc::ESTALE | libc::ENOTCONN) => DiskError::Disconnected,
        Some(libc::ENOSPC | libc::EDQUOT) => DiskError::NoSpace,
        _ => DiskError::Other,
    }
}

/// A running writer process. Dropping this value kills it.
pub(in crate::node::health) struct Writer {
    child: Child,
    pid: Registered,
    socket: BufReader<UnixStream>,
}

/// An entry of [`RUNNING`], which is removed when this value is dropped.
struct Registered(Option<Pid>);

impl Drop for Registered {
    fn drop(&mut self) {
        // The list may be gone if the thread is ending.
        _ = RUNNING.try_with(|running| running.borrow_mut().retain(|pid| Some(*pid) != self.0));
    }
}

impl Writer {
    /// Returns `idle` if it is still running, and otherwise a new writer.
    pub(in crate::node::health) fn reuse_or_start(
        mut idle: Option<Writer>,
        account: Option<&Account>,
    ) -> io::Result<Writer> {
        idle.take_if(Writer::is_running).map_or_else(|| Writer::start(account), Ok)
    }

    /// Starts a writer that runs as `account`, or as the daemon's OS user if there is none.
    fn start(account: Option<&Account>) -> io::Result<Writer> {
        let (ours, theirs) = net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let mut command = command(account);
        command.stdin(OwnedFd::from(theirs)).stdout(Stdio::null()).stderr(Stdio::null());
        // A separate process group keeps Ctrl-C from killing the writer during a shutdown.
        command.env_clear().current_dir("/").process_group(0).kill_on_drop(true);
        let (socket, child) = (BufReader::new(UnixStream::from_std(ours)?), command.spawn()?);
        let pid = child.id().and_then(|pid| Pid::from_raw(pid as i32));
        RUNNING.with_borrow_mut(|running| running.extend(pid));
        Ok(Writer { child, pid: Registered(pid), socket })
    }

    fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Returns a function that checks whether the writer is blocked on the disk. A writer that is
    /// waiting for a CPU is not blocked. A stopped writer is not blocked either, and is resumed.
    /// The function must not outlive the writer, whose PID could then be reused.
    pub(in crate::node::health) fn blocked_check(&self) -> impl Fn() -> bool + use<> {
        let pid = self.pid.0;
        move || {
            let activity = pid.and_then(|pid| Some((pid, Activity::of(pid.as_raw_pid())?)));
            let Some((pid, activity)) = activity else { return false };
            if activity.is_stopped() {
                kill_process(pid, Signal::CONT).ok();
            }
            !activity.is_stopped() && !activity.is_runnable()
        }
    }

    /// Like [`Writer::write`], but tests the file system of a directory without writing to it.
    pub(in crate::node::health) async fn test_directory(
        &mut self,
        dir: &Path,
    ) -> io::Result<Option<io::Error>> {
        self.write(&dir.join("")).await
    }

    /// Writes and flushes one block in the file `path`. Returns the disk's error, if any.
    ///
    /// # Errors
    /// Returns an error if the writer has exited, in which case the disk was not tested.
    pub(super) async fn write(&mut self, path: &Path) -> io::Result<Option<io::Error>> {
        self.socket.write_all(&[path.as_os_str().as_bytes(), b"\0"].concat()).await?;
        let mut response = Vec::new();
        self.socket.read_until(0, &mut response).await?;
        match response.pop() {
            Some(0) => Ok(String::from_utf8_lossy(&response)
                .parse()
                .ok()
                .map(io::Error::from_raw_os_error)),
            _ => Err(io::Error::other("the probe's process exited")),
        }
    }
}

/// The child changes its OS user itself, because that user may be unable to execute the binary.
#[cfg(not(test))]
fn command(account: Option<&Account>) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("surus").arg(COMMAND);
    command.args(account.iter().flat_map(|it| [it.uid, it.gid]).map(|id| id.to_string()));
    command
}

#[cfg(test)]
use tests::command;

/// Entry point of `surus disk-probe [UID GID]`.
pub fn main(arguments: impl Iterator<Item = OsString>) -> ! {
    // A signal for all processes named surus must not stop the writer alone, which would look like
    // a hanging disk.
    rustix::thread::set_name(c"disk-probe").ok();
    if let Err(error) = change_user(arguments).and_then(|()| serve()) {
        eprintln!("surus {COMMAND} is started by the daemon and cannot be run manually: {error}");
        std::process::exit(2)
    }
    std::process::exit(0)
}

/// Changes the OS user of this process, which has a single thread, if the arguments name one.
fn change_user(arguments: impl Iterator<Item = OsString>) -> io::Result<()> {
    let id = |text: OsString| text.to_str()?.parse::<u32>().ok().filter(|id| *id != u32::MAX);
    match arguments.map(id).collect::<Vec<_>>()[..] {
        [] => Ok(()),
        [Some(uid), Some(gid)] => {
            set_thread_groups(&[])?;
            set_thread_gid(Gid::from_raw(gid))?;
            Ok(set_thread_uid(Uid::from_raw(uid))?)
        }
        _ => Err(io::Error::other("the arguments must be a user ID and a group ID")),
    }
}

/// Responds to requests until the daemon closes the socket.
fn serve() -> io::Result<()> {
    let socket = net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.local_addr()?;
    let (mut requests, mut request) = (io::BufReader::new(&socket), Vec::new());
    loop {
        request.clear();
        requests.read_until(0, &mut request)?;
        let Some((0, path)) = request.split_last() else { return Ok(()) };
        let probe = if path.ends_with(b"/") { test_directory } else { write_block };
        let error = probe(Path::new(OsStr::from_bytes(path))).err();
        // Only a write of zero bytes fails without an error number.
        let number = error.map(|error| error.raw_os_error().unwrap_or(libc::ENOSPC));
        let response = number.map_or("\0".into(), |number| format!("{number}\0"));
        (&socket).write_all(response.as_bytes())?;
    }
}

/// Opens the file for each probe, because the data directory may have been replaced.
fn write_block(path: &Path) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(&BLOCK)?;
    file.sync_all()
}

/// The kernel obtains write access to the file system before it looks up a name to remove. That
/// blocks on a frozen file system and fails on a read-only one. The flush reaches the device.
fn test_directory(dir: &Path) -> io::Result<()> {
    match std::fs::remove_file(dir.join(ABSENT)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::open(dir)?.sync_all(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the command that runs [`writer_process`].
    pub(super) fn command(_: Option<&Account>) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.args(crate::testing::only_test(module_path!(), "writer_process"));
        command
    }

    #[test]
    #[ignore = "a helper process, not a test"]
    fn writer_process() {
        serve().ok();
    }

    #[tokio::test]
    async fn one_process_serves_all_probes() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("probe");
        let mut writer = Writer::start(None).expect("the writer starts");
        for _ in 0..3 {
            assert!(writer.write(&path).await.expect("a response").is_none());
            assert_eq!(std::fs::read(&path).expect("the file exists"), BLOCK);
            std::fs::remove_file(&path).expect("the file exists");
            let error = writer.write(dir.path()).await.expect("a response").expect("an error");
            assert_eq!(error.kind(), io::ErrorKind::IsADirectory);
            assert_eq!(disk_error(&error), DiskError::Other);
            assert!(writer.test_directory(dir.path()).await.expect("a response").is_none());
            assert_eq!(dir.path().read_dir().expect("the directory exists").count(), 0);
        }
        assert!(writer.is_running());
    }

    /// Without a flush the write would complete in memory regardless of the disk's state. /dev/null
    /// accepts any write but rejects a flush.
    #[test]
    fn probe_block_is_flushed() {
        assert!(write_block(Path::new("/dev/null")).is_err());
    }

    #[tokio::test]
    async fn stopped_writer_is_resumed_and_is_not_blocked_by_the_disk() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut writer = Writer::start(None).expect("the writer starts");
        let pid = writer.child.id().expect("the writer is running") as i32;
        kill_process(Pid::from_raw(pid).expect("a PID"), Signal::STOP).expect("a signal");
        let (limit, is_stopped) = (std::time::Duration::from_secs(30), || {
            Activity::of(pid).is_some_and(Activity::is_stopped)
        });
        assert!(crate::node::testing::within(limit, is_stopped).await);
        assert!(!writer.blocked_check()());
        let tested = tokio::time::timeout(limit, writer.test_directory(dir.path())).await;
        assert!(matches!(tested, Ok(Ok(None))));
    }

    #[tokio::test]
    async fn writer_exits_with_daemon() {
        let Writer { mut child, socket, .. } = Writer::start(None).expect("the writer starts");
        drop(socket);
        assert!(child.wait().await.expect("the writer exits").success());
    }

    #[tokio::test]
    async fn writer_is_killed_before_daemon_exits() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut writer = Writer::start(None).expect("the writer starts");
        stop_all();
        assert!(writer.write(&dir.path().join("probe")).await.is_err());
    }

    #[tokio::test]
    async fn killed_writer_does_not_report_success() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut writer = Writer::start(None).expect("the writer starts");
        writer.child.kill().await.expect("the writer is killed");
        assert!(writer.write(&dir.path().join("probe")).await.is_err() && !writer.is_running());
    }
}
