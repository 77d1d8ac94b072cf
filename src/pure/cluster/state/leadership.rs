//! Defines the leader lease and the replicated state that determines its next grant.
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::cluster::RaftId;
use crate::postgres::wal::lsn::Lsn;

/// The right to accept writes. One node holds it, and only Raft log entries change it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lease {
    /// The node that may write.
    pub holder: RaftId,
    /// Number of the grant, starting at 1.
    pub epoch: u64,
    /// Time in ms by which a confirmed renewal extends the lease.
    pub ttl_ms: u64,
    /// Whether the lease is for creating the cluster or for leading it. During creation,
    /// `initialize` is empty and `leader` is absent.
    pub purpose: Purpose,
    /// The lowest ttl in ms that the configuration has requested since `ttl_ms` was agreed on, or
    /// `None` if none was lower. The holder may have proposed any of these values, and that
    /// proposal may still be in flight.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lowest_ms: Option<u64>,
    /// Number of changes of `ttl_ms`. A change proposed against a different count is rejected.
    #[serde(default)]
    pub retimes: u64,
}

impl Lease {
    pub fn new(holder: RaftId, epoch: u64, ttl_ms: u64, purpose: Purpose) -> Lease {
        Lease { holder, epoch, ttl_ms, purpose, lowest_ms: None, retimes: 0 }
    }

    /// Returns the ttl in ms that a renewal may carry: the lower of the agreed ttl and any pending
    /// ttl. The arbiter always waits for `ttl_ms`, which is never less.
    pub fn renewal_ttl_ms(&self) -> u64 {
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
    /// The synchronous standbys, sorted. Each acknowledged commit is on all but at most `quorum`.
    pub sync_standby: Vec<String>,
    /// Number of these standbys that may lack a commit; 0 except with `synchronous_mode: quorum`.
    pub quorum: u32,
    /// Each member's copy ID when it was added. Another copy under the same name is not guaranteed
    /// to have any commit. A member has no entry if it had no copy ID or an older version added it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub copies: BTreeMap<String, CopyId>,
    /// The timeline reserved for the leader by the grant that created this set, or the timeline
    /// that the leader was on after a manual promotion. After consecutive grants it is the lowest
    /// of them. After the promotion of a standby cluster, it is the timeline that the leader
    /// starts. Zero once the leader has named its standbys as a primary.
    #[serde(default)]
    pub timeline: u32,
    /// Index of the entry in which the leader's lease expired, set only if `quorum` is not 0. A
    /// standby counts toward the quorum once it has stopped streaming after that entry. Zero if the
    /// lease is still valid or was released.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub ended_at: u64,
    /// The set before the grant, which still applies until `timeline` has started. `None` if the
    /// leader named this set as a primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<Box<Sync>>,
    /// True if the standbys may lack commits that did not wait for them, because of
    /// `synchronous_commit`. The limits of asynchronous replication then apply too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_local_commits: bool,
    /// The leader's timeline and WAL position before its promotion, while too few standbys have
    /// reported that WAL. The set then covers only later commits, and a successor must have
    /// reached this position to have those of earlier leaders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub floor: Option<(u32, Lsn)>,
}

pub(super) fn is_zero(index: &u64) -> bool {
    *index == 0
}

impl Sync {
    /// Maximum number of consecutive unused grants that are retained.
    const BEFORE_MAX: usize = 8;

    /// Returns the set after a grant to `leader`, which may also be the previous leader. From that
    /// entry on, only `leader` is known to have all commits.
    pub fn granted(self, leader: String, copy: Option<CopyId>, timeline: u32) -> Sync {
        let older = std::iter::successors(Some(&self), |sync| sync.before.as_deref()).count();
        let copies = copy.map(|copy| (leader.clone(), copy)).into_iter().collect();
        let before = (older < Sync::BEFORE_MAX).then(|| Box::new(self));
        Sync { leader, copies, timeline, before, ..Sync::default() }
    }

    /// Returns true if the leader named these standbys before its promotion.
    pub(crate) fn is_first(&self) -> bool {
        self.floor.is_some() && self.timeline != 0
    }

    /// Returns true if `floor` is set here or in one of the earlier sets in `before`.
    pub(crate) fn records_floor(&self) -> bool {
        self.floor.is_some() || self.before.as_deref().is_some_and(Sync::records_floor)
    }

    /// Returns true if `has_local_commits` is set here or in one of the earlier sets in `before`.
    pub(crate) fn records_local_commits(&self) -> bool {
        self.has_local_commits || self.before.as_deref().is_some_and(Sync::records_local_commits)
    }
}

/// Identifies one physical copy of the cluster's data. The ID is generated when the copy is
/// complete and is stored with it, because a member keeps its name when its data is replaced. Zero
/// means that no ID was generated, as for data created by initdb or by an older version.
pub type CopyId = u64;

/// The members to which a lease may be granted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failsafe {
    /// Raft IDs of the members, including the leader.
    pub members: BTreeSet<RaftId>,
    /// Raft addresses of the members. A member that lost its state directory returns at the same
    /// address with a new ID.
    pub addrs: BTreeSet<String>,
    /// A value that the leader's daemon generates at startup. Only that daemon run relies on the
    /// set, because proposals of an earlier run may still be in flight.
    pub named_by: u64,
    /// Index of the entry that set the members.
    pub version: u64,
    /// True if the last leader released its lease and is not writing. False while a lease is valid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub released: bool,
}

/// Patroni's `failover` key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailoverRequest {
    /// The member that must be the leader for the request to apply. `None` for a failover.
    pub leader: Option<String>,
    /// The requested next leader. `None` selects the best candidate.
    pub candidate: Option<String>,
    /// Scheduled time in ISO 8601 with an offset. `None` means immediately.
    pub scheduled_at: Option<String>,
}

/// A decision about the next leader, with a verdict for each member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Decision {
    /// Epoch of the grant. For a decision without a winner, the epoch that a grant would have had.
    pub epoch: u64,
    /// Name of the next leader, or `None` if no member is eligible.
    pub winner: Option<String>,
    /// A one-sentence description of the circumstances.
    pub reason: String,
    /// One verdict per member, ordered by Raft ID, and then one that describes the previous leader.
    pub verdicts: Vec<MemberVerdict>,
    /// Wall-clock time in ISO 8601, for display only.
    pub at: String,
}

/// The outcome for one member, and the rule behind it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberVerdict {
    pub member: String,
    /// `chosen`, `eligible` or `refused`, or `previous` for the record of the previous leader.
    pub outcome: String,
    /// Description of the deciding rule.
    pub rule: String,
    /// The inputs of the rule, for example `lag_bytes=0 timeline=3`. May be empty.
    pub inputs: String,
}
