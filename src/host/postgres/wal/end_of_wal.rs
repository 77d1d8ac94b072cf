//! Finds the end of the WAL in a data directory. The control file does not show how far a crashed
//! server had written, and a standby reports what it has received only while it is streaming.
use std::path::Path;
use std::time::Duration;

use crate::os::procfs::blocking;
use crate::postgres::process::command::{Program, quoted};
use crate::postgres::{Server, TOOL_TIMEOUT, Wal};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::position::Segments;
use surus_pure::postgres::wal::{self, HEAD_BYTES, Segment};
use surus_pure::problem::{Problem, problem};

/// Part of pg_waldump's message if no WAL follows an LSN.
pub(super) const NOTHING_FOLLOWS: &str = "could not find a valid record";

/// pg_waldump's descriptions of the message in Surus's own test commits. Version 13 has the second.
pub(super) const PROBES: [&str; 2] =
    ["MESSAGE transactional, prefix \"surus\"", "MESSAGE transactional message size 0 bytes"];

/// Timeout for reading a complete segment, which may be as large as 1 GB.
pub(super) const SEGMENT_READ_TIMEOUT: Duration = Duration::from_secs(120);

/// Number of bytes before the last segment that are read with it. A record is only known to be
/// valid if it links to its predecessor, so the first record that is read may be stale data in a
/// recycled file. No segment is smaller than this, and few records are larger.
const OVERLAP: u64 = 1 << 20;

impl Server {
    /// Returns the end of a timeline's WAL, and the number of commits from `begin` on. Only reads.
    ///
    /// # Errors
    /// Returns an error if the WAL at `begin` has been removed or pg_waldump cannot be run.
    pub async fn wal_from(&self, timeline: u32, begin: Lsn) -> Result<(Lsn, u64), Problem> {
        let server = self.clone();
        let last = blocking(move || server.wal().last_segment(timeline)).await??;
        // pg_waldump would wait five seconds for the next file, which PostgreSQL has not created.
        if last.is_some_and(|(_, last)| (last.timeline, last.end) == (timeline, begin)) {
            return Ok((begin, 0));
        }
        let segment_bytes = last.map_or(wal::DEFAULT_SEGMENT_BYTES, |(_, last)| last.bytes());
        let mut program = self.waldump(timeline, begin).timeout(SEGMENT_READ_TIMEOUT);
        // Without file names, pg_waldump may take the segment size from a preallocated file.
        if let Some((_, last)) = last.filter(|(_, it)| it.timeline == timeline && begin < it.end) {
            program = program.args(last.files_from(begin));
        }
        scan_records(program, (timeline, begin), segment_bytes).await
    }

    /// Returns true if the WAL from the segment of `from` on has the checkpoint of a shutdown or a
    /// crash recovery, and no client's commit after the last such checkpoint.
    pub(crate) async fn has_no_commit_since_start(&self, from: Lsn) -> Result<bool, Problem> {
        let (_, last) = self.last_own_segment().await?.ok_or("pg_wal contains no WAL segment")?;
        let (begin, mut is_idle) = (Lsn(from.0 - from.0 % last.bytes().max(1)), false);
        let mut follows_probe = false;
        let mut on_line = |_, line: &str| {
            let Some((_, is_commit)) = wal::parse_record(line, last.bytes()) else { return true };
            is_idle &= !is_commit || follows_probe;
            is_idle |= line.contains("desc: CHECKPOINT_SHUTDOWN");
            follows_probe = PROBES.iter().any(|text| line.contains(text));
            false
        };
        let program = self.waldump(last.timeline, begin).args(last.files_from(begin));
        let output = program.timeout(SEGMENT_READ_TIMEOUT).run_any(&mut on_line).await?;
        match output.code == 0 || wal::last_read(&quoted(&output.tail)).is_some() {
            true => Ok(is_idle),
            false => Err(problem!("{}", output.failure("pg_waldump"))),
        }
    }

