//! Keeps a delayed replica from replaying WAL that a failover has abandoned. It would need a rewind
//! afterwards, and PostgreSQL ignores the delay until the rewound data has reached the present.
use crate::cluster::facts::sql::SqlFacts;
use crate::flow::node::State;
use crate::node::standby::torn_record::{Fork, next_fork};
use crate::operation::StopMode;
use crate::postgres::guc::inherited::Setting;
use crate::postgres::wal::local::LocalWal;
use crate::postgres::wal::timeline_history::Lineage;

/// What a delayed replica does after a comparison with its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precaution {
    /// Make the next start leave the timeline at this fork, which replay has not reached.
    Divert(Fork),
    /// Replay has passed the fork, but perhaps only in memory. See [`has_passed_only_in_memory`].
    ExamineStoredWal,
    /// The data has passed the fork, so the repair cannot keep the delay.
    ReportLostDelay,
}

/// Returns the precaution that a replica needs if it is delayed, or `None` if it has no fork ahead
/// and has not diverged.
pub fn precaution(
    local: &LocalWal,
    source: &Lineage,
    has_diverged: bool,
    is_running: bool,
) -> Option<Precaution> {
    match (has_diverged, is_running) {
        (false, _) => next_fork(local, source).map(Precaution::Divert),
        (true, true) => Some(Precaution::ExamineStoredWal),
        (true, false) => Some(Precaution::ReportLostDelay),
    }
}

/// Returns true if the files or the running server have a recovery_min_apply_delay. `settings` is
/// `None` if the files cannot be read. That counts as a delay, because the precautions harm no
/// replica.
pub fn is_delayed(settings: Option<&[Setting]>, sql: Option<&SqlFacts>) -> bool {
    let Some(settings) = settings else { return true };
    let delay = settings.iter().rfind(|it| it.name == "recovery_min_apply_delay");
    delay.is_some_and(|it| it.value.contains(|digit| ('1'..='9').contains(&digit)))
        || sql.is_some_and(|sql| sql.apply_delay_ms > 0)
}

/// Returns true if the `stored` WAL of a diverged replica, which excludes the changes in memory,
/// still ends before the fork. That is common, because PostgreSQL delays nothing but commits.
pub fn has_passed_only_in_memory(stored: &LocalWal, source: &Lineage) -> bool {
    next_fork(stored, source).is_some()
}

/// Returns the mode of a stop in this `state` of the `node` flow. If replay has passed the fork
/// only in memory, a rejoin `skips_restartpoint`, which returns the replica to before the fork.
pub fn stop_mode(requested: StopMode, skips_restartpoint: bool, state: Option<State>) -> StopMode {
    if skips_restartpoint && state == Some(State::Rejoining) {
        StopMode::Immediate
    } else {
        requested
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::lsn::Lsn;
    use crate::postgres::wal::timeline_history::{LastRun, Switch};

    const SWITCH: Switch = Switch { timeline: 1, at: Lsn(500) };

    fn source() -> Lineage {
        let (system_identifier, history) = (String::from("7"), vec![SWITCH]);
        Lineage { system_identifier, timeline: 2, position: Lsn(900), history }
    }

    fn replayed(end: u64) -> LocalWal {
        LocalWal { timeline: 1, history: Some(Vec::new()), end: LastRun::Standby { end: Lsn(end) } }
    }

    #[test]
    fn precaution_depends_on_how_far_replay_has_come() {
        let divert = Some(Precaution::Divert(Fork { switch: SWITCH, next: 2 }));
        assert_eq!(precaution(&replayed(400), &source(), false, true), divert);
        let passed = |is_running| precaution(&replayed(600), &source(), true, is_running);
        assert_eq!(passed(true), Some(Precaution::ExamineStoredWal));
        assert_eq!(passed(false), Some(Precaution::ReportLostDelay));
        let current = LocalWal { timeline: 2, history: Some(vec![SWITCH]), ..replayed(600) };
        assert_eq!(precaution(&current, &source(), false, true), None);
    }

    #[test]
    fn immediate_shutdown_helps_only_if_stored_wal_ends_before_fork() {
        assert!(has_passed_only_in_memory(&replayed(400), &source()));
        assert!(!has_passed_only_in_memory(&replayed(600), &source()));
    }

    #[test]
    fn only_the_stop_for_a_rejoin_skips_the_restartpoint() {
        let mode = |skips, state| stop_mode(StopMode::Fast, skips, Some(state));
        assert_eq!(mode(true, State::Rejoining), StopMode::Immediate);
        assert_eq!(mode(false, State::Rejoining), StopMode::Fast);
        assert_eq!(mode(true, State::ShuttingDown), StopMode::Fast);
    }

    #[test]
    fn last_setting_or_running_server_shows_a_delay() {
        let delay = |value: &str| Setting {
            name: "recovery_min_apply_delay".into(),
            value: value.into(),
            ..Setting::default()
        };
        assert!(is_delayed(Some(&[delay("0"), delay("10min")]), None));
        assert!(!is_delayed(Some(&[delay("10min"), delay("0ms")]), None));
        let running = SqlFacts { apply_delay_ms: 1, ..SqlFacts::default() };
        assert!(is_delayed(Some(&[]), Some(&running)));
        assert!(is_delayed(None, None), "the files cannot be read");
    }
}
