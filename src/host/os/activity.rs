//! Measures the work of processes that do not report their progress. Source: proc_pid_io(5).
use std::fs;
use std::path::Path;

use rustix::fs::{major, minor};

use super::disk_space::DiskSpace;
use super::procfs::{field_of, read};

/// The unit of the CPU times in /proc/PID/stat, which is the same on all supported architectures.
const TICKS_PER_SECOND: u64 = 100;

/// Returns the sum of the bytes that these processes and their finished children have read or
/// written with system calls, or `None` if no process could be inspected. Reads and writes of
/// pipes count too, so the number also grows while a process polls.
pub fn transferred_bytes(pids: impl IntoIterator<Item = i32>) -> Option<u64> {
    let of_process = |pid| {
        let text = String::from_utf8(read(pid, "io").ok()??).ok()?;
        let counter = |name| text.lines().find_map(|line| line.strip_prefix(name)?.parse().ok());
        Some(u64::wrapping_add(counter("rchar: ")?, counter("wchar: ")?))
    };
    pids.into_iter().filter_map(of_process).reduce(u64::wrapping_add)
}

/// Like [`transferred_bytes`], but also changes with each second of CPU time. An idle process needs
/// hours for that second.
pub fn work(pids: &[i32]) -> Option<u64> {
    let cpu_seconds = |pid: &i32| {
        let stat = read(*pid, "stat").ok()??;
        let ticks = (14..=17).filter_map(|number| field_of::<u64>(*pid, &stat, number).ok());
        Some(ticks.sum::<u64>() / TICKS_PER_SECOND)
    };
    let bytes = transferred_bytes(pids.iter().copied());
    pids.iter().filter_map(cpu_seconds).chain(bytes).reduce(u64::wrapping_add)
}

/// Returns how often the process has waited. For a client that only waits for its server, the number
/// grows with each response, which [`transferred_bytes`] does not count.
pub fn wakeups(pid: i32) -> Option<u64> {
    let text = String::from_utf8(read(pid, "status").ok()??).ok()?;
    text.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:")?.trim().parse().ok())
}

/// Returns true if the process is known to wait with epoll until it can write, as PostgreSQL does
/// when a client's socket is full. Source: proc_pid_fdinfo(5).
pub fn waits_to_write(pid: i32) -> bool {
    let events = |line: &str| {
        let mask = line.strip_prefix("tfd:")?.split_whitespace().nth(2)?;
        u32::from_str_radix(mask, 16).ok()
    };
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let is_epoll = |file: &fs::DirEntry| {
        fs::read_link(file.path()).is_ok_and(|it| it == Path::new("anon_inode:[eventpoll]"))
    };
    files.filter(is_epoll).any(|file| {
        let path = Path::new(&format!("/proc/{pid}/fdinfo")).join(file.file_name());
        let text = fs::read_to_string(path).unwrap_or_default();
        text.lines().filter_map(events).any(|mask| mask & libc::EPOLLOUT.cast_unsigned() != 0)
    })
}

/// Returns the process and those of its descendants that can be found. Source: proc_tid_children(5).
pub fn family(root: i32) -> Vec<i32> {
    let (mut found, mut next) = (vec![root], 0);
    while let Some(pid) = found.get(next) {
        for thread in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            found.extend(children.split_whitespace().filter_map(|it| it.parse::<i32>().ok()));
        }
        next += 1;
    }
    found
}

/// Returns a number that changes when the file system of `dir` allocates or frees space, or when its
/// block device completes a request. Source: the kernel's Documentation/block/stat.rst.
///
/// # Errors
/// Returns an error if the file system cannot be inspected.
pub fn disk_work(dir: &Path) -> std::io::Result<u64> {
    let DiskSpace { device, used, free_inodes, .. } = DiskSpace::of(dir)?;
    let path = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
    let stat = fs::read_to_string(path).unwrap_or_default();
    let completed = |at: usize| stat.split_whitespace().nth(at)?.parse::<u64>().ok();
    let requests = [0, 4].into_iter().filter_map(completed);
    Ok(requests.chain([used, free_inodes]).fold(0, u64::wrapping_add))
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::process::{Command, Stdio};

    use super::*;

    /// A script usually only waits for the tool that it has started.
    #[test]
    fn work_of_descendant_is_measured() {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", "cat; exit"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = shell.spawn().expect("the shell starts");
        let mut work_after_request = || {
            shell.stdin.as_mut().expect("a pipe").write_all(b"x").expect("written");
            shell.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("read");
            work(&family(shell.id().cast_signed())).expect("the shell is measured")
        };
        assert_ne!(work_after_request(), work_after_request());
        shell.wait().expect("cat exits at the end of its input");
    }
}