    /// Returns the end of the WAL on a standby that has replayed up to `replayed`. Does not modify
    /// anything.
    ///
    /// If no segment is missing, little more than the last one has to be read. PostgreSQL flushes
    /// each segment before it starts the next, and accepts connections only after it has replayed
    /// the WAL that came with the base backup.
    ///
    /// # Errors
    /// Returns an error if pg_wal is unreadable or pg_waldump cannot be run.
    pub async fn end_of_received_wal(&self, replayed: Lsn) -> Result<Lsn, Problem> {
        let found = self.last_own_segment().await?;
        let Some((before, last)) = found.filter(|(_, last)| last.end > replayed) else {
            return Ok(replayed);
        };
        let files = (last.timeline, last.bytes());
        let contiguous = self.read_wal(files, move |wal| wal.contiguous_end(replayed, last.end));
        let contiguous = contiguous.await?;
        if contiguous < last.end {
            return Ok(contiguous);
        }
        // The end of the previous segment is empty if PostgreSQL switched segments early, for
        // example because of archive_timeout.
        for begin in [before, last.begin] {
            if let Some(end) = self.end_of_wal(begin, last).await? {
                return Ok(end);
            }
        }
        if last.begin <= replayed {
            return Ok(replayed);
        }
        // No complete record starts in the last segment, but a long record may end in it.
        let begin = self.read_wal(files, move |wal| wal.complete_end(last.begin)).await?;
        Ok(self.end_of_wal(begin, last).await?.unwrap_or(begin))
    }

    /// Returns the timeline and the end of the WAL of a server that is not writing. The timeline
    /// in the control file is outdated shortly after a promotion.
    pub(crate) async fn stored_position(&self) -> Result<(u32, Lsn), Problem> {
        let control = self.control_summary().await?;
        let known = control.position().1;
        let found = self.last_own_segment().await?;
        let (_, last) = found.ok_or("pg_wal contains no WAL segment")?;
        let files = (last.timeline, last.bytes());
        let contiguous = self.read_wal(files, move |wal| wal.contiguous_end(known, last.end));
        // A standby's WAL ends at a gap.
        let is_standby = control.min_recovery_end > Lsn(0);
        if !is_standby && (last.end <= known || contiguous.await? < last.end) {
            return Err(problem!("pg_wal lacks a segment after the checkpoint at {known}"));
        }
        let end = self.end_of_received_wal(known).await?;
        self.read_wal(files, move |wal| {
            let end = wal.complete_end(end)?;
            Ok((wal.path.timeline_at(Lsn(end.0.saturating_sub(1))), end))
        })
        .await
    }

    /// Returns the size of the segments in pg_wal, or `None` if none has been written.
    pub(crate) async fn segment_bytes(&self) -> Result<Option<u64>, Problem> {
        let server = self.clone();
        let last = blocking(move || server.wal().last_segment(u32::MAX)).await??;
        Ok(last.map(|(_, last)| last.bytes()))
    }

    /// Returns the end of the last segment in pg_wal, or `None` if none has been written.
    pub(crate) async fn end_of_segments(&self) -> Result<Option<Lsn>, Problem> {
        Ok(self.last_own_segment().await?.map(|(_, last)| last.end))
    }

    /// Returns the result of [`Wal::last_segment`] without the segments of abandoned timelines.
    pub(super) async fn last_own_segment(&self) -> Result<Option<(Lsn, Segment)>, Problem> {
        let up_to = async |timeline| {
            let server = self.clone();
            blocking(move || server.wal().last_segment(timeline)).await?
        };
        match up_to(u32::MAX).await? {
            Some((_, last)) if last.timeline > 1 => up_to(self.own_timeline().await?).await,
            found => Ok(found),
        }
    }

    /// Returns the end of the WAL up to the end of segment `last`, or `None` if no record starts at
    /// or after `begin`.
    async fn end_of_wal(&self, begin: Lsn, last: Segment) -> Result<Option<Lsn>, Problem> {
        // Name the files explicitly. Otherwise pg_waldump takes the segment size from an arbitrary
        // file, even an empty one, and waits five seconds for the next. There may be a hundred
        // thousand records, so only the last is printed, by a second run.
        let quiet = self.waldump(last.timeline, begin).arg("--quiet").args(last.files_from(begin));
        let output = quiet.timeout(SEGMENT_READ_TIMEOUT).run_any(&mut |_, _| true).await?;
        let details = quoted(&output.tail);
        match wal::last_read(&details) {
            Some(record) => {
                let program = self.waldump(last.timeline, record).args(last.files_from(record));
                Ok(Some(scan_records(program, (last.timeline, record), last.bytes()).await?.0))
            }
            None if output.code == 0 => Ok(Some(last.end)),
            None if details.contains(NOTHING_FOLLOWS) => Ok(None),
            None => {
                let failure = output.failure("pg_waldump");
                Err(problem!("could not find the end of the WAL from {begin}: {failure}"))
            }
        }
    }

    pub(super) fn waldump(&self, timeline: u32, begin: Lsn) -> Program {
        self.tool("pg_waldump")
            .arg(format!("--path={}", self.data_dir.join("pg_wal").display()))
            .arg(format!("--timeline={timeline}"))
            .arg(format!("--start={begin}"))
            .timeout(TOOL_TIMEOUT)
    }
}

