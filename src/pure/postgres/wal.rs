//! WAL file names, segment headers and records, and archive command expansion.
pub mod archive_route;
pub mod archived;
pub mod archiving;
pub mod continuity;
pub mod first_segment;
pub mod history_offers;
pub mod local;
pub mod lsn;
pub mod position;
pub mod timeline_history;
pub mod wal_e;

use lsn::Lsn;

/// Returns the name of the WAL segment that contains `lsn`: the timeline followed by the two halves
/// of the segment number.
pub fn file_name(timeline: u32, lsn: Lsn, segment_bytes: u64) -> String {
    let segment_bytes = segment_bytes.max(1);
    let per_half = (1_u64 << 32) / segment_bytes;
    let number = lsn.0 / segment_bytes;
    format!("{timeline:08X}{:08X}{:08X}", number / per_half.max(1), number % per_half.max(1))
}

/// Returns true for the name of a working directory that a backup tool creates in `pg_wal`. It
/// holds prefetched segments or the status of uploads, which are useless without that WAL.
pub fn is_tool_directory(name: &str) -> bool {
    [".wal-e", ".wal-g", "walg_data", "pbk_prefetch"].contains(&name)
}

/// Returns true for the name of a file that PostgreSQL archives: a complete or partial segment, a
/// timeline history file or a backup history file.
pub fn is_file_name(name: &str) -> bool {
    let hex = |text: &str, len| text.len() == len && text.bytes().all(|b| b.is_ascii_hexdigit());
    match name.split_once('.') {
        None => hex(name, 24),
        Some((head, "history")) => hex(head, 8),
        Some((head, "partial")) => hex(head, 24),
        Some((head, tail)) => {
            hex(head, 24) && tail.strip_suffix(".backup").is_some_and(|at| hex(at, 8))
        }
    }
}

/// Number of bytes at the start of a segment that [`Segment::read`] needs.
pub const HEAD_BYTES: usize = 40;

/// A WAL segment that is at least partly written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    /// The timeline in the file name.
    pub timeline: u32,
    /// LSN of the first byte.
    pub begin: Lsn,
    /// LSN just past the last byte.
    pub end: Lsn,
}

impl Segment {
    /// Identifies a segment from its name and first bytes (`XLogLongPageHeaderData` in
    /// xlog_internal.h). Returns `None` for a preallocated or recycled segment, which is empty or
    /// still has its old header.
    pub fn read(name: &str, head: &[u8; HEAD_BYTES]) -> Option<Segment> {
        let timeline = u32::from_str_radix(name.get(..8)?, 16).ok()?;
        let begin = u64::from_ne_bytes(*head[8..].first_chunk()?);
        let bytes = u32::from_ne_bytes(*head[32..].first_chunk()?).into();
        let (begin, end) = (Lsn(begin), Lsn(begin.saturating_add(bytes)));
        let is_written = file_name(timeline, begin, bytes) == name;
        is_written.then_some(Segment { timeline, begin, end })
    }

    /// Returns the size of the segment.
    pub fn bytes(&self) -> u64 {
        self.end.0.saturating_sub(self.begin.0)
    }

    /// Returns the names of the first and last files that contain the WAL from `begin` to the end
    /// of this segment. `begin` may be in an earlier segment.
    pub fn files_from(&self, begin: Lsn) -> [String; 2] {
        let name = |at| file_name(self.timeline, at, self.bytes());
        [name(begin), name(self.begin)]
    }
}

/// Sizes of a WAL page and its header in bytes (`XLOG_BLCKSZ`, `SizeOfXLogShortPHD`).
pub(crate) const PAGE_BYTES: u64 = 8192;
const PAGE_HEADER_BYTES: u64 = 24;

/// Returns the offset within its segment of the record that follows `end`, the end of another
/// record. At a page boundary, the record begins after the page header.
pub fn record_offset(end: Lsn, segment_bytes: u64) -> u64 {
    match end.0 % segment_bytes {
        0 => HEAD_BYTES as u64,
        offset if offset.is_multiple_of(PAGE_BYTES) => offset + PAGE_HEADER_BYTES,
        offset => offset,
    }
}

