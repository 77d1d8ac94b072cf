//! Decides whether the archiver may skip a file that is waiting for it.
//!
//! A cluster that was restored from snapshots can leave a timeline in the same segment twice. The
//! archive refuses the second partial segment, which would then block the archiver. No recovery
//! reads a partial segment, so nothing is lost if it is skipped.

/// Returns true if `name` is the last, incomplete segment of a timeline.
pub fn is_partial(name: &str) -> bool {
    name.ends_with(".partial")
}

/// A file in pg_wal, as examined after a lookup in the archive.
#[derive(Clone, Copy, Debug)]
pub struct PendingFile<'a> {
    pub name: &'a str,
    /// Whether restore_command has fetched a file with this name.
    pub is_in_archive: bool,
    /// Whether the file is still marked as ready for archiving.
    pub is_waiting: bool,
}

impl PendingFile<'_> {
    /// Returns true if the file is marked as archived without being stored.
    pub fn is_skipped(self) -> bool {
        is_partial(self.name) && self.is_in_archive && self.is_waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_waiting_partial_segment_with_an_archived_name_is_skipped() {
        let name = "000000010000000000000003.partial";
        let duplicate = PendingFile { name, is_in_archive: true, is_waiting: true };
        assert!(duplicate.is_skipped());
        for file in [
            PendingFile { name: "000000010000000000000003", ..duplicate },
            PendingFile { name: "00000002.history", ..duplicate },
            PendingFile { is_in_archive: false, ..duplicate },
            PendingFile { is_waiting: false, ..duplicate },
        ] {
            assert!(!file.is_skipped(), "{file:?}");
        }
    }
}
