//! Compares local WAL records with those of another server. Equal history files do not prove a
//! common history, because two servers can begin the same timeline at the same LSN.
use std::fs::OpenOptions;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};

use crate::os::procfs::blocking;
use crate::postgres::client::error::describe_error;
use crate::postgres::client::session::Session;
use crate::postgres::{Server, Wal};
use surus_pure::postgres::wal;
use surus_pure::postgres::wal::continuity::Path;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::position::Segments;
use surus_pure::postgres::wal::timeline_history::Lineage;
use surus_pure::problem::{Problem, ResultExt};

/// The lengths of a checkpoint record and an end-of-recovery record. Both contain a time.
const RECORD_BYTES: std::ops::RangeInclusive<u32> = 40..=256;
/// The compared end of the local WAL, which usually includes the checksums of several records.
const TAIL_BYTES: u64 = 512;
/// pg_rewind calls the same function, so the rewind role may call it.
const READ: &str = "SELECT pg_catalog.pg_read_binary_file('pg_wal/' || $1::text, $2, $3, true)";

impl Server {
    /// Compares the last local checkpoint and the first record of the local `timeline` with the WAL
    /// of the server of `session`, as far as its `lineage` claims to contain them.
    ///
    /// Returns false if either differs, and true if the checkpoint is equal. Returns `None`
    /// otherwise, for example if one of the servers has removed that WAL.
    pub(crate) async fn has_same_wal(
        &self,
        session: &Session,
        lineage: &Lineage,
        timeline: u32,
    ) -> Result<Option<bool>, Problem> {
        // The control file of a backup does not describe its WAL.
        if self.files().exists(&self.data_dir.join("backup_label"))? {
            return Ok(None);
        }
        let (control, history) = (self.control().await?, self.own_history(timeline)?);
        let (history, segment_bytes) = (history.unwrap_or_default(), control.wal_segment_bytes);
        let ours = Path::new(timeline, &history, segment_bytes);
        let theirs = Path::new(lineage.timeline, &lineage.history, segment_bytes);
        let compare = async |lsn: Lsn| -> Result<Option<bool>, Problem> {
            let offset = wal::record_offset(lsn, segment_bytes.max(1));
            let (server, file) = (self.clone(), ours.file_of(lsn));
            let record = blocking(move || server.wal().record_in(&file, offset)).await??;
            let is_claimed = |record: &Vec<u8>| {
                let end = Lsn(lsn.0.saturating_add(record.len() as u64));
                ours.timeline_at(lsn) == theirs.timeline_at(lsn) && end <= lineage.position
            };
            let Some(record) = record.filter(is_claimed) else { return Ok(None) };
            has_bytes(session, (&theirs.file_of(lsn), offset), &record).await
        };
        if let Some(first) = history.last()
            && compare(first.at).await? == Some(false)
        {
            return Ok(Some(false));
        }
        compare(control.checkpoint).await
    }

    /// Returns true if the server of `session` has the last bytes of the local WAL, which ends at
    /// `end` on `timeline`.
    pub(crate) async fn shares_wal_before(
        &self,
        session: &Session,
        lineage: &Lineage,
        (timeline, end): (u32, Lsn),
    ) -> Result<bool, Problem> {
        let segment_bytes = self.control().await?.wal_segment_bytes.max(1);
        let theirs = Path::new(lineage.timeline, &lineage.history, segment_bytes);
        let last = Lsn(end.0.saturating_sub(1));
        let used = last.0 % segment_bytes + 1;
        let offset = used.saturating_sub(TAIL_BYTES);
        let local = self.read_wal((timeline, segment_bytes), move |wal| {
            let mut bytes = vec![0; (used - offset) as usize];
            Ok(wal.segments.read(&wal.path.file_of(last), offset, &mut bytes)?.then_some(bytes))
        });
        let Some(bytes) = local.await? else { return Ok(false) };
        Ok(has_bytes(session, (&theirs.file_of(last), offset), &bytes).await? == Some(true))
    }
}

/// Returns whether the server of `session` has `bytes` in a segment, or `None` if it lacks the file.
async fn has_bytes(
    session: &Session,
    (file, offset): (&str, u64),
    bytes: &[u8],
) -> Result<Option<bool>, Problem> {
    let (offset, length) = (offset as i64, bytes.len() as i64);
    let row = session.client().query_one(READ, &[&file, &offset, &length]).await;
    let found = row.and_then(|row| row.try_get::<_, Option<Vec<u8>>>(0));
    Ok(found.map_err(|error| describe_error(&error))?.map(|found| found == bytes))
}

impl Wal<'_> {
    /// Returns the short record at `offset` in a segment, or `None` if there is no such record. A
    /// page header within the record takes the place of its last bytes. This call blocks.
    fn record_in(&self, file: &str, offset: u64) -> Result<Option<Vec<u8>>, Problem> {
        let path = self.data_dir.join("pg_wal").join(file);
        let read = || -> io::Result<Option<Vec<u8>>> {
            let file = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(&path)?;
            let mut length = [0; 4];
            file.read_exact_at(&mut length, offset)?;
            let length = Some(u32::from_ne_bytes(length)).filter(|it| RECORD_BYTES.contains(it));
            let Some(mut record) = length.map(|it| vec![0; it as usize]) else { return Ok(None) };
            file.read_exact_at(&mut record, offset)?;
            Ok(Some(record))
        };
        match self.files().at(&path, read) {
            Err(it) if [ErrorKind::NotFound, ErrorKind::UnexpectedEof].contains(&it.kind()) => {
                Ok(None)
            }
            read => read.context(format_args!("could not read {}", path.display())),
        }
    }
}
