//! Decides how PostgreSQL is restarted when an operator-supplied command blocks its promotion.
//!
//! PostgreSQL ignores a promotion request while restore_command runs, and accepts no writes while
//! recovery_end_command runs. It exits if either command is killed by a signal, or if an archived
//! file is too short, even for a segment that it has in pg_wal.
use crate::cluster::Millis;
use crate::cluster::failover::promotion_progress::PromotionTimeouts;

/// Delay between [`Restart::WithArchive`] and the next promotion request.
pub const ARCHIVE_RETRY_DELAY_MS: Millis = 5_000;
/// Timeout for recovery_end_command.
pub const END_COMMAND_MS_MAX: Millis = 30_000;

/// The reason why a promotion has not finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// One run of restore_command has exceeded [`PromotionRestarts::restore_timeout_ms`].
    RestoreCommandHangs,
    /// PostgreSQL exited in archive recovery. `needs_archive` is true if the newest WAL may exist
    /// only in the archive.
    ExitedInArchiveRecovery { needs_archive: bool },
    /// recovery_end_command has exceeded [`PromotionRestarts::end_command_timeout_ms`].
    EndCommandHangs,
    /// PostgreSQL exited after it had started the timeline that is reserved for this lease.
    ExitedOnNewTimeline,
}

/// A restart during a promotion, in order of escalation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Restart {
    /// Start as a standby and promote again, because a file may still be being archived.
    WithArchive,
    /// Start as a standby without restore_command and promote again.
    WithoutArchive,
    /// Start as a primary on the new timeline, which does not run recovery_end_command again.
    AsPrimary,
}

/// The restarts of one promotion.
#[derive(Clone, Copy, Debug)]
pub struct PromotionRestarts {
    started_at: Millis,
    restore_ms: Millis,
    last: Option<Restart>,
}

impl PromotionRestarts {
    /// Begins a promotion at `now`.
    pub fn new(now: Millis, timeouts: PromotionTimeouts) -> PromotionRestarts {
        PromotionRestarts { started_at: now, restore_ms: timeouts.restore_ms, last: None }
    }

    /// Returns the timeout for one run of restore_command, or `None` once it is no longer run.
    pub fn restore_timeout_ms(&self) -> Option<Millis> {
        (self.last < Some(Restart::WithoutArchive)).then_some(self.restore_ms)
    }

    /// Returns the timeout for recovery_end_command, or `None` once it is no longer run.
    pub fn end_command_timeout_ms(&self) -> Option<Millis> {
        (self.last < Some(Restart::AsPrimary)).then_some(END_COMMAND_MS_MAX)
    }

    /// Returns the restart that overcomes `obstacle`, or `None` if the promotion has failed. A
    /// needed archive is retried until the restore_command timeout has passed since the promotion
    /// began. Each other restart happens at most once.
    pub fn next(&mut self, now: Millis, obstacle: Obstacle) -> Option<Restart> {
        let may_retry = now < self.started_at + self.restore_ms;
        let restart = match obstacle {
            Obstacle::ExitedInArchiveRecovery { needs_archive: true } if may_retry => {
                Restart::WithArchive
            }
            Obstacle::ExitedInArchiveRecovery { .. } => Restart::WithoutArchive,
            Obstacle::RestoreCommandHangs => Restart::WithoutArchive,
            Obstacle::EndCommandHangs | Obstacle::ExitedOnNewTimeline => Restart::AsPrimary,
        };
        let is_new = self.last < Some(restart) || self.last == Some(Restart::WithArchive);
        is_new.then(|| *self.last.insert(restart))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needed_archive_is_retried_until_timeout() {
        let mut restarts = PromotionRestarts::new(1_000, PromotionTimeouts::new(true, 10_000));
        let exited = Obstacle::ExitedInArchiveRecovery { needs_archive: true };
        let found = [2_000, 300_999, 301_000, 302_000].map(|now| restarts.next(now, exited));
        let (with, without) = (Some(Restart::WithArchive), Some(Restart::WithoutArchive));
        assert_eq!(found, [with, with, without, None]);
    }

    #[test]
    fn each_command_is_abandoned_once() {
        let exited = Obstacle::ExitedInArchiveRecovery { needs_archive: false };
        for (first, second) in [
            (Obstacle::RestoreCommandHangs, Obstacle::EndCommandHangs),
            (exited, Obstacle::ExitedOnNewTimeline),
        ] {
            let mut restarts = PromotionRestarts::new(0, PromotionTimeouts::new(false, 10_000));
            assert_eq!(restarts.restore_timeout_ms(), Some(10_000));
            assert_eq!(restarts.next(1, first), Some(Restart::WithoutArchive));
            assert_eq!(restarts.restore_timeout_ms(), None);
            assert_eq!(restarts.end_command_timeout_ms(), Some(30_000));
            assert_eq!(restarts.next(2, second), Some(Restart::AsPrimary));
            assert_eq!(restarts.end_command_timeout_ms(), None);
            assert_eq!([restarts.next(3, first), restarts.next(3, second)], [None, None]);
        }
    }
}
