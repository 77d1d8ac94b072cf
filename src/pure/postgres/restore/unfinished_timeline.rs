//! Detects a server that crashed while it was ending the recovery of a restored backup.
//!
//! PostgreSQL removes the signal file and creates the new timeline before its end-of-recovery
//! checkpoint, which can take minutes. A start after a crash in that time would replay all WAL in
//! pg_wal, also beyond the recovery target, and would continue the backup's timeline.
use crate::postgres::format::controldata::Control;
use crate::postgres::wal::timeline_history::Switch;

/// Returns true if a timeline with this `history` begins after the position in the control file,
/// and the control file still describes a recovery. Precondition: there is no signal file.
pub fn is_unfinished(control: &Control, history: &[Switch]) -> bool {
    let (timeline, lsn) = control.position();
    control.min_recovery_timeline > 0
        && history.last().is_some_and(|last| last.timeline == timeline && last.at >= lsn)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::lsn::Lsn;

    #[test]
    fn timeline_is_unfinished_until_control_file_has_it() {
        let control = |timeline, (min_recovery_timeline, end)| Control {
            timeline,
            checkpoint: Lsn(100),
            min_recovery_timeline,
            min_recovery_end: Lsn(end),
            ..Control::default()
        };
        let history = [Switch { timeline: 1, at: Lsn(500) }];
        assert!(is_unfinished(&control(1, (1, 500)), &history));
        assert!(is_unfinished(&control(1, (1, 400)), &history));
        assert!(!is_unfinished(&control(1, (1, 600)), &history), "an earlier restore's timeline");
        assert!(!is_unfinished(&control(1, (2, 550)), &history), "a promotion has its record");
        assert!(!is_unfinished(&control(2, (0, 0)), &history), "the checkpoint is complete");
        assert!(!is_unfinished(&control(1, (0, 0)), &history), "there was no recovery");
        assert!(!is_unfinished(&control(1, (1, 500)), &[]), "the history of a skipped timeline");
    }
}
