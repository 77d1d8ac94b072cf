//! Distinguishes a member's own WAL segments from those of an abandoned timeline.
//!
//! The control file can lag behind the newest timeline in pg_wal. However, pg_wal can also contain
//! a segment of a timeline that the member has left, because pg_rewind keeps the first one.
use std::path::Path;

use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::postgres::wal::continuity::can_reach;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;

impl Server {
    /// Returns the newest timeline of which this member has WAL that it can replay.
    pub(crate) async fn own_timeline(&self) -> Result<u32, Problem> {
        self.timeline_reachable_from(self.control_summary().await?.position()).await
    }

    /// Returns the newest timeline in pg_wal that a recovery at `from` can reach, or else the
    /// timeline of `from`.
    pub(crate) async fn timeline_reachable_from(&self, from: (u32, Lsn)) -> Result<u32, Problem> {
        let server = self.clone();
        let search = move || {
            let paths = server.files().entries(&server.wal().wal_dir())?;
            for path in paths.iter().rev().filter(|path| timeline_of(path) > Some(from.0)) {
                let Some(segment) = server.wal().segment(path)? else { continue };
                let history = server.own_history(segment.timeline)?.unwrap_or_default();
                if can_reach(from, segment, &history) {
                    return Ok(segment.timeline);
                }
            }
            Ok(from.0)
        };
        blocking(search).await?
    }

    /// Removes the segments of the timelines after the source's, once pg_rewind has removed their
    /// history files. The source can reuse such an ID, and recovery would then read the segment.
    pub(crate) async fn remove_abandoned_segments(&self) -> Result<(), Problem> {
        let (server, control) = (self.clone(), self.control_summary().await?);
        let kept = control.timeline.max(control.min_recovery_timeline);
        let remove = move || {
            for path in server.files().entries(&server.wal().wal_dir())? {
                let Some(timeline) = timeline_of(&path).filter(|it| *it > kept) else { continue };
                if server.own_history(timeline)?.is_none() {
                    server.files().remove_durably(&path)?;
                }
            }
            Ok(())
        };
        self.held.changing(remove).await?
    }
}

/// Returns the timeline in the name of a segment file.
pub(super) fn timeline_of(path: &Path) -> Option<u32> {
    let name = path.file_name()?.to_str().filter(|name| name.len() == 24)?;
    u32::from_str_radix(name.get(..8)?, 16).ok()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::postgres::testing::{control_data, with_programs, write_segment};
    use surus_pure::postgres::wal::timeline_history::PLACEHOLDER_HISTORY;

    /// The control file is on timeline 1, in segment 3.
    #[tokio::test]
    async fn segment_counts_only_if_recovery_can_reach_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let control = control_data("shut down in recovery");
        let server = with_programs(dir.path(), &[("pg_controldata", control.as_str())]);
        let file = |name: &str| server.wal().wal_dir().join(name);
        let (newer, history) = (file("000000020000000000000004"), file("00000002.history"));
        fs::rename(file(&write_segment(&server, 4)), &newer).expect("renamed");
        let own = file(&write_segment(&server, 3));
        let found = async || (server.own_timeline().await, server.end_of_segments().await);
        for (text, timeline, end) in [
            ("1\t0/4000100\n", 2, 0x500_0000),
            ("1\t0/2000000\n", 1, 0x400_0000),
            ("1\t0/5000000\n", 1, 0x400_0000),
            (PLACEHOLDER_HISTORY, 1, 0x400_0000),
        ] {
            fs::write(&history, text).expect("written");
            assert_eq!(found().await, (Ok(timeline), Ok(Some(Lsn(end)))), "{text}");
        }
        server.remove_abandoned_segments().await.expect("pg_wal is readable");
        assert!(newer.exists(), "the source has that timeline too");
        fs::remove_file(&history).expect("the file exists");
        assert_eq!(found().await, (Ok(1), Ok(Some(Lsn(0x400_0000)))));
        server.remove_abandoned_segments().await.expect("pg_wal is writable");
        assert!(own.exists() && !newer.exists());
    }
}