/// The size of a WAL segment unless initdb was given another.
pub const DEFAULT_SEGMENT_BYTES: u64 = 16 << 20;

/// Parses a line of pg_waldump output. Returns the end LSN of the record and whether it is a
/// commit, or `None` if the line shows no record.
pub fn parse_record(line: &str, segment_bytes: u64) -> Option<(Lsn, bool)> {
    let field = |name: &str| line.split_once(name).and_then(|(_, rest)| rest.split_once(','));
    let (length, _) = field("len (rec/tot):")?;
    let length: u32 = length.split_once('/')?.1.trim().parse().ok()?;
    let begin: Lsn = field(", lsn: ")?.0.parse().ok()?;
    let is_commit = line.starts_with("rmgr: Transaction") && line.contains("desc: COMMIT");
    Some((end(begin, length, segment_bytes), is_commit))
}

/// Returns the start LSN of the last record that pg_waldump could read, taken from its final error
/// message. Returns `None` if the message contains no such LSN.
pub fn last_read(stderr: &str) -> Option<Lsn> {
    stderr.split_once("error in WAL record at ")?.1.split_once(':')?.0.parse().ok()
}

/// Returns the end LSN of a record of `length` bytes. The record continues after the header of each
/// further page, which is longer on the first page of a segment. The next record is aligned to
/// eight bytes.
fn end(begin: Lsn, length: u32, segment_bytes: u64) -> Lsn {
    let (mut at, mut left) = (begin.0, u64::from(length));
    loop {
        let on_page = left.min(PAGE_BYTES - at % PAGE_BYTES);
        (at, left) = (at.saturating_add(on_page), left - on_page);
        if left == 0 || at == u64::MAX {
            return Lsn(at.saturating_add(7) & !7);
        }
        at += if at.is_multiple_of(segment_bytes) { HEAD_BYTES as u64 } else { PAGE_HEADER_BYTES };
    }
}

/// Replaces `%r` in a restore_command with a name that lets the command remove nothing from the
/// archive. Only a server in recovery has a restartpoint.
pub fn without_restartpoint(command: &str) -> String {
    let parts = command.split("%%").map(|part| part.replace("%r", "000000000000000000000000"));
    parts.collect::<Vec<_>>().join("%%")
}

