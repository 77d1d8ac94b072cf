//! Completes the WAL segments that [`surus_pure::postgres::wal::first_segment`] identifies.
use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use super::position::open;
use crate::postgres::Wal;
use surus_pure::postgres::wal::first_segment::{
    Occasion, OldestSegment, SharedWal, candidates, is_incomplete_copy,
};
use surus_pure::postgres::wal::timeline_history;
use surus_pure::problem::{Problem, ResultExt};

impl Wal<'_> {
    /// Completes the first segment of each of a standby's timelines up to the switch point.
    /// PostgreSQL may be running, because a WAL receiver would write the same bytes. A failure is
    /// only logged, because the segments are almost always complete.
    pub(crate) fn complete_first_segments(&self, occasion: Occasion) {
        if let Err(problem) = self.complete_each_first_segment(occasion) {
            tracing::warn!("could not check pg_wal for incomplete segments: {problem}");
        }
    }

    fn complete_each_first_segment(&self, occasion: Occasion) -> Result<(), Problem> {
        if !self.files().exists(&self.data_dir.join("standby.signal"))? {
            return Ok(());
        }
        let entries = self.files().entries(&self.wal_dir())?;
        let names: Vec<&str> = entries.iter().filter_map(|it| it.file_name()?.to_str()).collect();
        // A completed segment can be the parent of the next one.
        candidates(&names).into_iter().try_for_each(|it| self.complete(it, &names, occasion))
    }

    fn complete(
        &self,
        segment: OldestSegment,
        names: &[&str],
        occasion: Occasion,
    ) -> Result<(), Problem> {
        let (files, dir) = (self.files(), self.wal_dir());
        let path = dir.join(segment.name);
        let history = files.read(&dir.join(format!("{:08X}.history", segment.timeline)))?;
        let history = timeline_history::parse(&history.unwrap_or_default()).unwrap_or_default();
        let completed = files.below(&dir, || {
            let shared = segment.shared_wal(path.metadata()?.len(), &history);
            match shared.filter(|shared| names.contains(&shared.parent.as_str())) {
                Some(shared) => {
                    copy_missing_wal(&dir.join(&shared.parent), &path, &shared, occasion)
                }
                None => Ok(false),
            }
        });
        if completed.context(format_args!("could not complete {}", path.display()))? {
            tracing::info!(
                "completed the WAL segment {} with the WAL of the previous timeline",
                path.display()
            );
        }
        Ok(())
    }
}

/// Copies the shared WAL from `parent` to `first`, and returns true if that was necessary.
fn copy_missing_wal(
    parent: &Path,
    first: &Path,
    shared: &SharedWal,
    occasion: Occasion,
) -> io::Result<bool> {
    let (source, target) = (open(parent)?, open(first)?);
    let part = shared.decisive_part(occasion);
    if read(&target, part.clone())? == read(&source, part)? {
        return Ok(false);
    }
    let wal = read(&source, 0..shared.end)?;
    if !is_incomplete_copy(&read(&target, 0..shared.end)?, &wal) {
        return Ok(false);
    }
    let target = OpenOptions::new().write(true).custom_flags(libc::O_NOFOLLOW).open(first)?;
    target.write_all_at(&wal, 0)?;
    target.sync_all()?;
    Ok(true)
}

fn read(file: &File, offsets: Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; (offsets.end - offsets.start) as usize];
    file.read_exact_at(&mut bytes, offsets.start)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::Occasion;
    use crate::postgres::Server;

    #[test]
    fn standby_gets_missing_wal_up_to_switch_point() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let file = |name: &str| server.data_dir.join("pg_wal").join(name);
        let segment = |byte: u8, length: usize| [vec![byte; length], vec![0; 64 - length]].concat();
        fs::write(file("000000010000000000000004"), segment(7, 64)).expect("written");
        fs::write(file("00000002.history"), "1\t0/120\tpromoted\n").expect("written");
        let completed = |received: Vec<u8>| {
            fs::write(file("000000020000000000000004"), received).expect("written");
            assert_eq!(server.wal().complete_each_first_segment(Occasion::Promotion), Ok(()));
            fs::read(file("000000020000000000000004")).expect("the segment exists")
        };
        assert_eq!(completed(segment(7, 8)), segment(7, 8), "the server is not a standby");
        fs::write(server.data_dir.join("standby.signal"), "").expect("written");
        assert_eq!(completed(segment(7, 0)), segment(7, 32));
        assert_eq!(completed(segment(7, 8)), segment(7, 32));
        assert_eq!(completed(segment(7, 40)), segment(7, 40));
        assert_eq!(completed(segment(9, 8)), segment(9, 8));
        fs::remove_file(file("000000010000000000000004")).expect("removed");
        assert_eq!(completed(segment(7, 8)), segment(7, 8));
    }

    #[test]
    fn page_that_power_failure_has_lost_is_copied_before_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let file = |name: &str| server.data_dir.join("pg_wal").join(name);
        let pages = |bytes: [u8; 4]| bytes.map(|byte| vec![byte; 8192]).concat();
        fs::write(server.data_dir.join("standby.signal"), "").expect("written");
        fs::write(file("00000002.history"), "1\t0/26000\tpromoted\n").expect("written");
        fs::write(file("000000010000000000000004"), pages([1, 2, 3, 4])).expect("written");
        fs::write(file("000000020000000000000004"), pages([0, 2, 3, 9])).expect("written");
        assert_eq!(server.wal().complete_each_first_segment(Occasion::Start), Ok(()));
        let completed = fs::read(file("000000020000000000000004")).expect("the segment exists");
        assert!(completed == pages([1, 2, 3, 9]));
    }
}
