//! Removes the timeline that PostgreSQL had begun when it crashed at the end of a restore.
use super::own_timeline::timeline_of;
use crate::postgres::Server;
use surus_pure::postgres::restore::unfinished_timeline::is_unfinished;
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
            if exists("recovery.signal")? || exists("standby.signal")? {
                return Ok(());
            }
            let paths = files.entries(&wal_dir)?;
            for history in paths.iter().rev() {
                let name = history.file_name().and_then(|name| name.to_str());
                let Some(timeline) = name.and_then(file_number) else { continue };
                if is_unfinished(&control, &server.own_history(timeline)?.unwrap_or_default()) {
                    tracing::warn!("PostgreSQL crashed at the end of recovery; resuming recovery");
                    let segments = paths.iter().filter(|path| timeline_of(path) == Some(timeline));
                    segments.chain([history]).try_for_each(|path| files.remove_durably(path))?;
                    return files.write(&server.data_dir.join("recovery.signal"), "");
                }
            }
            Ok(())
        };
        self.held.changing(resume).await?
    }
}
