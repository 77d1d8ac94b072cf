//! Decides when a standby runs without a restore_command that hangs, and when it gets the command
//! back.
//!
//! PostgreSQL tries the archive first, even for WAL that is in pg_wal or that the upstream would
//! send. While the command hangs, a starting standby accepts no connections and a running standby
//! does not stream. PostgreSQL exits if the command is killed by a signal, so the only remedy is a
//! restart without the command.
use crate::cluster::Millis;
use crate::cluster::facts::Phase;
use crate::config::{Dynamic, Tags};
use crate::postgres::version::{Feature, Version};

/// Duration after which a run of restore_command on a running standby is treated as hung.
pub const RUNNING_RESTORE_MS_MAX: Millis = 30_000;
/// Timeout for one run of restore_command during a start with an upstream.
pub const START_RESTORE_MS_MAX: Millis = 20_000;
/// Timeout for one run of restore_command during a start without a leader, or after a restart that
/// was requested because the command hung.
pub const URGENT_RESTORE_MS_MAX: Millis = 5_000;
/// Maximum time without replay progress while the command is disabled. A standby that is not
/// streaming by then may need WAL that only the archive has.
const STALL_MS_MAX: Millis = 60_000;

/// Returns true if a standby may temporarily run without its archive. A `nofailover` standby may be
/// delayed on purpose by a restore_command that waits, a `nostream` standby has no other source,
/// and a standby cluster's newest WAL may exist only in the archive.
pub fn is_allowed(tags: &Tags, dynamic: &Dynamic) -> bool {
    !tags.nofailover() && !tags.nostream() && dynamic.standby_cluster.is_none()
}

/// The standby to which a decision applies.
#[derive(Clone, Copy, Debug)]
pub struct Standby<'a> {
    /// The node's tags.
    pub tags: &'a Tags,
    /// The dynamic configuration in effect.
    pub dynamic: &'a Dynamic,
    /// The node's phase.
    pub phase: Phase,
    /// The PostgreSQL version.
    pub version: Version,
}

impl Standby<'_> {
    /// Returns true if the command can be re-enabled without another restart.
    fn can_reenable(&self) -> bool {
        self.version.has(Feature::RESTORE_COMMAND_BY_RELOAD)
    }
}

/// Returns true if a running standby may be restarted, given that its upstream accepts the login and
/// restore_command has run for [`RUNNING_RESTORE_MS_MAX`].
pub(super) fn may_restart(standby: Standby) -> bool {
    let is_managed = standby.phase == Phase::Following && !standby.dynamic.pause;
    let may_bypass = is_allowed(standby.tags, standby.dynamic) && standby.can_reenable();
    is_managed && may_bypass
}

/// The circumstances of one start of a standby.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    pub has_upstream: bool,
    /// True if only a previously followed site's archive may have needed WAL.
    pub needs_former_archive: bool,
}

/// Returns the timeout for one run of restore_command during a start. If it expires, or if
/// PostgreSQL exits in archive recovery, the standby is started again without the command. Returns
/// `None` if the command must be kept, because the archive may have WAL that no member has.
/// `has_hung` is true if the command is the reason for this start.
pub(super) fn start_timeout_ms(standby: Standby, start: Start, has_hung: bool) -> Option<Millis> {
    // A replica that was built without a leader may have been restored from the archive.
    let is_restored = !start.has_upstream && standby.phase == Phase::Building;
    match () {
        () if is_restored || start.needs_former_archive => None,
        () if !is_allowed(standby.tags, standby.dynamic) => None,
        // Without a leader, waiting could keep every member from being elected.
        () if !start.has_upstream => Some(URGENT_RESTORE_MS_MAX),
        () if !standby.can_reenable() => None,
        () if has_hung => Some(URGENT_RESTORE_MS_MAX),
        () => Some(START_RESTORE_MS_MAX),
    }
}

/// Measures for how long a standby without its archive has made no progress.
#[derive(Debug, Default)]
pub(super) struct BypassTimer {
    /// The last activity of the startup process, and the time at which it was first observed.
    activity: Option<(Option<String>, Millis)>,
}

impl BypassTimer {
    /// Returns true once the standby is following and streaming, or once the `activity` of its
    /// startup process has not changed for a minute.
    ///
    /// Startup may spend minutes replaying pg_wal. With a fixed timeout, PostgreSQL would get the
    /// command back before it contacts the upstream, and would block on it again.
    pub(super) fn has_expired(
        &mut self,
        now: Millis,
        phase: Phase,
        streams: bool,
        activity: Option<String>,
    ) -> bool {
        let unchanged = self.activity.take().filter(|(known, _)| *known == activity);
        let (_, since) = self.activity.insert(unchanged.unwrap_or((activity, now)));
        phase == Phase::Following && streams || now >= *since + STALL_MS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a start that takes longer than a minute would get the command back before it
    /// finishes.
    #[test]
    fn stall_timer_restarts_on_replay_progress() {
        let mut timer = BypassTimer::default();
        let mut is_due = |now: Millis, segment: u64| {
            let activity = Some(format!("recovering {segment}"));
            timer.has_expired(now, Phase::Following, false, activity)
        };
        for segment in 1..4 {
            let since = segment * 60_000;
            assert!(!is_due(since, segment) && !is_due(since + 59_999, segment), "{segment}");
        }
        assert!(is_due(240_000, 3), "the next segment is missing");
    }

    #[test]
    fn bypass_ends_when_following_standby_streams() {
        let mut timer = BypassTimer::default();
        assert!(!timer.has_expired(90_000, Phase::Restarting, true, None));
        assert!(timer.has_expired(90_500, Phase::Following, true, None));
    }
}
