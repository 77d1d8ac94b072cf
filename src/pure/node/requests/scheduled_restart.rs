//! Decides when a scheduled restart runs, and when it is dropped instead.
use jiff::Timestamp;
use serde_json::Value;

use crate::api::admin::restart::STARTED;
use crate::cluster::Millis;
use crate::cluster::failover::schedule::is_stale;

/// Retry interval for a due restart while the facts about the server are still unknown.
pub const FACTS_RETRY_MS: Millis = 200;

/// What the daemon knows about its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerRun<'a> {
    /// A postmaster is running, but no poll has had a result yet, as after the daemon's start.
    Unpolled,
    /// No server is running, or it refuses the poll.
    Unavailable,
    /// The server responds, and reports this start time.
    StartedAt(&'a str),
}

/// A stored schedule and the circumstances in which it is evaluated.
#[derive(Clone, Copy, Debug)]
pub struct Schedule<'a> {
    /// The request as the REST API has stored it.
    pub request: &'a Value,
    pub server: ServerRun<'a>,
    pub is_paused: bool,
    pub loop_wait_ms: Millis,
    pub now: Timestamp,
}

/// The fate of a restart that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Restart,
    /// The operator no longer expects the restart, and must be told this reason.
    Drop(&'static str),
    /// The server for which the restart was scheduled is no longer running.
    AlreadyRestarted,
    ConditionsUnmet,
}

impl Schedule<'_> {
    /// Returns the time until the restart, 0 if it is due, or `None` if the request has no time.
    pub fn due_in_ms(&self) -> Option<Millis> {
        let at = self.time()?;
        let left_ms = u64::try_from(at.as_millisecond() - self.now.as_millisecond()).unwrap_or(0);
        if self.server == ServerRun::Unpolled && !self.is_overdue() {
            return Some(left_ms.max(FACTS_RETRY_MS));
        }
        Some(left_ms)
    }

    /// Decides about a restart that is due. `meets_conditions` is the result of
    /// [`crate::api::admin::restart::applies`].
    pub fn decide(&self, meets_conditions: bool) -> Decision {
        if self.is_overdue() {
            Decision::Drop("is long overdue")
        } else if self.is_paused {
            Decision::Drop("became due while the cluster was paused")
        } else if self.was_restarted() {
            Decision::AlreadyRestarted
        } else if meets_conditions {
            Decision::Restart
        } else {
            Decision::ConditionsUnmet
        }
    }

    fn time(&self) -> Option<Timestamp> {
        self.request.get("schedule")?.as_str()?.parse().ok()
    }

    fn is_overdue(&self) -> bool {
        self.time().is_some_and(|at| is_stale(at, self.now, self.loop_wait_ms))
    }

    fn was_restarted(&self) -> bool {
        let ServerRun::StartedAt(current) = self.server else { return false };
        self.request[STARTED].as_str().is_some_and(|scheduled| scheduled != current)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn request() -> Value {
        json!({"schedule": "1970-01-01T00:01:00Z", "postmaster_start_time": "first"})
    }

    fn at(request: &Value, second: i64) -> Schedule<'_> {
        let now = Timestamp::from_second(second).expect("the time is in range");
        let server = ServerRun::StartedAt("first");
        Schedule { request, server, is_paused: false, loop_wait_ms: 1_000, now }
    }

    #[test]
    fn restart_waits_for_its_time_and_for_the_first_poll() {
        let request = request();
        assert_eq!(at(&request, 58).due_in_ms(), Some(2_000));
        assert_eq!(at(&request, 61).due_in_ms(), Some(0));
        let unpolled = |second| Schedule { server: ServerRun::Unpolled, ..at(&request, second) };
        assert_eq!(unpolled(61).due_in_ms(), Some(FACTS_RETRY_MS));
        assert_eq!(unpolled(3_600).due_in_ms(), Some(0), "an overdue restart is dropped at once");
        assert_eq!(at(&json!({"schedule": "soon"}), 61).due_in_ms(), None);
    }

    #[test]
    fn restart_runs_only_while_the_operator_expects_it() {
        let request = request();
        let due = at(&request, 61);
        assert_eq!(due.decide(true), Decision::Restart);
        assert_eq!(due.decide(false), Decision::ConditionsUnmet);
        assert_eq!(at(&request, 3_600).decide(true), Decision::Drop("is long overdue"));
        assert!(matches!(Schedule { is_paused: true, ..due }.decide(true), Decision::Drop(_)));
        let with_server = |server| Schedule { server, ..due }.decide(true);
        assert_eq!(with_server(ServerRun::StartedAt("second")), Decision::AlreadyRestarted);
        assert_eq!(with_server(ServerRun::Unavailable), Decision::Restart);
    }
}
