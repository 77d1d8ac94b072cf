//! The memory page that the daemon and the guard share. It contains only atomics, so neither
//! process ever waits for the other.
//!
//! The grant is a single word that holds the epoch that may write and its deadline. It is read and
//! replaced atomically, so a deadline is never paired with the wrong epoch.
use std::io;
use std::mem::offset_of;
use std::os::fd::AsFd;
use std::ptr::NonNull;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU8, AtomicU32, AtomicU64};
use std::time::Duration;

use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, fstat, ftruncate, memfd_create};
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};
use rustix::thread::futex;

use super::suspension_record::SuspensionRecord;
use surus_pure::cluster::Millis;
use surus_pure::guard::Grant;

/// Magic number in the first word of the page.
const MAGIC: u64 = u64::from_be_bytes(*b"surusgrd");
/// Layout version. A daemon replaces a guard with another layout and reads its grant. From layout 2
/// on, fields may therefore only be appended, and none may move or change its meaning.
const VERSION: u32 = 4;
const VERSION_MIN: u32 = 2;
/// Size of the page in bytes.
pub const SIZE: usize = 4096;
/// Maximum length of the data directory path, in bytes.
pub const PATH_BYTES_MAX: usize = 2048;
/// Prefix of the link that the kernel shows for the page's file descriptor.
pub const LINK_PREFIX: &[u8] = b"/memfd:surus-guard";

/// The shared page. An all-zero page is valid and means disarmed, with no processes.
#[repr(C)]
pub struct Page {
    magic: AtomicU64,
    version: AtomicU32,
    /// Sequence number that the daemon increments after a change, to wake the guard.
    sequence: AtomicU32,
    /// The daemon's PID. Written by the daemon.
    pub daemon_pid: AtomicU32,
    /// 1 if the guard should exit as soon as it is disarmed, otherwise 0. Written by the daemon.
    pub end: AtomicU32,
    grant: AtomicU64,
    /// The full epoch of the grant. The grant itself holds only part of it.
    pub epoch: AtomicU64,
    /// The guard's PID, or 0 until it is running. The guard writes this field and all fields up to
    /// `postmaster_dead`.
    pub guard_pid: AtomicU32,
    /// The most recently acknowledged sequence number.
    acknowledged: AtomicU32,
    /// Time of the guard's last poll (CLOCK_BOOTTIME, ms).
    pub heartbeat: AtomicU64,
    /// Number of times that the guard has stopped PostgreSQL.
    pub fenced_count: AtomicU64,
    /// Duration of the last stop in milliseconds, from the deadline to the exit of the last
    /// process, or 0 if there was none.
    pub fence_last_ms: AtomicU64,
    /// PID of the postmaster that the guard is watching, or 0 if there is none.
    pub postmaster_pid: AtomicU32,
    /// 1 if the process `postmaster_pid` has exited, otherwise 0.
    pub postmaster_dead: AtomicU32,
    /// PID of the postmaster that the daemon is tracking, or 0 if there is none. `server_start` is
    /// its start time in clock ticks since boot. Written by the daemon.
    server_pid: AtomicU32,
    server_start: AtomicU64,
    /// Random number generated with the page. It distinguishes this guard from every other process.
    pub nonce: AtomicU64,
    path_bytes: AtomicU32,
    path: [AtomicU8; PATH_BYTES_MAX],
    /// 1 if the kernel will resume the guard after SIGSTOP, otherwise 0. Written by the guard.
    pub has_resume_timer: AtomicU32,
    /// 1 if the kernel will signal PostgreSQL when the guard exits after its daemon, otherwise 0.
    /// Written by the guard.
    pub has_exit_signal: AtomicU32,
    /// All zeros in a page of layout 2.
    pub(super) suspension: SuspensionRecord,
    /// The [`super::lead`] of the deadline in ms. Written by the daemon, and 0 before layout 4.
    pub(super) lead_ms: AtomicU64,
}

const _: () = assert!(size_of::<Page>() <= SIZE);
const _: () = assert!(
    offset_of!(Page, path) == 108,
    "guards of other versions expect the path at this offset"
);

impl Page {
    pub fn grant(&self) -> Grant {
        Grant::of_word(self.grant.load(SeqCst))
    }

    /// Returns false if the page has the layout of another Surus version.
    pub fn is_current(&self) -> bool {
        self.version.load(SeqCst) == VERSION
    }

    /// Replaces the grant unconditionally.
    pub fn set_grant(&self, grant: Grant) {
        self.grant.store(grant.word(), SeqCst);
    }

    /// Moves the deadline of the active grant of `epoch` earlier or later ([`Grant::moved`]).
    /// Returns `false` if that epoch is not armed. Can be called from any thread, and makes a
    /// system call only if the deadline moves earlier.
    pub fn move_deadline(&self, epoch: u64, deadline: Millis) -> bool {
        let moved = |word| Grant::of_word(word).moved(epoch, deadline).map(Grant::word);
        let before = self.grant.fetch_update(SeqCst, SeqCst, moved);
        if before.is_ok_and(|word| Grant::of_word(word).deadline() > deadline) {
            self.notify();
        }
        before.is_ok()
    }

    /// Returns the PID of the postmaster that the daemon is tracking (0 if there is none) and its
    /// start time in clock ticks since boot.
    pub fn server(&self) -> (u32, u64) {
        let pid = self.server_pid.load(SeqCst);
        let start = self.server_start.load(SeqCst);
        if self.server_pid.load(SeqCst) == pid { (pid, start) } else { (0, 0) }
    }

