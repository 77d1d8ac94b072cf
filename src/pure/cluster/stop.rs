//! The rules for a planned stop of PostgreSQL: what precedes it, what counts as its progress, and
//! when it becomes an immediate shutdown (P9).
pub mod senders;

use super::Millis;
use super::facts::{DataDirectory, Facts, Phase};
use super::progress::Step;
use super::state::ClusterState;
use crate::config::{Dynamic, SynchronousMode};
use crate::postgres::state::PgState;
use crate::problem::{Problem, problem};

/// The standstill after which a stop no longer waits for its checkpoint. It is short, because
/// PostgreSQL continues the checkpoint during the shutdown.
pub const CHECKPOINT_STANDSTILL_MS: Millis = 10_000;
/// A stop signal that follows the previous one within this time is a duplicate, for example from a
/// terminal and a supervisor, or from a script that repeats it until the daemon has exited.
const DUPLICATE_SIGNAL_MS: Millis = 2_000;

/// Describes a planned stop that was not clean.
pub fn describe_unclean(reason: &str) -> String {
    format!("PostgreSQL did not shut down cleanly: {reason}")
}

/// The limits after which a fast shutdown becomes an immediate shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StopLimits {
    /// The time for which the shutdown may make no progress.
    pub standstill_ms: Millis,
    /// `primary_stop_timeout`, if it applies.
    total_ms: Option<Millis>,
}

impl StopLimits {
    pub fn of(dynamic: &Dynamic, is_primary: bool) -> StopLimits {
        let standstill_ms = dynamic.fast_stop_ms(is_primary);
        let is_limited = is_primary
            && dynamic.primary_stop_timeout_ms > 0
            && dynamic.synchronous_mode != SynchronousMode::Off;
        StopLimits { standstill_ms, total_ms: is_limited.then_some(standstill_ms) }
    }

    /// Checks the operator's limit, which applies regardless of progress.
    ///
    /// # Errors
    /// Returns the reason for an immediate shutdown.
    pub fn check_total(self, elapsed_ms: Millis) -> Result<(), Problem> {
        match self.total_ms.filter(|total_ms| elapsed_ms >= *total_ms) {
            Some(ms) => Err(problem!("primary_stop_timeout ({} s) has expired", ms / 1000)),
            None => Ok(()),
        }
    }
}

/// Returns true if [`StopLimits`] apply to a shutdown that an earlier run of the daemon or another
/// program has begun. A smart shutdown then becomes a fast one, because it admits no client and may
/// never end. Otherwise the daemon only closes its sessions, so that the shutdown can finish.
pub fn takes_over_shutdown(cluster: &ClusterState, own: &Facts) -> bool {
    let is_ours = matches!(&own.data, DataDirectory::Present { system_identifier, .. }
        if cluster.system_identifier() == Some(system_identifier));
    is_ours && own.postmaster_alive && !cluster.is_paused()
}

/// Returns true if the member should write its dirty buffers before it stops PostgreSQL. The
/// checkpoint is skipped if the server is out of service. A cutover runs a separate checkpoint.
pub fn writes_buffers_first(own: &Facts) -> bool {
    let is_planned = own.leaving || own.phase == Phase::Restarting;
    is_planned && is_in_service(own)
}

/// Returns true if the member reports the checkpoint that precedes a planned stop.
pub(crate) fn is_writing_checkpoint(facts: &Facts) -> bool {
    facts.step.is_some_and(|it| it.step == Step::Checkpoint)
}

/// Returns true if the server can serve its clients during a checkpoint.
pub fn is_in_service(own: &Facts) -> bool {
    own.state == PgState::Running && !own.hangs()
}

/// The purpose of a fast shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    DaemonStop,
    Switchover,
    /// The cluster becomes a standby cluster of another site.
    SiteHandover,
    /// The server is started again, or its data is replaced.
    Restart,
}

/// The transfers whose progress extends a shutdown after its checkpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transfers {
    pub streaming: bool,
    pub archiving: bool,
}

impl Transfers {
    /// Both transfers can continue later, so neither may keep a server from serving clients.
    /// `has_successor` means that a member that can replace this primary has all its WAL.
    pub fn awaited(occasion: Occasion, has_successor: bool) -> Transfers {
        let (streaming, archiving) = match occasion {
            Occasion::DaemonStop => (!has_successor, !has_successor),
            Occasion::Switchover => (!has_successor, false),
            Occasion::SiteHandover => (true, false),
            Occasion::Restart => (false, false),
        };
        Transfers { streaming, archiving }
    }
}

/// The kernel's counters for the checkpointer at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckpointerSample {
    /// The bytes written, in pages. A wakeup can write single bytes.
    pub written_pages: u64,
    /// The number of times that the process has begun to wait.
    pub waits: u64,
    /// Whether the process is in uninterruptible sleep, as during fsync.
    pub waits_for_disk: bool,
    /// The MiB that the device of the data directory has written, or 0 if this is unknown.
    pub device_mib: u64,
}

