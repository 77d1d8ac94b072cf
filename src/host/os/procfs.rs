//! Finds, identifies and kills other processes through /proc.
//!
//! A process is treated as absent only if the kernel reports that it does not exist. Any other read
//! failure is an error. These functions block for about a millisecond, so call them through
//! [`blocking`] from a reactor.
use std::any::Any;
use std::collections::BTreeSet;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use std::{fs, io};

use rustix::process::{Pid, Signal};
use tokio::sync::Mutex;

use crate::os::rng::random_id;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Environment variable that contains the state directory of the daemon that started a process.
pub const OPERATION_VARIABLE: &str = "SURUS_OPERATION";
/// Environment variable that identifies the run of the daemon that started a process, by PID and
/// start time.
pub const RUN_ID: &str = "SURUS_LIFE";

/// Maximum time to wait for a process to complete exec, which may never happen if a disk is hung.
const EXEC_TIMEOUT: Duration = Duration::from_secs(2);
/// Buffer size in bytes, large enough for a complete /proc file of most processes.
const READ_BUFFER_BYTES: usize = 8 << 10;

/// Runs `work` on a blocking thread.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    // With the boxes, the program needs only one copy of tokio's task code.
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    let result = tokio::task::spawn_blocking(work).await.context("a blocking task failed")?;
    Ok(*result.downcast().expect("the box contains the result of `work`"))
}

/// Like [`blocking`], but starts only after all earlier work under `lock` has finished. Use it for
/// work that callers time out and retry. On a hung disk, each attempt would otherwise occupy a
/// thread until the pool is exhausted.
pub async fn blocking_serialized<T: Send + 'static>(
    lock: &'static Mutex<()>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let lock = lock.lock().await;
    let (done, _lock) = blocking(move || (work(), lock)).await?;
    Ok(done)
}

/// Returns the processes with the entry `wanted` in their environment, in any process group.
///
/// # Errors
/// Returns an error if a process could not be inspected, because it might be a match.
pub fn processes_with_env(wanted: &str) -> Result<Vec<i32>, Problem> {
    filter_pids(pids()?, |pid| Ok(has(&environment(pid)?, wanted)))
}

fn filter_pids(
    pids: Vec<i32>,
    wanted: impl Fn(i32) -> Result<bool, Problem>,
) -> Result<Vec<i32>, Problem> {
    let mut kept = Vec::new();
    for pid in pids {
        if wanted(pid)? {
            kept.push(pid);
        }
    }
    Ok(kept)
}

fn has(environment: &[u8], wanted: &str) -> bool {
    environment.split(|byte| *byte == 0).any(|entry| entry == wanted.as_bytes())
}