    /// Sets the postmaster that the guard should track.
    pub fn set_server(&self, pid: u32, start: u64) {
        self.server_pid.store(0, SeqCst);
        self.server_start.store(start, SeqCst);
        self.server_pid.store(pid, SeqCst);
    }

    /// Wakes the guard and returns the sequence number to pass to [`Page::has_acknowledged`].
    pub fn notify(&self) -> u32 {
        let sequence = self.sequence.fetch_add(1, SeqCst).wrapping_add(1);
        futex::wake(&self.sequence, futex::Flags::empty(), u32::MAX).ok();
        sequence
    }

    /// Acknowledges, on behalf of the guard, everything written before this sequence number.
    pub fn acknowledge(&self, sequence: u32) {
        self.acknowledged.store(sequence, SeqCst);
    }

    /// Returns true if the guard has read everything written before this sequence number.
    pub fn has_acknowledged(&self, notify: u32) -> bool {
        self.acknowledged.load(SeqCst).wrapping_sub(notify) < u32::MAX / 2
    }

    /// Returns the current sequence number. Read it before the rest of the page.
    pub fn sequence(&self) -> u32 {
        self.sequence.load(SeqCst)
    }

    /// Sleeps until the sequence number differs from the given one or the timeout expires.
    pub fn sleep(&self, sequence: u32, timeout: Duration) {
        let Ok(timeout) = timeout.try_into() else { return };
        futex::wait(&self.sequence, futex::Flags::empty(), sequence, Some(&timeout)).ok();
    }

    /// Copies the data directory path into `to` and returns its length. Does not allocate.
    pub fn read_path(&self, to: &mut [u8; PATH_BYTES_MAX]) -> usize {
        let length = (self.path_bytes.load(SeqCst) as usize).min(PATH_BYTES_MAX);
        for (byte, from) in to.iter_mut().zip(&self.path).take(length) {
            *byte = from.load(SeqCst);
        }
        length
    }

    pub fn path(&self) -> Vec<u8> {
        let mut path = [0; PATH_BYTES_MAX];
        let length = self.read_path(&mut path);
        path[..length].to_vec()
    }

    fn initialize(&self, path: &[u8]) -> io::Result<()> {
        if path.len() > PATH_BYTES_MAX {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("postgresql.data_dir is longer than {PATH_BYTES_MAX} bytes"),
            ));
        }
        for (byte, to) in path.iter().zip(&self.path) {
            to.store(*byte, SeqCst);
        }
        self.path_bytes.store(path.len() as u32, SeqCst);
        self.version.store(VERSION, SeqCst);
        self.magic.store(MAGIC, SeqCst);
        Ok(())
    }
}

/// A memory mapping of the shared page.
pub struct Memory(NonNull<Page>);

// SAFETY: the page consists of atomics and stays mapped until this value is dropped.
unsafe impl Send for Memory {}
// SAFETY: as above.
unsafe impl Sync for Memory {}

impl Memory {
    /// Creates a page for this data directory. Also returns the descriptor that the guard inherits.
    pub fn create(data_dir: &[u8]) -> io::Result<(Memory, std::os::fd::OwnedFd)> {
        let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
        let fd = memfd_create(c"surus-guard", flags)?;
        ftruncate(&fd, SIZE as u64)?;
        // Seal the size, so that no process can crash the guard by truncating the page.
        fcntl_add_seals(&fd, SealFlags::SHRINK | SealFlags::GROW | SealFlags::SEAL)?;
        let memory = Memory::map(&fd)?;
        memory.initialize(data_dir)?;
        Ok((memory, fd))
    }

    /// Maps an existing page. Fails unless the descriptor refers to a page with the current layout.
    pub fn open(fd: impl AsFd) -> io::Result<Memory> {
        let memory = Memory::open_any(fd)?;
        if memory.is_current() { Ok(memory) } else { Err(invalid_page()) }
    }

    /// Like [`Memory::open`], but also accepts the page of a guard of another version.
    pub fn open_any(fd: impl AsFd) -> io::Result<Memory> {
        if fstat(&fd)?.st_size != SIZE as i64 {
            return Err(invalid_page());
        }
        let memory = Memory::map(fd)?;
        if memory.magic.load(SeqCst) != MAGIC || memory.version.load(SeqCst) < VERSION_MIN {
            return Err(invalid_page());
        }
        Ok(memory)
    }

    fn map(fd: impl AsFd) -> io::Result<Memory> {
        let protection = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: a new mapping at an address chosen by the kernel does not affect existing memory.
        let page =
            unsafe { mmap(std::ptr::null_mut(), SIZE, protection, MapFlags::SHARED, fd, 0)? };
        let page = NonNull::new(page.cast()).ok_or_else(invalid_page)?;
        Ok(Memory(page))
    }
}

impl std::ops::Deref for Memory {
    type Target = Page;

    fn deref(&self) -> &Page {
        // SAFETY: the memory is mapped, page-aligned and large enough, and every bit pattern is
        // valid.
        unsafe { self.0.as_ref() }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        // SAFETY: this value owns the mapping, and no reference outlives it.
        unsafe { munmap(self.0.as_ptr().cast(), SIZE).ok() };
    }
}

fn invalid_page() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the descriptor is not a guard page of this version")
}

#[cfg(test)]
mod tests;
