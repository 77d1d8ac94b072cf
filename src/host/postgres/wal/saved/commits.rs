//! Counts the commits in diverged WAL with pg_waldump.
use super::super::end_of_wal::{NOTHING_FOLLOWS, PROBES, SEGMENT_READ_TIMEOUT};
use crate::postgres::Server;
use crate::postgres::process::command::quoted;
use surus_pure::cluster::diverged_wal::CommitCounter;
use surus_pure::cluster::diverged_wal::saved::Commits;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::{self, Segment};
use surus_pure::problem::Problem;

impl Server {
    /// Returns the commits from `begin` to the end of the WAL, which must be in the segment `last`.
    ///
    /// # Errors
    /// Returns an error if pg_waldump has failed or stopped earlier, because commits may follow.
    pub(crate) async fn commits_from(&self, begin: Lsn, last: Segment) -> Result<Commits, Problem> {
        let (mut counter, mut end) = (CommitCounter::default(), begin);
        let mut on_line = |_, line: &str| {
            let Some((record_end, _)) = wal::parse_record(line, last.bytes()) else { return true };
            end = record_end;
            counter.read(line, PROBES.iter().any(|text| line.contains(text)));
            false
        };
        let program = self.waldump(last.timeline, begin).args(last.files_from(begin));
        let program = program.env("TZ", "UTC").timeout(SEGMENT_READ_TIMEOUT);
        let output = program.run_any(&mut on_line).await?;
        let details = quoted(&output.tail);
        let has_ended = wal::last_read(&details).is_some() || details.contains(NOTHING_FOLLOWS);
        // The last segment may contain only a part of a record that begins in the previous one.
        let is_at_end = end.0.saturating_add(last.bytes()) > last.begin.0;
        match output.code == 0 || output.code > 0 && has_ended && is_at_end {
            true => Ok(counter.commits),
            false => Err(output.failure("pg_waldump")),
        }
    }
}
