//! Detects a backup that does not belong to the history that recovery follows.
//!
//! PostgreSQL then looks for the backup's checkpoint in the WAL of another timeline, and reports
//! what it finds there as damaged WAL.
use super::backup::Backup;
use crate::postgres::wal::timeline_history::Switch;
use crate::problem::{Problem, problem};

/// Checks that `backup` is an ancestor of `timeline`, whose history file lists `history`.
///
/// # Errors
/// Returns an error that says which backups are usable instead.
pub fn check(backup: &Backup, timeline: u32, history: &[Switch]) -> Result<(), Problem> {
    let (own, checkpoint) = (backup.timeline, backup.checkpoint);
    let cause = match history.iter().find(|end| end.timeline == own) {
        _ if own == timeline => return Ok(()),
        Some(end) if checkpoint < end.at => return Ok(()),
        Some(end) => format!(
            "that history left timeline {own} at {}, before the backup's checkpoint {}",
            end.at,
            backup.position()
        ),
        None => format!(
            "the backup's checkpoint {} is on timeline {own}, which is not part of that history",
            backup.position()
        ),
    };
    Err(problem!(
        "the backup is not an ancestor of timeline {timeline}, because {cause}; choose an older \
         backup"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::lsn::Lsn;

    /// Spec: RES-5.
    #[test]
    fn backup_of_another_history_is_rejected() {
        let history = [(1, 100), (3, 200)].map(|(timeline, at)| Switch { timeline, at: Lsn(at) });
        let checked = |timeline, at| {
            check(&Backup { timeline, checkpoint: Lsn(at), ..Backup::default() }, 4, &history)
        };
        assert_eq!([checked(1, 99), checked(3, 150), checked(4, 900)], [Ok(()), Ok(()), Ok(())]);
        assert!(checked(1, 100).is_err_and(|why| why.says("left timeline 1 at 0/64")));
        for timeline in [2, 5] {
            assert!(checked(timeline, 150).is_err_and(|why| why.says("not part of that history")));
        }
    }
}
