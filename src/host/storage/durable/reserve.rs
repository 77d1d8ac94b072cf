//! Reserves disk space, so that the daemon can write its state while the disk is full.
//!
//! Space that is merely freed goes to whatever has filled the disk. Each database therefore
//! allocates blocks beyond the end of its file before a commit needs them. If the disk is full, it
//! takes them from the file [`RESERVE`], which the daemon refills when there is space again.
//! That requires a file system that overwrites files in place, which btrfs does only on request.
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{FallocateFlags, IFlags, fallocate, ioctl_getflags, ioctl_setflags, statfs};
use rustix::io::Errno;

use super::commit_marker;
use crate::os::disk_space::DiskSpace;
use crate::state_files::RESERVE;

const MB: u64 = 1 << 20;
const RESERVE_BYTES: u64 = 16 * MB;
/// The reserve grows only if this much remains free, which is two WAL segments of the default size.
const FREE_BYTES_MIN: u64 = 32 * MB;
/// The space that a database allocates in advance, and the amount that is freed at a time.
const STEP_BYTES: u64 = MB;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;
/// The file size from which btrfs does not store the contents inline in its metadata.
const PAGE_BYTES: u64 = 4096;
/// `BTRFS_SUPER_MAGIC`.
const BTRFS: u32 = 0x9123_683e;

/// Creates the reserve in `state_dir`, or restores its size if the disk has enough space.
pub(crate) fn refill(state_dir: &Path) -> io::Result<()> {
    let reserve = open(&state_dir.join(RESERVE), true)?;
    let missing = RESERVE_BYTES.saturating_sub(reserve.metadata()?.len());
    if missing == 0 || DiskSpace::of(state_dir)?.free < missing + FREE_BYTES_MIN {
        return Ok(());
    }
    // btrfs frees an extent only as a whole, so each step must be a separate one.
    let mut offsets = (0..RESERVE_BYTES).step_by(STEP_BYTES as usize);
    Ok(offsets.try_for_each(|at| fallocate(&reserve, FallocateFlags::empty(), at, STEP_BYTES))?)
}

/// Frees a part of the reserve if the disk is full, so that small files can be created.
pub(crate) fn make_room(state_dir: &Path) -> io::Result<()> {
    let reserve = open(&state_dir.join(RESERVE), false)?;
    while DiskSpace::of(state_dir)?.free < STEP_BYTES && shrink(&reserve)? {}
    Ok(())
}

/// Like [`make_room`], for work that can repeat. Half of the reserve remains for the databases,
/// because whatever has filled the disk may take the freed space each time.
pub(crate) fn lend(state_dir: &Path) -> io::Result<()> {
    let reserve = open(&state_dir.join(RESERVE), false)?;
    while DiskSpace::of(state_dir)?.free < STEP_BYTES
        && reserve.metadata()?.len() > RESERVE_BYTES / 2
    {
        shrink(&reserve)?;
    }
    Ok(())
}

pub(super) fn is_on_btrfs(database: &Path) -> bool {
    statfs(database).is_ok_and(|it| it.f_type as u32 == BTRFS)
}

/// Makes btrfs overwrite the files of `database` in place, so that a commit needs no new blocks.
/// This disables btrfs's checksums for these files, but each record has a checksum.
///
/// Only an empty file accepts the attribute, so an existing one is replaced by a copy.
/// Precondition: the caller holds the database's lock, and has opened none of its files.
pub(super) fn overwrite_in_place(database: &Path) -> io::Result<()> {
    let dir = File::open(database)?;
    ioctl_setflags(&dir, ioctl_getflags(&dir)? | IFlags::NOCOW)?;
    let copy = database.join("copy");
    for path in ["db", "acknowledged"].map(|name| database.join(name)) {
        if path.try_exists()? && !ioctl_getflags(File::open(&path)?)?.contains(IFlags::NOCOW) {
            let copied = fs::copy(&path, &copy).and_then(|_| File::open(&copy)?.sync_all());
            copied.inspect_err(|_| drop(fs::remove_file(&copy)))?;
            fs::rename(&copy, &path)?;
        }
    }
    // btrfs stores a small file in its metadata, and then needs a free block for each write.
    let marker = open(&database.join("acknowledged"), false)?;
    let length = marker.metadata()?.len();
    if (commit_marker::SIZE as u64..PAGE_BYTES).contains(&length) {
        marker.write_all_at(&vec![0; (PAGE_BYTES - length) as usize], length)?;
        marker.sync_all()?;
    }
    Ok(())
}

/// The blocks that one database has allocated in advance.
pub(super) struct Headroom {
    /// sled's file.
    file: File,
    reserve: File,
}

impl Headroom {
    /// Returns `None` if there is no reserve next to the directory `database`.
    pub(super) fn of(database: &Path) -> Option<Headroom> {
        let reserve = open(&database.with_file_name(RESERVE), false).ok()?;
        Some(Headroom { file: open(&database.join("db"), false).ok()?, reserve })
    }

    /// Allocates the blocks for the next commit. sled releases them when it truncates its file.
    pub(super) fn allocate(&self) -> io::Result<()> {
        let found = self.file.metadata()?;
        if found.blocks() * BLOCK_BYTES >= found.len() + STEP_BYTES {
            return Ok(());
        }
        // XFS requires free space for the whole range of a call, even for its allocated blocks.
        let mut offsets = (0..found.len() + 2 * STEP_BYTES).step_by(STEP_BYTES as usize);
        offsets.try_for_each(|offset| self.allocate_step(offset))
    }

    fn allocate_step(&self, offset: u64) -> io::Result<()> {
        loop {
            match fallocate(&self.file, FallocateFlags::KEEP_SIZE, offset, STEP_BYTES) {
                Err(Errno::NOSPC | Errno::DQUOT) if shrink(&self.reserve)? => {}
                result => return Ok(result?),
            }
        }
    }
}

/// Frees one step of the reserve. Returns false if it was empty.
fn shrink(reserve: &File) -> io::Result<bool> {
    let bytes = reserve.metadata()?.len();
    reserve.set_len(bytes.saturating_sub(STEP_BYTES))?;
    Ok(bytes > 0)
}

fn open(path: &Path, creates: bool) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).create(creates).truncate(false).mode(0o600);
    options.custom_flags(libc::O_NOFOLLOW).open(path)
}
