//! Defines a member's WAL position: the end of the last complete record that it has without a gap.
//! A promotion of that member would keep exactly this WAL.
//!
//! The LSNs that PostgreSQL reports can be higher in two ways:
//!
//! - WAL is flushed and sent in pages, so an LSN at a page boundary can be inside a record. The
//!   first part of a record contains no commit, and a failover discards it.
//! - A standby that waits for the rest of such a record requests the next timeline from there. Its
//!   receive LSN then belongs to a timeline whose beginning it lacks.
//!
//! The page layout is that of `XLogPageHeaderData` in xlog_internal.h.
use super::continuity::Path;
use super::lsn::Lsn;
use super::{HEAD_BYTES, PAGE_BYTES, PAGE_HEADER_BYTES, end, file_name, record_offset};
use crate::problem::Problem;

/// The flag `XLP_FIRST_IS_CONTRECORD`, and the offsets of `xlp_info`, `xlp_pageaddr` and
/// `xlp_rem_len`.
const CONTINUES_RECORD: u16 = 1;
const FLAGS_AT: usize = 2;
pub(super) const ADDRESS_AT: usize = 8;
const REMAINING_AT: usize = 16;

/// The segment files of one server.
pub trait Segments {
    /// Fills `buffer` from `offset` in `file`. Returns false if the file is absent or too short.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    fn read(&self, file: &str, offset: u64, buffer: &mut [u8]) -> Result<bool, Problem>;
}

/// The LSNs that PostgreSQL reports for one server.
#[derive(Clone, Copy, Debug)]
pub struct Reported {
    /// The flush LSN of a primary, or the receive LSN of a standby.
    pub end: Lsn,
    /// The replay LSN, or `None` for a primary.
    pub replayed: Option<Lsn>,
    /// The switch point at which the server's timeline begins.
    pub switch: Option<Lsn>,
}

impl Reported {
    /// Returns true if the position is known without reading WAL, as it is in most polls.
    pub fn is_exact(&self) -> bool {
        let is_replayed = self.end <= self.replayed.unwrap_or_default();
        is_replayed || !self.end.0.is_multiple_of(PAGE_BYTES) && self.unentered().is_none()
    }

    /// Returns the replay LSN of a standby whose replay has not entered the reported timeline.
    fn unentered(&self) -> Option<Lsn> {
        self.replayed.filter(|replayed| self.switch.is_some_and(|switch| *replayed <= switch))
    }
}

/// Returns the furthest LSN that a standby can reach from a primary that has `flushed` this far.
///
/// The replay of a segment switch moves a standby to the end of the segment at once. The primary
/// still flushes the unused rest of that segment, in whole pages.
pub fn replay_limit(flushed: Lsn, segment_bytes: u64) -> Lsn {
    let segment_end = flushed.0.checked_next_multiple_of(segment_bytes);
    segment_end.filter(|_| flushed.0.is_multiple_of(PAGE_BYTES)).map_or(flushed, Lsn)
}

/// Reads the WAL of one timeline and its ancestors. Each method returns an error if a file cannot
/// be read.
pub struct Reader<'a, S> {
    pub path: Path<'a>,
    pub segments: &'a S,
}

