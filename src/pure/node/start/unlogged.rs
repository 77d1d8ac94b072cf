//! Decides whether a former primary gets back the unlogged relations of its last clean shutdown.
//!
//! Their files match only the catalogs of the shutdown checkpoint. Another primary may since have
//! emptied a table, or have created an index on it.
use core::ops::RangeInclusive;

use crate::postgres::format::controldata::Control;
use crate::postgres::wal::lsn::Lsn;

/// More than a checkpoint record and a page header, but less than any change of a catalog.
const CHECKPOINT_BYTES_MAX: u64 = 256;

/// The origin of the kept files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    /// A shutdown with its checkpoint at this LSN.
    AtCheckpoint(Lsn),
    /// A major upgrade by a version before 0.11.0. No other server has WAL for the upgraded data.
    ByUpgrade,
    /// The record of the origin is damaged.
    Unknown,
}

/// What becomes of the kept files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    Discard,
    Restore,
    /// Restore the files if the next timeline begins in this range, and discard them otherwise. The
    /// switch point is not known earlier, because a promotion still replays the archive.
    RestoreIfSwitchIn(RangeInclusive<Lsn>),
}

/// Returns true if the files must be kept before a stopped server starts as a standby. A server
/// that `follows` another one replays later WAL.
pub fn must_keep(control: &Control, follows: bool) -> bool {
    !follows && control.state == "shut down"
}

impl Kept {
    /// Decides for a server with this control file, which `follows` another server or not.
    pub fn fate(self, control: &Control, follows: bool) -> Fate {
        match self {
            _ if follows || control.state == "in production" => Fate::Discard,
            Kept::Unknown => Fate::Discard,
            Kept::ByUpgrade => Fate::Restore,
            Kept::AtCheckpoint(Lsn(at)) => {
                let after = |bytes| Lsn(at.saturating_add(bytes));
                Fate::RestoreIfSwitchIn(after(1)..=after(CHECKPOINT_BYTES_MAX))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn control(state: &str) -> Control {
        Control { state: state.into(), ..Control::default() }
    }

    #[test]
    fn only_a_cleanly_stopped_primary_keeps_its_files() {
        assert!(must_keep(&control("shut down"), false) && !must_keep(&control("shut down"), true));
        for state in ["in production", "shut down in recovery", "in archive recovery"] {
            assert!(!must_keep(&control(state), false), "{state}");
        }
    }

    #[test]
    fn files_are_restored_only_without_later_wal() {
        let (kept, standby) = (Kept::AtCheckpoint(Lsn(1000)), control("in archive recovery"));
        assert_eq!(kept.fate(&standby, false), Fate::RestoreIfSwitchIn(Lsn(1001)..=Lsn(1256)));
        assert_eq!(Kept::ByUpgrade.fate(&standby, false), Fate::Restore);
        assert_eq!(Kept::Unknown.fate(&standby, false), Fate::Discard);
        for kept in [kept, Kept::ByUpgrade] {
            assert_eq!(kept.fate(&standby, true), Fate::Discard);
            assert_eq!(kept.fate(&control("in production"), false), Fate::Discard);
        }
    }
}
