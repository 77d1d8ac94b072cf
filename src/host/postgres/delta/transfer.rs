//! Transfers one unit of work: sends a token for each local page, and writes the pages that differ.
use std::fs::{File, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::PathBuf;

use futures_util::TryStreamExt;
use tokio_postgres::Client;
use tokio_postgres::types::{ToSql, Type};

use super::local::{self, AtPath};
use super::work::Work;
use surus_pure::postgres::delta::files;
use surus_pure::postgres::delta::page::{Block, LSN_BYTES, PAGE_BYTES, lsn_if_invalid};
use surus_pure::postgres::delta::work::{PIECE_BYTES, Piece};
use surus_pure::problem::Problem;

/// Returns at least one row for each piece: its number, its length on the source (NULL if the file
/// has vanished), and the offset and contents of a range that differs, if any. A page with a token
/// is one range, and all data after the last token is another.
///
/// A comparison by LSN includes the flag `PD_ALL_VISIBLE`, in either byte order. VACUUM sets it
/// without advancing the LSN during any period in which `wal_log_hints` is off.
///
/// `OFFSET 0` makes the source read each piece once. An empty file is not opened, because it could
/// be a named pipe.
const COMPARE: &str = "\
    SELECT number::int, length(data), at, bytes \
    FROM unnest($1, $2, $3, $4, $5) WITH ORDINALITY \
      AS piece (path, start, size, tokens, by_lsn, number) \
    CROSS JOIN LATERAL ( \
      SELECT CASE size WHEN 0 THEN '' ELSE pg_read_binary_file(path, start, size, true) END, \
        length(tokens) / 16 * 8192 \
      OFFSET 0) AS file (data, known) \
    LEFT JOIN LATERAL ( \
      SELECT page * 8192, substr(data, page * 8192 + 1, 8192) \
      FROM generate_series(0, (least(length(data), known) + 8191) / 8192 - 1) AS page \
      WHERE CASE WHEN (by_lsn >> page) & 1 = 1 AND length(data) >= (page + 1) * 8192 \
        THEN substr(data, page * 8192 + 1, 8) <> substr(tokens, page * 16 + 1, 8) \
          OR (get_byte(data, page * 8192 + 10) # get_byte(tokens, page * 16 + 10)) & 4 <> 0 \
          OR (get_byte(data, page * 8192 + 11) # get_byte(tokens, page * 16 + 11)) & 4 <> 0 \
        ELSE substr(sha256(substr(data, page * 8192 + 1, 8192)), 1, 16) \
          <> substr(tokens, page * 16 + 1, 16) END \
      UNION ALL \
      SELECT known, CASE known WHEN 0 THEN data ELSE substr(data, known + 1) END \
      WHERE length(data) > known) AS differing (at, bytes) ON true";

const READ_PAGE: &str = "SELECT pg_read_binary_file($1, $2, 8192, true)";

pub(super) enum Failure {
    Source(tokio_postgres::Error),
    Other(Problem),
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Failure {
        Failure::Source(error)
    }
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Failure {
        Failure::Other(problem)
    }
}

pub(super) struct Transfer<'a> {
    work: &'a Work,
    client: &'a Client,
    /// The local file that was used last, with its index.
    open: Option<(usize, Local)>,
    /// The file index and offset of each page that arrived with a wrong checksum.
    damaged: Vec<(usize, u64)>,
}

struct Local {
    path: PathBuf,
    file: File,
}

