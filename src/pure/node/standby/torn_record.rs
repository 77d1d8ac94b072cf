//! Decides when a standby that waits for the rest of a torn WAL record is repaired.
//!
//! If a primary fails while it writes a record, the next timeline begins where that record began.
//! Another standby that has the first part of the record, in pg_wal or in the archive, requests the
//! continuation from the new primary, which does not have it. A restart alone reads the same part
//! again. PostgreSQL prefers a segment of the newer timeline, so the repair creates that timeline's
//! first segment, as a promotion does, and then restarts the standby.
use serde::{Deserialize, Serialize};

use crate::cluster::Millis;
use crate::cluster::facts::Phase;
use crate::cluster::facts::sql::SqlFacts;
use crate::postgres::wal::local::LocalWal;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::{LastRun, Lineage, Switch, divergence};

/// The time that PostgreSQL is given to abandon the record without help, which it does if the
/// record ends within a segment. This covers two retries at the default
/// `wal_retrieve_retry_interval`.
const REPAIR_AFTER_MS: Millis = 10_000;

/// A timeline switch at which the old timeline's WAL continues with another record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// The old timeline and the switch point.
    pub switch: Switch,
    /// The timeline that continues at the switch point.
    pub next: u32,
}

/// Returns the switch at which a standby must leave its timeline to follow `source`, unless it
/// has diverged.
pub fn next_fork(local: &LocalWal, source: &Lineage) -> Option<Fork> {
    let switch = source.history.iter().find(|it| it.timeline == local.timeline)?;
    let can_follow = matches!(local.end, LastRun::Standby { .. })
        && !divergence(local.timeline, local.history.as_deref(), local.end, source).yes;
    Fork::at(switch.at, source.timeline, &source.history).filter(|_| can_follow)
}

impl Fork {
    /// Returns the switch at `position` in `history`, the history of `timeline`.
    pub fn at(position: Lsn, timeline: u32, history: &[Switch]) -> Option<Fork> {
        let switch = *history.iter().find(|switch| switch.at == position)?;
        // A timeline that ends where it begins has no WAL to read.
        let next = history.iter().find(|later| later.at > position);
        Some(Fork { switch, next: next.map_or(timeline, |later| later.timeline) })
    }
}

/// Returns the replay position of a standby that may be waiting for a torn record and that Surus
/// may restart. A complete record that is held back on purpose is left to the divergence check.
pub fn suspect_position(sql: &SqlFacts, phase: Phase, is_paused: bool) -> Option<Lsn> {
    let is_managed = !is_paused && matches!(phase, Phase::Following | Phase::LeadingStandby);
    let is_held_back = sql.replay_paused || sql.replay_conflict || sql.apply_delay_ms > 0;
    // A standby that streams from beyond a gap has no WAL to replay either.
    let has_entered = sql.left.is_none_or(|switch| sql.replay_lsn > switch.at);
    let is_current =
        has_entered && sql.streams_on(sql.timeline) && sql.receive_lsn <= sql.replay_lsn;
    (is_managed && sql.in_recovery && !is_held_back && !is_current).then_some(sql.replay_lsn)
}

/// Tracks how long replay has waited at a fork.
#[derive(Debug, Default)]
pub struct ForkWatch {
    waiting: Option<(Fork, Millis)>,
}

impl ForkWatch {
    /// Records the fork at which replay waits now, and returns it if the repair is due.
    pub fn observe(&mut self, now: Millis, fork: Option<Fork>) -> Option<Fork> {
        let known = self.waiting.filter(|(known, _)| Some(*known) == fork);
        self.waiting = known.or(fork.map(|fork| (fork, now)));
        self.waiting.filter(|(_, since)| now >= since + REPAIR_AFTER_MS).map(|(fork, _)| fork)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn switch(timeline: u32, at: u64) -> Switch {
        Switch { timeline, at: Lsn(at) }
    }

    #[test]
    fn fork_continues_on_first_timeline_with_wal() {
        let history = [switch(1, 100), switch(3, 200), switch(4, 200)];
        let found = [100, 150, 200].map(|at| Fork::at(Lsn(at), 6, &history));
        let fork = |switch, next| Some(Fork { switch, next });
        assert_eq!(found, [fork(history[0], 3), None, fork(history[1], 6)]);
    }

    #[test]
    fn standby_is_suspect_unless_current_held_back_or_unmanaged() {
        let (receive_lsn, replay_lsn) = (Lsn(900), Lsn(100));
        let stuck = SqlFacts { in_recovery: true, receive_lsn, replay_lsn, ..SqlFacts::default() };
        let streaming = SqlFacts { replication_state: Some("streaming".into()), ..stuck.clone() };
        assert_eq!(suspect_position(&stuck, Phase::LeadingStandby, false), Some(replay_lsn));
        assert_eq!(suspect_position(&streaming, Phase::Following, false), Some(replay_lsn));
        let left = Some(switch(1, 100));
        let beyond_gap = SqlFacts { left, receive_lsn: replay_lsn, ..streaming.clone() };
        assert_eq!(suspect_position(&beyond_gap, Phase::Following, false), Some(replay_lsn));
        assert_eq!(suspect_position(&stuck, Phase::Following, true), None);
        assert_eq!(suspect_position(&stuck, Phase::Promoting, false), None);
        for sql in [
            SqlFacts { receive_lsn: replay_lsn, ..streaming },
            SqlFacts { replay_paused: true, ..stuck.clone() },
            SqlFacts { replay_conflict: true, ..stuck.clone() },
            SqlFacts { apply_delay_ms: 1, ..stuck.clone() },
            SqlFacts { in_recovery: false, ..stuck },
        ] {
            assert_eq!(suspect_position(&sql, Phase::Following, false), None, "{sql:?}");
        }
    }

    #[test]
    fn repair_is_due_after_uninterrupted_wait() {
        let fork = Fork { switch: switch(1, 100), next: 2 };
        let mut watch = ForkWatch::default();
        for (now, found) in [(0, Some(fork)), (9_000, None), (10_000, Some(fork))] {
            assert_eq!(watch.observe(now, found), None);
        }
        assert_eq!(watch.observe(20_000, Some(fork)), Some(fork));
    }
}
