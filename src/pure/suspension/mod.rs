//! Decides whether the guard suspends, resumes or stops PostgreSQL (P1, P8).
//!
//! A suspended server commits nothing, so suspension satisfies P1 as a stop does. The guard resumes
//! the server only for a later deadline of the same lease. The daemon sets such a deadline only
//! after an acknowledged renewal, which proves that no other lease was granted in the meantime.
//!
//! The daemon's [`GuardOrder`] has no effect on P1. It only chooses between two ways to prevent commits.
pub mod episode;
pub mod lead;
pub mod order;

use crate::cluster::Millis;
use crate::guard::Grant;

/// The time in ms for which a suspended server waits for an exited daemon to be restarted.
pub const DAEMON_WAIT_MS: Millis = 10_000;
/// The part of the lease's margin in ms after which an incomplete suspension becomes a kill. A stop
/// escalates to SIGKILL after the same time.
const COMPLETE_MS: Millis = 300;

/// The reason why the guard stops PostgreSQL instead of suspending it, or ends a suspension.
///
/// The shared page stores the numbers, so they must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StopReason {
    /// The server was not in service as the primary, so it had no sessions to preserve.
    NotServing = 0,
    /// `primary_suspend_timeout` is 0.
    Disabled = 1,
    LeaseEnded = 2,
    /// The member withheld its renewals, so that another member takes over.
    GaveWay = 3,
    /// The daemon is stopping the server. Only arming the guard again withdraws this reason.
    Requested = 4,
    /// The guard could not make sure that every process is suspended.
    Unsupported = 5,
    Limit = 6,
    DaemonExited = 7,
    ServerExited = 8,
    GuardExited = 9,
}

impl StopReason {
    /// Returns the reason with this number. An unknown number selects the default reason.
    pub fn of_number(number: u64) -> StopReason {
        match number {
            1 => StopReason::Disabled,
            2 => StopReason::LeaseEnded,
            3 => StopReason::GaveWay,
            4 => StopReason::Requested,
            5 => StopReason::Unsupported,
            6 => StopReason::Limit,
            7 => StopReason::DaemonExited,
            8 => StopReason::ServerExited,
            9 => StopReason::GuardExited,
            _ => StopReason::NotServing,
        }
    }
}

/// What the daemon wants the guard to do while the deadline has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GuardOrder {
    Suspend { limit_ms: Millis },
    Stop(StopReason),
}

/// The number of low bits of an order's word that hold a [`StopReason`].
const REASON_BITS: u32 = 8;

impl GuardOrder {
    /// The order of a guard that has just been armed. Its word is 0.
    pub const INITIAL: GuardOrder = GuardOrder::Stop(StopReason::NotServing);

    /// Interprets a word read from the shared page.
    pub fn of_word(word: u64) -> GuardOrder {
        match word >> REASON_BITS {
            0 => GuardOrder::Stop(StopReason::of_number(word)),
            limit_ms => GuardOrder::Suspend { limit_ms },
        }
    }

    pub fn word(self) -> u64 {
        match self {
            GuardOrder::Suspend { limit_ms } => {
                limit_ms.clamp(1, u64::MAX >> REASON_BITS) << REASON_BITS
            }
            GuardOrder::Stop(reason) => reason as u64,
        }
    }

    /// Returns the order that applies after the daemon has given `next`.
    pub fn followed_by(self, next: GuardOrder) -> GuardOrder {
        if self == GuardOrder::Stop(StopReason::Requested) { self } else { next }
    }
}

/// A suspension in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Suspension {
    /// The grant whose deadline had passed.
    pub grant: Grant,
    /// The start of the suspension. After a stall of the host, this is long after the deadline.
    pub since: Millis,
    /// Whether every process has been suspended. Until then, the server can still commit.
    pub is_complete: bool,
}

/// Returns the time at which a suspension that began at `since` must be complete. A host that was
/// frozen beyond its `deadline` cannot keep the margin anyway, and gets the time for one attempt.
pub fn complete_by(deadline: Millis, lead_ms: Millis, since: Millis) -> Millis {
    (deadline + lead_ms).max(since) + COMPLETE_MS
}

/// What the guard knows at one poll.
#[derive(Clone, Copy, Debug)]
pub struct Poll {
    pub now: Millis,
    pub grant: Grant,
    pub order: GuardOrder,
    /// The time in ms by which the deadline precedes the lease's margin. See [`lead`].
    pub lead_ms: Millis,
    /// The time in ms since the daemon exited, or `None` if a daemon is running.
    pub daemon_absent_ms: Option<Millis>,
    pub suspension: Option<Suspension>,
}

/// The state in which the guard must put or keep PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Run,
    Suspend,
    /// A suspended server is killed without running again.
    Stop(StopReason),
}

