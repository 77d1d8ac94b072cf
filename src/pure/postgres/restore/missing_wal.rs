//! Detects a recovery without a target that ends before the end of the archive.
//!
//! PostgreSQL takes the first segment that restore_command does not return for the end of the WAL,
//! whatever the reason, and promotes the server. An archive cannot be listed, so it is sampled:
//! before recovery to find a segment that must be replayed, and afterwards to find a gap.
use serde::{Deserialize, Serialize};

use super::backup::Backup;
use crate::postgres::wal::file_name;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;
use crate::problem::{Problem, problem};

/// The longest gap that is always found, in segments.
const GAP_MAX: u64 = 64;
/// Further samples, as distances from the segment in which recovery ended.
const FAR_DISTANCES: [u64; 4] = [1024, 512, 256, 128];
const ADVICE: &str = "repair the archive, or set a recovery target before that position";

/// Returns false for the commands that conventionally mean that there is no archive, and for
/// commands that remove the requested file from the archive.
pub fn may_sample(restore_command: &str) -> bool {
    let program = |command: &str| {
        let first = command.split_whitespace().next().unwrap_or_default();
        first.rsplit('/').next().unwrap_or_default().to_owned()
    };
    let commands: Vec<&str> = restore_command.split([';', '&', '|']).collect();
    let is_placeholder = ["", "false", "true", "exit"].contains(&program(restore_command).as_str());
    let removes = |it: &&str| it.contains("%f") && ["mv", "rm"].contains(&program(it).as_str());
    !is_placeholder && !commands.iter().any(removes)
}

/// A segment that was in the archive before recovery began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archived {
    pub timeline: u32,
    /// The LSN at which the segment begins.
    pub begin: Lsn,
}

/// Searches for the last of a series of consecutive segments, by doubling the distance and then
/// bisecting. If the series has a gap, the result is the last segment before some gap or the end.
pub struct LastSegment {
    first: u64,
    found: Option<u64>,
    missing: Option<u64>,
}

impl LastSegment {
    /// Starts the search at the segment with the number `first`.
    pub fn starting_at(first: u64) -> LastSegment {
        LastSegment { first, found: None, missing: None }
    }

    /// Returns the number of the segment to look for, or `None` if the search has ended.
    pub fn candidate(&self) -> Option<u64> {
        match (self.found, self.missing) {
            (None, None) => Some(self.first),
            (None, Some(_)) => None,
            (Some(found), None) => found.checked_add((found - self.first).max(1)),
            (Some(found), Some(missing)) => (missing - found > 1).then(|| found.midpoint(missing)),
        }
    }

    pub fn record(&mut self, number: u64, is_found: bool) {
        *(if is_found { &mut self.found } else { &mut self.missing }) = Some(number);
    }

    /// Returns the number of the last segment, or `None` if the first one is missing.
    pub fn result(&self) -> Option<u64> {
        self.found
    }
}

/// Returns segments of which a working archive has at least one. The segment of the checkpoint may
/// not have been archived yet, and its predecessor may have expired.
pub fn segments_near(backup: &Backup) -> [String; 3] {
    let (at, size) = (backup.redo.0, backup.wal_segment_bytes);
    [at, at.saturating_add(size), at.saturating_sub(size)]
        .map(|lsn| file_name(backup.timeline, Lsn(lsn), size))
}

/// The end of a recovery that had no target.
pub struct EndOfWal<'a> {
    /// The history of the new timeline. The last entry is the end of this recovery.
    pub history: &'a [Switch],
    /// The last segment that was found before recovery began.
    pub archived: Option<Archived>,
    pub wal_segment_bytes: u64,
}

