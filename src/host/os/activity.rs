//! Measures the work of processes that do not report their progress. Source: proc_pid_io(5).
use super::procfs::read;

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