impl<S: Segments> Reader<'_, S> {
    /// Returns the position of the server that reports these LSNs.
    pub fn position(&self, reported: Reported) -> Result<Lsn, Problem> {
        let contiguous = match reported.unentered() {
            Some(replayed) => self.contiguous_end(replayed, reported.end)?,
            None => reported.end,
        };
        Ok(self.complete_end(contiguous)?.max(reported.replayed.unwrap_or_default()))
    }

    /// Returns the LSN at which the WAL from `replayed` to `claimed` is first interrupted, by a
    /// timeline that lacks its first record or by a missing segment. Otherwise returns `claimed`.
    pub fn contiguous_end(&self, replayed: Lsn, mut claimed: Lsn) -> Result<Lsn, Problem> {
        for switch in self.path.history {
            if (replayed..claimed).contains(&switch.at) && !self.has_record_at(switch.at)? {
                claimed = switch.at;
            }
        }
        let mut at = replayed;
        while at < claimed {
            let next = self.path.segment_end(at).min(claimed);
            if !self.read(Lsn(next.0 - 1), 0, &mut [])? {
                return Ok(at);
            }
            at = next;
        }
        Ok(claimed)
    }

    /// Returns true if at least the length of a record follows `lsn`, the end of another record.
    pub fn has_record_at(&self, lsn: Lsn) -> Result<bool, Problem> {
        let mut length = [0; 4];
        let offset = record_offset(lsn, self.path.segment_bytes);
        Ok(self.read(lsn, offset, &mut length)? && length != [0; 4])
    }

    /// Returns true if a record extends to `lsn` or beyond. That is also false in the unused rest of
    /// a segment after a switch.
    pub fn reaches(&self, lsn: Lsn) -> Result<bool, Problem> {
        let last = Lsn(lsn.0.saturating_sub(1));
        Ok(self.page(last.0 / PAGE_BYTES)?.is_some_and(|page| {
            page.continued_end() > Some(last) || page.start_of_record_beyond(last).is_some()
        }))
    }

    /// Returns whether a record ends at `lsn`. Returns `None` at the end of an existing segment,
    /// because a segment switch extends to there.
    pub fn ends_record(&self, lsn: Lsn) -> Result<Option<bool>, Problem> {
        let last = Lsn(lsn.0.saturating_sub(1));
        if lsn.0.is_multiple_of(self.path.segment_bytes) {
            let first = self.page(lsn.0.saturating_sub(self.path.segment_bytes) / PAGE_BYTES)?;
            return Ok(first.is_none().then_some(false));
        }
        let Some(page) = self.page(last.0 / PAGE_BYTES)? else { return Ok(Some(false)) };
        Ok(Some(match page.continued_end().filter(|end| *end > last) {
            Some(end) => end == lsn,
            None => page.start_of_record_beyond(last) != page.start_of_record_beyond(lsn),
        }))
    }

    /// Returns the end of the last record that is complete in the WAL before `written`. Returns
    /// `written` itself unless the pages show that it is inside a record.
    pub fn complete_end(&self, written: Lsn) -> Result<Lsn, Problem> {
        if written == Lsn(0) || !written.0.is_multiple_of(PAGE_BYTES) {
            return Ok(written);
        }
        let last = written.0 / PAGE_BYTES - 1;
        let Some(page) = self.page(last)? else { return Ok(written) };
        let first = match page.continued_end().filter(|record_end| *record_end > written) {
            Some(record_end) => self.first_page_of(record_end, last)?,
            None => Some(page),
        };
        Ok(first.and_then(|page| page.start_of_record_beyond(written)).unwrap_or(written))
    }

    /// Returns the page on which the record begins that ends at `record_end` and continues on page
    /// number `inside`. A record can have 130,000 pages, so this is a binary search.
    fn first_page_of(&self, record_end: Lsn, mut inside: u64) -> Result<Option<Page>, Problem> {
        // The length of a record has 32 bits.
        let pages_max = u64::from(u32::MAX) / (PAGE_BYTES - HEAD_BYTES as u64) + 2;
        let (mut before, mut step) = (inside.saturating_sub(pages_max), 1);
        while before + 1 < inside {
            // Most records are short, so the nearest pages are tried first.
            let number = inside - step.min((inside - before) / 2);
            match self.page(number)?.and_then(|page| page.continued_end()) == Some(record_end) {
                true => (inside, step) = (number, step.saturating_mul(2)),
                false => before = number,
            }
        }
        self.page(before)
    }

    /// Returns the page with this number, or `None` if it is missing or has not been written.
    fn page(&self, number: u64) -> Result<Option<Page>, Problem> {
        let (begin, segment_bytes) = (Lsn(number * PAGE_BYTES), self.path.segment_bytes);
        let mut page = Page { begin, segment_bytes, bytes: vec![0; PAGE_BYTES as usize] };
        let last_byte = Lsn(begin.0 + (PAGE_BYTES - 1));
        let exists = self.read(last_byte, begin.0 % segment_bytes, &mut page.bytes)?;
        // A recycled file has the addresses of an older segment.
        let is_written = exists && page.field(ADDRESS_AT).map(u64::from_ne_bytes) == Some(begin.0);
        Ok(is_written.then_some(page))
    }

    /// Reads from a file that has the byte at `lsn`: that of its timeline, or else that of a later
    /// timeline, which begins with a copy.
    fn read(&self, lsn: Lsn, offset: u64, buffer: &mut [u8]) -> Result<bool, Problem> {
        let own = file_name(self.path.timeline_at(lsn), lsn, self.path.segment_bytes);
        let later = self.path.file_of(lsn);
        Ok(self.segments.read(&own, offset, buffer)?
            || later != own && self.segments.read(&later, offset, buffer)?)
    }
}

struct Page {
    begin: Lsn,
    segment_bytes: u64,
    bytes: Vec<u8>,
}

impl Page {
    fn field<const N: usize>(&self, offset: usize) -> Option<[u8; N]> {
        self.bytes.get(offset..)?.first_chunk().copied()
    }

    /// Returns the LSN after the header.
    fn data(&self) -> Lsn {
        let is_first = self.begin.0.is_multiple_of(self.segment_bytes);
        Lsn(self.begin.0 + if is_first { HEAD_BYTES as u64 } else { PAGE_HEADER_BYTES })
    }

    /// Returns the end of the record that continues from the previous page, if there is one.
    fn continued_end(&self) -> Option<Lsn> {
        let continues = u16::from_ne_bytes(self.field(FLAGS_AT)?) & CONTINUES_RECORD != 0;
        let remaining = u32::from_ne_bytes(self.field(REMAINING_AT)?);
        continues.then(|| end(self.data(), remaining, self.segment_bytes))
    }

    /// Returns the end of the last record before one that begins on this page and ends after
    /// `written`, if there is such a record.
    fn start_of_record_beyond(&self, written: Lsn) -> Option<Lsn> {
        let mut previous_end = self.continued_end().unwrap_or(self.begin);
        loop {
            let at = previous_end.max(self.data());
            // A record begins with its length. Zeros follow a segment switch.
            let length = self.field(usize::try_from(at.since(self.begin)).ok()?)?;
            let length = Some(u32::from_ne_bytes(length)).filter(|length| *length > 0)?;
            let record_end = end(at, length, self.segment_bytes);
            if record_end > written {
                return Some(previous_end);
            }
            previous_end = Some(record_end).filter(|record_end| *record_end > at)?;
        }
    }
}

#[cfg(test)]
mod tests;
