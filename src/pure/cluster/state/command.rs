//! Defines [`Command`], which lists everything that the Raft log can do to the replicated state.
//!
//! The names of the variants and fields are stored in the log, and must not change.
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::events::Event;
use super::leadership::is_zero;
use super::lease_end::LeaseEnd;
use super::peers;
use super::{
    CopyId, Decision, FailoverRequest, HistoryRow, Member, PromotionOrder, Purpose, Status, Sync,
};
use crate::cluster::failover::data_loss::Loss;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::failover::phases::LeaderChange;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::membership::tokens::IssuedToken;
use crate::cluster::sort_order::RecordedOrder;
use crate::cluster::state::rollout::Change;
use crate::cluster::{RaftId, cutover};
use crate::config::SafeDefaults;
use crate::postgres::wal::timeline_history::Switch;
use crate::problem::Problem;

/// A proposed change of the replicated state. It carries its expectations about the state, so
/// repeating it is harmless.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Command {
    /// Updates a member's durable description (address, tags, version).
    SetMember {
        /// The member. Only that member may propose this command.
        id: RaftId,
        member: Member,
    },
    /// The operator requests the removal of a lost member. The arbiter removes its vote and its
    /// member entry in one membership change, or refuses with a reason.
    RemoveMember {
        id: RaftId,
        /// Whether to remove even a reachable member, for when the operator cannot stop its daemon.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        even_if_alive: bool,
    },
    /// The arbiter declined a removal.
    KeepMember { id: RaftId, reason: String },
    /// The operator restores or revokes a member's vote.
    SetVote {
        id: RaftId,
        /// False if the member should remain or become a learner.
        vote: bool,
    },
    /// The operator issues a join token.
    IssueToken {
        /// The token, without its secret.
        token: IssuedToken,
    },
    /// The operator revokes a join token.
    RevokeToken { key: NodeKey },
    /// The arbiter's decision that `holder` may write.
    Grant {
        /// The number of this grant. It is refused unless it is the previous epoch plus 1.
        epoch: u64,
        /// The node that may write from now on.
        holder: RaftId,
        ttl_ms: u64,
        /// Whether the lease is for creating the cluster or for leading it.
        purpose: Purpose,
        /// The verdicts that led to this grant.
        decision: Decision,
        /// The lowest timeline ID that the holder's promotion may start, or 0 if none is reserved.
        #[serde(default)]
        timeline: u32,
        /// The evaluated data directory's copy ID. `None` if an older version proposed the grant.
        #[serde(default)]
        copy: Option<CopyId>,
        /// The configuration version under which the candidates were evaluated; `None` for any.
        #[serde(default)]
        config_version: Option<u64>,
    },
    /// The arbiter observed that the lease expired.
    LeaseOver {
        /// Epoch of the expired lease.
        epoch: u64,
        reason: String,
        /// The holder's last reported WAL position, if known, for elections after its failure.
        #[serde(default)]
        last: Option<LastLeader>,
        /// The index that the arbiter had applied when it evaluated the lease, or `None` if it knew
        /// of no pause. An evaluation from before a pause is obsolete.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        judged_at: Option<u64>,
    },
    /// The holder releases the lease. Its PostgreSQL no longer accepts writes.
    Release {
        /// Epoch of the released lease.
        epoch: u64,
        reason: String,
        /// The end of the holder's WAL after a clean shutdown. `None` if the shutdown was not clean
        /// or the server was not writable.
        shutdown: Option<Status>,
        /// The next leader in a planned switchover, or `None` to choose the best candidate.
        hand_over_to: Option<String>,
        /// Whether a switchover or failover request was executed as far as possible and has ended.
        #[serde(default)]
        carried_out: bool,
    },
    /// The holder proposes a new ttl for its lease. If the new ttl is shorter, its guard already
    /// enforces it.
    Retime {
        epoch: u64,
        ttl_ms: u64,
        /// The value of [`Lease::retimes`](super::Lease::retimes) known to the holder, so
        /// that a late proposal is refused.
        #[serde(default)]
        expected: u64,
    },
    /// The holder's guard has a deadline again after a pause, so its lease can expire from now on.
    EndPause {
        epoch: u64,
        /// Index of the entry that removed the pause from the configuration, so that a late
        /// proposal cannot end a later pause.
        resumed: u64,
    },
    /// The operator asserts that the holder's PostgreSQL is not running, which cannot be verified.
    /// Resuming from a pause then no longer waits for the holder's guard.
    LeaderIsDown {
        /// Epoch of that leader's lease.
        epoch: u64,
    },
    /// The same assertion during a pause that continues, together with the member that should
    /// replace the leader.
    ReplaceLeader {
        /// Epoch of that leader's lease.
        epoch: u64,
        /// Name of the replacement.
        candidate: String,
    },
    /// The cluster was created. One entry sets its system identifier, configuration and leader.
    Initialised {
        /// Epoch of the lease under which the cluster was created.
        epoch: u64,
        /// The system identifier of the new cluster, in decimal.
        system_identifier: String,
        /// The initial dynamic configuration.
        config: Value,
        /// The first defaults, if every member can read them. Filled in by the consensus layer.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        defaults: Option<SafeDefaults>,
        /// The copy ID of the founder's data, which the driver fills in. Zero without `defaults`.
        #[serde(default, skip_serializing_if = "is_zero")]
        copy: CopyId,
    },
    /// Creating the cluster failed. This releases the lease.
    InitialiseFailed {
        /// Epoch of the lease under which the attempt was made.
        epoch: u64,
        /// Name of the node that made the attempt.
        node: String,
        /// The error, with the last output of the command that failed.
        reason: String,
        /// Wall-clock time in ISO 8601, filled in by the host.
        at: String,
    },
    /// No member is eligible to become the leader.
    NobodyEligible {
        /// The verdict on each member. `winner` is `None`.
        decision: Decision,
    },
    /// Replaces the dynamic configuration, provided that it has version `expected` if that is set.
    SetConfig {
        /// The complete new configuration, as the operator wrote it.
        value: Value,
        /// The version to replace, or `None` for any version.
        expected: Option<u64>,
    },
    /// Merges a patch into the dynamic configuration. A null value deletes its key.
    PatchConfig {
        /// A JSON object to merge.
        patch: Value,
    },
    /// Requests a switchover or failover, replacing any earlier request.
    SetFailover { request: FailoverRequest },
    /// Like [`Command::SetFailover`], for a switchover to a member of `site`.
    SwitchToSite { request: FailoverRequest, site: String },
    /// Like [`Command::SetFailover`], for a switchover that requires all poolers to be drained.
    SetDrainedSwitchover { request: FailoverRequest, site: Option<String> },
    /// Cancels the requested switchover or failover.
    ClearFailover {
        /// The request to cancel, or `None` for any request.
        expected: Option<FailoverRequest>,
    },
    /// Changes the synchronous set. Only the holder of `epoch` may propose this.
    SetSync {
        /// Epoch of the leader that the set belongs to.
        epoch: u64,
        /// The new set, or `None` if synchronous mode is off.
        sync: Option<Sync>,
        /// The version of the set to replace, or `None` for any version. A late proposal must not
        /// name a standby that PostgreSQL no longer waits for.
        #[serde(default)]
        expected: Option<u64>,
    },
    /// The holder names the members that may become the next leader while `failsafe_mode` is on.
    SetFailsafe {
        /// Epoch of the holder's lease.
        epoch: u64,
        /// The IDs of those members, including the holder, or `None` if the mode is off.
        members: Option<BTreeSet<RaftId>>,
        /// A random ID that the holder's daemon generated at startup.
        named_by: u64,
        /// The version of the set to replace, or 0 if there is none.
        expected: u64,
    },
    /// A leader was promoted. All values were read from the new timeline's history file; none is
    /// derived.
    AddHistory {
        /// The parent timeline and its switch point, for Patroni's `history`.
        row: HistoryRow,
        #[serde(default)]
        timeline: u32,
        /// The new timeline's history, oldest switch first. The last switch corresponds to `row`.
        #[serde(default)]
        way: Vec<Switch>,
    },
    /// The arbiter's timings for a completed leader change.
    NotePhases {
        /// The change, with its phases.
        change: LeaderChange,
    },
    /// A returning member has compared its WAL with the leader's.
    NoteLoss {
        /// The WAL that the leader lacks. Only the member whose data was read may propose this.
        loss: Loss,
    },
    /// A member has responded to an operator's change request.
    NoteEvent {
        /// The request, its author and its result. Only the receiving member may propose this.
        event: Event,
    },
    /// Records the event that the arbiter revokes the vote of an unreachable member.
    NoteDeadVoter {
        id: RaftId,
        /// How long the member has been unreachable, in seconds.
        silent_s: u64,
    },
    /// Sets the arbiter's time on the events that have no timestamp yet.
    DateEvents {
        /// Wall-clock time in ISO 8601.
        at: String,
    },
    /// The arbiter records the values of the keys that the configuration does not set.
    SetDefaults { defaults: SafeDefaults },
    /// Replaces the recorded sort order with its next version.
    SetSortOrder {
        /// Epoch of the leader whose report the order is based on.
        epoch: u64,
        order: RecordedOrder,
    },
    /// Starts, advances or ends a rolling restart.
    Rollout { change: Change },
    /// The operator requests the promotion of a standby cluster.
    PromoteCluster {
        /// The conditions for the promotion.
        order: PromotionOrder,
    },
    /// The standby leader has verified the promotion conditions. This is now a primary cluster.
    LeaveStandby {
        /// Epoch of the standby leader's lease.
        epoch: u64,
        /// The newest timeline of the standby leader or the remote server. The next timeline is
        /// reserved for the promotion. `None` if an older version proposed this.
        #[serde(default)]
        timeline: Option<u32>,
        /// The configuration version under which the conditions were evaluated; `None` for any.
        #[serde(default)]
        config_version: Option<u64>,
    },
    /// The leader of a cluster that is becoming a standby cluster has stopped writing.
    Demoted {
        /// Epoch of that leader's lease.
        epoch: u64,
        /// The end of that leader's WAL.
        shutdown: Status,
    },
    /// Learns or forgets another site, or records that it has taken over.
    Peers(peers::Change),
    /// Starts, advances or ends a restore or major upgrade.
    Cutover(cutover::Change),
    /// Ends a lease, and stores how it ended.
    EndLease {
        /// A `LeaseOver` or a `Release`.
        command: Box<Command>,
        /// The record to store if that command succeeds.
        end: LeaseEnd,
    },
}

impl Command {
    /// Returns the inner command of an `EndLease`, and any other command unchanged.
    pub fn without_record(&self) -> &Command {
        match self {
            Command::EndLease { command, .. } => command,
            other => other,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Done,
    /// The state no longer met the command's expectations. Contains the reason.
    Refused(Problem),
}

impl Outcome {
    pub fn refused(why: impl Into<Problem>) -> Outcome {
        Outcome::Refused(why.into())
    }
}