impl EndOfWal<'_> {
    fn lsn(&self) -> Lsn {
        self.history.last().map_or(Lsn(0), |end| end.at)
    }

    /// Returns the names of the segments to look for. The latest comes first, so that an archive that
    /// grows meanwhile does not appear to have a gap.
    pub fn samples(&self) -> Vec<String> {
        let size = self.wal_segment_bytes.max(1);
        let name = |distance: u64| {
            let last = Lsn((self.lsn().0 / size + distance + 1).saturating_mul(size) - 1);
            // A segment that contains a timeline switch is archived under the new timeline.
            let owner = self.history.iter().find(|switch| switch.at > last);
            Some(file_name(owner.or(self.history.last())?.timeline, last, size))
        };
        // A gap can begin after the segment in which recovery ended.
        FAR_DISTANCES.into_iter().chain((0..=GAP_MAX + 1).rev()).filter_map(name).collect()
    }

    /// Returns an error if WAL is known to follow the end of recovery. `found` has each of the
    /// [`samples`](EndOfWal::samples), and whether the archive returned it. Consecutive segments
    /// after the end are no error, because the original cluster may still be archiving.
    pub fn check(&self, found: &[(String, bool)]) -> Result<(), Problem> {
        let end = self.lsn();
        if let Some(Switch { timeline, at }) = self.history.iter().find(|switch| switch.at > end) {
            return Err(problem!(
                "recovery ended at {end} because WAL is missing in the archive: timeline \
                 {timeline} continues to {at}; {ADVICE}"
            ));
        }
        let mut ascending = found.iter().rev();
        let missing = ascending.find(|(_, is_found)| !is_found);
        if let (Some((missing, _)), Some((later, _))) = (missing, ascending.find(|it| it.1)) {
            return Err(problem!(
                "recovery ended at {end} because WAL segment {missing} is missing in the archive, \
                 which has the later segment {later}; {ADVICE}"
            ));
        }
        let timeline = self.history.last().map_or(0, |end| end.timeline);
        match self.archived {
            Some(last) if (timeline, end) <= (last.timeline, last.begin) => Err(problem!(
                "recovery ended at {end} on timeline {timeline}, although the archive had the \
                 later WAL segment {}; restore_command failed, or the WAL is damaged; {ADVICE}",
                file_name(last.timeline, last.begin, self.wal_segment_bytes)
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: u64 = 16 << 20;

    fn check(history: &[(u32, u64)], archived: &[&str]) -> Result<(), Problem> {
        let switch = |(timeline, at): &(u32, u64)| Switch { timeline: *timeline, at: Lsn(*at) };
        let history: Vec<Switch> = history.iter().map(switch).collect();
        let end = EndOfWal { history: &history, archived: None, wal_segment_bytes: SIZE };
        let look_up = |name: String| {
            let short = format!("{}:{}", &name[7..8], &name[22..]);
            let is_found = name[8..16] == *"00000000" && archived.contains(&short.as_str());
            (name, is_found)
        };
        end.check(&end.samples().into_iter().map(look_up).collect::<Vec<_>>())
    }

    #[test]
    fn end_of_complete_or_growing_archive_is_accepted() {
        assert_eq!(check(&[(1, 5 * SIZE)], &[]), Ok(()));
        assert_eq!(check(&[(1, 5 * SIZE)], &["1:05", "1:06"]), Ok(()));
        assert_eq!(check(&[(1, 6 * SIZE - 80)], &["1:05", "1:06"]), Ok(()));
        assert_eq!(check(&[(1, 5 * SIZE + 80)], &["1:05"]), Ok(()));
        let abandoned = ["1:06", "1:07"];
        assert_eq!(check(&[(1, 3 * SIZE), (2, 5 * SIZE)], &abandoned), Ok(()));
    }

    #[test]
    fn wal_after_end_of_recovery_is_reported() {
        let says = |history: &[(u32, u64)], archived: &[&str], text: &str| {
            let problem = check(history, archived).expect_err("WAL follows");
            assert!(problem.says(text), "{problem}");
        };
        says(&[(1, 5 * SIZE)], &["1:06"], "000000010000000000000005 is missing");
        says(&[(1, 6 * SIZE - 80)], &["1:05", "1:07"], "000000010000000000000006 is missing");
        says(&[(1, 3 * SIZE), (2, 5 * SIZE)], &["2:0D"], "segment 00000002000000000000000D");
        says(&[(1, 9 * SIZE), (2, 5 * SIZE)], &[], "timeline 1 continues to 0/9000000");
    }

    /// Promise P13.
    #[test]
    fn every_gap_of_up_to_64_segments_is_found() {
        for length in 1..=GAP_MAX {
            let later = format!("1:{:02X}", 6 + length);
            assert!(check(&[(1, 6 * SIZE)], &[&later]).is_err(), "{length}");
            assert!(check(&[(1, 6 * SIZE - 80)], &["1:05", &later]).is_err(), "{length}");
        }
    }

    #[test]
    fn recovery_must_enter_segment_that_was_archived_before() {
        let is_accepted = |timeline, at| {
            let archived = Some(Archived { timeline: 2, begin: Lsn(5 * SIZE) });
            let history = &[Switch { timeline, at: Lsn(at) }];
            EndOfWal { history, archived, wal_segment_bytes: SIZE }.check(&[]).is_ok()
        };
        assert!(is_accepted(2, 6 * SIZE) && is_accepted(2, 5 * SIZE + 80));
        assert!(!is_accepted(2, 5 * SIZE) && !is_accepted(1, 9 * SIZE));
    }

    #[test]
    fn search_finds_last_segment_with_few_requests() {
        for count in [0, 1, 2, 3, 4, 5, 100_000] {
            let (mut search, mut requests) = (LastSegment::starting_at(7), 0);
            while let Some(number) = search.candidate() {
                search.record(number, number < 7 + count);
                requests += 1;
            }
            assert_eq!(search.result(), (count > 0).then_some(6 + count));
            assert!(requests <= 36, "{requests}");
        }
    }

    #[test]
    fn placeholder_or_destructive_command_is_not_sampled() {
        assert!(!["", "false", "/usr/bin/true", "exit 1"].into_iter().any(may_sample));
        assert!(!["/bin/mv a/%f %p", "cp a/%f %p && rm a/%f"].into_iter().any(may_sample));
        assert!(["wal-g wal-fetch %f %p", "get %f tmp && mv tmp %p"].into_iter().all(may_sample));
    }
}
