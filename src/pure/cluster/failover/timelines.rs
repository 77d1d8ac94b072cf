//! Records the parent and the switch point of each timeline, as read from its history file.
//!
//! Timeline IDs are reserved and may be skipped, so an ID alone implies nothing about ancestry. An
//! LSN is meaningful only within its timeline history: WAL that a deposed leader wrote after the
//! switch point is not progress.
use std::collections::BTreeMap;

use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

const TIMELINES_MAX: usize = 10_000;
/// Number of switch points in an abbreviated timeline history.
const ABBREVIATED_SWITCHES: usize = 16;

/// The parent and the switch point of every timeline that a leader of this cluster started or had
/// as an ancestor.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Timelines {
    began: BTreeMap<u32, Switch>,
}

impl From<BTreeMap<u32, Switch>> for Timelines {
    fn from(began: BTreeMap<u32, Switch>) -> Timelines {
        Timelines { began }
    }
}

impl Timelines {
    pub fn is_empty(&self) -> bool {
        self.began.is_empty()
    }

    /// Returns the parent and the switch point of each timeline.
    pub(crate) fn by_id(&self) -> &BTreeMap<u32, Switch> {
        &self.began
    }

    /// Forgets all timelines.
    pub(crate) fn clear(&mut self) {
        self.began.clear();
    }

    /// Returns the newest timeline that is known to have started, or `None` if none is recorded.
    pub fn newest(&self) -> Option<u32> {
        self.began.last_key_value().map(|(timeline, _)| *timeline)
    }

    /// Returns the parent and switch point of `timeline`, if it is in a known leader's history.
    pub fn began(&self, timeline: u32) -> Option<Switch> {
        self.began.get(&timeline).copied()
    }

    /// Returns true if some recorded timeline began at this switch point.
    pub(crate) fn contains(&self, switch: Switch) -> bool {
        self.began.values().any(|known| *known == switch)
    }

    /// Returns true if a known leader started a timeline strictly between `older` and `newer`.
    pub fn began_between(&self, older: u32, newer: u32) -> bool {
        self.began.keys().any(|timeline| older < *timeline && *timeline < newer)
    }

    /// Returns the switch point of the first known timeline from `from` up to, but excluding, `to`.
    pub(crate) fn first_between(&self, from: u32, to: u32) -> Option<Switch> {
        self.began.range(from..).next().filter(|(timeline, _)| **timeline < to).map(|(_, at)| *at)
    }

    /// Records the switch points, oldest first, from the history file of `timeline`.
    pub fn record(&mut self, timeline: u32, switch_points: &[Switch]) {
        let next = switch_points.iter().skip(1).map(|switch| switch.timeline).chain([timeline]);
        self.began.extend(next.zip(switch_points.iter().copied()));
        while self.began.len() > TIMELINES_MAX {
            self.began.pop_first();
        }
    }

    /// Returns the part of a server's WAL that belongs to the history of the newest timeline: the
    /// timeline on which the two histories diverge, and the last shared LSN on it. Returns `None`
    /// if the switch point of the server's timeline is not recorded.
    pub fn shared_position(&self, timeline: u32, position: Lsn) -> Option<(u32, Lsn)> {
        let Some(newest) = self.newest().filter(|newest| timeline < *newest) else {
            return Some((timeline, position));
        };
        let switch_points = self.switch_points(newest);
        let (mut on, mut end) = (timeline, position);
        loop {
            if let Some(left) = switch_points.iter().find(|switch| switch.timeline == on) {
                return Some((on, end.min(left.at)));
            }
            let Some(began) = self.began.get(&on).filter(|began| began.timeline < on) else {
                break;
            };
            (on, end) = (began.timeline, end.min(began.at));
        }
        // A timeline older than all recorded ones ended before the first recorded switch point.
        let first = switch_points.last().filter(|first| on < first.timeline)?;
        Some((on, end.min(first.at)))
    }

    /// Removes the older switch points of a history if [`Timelines::expand`] restores them.
    /// A history grows with every promotion, and the journal keeps a hundred copies of it.
    pub fn abbreviate(&self, history: Vec<Switch>) -> Vec<Switch> {
        let recent = &history[history.len().saturating_sub(ABBREVIATED_SWITCHES)..];
        if self.expand(recent.to_vec()) == history { recent.to_vec() } else { history }
    }

    /// Restores a timeline history that [`Timelines::abbreviate`] returned.
    pub fn expand(&self, history: Vec<Switch>) -> Vec<Switch> {
        if history.len() != ABBREVIATED_SWITCHES {
            return history;
        }
        self.switch_points(history[0].timeline).into_iter().rev().chain(history).collect()
    }

