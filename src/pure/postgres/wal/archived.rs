//! Compares an archived segment with the local one, to find WAL that a restored primary has lost.
//!
//! The existence of the archived file proves nothing. A primary can crash right after it has
//! completed a segment, and the demotion of a site archives an incomplete one.
use super::position::{ADDRESS_AT, Segments};
use super::{PAGE_BYTES, Segment, file_name};
use crate::problem::Problem;

/// The offset of `xlp_sysid` in the first page of a segment.
const SYSTEM_IDENTIFIER_AT: u64 = 24;

/// Returns the system identifier in the header of a segment, or `None` if the file is too short.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn identifier_in(files: &impl Segments, file: &str) -> Result<Option<u64>, Problem> {
    let mut bytes = [0; 8];
    Ok(files.read(file, SYSTEM_IDENTIFIER_AT, &mut bytes)?.then(|| u64::from_ne_bytes(bytes)))
}

/// The segment files of a server, in which those of other clusters count as missing.
pub struct OwnSegments<S> {
    pub files: S,
    /// The identifier in the control file, or `None` if there is no such file.
    pub system_identifier: Option<u64>,
}

impl<S: Segments> Segments for OwnSegments<S> {
    fn read(&self, file: &str, offset: u64, buffer: &mut [u8]) -> Result<bool, Problem> {
        // A preallocated file has no identifier.
        let found = identifier_in(&self.files, file)?.filter(|found| *found != 0);
        let is_foreign = found.zip(self.system_identifier).is_some_and(|(it, own)| it != own);
        Ok(!is_foreign && self.files.read(file, offset, buffer)?)
    }
}

/// The relation of an archived segment to the local WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Archived {
    /// The local segment has all of its WAL.
    Contained,
    /// It continues the local WAL. A primary would write other records at the same LSNs.
    Later,
    /// It belongs to another history. A recovery from the archive would replace local commits.
    Conflicting,
}

/// Compares `segment` with the archive's version, which has been copied to the file `fetched`.
///
/// # Errors
/// Returns an error if a file cannot be read.
pub fn compare(
    files: &impl Segments,
    segment: Segment,
    fetched: &str,
    system_identifier: &str,
) -> Result<Archived, Problem> {
    if identifier_in(files, fetched)?.is_some_and(|found| found.to_string() != system_identifier) {
        return Ok(Archived::Conflicting);
    }
    let local = file_name(segment.timeline, segment.begin, segment.bytes());
    for offset in (0..segment.bytes()).step_by(PAGE_BYTES as usize) {
        let page = |file: &str| -> Result<Option<Vec<u8>>, Problem> {
            let (mut bytes, address) = (vec![0; PAGE_BYTES as usize], segment.begin.0 + offset);
            // A recycled file has the addresses of an older segment.
            let is_written = files.read(file, offset, &mut bytes)?
                && bytes[ADDRESS_AT..].starts_with(&address.to_ne_bytes());
            Ok(is_written.then_some(bytes))
        };
        let Some(theirs) = page(fetched)? else { break };
        let Some(ours) = page(&local)? else { return Ok(Archived::Later) };
        if ours != theirs && !extends(&ours, &theirs) {
            return Ok(if extends(&theirs, &ours) {
                Archived::Later
            } else {
                Archived::Conflicting
            });
        }
    }
    Ok(Archived::Contained)
}

/// Returns true if `page` is a later state of `earlier`. PostgreSQL zeroes a page before it inserts
/// records, and concurrent insertions can finish in any order.
fn extends(page: &[u8], earlier: &[u8]) -> bool {
    page.iter().zip(earlier).all(|(new, old)| *old == 0 || old == new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::lsn::Lsn;

    const SEGMENT: Segment = Segment { timeline: 1, begin: Lsn(1 << 20), end: Lsn(2 << 20) };

    /// The records on the pages of the local and the fetched file. The other pages are recycled.
    struct Pages(&'static str, &'static str);

    impl Segments for Pages {
        fn read(&self, file: &str, offset: u64, buffer: &mut [u8]) -> Result<bool, Problem> {
            let mut pages = if file == "fetched" { self.1 } else { self.0 }.split_whitespace();
            let (address, records) = match pages.nth((offset / PAGE_BYTES) as usize) {
                Some(records) => (SEGMENT.begin.0 + offset, records),
                None => (offset, file),
            };
            let mut page = [0, address, 0, 7].map(u64::to_ne_bytes).concat();
            page.extend(records.bytes());
            page.resize(PAGE_BYTES as usize, 0);
            buffer.copy_from_slice(&page[(offset % PAGE_BYTES) as usize..][..buffer.len()]);
            Ok(true)
        }
    }

    #[test]
    fn only_continuation_of_local_wal_is_later() {
        for (local, fetched, expected) in [
            ("ab c", "ab c", Archived::Contained),
            ("ab cd e", "ab c", Archived::Contained),
            ("ab c", "ab cd", Archived::Later),
            ("ab", "ab c", Archived::Later),
            ("", "a", Archived::Later),
            ("ab x", "ab cd e", Archived::Conflicting),
        ] {
            let found = compare(&Pages(local, fetched), SEGMENT, "fetched", "7");
            assert_eq!(found, Ok(expected), "{local}, {fetched}");
        }
        assert_eq!(compare(&Pages("", "a"), SEGMENT, "fetched", "8"), Ok(Archived::Conflicting));
    }

    #[test]
    fn segment_of_another_cluster_counts_as_missing() {
        let exists = |system_identifier| {
            OwnSegments { files: Pages("a", ""), system_identifier }.read("local", 0, &mut [])
        };
        assert_eq!([Some(7), Some(8), None].map(exists), [Ok(true), Ok(false), Ok(true)]);
    }
}
