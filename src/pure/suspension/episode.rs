//! Describes what the guard did after a deadline, for the log, the history and the metrics.
//!
//! The event log stores these texts and [`super::event`] decodes them, so they must not change.
use serde::Serialize;

use super::{GuardOrder, StopReason};
use crate::cluster::Millis;

pub(crate) const SUSPENDED: &str = "suspended PostgreSQL for ";
pub(crate) const RESUMED: &str = "resumed it when the lease was renewed";

/// The reason why the lease was not renewed before the deadline.
///
/// The shared page stores the numbers, so they must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    NoMajority = 0,
    HostStalled = 1,
    DaemonStalled = 2,
    DaemonExited = 3,
    GaveWay = 4,
    LeaseEnded = 5,
}

/// The guard's observations from which the [`Cause`] follows.
#[derive(Clone, Copy, Debug)]
pub struct Evidence {
    pub order: GuardOrder,
    /// The time in ms for which the guard itself could not run since the last renewal.
    pub stall_ms: Millis,
    pub daemon_has_exited: bool,
    /// Whether the daemon's consensus thread has missed the time by which it should have run.
    pub daemon_is_late: bool,
}

impl Cause {
    /// All causes, in the order of their numbers.
    pub const ALL: [Cause; 6] = [
        Cause::NoMajority,
        Cause::HostStalled,
        Cause::DaemonStalled,
        Cause::DaemonExited,
        Cause::GaveWay,
        Cause::LeaseEnded,
    ];

    pub fn of(evidence: Evidence) -> Cause {
        match evidence.order {
            GuardOrder::Stop(StopReason::GaveWay) => Cause::GaveWay,
            _ if evidence.daemon_has_exited => Cause::DaemonExited,
            _ if evidence.stall_ms > 0 => Cause::HostStalled,
            _ if evidence.daemon_is_late => Cause::DaemonStalled,
            GuardOrder::Stop(StopReason::LeaseEnded) => Cause::LeaseEnded,
            _ => Cause::NoMajority,
        }
    }

    /// Returns the value of the metrics' label `cause`.
    pub fn label(self) -> &'static str {
        match self {
            Cause::NoMajority => "no_majority",
            Cause::HostStalled => "host_stalled",
            Cause::DaemonStalled => "daemon_stalled",
            Cause::DaemonExited => "daemon_exited",
            Cause::GaveWay => "gave_way",
            Cause::LeaseEnded => "lease_ended",
        }
    }

    pub(crate) fn phrase(self) -> &'static str {
        match self {
            Cause::NoMajority => "no majority confirmed the lease in time",
            Cause::HostStalled => "the host stalled",
            Cause::DaemonStalled => "the daemon stalled and did not renew the lease",
            Cause::DaemonExited => "no daemon was running to renew the lease",
            Cause::GaveWay => "clients could not work and another member could take over",
            Cause::LeaseEnded => "the lease had ended",
        }
    }
}

/// One suspension or stop of PostgreSQL by the guard. Times are on the host's clock, in ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Episode {
    pub began: Millis,
    pub cause: Cause,
    /// The duration of the stall, if the cause is [`Cause::HostStalled`].
    pub stall_ms: Millis,
    /// The duration of the suspension, or `None` if the server was stopped without one.
    pub suspended_ms: Option<Millis>,
    /// The reason for the stop, or `None` if the server was resumed.
    pub stop: Option<StopReason>,
}

impl Episode {
    /// Describes the finished episode. The text follows the subject "the guard".
    pub fn text(&self) -> String {
        let cause = self.cause_text();
        let Some(suspended_ms) = self.suspended_ms else {
            let remark = match self.stop {
                Some(StopReason::Unsupported) => "; PostgreSQL could not be suspended",
                Some(StopReason::Disabled) => "; primary_suspend_timeout is 0",
                _ => "",
            };
            return format!("stopped PostgreSQL because {cause}{remark}");
        };
        let end = self.stop.map_or(RESUMED, end_text);
        format!("{SUSPENDED}{} because {cause}, and {end}", seconds(suspended_ms))
    }

