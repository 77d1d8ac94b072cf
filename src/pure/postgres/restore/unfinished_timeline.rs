//! Detects a server that crashed while it was ending the recovery of a restored backup.
//!
//! PostgreSQL removes the signal file and creates the new timeline before its end-of-recovery
//! checkpoint, which can take minutes. A start after a crash in that time would replay all WAL in
//! pg_wal, also beyond the recovery target, and would continue the backup's timeline.
use crate::postgres::format::controldata::Control;
use crate::postgres::wal::timeline_history::Switch;
use crate::problem::Problem;

/// Returns the timeline that must be removed from a stopped server, if there is one.
///
/// `exists` checks a file in the data directory. A signal file shows that the recovery has not
/// ended, and that the server is going to follow any later timeline. `timelines` lists the
/// timelines that have a history file in ascending order, and `history` reads such a file.
///
/// # Errors
/// Returns the error of an inspection on which the result depends.
pub fn find_unfinished(
    control: &Control,
    exists: impl Fn(&str) -> Result<bool, Problem>,
    timelines: impl FnOnce() -> Result<Vec<u32>, Problem>,
    history: impl Fn(u32) -> Result<Vec<Switch>, Problem>,
) -> Result<Option<u32>, Problem> {
    if exists("recovery.signal")? || exists("standby.signal")? {
        return Ok(None);
    }
    for timeline in timelines()?.into_iter().rev() {
        if is_unfinished(control, &history(timeline)?) {
            return Ok(Some(timeline));
        }
    }
    Ok(None)
}

/// Returns true if a timeline with this `history` begins after the position in the control file,
/// and the control file still describes a recovery. Precondition: there is no signal file.
fn is_unfinished(control: &Control, history: &[Switch]) -> bool {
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

    /// Promise P4.
    #[test]
    fn newest_unfinished_timeline_is_removed_unless_recovery_continues() {
        let control = Control {
            timeline: 1,
            min_recovery_timeline: 1,
            min_recovery_end: Lsn(500),
            ..Control::default()
        };
        let history = |timeline| {
            let at = Lsn(if timeline == 4 { 100 } else { 500 });
            Ok(vec![Switch { timeline: 1, at }])
        };
        let found = |file: &str| {
            find_unfinished(&control, |name| Ok(name == file), || Ok(vec![2, 3, 4]), history)
        };
        assert_eq!(found("PG_VERSION"), Ok(Some(3)));
        assert_eq!(found("recovery.signal"), Ok(None));
        assert_eq!(found("standby.signal"), Ok(None));
    }
}
