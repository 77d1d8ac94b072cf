use std::collections::BTreeMap;

use super::*;
use crate::postgres::wal::timeline_history::Switch;

const SEGMENT: u64 = 8 * PAGE_BYTES;
const START: Lsn = Lsn(3 * SEGMENT);

#[derive(Clone, Default)]
struct Files(BTreeMap<String, Vec<u8>>);

impl Segments for Files {
    fn read(&self, file: &str, offset: u64, buffer: &mut [u8]) -> Result<bool, Problem> {
        let bytes = self.0.get(file).map(|bytes| &bytes[offset as usize..][..buffer.len()]);
        Ok(bytes.map(|bytes| buffer.copy_from_slice(bytes)).is_some())
    }
}

impl Files {
    fn put(&mut self, timeline: u32, at: u64, bytes: &[u8]) {
        let name = file_name(timeline, Lsn(at), SEGMENT);
        let file = self.0.entry(name).or_insert_with(|| vec![0; SEGMENT as usize]);
        file[(at % SEGMENT) as usize..][..bytes.len()].copy_from_slice(bytes);
    }

    /// Writes a record after `previous_end`, as `CopyXLogRecordToWAL` does. Returns its end.
    fn write(&mut self, timeline: u32, previous_end: Lsn, length: u32) -> Lsn {
        let (mut at, mut left) = (previous_end.0, length);
        while left > 0 {
            if at.is_multiple_of(PAGE_BYTES) {
                self.put(timeline, at + 2, &u16::from(left < length).to_ne_bytes());
                self.put(timeline, at + 8, &at.to_ne_bytes());
                self.put(timeline, at + 16, &left.to_ne_bytes());
                at += if at.is_multiple_of(SEGMENT) { 40 } else { 24 };
            }
            if left == length {
                self.put(timeline, at, &length.to_ne_bytes());
            }
            let on_page = u64::from(left).min(PAGE_BYTES - at % PAGE_BYTES);
            (at, left) = (at + on_page, left - on_page as u32);
        }
        Lsn(at.next_multiple_of(8))
    }

    fn reader<'a>(&'a self, history: &'a [Switch]) -> Reader<'a, Files> {
        Reader { path: Path::new(history.len() as u32 + 1, history, SEGMENT), segments: self }
    }
}

#[test]
fn wal_reaches_only_records_that_were_written() {
    let (mut files, mut end) = (Files::default(), START);
    for length in [34, 50, 8_056, 24, 9_000, 300_000, 34] {
        let snapshot = files.clone();
        end = files.write(1, end, length);
        let reaches = [&snapshot, &files].map(|files| files.reader(&[]).reaches(end));
        assert_eq!(reaches, [Ok(false), Ok(true)], "{end}");
    }
}

/// The lengths make records end at page boundaries, just before them and several segments later.
#[test]
fn position_is_end_of_last_complete_record() {
    let (mut files, mut ends) = (Files::default(), vec![START]);
    for length in [300_000, 34, 3_984, 8_168, 20_000, 50, 8_100, 70_000, 8_160, 9_000, 24, 9_000] {
        let previous_end = ends[ends.len() - 1];
        ends.push(files.write(1, previous_end, length));
        let to_boundary = PAGE_BYTES - ends[ends.len() - 1].0 % PAGE_BYTES;
        if [34, 50].contains(&length) {
            let filler = to_boundary as u32 - if length == 50 { 8 } else { 0 };
            ends.push(files.write(1, ends[ends.len() - 1], filler));
        }
    }
    for written in (START.0..ends[ends.len() - 1].0).step_by(PAGE_BYTES as usize).map(Lsn) {
        let complete = ends.iter().copied().rfind(|end| *end <= written);
        for replayed in [None, Some(START)] {
            let reported = Reported { end: written, replayed, switch: None };
            assert_eq!(files.reader(&[]).position(reported).ok(), complete, "{written}");
            assert!(!reported.is_exact() || complete == Some(written), "{written}");
        }
    }
}

/// A position that is too low would hide the loss of commits.
#[test]
fn reported_lsn_is_kept_unless_pages_show_incomplete_record() {
    let (mut files, next_segment) = (Files::default(), Lsn(START.0 + SEGMENT));
    files.write(1, START, 100);
    for written in [Lsn(START.0 + PAGE_BYTES), next_segment, Lsn(9 * SEGMENT)] {
        assert_eq!(files.reader(&[]).complete_end(written), Ok(written), "a segment switch");
    }
    // After a crash, a primary abandons an incomplete record and continues on the next page.
    files.write(1, START, 900_000);
    let commit = files.write(1, next_segment, 34);
    files.write(1, commit, 300_000);
    for written in (9..32).map(|pages| Lsn(START.0 + pages * PAGE_BYTES)) {
        assert_eq!(files.reader(&[]).complete_end(written), Ok(commit), "{written}");
    }
}

#[test]
fn position_ends_at_switch_point_until_timeline_has_first_record() {
    for first_length in [0, 500] {
        let mut files = Files::default();
        let switch = files.write(1, START, first_length);
        let mut primary = Files::default();
        primary.write(2, START, first_length);
        files.write(1, switch, 300_000);
        let end = primary.write(2, switch, 3 * SEGMENT as u32 + 100);
        let history = [Switch { timeline: 1, at: switch }];
        let reported = Reported { end, replayed: Some(START), switch: Some(switch) };
        assert!(!reported.is_exact());
        let position = |files: &Files| files.reader(&history).position(reported);
        let name = |number| file_name(2, Lsn(number * SEGMENT), SEGMENT);
        for number in 4..=6 {
            files.0.insert(name(number), primary.0[&name(number)].clone());
        }
        assert_eq!(position(&files), Ok(switch), "the first segment is missing");
        files.put(2, START.0, &[0]);
        assert_eq!(position(&files), Ok(switch), "the repair has created the first segment");
        files.0.insert(name(3), primary.0[&name(3)].clone());
        assert_eq!(position(&files), Ok(end));
        files.0.remove(&name(5));
        assert_eq!(position(&files), Ok(switch), "a segment of the first record is missing");
    }
}

#[test]
fn wal_is_not_read_for_replayed_or_unaligned_lsn() {
    let is_exact = |end, replayed: Option<u64>| {
        Reported { end: Lsn(end), replayed: replayed.map(Lsn), switch: Some(Lsn(96)) }.is_exact()
    };
    assert!(is_exact(9_000, None) && is_exact(9_000, Some(200)) && is_exact(8_192, Some(8_192)));
    assert!(is_exact(0, Some(96)) && !is_exact(9_000, Some(96)) && !is_exact(8_192, None));
}

#[test]
fn only_record_boundaries_end_a_record() {
    let (mut files, mut ends) = (Files::default(), vec![START]);
    for length in [34, 50, 8_056, 24, 19_000, 34] {
        ends.push(files.write(1, ends[ends.len() - 1], length));
    }
    let found = |lsn| files.reader(&[]).ends_record(Lsn(lsn));
    for lsn in (START.0 + 8..START.0 + SEGMENT).step_by(8) {
        assert_eq!(found(lsn), Ok(Some(ends.contains(&Lsn(lsn)))), "{lsn}");
    }
    assert_eq!([1, 2].map(|n| found(START.0 + n * SEGMENT)), [Ok(None), Ok(Some(false))]);
}
