//! Removes the timeline that PostgreSQL had begun when it crashed at the end of a restore.
use std::path::Path;

use super::own_timeline::timeline_of;
use crate::postgres::Server;
use surus_pure::postgres::restore::unfinished_timeline::find_unfinished;
use surus_pure::postgres::wal::timeline_history::file_number;
use surus_pure::problem::Problem;

impl Server {
    /// Returns a stopped server to archive recovery if it crashed while it was ending that recovery.
    /// The unfinished timeline has no commit. It is removed, because recovery would follow it and
    /// then miss the record that marks the target.
    pub(crate) async fn resume_interrupted_recovery(&self) -> Result<(), Problem> {
        let (server, control) = (self.clone(), self.control().await?);
        let resume = move || {
            let (files, wal_dir) = (server.files(), server.wal().wal_dir());
            let exists = |name: &str| files.exists(&server.data_dir.join(name));
            let timelines = || {
                let paths = files.entries(&wal_dir)?;
                Ok(paths.iter().filter_map(|path| timeline_of_history(path)).collect())
            };
            let history = |timeline| Ok(server.own_history(timeline)?.unwrap_or_default());
            let Some(timeline) = find_unfinished(&control, exists, timelines, history)? else {
                return Ok(());
            };
            tracing::warn!("PostgreSQL crashed at the end of recovery; resuming recovery");
            // The history file is removed last, so that an interrupted removal is repeated.
            let paths = files.entries(&wal_dir)?;
            let segments = paths.iter().filter(|path| timeline_of(path) == Some(timeline));
            let history = paths.iter().filter(|path| timeline_of_history(path) == Some(timeline));
            segments.chain(history).try_for_each(|path| files.remove_durably(path))?;
            files.write(&server.data_dir.join("recovery.signal"), "")
        };
        self.held.changing(resume).await?
    }
}

/// Returns the timeline whose history file is at `path`, or `None` for another file.
fn timeline_of_history(path: &Path) -> Option<u32> {
    file_number(path.file_name()?.to_str()?)
}
