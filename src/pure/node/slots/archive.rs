//! Decides about the slot that retains the WAL which is not archived yet (P13).
//!
//! Every replica that may become the primary has the slot. A primary keeps it only until it has
//! archived the WAL that it has inherited, because `.ready` files retain its own WAL.
use super::{Node, Slots, find_slot};
use crate::cluster::slots::Step;
use crate::postgres::slot::ARCHIVE_SLOT;
use crate::postgres::wal::archiving::progress::Progress;
use crate::postgres::wal::lsn::Lsn;

impl Slots {
    /// Adds the [`ARCHIVE_SLOT`]. `begin_of` returns the LSN of a segment's number, given the size
    /// of a segment.
    pub fn with_archive_slot(
        mut self,
        node: Node<'_>,
        progress: &Progress,
        begin_of: impl Fn(u64, u64) -> Lsn,
    ) -> Slots {
        let (sql, name) = (node.sql, ARCHIVE_SLOT.to_owned());
        let own = find_slot(&sql.slots, ARCHIVE_SLOT).filter(|slot| slot.physical);
        let is_usable = own.is_some_and(|slot| !slot.lost && slot.restart_lsn > Lsn(0));
        let backlog = progress.backlog().filter(|backlog| match sql.in_recovery {
            true => !node.never_leads || node.holds_lease,
            false => is_usable && backlog.next.timeline < sql.timeline,
        });
        let Some(backlog) = backlog else {
            self.idle.extend(own.map(|_| name));
            return self;
        };
        let end = if sql.in_recovery { sql.replay_lsn } else { sql.flush_lsn };
        let to = begin_of(backlog.next.number, backlog.segment_bytes).min(end);
        // After a promotion, the earlier primary's position may be beyond the fork.
        let is_current = node.holds_lease.then_some(sql.timeline)
            <= progress.primary.map(|primary| primary.timeline);
        let step = match own {
            None => Some(Step::Make),
            Some(_) if !is_usable => Some(Step::Remake),
            Some(slot) => (is_current && to > slot.restart_lsn).then_some(Step::Advance(to)),
        };
        self.steps.extend(step.map(|step| (name.clone(), step)));
        self.kept.push(name);
        self
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::cluster::facts::sql::{Slot, SqlFacts};
    use crate::cluster::state::ClusterState;
    use crate::config::Dynamic;
    use crate::postgres::wal::archiving::progress::{Backlog, PrimaryReport};
    use crate::postgres::wal::archiving::segments::SegmentId;

    /// Returns what happens to a slot `at` an LSN. The server is on timeline 2, and its WAL ends at
    /// 900. `report` has the primary's timeline, and the timeline and number of its next segment.
    fn decide(is_primary: bool, at: Option<u64>, report: Option<(u32, u32, u64)>) -> String {
        let slot = |at| Slot {
            name: ARCHIVE_SLOT.into(),
            physical: true,
            restart_lsn: Lsn(at),
            ..Slot::default()
        };
        let sql = SqlFacts {
            in_recovery: !is_primary,
            timeline: 2,
            replay_lsn: Lsn(900),
            flush_lsn: Lsn(900),
            slots: Vec::from_iter(at.map(slot)),
            ..SqlFacts::default()
        };
        let mut progress = Progress::default();
        progress.primary = report.map(|(reporter, timeline, number)| {
            let next = SegmentId { timeline, number };
            let backlog = Some(Backlog { next, segment_bytes: 100, ..Backlog::default() });
            PrimaryReport { timeline: reporter, began_at: 0, backlog }
        });
        let node = Node {
            own: 1,
            cluster: &ClusterState::default(),
            heard: &BTreeMap::new(),
            silent: &BTreeSet::new(),
            holds_lease: is_primary,
            dynamic: &Dynamic::from_value(None),
            sql: &sql,
            never_leads: false,
        };
        let slots = Slots::default().with_archive_slot(node, &progress, |at, size| Lsn(at * size));
        match slots.steps.first() {
            Some((_, Step::Advance(to))) => to.0.to_string(),
            Some((_, step)) => format!("{step:?}"),
            None => String::from(if slots.idle.is_empty() { "" } else { "drop" }),
        }
    }

    #[test]
    fn slot_of_replica_follows_the_archiver() {
        assert_eq!(decide(false, None, None), "", "the cluster does not archive");
        assert_eq!(decide(false, Some(100), None), "drop");
        assert_eq!(decide(false, None, Some((2, 2, 5))), "Make");
        assert_eq!(decide(false, Some(0), Some((2, 2, 5))), "Remake");
        assert_eq!(decide(false, Some(100), Some((2, 1, 3))), "300");
        assert_eq!(decide(false, Some(100), Some((2, 2, 12))), "900");
    }

    #[test]
    fn primary_keeps_slot_only_for_inherited_wal() {
        assert_eq!(decide(true, Some(100), Some((1, 1, 7))), "", "it has not reported yet");
        assert_eq!(decide(true, Some(100), Some((2, 1, 3))), "300");
        assert_eq!(decide(true, Some(100), Some((2, 2, 5))), "drop");
        assert_eq!(decide(true, None, Some((2, 1, 3))), "", "the slot was released");
    }
}
