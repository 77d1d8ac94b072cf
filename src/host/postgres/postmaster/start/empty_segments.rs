//! Removes the empty WAL segment that a power failure can leave at the beginning of a timeline.
//!
//! A standby that switches timelines creates the first segment of the new timeline, and receives it
//! from its beginning. If that file is still empty at the next start, PostgreSQL prefers it to the
//! same segment of the previous timeline, and exits with "previous recovered WAL file came from
//! timeline". A segment is written in order, so one without a page header contains no WAL.
//!
//! The exception is a timeline that begins at a segment boundary. The previous timeline has nothing
//! to replay in that segment, and the empty file keeps PostgreSQL from reading a torn record there.
use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::postgres::Wal;
use surus_pure::postgres::wal::{self, timeline_history};
use surus_pure::problem::{Problem, ResultExt};

const SEGMENT_NAME_CHARS: usize = 24;
const TIMELINE_CHARS: usize = 8;
const FIRST_TIMELINE: &str = "00000001";
/// The size of the header that every WAL page has.
const HEADER_BYTES: usize = 24;

fn timeline_of(path: &Path) -> Option<&str> {
    let name = path.file_name()?.to_str()?;
    let is_segment =
        name.len() == SEGMENT_NAME_CHARS && name.chars().all(|c| c.is_ascii_hexdigit());
    is_segment.then(|| &name[..TIMELINE_CHARS])
}

impl Wal<'_> {
    /// Removes the first segment of each timeline if it is empty. The standby must be stopped.
    pub(super) fn remove_empty_first_segments(&self) -> Result<(), Problem> {
        let files = self.files();
        if !files.exists(&self.data_dir.join("standby.signal"))? {
            return Ok(());
        }
        let mut segments = files.entries(&self.data_dir.join("pg_wal"))?;
        segments.retain(|path| timeline_of(path).is_some_and(|it| it != FIRST_TIMELINE));
        segments.dedup_by(|next, first| timeline_of(next) == timeline_of(first));
        for path in segments {
            let mut header = Vec::new();
            let read = || File::open(&path)?.take(HEADER_BYTES as u64).read_to_end(&mut header);
            files.at(&path, read).context(format_args!("could not read {}", path.display()))?;
            if header == [0; HEADER_BYTES] && !self.begins_at_switch(&path)? {
                files.remove(&path)?;
                tracing::info!("removed the empty WAL segment {}", path.display());
            }
        }
        Ok(())
    }

    /// Returns true if the timeline of the segment in `path` begins at its first byte.
    fn begins_at_switch(&self, path: &Path) -> Result<bool, Problem> {
        let timeline = timeline_of(path).and_then(|text| u32::from_str_radix(text, 16).ok());
        let Some(timeline) = timeline else { return Ok(false) };
        let history = self.files().read(&self.wal_dir().join(format!("{timeline:08X}.history")))?;
        let history = timeline_history::parse(&history.unwrap_or_default()).unwrap_or_default();
        let size = self.files().at(path, || path.metadata());
        let size = size.context(format_args!("could not read {}", path.display()))?.len();
        Ok(history.last().is_some_and(|switch| {
            switch.at.0.is_multiple_of(size)
                && path.ends_with(wal::file_name(timeline, switch.at, size))
        }))
    }
}
