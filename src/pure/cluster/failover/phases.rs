//! The phases of a change of leader: how long the cluster was without one, and what took the time.
use serde::{Deserialize, Serialize};

use crate::cluster::Millis;
use crate::postgres::wal::timeline_history::Switch;

/// Times in ms since the leader before gave its last sign of life. All were taken on one node, the
/// arbiter, by its monotonic clock. `None`: it did not see that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Phases {
    /// The connection to that leader ended. A host that falls silent keeps it.
    pub noticed: Option<Millis>,
    /// Its lease was over: run out, or given back.
    pub lease_over: Option<Millis>,
    /// The members had sent their positions, or were waited for long enough.
    pub positions: Option<Millis>,
    /// The next leader had the lease.
    pub granted: Option<Millis>,
    /// Its PostgreSQL had left recovery.
    pub promoted: Option<Millis>,
    /// Its commits were acknowledged: none waited for a standby that is not there.
    pub writable: Option<Millis>,
}

impl Phases {
    /// The phases by name, in their order.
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

/// A change of leader, as the arbiter timed it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaderChange {
    /// Number of the grant.
    pub epoch: u64,
    /// Name of the new leader.
    pub leader: String,
    /// The timeline that it left, and where: its row in `history`. `None`: it began no timeline, or
    /// that was not seen.
    pub left: Option<Switch>,
    /// The times.
    pub phases: Phases,
}
