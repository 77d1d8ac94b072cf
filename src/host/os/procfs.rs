//! Other processes, read through /proc: found by their mark, told apart, ended.
//!
//! A process is absent only when the kernel says so. Every other failure to read is an error and
//! never counts as an answer. All of this blocks for about a millisecond; from a reactor go through
//! [`blocking`].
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

/// Environment variable that names the state directory whose daemon started a process.
pub const MARK: &str = "SURUS_OPERATION";
/// Environment variable that names the life of the daemon that started a process: pid and start
/// time.
pub const LIFE: &str = "SURUS_LIFE";

/// Time for a process to begin its program. Where a disk hangs it may never do so.
const BEGINS_MAX: Duration = Duration::from_secs(2);
/// Room for a whole file of most processes, in bytes.
const PIECE: usize = 8 << 10;

/// Runs `work` off the reactor.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    tokio::task::spawn_blocking(work).await.context("a helper thread died")
}

/// As [`blocking`], but begins only after all earlier work of this `turn` has ended. For work that callers
/// give up after a while and repeat: on a disk that hangs each attempt would keep a thread, and once all are
/// kept, nothing else gets one.
pub async fn blocking_in_turn<T: Send + 'static>(
    turn: &'static Mutex<()>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let turn = turn.lock().await;
    let (done, _turn) = blocking(move || (work(), turn)).await?;
    Ok(done)
}

/// Processes that carry this word in their environment, whatever group they are in.
///
/// # Errors
/// A process could not be read: it may be one of them.
pub fn carriers(word: &str) -> Result<Vec<i32>, Problem> {
    keep(pids()?, |pid| Ok(has(&environment(pid)?, word)))
}

