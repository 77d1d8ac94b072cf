//! Measures for how long a server has been down although its postmaster may be running.
//!
//! A server that is starting or recovering from a crash has `primary_start_timeout` to return, as
//! in Patroni. [`super::health`] has the rule for a server that is up.
use crate::cluster::Millis;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::progress::{Step, StepReport};
use crate::postgres::state::PgState;

/// The time since which a server has been out of service.
#[derive(Debug, Default)]
pub(crate) struct Downtime {
    since: Option<Millis>,
    /// The time since which the server has been serving again.
    back_since: Option<Millis>,
    /// True if the server is down in a phase in which it should be serving.
    is_down: bool,
    /// True if the server has failed again before its outage ended, more than `ttl` after it began.
    is_looping: bool,
}

impl Downtime {
    /// Records a report of this node. The downtime ends only when the server has served for `ttl_ms`,
    /// so that a crash loop counts as one outage. It does not include a promotion, a rewind, a
    /// shutdown that makes progress or a primary's requested restart, however long they take.
    pub(crate) fn observe(&mut self, now: Millis, ttl_ms: Millis, own: &Facts, follows: bool) {
        if own.step.is_some_and(StepReport::is_progressing_shutdown) {
            return *self = Downtime::default();
        }
        let recovers = own.step.is_some_and(|it| it.step == Step::Recovery);
        let should_serve = match own.phase {
            Phase::Leading | Phase::Recovering | Phase::LeadingStandby => true,
            // A standby leader waits in this phase between its attempts to start. So does a
            // primary whose data directory cannot be inspected after a failed restart.
            Phase::Idle => follows || own.state == PgState::StartFailed,
            // The restart flow applies `primary_start_timeout` only to a primary.
            Phase::Restarting if follows && recovers => true,
            _ => return *self = Downtime::default(),
        };
        self.is_down = should_serve && !own.responds();
        let has_relapsed = self.is_down && self.back_since.is_some();
        self.is_looping |= has_relapsed && self.since.is_some_and(|since| now > since + ttl_ms);
        self.back_since = own.responds().then(|| self.back_since.unwrap_or(now));
        if self.is_down {
            self.since.get_or_insert(now);
        } else if self.back_since.is_some_and(|since| now >= since + ttl_ms) {
            (self.since, self.is_looping) = (None, false);
        }
    }

    /// Returns true if the server is down or in a crash loop, and its outage began more than
    /// `limit_ms` ago.
    pub(crate) fn exceeds(&self, now: Millis, limit_ms: Millis) -> bool {
        (self.is_down || self.is_looping)
            && self.since.is_some_and(|since| now > since.saturating_add(limit_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::{SqlFacts, SqlFailure};

    fn is_overdue(seconds: impl IntoIterator<Item = Facts>) -> bool {
        let mut downtime = Downtime::default();
        (0..).zip(seconds).any(|(second, own)| {
            downtime.observe(second * 1000, 5000, &own, false);
            downtime.exceeds(second * 1000, 20_000)
        })
    }

    #[test]
    fn crash_loop_is_one_outage_but_separate_crashes_are_not() {
        let down = |phase| Facts { phase, ..Facts::default() };
        let up = Facts { sql: Some(SqlFacts::default()), ..down(Phase::Leading) };
        let cycle = |up_seconds, phase| {
            let up = up.clone();
            (0..60).map(move |s| if s % (up_seconds + 2) < 2 { down(phase) } else { up.clone() })
        };
        assert!(is_overdue(cycle(0, Phase::Leading)) && is_overdue(cycle(3, Phase::Recovering)));
        assert!(!is_overdue(cycle(8, Phase::Leading)));
        assert!(
            !is_overdue(cycle(0, Phase::Promoting)) && !is_overdue(cycle(0, Phase::Restarting))
        );
    }

    /// Promise P9.
    #[test]
    fn shutdown_counts_only_if_it_stands_still() {
        let stopping = |idle_s| {
            let (share, remaining_s) = (None, None);
            let step =
                StepReport { step: Step::Shutdown, elapsed_s: 90, idle_s, share, remaining_s };
            vec![Facts { phase: Phase::Recovering, step: Some(step), ..Facts::default() }; 60]
        };
        assert!(!is_overdue(stopping(0)) && is_overdue(stopping(90)));
    }

    /// A wrong password, the connection limit and a slow query all appear as a failed query.
    #[test]
    fn server_that_refuses_only_surus_is_not_down() {
        let sql_failure = Some(SqlFailure::default());
        assert!(!is_overdue(vec![
            Facts { phase: Phase::Leading, sql_failure, ..Facts::default() };
            60
        ]));
    }

    /// Otherwise `primary_start_timeout` would end the hold-off after a failover.
    #[test]
    fn server_with_an_outage_is_not_down() {
        let (phase, sql) = (Phase::Leading, Some(SqlFacts::default()));
        assert!(!is_overdue(vec![Facts { phase, sql, disk_hangs: true, ..Facts::default() }; 60]));
    }

    #[test]
    fn failed_start_counts_while_primary_waits_to_retry() {
        let own = Facts { phase: Phase::Idle, state: PgState::StartFailed, ..Facts::default() };
        let mut downtime = Downtime::default();
        downtime.observe(0, 5_000, &own, false);
        assert!(downtime.exceeds(10_001, 10_000));
    }
}
