//! Recognizes members whose Raft states are from different times and allow no election.
//!
//! A member gives up its vote when it stops. After a restore of copies that were taken one host at a
//! time, each member can therefore be waiting for the others.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::RaftId;

/// The part of a member's Raft state that determines whether it can become the arbiter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Candidacy {
    /// The voters according to this member.
    pub voters: Vec<RaftId>,
    /// The term and the index of its last log entry.
    pub log_end: (u64, u64),
}

/// Returns true if none of the `members` can win. Only a voter campaigns, and no member votes for a
/// candidate whose log is older than its own.
pub(crate) fn is_deadlocked(members: &BTreeMap<RaftId, &Candidacy>) -> bool {
    let can_win = |(id, own): (&RaftId, &&Candidacy)| {
        let grants =
            |voter: &&RaftId| members.get(voter).is_none_or(|it| it.log_end <= own.log_end);
        own.voters.contains(id) && own.voters.iter().filter(grants).count() * 2 > own.voters.len()
    };
    let is_complete = members.values().flat_map(|it| &it.voters).all(|id| members.contains_key(id));
    !members.is_empty() && is_complete && !members.iter().any(can_win)
}
