//! Decides when a server that is running no longer serves, and for how long it has not.
//!
//! A server that is starting or recovering from a crash has `primary_start_timeout` to return, as
//! in Patroni. A server that is up, but hangs or fails every login, has only `ttl`.
use crate::cluster::Millis;
use crate::cluster::facts::{Facts, Phase};
use crate::config::Dynamic;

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
    /// so that a crash loop counts as one outage. It does not include a promotion, a rewind or a
    /// requested restart, however long they take.
    pub(crate) fn observe(&mut self, now: Millis, ttl_ms: Millis, own: &Facts, follows: bool) {
        let should_serve = match own.phase {
            Phase::Leading | Phase::Recovering | Phase::LeadingStandby => true,
            // A standby leader waits in this phase between its attempts to start.
            Phase::Idle => follows,
            _ => return *self = Downtime::default(),
        };
        self.is_down = should_serve && !own.serves();
        let has_relapsed = self.is_down && self.back_since.is_some();
        self.is_looping |= has_relapsed && self.since.is_some_and(|since| now > since + ttl_ms);
        self.back_since = own.serves().then(|| self.back_since.unwrap_or(now));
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

/// The result of a test login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Login {
    /// The login succeeded, or was refused for a reason that a failover would not remove, such as a
    /// wrong password or the connection limit.
    Answered,
    /// The server failed the login because of its disk, its memory or damaged data.
    Failed,
    /// No session was started in time. The cause may be a lock or a saturated host.
    Unanswered,
}

/// Tracks how long the test logins have been unsuccessful.
#[derive(Debug, Default)]
pub struct Logins {
    failing_since: Option<Millis>,
}

impl Logins {
    /// Records a login, and returns true if new clients count as being locked out.
    pub fn observe(&mut self, now: Millis, login: Login, dynamic: &Dynamic) -> bool {
        let limit_ms = match login {
            Login::Answered => None,
            Login::Failed => Some(dynamic.ttl_ms),
            Login::Unanswered => Some(dynamic.primary_start_timeout_ms.max(4 * dynamic.ttl_ms)),
        };
        self.failing_since = limit_ms.map(|_| self.failing_since.unwrap_or(now));
        self.failing_since.zip(limit_ms).is_some_and(|(since, limit_ms)| now >= since + limit_ms)
    }

    pub fn are_failing(&self) -> bool {
        self.failing_since.is_some()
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

    /// A wrong password, the connection limit and a slow query all appear as a failed query.
    #[test]
    fn server_that_refuses_only_surus_is_not_down() {
        let sql_failure = Some(SqlFailure::default());
        assert!(!is_overdue(vec![
            Facts { phase: Phase::Leading, sql_failure, ..Facts::default() };
            60
        ]));
    }

    #[test]
    fn slow_logins_are_tolerated_longer_than_failed_ones() {
        let locked_out_after = |login| {
            let (mut logins, dynamic) = (Logins::default(), Dynamic::default());
            (0..1000).find(|second| logins.observe(second * 1000, login, &dynamic))
        };
        let seconds = [Login::Answered, Login::Failed, Login::Unanswered].map(locked_out_after);
        assert_eq!(seconds, [None, Some(5), Some(300)]);
    }
}
