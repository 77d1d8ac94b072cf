//! The leader lease, and all that the replicated state holds for its next grant.
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::cluster::RaftId;

/// The right to accept writes: held by one node, by log entries only.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lease {
    /// The node that may write.
    pub holder: RaftId,
    /// Number of the grant, counted from 1.
    pub epoch: u64,
    /// Time in ms for which a confirmed renewal extends it.
    pub ttl_ms: u64,
    /// To create the cluster: `initialize` is empty and `leader` absent meanwhile. Or to lead it.
    pub purpose: Purpose,
    /// The lowest ttl in ms that the configuration has asked for since `ttl_ms` was agreed on;
    /// `None`: none was lower. The holder may have proposed any of them, and its proposal may still
    /// be on its way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lowest_ms: Option<u64>,
    /// Number of changes of `ttl_ms`; a change that was proposed for another number is refused.
    #[serde(default)]
    pub retimes: u64,
}

impl Lease {
    pub fn new(holder: RaftId, epoch: u64, ttl_ms: u64, purpose: Purpose) -> Lease {
        Lease { holder, epoch, ttl_ms, purpose, lowest_ms: None, retimes: 0 }
    }

    /// The ttl that a renewal may carry, in ms: the shorter of what is agreed on and what is about
    /// to be. What an arbiter respects (`ttl_ms`) is never less.
    pub fn counted_ms(&self) -> u64 {
        self.lowest_ms.map_or(self.ttl_ms, |lowest| lowest.min(self.ttl_ms))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    Initialise,
    Lead,
}

/// Patroni's `sync` key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sync {
    /// Name of the leader that the set belongs to.
    pub leader: String,
    /// Names of the synchronous standbys, sorted; all but `quorum` of them hold each acknowledged
    /// commit.
    pub sync_standby: Vec<String>,
    /// Number of these standbys that may lack a commit; 0 except with `synchronous_mode: quorum`.
    pub quorum: u32,
    /// The copy that each of them had when it was named: another copy under the same name holds
    /// nothing for certain. A member that is absent here had no number, or an older version named
    /// it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub copies: BTreeMap<String, CopyId>,
    /// The timeline that was reserved for the leader by the grant that put it here, or on which it was, promoted by
    /// hand; the lowest of several grants in a row. Or the one that it begins after its cluster has followed another one.
    /// Zero once the leader itself has named its standbys.
    #[serde(default)]
    pub timeline: u32,
    /// Index of the entry that ended the leader's lease by time, where `quorum` is not 0: a standby counts once it
    /// has stopped streaming since. 0: that lease is in force, or was given back.
    #[serde(default, skip_serializing_if = "super::is_zero")]
    pub ended_at: u64,
    /// The set before that grant: it still counts while that timeline has not begun. `None`: the
    /// leader itself has named this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<Box<Sync>>,
}

impl Sync {
    /// Grants in a row that came to nothing are remembered up to this number.
    const BEFORE_MAX: usize = 8;

    /// A grant, to another member or to the same one: from that entry on it alone is known to hold everything.
    pub fn granted(self, leader: String, copy: Option<CopyId>, timeline: u32) -> Sync {
        let older = std::iter::successors(Some(&self), |sync| sync.before.as_deref()).count();
        let copies = copy.map(|copy| (leader.clone(), copy)).into_iter().collect();
        let before = (older < Sync::BEFORE_MAX).then(|| Box::new(self));
        Sync { leader, copies, timeline, before, ..Sync::default() }
    }
}

/// Number of one copy of the cluster, drawn when the copy has been made and kept with it: a
/// member's name stays, its copy may be another. 0: none was drawn (initdb's, or an older
/// version's).
pub type CopyId = u64;

/// The members to which a lease may be granted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failsafe {
    /// Their ids, that of the leader among them.
    pub members: BTreeSet<RaftId>,
    /// Their raft addresses: a member that lost its state directory is back there under another id.
    pub addrs: BTreeSet<String>,
    /// Drawn by the leader's daemon at its start: only that daemon relies on the set. What an earlier one
    /// proposed may still be on its way.
    pub named_by: u64,
    /// Index of the entry that named them.
    pub version: u64,
    /// The last leader gave its lease back, and does not write. False while a lease is in force.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub released: bool,
}

/// Patroni's `failover` key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailoverRequest {
    /// The member that must be leading for this to apply; `None` for a failover.
    pub leader: Option<String>,
    /// The member that shall lead next; `None`: the best one.
    pub candidate: Option<String>,
    /// Time of execution, ISO 8601 with an offset; `None`: at once.
    pub scheduled_at: Option<String>,
}

/// A decision about the next leader, with a verdict for each member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Decision {
    /// The grant's epoch; for a decision without a winner the epoch that would have come.
    pub epoch: u64,
    /// Name of the next leader; `None`: no member is eligible.
    pub winner: Option<String>,
    /// The circumstances, one sentence.
    pub reason: String,
    /// One per member, in the order of their Raft ids.
    pub verdicts: Vec<Verdict>,
    /// Wall clock, ISO 8601, for people.
    pub at: String,
}

/// The outcome for one member, and the rule behind it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Verdict {
    /// Name of the member.
    pub member: String,
    /// `chosen`, `eligible`, or `refused`.
    pub outcome: String,
    /// The rule that decided, in words.
    pub rule: String,
    /// The figures that the rule was applied to, `lag_bytes=0 timeline=3`; may be empty.
    pub inputs: String,
}
