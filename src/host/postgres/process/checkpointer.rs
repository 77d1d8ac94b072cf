//! Measures the work of the checkpointer, which PostgreSQL does not report. Sources:
//! proc_pid_io(5), proc_pid_status(5) and proc_diskstats(5).
use std::os::unix::fs::MetadataExt;

use rustix::fs::{major, minor};

use crate::os::procfs::read;
use surus_pure::cluster::stop::CheckpointerSample;

const PAGE_BYTES: u64 = 8 << 10;
const SECTORS_PER_MIB: u64 = 2 << 10;

/// Returns true if `title` is the process title of a checkpointer.
pub(crate) fn is_checkpointer(title: &str) -> bool {
    let title = title.trim_end_matches(['\0', ' ']);
    title.starts_with("postgres:")
        && (title.ends_with(": checkpointer") || title.contains(": checkpointer performing "))
}

/// Returns `None` if the process has exited or cannot be inspected. This call blocks.
pub(crate) fn sample(pid: i32) -> Option<CheckpointerSample> {
    let text = |file| Some(String::from_utf8_lossy(&read(pid, file).ok()??).into_owned());
    // A kernel without I/O accounting has no file `io`.
    let (status, io) = (text("status")?, text("io").unwrap_or_default());
    let number = |text, name| field(text, name)?.parse::<u64>().ok();
    Some(CheckpointerSample {
        written_pages: number(&io, "wchar:").unwrap_or_default() / PAGE_BYTES,
        waits: number(&status, "voluntary_ctxt_switches:")?,
        waits_for_disk: field(&status, "State:")?.starts_with('D'),
        device_mib: device_mib(pid).unwrap_or_default(),
    })
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim)
}

/// Returns the MiB written by the block device of the process's working directory. NFS, ZFS and
/// Btrfs have no such device.
fn device_mib(pid: i32) -> Option<u64> {
    let device = std::fs::metadata(format!("/proc/{pid}/cwd")).ok()?.dev();
    let statistics = std::fs::read_to_string("/proc/diskstats").ok()?;
    Some(sectors_written(&statistics, [major(device), minor(device)])? / SECTORS_PER_MIB)
}

fn sectors_written(statistics: &str, device: [u32; 2]) -> Option<u64> {
    let device = device.map(|number| number.to_string());
    let is_its =
        |line: &&str| line.split_whitespace().take(2).eq(device.iter().map(String::as_str));
    statistics.lines().find(is_its)?.split_whitespace().nth(9)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sectors_of_named_device_are_read() {
        let statistics = "   8  1 sda1 1 2 3 4 5 6 70 8 0 1 2\n 8  16 sdb 1 2 3 4 5 6 71 8 0 1 2\n";
        let found = [[8, 1], [8, 16], [0, 34]].map(|device| sectors_written(statistics, device));
        assert_eq!(found, [Some(70), Some(71), None]);
    }
}
