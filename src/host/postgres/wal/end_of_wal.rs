//! The end of the WAL in a data directory. A control file does not say how far a server that crashed had written, and a
//! standby says what it has received only while it streams.
use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use crate::os::procfs::blocking;
use crate::postgres::process::command::{Program, quoted};
use crate::postgres::{Server, TOOL_TIMEOUT};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::{self, HEAD_BYTES, Segment};
use surus_pure::problem::{Problem, problem};

/// Part of pg_waldump's answer where nothing was written behind a position.
const NOTHING_FOLLOWS: &str = "could not find a valid record";

/// Failures to read the beginning of a segment that PostgreSQL has just renamed, removed or made.
const NOT_WRITTEN: [ErrorKind; 2] = [ErrorKind::NotFound, ErrorKind::UnexpectedEof];

/// Limit for reading a whole segment, which may have 1 GB.
const SEGMENT_MAX: Duration = Duration::from_secs(120);

/// Bytes before the last segment that are read with it. A record belongs where it lies if it names the one before it;
/// the first that is read may be an old one, left in a file that is used again. No segment is smaller, and few records
/// are longer.
const OVERLAP: u64 = 1 << 20;

impl Server {
    /// The end of a timeline's WAL, and the number of commits from `begin` on. Changes nothing.
    ///
    /// # Errors
    /// The WAL at `begin` is gone, or pg_waldump cannot run.
    pub async fn wal_from(&self, timeline: u32, begin: Lsn) -> Result<(Lsn, u64), Problem> {
        let server = self.clone();
        let last = blocking(move || server.last_segment()).await??;
        // pg_waldump would wait five seconds for the next file, which PostgreSQL has not begun.
        if last.is_some_and(|(_, last)| (last.timeline, last.end) == (timeline, begin)) {
            return Ok((begin, 0));
        }
        printed(self.waldump(timeline, begin).timeout(SEGMENT_MAX), (timeline, begin)).await
    }

    /// The end of the WAL that a standby holds, which has replayed it up to `replayed`. Reads little more than the last
    /// segment: PostgreSQL flushes each before it begins the next, and answers only when it has replayed what was
    /// copied with the data. Changes nothing.
    ///
    /// # Errors
    /// pg_wal cannot be read, pg_waldump cannot run, or no record begins in the last segment.
    pub async fn held_wal(&self, replayed: Lsn) -> Result<Lsn, Problem> {
        let server = self.clone();
        let found = blocking(move || server.last_segment()).await??;
        let Some((before, last)) = found.filter(|(_, last)| last.end > replayed) else {
            return Ok(replayed);
        };
        // The segment before it ends with nothing where PostgreSQL has left it early, as for archive_timeout.
        for begin in [before, last.begin] {
            if let Some(end) = self.end_of_wal(begin, last).await? {
                return Ok(end);
            }
        }
        match last.begin <= replayed {
            true => Ok(replayed),
            false => Err(problem!("no record begins in its last segment, at {}", last.begin)),
        }
    }

    /// The end of the WAL up to the end of this segment; `None`: no record begins at `begin` or after it.
    async fn end_of_wal(&self, begin: Lsn, last: Segment) -> Result<Option<Lsn>, Problem> {
        // The files are named: else pg_waldump takes the size of a segment from any of them, also from an empty one,
        // and waits five seconds for the next. Only the last record is printed, by another run: there may be a hundred
        // thousand.
        let quiet = self.waldump(last.timeline, begin).arg("--quiet").args(last.files_from(begin));
        let output = quiet.timeout(SEGMENT_MAX).run_any(&mut |_, _| true).await?;
        let said = quoted(&output.tail);
        match wal::last_read(&said) {
            Some(record) => {
                let program = self.waldump(last.timeline, record).args(last.files_from(record));
                Ok(Some(printed(program, (last.timeline, record)).await?.0))
            }
            None if output.code == 0 => Ok(Some(last.end)),
            None if said.contains(NOTHING_FOLLOWS) => Ok(None),
            None => Err(problem!("pg_waldump found no end of the WAL at {begin}{said}")),
        }
    }

