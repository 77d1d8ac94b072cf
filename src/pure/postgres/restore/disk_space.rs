//! Decides when a restore ends for lack of disk space.
use std::path::Path;

use crate::problem::{Problem, problem};

/// The free bytes below which a restore ends, so that other users of the disk can still write.
pub const FREE_BYTES_MIN: u64 = 16 << 20;

/// Returns the bytes that a restore may still write to `dir`, whose file system has `free` bytes.
///
/// # Errors
/// Returns an error if the restore must end.
pub fn writable_bytes(free: u64, dir: &Path) -> Result<u64, Problem> {
    free.checked_sub(FREE_BYTES_MIN).ok_or_else(|| {
        problem!(
            "not enough free space in {}: the disk is full before the backup is restored and \
             recovered; free some disk space, or restore on another member with --on",
            dir.display()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_ends_before_disk_is_full() {
        let writable = |free| writable_bytes(free, Path::new("/d")).ok();
        assert_eq!([15 << 20, 17 << 20].map(writable), [None, Some(1 << 20)]);
    }
}
