//! Describes the diverged WAL that a member has saved, and decides when it expires.
use std::cmp::Reverse;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// The number of days after which a save without an acknowledged commit is deleted.
pub const EXPIRY_DAYS: u64 = 7;
/// The most such saves that a member keeps (P12).
const EXPIRING_MAX: usize = 5;
/// The most saves that a member reports.
const REPORTED_MAX: usize = 16;

/// One directory of saved WAL. The directory stores this value, and the member reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedWal {
    /// The directory on the member's host.
    pub path: String,
    pub system_identifier: String,
    /// The newest timeline of the WAL.
    pub timeline: u32,
    /// The end of the WAL that the cluster still has, or `None` if it is unknown.
    pub fork: Option<Switch>,
    /// Whether the cluster has another timeline with the same ID.
    pub has_twin: bool,
    /// Whether the member wrote the WAL, so that no other copy can be longer.
    pub was_primary: bool,
    /// The commits after the fork, or `None` if they could not be counted.
    pub commits: Option<Commits>,
    /// The size of the segments.
    pub bytes: u64,
    /// The time of the save in seconds since the Unix epoch.
    pub saved_at: u64,
    /// Whether a client may have seen one of the commits acknowledged.
    pub may_be_acknowledged: bool,
    /// False until all files are durable. The member's data is not replaced before that.
    pub is_complete: bool,
}

/// The commits and prepared transactions in some WAL, without Surus's own test commits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commits {
    pub count: u64,
    /// The LSN at which the last of their records begins.
    pub last: Lsn,
    /// The times of the first and the last commit, or `None` if all are only prepared.
    pub period: Option<[Timestamp; 2]>,
}

impl SavedWal {
    /// Returns the last component of the path, which identifies the save on its member.
    pub fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    /// Returns true if only the operator may delete the save (P4).
    pub fn is_permanent(&self) -> bool {
        self.is_complete && self.may_be_acknowledged
    }
}

/// Returns the saves to delete, and those to report with the permanent and the newest ones first.
/// `now` is in seconds since the Unix epoch.
pub fn expire(mut saves: Vec<SavedWal>, now: u64) -> (Vec<SavedWal>, Vec<SavedWal>) {
    saves.sort_by_key(|it| Reverse((it.is_permanent(), it.saved_at)));
    let (mut expired, mut reported, mut expiring) = (Vec::new(), Vec::new(), 0);
    for save in saves {
        expiring += usize::from(!save.is_permanent());
        let is_old = now.saturating_sub(save.saved_at) >= EXPIRY_DAYS * 86_400;
        if !save.is_permanent() && (is_old || expiring > EXPIRING_MAX) {
            expired.push(save);
        } else if save.is_complete && reported.len() < REPORTED_MAX {
            reported.push(save);
        }
    }
    (expired, reported)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400;

    fn saved(day: u64, may_be_acknowledged: bool) -> SavedWal {
        let saved_at = day * DAY;
        SavedWal { saved_at, may_be_acknowledged, is_complete: true, ..SavedWal::default() }
    }

    fn days(saves: Vec<SavedWal>, today: u64) -> [Vec<u64>; 2] {
        let (expired, reported) = expire(saves, today * DAY);
        [expired, reported].map(|saves| saves.iter().map(|it| it.saved_at / DAY).collect())
    }

    /// Promise P4.
    #[test]
    fn acknowledged_commits_never_expire() {
        let saves = vec![saved(0, true), saved(993, false), saved(994, false)];
        assert_eq!(days(saves, 1_000), [vec![993], vec![0, 994]]);
        assert!(days(vec![saved(0, true); 99], 1_000)[0].is_empty());
    }

    #[test]
    fn only_newest_of_other_saves_are_kept() {
        let saves = (1..=7).map(|day| saved(day, day == 1)).collect();
        assert_eq!(days(saves, 7), [vec![2], vec![1, 7, 6, 5, 4, 3]]);
    }

    #[test]
    fn incomplete_save_is_not_reported_and_expires() {
        let save = SavedWal { is_complete: false, ..saved(1, true) };
        assert!(days(vec![save.clone()], 2).concat().is_empty());
        assert_eq!(days(vec![save], 8), [vec![1], vec![]]);
    }

    /// A host must keep reading the saves of earlier versions.
    #[test]
    fn record_of_0_11_0_is_read() {
        let text = r#"{"path":"/d.saved-wal/a","system_identifier":"7","timeline":1,
            "fork":{"timeline":1,"at":9},"has_twin":false,"was_primary":true,
            "commits":{"count":2,"last":99},"bytes":5,"saved_at":3,"may_be_acknowledged":true,
            "is_complete":true}"#;
        let save: SavedWal = serde_json::from_str(text).expect("the record is valid");
        assert!(save.is_permanent() && save.name() == "a");
    }
}
