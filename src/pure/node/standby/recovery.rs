//! Decides what a standby does while it or its leader recovers.
//!
//! A recovery has no time limit (P9). The timeout of a start counts from its last progress, and
//! the operator limits the outage of a leader with `primary_start_timeout`.
use crate::cluster::Millis;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::standby_cluster::repair::is_under_repair;
use crate::config::Dynamic;

/// Time without progress after which a recovery is reported.
pub const STANDSTILL_MS: Millis = 300_000;

/// Returns true if an elected standby that has been starting for `elapsed_ms` must release the
/// lease, as a crashed primary does.
pub fn start_gives_way(
    phase: Phase,
    elapsed_ms: Millis,
    dynamic: &Dynamic,
    another_can_lead: bool,
) -> bool {
    phase == Phase::Promoting && another_can_lead && elapsed_ms > dynamic.primary_start_timeout_ms
}

/// Returns true for a leader that accepts writes; before its promotion it still has its old
/// history. A standby leader (`follows`) never accepts writes and only needs to be running.
pub fn is_ready(leader: &Facts, follows: bool) -> bool {
    let standby = follows && leader.phase == Phase::LeadingStandby && leader.sql.is_some();
    leader.is_writable() || standby
}

/// Returns true if a stopped member can begin its rejoin. The rejoin has its own rule for a standby
/// leader that is being repaired.
pub fn may_rejoin(leader: &Facts, follows: bool) -> bool {
    is_ready(leader, follows) || follows && is_under_repair(leader)
}

/// Returns true if a standby has no stream because it must first replay the WAL that it has.
pub fn replays_backlog(sql: &SqlFacts) -> bool {
    let is_held_back = sql.replay_paused || sql.apply_delay_ms > 0;
    let has_backlog = sql.position() > sql.replay_lsn;
    sql.in_recovery && has_backlog && !is_held_back && !sql.streams_on(sql.timeline)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::lsn::Lsn;

    #[test]
    fn standby_leader_is_ready_without_accepting_writes() {
        let sql = Some(SqlFacts { in_recovery: true, ..SqlFacts::default() });
        let leads = Facts { phase: Phase::LeadingStandby, sql, ..Facts::default() };
        assert!(is_ready(&leads, true) && !is_ready(&leads, false));
        assert!(!is_ready(&Facts { phase: Phase::Following, ..leads }, true));
    }

    #[test]
    fn elected_standby_gives_way_only_to_another_member_after_timeout() {
        let dynamic = Dynamic { primary_start_timeout_ms: 15_000, ..Dynamic::default() };
        let gives_way = |phase, ms, another| start_gives_way(phase, ms, &dynamic, another);
        assert!(gives_way(Phase::Promoting, 15_001, true));
        assert!(!gives_way(Phase::Promoting, 15_000, true));
        assert!(!gives_way(Phase::Promoting, 3_600_000, false));
        assert!(!gives_way(Phase::Rejoining, 3_600_000, true));
    }

    #[test]
    fn backlog_is_unreplayed_wal_that_nothing_holds_back() {
        let (receive_lsn, replay_lsn) = (Lsn(900), Lsn(100));
        let sql = || SqlFacts { in_recovery: true, receive_lsn, replay_lsn, ..SqlFacts::default() };
        assert!(replays_backlog(&sql()));
        for other in [
            SqlFacts { replay_lsn: receive_lsn, ..sql() },
            SqlFacts { replay_paused: true, ..sql() },
            SqlFacts { apply_delay_ms: 1, ..sql() },
            SqlFacts { replication_state: Some("streaming".into()), ..sql() },
        ] {
            assert!(!replays_backlog(&other), "{other:?}");
        }
    }
}
