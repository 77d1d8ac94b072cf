//! The conditions that the remaining replicas must meet before a server is stopped. A rolling
//! restart evaluates them on gossip, and `surus ctl wait may-stop` on the members' own responses.
use crate::cluster::Millis;
use crate::config::{Dynamic, SynchronousMode};

/// A `recovery_min_apply_delay` up to this duration is waited for.
pub(super) const SHORT_DELAY_MS: Millis = 10_000;

/// The replication status of a running replica.
#[derive(Clone, Copy, Debug)]
pub struct Replica<'a> {
    pub name: &'a str,
    /// Whether the replica is tagged `nostream`, so that it reads only the WAL archive.
    pub nostream: bool,
    pub streams: bool,
    pub is_on_leaders_timeline: bool,
    /// The bytes of WAL that the replica has not received, or `None` if unknown.
    pub lag: Option<u64>,
}

impl Replica<'_> {
    /// Checks that the replica streams the leader's timeline.
    ///
    /// # Errors
    /// Returns the obstacle.
    pub fn check_streaming(&self) -> Result<(), String> {
        match (self.streams, self.is_on_leaders_timeline) {
            (false, _) => Err(format!("{} is not streaming", self.name)),
            (true, false) => Err(format!("{} is not on the leader's timeline yet", self.name)),
            (true, true) => Ok(()),
        }
    }

    /// Checks that the replica streams within `lag_max` bytes, unless it is not meant to stream.
    /// `size` formats a number of bytes.
    ///
    /// # Errors
    /// Returns the obstacle.
    pub fn check(&self, lag_max: u64, size: impl Fn(u64) -> String) -> Result<(), String> {
        if self.nostream {
            return Ok(());
        }
        self.check_streaming()?;
        let name = self.name;
        match self.lag {
            None => Err(format!("the lag of {name} is unknown")),
            Some(bytes) if bytes > lag_max => Err(format!(
                "{name} is {} behind, which exceeds maximum_lag_on_failover",
                size(bytes)
            )),
            Some(_) => Ok(()),
        }
    }
}

/// Returns true if a standby cannot stream soon because of `recovery_min_apply_delay`. After a
/// restart or a leader change, PostgreSQL first replays the WAL that it already has.
pub fn is_held_by_delay(apply_delay_ms: Millis, streams: bool) -> bool {
    apply_delay_ms > SHORT_DELAY_MS && !streams
}

/// Returns the obstacle of a standby for which [`is_held_by_delay`] is true.
pub fn held_by_delay(name: &str) -> String {
    format!("{name} is not streaming until its recovery_min_apply_delay has passed")
}

/// Returns true if commits wait while there is no synchronous standby.
pub fn is_strict(dynamic: &Dynamic) -> bool {
    dynamic.synchronous_mode_strict
        && dynamic.synchronous_mode != SynchronousMode::Off
        && dynamic.standby_cluster.is_none()
}

/// Returns the obstacle to stopping the last member that could be the synchronous standby.
pub fn last_standby(name: &str) -> String {
    format!(
        "without {name}, synchronous_mode_strict would block commits, because no other replica \
         could be the synchronous standby"
    )
}
