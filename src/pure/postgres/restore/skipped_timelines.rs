//! Finds the timelines that an archive has beyond a missing history file.
//!
//! PostgreSQL's search for the latest timeline ends at the first ID without a history file. A
//! promotion can skip IDs, and pg_receivewal fetches only the histories of the timelines that it
//! streams. A recovery from such an archive would succeed without the later commits. The search
//! also reads pg_wal, so placeholders there lead it across the gap.
use super::ancestry;
use super::backup::Backup;
use crate::postgres::wal::timeline_history;

/// The number of consecutive missing history files across which a later timeline is found.
pub const GAP_MAX: u32 = 32;

/// The files that pg_wal needs, so that recovery finds the latest timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bridge {
    /// The IDs that need a placeholder.
    pub skipped: Vec<u32>,
    pub timeline: u32,
    /// The history file of `timeline`. A start removes placeholders that no real history follows.
    pub history: String,
}

/// The state of a search through the archive's history files, in ascending order.
pub struct Search {
    backup: Backup,
    last_found: u32,
    last_requested: u32,
    missing: Vec<u32>,
    bridge: Option<Bridge>,
}

impl Search {
    pub fn new(backup: Backup) -> Search {
        let own = backup.timeline;
        Search { backup, last_found: own, last_requested: own, missing: Vec::new(), bridge: None }
    }

    /// Returns the timeline whose history to request, or `None` if the search has ended.
    pub fn candidate(&self) -> Option<u32> {
        self.last_requested.checked_add(1).filter(|next| next - self.last_found <= GAP_MAX + 1)
    }

    /// Records the archive's history file of `timeline`, if it has one.
    ///
    /// A timeline that does not descend from the backup belongs to another history, and would make
    /// a recovery fail that succeeds without it.
    pub fn record(&mut self, timeline: u32, history: Option<String>) {
        self.last_requested = timeline;
        let Some(history) = history else { return self.missing.push(timeline) };
        self.last_found = timeline;
        let switches = timeline_history::parse(&history).unwrap_or_default();
        if !self.missing.is_empty() && ancestry::check(&self.backup, timeline, &switches).is_ok() {
            self.bridge = Some(Bridge { skipped: self.missing.clone(), timeline, history });
        }
    }

    /// Returns `None` if PostgreSQL's own search finds every timeline of the backup.
    pub fn result(self) -> Option<Bridge> {
        self.bridge
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::lsn::Lsn;

    /// `archive` has each timeline with the LSN at which it leaves the backup's timeline.
    fn bridged(archive: &[(u32, u32)]) -> Option<(Vec<u32>, u32)> {
        let mut search =
            Search::new(Backup { timeline: 1, checkpoint: Lsn(0x20), ..Backup::default() });
        while let Some(timeline) = search.candidate() {
            let found = archive.iter().find(|(number, _)| *number == timeline);
            search.record(timeline, found.map(|(_, at)| format!("1\t0/{at}\tpromoted\n")));
        }
        search.result().map(|bridge| (bridge.skipped, bridge.timeline))
    }

    #[test]
    fn every_gap_before_latest_timeline_is_bridged() {
        assert_eq!(bridged(&[(3, 50)]), Some((vec![2], 3)));
        assert_eq!(bridged(&[(2, 50), (4, 50), (7, 50), (8, 50)]), Some((vec![3, 5, 6], 8)));
        assert_eq!(bridged(&[(2 + GAP_MAX, 50)]).map(|it| it.1), Some(2 + GAP_MAX));
    }

    #[test]
    fn complete_archive_and_other_history_need_no_bridge() {
        assert_eq!([bridged(&[]), bridged(&[(2, 50), (3, 50)])], [None, None]);
        assert_eq!(bridged(&[(3, 10)]), None, "the timeline began before the backup");
    }
}