/// Returns the environment of a process. During exec the environment is briefly empty, so this
/// waits for it. Otherwise the process would be mistaken for one that this daemon did not start.
fn environment(pid: i32) -> Result<Vec<u8>, Problem> {
    let started = Instant::now();
    loop {
        let bytes = read(pid, "environ")?;
        let is_shown = bytes.as_ref().is_none_or(|bytes| !bytes.is_empty());
        if is_shown || !has_environment(pid)? || started.elapsed() > EXEC_TIMEOUT {
            return Ok(bytes.unwrap_or_default());
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Returns true if the process has an environment or is about to get one. Zombies and kernel
/// threads have no address space.
///
/// While the kernel sets up the environment during exec, its start and end addresses are equal, as
/// for an empty environment. The code address remains 0 until that is done. All fields come from a
/// single read, because a second read might describe a different program.
fn has_environment(pid: i32) -> Result<bool, Problem> {
    let Some(stat) = read(pid, "stat")? else { return Ok(false) };
    let [memory, code, begin, end] = [23, 26, 50, 51].map(|at| field_of::<u64>(pid, &stat, at));
    Ok(memory? > 0 && (code? == 0 || begin? != end?))
}

/// Reads a file in `/proc/PID`. Returns `None` if the process has exited, or if it has different or
/// greater privileges than this daemon, which therefore did not start it.
///
/// # Errors
/// Returns an error on any other failure, which implies nothing about the process.
pub(crate) fn read(pid: i32, file: &str) -> Result<Option<Vec<u8>>, Problem> {
    interpret_read(pid, file, read_at_once(&format!("/proc/{pid}/{file}")))
}

/// Reads a file with a large buffer, because a file read in small chunks would be truncated if the
/// process calls exec in between.
fn read_at_once(path: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(READ_BUFFER_BYTES);
    // Reading the `File` directly would first query its size, which is always 0. That costs two
    // more system calls per process on the host.
    fs::File::open(path)?.take(u64::MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Interprets the result of reading `/proc/PID/file`, as described for [`read`].
pub(crate) fn interpret_read<T>(
    pid: i32,
    file: &str,
    found: io::Result<T>,
) -> Result<Option<T>, Problem> {
    match found {
        Ok(found) => Ok(Some(found)),
        Err(error) if is_gone(&error) => Ok(None),
        // The exit is checked last, because a foreign process may exit between the two checks.
        Err(error)
            if error.kind() == io::ErrorKind::PermissionDenied
                && (is_foreign(pid, file) || has_exited(pid)) =>
        {
            Ok(None)
        }
        Err(error) => Err(problem!(
            "could not read /proc/{pid}/{file}: {error}; no process is considered stopped until \
             this succeeds (check file descriptors, memory and CAP_SYS_PTRACE)"
        )),
    }
}

/// Returns true only for the errors that mean that the process has exited.
pub(crate) fn is_gone(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH))
}

/// Returns true if the process has exited. The kernel denies access to a process that is reaped
/// during the read, and to a zombie, which a container without an init process never reaps. A
/// zombie has no threads left, holds no resources, and exposes only its state.
fn has_exited(pid: i32) -> bool {
    let stat = match fs::read_to_string(format!("/proc/{pid}/stat")) {
        Ok(stat) => stat,
        Err(error) => return is_gone(&error),
    };
    let fields = stat.rsplit_once(')').map(|(_, after)| after.split_whitespace());
    let fields: Vec<&str> = fields.into_iter().flatten().collect();
    let (state, threads) = (fields.first(), fields.get(17));
    matches!(state, Some(&"Z" | &"X"))
        && threads.is_some_and(|threads| ["0", "1"].contains(threads))
}

/// Returns true if this daemon cannot have started the process, because it has more capabilities
/// or, unless the daemon runs as root, belongs to another OS user.
fn is_foreign(pid: i32, file: &str) -> bool {
    let own = rustix::process::geteuid();
    if !own.is_root() && owner(pid, file).is_ok_and(|owner| owner != own.as_raw()) {
        return true;
    }
    let (its, ours) = (capabilities(&pid.to_string()), capabilities("self"));
    its.zip(ours).is_some_and(|(its, ours)| its & !ours != 0)
}

/// Returns the OS user that counts as the owner of a process when `file` is read.
///
/// The environment of a process that gave up root without an exec, such as `pgbouncer -u postgres`,
/// still belongs to root. This daemon starts every program with an exec, so it is not one of them.
fn owner(pid: i32, file: &str) -> io::Result<u32> {
    let entry = if file == "environ" { file } else { "" };
    Ok(fs::metadata(format!("/proc/{pid}/{entry}"))?.uid())
}

fn capabilities(process: &str) -> Option<u64> {
    mask(process, "CapPrm:")
}

/// Returns true if the process has installed a SIGHUP handler, or if this cannot be determined.
/// Without a handler, SIGHUP would terminate it.
pub(crate) fn handles_hangup(pid: i32) -> bool {
    mask(&pid.to_string(), "SigCgt:").is_none_or(|caught| caught & 1 != 0)
}

/// Returns a capability or signal bit mask from /proc/PID/status.
fn mask(process: &str, name: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    u64::from_str_radix(line.trim(), 16).ok()
}

/// Returns the PIDs of all processes. Kernel threads, which are often the majority, may be omitted.
pub(crate) fn pids() -> Result<Vec<i32>, Problem> {
    let failed = |error: io::Error| format!("could not read /proc: {error}");
    let mut pids = Vec::new();
    for entry in fs::read_dir("/proc").map_err(failed)? {
        // Only numeric names are processes.
        let name = entry.map_err(failed)?.file_name();
        pids.extend(name.to_str().and_then(|name| name.parse::<i32>().ok()));
    }
    // This list is read last, so that it cannot hide a process that has reused a thread's PID.
    let kernel_threads = kernel_threads().unwrap_or_default();
    pids.retain(|pid| !kernel_threads.contains(pid));
    Ok(pids)
}

/// Returns the children of kthreadd, or `None` if they are not visible. In a container, PID 2 is an
/// ordinary process.
fn kernel_threads() -> Option<BTreeSet<i32>> {
    stat_field::<u32>(2, 9).ok()?.filter(|flags| flags & libc::PF_KTHREAD as u32 != 0)?;
    let children = String::from_utf8(read(2, "task/2/children").ok()??).ok()?;
    children.split_whitespace().map(|pid| pid.parse().ok()).collect()
}

/// Returns a unique ID for this run of the daemon.
pub fn run_id() -> String {
    static RUN_ID: OnceLock<String> = OnceLock::new();
    let generate = || {
        let pid = std::process::id();
        format!("{pid}-{}", start_ticks(pid as i32).ok().flatten().unwrap_or_else(random_id))
    };
    RUN_ID.get_or_init(generate).clone()
}

/// Returns a string that distinguishes the process from any other with the same PID, or `None` if
/// it has exited.
///
/// # Errors
/// Returns an error if the process cannot be inspected.
pub fn identity(pid: i32) -> Result<Option<String>, Problem> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")
        .context("could not read the kernel's boot_id")?;
    Ok(start_ticks(pid)?.map(|ticks| format!("{pid} {ticks} {}", boot.trim())))
}

/// Returns the start time in ticks since boot (/proc/PID/stat field 22), or `None` after exit.
///
/// # Errors
/// Returns an error if the process cannot be inspected.
pub fn start_ticks(pid: i32) -> Result<Option<u64>, Problem> {
    stat_field(pid, 22)
}

/// Returns true if `pg_ctl stop` or `pg_ctl restart` is running on this host, for any server.
///
/// # Errors
/// Returns an error if this cannot be determined.
pub fn is_pg_ctl_stopping() -> Result<bool, Problem> {
    let stops = |pid: i32| {
        let line = read(pid, "cmdline")?.unwrap_or_default();
        let line = String::from_utf8_lossy(&line);
        let mut args = line.split('\0');
        let is_pg_ctl = args.next().is_some_and(|program| program.contains("pg_ctl"));
        Ok(is_pg_ctl && args.any(|wanted| wanted == "stop" || wanted == "restart"))
    };
    filter_pids(pids()?, stops).map(|found| !found.is_empty())
}

/// Returns the parent of a process, which may have adopted it, or `None` if the process has exited.
///
/// # Errors
/// Returns an error if the process cannot be inspected.
pub(crate) fn parent(pid: i32) -> Result<Option<i32>, Problem> {
    stat_field(pid, 4)
}

/// Returns true if the process is in an interruptible sleep. A signal ends such a sleep before
/// `kill` returns.
///
/// # Errors
/// Returns an error if the process cannot be inspected.
pub(crate) fn is_sleeping(pid: i32) -> Result<bool, Problem> {
    Ok(stat_field(pid, 3)? == Some('S'))
}

/// Returns a field of /proc/PID/stat. Fields are numbered from 1 as in the manual page, and
/// `number` must be at least 3.
fn stat_field<T: std::str::FromStr>(pid: i32, number: usize) -> Result<Option<T>, Problem> {
    read(pid, "stat")?.map(|stat| field_of(pid, &stat, number)).transpose()
}

pub(super) fn field_of<T: std::str::FromStr>(
    pid: i32,
    stat: &[u8],
    number: usize,
) -> Result<T, Problem> {
    let stat = String::from_utf8_lossy(stat);
    let after_name = stat.rsplit_once(')').map(|(_, after)| after).unwrap_or_default();
    let field = after_name.split_whitespace().nth(number - 3).and_then(|text| text.parse().ok());
    field.ok_or_else(|| problem!("/proc/{pid}/stat has no field {number}"))
}

/// Returns the processes that are tagged with `mark` but were started by an earlier daemon run.
///
/// # Errors
/// See [`processes_with_env`].
pub fn orphaned_processes(mark: &str, run: &str) -> Result<Vec<i32>, Problem> {
    let (mark, run) = (format!("{OPERATION_VARIABLE}={mark}"), format!("{RUN_ID}={run}"));
    let own = std::process::id() as i32;
    let candidates = pids()?.into_iter().filter(|pid| *pid != own).collect();
    filter_pids(candidates, |pid| {
        let environment = environment(pid)?;
        Ok(has(&environment, &mark) && !has(&environment, &run))
    })
}

/// Kills the processes that `find` returns, until it returns none or `wait` has elapsed. With
/// `groups`, also kills their process groups, except the group of this process. A failing `find` is
/// retried. Returns the largest number of processes found in one pass.
pub fn kill_all(
    find: impl Fn() -> Result<Vec<i32>, Problem>,
    groups: bool,
    wait: Duration,
) -> Result<usize, Problem> {
    let deadline = Instant::now() + wait;
    let mut killed = 0;
    loop {
        let found = find();
        if found.as_ref().is_ok_and(Vec::is_empty) {
            return Ok(killed);
        }
        for pid in found.iter().flatten() {
            kill_one(*pid, groups);
        }
        killed = killed.max(found.as_ref().map_or(0, Vec::len));
        if Instant::now() > deadline {
            let found = found?;
            return Err(problem!(
                "processes {found:?} survived SIGKILL, possibly because a disk is hung; nothing \
                 was changed"
            ));
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Sends SIGKILL to a process and, with `groups`, to its process group.
pub(crate) fn kill_one(pid: i32, groups: bool) {
    let Some(target) = Pid::from_raw(pid) else { return };
    let group_of = |pid| stat_field::<i32>(pid, 5).ok().flatten();
    if groups
        && let Some(group) = other_group(group_of(pid), group_of(std::process::id().cast_signed()))
    {
        let _ = rustix::process::kill_process_group(group, Signal::KILL);
    }
    let _ = rustix::process::kill_process(target, Signal::KILL);
}

/// Returns `group` unless it is this process's group `own`, or might be because `own` is unknown. A
/// group from outside this PID namespace (`docker exec`, `nsenter`) has the ID 0 here, and
/// signaling group 0 would reach the caller's group.
fn other_group(group: Option<i32>, own: Option<i32>) -> Option<Pid> {
    let is_own = own.is_none() || group == own;
    Pid::from_raw(group?).filter(|_| !is_own)
}

/// Kills a process and all of its descendants, regardless of their process groups.
///
/// # Errors
/// Returns an error if a process could not be inspected. Nothing is killed in that case.
pub(crate) fn kill_process_tree(pid: i32) -> Result<(), Problem> {
    process_tree(pid)?.into_iter().for_each(|pid| kill_one(pid, false));
    Ok(())
}

/// Returns a process and all of its descendants.
///
/// # Errors
/// Returns an error if a process could not be inspected.
pub(crate) fn process_tree(pid: i32) -> Result<Vec<i32>, Problem> {
    let mut parents = Vec::new();
    for pid in pids()? {
        parents.push((pid, parent(pid)?));
    }
    let mut family = vec![pid];
    let mut at = 0;
    while let Some(one) = family.get(at).copied() {
        let children = parents.iter().filter(|(_, parent)| *parent == Some(one));
        family.extend(children.map(|(pid, _)| pid));
        at += 1;
    }
    Ok(family)
}

/// Returns `path` with `suffix` appended to its last component. A trailing slash is ignored.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut text = path.as_os_str().to_string_lossy().trim_end_matches('/').to_owned();
    text.push_str(suffix);
    PathBuf::from(text)
}

#[cfg(test)]
mod tests;
