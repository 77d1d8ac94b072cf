//! The facts about a member's PgBouncer and about the leader's hold.
use serde::{Deserialize, Serialize};

/// What a member reports about its pooler and, as the leader, about its hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PoolerFacts {
    /// The ID of the hold that this leader requests.
    pub hold: Option<u64>,
    /// Why this leader's last hold left clients connected to PostgreSQL, if it did.
    pub undrained: Option<String>,
    /// Whether this member drives a pooler.
    pub configured: bool,
    /// The pooler's response to the hold in effect.
    pub answer: Option<Answer>,
    pub health: Health,
}

impl PoolerFacts {
    /// Returns the value for `Facts::pooler`, which is absent in a cluster without poolers.
    pub fn published(&self) -> Option<Box<PoolerFacts>> {
        (*self != PoolerFacts::default()).then(|| Box::new(self.clone()))
    }

    /// Withdraws the hold when the node flow changes state. The poolers stay paused until a leader
    /// is in service. A new switchover also discards the result of the previous hold.
    pub fn node_moved(&mut self, starts_switchover: bool) {
        self.hold = None;
        self.undrained.take_if(|_| starts_switchover);
    }
}

/// A pooler's response to a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    pub hold: u64,
    /// The number of transactions that are still open, or `None` if the pooler could not be paused.
    pub open: Option<u64>,
}

/// The result of the last inspection of a pooler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Health {
    /// The error of the last failed command or file write.
    pub problem: Option<String>,
    /// Whether the pooler keeps clients waiting although there is no hold.
    pub paused: bool,
    /// A database that is missing or does not point at the leader.
    pub misdirected: Option<String>,
    /// Whether a database uses session pooling.
    pub session_mode: bool,
    /// Whether `server_login_retry` exceeds one second.
    pub slow_retry: bool,
}
