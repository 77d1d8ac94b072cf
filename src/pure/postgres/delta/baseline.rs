//! Decides whether a delta copy may compare pages by their LSNs.
//!
//! A replayed page differs from its original in hint bits and unused space, so comparing contents
//! would fetch most of a healthy replica. Two pages with the same location and LSN were last
//! changed by the same WAL record, provided that both servers have the same WAL history.
use serde::{Deserialize, Serialize};

use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// The state of the local data before the first attempt of a delta copy changed it. The daemon
/// stores this value durably, because the copier removes `pg_control` and the local WAL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    /// The system identifier in decimal digits.
    pub system_identifier: String,
    /// The catalog version in decimal digits.
    pub catalog_version: String,
    pub checksums: bool,
    pub wal_log_hints: bool,
    /// The timeline on which the local WAL ends.
    pub timeline: u32,
    /// The contents of that timeline's local history file; empty on timeline 1.
    pub history: Vec<Switch>,
    /// The end of the local WAL. No local page contains a later change.
    pub wal_end: Lsn,
    /// The redo LSN of the last local checkpoint. Pages with an older LSN were flushed completely.
    pub bound: Lsn,
}

/// The corresponding facts about the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceFacts {
    pub system_identifier: String,
    pub catalog_version: String,
    pub checksums: bool,
    pub wal_log_hints: bool,
    /// The timeline of the source's latest checkpoint, or of the backup's start.
    pub timeline: u32,
    /// The contents of that timeline's history file.
    pub history: Vec<Switch>,
}

impl Baseline {
    /// Returns true if the local data is an earlier state of the source's data, and if both servers
    /// advance a page's LSN when they mark the page all-visible.
    pub fn is_ancestor_of(&self, source: &SourceFacts) -> bool {
        let is_same_cluster = self.system_identifier == source.system_identifier
            && self.catalog_version == source.catalog_version
            && self.checksums == source.checksums;
        let logs_hints = self.checksums || self.wal_log_hints && source.wal_log_hints;
        is_same_cluster && logs_hints && self.ends_on_history_of(source)
    }

    fn ends_on_history_of(&self, source: &SourceFacts) -> bool {
        match source.history.strip_prefix(self.history.as_slice()) {
            Some([]) => source.timeline == self.timeline,
            Some([next, ..]) => next.timeline == self.timeline && self.wal_end <= next.at,
            None => false,
        }
    }

    /// Returns the LSN below which pages are compared by LSN in a backup that starts at `start`, or
    /// `None` if all pages must be compared by hash.
    pub fn bound_for(&self, source: &SourceFacts, start: Lsn) -> Option<Lsn> {
        (self.is_ancestor_of(source) && self.wal_end <= start).then_some(self.bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(switches: &[(u32, u64)]) -> Vec<Switch> {
        switches.iter().map(|&(timeline, at)| Switch { timeline, at: Lsn(at) }).collect()
    }

    fn local() -> Baseline {
        Baseline {
            system_identifier: "7".into(),
            catalog_version: "1".into(),
            checksums: false,
            wal_log_hints: true,
            timeline: 2,
            history: history(&[(1, 10)]),
            wal_end: Lsn(50),
            bound: Lsn(40),
        }
    }

    fn source(timeline: u32, switches: &[(u32, u64)]) -> SourceFacts {
        SourceFacts {
            system_identifier: "7".into(),
            catalog_version: "1".into(),
            checksums: false,
            wal_log_hints: true,
            timeline,
            history: history(switches),
        }
    }

    /// Spec: CPY-7.
    #[test]
    fn local_wal_must_end_on_the_history_of_the_source() {
        assert!(local().is_ancestor_of(&source(2, &[(1, 10)])));
        assert!(local().is_ancestor_of(&source(4, &[(1, 10), (2, 50)])));
        assert!(!local().is_ancestor_of(&source(3, &[(1, 10), (2, 49)])));
        assert!(!local().is_ancestor_of(&source(2, &[(1, 11)])));
        assert!(!local().is_ancestor_of(&source(3, &[(1, 10)])));
        assert!(!local().is_ancestor_of(&source(1, &[])));
    }

    /// Spec: CPY-7.
    #[test]
    fn bound_requires_the_same_cluster_logged_hints_and_a_later_start() {
        let same = || source(2, &[(1, 10)]);
        assert_eq!(local().bound_for(&same(), Lsn(50)), Some(Lsn(40)));
        assert_eq!(local().bound_for(&same(), Lsn(49)), None);
        for other in [
            SourceFacts { system_identifier: "8".into(), ..same() },
            SourceFacts { catalog_version: "2".into(), ..same() },
            SourceFacts { checksums: true, ..same() },
            SourceFacts { wal_log_hints: false, ..same() },
        ] {
            assert_eq!(local().bound_for(&other, Lsn(50)), None, "{other:?}");
        }
        assert_eq!(Baseline { wal_log_hints: false, ..local() }.bound_for(&same(), Lsn(50)), None);
    }
}
