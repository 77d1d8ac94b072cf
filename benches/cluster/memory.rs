//! Measures the memory that the processes of one node would need alone on a host.
//!
//! The proportional set size would divide a program's pages among all nodes on this machine. The
//! sum of the resident set sizes would count those pages once per process.
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;

/// The flags "present" and "file-mapped or shared" of a page. Source: proc_pid_pagemap(5).
const RESIDENT_FILE_PAGE: u64 = (1 << 63) | (1 << 61);
const ENTRY_BYTES: usize = 8;

/// The resident memory of a group of processes.
#[derive(Default)]
pub struct Memory {
    /// Each process has called exec, so the processes share no anonymous pages.
    anonymous_kib: u64,
    /// The pages of files and of shared memory, by device, inode and page number in the file.
    file_pages: BTreeSet<(String, u64, u64)>,
}

impl Memory {
    pub fn of(pids: &[i32]) -> Memory {
        let mut memory = Memory::default();
        for &pid in pids {
            if let Err(error) = memory.add_process(pid) {
                let has_exited = error.kind() == io::ErrorKind::UnexpectedEof
                    || matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH));
                assert!(has_exited, "could not measure the memory of process {pid}: {error}");
            }
        }
        memory
    }

    /// Returns the size of all resident pages. A shared page counts once.
    pub fn resident_mib(&self) -> f64 {
        let file_bytes = self.file_pages.len() as u64 * page_bytes();
        self.private_mib() + file_bytes as f64 / (1024.0 * 1024.0)
    }

    /// Returns the size of the anonymous pages.
    pub fn private_mib(&self) -> f64 {
        self.anonymous_kib as f64 / 1024.0
    }

    fn add_process(&mut self, pid: i32) -> io::Result<()> {
        let totals = fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
        let kib = totals.split_whitespace().skip_while(|word| *word != "Anonymous:").nth(1);
        self.anonymous_kib += kib.and_then(|kib| kib.parse::<u64>().ok()).expect("a size in KiB");
        let pagemap = File::open(format!("/proc/{pid}/pagemap"))?;
        let maps = fs::read_to_string(format!("/proc/{pid}/maps"))?;
        maps.lines().try_for_each(|line| self.add_mapping(&pagemap, line))
    }

    /// Adds the resident file pages of one line of /proc/PID/maps.
    fn add_mapping(&mut self, pagemap: &File, line: &str) -> io::Result<()> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [range, _, offset, device, inode, ..] = fields[..] else {
            panic!("invalid mapping: {line}")
        };
        let inode: u64 = inode.parse().expect("an inode number");
        if inode == 0 {
            return Ok(());
        }
        let page = |hex: &str| u64::from_str_radix(hex, 16).expect("a number") / page_bytes();
        let (start, end) = range.split_once('-').expect("an address range");
        let mut entries = vec![[0_u8; ENTRY_BYTES]; (page(end) - page(start)) as usize];
        pagemap.read_exact_at(entries.as_flattened_mut(), page(start) * ENTRY_BYTES as u64)?;
        for (number, entry) in (page(offset)..).zip(entries) {
            if u64::from_ne_bytes(entry) & RESIDENT_FILE_PAGE == RESIDENT_FILE_PAGE {
                self.file_pages.insert((device.to_owned(), inode, number));
            }
        }
        Ok(())
    }
}

fn page_bytes() -> u64 {
    // SAFETY: sysconf has no preconditions.
    u64::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).expect("a page size")
}
