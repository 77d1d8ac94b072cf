//! Recreates missing archive status files. PostgreSQL does not fsync these files, so a power
//! failure can lose the most recent ones, and a full disk can prevent their creation.
//!
//! A primary recreates them at a later checkpoint. A primary that becomes a standby does not, and
//! no other node archives that WAL, so recovery from any earlier backup would stop at the gap.
use std::collections::BTreeSet;

use crate::postgres::Server;
use surus_pure::postgres::wal;
use surus_pure::problem::{Problem, ResultExt};

impl Server {
    /// Returns the names of the completed segments on the latest timeline that have no status file,
    /// oldest first. Segments older than the timeline's first status file are ignored, because this
    /// server was not archiving then. This call blocks.
    ///
    /// # Errors
    /// Returns an error if pg_wal cannot be read.
    pub fn segments_without_status(&self) -> Result<Vec<String>, Problem> {
        let all = self.files().entries(&self.data_dir.join("pg_wal"))?;
        // Skip unreadable files, because they may be why the operator is reinitializing.
        let last = all.iter().rev().find_map(|path| self.wal().segment(path).ok().flatten());
        let Some(last) = last else { return Ok(Vec::new()) };
        let [_, last] = last.files_from(last.begin);
        let is_on_timeline = |name: &str| name.get(..8) == last.get(..8);
        let status_files = self.files().entries(&self.wal().status_dir())?;
        let status_files =
            status_files.iter().filter_map(|status_file| status_file.file_stem()?.to_str());
        let with_status: BTreeSet<&str> =
            status_files.filter(|name| is_on_timeline(name)).collect();
        let Some(first) = with_status.first().copied() else { return Ok(Vec::new()) };
        // There may be many thousands of segments, so no further file is opened.
        let is_lost = |name: &str| {
            let is_finished = name.len() == last.len() && name > first && name < last.as_str();
            is_finished && is_on_timeline(name) && !with_status.contains(name)
        };
        let names = all.iter().filter_map(|path| path.file_name()?.to_str());
        Ok(names.filter(|name| is_lost(name)).map(str::to_owned).collect())
    }

    /// Creates a `.done` file for each segment of an earlier timeline that has no status file.
    ///
    /// pg_rewind keeps the segment in which the local WAL diverged. After a promotion, a checkpoint
    /// would archive that segment. If the archive has another member's version of it, the archiver
    /// would then fail on this file forever, and would archive no later segment.
    pub(crate) async fn exclude_abandoned_wal_from_archive(&self) -> Result<(), Problem> {
        // pg_rewind sets this field to the source's timeline.
        let timeline = format!("{:08X}", self.control().await?.min_recovery_timeline);
        let server = self.clone();
        let mark = move || {
            let (files, dir) = (server.files(), server.wal().status_dir());
            files.make_dir(&dir).context(dir.display())?;
            for path in files.entries(&server.data_dir.join("pg_wal"))? {
                let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
                let is_earlier =
                    name.len() == 24 && wal::is_file_name(name) && name < timeline.as_str();
                let [ready, done] = ["ready", "done"].map(|it| dir.join(format!("{name}.{it}")));
                if is_earlier && !files.exists(&done)? && !files.exists(&ready)? {
                    files.write(&done, "")?;
                }
            }
            files.sync_dir(&dir)
        };
        self.held.changing(mark).await?
    }

    /// Creates a `.ready` file for each segment, as PostgreSQL does. This call blocks.
    ///
    /// # Errors
    /// Returns an error if a status file cannot be written.
    pub fn mark_ready_for_archive(&self, segments: &[String]) -> Result<(), Problem> {
        let dir = self.wal().status_dir();
        self.files().make_dir(&dir).context(dir.display())?;
        let status_file =
            |name: &String| self.files().write(&dir.join(format!("{name}.ready")), "");
        segments.iter().try_for_each(status_file)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::postgres::testing::write_segment;

    /// Such a segment would never be archived if its server lost power and then became a standby.
    #[test]
    fn completed_segment_without_status_file_is_found() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        assert_eq!(server.segments_without_status(), Ok(Vec::new()), "there is no WAL");
        let names = [1, 2, 3, 4, 5].map(|number| write_segment(&server, number));
        assert_eq!(server.segments_without_status(), Ok(Vec::new()), "the server does not archive");
        for (name, end) in [(&names[1], "done"), (&names[2], "ready")] {
            fs::write(server.wal().status_dir().join(format!("{name}.{end}")), "")
                .expect("written");
        }
        let found = server.segments_without_status().expect("pg_wal is readable");
        assert_eq!(found, names[3..4], "the last segment is not complete");
        server.mark_ready_for_archive(&found).expect("noted");
        assert_eq!(server.segments_without_status(), Ok(Vec::new()));
        assert_eq!(server.wal().waiting_for_archive(), Ok(names[2..4].to_vec()));
    }

    /// Otherwise a bad block in its WAL would prevent both rewinding and reinitializing the node.
    #[test]
    fn unreadable_segment_does_not_block_other_segments() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let names = [1, 2, 3].map(|number| write_segment(&server, number));
        fs::write(server.wal().status_dir().join(format!("{}.done", names[0])), "")
            .expect("written");
        let unreadable = server.data_dir.join("pg_wal/000000010000000000000004");
        fs::create_dir(unreadable).expect("mkdir");
        assert_eq!(server.segments_without_status(), Ok(vec![names[1].clone()]));
    }
}