/// Expands PostgreSQL's placeholders in `archive_command` for the file at `path`.
pub fn expand_archive_command(command: &str, path: &str, file: &str) -> String {
    let mut text = String::new();
    let mut chars = command.chars().peekable();
    while let Some(c) = chars.next() {
        match (c, chars.peek()) {
            ('%', Some('p')) => text.push_str(path),
            ('%', Some('f')) => text.push_str(file),
            ('%', Some('%')) => text.push('%'),
            _ => {
                text.push(c);
                continue;
            }
        }
        chars.next();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: SC-32.
    #[test]
    fn wal_file_name_matches_postgresql() {
        let mib16 = 16 << 20;
        assert_eq!(file_name(1, Lsn(0x300_0148), mib16), "000000010000000000000003");
        assert_eq!(file_name(0x1F, Lsn(0x16_B374_D848), mib16), "0000001F00000016000000B3");
        assert_eq!(file_name(2, Lsn(0x1_0010_0000), 1 << 20), "000000020000000100000001");
    }

    #[test]
    fn is_file_name_accepts_only_archived_files() {
        let segment = "000000010000000000000002";
        for ending in ["", ".partial", ".00000028.backup"] {
            assert!(is_file_name(&format!("{segment}{ending}")), "{ending}");
        }
        assert!(is_file_name("00000002.history"));
        for ending in [".part", ".gz", ".x.backup", ".backup", ";x", "0"] {
            assert!(!is_file_name(&format!("{segment}{ending}")), "{ending}");
        }
        assert!(!is_file_name("archive_status") && !is_file_name("$(x)00000000000000000000"));
    }

    /// The lines are output of pg_waldump 15.
    #[test]
    fn waldump_records_are_parsed_with_end_lsn() {
        let record = |line: &str| parse_record(line, DEFAULT_SEGMENT_BYTES);
        let insert = "rmgr: Heap        len (rec/tot):     59/    59, tx:        727, lsn: 0/01516800, prev \
                      0/015167D8, desc: INSERT off 3 flags 0x00, blkref #0: rel 1663/5/16384 blk 0";
        assert_eq!(record(insert), Some((Lsn(0x151_6840), false)));
        let commit = "rmgr: Transaction len (rec/tot):     34/    34, tx:        727, lsn: 0/01516840, prev \
                      0/01516800, desc: COMMIT 2026-12-22 12:25:25.788560 UTC";
        assert_eq!(record(commit), Some((Lsn(0x151_6868), true)));
        assert_eq!(record(&commit.replace("COMMIT", "ABORT")), Some((Lsn(0x151_6868), false)));
        let error = "pg_waldump: error: error in WAL record at 0/1516840: invalid record length at \
                     0/1516868: wanted 24, got 0";
        assert_eq!(last_read(error), Some(Lsn(0x151_6840)));
        assert_eq!(
            record("first record is after 0/1516731, at 0/1516770, skipping over 63 bytes"),
            None
        );
    }

    /// Otherwise a standby that has the record would have the same LSN as a standby that lacks its
    /// last bytes.
    #[test]
    fn record_end_accounts_for_page_headers() {
        let ends = |length| end(Lsn(0x151_7FF0), length, DEFAULT_SEGMENT_BYTES).0;
        assert_eq!(ends(16), 0x151_8000, "the record ends at the page boundary");
        assert_eq!(ends(34), 0x151_8030);
        assert_eq!(ends(16 + 8168 + 1), 0x151_A020);
    }

    #[test]
    fn record_end_accounts_for_long_header_of_segment() {
        let ends = |length, segment_bytes| end(Lsn(0x1F_FFF0), length, segment_bytes).0;
        assert_eq!(ends(16, 1 << 20), 0x20_0000, "the record ends at the segment boundary");
        assert_eq!(ends(34, 1 << 20), 0x20_0040);
        assert_eq!(ends(34, 16 << 20), 0x20_0030, "an ordinary page of a larger segment");
        assert_eq!(ends(16 + 8152 + 1, 1 << 20), 0x20_2020, "the header adds a page");
    }

    /// Preallocated and recycled files have names beyond the end of the WAL.
    #[test]
    fn segment_is_written_if_header_matches_name() {
        let read = |name: &str, at: u64| {
            let mut head = [0; HEAD_BYTES];
            head[8..16].copy_from_slice(&at.to_ne_bytes());
            head[32..36].copy_from_slice(&(16_u32 << 20).to_ne_bytes());
            Segment::read(name, &head)
        };
        let (timeline, begin, end) = (2, Lsn(0x300_0000), Lsn(0x400_0000));
        let written = Some(Segment { timeline, begin, end });
        assert_eq!(read("000000020000000000000003", 0x300_0000), written);
        let files = written.map(|last| last.files_from(Lsn(0x2F0_0000)));
        let files = files.expect("the segment is written");
        assert_eq!(files, ["000000020000000000000002", "000000020000000000000003"]);
        assert_eq!(read("000000020000000000000005", 0x300_0000), None, "recycled");
        assert_eq!(Segment::read("000000020000000000000005", &[0; HEAD_BYTES]), None, "new");
    }

    #[test]
    fn placeholders_are_replaced_once() {
        assert_eq!(
            expand_archive_command("cp %p /a/%f # 100%%", "pg_wal/F", "F"),
            "cp pg_wal/F /a/F # 100%"
        );
        assert_eq!(expand_archive_command("x %d %", "p", "F"), "x %d %");
    }

    #[test]
    fn only_the_placeholder_of_the_restartpoint_is_replaced() {
        assert_eq!(without_restartpoint("get %f %%r %r"), "get %f %%r 000000000000000000000000");
    }
}