impl<'a> Transfer<'a> {
    pub fn new(work: &'a Work, client: &'a Client) -> Transfer<'a> {
        Transfer { work, client, open: None, damaged: Vec::new() }
    }

    /// Transfers `unit` and returns the number of bytes that were fetched.
    pub async fn run(mut self, unit: &[Piece]) -> Result<u64, Failure> {
        let work = self.work;
        let paths: Vec<&str> = unit.iter().map(|piece| &*work.files[piece.file].path).collect();
        let starts: Vec<i64> = unit.iter().map(|piece| piece.offset.cast_signed()).collect();
        let sizes: Vec<i64> = unit.iter().map(|piece| self.limit(piece).cast_signed()).collect();
        let mut buffer = Vec::new();
        let tokens = unit.iter().map(|piece| self.tokens(piece, &mut buffer));
        let (tokens, by_lsn): (Vec<Vec<u8>>, Vec<i64>) = tokens.collect::<Result<_, _>>()?;
        let values: [(&(dyn ToSql + Sync), Type); 5] = [
            (&paths, Type::TEXT_ARRAY),
            (&starts, Type::INT8_ARRAY),
            (&sizes, Type::INT8_ARRAY),
            (&tokens, Type::BYTEA_ARRAY),
            (&by_lsn, Type::INT8_ARRAY),
        ];
        let mut rows = std::pin::pin!(self.client.query_typed_raw(COMPARE, values).await?);
        let (mut is_answered, mut fetched) = (vec![false; unit.len()], 0);
        while let Some(row) = rows.try_next().await? {
            let index = (row.try_get::<_, i32>(0)?.unsigned_abs() as usize).wrapping_sub(1);
            let piece = unit.get(index).ok_or_else(invalid_answer)?;
            let length = row.try_get::<_, Option<i32>>(1)?.map(|bytes| bytes.unsigned_abs().into());
            if length > Some(self.limit(piece)) {
                return Err(invalid_answer().into());
            }
            if !std::mem::replace(&mut is_answered[index], true) {
                self.resize(piece, length)?;
            }
            if let Some(bytes) = row.try_get::<_, Option<&[u8]>>(3)? {
                let at = u64::from(row.try_get::<_, i32>(2)?.unsigned_abs());
                if Some(at + bytes.len() as u64) > length {
                    return Err(invalid_answer().into());
                }
                self.store(piece.file, piece.offset + at, bytes)?;
                fetched += bytes.len() as u64;
            }
        }
        if is_answered.contains(&false) {
            return Err(invalid_answer().into());
        }
        for (file, offset) in std::mem::take(&mut self.damaged) {
            self.fetch_again(file, offset).await?;
        }
        if fetched >= PIECE_BYTES {
            self.start_writeback(unit);
        }
        Ok(fetched)
    }

    /// Returns true if the end of `piece` is wherever the source's file ends now. A relation file
    /// keeps its listed size, because recovery replays its changes. Any other file, such as a
    /// configuration file, may have been replaced since it was listed.
    fn reads_to_end(&self, piece: &Piece) -> bool {
        let path = &self.work.files[piece.file].path;
        piece.is_last && piece.length > 0 && files::relation(path).is_none()
    }

    /// Returns the number of bytes that the source is asked to read for `piece`.
    fn limit(&self, piece: &Piece) -> u64 {
        piece.length + if self.reads_to_end(piece) { PIECE_BYTES } else { 0 }
    }

    fn local(&mut self, index: usize) -> Result<&Local, Problem> {
        let local = match self.open.take() {
            Some((open, local)) if open == index => local,
            _ => {
                let path = self.work.data_dir.join(&*self.work.files[index].path);
                Local { file: local::open(&path)?, path }
            }
        };
        Ok(&self.open.insert((index, local)).1)
    }

    fn block(&self, file: usize, offset: u64) -> Option<Block> {
        self.work.rules.block(&self.work.files[file].path, offset)
    }

    /// Returns the tokens of the local pages of `piece`, and a bit for each token that is an LSN.
    fn tokens(&mut self, piece: &Piece, buffer: &mut Vec<u8>) -> Result<(Vec<u8>, i64), Problem> {
        let (mut tokens, mut by_lsn) = (Vec::new(), 0);
        let local_size = self.work.files[piece.file].local_size;
        let length = local_size.saturating_sub(piece.offset).min(piece.length);
        if length == 0 {
            return Ok((tokens, by_lsn));
        }
        buffer.resize(length as usize, 0);
        let local = self.local(piece.file)?;
        match local.file.read_exact_at(buffer, piece.offset) {
            // An earlier try of this unit has shortened the file, so the piece is fetched whole.
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => buffer.clear(),
            read => read.at("read", &local.path)?,
        }
        let first = self.block(piece.file, piece.offset);
        for (index, page) in buffer.chunks(PAGE_BYTES).enumerate() {
            let token = self.work.rules.token(page, first.map(|block| block.plus(index)));
            tokens.extend(token.bytes);
            by_lsn |= i64::from(token.is_lsn) << index;
        }
        Ok((tokens, by_lsn))
    }

    /// Adjusts the local file to the `length` that the source has found for `piece`.
    fn resize(&mut self, piece: &Piece, length: Option<u64>) -> Result<(), Problem> {
        let Some(length) = length else {
            self.work.state().vanished.insert(piece.file);
            return Ok(());
        };
        let wanted = if self.reads_to_end(piece) { length } else { piece.length };
        let mode = self.work.file_mode;
        let local = self.local(piece.file)?;
        // Like a base backup, pad a file that has shrunk. Recovery repeats the truncation.
        local.write(&vec![0; wanted.saturating_sub(length) as usize], piece.offset + length)?;
        if piece.is_last {
            let found = local.file.metadata().at("examine", &local.path)?;
            if found.len() > piece.offset + wanted {
                local.file.set_len(piece.offset + wanted).at("truncate", &local.path)?;
            }
            if found.mode() & 0o777 != mode {
                let changed = local.file.set_permissions(Permissions::from_mode(mode));
                changed.at("set the mode of", &local.path)?;
            }
        }
        Ok(())
    }

    /// Writes fetched data, except for pages with a wrong checksum, which are read again.
    fn store(&mut self, file: usize, offset: u64, bytes: &[u8]) -> Result<(), Problem> {
        let (rules, first) = (self.work.rules, self.block(file, offset));
        let mut handled = 0;
        for (index, page) in bytes.chunks(PAGE_BYTES).enumerate() {
            let block = first.map(|block| block.plus(index));
            let at = index * PAGE_BYTES;
            if lsn_if_invalid(&rules, page, block).is_some() {
                self.damaged.push((file, offset + at as u64));
            } else if rules.must_write_lsn_last(page, block) {
                self.local(file)?.write_lsn_last(page, offset + at as u64)?;
            } else {
                continue;
            }
            self.local(file)?.write(&bytes[handled..at], offset + handled as u64)?;
            handled = at + page.len();
        }
        self.local(file)?.write(&bytes[handled..], offset + handled as u64)
    }

    /// Reads a page once more, because the first read may have overlapped with a write.
    async fn fetch_again(&mut self, file: usize, offset: u64) -> Result<(), Failure> {
        let path = &*self.work.files[file].path;
        let row = self.client.query_one(READ_PAGE, &[&path, &offset.cast_signed()]).await?;
        let mut page = row.try_get::<_, Option<Vec<u8>>>(0)?.unwrap_or_default();
        page.resize(PAGE_BYTES, 0);
        let (rules, block) = (self.work.rules, self.block(file, offset));
        if rules.is_damaged(&page, block) {
            return Err(self.work.damaged_source(file, offset).into());
        }
        if let Some(lsn) = lsn_if_invalid(&rules, &page, block) {
            let newest = &mut self.work.state().newest_torn;
            *newest = (*newest).max(Some((lsn, file, offset)));
        }
        Ok(self.local(file)?.write(&page, offset)?)
    }

    /// Asks the kernel to start writing the unit's part of its last file, which shortens the final
    /// flush. That flush reports any error.
    fn start_writeback(&self, unit: &[Piece]) {
        let Some((index, local)) = &self.open else { return };
        let pieces = || unit.iter().filter(|piece| piece.file == *index);
        let offset = pieces().next().map_or(0, |piece| piece.offset).cast_signed();
        let length = pieces().map(|piece| piece.length).sum::<u64>().cast_signed();
        let descriptor = local.file.as_raw_fd();
        // SAFETY: the call takes no pointers, and the descriptor is open.
        unsafe { libc::sync_file_range(descriptor, offset, length, libc::SYNC_FILE_RANGE_WRITE) };
    }
}

impl Local {
    fn write(&self, bytes: &[u8], offset: u64) -> Result<(), Problem> {
        self.file.write_all_at(bytes, offset).at("write", &self.path)
    }

    fn write_lsn_last(&self, page: &[u8], offset: u64) -> Result<(), Problem> {
        let (lsn, rest) = page.split_at(LSN_BYTES);
        self.write(&[&[0; LSN_BYTES], rest].concat(), offset)?;
        self.write(lsn, offset)
    }
}

fn invalid_answer() -> Problem {
    "the source's answer does not match the request; check that it is a PostgreSQL server".into()
}