impl Poll {
    pub fn action(&self) -> Action {
        let Poll { now, grant, order, lead_ms, daemon_absent_ms, suspension } = *self;
        // Under another lease, the sessions would commit on a history that may have been abandoned.
        if suspension.is_some_and(|it| !grant.has_epoch_of(it.grant)) {
            return Action::Stop(StopReason::LeaseEnded);
        }
        if !grant.is_expired(now) {
            return Action::Run;
        }
        let lasted_ms = suspension.map_or(0, |it| now.saturating_sub(it.since));
        let is_overdue = suspension.is_some_and(|it| {
            !it.is_complete && now >= complete_by(grant.deadline(), lead_ms, it.since)
        });
        match order {
            _ if grant.is_revoked() => Action::Stop(StopReason::LeaseEnded),
            GuardOrder::Stop(reason) => Action::Stop(reason),
            _ if daemon_absent_ms >= Some(DAEMON_WAIT_MS) => Action::Stop(StopReason::DaemonExited),
            _ if is_overdue => Action::Stop(StopReason::Unsupported),
            GuardOrder::Suspend { limit_ms } if lasted_ms >= limit_ms => {
                Action::Stop(StopReason::Limit)
            }
            GuardOrder::Suspend { .. } => Action::Suspend,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUSPEND: GuardOrder = GuardOrder::Suspend { limit_ms: 60_000 };

    /// Returns a poll one second into a suspension under the lease of epoch 7.
    fn suspended() -> Poll {
        let grant = Grant::new(7, 10_000);
        let suspension = Some(Suspension { grant, since: 10_000, is_complete: true });
        Poll { now: 11_000, grant, order: SUSPEND, lead_ms: 0, daemon_absent_ms: None, suspension }
    }

    #[test]
    fn server_is_suspended_at_deadline_only_if_ordered() {
        let running = Poll { suspension: None, ..suspended() };
        assert_eq!(Poll { now: 9_999, ..running }.action(), Action::Run);
        assert_eq!(Poll { now: 10_000, ..running }.action(), Action::Suspend);
        let stop = Action::Stop(StopReason::NotServing);
        assert_eq!(Poll { order: GuardOrder::INITIAL, ..running }.action(), stop);
        assert_eq!(
            Poll { order: GuardOrder::INITIAL, now: 9_999, ..running }.action(),
            Action::Run
        );
    }

    /// Promise P1.
    #[test]
    fn suspended_server_runs_only_for_future_deadline_of_same_lease() {
        let with = |grant| Poll { grant, ..suspended() }.action();
        assert_eq!(with(Grant::new(7, 11_001)), Action::Run);
        assert_eq!(with(Grant::new(7, 11_000)), Action::Suspend, "the renewal came too late");
        for grant in [Grant::new(8, 20_000), Grant::NONE, Grant::new(7, 0)] {
            assert_eq!(with(grant), Action::Stop(StopReason::LeaseEnded), "{grant:?}");
        }
    }

    /// A host that was frozen for an hour still gets the whole time to renew its lease.
    #[test]
    fn limit_counts_from_start_of_suspension() {
        assert_eq!(Poll { now: 69_999, ..suspended() }.action(), Action::Suspend);
        assert_eq!(Poll { now: 70_000, ..suspended() }.action(), Action::Stop(StopReason::Limit));
        let thawed = Poll { now: 3_600_000, suspension: None, ..suspended() };
        assert_eq!(thawed.action(), Action::Suspend);
    }

    /// Promise P1.
    #[test]
    fn incomplete_suspension_becomes_stop_within_margin() {
        let is_stopped = |since, lead_ms, now| {
            let grant = suspended().grant;
            let suspension = Some(Suspension { grant, since, is_complete: false });
            let action = Poll { now, lead_ms, suspension, ..suspended() }.action();
            action == Action::Stop(StopReason::Unsupported)
        };
        assert!(!is_stopped(10_000, 0, 10_299) && is_stopped(10_000, 0, 10_300));
        assert!(!is_stopped(10_800, 2_000, 12_299) && is_stopped(10_800, 2_000, 12_300));
        assert!(!is_stopped(50_000, 2_000, 50_299) && is_stopped(50_000, 2_000, 50_300));
    }

    #[test]
    fn suspension_survives_restart_of_daemon_but_not_its_absence() {
        let absent = |ms| Poll { daemon_absent_ms: Some(ms), ..suspended() }.action();
        assert_eq!(absent(DAEMON_WAIT_MS - 1), Action::Suspend);
        assert_eq!(absent(DAEMON_WAIT_MS), Action::Stop(StopReason::DaemonExited));
    }

    #[test]
    fn orders_survive_encoding() {
        assert_eq!(GuardOrder::of_word(0), GuardOrder::INITIAL);
        assert_eq!(GuardOrder::of_word(SUSPEND.word()), SUSPEND);
        for number in 0..=StopReason::GuardExited as u64 {
            assert_eq!(GuardOrder::of_word(number).word(), number);
        }
    }

    /// Consensus may still report a serving primary after the stop has begun.
    #[test]
    fn requested_stop_is_not_withdrawn() {
        let requested = GuardOrder::Stop(StopReason::Requested);
        assert_eq!(requested.followed_by(SUSPEND), requested);
        assert_eq!(GuardOrder::Stop(StopReason::GaveWay).followed_by(SUSPEND), SUSPEND);
    }
}
