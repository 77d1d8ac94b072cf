//! Describes WAL that a leader wrote and its successor lacks. In asynchronous mode this WAL can
//! contain acknowledged commits.
//!
//! The new leader's timeline history contains the point of divergence. The former leader's end of
//! WAL is determined in two steps: first from its last report, which is older than its last commit,
//! and then from its data as soon as that is available again.
use std::fmt;

use serde::{Deserialize, Serialize};

use super::timelines::Timelines;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::{Lineage, Switch, timeline_collision};

/// Tolerance of one WAL page. A reported LSN may be inside a record, which a crash discards.
const PAGE_BYTES: u64 = 8192;

/// The WAL lost in one leader change, as far as it is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Loss {
    /// Wall-clock time at which the loss was detected, in ISO 8601.
    pub at: String,
    /// Timeline and LSN at which the two histories diverge.
    pub left: Switch,
    /// Bytes of WAL after the point of divergence.
    pub bytes: u64,
    /// The member data in which the loss was measured. `None` means that the loss was estimated
    /// from the former leader's last report and may be larger.
    pub found: Option<Found>,
}

/// The lost commits found in the data of a member that has returned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Found {
    pub member: String,
    /// Number of commits in the WAL that the leader lacks.
    pub commits: u64,
}

impl Loss {
    /// Returns true if `self` describes the same loss more precisely than `known`.
    pub fn adds_to(&self, known: &Loss) -> bool {
        match (&self.found, &known.found) {
            (Some(own), Some(other)) => own.commits > other.commits,
            (Some(_), None) => self.bytes.saturating_add(PAGE_BYTES) >= known.bytes,
            (None, Some(_)) => false,
            (None, None) => self.bytes > known.bytes,
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (bytes, Switch { timeline, at }) = (self.bytes, self.left);
        match &self.found {
            Some(Found { member, commits }) => write!(
                f,
                "the new leader lacks {commits} of {member}'s commits: {bytes} bytes of WAL after \
                 {at} on timeline {timeline}"
            ),
            None => write!(
                f,
                "the new leader lacks at least {bytes} bytes of WAL after {at} on timeline \
                 {timeline}, according to the previous leader's last report"
            ),
        }
    }
}

/// Returns the point at which the WAL of a server on `timeline` diverges from the leader's WAL.
/// `ours` is the history of that timeline, or `None` if the history file is missing. The leader may
/// have a different timeline with the same ID. Such a collision is detected from the histories or
/// indicated by `is_another`, as for a second primary.
///
/// Returns `None` if the leader itself is behind.
pub fn divergence_point(
    timeline: u32,
    ours: Option<&[Switch]>,
    leader: &Lineage,
    is_another: bool,
) -> Option<Switch> {
    let passed = leader.history.iter().any(|switch| switch.timeline == timeline);
    let is_another = is_another || passed && timeline_collision(timeline, ours, leader).is_some();
    // The first timeline has no parent, and the history of a later one may be missing. In both
    // cases the leader's switch point on that timeline is used.
    let parent = ours.filter(|_| is_another).and_then(|ours| last_common_switch(ours, leader));
    if parent.is_none() && timeline >= leader.timeline {
        return None;
    }
    let mut known = Timelines::default();
    let end = parent.unwrap_or_else(|| {
        known.record(timeline, ours.unwrap_or_default());
        Switch { timeline, at: Lsn(u64::MAX) }
    });
    known.record(leader.timeline, &leader.history);
    let (timeline, at) = known.shared_position(end.timeline, end.at)?;
    Some(Switch { timeline, at })
}

/// Returns the end of the WAL that a server can share with a leader that has no part of the
/// server's timeline. This is the server's first switch point that the leader does not have, or
/// else the switch point on its parent timeline.
fn last_common_switch(ours: &[Switch], leader: &Lineage) -> Option<Switch> {
    let first = ours.iter().find(|switch| !leader.history.contains(switch));
    first.or(ours.last()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn switch_points(switches: &[(u32, u64)]) -> Vec<Switch> {
        switches.iter().map(|(timeline, at)| Switch { timeline: *timeline, at: Lsn(*at) }).collect()
    }

    /// Timeline 3 branched off timeline 1 at 700. An earlier leader that started timeline 2 without
    /// a standby diverged at its own switch point on timeline 1.
    #[test]
    fn histories_diverge_where_leader_left_common_timeline() {
        let leader =
            Lineage { timeline: 3, history: switch_points(&[(1, 700)]), ..Lineage::default() };
        let parts = |timeline, ours: &[(u32, u64)]| {
            divergence_point(timeline, Some(&switch_points(ours)), &leader, false)
        };
        assert_eq!(parts(1, &[]), Some(switch_points(&[(1, 700)])[0]));
        assert_eq!(parts(2, &[(1, 650)]), Some(switch_points(&[(1, 650)])[0]));
        assert_eq!(parts(2, &[(1, 750)]), Some(switch_points(&[(1, 700)])[0]));
        assert_eq!(
            (parts(3, &[(1, 700)]), parts(4, &[(1, 700)])),
            (None, None),
            "the leader lacks nothing"
        );
        assert_eq!(
            divergence_point(1, None, &leader, false),
            parts(1, &[]),
            "timeline 1 has no history"
        );
    }

    /// Counting only the WAL after the end of the leader's timeline could report no loss at all.
    #[test]
    fn all_wal_of_second_primary_counts_as_lost() {
        let history = switch_points(&[(1, 700), (2, 900)]);
        let leader = Lineage { timeline: 3, history, ..Lineage::default() };
        let parts = |began, is_another| {
            divergence_point(2, Some(&switch_points(&[(1, began)])), &leader, is_another)
        };
        assert_eq!(
            parts(700, false),
            Some(switch_points(&[(2, 900)])[0]),
            "the server is on the leader's timeline 2"
        );
        assert_eq!(parts(700, true), Some(switch_points(&[(1, 700)])[0]));
        assert_eq!(
            parts(600, false),
            Some(switch_points(&[(1, 600)])[0]),
            "their histories differ"
        );
        let leader =
            Lineage { timeline: 2, history: switch_points(&[(1, 700)]), ..Lineage::default() };
        let parts = |is_another| {
            divergence_point(2, Some(&switch_points(&[(1, 700)])), &leader, is_another)
        };
        assert_eq!((parts(false), parts(true)), (None, Some(switch_points(&[(1, 700)])[0])));
    }

    /// The first timeline has no parent to count from, but the loss must still be reported (P2).
    #[test]
    fn second_primary_on_timeline_1_loses_wal_after_switch_point() {
        let leader =
            Lineage { timeline: 2, history: switch_points(&[(1, 700)]), ..Lineage::default() };
        let rest = Some(switch_points(&[(1, 700)])[0]);
        assert_eq!(divergence_point(1, None, &leader, true), rest);
        assert_eq!(divergence_point(1, Some(&[]), &leader, true), rest);
        let leader = Lineage { timeline: 1, ..Lineage::default() };
        assert_eq!(
            divergence_point(1, None, &leader, true),
            None,
            "the point of divergence is unknown"
        );
    }

    #[test]
    fn loss_message_depends_on_source_of_evidence() {
        let found = Some(Found { member: "n1".into(), commits: 3 });
        let loss = |bytes, found| {
            Loss { at: String::new(), left: switch_points(&[(1, 0x500_0000)])[0], bytes, found }
                .to_string()
        };
        assert_eq!(
            loss(312, found),
            "the new leader lacks 3 of n1's commits: 312 bytes of WAL after 0/5000000 on timeline \
             1"
        );
        assert!(loss(96, None).starts_with("the new leader lacks at least 96 bytes of WAL after"));
    }

    #[test]
    fn measured_or_larger_loss_supersedes_recorded_loss() {
        let loss = |bytes, commits: Option<u64>| {
            let found = commits.map(|commits| Found { member: String::new(), commits });
            Loss { at: String::new(), left: switch_points(&[(1, 7)])[0], bytes, found }
        };
        let adds = |new: Loss, known: Loss| new.adds_to(&known);
        assert!(adds(loss(9, None), loss(8, None)) && !adds(loss(8, None), loss(8, None)));
        assert!(adds(loss(8, Some(0)), loss(100, None)), "a partial record was discarded");
        assert!(
            !adds(loss(8, Some(1)), loss(90_000, None)),
            "measured on a replica that had less WAL"
        );
        assert!(!adds(loss(90_000, None), loss(8, Some(0))));
        assert!(
            adds(loss(9, Some(2)), loss(8, Some(1))) && !adds(loss(9, Some(1)), loss(8, Some(1)))
        );
    }
}