impl CheckpointerSample {
    /// Returns true if the checkpointer has made progress since `before`.
    ///
    /// During fsync, the process writes nothing. It is woken whenever a part of the file has reached
    /// the disk, or it waits once while the device writes. Neither happens if the disk hangs or the
    /// process is stopped. Wakeups also occur while the checkpointer is idle or polls for other
    /// processes, so they count only during I/O or if a checkpoint `is_running`.
    pub fn has_worked_since(&self, before: &CheckpointerSample, is_running: bool) -> bool {
        self.written_pages != before.written_pages
            || (is_running || self.waits_for_disk) && self.waits != before.waits
            || self.waits_for_disk && self.device_mib != before.device_mib
    }
}

/// The stop signals that the daemon has received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StopSignals {
    pub first_at: Option<Millis>,
    last_at: Option<Millis>,
    /// Whether the operator has repeated the signal to end the wait for a clean shutdown.
    pub is_repeated: bool,
}

impl StopSignals {
    #[must_use]
    pub fn received(self, now: Millis) -> StopSignals {
        let is_new = self.last_at.is_some_and(|at| now >= at + DUPLICATE_SIGNAL_MS);
        let first_at = self.first_at.or(Some(now));
        StopSignals { first_at, last_at: Some(now), is_repeated: self.is_repeated || is_new }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::state::Initialize;

    /// Promise P9.
    #[test]
    fn only_primary_stop_timeout_limits_total_duration() {
        let limits = |mode: bool, seconds: u64, is_primary| {
            let config = json!({"synchronous_mode": mode, "primary_stop_timeout": seconds});
            StopLimits::of(&Dynamic::from_value(Some(&config)), is_primary)
        };
        for unlimited in [limits(true, 0, true), limits(false, 7, true), limits(true, 7, false)] {
            assert_eq!(
                (unlimited.standstill_ms, unlimited.check_total(u64::MAX)),
                (45_000, Ok(()))
            );
        }
        let limited = limits(true, 7, true);
        assert!(limited.check_total(6_999).is_ok() && limited.check_total(7_000).is_err());
    }

    #[test]
    fn shutdown_of_own_server_is_taken_over_outside_a_pause() {
        let data = |identifier: &str| DataDirectory::Present {
            system_identifier: identifier.into(),
            timeline: 1,
            lsn: Default::default(),
            was_primary: true,
            clean: false,
        };
        let sql = Some(Default::default());
        let own = Facts { data: data("771"), postmaster_alive: true, sql, ..Facts::default() };
        let initialize = Initialize::Done { system_identifier: "771".into() };
        let mut cluster = ClusterState { initialize, ..ClusterState::default() };
        assert!(takes_over_shutdown(&cluster, &own), "an existing session proves nothing");
        assert!(!takes_over_shutdown(&cluster, &Facts { data: data("772"), ..own.clone() }));
        cluster.pause = Some(Default::default());
        assert!(!takes_over_shutdown(&cluster, &own));
    }

    #[test]
    fn buffers_are_written_first_only_if_planned_stop_is_not_urgent() {
        let running = Facts { state: PgState::Running, ..Facts::default() };
        let leaving = Facts { leaving: true, ..running.clone() };
        assert!(writes_buffers_first(&leaving));
        assert!(writes_buffers_first(&Facts { phase: Phase::Restarting, ..running.clone() }));
        assert!(!writes_buffers_first(&Facts { phase: Phase::Demoting, ..running }));
        assert!(!writes_buffers_first(&Facts { disk_hangs: true, ..leaving.clone() }));
        assert!(!writes_buffers_first(&Facts { state: PgState::Starting, ..leaving }));
    }

    #[test]
    fn transfers_never_delay_server_that_could_serve() {
        let none = Transfers::default();
        assert_eq!(Transfers::awaited(Occasion::Restart, false), none);
        assert_eq!(Transfers::awaited(Occasion::DaemonStop, true), none);
        assert_eq!(Transfers::awaited(Occasion::Switchover, true), none);
        let both = Transfers { streaming: true, archiving: true };
        assert_eq!(Transfers::awaited(Occasion::DaemonStop, false), both);
    }

    /// Promise P9.
    #[test]
    fn long_fsync_is_distinguished_from_hang() {
        let idle = CheckpointerSample::default();
        let in_fsync = CheckpointerSample { waits_for_disk: true, ..idle };
        let works =
            |sample: CheckpointerSample, is_running| sample.has_worked_since(&idle, is_running);
        assert!(works(CheckpointerSample { written_pages: 1, ..idle }, false));
        assert!(works(CheckpointerSample { waits: 1, ..in_fsync }, false));
        assert!(works(CheckpointerSample { device_mib: 1, ..in_fsync }, false));
        assert!(works(CheckpointerSample { waits: 1, ..idle }, true));
        assert!(!works(in_fsync, true), "the disk hangs");
        assert!(!works(CheckpointerSample { device_mib: 1, ..idle }, true), "it is stopped");
        assert!(!works(CheckpointerSample { waits: 1, ..idle }, false), "it polls");
    }

    #[test]
    fn duplicate_signals_do_not_end_wait() {
        let after = |times: &[Millis]| {
            times.iter().fold(StopSignals::default(), |all, at| all.received(*at)).is_repeated
        };
        assert!(!after(&[9_000]) && !after(&[9_000, 9_010, 10_000, 11_000, 12_000]));
        assert!(after(&[9_000, 11_000]) && after(&[9_000, 11_000, 11_001]));
    }
}
