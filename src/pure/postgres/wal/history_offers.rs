//! Decides which history files below a leader's timeline are offered to the archive.
//!
//! A restore to the latest timeline stops at the first ID that has no history file. Every ID that no
//! earlier leader is known to have archived is therefore offered, however many there are. Limits
//! apply only to the older IDs, which the archive probably has. No WAL is archived while
//! PostgreSQL retries a duplicate that the archive rejects.
use super::timeline_history::Switch;

/// Maximum number of older IDs that are offered or checked again.
const REPEATED_MAX: usize = 64;
/// Maximum number of missing files in one attempt, and of rejected duplicates.
const REJECTIONS_MAX: usize = 8;
/// Maximum total time for the repeated offers, in ms.
const REPEATED_MS_MAX: u64 = 60_000;

/// What is known about the archive.
#[derive(Clone, Copy, Debug, Default)]
pub struct Archive {
    /// The timeline of a leader that has archived all histories up to its own, if one is known.
    pub complete_to: Option<u32>,
    /// True if a restore_command shows whether the archive has a file.
    pub is_readable: bool,
    /// True for archive_library, which is offered fewer duplicates.
    pub is_library: bool,
}

/// The result of one offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The archive is known to have the file, so it was not offered.
    Present,
    Accepted,
    Rejected,
}

/// One pass over the IDs below a leader's timeline, newest first.
#[derive(Clone, Debug)]
pub struct Offers {
    ancestors: Vec<u32>,
    archive: Archive,
    /// The ID of the last offer.
    current: u32,
    /// True once the archive has rejected a file that an earlier leader has probably archived.
    has_found_duplicate: bool,
    repeated: usize,
    repeated_ms: u64,
    duplicates: usize,
    missing: Vec<u32>,
}

impl Offers {
    pub fn new(timeline: u32, history: &[Switch], mut archive: Archive) -> Offers {
        let ancestors: Vec<u32> = history.iter().map(|switch| switch.timeline).collect();
        // A leader on another history may have used another archive.
        archive.complete_to.take_if(|to| *to != timeline && !ancestors.contains(to));
        Offers {
            ancestors,
            archive,
            current: timeline,
            has_found_duplicate: false,
            repeated: 0,
            repeated_ms: 0,
            duplicates: 0,
            missing: Vec::new(),
        }
    }

    /// Returns the next ID to offer, or `None` at the end of the pass.
    pub fn next_id(&mut self) -> Option<u32> {
        self.current = self.current.saturating_sub(1);
        let is_over = self.current < 2
            || self.missing.len() >= REJECTIONS_MAX
            || self.is_older() && !self.may_repeat();
        (!is_over).then_some(self.current)
    }

    /// Records the answer for the last ID, which took `took_ms`.
    pub fn record(&mut self, answer: Answer, took_ms: u64) {
        let is_ancestor = self.ancestors.contains(&self.current);
        // The leader of an ancestor archived its history and then the earlier ones, unless it
        // failed in between. Many archives reject a file that they already have.
        let is_duplicate = answer == Answer::Rejected
            && !self.archive.is_readable
            && (is_ancestor || self.has_found_duplicate);
        self.has_found_duplicate |= is_duplicate;
        if answer == Answer::Rejected && !is_duplicate {
            self.missing.push(self.current);
        }
        // An earlier leader may have stopped in the middle of its skipped IDs, so they do not count
        // unless they are known to be in the archive.
        let is_repeated = is_ancestor || is_duplicate || self.archive.complete_to.is_some();
        if self.is_older() && is_repeated {
            self.repeated += 1;
            self.repeated_ms += took_ms;
            self.duplicates += usize::from(is_duplicate);
        }
    }

    /// Returns the IDs whose files the archive lacks and has rejected, highest first.
    pub fn missing(&self) -> &[u32] {
        &self.missing
    }

    /// Returns true if an earlier leader has probably archived the current ID.
    fn is_older(&self) -> bool {
        let parent = self.ancestors.last().copied();
        Some(self.current) <= self.archive.complete_to.or(parent)
    }

    fn may_repeat(&self) -> bool {
        let Archive { complete_to, is_readable, is_library } = self.archive;
        if complete_to.is_some() && !is_readable {
            return false;
        }
        let limit = if is_library { REJECTIONS_MAX } else { REPEATED_MAX };
        self.repeated < limit
            && self.duplicates < REJECTIONS_MAX
            && self.repeated_ms <= REPEATED_MS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::lsn::Lsn;

    /// Returns the offered IDs and the missing ones. `timelines` ends with the leader's own.
    fn pass(
        timelines: &[u32],
        archive: Archive,
        answer: impl Fn(u32) -> Answer,
    ) -> (Vec<u32>, Vec<u32>) {
        let (own, ancestors) = timelines.split_last().expect("the leader has a timeline");
        let history: Vec<Switch> =
            ancestors.iter().map(|timeline| Switch { timeline: *timeline, at: Lsn(8) }).collect();
        let (mut offers, mut offered) = (Offers::new(*own, &history, archive), Vec::new());
        while let Some(id) = offers.next_id() {
            offered.push(id);
            offers.record(answer(id), 500);
        }
        (offered, offers.missing().to_vec())
    }

    fn descending(highest: u32, lowest: u32) -> Vec<u32> {
        (lowest..=highest).rev().collect()
    }

    #[test]
    fn every_skipped_id_is_offered() {
        for is_library in [false, true] {
            let archive = Archive { is_library, ..Archive::default() };
            for timelines in [&[1, 500][..], &[1, 499, 500]] {
                let (offered, _) = pass(timelines, archive, |_| Answer::Accepted);
                assert_eq!(offered, descending(499, 2), "{timelines:?}");
            }
        }
    }

    /// The leader of timeline 300 failed after it had archived the histories down to 100.
    #[test]
    fn unfinished_work_of_earlier_leader_is_completed() {
        let known = Archive { complete_to: Some(1), ..Archive::default() };
        let readable = Archive { is_readable: true, ..Archive::default() };
        for (archive, present) in [(known, Answer::Rejected), (readable, Answer::Present)] {
            let answer = |id| if id >= 100 { present } else { Answer::Accepted };
            assert_eq!(pass(&[1, 300, 301], archive, answer), (descending(300, 2), Vec::new()));
        }
    }

    #[test]
    fn repeated_offers_are_limited() {
        let (aged, unknown): (Vec<u32>, _) = ((1..=500).collect(), Archive::default());
        let count = |archive, answer| pass(&aged, archive, |_| answer).0.len();
        assert_eq!(count(unknown, Answer::Accepted), REPEATED_MAX);
        assert_eq!(count(unknown, Answer::Rejected), REJECTIONS_MAX);
        assert_eq!(count(Archive { is_library: true, ..unknown }, Answer::Accepted), 8);
        let known = Archive { complete_to: Some(499), ..unknown };
        assert_eq!(count(known, Answer::Rejected), 0);
        assert_eq!(count(Archive { is_readable: true, ..known }, Answer::Present), REPEATED_MAX);
    }

    #[test]
    fn completeness_of_another_history_is_ignored() {
        let archive = Archive { complete_to: Some(4), ..Archive::default() };
        assert_eq!(pass(&[1, 2, 5], archive, |_| Answer::Accepted).0, [4, 3, 2]);
    }

    #[test]
    fn rejected_skipped_ids_are_missing_and_end_the_pass() {
        let rejected = pass(&[1, 500], Archive::default(), |_| Answer::Rejected);
        assert_eq!(rejected, (descending(499, 492), descending(499, 492)));
    }
}
