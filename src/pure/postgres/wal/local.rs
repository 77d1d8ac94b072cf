//! Determines how far the changes in a data directory extend, on which timeline.
//!
//! WAL that a standby has only received does not count. PostgreSQL advances the minimum recovery
//! point before it writes a page, and pg_rewind ignores the WAL after that point.
use super::lsn::Lsn;
use super::timeline_history::{LastRun, Switch};
use crate::postgres::format::controldata::Control;

/// The WAL that a server has written or replayed, or must replay at its next start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalWal {
    pub timeline: u32,
    /// The ancestors of `timeline`, or `None` if its history file is missing.
    pub history: Option<Vec<Switch>>,
    pub end: LastRun,
}

/// Returns true if a former primary was started as a standby, and was stopped before its crash
/// recovery had ended. The state is that of a clean shutdown, but any WAL in pg_wal may have changed
/// the data files, and the next start replays all of it.
pub fn has_interrupted_crash_recovery(control: &Control) -> bool {
    control.clean() && !control.out_of_recovery() && control.min_recovery_end == Lsn(0)
}

/// Returns the end of the WAL according to the control file. `observed` is the replay LSN of a
/// running standby, or the end of pg_wal after an interrupted crash recovery.
///
/// A signal file only determines the next start, so it is ignored. A base backup has its source's
/// control file, but recovers like a standby.
pub fn last_run(control: &Control, is_backup: bool, observed: Option<Lsn>) -> LastRun {
    let is_unbounded = has_interrupted_crash_recovery(control) && observed.is_none();
    if is_backup || !control.out_of_recovery() && !is_unbounded {
        // Timelines switch between records, so an LSN in the checkpoint compares like its end.
        let checkpoint = Lsn(control.checkpoint.0.saturating_add(1));
        let end = checkpoint.max(control.min_recovery_end).max(observed.unwrap_or_default());
        LastRun::Standby { end }
    } else if control.clean() && !is_unbounded {
        LastRun::CleanPrimary { checkpoint: control.checkpoint }
    } else {
        LastRun::CrashedPrimary
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::timeline_history::{Lineage, divergence};

    /// The last checkpoint begins at 100.
    fn diverges(state: &str, min_recovery: u64, observed: Option<u64>, fork: u64) -> bool {
        let (state, min_recovery_end) = (state.into(), Lsn(min_recovery));
        let control =
            Control { state, checkpoint: Lsn(100), min_recovery_end, ..Control::default() };
        let history = vec![Switch { timeline: 1, at: Lsn(fork) }];
        let leader = Lineage { timeline: 2, history, ..Lineage::default() };
        divergence(1, None, last_run(&control, false, observed.map(Lsn)), &leader).yes
    }

    #[test]
    fn interrupted_crash_recovery_is_judged_by_end_of_wal() {
        let state = "shut down in recovery";
        assert!(diverges(state, 0, Some(308), 300));
        assert!(!diverges(state, 0, Some(300), 300));
        assert!(diverges(state, 0, None, 300), "the end of the WAL is unknown");
        assert!(!diverges(state, 300, None, 300), "an ordinary standby");
    }

    /// A primary shut down while it was cut off, was started as a standby, and was killed.
    #[test]
    fn checkpoint_that_begins_at_fork_has_diverged() {
        assert!(diverges("in archive recovery", 100, None, 100));
        assert!(!diverges("in archive recovery", 100, None, 220));
    }
}
