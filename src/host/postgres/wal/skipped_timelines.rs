//! Leads a recovery across timeline IDs for which the archive has no history file, by the rules in
//! [`surus_pure::postgres::restore::skipped_timelines`].
use std::time::{Duration, Instant};

use crate::log::warn_once::OrUnknown;
use crate::postgres::Server;
use crate::postgres::recovery::timelines::file;
use surus_pure::postgres::restore::backup::Backup;
use surus_pure::postgres::restore::missing_wal::may_sample;
use surus_pure::postgres::restore::skipped_timelines::{Bridge, Search};
use surus_pure::postgres::wal::timeline_history::PLACEHOLDER_HISTORY;
use surus_pure::problem::Problem;

/// Timeout for the whole search.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(100);

impl Server {
    /// Writes the history files with which this stopped server finds the latest timeline in the
    /// archive that `command` reads. The search ends with a warning if one run of the command is
    /// killed or exceeds `timeout`, because a command may wait for a missing file on purpose.
    ///
    /// # Errors
    /// Returns an error if the control file cannot be read or a file cannot be written.
    pub(crate) async fn bridge_skipped_timelines(
        &self,
        command: &str,
        timeout: Duration,
    ) -> Result<(), Problem> {
        if !may_sample(command) {
            return Ok(());
        }
        let (timeline, checkpoint) = self.control_summary().await?.position();
        let mut search = Search::new(Backup { timeline, checkpoint, ..Backup::default() });
        let started = Instant::now();
        while let Some(timeline) = search.candidate() {
            let timeout = timeout.min(SEARCH_TIMEOUT.saturating_sub(started.elapsed()));
            let fetched = self.fetch_history(command, timeline, timeout).await;
            let Some(history) = fetched.or_unknown("search the archive for later timelines") else {
                break;
            };
            search.record(timeline, history);
        }
        let Some(Bridge { skipped, timeline, history }) = search.result() else { return Ok(()) };
        tracing::info!(?skipped, "following timeline {timeline} across missing history files");
        let server = self.clone();
        let write = move || {
            let (files, dir) = (server.files(), server.wal().wal_dir());
            files.write(&file(&dir, timeline), &history)?;
            for path in skipped.into_iter().map(|number| file(&dir, number)) {
                if !files.exists(&path)? {
                    files.write(&path, PLACEHOLDER_HISTORY)?;
                }
            }
            Ok(())
        };
        self.held.changing(write).await?
    }
}
