//! Decides when the paused replay of a standby is resumed.
//!
//! PostgreSQL pauses replay if a limit such as `max_connections` was raised on the primary above
//! the standby's value. Resuming replay makes such a standby shut down, as it did automatically
//! before PostgreSQL 14. It is then restarted with the limits from its control file. Replay that an
//! operator has paused stays paused.
use crate::cluster::facts::Phase;
use crate::cluster::facts::sql::SqlFacts;

/// Returns true if replay is paused on a standby that Surus may restart. Replay is then resumed if
/// one of its limits [`is_too_low`].
pub fn needs_check(sql: &SqlFacts, phase: Phase, is_cluster_paused: bool) -> bool {
    let follows = matches!(phase, Phase::Following | Phase::LeadingStandby);
    follows && !is_cluster_paused && sql.in_recovery && sql.replay_paused
}

/// Returns true if the `running` value of a setting is below the value in the control file.
pub fn is_too_low(running: &str, needed: &str) -> bool {
    let numbers = running.parse::<u64>().ok().zip(needed.parse::<u64>().ok());
    numbers.is_some_and(|(running, needed)| running < needed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_too_low_compares_only_numbers() {
        assert!(is_too_low("90", "100") && !is_too_low("100", "100") && !is_too_low("101", "100"));
        assert!(!is_too_low("off", "on"));
    }

    #[test]
    fn paused_replay_is_checked_only_on_managed_standby() {
        let sql = SqlFacts { in_recovery: true, replay_paused: true, ..SqlFacts::default() };
        assert!(needs_check(&sql, Phase::Following, false));
        assert!(!needs_check(&sql, Phase::Following, true));
        assert!(!needs_check(&sql, Phase::Promoting, false));
    }
}
