//! The state of `failsafe_mode`, as shown in `GET /patroni` and the dump. A leader continues
//! without an arbiter while every candidate promises not to become leader.
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::cluster::{Millis, RaftId};

/// The promises of the potential leaders while no arbiter responds to this leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promises {
    /// The time on the local clock since which the lease has depended on the promises. It is `None`
    /// if a promise was missing from the start.
    pub since: Option<Millis>,
    /// The members that have promised, each with the time on the local clock until which this
    /// leader relies on the promise.
    pub until: BTreeMap<RaftId, Millis>,
    /// The members that have not responded to the latest renewals. Without their promises the lease
    /// expires.
    pub missing: BTreeSet<RaftId>,
}