    fn waldump(&self, timeline: u32, begin: Lsn) -> Program {
        self.tool("pg_waldump")
            .arg(format!("--path={}", self.data_dir.join("pg_wal").display()))
            .arg(format!("--timeline={timeline}"))
            .arg(format!("--start={begin}"))
            .timeout(TOOL_TIMEOUT)
    }

    /// The last segment in pg_wal that is written, at least in part, and the position to read it from, which may lie in
    /// the one before. Blocks.
    fn last_segment(&self) -> Result<Option<(Lsn, Segment)>, Problem> {
        let files = self.files().entries(&self.data_dir.join("pg_wal"))?;
        let mut written = files.iter().rev().filter_map(|path| self.segment(path).transpose());
        let Some(last) = written.next().transpose()? else { return Ok(None) };
        let before = written.next().transpose()?;
        let is_next = before.is_some_and(|it| (it.timeline, it.end) == (last.timeline, last.begin));
        let overlap = if is_next { OVERLAP } else { 0 };
        Ok(Some((Lsn(last.begin.0.saturating_sub(overlap)), last)))
    }

    /// The segment in this file; `None`: it holds none, or waits for its use.
    pub(crate) fn segment(&self, path: &Path) -> Result<Option<Segment>, Problem> {
        let name = path.file_name().and_then(|name| name.to_str());
        let Some(name) = name.filter(|name| name.len() == 24) else { return Ok(None) };
        match self.files().at(path, || head(path)) {
            Ok(head) => Ok(Segment::read(name, &head)),
            Err(error) if NOT_WRITTEN.contains(&error.kind()) => Ok(None),
            Err(error) => Err(problem!("could not read {}: {error}", path.display())),
        }
    }
}

/// Runs pg_waldump, which prints the WAL of a timeline from a position on; returns its end, and the number of commits.
async fn printed(program: Program, (timeline, begin): (u32, Lsn)) -> Result<(Lsn, u64), Problem> {
    let (mut end, mut commits) = (begin, 0);
    let mut on_line = |_, line: &str| {
        let Some((behind, is_commit)) = wal::record(line) else { return true };
        end = behind;
        commits += u64::from(is_commit);
        false
    };
    let output = program.run_any(&mut on_line).await?;
    let said = quoted(&output.tail);
    // Wherever WAL ends, it ends with an error; one that was killed has not come that far.
    if output.code < 0 {
        return Err(problem!("pg_waldump was killed at {end}{said}"));
    }
    if end == begin && !said.contains(NOTHING_FOLLOWS) {
        return Err(problem!("pg_waldump found no WAL at {begin} on timeline {timeline}{said}"));
    }
    Ok((end, commits))
}

/// The first bytes of a file. Opened without blocking: a pipe in its place would never answer.
fn head(path: &Path) -> io::Result<[u8; HEAD_BYTES]> {
    let mut file = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    let mut head = [0; HEAD_BYTES];
    file.read_exact(&mut head)?;
    Ok(head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::with_programs;

    /// By their number a person decides whether the data of a former leader may go.
    #[tokio::test]
    async fn of_all_records_only_commits_are_counted() {
        let dir = tempfile::tempdir().expect("a directory");
        let record =
            "rmgr: Transaction len (rec/tot): 34/ 34, tx: 7, lsn: 0/3000060, prev 0/28, desc:";
        let script = format!("echo '{record} COMMIT'; echo '{record} ABORT'");
        let server = with_programs(dir.path(), &[("pg_waldump", script.as_str())]);
        let found = server.wal_from(1, Lsn(0x300_0060)).await;
        assert_eq!(found, Ok((Lsn(0x300_0088), 1)));
        let script = format!("{script}; kill -KILL $$");
        let server = with_programs(dir.path(), &[("pg_waldump", script.as_str())]);
        assert!(server.wal_from(1, Lsn(0x300_0060)).await.is_err(), "there may be more of them");
    }
}