    /// Returns the recorded history of `timeline`, oldest switch first.
    pub(crate) fn history_of(&self, timeline: u32) -> Vec<Switch> {
        self.switch_points(timeline).into_iter().rev().collect()
    }

    /// Returns the recorded switch points in the history of `timeline`, newest first.
    fn switch_points(&self, timeline: u32) -> Vec<Switch> {
        let before = |switch: &Switch| {
            self.began
                .get(&switch.timeline)
                .copied()
                .filter(|older| older.timeline < switch.timeline)
        };
        std::iter::successors(self.began.get(&timeline).copied(), before).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn switch_points(switches: &[(u32, u64)]) -> Vec<Switch> {
        switches.iter().map(|(timeline, at)| Switch { timeline: *timeline, at: Lsn(*at) }).collect()
    }

    #[test]
    fn history_is_abbreviated_only_if_it_can_be_restored() {
        let switch = |timeline| Switch { timeline, at: Lsn(u64::from(timeline) * 100) };
        let mut timelines = Timelines::default();
        for newest in 2..=100 {
            let history: Vec<Switch> = (1..newest).map(switch).collect();
            assert_eq!(Timelines::default().abbreviate(history.clone()), history);
            let short = timelines.abbreviate(history.clone());
            assert!(short.len() <= ABBREVIATED_SWITCHES && short.last() == history.last());
            assert_eq!(timelines.expand(short.clone()), history);
            timelines.record(newest, &history);
            assert_eq!(timelines.expand(short), history, "the proposal may be repeated");
        }
    }

    /// Timelines 3 and 4 were reserved for leaders that failed. Timeline 5 branched off timeline 2,
    /// and later so did timeline 6.
    #[test]
    fn position_is_capped_at_newest_history() {
        let mut known = Timelines::default();
        assert_eq!(known.shared_position(2, Lsn(900)), Some((2, Lsn(900))), "nothing is recorded");
        known.record(5, &switch_points(&[(1, 100), (2, 500)]));
        let shared_position = |known: &Timelines, on, at| {
            known.shared_position(on, Lsn(at)).map(|(on, at)| (on, at.0))
        };
        assert_eq!(
            shared_position(&known, 2, 900),
            Some((2, 500)),
            "abandoned WAL on the parent timeline"
        );
        assert_eq!(shared_position(&known, 2, 400), Some((2, 400)));
        assert_eq!(shared_position(&known, 1, 900), Some((1, 100)));
        assert_eq!(shared_position(&known, 5, 900), Some((5, 900)));
        assert_eq!(shared_position(&known, 4, 900), None, "the switch point is unknown");
        known.record(6, &switch_points(&[(1, 100), (2, 600)]));
        assert_eq!(
            shared_position(&known, 5, 900),
            Some((2, 500)),
            "an abandoned timeline is capped at its switch point"
        );
        assert_eq!(
            shared_position(&known, 5, 300),
            Some((2, 300)),
            "the server had not reached the switch point"
        );
        assert_eq!(shared_position(&known, 2, 900), Some((2, 600)));
        assert!(known.began_between(2, 6) && known.began_between(4, 6));
        assert!(!known.began_between(2, 5) && !known.began_between(5, 6));
        assert_eq!((known.began(6), known.began(4)), (Some(switch_points(&[(2, 600)])[0]), None));
    }

    #[test]
    fn timeline_before_first_record_is_capped_at_first_switch() {
        let mut known = Timelines::default();
        known.record(9, &switch_points(&[(7, 300)]));
        assert_eq!(known.shared_position(3, Lsn(900)), Some((3, Lsn(300))));
        assert_eq!(known.shared_position(3, Lsn(200)), Some((3, Lsn(200))));
        assert_eq!(known.shared_position(8, Lsn(900)), None);
        known.record(5, &switch_points(&[(5, 100)]));
        assert_eq!(
            known.shared_position(5, Lsn(900)),
            Some((5, Lsn(300))),
            "a timeline recorded as its own parent"
        );
    }

    #[test]
    fn oldest_timelines_are_evicted_at_limit() {
        let mut known = Timelines::default();
        assert!(known.is_empty());
        let switches: Vec<Switch> =
            (1..=10_001).map(|timeline| Switch { timeline, at: Lsn(timeline.into()) }).collect();
        known.record(10_002, &switches);
        assert_eq!((known.began.len(), known.newest()), (TIMELINES_MAX, Some(10_002)));
        assert!(!known.is_empty());
    }
}
