//! Measures the WAL that a standby has yet to receive or replay.
//!
//! Both ends of each measurement come from one query. The reports of two members are from different
//! times, so their difference would count the writes in between as lag.
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::postgres::wal::lsn::Lsn;

/// The backlog that is considered as costly as a recovery conflict. A promotion first waits for the
/// conflicting sessions, and then terminates them.
const CONFLICT_BYTES: u64 = 128 << 20;
/// The amount of WAL that a standby replays in a fraction of a second.
pub(crate) const SMALL_BYTES: u64 = 16 << 20;

/// The work that precedes the promotion of a standby. A smaller value serves sooner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReplayCost {
    /// The received WAL that is not replayed, plus [`CONFLICT_BYTES`] for a recovery conflict.
    bytes: u64,
    /// Whether replay is delayed, paused or blocked.
    pub(crate) is_held_back: bool,
}

impl ReplayCost {
    pub(crate) fn of(facts: &Facts) -> ReplayCost {
        let Some(sql) = facts.sql.as_ref().filter(|sql| sql.in_recovery) else {
            return ReplayCost::default();
        };
        let conflict = if sql.replay_conflict { CONFLICT_BYTES } else { 0 };
        ReplayCost {
            bytes: sql.position().since(sql.replay_lsn).saturating_add(conflict),
            is_held_back: sql.replay_conflict || sql.replay_paused || sql.apply_delay_ms > 0,
        }
    }

    /// Rounds the cost down, so that the usual backlog of a busy standby does not count.
    pub(crate) fn rounded(self) -> ReplayCost {
        ReplayCost { bytes: self.bytes - self.bytes % SMALL_BYTES, ..self }
    }
}

/// Returns the bytes of the running leader's WAL that a standby has not received. Returns `None`
/// unless the standby streams the leader's timeline, directly or through another standby.
pub(crate) fn streaming_lag(leader: &SqlFacts, standby: &Facts) -> Option<u64> {
    let streams = |sql: &&SqlFacts| sql.streams_on(leader.timeline) && !sql.reception_stalled;
    let sql = standby.sql.as_ref().filter(streams)?;
    let mut senders = leader.replication.iter().filter(|row| row.state == "streaming");
    match senders.find(|row| row.application_name.eq_ignore_ascii_case(&standby.name)) {
        Some(row) => Some(leader.position().since(row.flush_lsn.max(sql.position()))),
        None => (sql.latest_end_lsn > Lsn(0)).then(|| sql.latest_end_lsn.since(sql.position())),
    }
}
