//! Stores the number of acknowledged commits in the first 16 bytes of a file next to the database.
//!
//! The file is written after a commit is durable and is not synced itself, so after a power failure
//! it may be behind the database but never ahead. A database that is behind this count has lost
//! data.
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::damaged;

const MAGIC: [u8; 4] = *b"ack1";
pub(super) const SIZE: usize = 16;

/// The open file and the count that it contains.
pub struct Mark {
    file: File,
    value: u64,
}

impl Mark {
    /// Creates the file for an empty database. It and its directory entry are durable on return.
    pub fn create(path: &Path) -> io::Result<()> {
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        if file.metadata()?.len() < SIZE as u64 {
            file.write_all_at(&[0; SIZE], 0)?;
            file.sync_all()?;
        }
        path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
    }

    /// Opens the file that [`Mark::create`] created before the database. All zeros mean that no
    /// commit has been acknowledged. A missing or truncated file is corruption, because without it
    /// a database that lost its last commits would appear complete.
    pub fn open(path: &Path) -> io::Result<Mark> {
        let missing = |e: io::Error| match e.kind() {
            io::ErrorKind::NotFound => damaged(
                "the file `acknowledged` is missing, so it is impossible to verify that no writes \
                 were lost",
            ),
            _ => e,
        };
        let file = File::options().read(true).write(true).open(path).map_err(missing)?;
        if file.metadata()?.len() < SIZE as u64 {
            return Err(damaged("the count of acknowledged writes is truncated"));
        }
        let mut bytes = [0; SIZE];
        file.read_exact_at(&mut bytes, 0)?;
        let value = parse(&bytes)?;
        Ok(Mark { file, value })
    }

    /// Returns the number of commits that had been acknowledged when the database was last open.
    pub fn value(&self) -> u64 {
        self.value
    }

    /// Records that `value` commits are acknowledged, in a single small write that is never torn.
    pub fn write(&mut self, value: u64) -> io::Result<()> {
        self.file.write_all_at(&render(value), 0)?;
        self.value = value;
        Ok(())
    }
}

fn render(value: u64) -> [u8; SIZE] {
    let mut bytes = [0; SIZE];
    bytes[..4].copy_from_slice(&MAGIC);
    bytes[4..12].copy_from_slice(&value.to_be_bytes());
    let sum = crc32fast::hash(&bytes[..12]);
    bytes[12..].copy_from_slice(&sum.to_be_bytes());
    bytes
}

fn parse(bytes: &[u8; SIZE]) -> io::Result<u64> {
    if *bytes == [0; SIZE] {
        return Ok(0);
    }
    let mut value = [0; 8];
    value.copy_from_slice(&bytes[4..12]);
    let value = u64::from_be_bytes(value);
    if render(value) != *bytes {
        return Err(damaged("the count of acknowledged writes is corrupt"));
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_is_detected() {
        let good = render(0x1234_5678_9abc);
        assert_eq!(parse(&good).ok(), Some(0x1234_5678_9abc));
        for bit in 0..SIZE * 8 {
            let mut bytes = good;
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(parse(&bytes).is_err(), "bit {bit}");
        }
    }

    /// Otherwise the Raft log of every upgraded member would be reported as corrupt.
    /// Spec: CON-25.
    #[test]
    fn on_disk_format_of_count_is_stable() {
        assert_eq!(&render(5), b"ack1\0\0\0\0\0\0\0\x05a3\xc9\xa8");
    }

    #[test]
    fn create_preserves_existing_count() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("acknowledged");
        for (found, recorded) in [(0, 5), (5, 6)] {
            Mark::create(&path).expect("the file exists afterwards");
            let mut mark = Mark::open(&path).expect("the file is intact");
            assert_eq!(mark.value(), found);
            mark.write(recorded).expect("written");
            assert_eq!(mark.value(), recorded);
        }
    }
}
