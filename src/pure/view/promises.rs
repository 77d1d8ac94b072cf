//! The promises by which a leader goes on without an arbiter, for people: `GET /patroni` and the dump.
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::cluster::{Millis, RaftId};

/// The promises of the members that could become leader, while no arbiter answers this one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promises {
    /// Time (own clock) since which the lease rests on them; `None`: it does not, as one was missing from the start.
    pub since: Option<Millis>,
    /// The members that have promised, each with the time (own clock) until which this leader counts on it.
    pub until: BTreeMap<RaftId, Millis>,
    /// The members that have not answered the last renewals: without them the lease ends.
    pub missing: BTreeSet<RaftId>,
}
