//! Defines the phases of a leader change, which show how long the cluster had no leader and where
//! the time was spent.
use serde::{Deserialize, Serialize};

use crate::cluster::Millis;
use crate::postgres::wal::timeline_history::Switch;

/// Times in ms since the previous leader's last heartbeat. The arbiter measures all of them with
/// its monotonic clock. `None` means that the arbiter did not observe the phase.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Phases {
    /// The connection to the previous leader closed. It stays open if the host stops responding.
    pub noticed: Option<Millis>,
    /// The previous leader's lease expired or was released.
    pub lease_over: Option<Millis>,
    /// The members reported their WAL positions, or the wait for them timed out.
    pub positions: Option<Millis>,
    /// The new leader was granted the lease.
    pub granted: Option<Millis>,
    /// The new leader's PostgreSQL left recovery.
    pub promoted: Option<Millis>,
    /// The new leader could acknowledge commits without waiting for an absent standby.
    pub writable: Option<Millis>,
}

impl Phases {
    /// Returns the phases with their names, in chronological order.
    pub fn named(&self) -> [(&'static str, Option<Millis>); 6] {
        [
            ("noticed", self.noticed),
            ("lease_over", self.lease_over),
            ("positions", self.positions),
            ("granted", self.granted),
            ("promoted", self.promoted),
            ("writable", self.writable),
        ]
    }
}

/// A leader change as timed by the arbiter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaderChange {
    /// Epoch of the new leader's lease.
    pub epoch: u64,
    pub leader: String,
    /// Switch point of the new leader's timeline, which identifies its row in `history`. `None` if
    /// the leader started no timeline or the arbiter did not observe it.
    pub left: Option<Switch>,
    pub phases: Phases,
}