impl Wal<'_> {
    /// Returns the last segment in pg_wal that is at least partly written, and the LSN at which to
    /// start reading, which may be in the previous segment. Timelines after `timeline_max` are
    /// ignored. This call blocks.
    fn last_segment(&self, timeline_max: u32) -> Result<Option<(Lsn, Segment)>, Problem> {
        let files = self.files().entries(&self.data_dir.join("pg_wal"))?;
        let written = files.iter().rev().filter_map(|path| self.segment(path).transpose());
        let mut written = written.filter(|it| !matches!(it, Ok(it) if it.timeline > timeline_max));
        let Some(last) = written.next().transpose()? else { return Ok(None) };
        let before = written.next().transpose()?;
        let is_next = before.is_some_and(|it| (it.timeline, it.end) == (last.timeline, last.begin));
        let overlap = if is_next { OVERLAP } else { 0 };
        Ok(Some((Lsn(last.begin.0.saturating_sub(overlap)), last)))
    }

    /// Returns the segment in a file of pg_wal, or `None` if it is not a segment or is unused.
    pub(crate) fn segment(&self, path: &Path) -> Result<Option<Segment>, Problem> {
        let name = path.file_name().and_then(|name| name.to_str());
        let Some(name) = name.filter(|name| name.len() == 24) else { return Ok(None) };
        let mut head = [0; HEAD_BYTES];
        Ok(self.read(name, 0, &mut head)?.then(|| Segment::read(name, &head)).flatten())
    }
}

/// Runs a pg_waldump command that prints the WAL of a timeline from an LSN on. Returns the end of
/// the WAL and the number of commits.
async fn scan_records(
    program: Program,
    (timeline, begin): (u32, Lsn),
    segment_bytes: u64,
) -> Result<(Lsn, u64), Problem> {
    let (mut end, mut commits) = (begin, 0);
    let mut on_line = |_, line: &str| {
        let Some((record_end, is_commit)) = wal::parse_record(line, segment_bytes) else {
            return true;
        };
        end = record_end;
        commits += u64::from(is_commit);
        false
    };
    let output = program.run_any(&mut on_line).await?;
    let details = quoted(&output.tail);
    // pg_waldump always reports an error at the end of the WAL, unless it was killed earlier.
    if output.code < 0 {
        return Err(problem!(
            "could not read the WAL after {end}: {}",
            output.failure("pg_waldump")
        ));
    }
    if end == begin && !details.contains(NOTHING_FOLLOWS) {
        let failure = output.failure("pg_waldump");
        return Err(problem!("found no WAL at {begin} on timeline {timeline}: {failure}"));
    }
    Ok((end, commits))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::with_programs;

    #[tokio::test]
    async fn only_commit_of_client_ends_idle_start() {
        let (start, probe) = ("CHECKPOINT_SHUTDOWN", PROBES[0]);
        let head =
            "rmgr: Transaction len (rec/tot): 34/ 34, tx: 7, lsn: 0/3000060, prev 0/28, desc:";
        for (records, is_idle) in [
            (["COMMIT", start, "CHECKPOINT_ONLINE"], true),
            ([start, probe, "COMMIT"], true),
            ([start, "COMMIT", probe], false),
            ([probe; 3], false),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let script = records.map(|it| format!("echo '{head} {it}'")).join("; ");
            let server = with_programs(dir.path(), &[("pg_waldump", script.as_str())]);
            crate::postgres::testing::write_segment(&server, 3);
            assert_eq!(server.has_no_commit_since_start(Lsn(0x300_0060)).await, Ok(is_idle));
        }
    }

    /// The operator uses this count to decide whether the data of a former leader can be discarded.
    #[tokio::test]
    async fn only_commit_records_are_counted() {
        let dir = tempfile::tempdir().expect("a directory");
        let record =
            "rmgr: Transaction len (rec/tot): 34/ 34, tx: 7, lsn: 0/3000060, prev 0/28, desc:";
        let script = format!("echo '{record} COMMIT'; echo '{record} ABORT'");
        let server = with_programs(dir.path(), &[("pg_waldump", script.as_str())]);
        let found = server.wal_from(1, Lsn(0x300_0060)).await;
        assert_eq!(found, Ok((Lsn(0x300_0088), 1)));
        let script = format!("{script}; kill -KILL $$");
        let server = with_programs(dir.path(), &[("pg_waldump", script.as_str())]);
        assert!(server.wal_from(1, Lsn(0x300_0060)).await.is_err(), "there may be more commits");
    }
}