    /// Describes a suspension that is in progress. The text follows the subject "the guard".
    pub fn current_text(&self) -> String {
        format!(
            "has suspended PostgreSQL because {}; sessions continue if the lease is renewed",
            self.cause_text()
        )
    }

    fn cause_text(&self) -> String {
        match self.cause {
            Cause::HostStalled => format!("{} for {}", self.cause.phrase(), seconds(self.stall_ms)),
            cause => cause.phrase().into(),
        }
    }
}

fn end_text(reason: StopReason) -> &'static str {
    match reason {
        StopReason::LeaseEnded => "stopped it when the lease had ended",
        StopReason::GaveWay => "stopped it so that another member could take over",
        StopReason::Requested | StopReason::NotServing => "stopped it at the daemon's request",
        StopReason::Limit | StopReason::Disabled => "stopped it after primary_suspend_timeout",
        StopReason::Unsupported => "stopped it when a process could not be suspended",
        StopReason::DaemonExited => "stopped it when no daemon was restarted",
        StopReason::ServerExited => "stopped its other processes when the postmaster exited",
        StopReason::GuardExited => "exited, after which PostgreSQL was stopped",
    }
}

fn seconds(ms: Millis) -> String {
    format!("{}.{:02} s", ms / 1000, ms % 1000 / 10)
}

/// The episodes that a daemon has reported since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The suspension in progress.
    pub current: Option<Episode>,
    /// The number of finished suspensions, indexed by [`Cause`].
    pub suspensions: [u64; Cause::ALL.len()],
    /// The number of stops, indexed by [`Cause`].
    pub stops: [u64; Cause::ALL.len()],
    pub suspended_ms: Millis,
}

impl Totals {
    pub fn add(&mut self, episode: &Episode) {
        self.suspensions[episode.cause as usize] += u64::from(episode.suspended_ms.is_some());
        self.stops[episode.cause as usize] += u64::from(episode.stop.is_some());
        self.suspended_ms += episode.suspended_ms.unwrap_or(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stall of the host also makes the daemon late.
    #[test]
    fn most_specific_cause_is_reported() {
        let order = GuardOrder::Suspend { limit_ms: 1 };
        let cut_off =
            Evidence { order, stall_ms: 0, daemon_has_exited: false, daemon_is_late: false };
        let late = Evidence { daemon_is_late: true, ..cut_off };
        let found = [
            cut_off,
            Evidence { stall_ms: 9_000, ..late },
            late,
            Evidence { daemon_has_exited: true, ..late },
            Evidence { order: GuardOrder::Stop(StopReason::GaveWay), ..cut_off },
            Evidence { order: GuardOrder::Stop(StopReason::LeaseEnded), ..cut_off },
        ];
        assert_eq!(found.map(Cause::of), Cause::ALL);
        assert_eq!(Cause::ALL.map(|cause| cause as usize), [0, 1, 2, 3, 4, 5]);
    }

    #[test]
    fn episodes_are_described_and_counted() {
        let (cause, suspended_ms) = (Cause::HostStalled, Some(1_250));
        let resumed = Episode { began: 1, cause, stall_ms: 30_000, suspended_ms, stop: None };
        assert_eq!(
            resumed.text(),
            "suspended PostgreSQL for 1.25 s because the host stalled for 30.00 s, and resumed it \
             when the lease was renewed"
        );
        let (cause, stop) = (Cause::NoMajority, Some(StopReason::Unsupported));
        let stopped = Episode { cause, suspended_ms: None, stop, ..resumed };
        assert_eq!(
            stopped.text(),
            "stopped PostgreSQL because no majority confirmed the lease in time; PostgreSQL could \
             not be suspended"
        );
        let mut totals = Totals::default();
        [resumed, stopped].iter().for_each(|episode| totals.add(episode));
        assert_eq!((totals.suspensions, totals.stops), ([0, 1, 0, 0, 0, 0], [1, 0, 0, 0, 0, 0]));
        assert_eq!(totals.suspended_ms, 1_250);
    }
}