fn keep(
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

fn has(environment: &[u8], word: &str) -> bool {
    environment.split(|byte| *byte == 0).any(|entry| entry == word.as_bytes())
}

/// The environment of a process. One that begins its program has none for a moment, and is waited for: it would be
/// taken for one that this daemon has not started.
fn environment(pid: i32) -> Result<Vec<u8>, Problem> {
    let begun = Instant::now();
    loop {
        let bytes = read(pid, "environ")?;
        let is_shown = bytes.as_ref().is_none_or(|bytes| !bytes.is_empty());
        if is_shown || !has_environment(pid)? || begun.elapsed() > BEGINS_MAX {
            return Ok(bytes.unwrap_or_default());
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// True for a process that has an environment, or is about to get one. Zombies and the kernel's own have no memory.
///
/// While the kernel lays out the environment of a new program, that ends where it begins, as an empty one does; the
/// address of the code is 0 until after that. All fields are of one read: the next may be of another program.
fn has_environment(pid: i32) -> Result<bool, Problem> {
    let Some(stat) = read(pid, "stat")? else { return Ok(false) };
    let [memory, code, begin, end] = [23, 26, 50, 51].map(|at| field_of::<u64>(pid, &stat, at));
    Ok(memory? > 0 && (code? == 0 || begin? != end?))
}

/// A file of `/proc/PID`. `None`: the process has ended, or it has other or more rights than this
/// one, which then did not start it either.
///
/// # Errors
/// Any other failure: it says nothing about the process.
pub(crate) fn read(pid: i32, file: &str) -> Result<Option<Vec<u8>>, Problem> {
    looked(pid, file, in_one_piece(&format!("/proc/{pid}/{file}")))
}

/// Of a process that begins another program meanwhile, a file that is read piece by piece would be cut short.
fn in_one_piece(path: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(PIECE);
    // As a file it would be asked for its size first, which is 0: two more calls for each process of the host.
    fs::File::open(path)?.take(u64::MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Judges the outcome of reading `/proc/PID/file`, as [`read`] does.
pub(crate) fn looked<T>(pid: i32, file: &str, found: io::Result<T>) -> Result<Option<T>, Problem> {
    match found {
        Ok(found) => Ok(Some(found)),
        Err(error) if is_gone(&error) => Ok(None),
        Err(error)
            if error.kind() == io::ErrorKind::PermissionDenied
                && (is_zombie(pid) || is_foreign(pid)) =>
        {
            Ok(None)
        }
        Err(error) => Err(problem!(
            "could not look at /proc/{pid}/{file}: {error}; nothing is taken for stopped until \
             that works (file descriptors, memory, CAP_SYS_PTRACE)"
        )),
    }
}

/// True when the error means that the process has ended; no other error does.
pub(crate) fn is_gone(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH))
}

/// True for a process that has ended and was not waited for: containers without an init keep them.
/// It has no thread left, holds nothing, and shows nothing but this.
fn is_zombie(pid: i32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let fields = stat.rsplit_once(')').map(|(_, after)| after.split_whitespace());
    let fields: Vec<&str> = fields.into_iter().flatten().collect();
    let (state, threads) = (fields.first(), fields.get(17));
    state == Some(&"Z") && threads.is_some_and(|threads| ["0", "1"].contains(threads))
}

/// True for a process that this daemon cannot have started: of another account (unless this one is
/// root), or with more capabilities.
fn is_foreign(pid: i32) -> bool {
    let own = rustix::process::geteuid();
    let owner = fs::metadata(format!("/proc/{pid}")).map(|meta| meta.uid());
    if !own.is_root() && owner.is_ok_and(|owner| owner != own.as_raw()) {
        return true;
    }
    let (its, ours) = (capabilities(&pid.to_string()), capabilities("self"));
    its.zip(ours).is_some_and(|(its, ours)| its & !ours != 0)
}

fn capabilities(process: &str) -> Option<u64> {
    mask(process, "CapPrm:")
}

/// True once the process handles SIGHUP, and where that cannot be seen. Before that it would end by it.
pub(crate) fn handles_hangup(pid: i32) -> bool {
    mask(&pid.to_string(), "SigCgt:").is_none_or(|caught| caught & 1 != 0)
}

/// A line of /proc/PID/status that is a number with a bit for each right or signal.
fn mask(process: &str, name: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    u64::from_str_radix(line.trim(), 16).ok()
}

/// Pids of all processes.
pub(crate) fn pids() -> Result<Vec<i32>, Problem> {
    let failed = |error: io::Error| format!("could not look at /proc: {error}");
    let mut pids = Vec::new();
    for entry in fs::read_dir("/proc").map_err(failed)? {
        // Only names that are numbers are processes.
        let name = entry.map_err(failed)?.file_name();
        pids.extend(name.to_str().and_then(|name| name.parse::<i32>().ok()));
    }
    Ok(pids)
}

/// A name for this life of the daemon, never shared with another one.
pub fn this_life() -> String {
    static LIFE: OnceLock<String> = OnceLock::new();
    let draw = || {
        let pid = std::process::id();
        format!("{pid}-{}", start_ticks(pid as i32).ok().flatten().unwrap_or_else(random_id))
    };
    LIFE.get_or_init(draw).clone()
}

/// Text that tells this process from all others with the same pid; `None` when it ended.
///
/// # Errors
/// It could not be read.
pub fn identity(pid: i32) -> Result<Option<String>, Problem> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")
        .context("could not read the kernel's boot_id")?;
    Ok(start_ticks(pid)?.map(|ticks| format!("{pid} {ticks} {}", boot.trim())))
}

/// Field 22 of /proc/PID/stat: clock ticks since boot. `None` when it ended.
///
/// # Errors
/// It could not be read.
pub fn start_ticks(pid: i32) -> Result<Option<u64>, Problem> {
    stat_field(pid, 22)
}

/// True while a `pg_ctl stop` runs on this host, whichever server it stops.
///
/// # Errors
/// It cannot be determined.
pub fn is_pg_ctl_stopping() -> Result<bool, Problem> {
    let stops = |pid: i32| {
        let line = read(pid, "cmdline")?.unwrap_or_default();
        let line = String::from_utf8_lossy(&line);
        let mut words = line.split('\0');
        let is_pg_ctl = words.next().is_some_and(|program| program.contains("pg_ctl"));
        Ok(is_pg_ctl && words.any(|word| word == "stop"))
    };
    keep(pids()?, stops).map(|found| !found.is_empty())
}

/// Parent of a process, or the process that adopted it; `None` when it ended.
///
/// # Errors
/// It could not be read.
pub(crate) fn parent(pid: i32) -> Result<Option<i32>, Problem> {
    stat_field(pid, 4)
}

/// A number of /proc/PID/stat, counted from 1 as its manual page does; from 4 on.
fn stat_field<T: std::str::FromStr>(pid: i32, number: usize) -> Result<Option<T>, Problem> {
    read(pid, "stat")?.map(|stat| field_of(pid, &stat, number)).transpose()
}

fn field_of<T: std::str::FromStr>(pid: i32, stat: &[u8], number: usize) -> Result<T, Problem> {
    let stat = String::from_utf8_lossy(stat);
    let after_name = stat.rsplit_once(')').map(|(_, after)| after).unwrap_or_default();
    let field = after_name.split_whitespace().nth(number - 3).and_then(|text| text.parse().ok());
    field.ok_or_else(|| problem!("/proc/{pid}/stat has no field {number}"))
}

/// Programs that carry `mark` but were started by an earlier life of the daemon.
///
/// # Errors
/// As [`carriers`].
pub fn leftovers(mark: &str, life: &str) -> Result<Vec<i32>, Problem> {
    let (mark, life) = (format!("{MARK}={mark}"), format!("{LIFE}={life}"));
    let own = std::process::id() as i32;
    let others = pids()?.into_iter().filter(|pid| *pid != own).collect();
    keep(others, |pid| {
        let environment = environment(pid)?;
        Ok(has(&environment, &mark) && !has(&environment, &life))
    })
}

/// Kills the processes that `find` returns, with `groups` also their process groups, except the
/// group of this process; repeats until `find` returns none, for at most `wait`. A failing `find`
/// is asked again. Returns the largest number found at once.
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
                "processes {found:?} survive SIGKILL (a hanging disk?): nothing was changed"
            ));
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Sends SIGKILL to a process, with `groups` also to its group.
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

/// The group of a process, unless it is this process's `own` or may be, as that cannot be read. A group from outside of
/// this PID namespace (`docker exec`, `nsenter`) has the number 0 here, by which a signal would reach our own.
fn other_group(group: Option<i32>, own: Option<i32>) -> Option<Pid> {
    let is_own = own.is_none() || group == own;
    Pid::from_raw(group?).filter(|_| !is_own)
}

/// Kills a process with all that descend from it, whatever groups they are in.
///
/// # Errors
/// A process could not be read; none was killed.
pub(crate) fn kill_family(pid: i32) -> Result<(), Problem> {
    family(pid)?.into_iter().for_each(|pid| kill_one(pid, false));
    Ok(())
}

/// A process, and all that descend from it.
///
/// # Errors
/// A process could not be read.
pub(crate) fn family(pid: i32) -> Result<Vec<i32>, Problem> {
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

/// `path` with `suffix` appended to its last name; a trailing slash is ignored.
pub fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut text = path.as_os_str().to_string_lossy().trim_end_matches('/').to_owned();
    text.push_str(suffix);
    PathBuf::from(text)
}

#[cfg(test)]
mod tests;
