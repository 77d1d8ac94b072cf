//! Removes the empty WAL segments that [`surus_pure::postgres::wal::empty_segment`] identifies.
use std::fs::File;
use std::io::Read;

use crate::postgres::Wal;
use surus_pure::postgres::wal::empty_segment::{HEADER_BYTES, candidates};
use surus_pure::postgres::wal::timeline_history;
use surus_pure::problem::{Problem, ResultExt};

impl Wal<'_> {
    /// Removes the first segment of each timeline if it is empty. The standby must be stopped.
    pub(super) fn remove_empty_first_segments(&self) -> Result<(), Problem> {
        let (files, dir) = (self.files(), self.wal_dir());
        if !files.exists(&self.data_dir.join("standby.signal"))? {
            return Ok(());
        }
        let entries = files.entries(&dir)?;
        let names: Vec<&str> = entries.iter().filter_map(|it| it.file_name()?.to_str()).collect();
        for segment in candidates(&names) {
            let (path, mut header) = (dir.join(segment.name), Vec::new());
            let read = || {
                File::open(&path)?.take(HEADER_BYTES as u64).read_to_end(&mut header)?;
                Ok(path.metadata()?.len())
            };
            let size = files.at(&path, read);
            let size = size.context(format_args!("could not read {}", path.display()))?;
            let history = files.read(&dir.join(format!("{:08X}.history", segment.timeline)))?;
            let history = timeline_history::parse(&history.unwrap_or_default()).unwrap_or_default();
            if segment.is_removed(&header, size, &history) {
                files.remove(&path)?;
                tracing::info!("removed the empty WAL segment {}", path.display());
            }
        }
        Ok(())
    }
}
