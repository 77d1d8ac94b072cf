//! Queries the size and the free space of a file system. Source: statvfs(3).
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The usage of one file system at one time.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskSpace {
    /// The device number. Each subvolume of a btrfs file system has a separate number.
    pub(crate) device: u64,
    /// The bytes that an unprivileged OS user can still write.
    pub free: u64,
    pub(crate) used: u64,
    /// The size in bytes, including the blocks that are reserved for root, or 0 if it is unknown.
    pub(crate) size: u64,
    pub(crate) free_inodes: u64,
    /// The number of inodes, or 0 if there is no limit, as on btrfs.
    pub(crate) inodes: u64,
}

impl DiskSpace {
    /// Queries the file system of `path`, following symlinks. This call blocks.
    ///
    /// # Errors
    /// Returns an error if `path` does not exist or is inaccessible.
    pub fn of(path: &Path) -> io::Result<DiskSpace> {
        let found = rustix::fs::statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(DiskSpace {
            device: path.metadata()?.dev(),
            free: bytes(found.f_bavail),
            used: bytes(found.f_blocks.saturating_sub(found.f_bfree)),
            size: bytes(found.f_blocks),
            free_inodes: found.f_favail,
            inodes: found.f_files,
        })
    }

    /// Returns true if less than `bytes` is known to be free. Some FUSE file systems report zeros.
    pub(crate) fn lacks(&self, bytes: u64) -> bool {
        self.size > 0 && self.free < bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_matches_df() {
        let df = std::process::Command::new("df").args(["-Pk", "/dev/shm"]).output();
        let df = String::from_utf8(df.expect("df runs").stdout).expect("UTF-8");
        let kilobytes = df.lines().nth(1).and_then(|line| line.split_whitespace().nth(1));
        let space = DiskSpace::of(Path::new("/dev/shm")).expect("the query succeeds");
        assert_eq!(kilobytes, Some((space.size / 1024).to_string().as_str()));
        assert_eq!(space.free + space.used, space.size, "tmpfs reserves no blocks");
    }

    #[test]
    fn file_system_without_size_is_not_full() {
        let lacks = |size, free| DiskSpace { size, free, ..DiskSpace::default() }.lacks(10);
        assert_eq!([lacks(0, 0), lacks(20, 9), lacks(20, 10)], [false, true, false]);
    }
}
