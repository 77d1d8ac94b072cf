//! Reads and writes the file with the WAL positions that limit data loss after a restart.
use std::path::Path;

use crate::os::private_file;
use crate::state_files::WAL_BOUNDS;
use surus_pure::cluster::failover::bounds::saved::SavedBounds;
use surus_pure::problem::{Problem, ResultExt};

/// Returns the saved positions. There are none if the file does not exist.
///
/// # Errors
/// Returns an error if the file cannot be read or parsed.
pub(crate) fn read(state_dir: &Path) -> Result<SavedBounds, Problem> {
    let path = state_dir.join(WAL_BOUNDS);
    let action = format!("could not read {}", path.display());
    match private_file::read(&path).context(&action)? {
        Some(text) => SavedBounds::parse(&text).context(&action),
        None => Ok(SavedBounds::default()),
    }
}

/// Replaces the file atomically and durably.
///
/// # Errors
/// Returns any file system error.
pub(crate) fn write(state_dir: &Path, saved: &SavedBounds) -> Result<(), Problem> {
    let path = state_dir.join(WAL_BOUNDS);
    let action = format!("could not save the primary's WAL position in {}", path.display());
    private_file::write_durably(&path, &saved.to_text()).context(action)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promotion_hold_of_0_10_0_is_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let sample = crate::testing::golden("0.10.0/markers").join("held-wal-bounds.json");
        let text = std::fs::read_to_string(sample).expect("the sample exists");
        private_file::write(&dir.path().join(WAL_BOUNDS), &text).expect("the file is written");
        assert!(read(dir.path()).expect("the sample is valid").promotion_hold.is_some());
    }

    #[test]
    fn file_of_0_10_0_is_read() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(read(dir.path()), Ok(SavedBounds::default()));
        let sample = crate::testing::golden("0.10.0/markers").join(WAL_BOUNDS);
        let text = std::fs::read_to_string(sample).expect("the sample exists");
        private_file::write(&dir.path().join(WAL_BOUNDS), &text).expect("the file is written");
        let saved = read(dir.path()).expect("the sample is valid");
        assert!(saved.position.is_some() && saved.handover.is_some(), "{saved:?}");
        private_file::write(&dir.path().join(WAL_BOUNDS), "{").expect("the file is written");
        assert!(read(dir.path()).is_err());
        write(dir.path(), &saved).expect("a damaged file is replaced");
        assert_eq!(read(dir.path()), Ok(saved));
    }
}
