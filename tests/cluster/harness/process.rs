//! Finds processes by the directory that they belong to, and kills them by PID.
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use surus_host::os::procfs::start_ticks;

/// Returns every process that has `dir` in its working directory, arguments or environment. A
/// trailing slash distinguishes `n1` from `n10`.
pub fn of(dir: &Path) -> Vec<i32> {
    let wanted = format!("{}/", dir.display());
    let own_pid = std::process::id() as i32;
    let entries = fs::read_dir("/proc").expect("read /proc").flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    pids.filter(|pid| *pid != own_pid && belongs(*pid, &wanted)).collect()
}

fn belongs(pid: i32, wanted: &str) -> bool {
    let within = |path: &str| {
        fs::read_link(path).is_ok_and(|at| format!("{}/", at.display()).starts_with(wanted))
    };
    let mentions = |path: &str| {
        let bytes = fs::read(path).unwrap_or_default();
        bytes.windows(wanted.len()).any(|window| window == wanted.as_bytes())
    };
    within(&format!("/proc/{pid}/cwd"))
        || mentions(&format!("/proc/{pid}/cmdline"))
        || mentions(&format!("/proc/{pid}/environ"))
}

/// Returns the process's title or its space-separated arguments.
pub fn title(pid: i32) -> String {
    let bytes = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&bytes).replace('\0', " ")
}

/// Returns the processes that a stopped daemon left running. The `dd` of the last disk probe of an
/// earlier release is ignored: it is harmless, and exits once the disk responds.
pub fn left_by_daemon(dir: &Path) -> Vec<i32> {
    let is_relevant = |title: &str| !title.is_empty() && !title.starts_with("dd if=/dev/zero ");
    of(dir).into_iter().filter(|pid| is_relevant(&title(*pid))).collect()
}

/// Returns the PID in postmaster.pid, if that process is running in `data_dir`.
pub fn postmaster(data_dir: &Path) -> Option<i32> {
    let text = fs::read_to_string(data_dir.join("postmaster.pid")).ok()?;
    let pid = text.lines().next()?.trim().parse().ok()?;
    fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|at| at == data_dir).then_some(pid)
}

pub fn signal(pid: i32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(pid) {
        let _ = kill_process(pid, signal);
    }
}

/// Returns true if a signal has stopped the process.
pub fn is_stopped(pid: i32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/status")).is_ok_and(|it| it.contains("\nState:\tT"))
}

/// Stops the processes that belong to these directories with SIGSTOP, and resumes them after `time`.
pub fn freeze(dirs: &[&Path], time: Duration) {
    let pids: Vec<i32> = dirs.iter().flat_map(|dir| of(dir)).collect();
    pids.iter().for_each(|pid| signal(*pid, Signal::STOP));
    std::thread::sleep(time);
    pids.iter().for_each(|pid| signal(*pid, Signal::CONT));
}

/// Kills the processes that belong to `dir` until none is left.
///
/// The oldest process is killed first, because a postmaster that outlives a backend begins a crash
/// recovery. PIDs wrap around, so they do not give this order.
pub fn kill_all(dir: &Path) {
    let started = Instant::now();
    loop {
        let mut found = of(dir);
        if found.is_empty() || started.elapsed() > Duration::from_secs(60) {
            return;
        }
        found.sort_by_cached_key(|pid| start_ticks(*pid).ok());
        found.into_iter().for_each(|pid| signal(pid, Signal::KILL));
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Marks the shared memory of the servers in `dir` for removal. A killed server leaves it behind,
/// and a long test run would use up the machine's System V identifiers.
pub fn release_shared_memory(dir: &Path) {
    for pid in of(dir) {
        let maps = fs::read_to_string(format!("/proc/{pid}/maps")).unwrap_or_default();
        for line in maps.lines() {
            let mut fields = line.split_whitespace().skip(4);
            let (Some(inode), Some(path)) = (fields.next(), fields.next()) else { continue };
            if path.starts_with("/dev/shm/PostgreSQL.") {
                fs::remove_file(path).ok();
            } else if let (true, Ok(id)) = (path.starts_with("/SYSV"), inode.parse()) {
                // SAFETY: IPC_RMID does not use the buffer.
                unsafe { libc::shmctl(id, libc::IPC_RMID, std::ptr::null_mut()) };
            }
        }
    }
}
