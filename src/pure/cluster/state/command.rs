//! The only ways to change the replicated state. `apply` is total and deterministic.
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::events::Event;
use super::{CopyId, Decision, FailoverRequest, HistoryRow, Member, Order, Purpose, Status, Sync};
use crate::cluster::RaftId;
use crate::cluster::failover::data_loss::Loss;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::failover::phases::LeaderChange;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::membership::tokens::IssuedToken;
use crate::postgres::wal::timeline_history::Switch;
use crate::problem::Problem;

/// One proposal. It carries what it expects of the state, so that repeating it does no harm.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Command {
    /// A member's durable part changed (address, tags, version).
    SetMember {
        /// The member; only itself may propose this.
        id: RaftId,
        /// Its new description.
        member: Member,
    },
    /// The operator wants a lost member out: the arbiter removes its vote and its entry among the
    /// members with one membership change, or refuses with a reason.
    RemoveMember {
        /// The member to remove.
        id: RaftId,
        /// Also if it still answers: the operator cannot stop its daemon.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        even_if_alive: bool,
    },
    /// The arbiter did not carry a removal out.
    KeepMember {
        /// The member that stays.
        id: RaftId,
        /// The reason why it stays, one sentence.
        reason: String,
    },
    /// The operator gives a member its vote back, or takes it.
    SetVote {
        /// The member.
        id: RaftId,
        /// False: it stays a learner, or becomes one.
        vote: bool,
    },
    /// The operator makes a token by which nodes may join.
    IssueToken {
        /// The token, without its secret.
        token: IssuedToken,
    },
    /// The operator takes a token back.
    RevokeToken {
        /// The token's key.
        key: NodeKey,
    },
    /// The arbiter's decision that `holder` may write.
    Grant {
        /// Number of the grant: the last one's plus 1, else it is refused.
        epoch: u64,
        /// The node that may write from now on.
        holder: RaftId,
        /// The lease's ttl in ms.
        ttl_ms: u64,
        /// To create the cluster, or to lead it.
        purpose: Purpose,
        /// The verdicts that led to this grant.
        decision: Decision,
        /// Lowest number of the timeline that the holder begins if it promotes; 0: none is
        /// reserved.
        #[serde(default)]
        timeline: u32,
        /// The copy that was judged; `None` from an older version.
        #[serde(default)]
        copy: Option<CopyId>,
        /// Version of the configuration under which the candidates were judged; `None`: any.
        #[serde(default)]
        config_version: Option<u64>,
    },
    /// The arbiter saw the lease run out.
    LeaseOver {
        /// The lease that ended.
        epoch: u64,
        /// The reason, one sentence.
        reason: String,
        /// How far its holder was heard to be, for elections after its death; `None`: it is unknown.
        #[serde(default)]
        last: Option<LastLeader>,
        /// Index that the arbiter had applied; `None` while it knew of no pause. What was judged before a pause
        /// began is void.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        judged_at: Option<u64>,
    },
    /// The holder gives the lease back; its PostgreSQL no longer accepts writes.
    Release {
        /// The lease that is given back.
        epoch: u64,
        /// The reason, one sentence.
        reason: String,
        /// End of its WAL after a clean stop; `None`: it did not stop cleanly, or did not write.
        shutdown: Option<Status>,
        /// The member that shall lead next, by a planned exchange; `None`: the best one.
        hand_over_to: Option<String>,
        /// True when a request for a change of leader was carried out as far as it could be: it
        /// waits no more.
        #[serde(default)]
        carried_out: bool,
    },
    /// The holder's proposal that another ttl counts from now on. Where that is shorter, its guard
    /// is bound to it already.
    Retime {
        /// The lease that this is about.
        epoch: u64,
        /// The new ttl in ms.
        ttl_ms: u64,
        /// [`Lease::retimes`](super::state::Lease::retimes) as the holder knew it: a late proposal
        /// is refused.
        #[serde(default)]
        expected: u64,
    },
    /// The holder's guard has a deadline again after a pause: from now on its lease ends by time.
    EndPause {
        /// The lease that this is about.
        epoch: u64,
        /// Index of the entry that took the pause out of the configuration: a late proposal must not end the next one.
        resumed: u64,
    },
    /// The operator answers for it that the holder's PostgreSQL does not run, although nobody can ask: the end of a
    /// pause waits for its guard no longer.
    LeaderIsDown {
        /// The lease of that leader.
        epoch: u64,
    },
    /// The same in a pause that goes on, with the member that shall lead in its place.
    ReplaceLeader {
        /// The lease of that leader.
        epoch: u64,
        /// Name of the member.
        candidate: String,
    },
    /// The cluster exists: its identity, its configuration and its leader in one entry.
    Initialised {
        /// The lease under which the cluster was created.
        epoch: u64,
        /// Identity of the new cluster, decimal digits.
        system_identifier: String,
        /// Its first dynamic configuration.
        config: Value,
    },
    /// Creating the cluster failed; gives the lease back.
    InitialiseFailed {
        /// The lease under which it was tried.
        epoch: u64,
        /// Name of the node that tried.
        node: String,
        /// The problem, with the last output of the program that failed.
        reason: String,
        /// Wall clock, ISO 8601; the host fills it in.
        at: String,
    },
    /// No member may lead, with the reason for each.
    NobodyEligible {
        /// The verdicts; its `winner` is `None`.
        decision: Decision,
    },
    /// Replaces the dynamic configuration; with `expected`, only if it has that version.
    SetConfig {
        /// The whole new configuration, as the operator wrote it.
        value: Value,
        /// The version that it replaces; `None`: any.
        expected: Option<u64>,
    },
    /// Merges into the dynamic configuration; null deletes.
    PatchConfig {
        /// A JSON object to merge.
        patch: Value,
    },
    /// Requests a switchover or failover; replaces an earlier request.
    SetFailover {
        /// The new request.
        request: FailoverRequest,
    },
    /// Takes the requested switchover or failover back.
    ClearFailover {
        /// The request that is meant; `None`: any.
        expected: Option<FailoverRequest>,
    },
    /// Changes the synchronous set; only by the holder of `epoch`.
    SetSync {
        /// The lease of the leader that the set belongs to.
        epoch: u64,
        /// The new set; `None`: synchronous mode is off.
        sync: Option<Sync>,
        /// The version of the set that this replaces; `None`: any. A late proposal must not name a
        /// standby for which PostgreSQL waits no longer.
        #[serde(default)]
        expected: Option<u64>,
    },
    /// The holder names the members that may lead next while `failsafe_mode` is on.
    SetFailsafe {
        /// The lease of that holder.
        epoch: u64,
        /// Their ids, its own among them; `None`: the mode is off.
        members: Option<BTreeSet<RaftId>>,
        /// Drawn by the holder's daemon at its start.
        named_by: u64,
        /// Version of the set that this replaces; 0: there is none.
        expected: u64,
    },
    /// A leader was promoted. Nothing here is derived: all was read from the new timeline's history
    /// file.
    AddHistory {
        /// The parent that was left, for Patroni's `history`.
        row: HistoryRow,
        /// The timeline that began.
        #[serde(default)]
        timeline: u32,
        /// History of that timeline, oldest switch first; the last switch is the row's.
        #[serde(default)]
        way: Vec<Switch>,
    },
    /// The arbiter's times for a change of leader that is over.
    NotePhases {
        /// The change, with its phases.
        change: LeaderChange,
    },
    /// A member that is back has compared its WAL with the leader's.
    NoteLoss {
        /// The WAL that the leader lacks; only the member whose data were read may propose it.
        loss: Loss,
    },
    /// An operator asked a member for a change, and has the answer.
    NoteEvent {
        /// The request, by whom, and what came of it; only the member that was asked may propose it.
        event: Event,
    },
    /// The arbiter takes the vote of a member that does not answer, and this is an event.
    NoteDeadVoter {
        /// The member.
        id: RaftId,
        /// Time in s for which it was silent.
        silent_s: u64,
    },
    /// The arbiter's time for the events that have none yet.
    DateEvents {
        /// Wall clock, ISO 8601.
        at: String,
    },
    /// The operator asks for a standby cluster's promotion, on these terms.
    PromoteCluster {
        /// The terms of the promotion.
        order: Order,
    },
    /// The leader of a standby cluster saw the terms met: from now on it is a primary cluster.
    LeaveStandby {
        /// The lease of the standby leader.
        epoch: u64,
        /// The newest timeline that its leader or the remote is on; the next one is reserved for the
        /// promotion. `None` from an older version.
        #[serde(default)]
        timeline: Option<u32>,
        /// Version of the configuration under which the terms were judged; `None`: any.
        #[serde(default)]
        config_version: Option<u64>,
    },
    /// The leader of a cluster that follows another one from now on stopped writing here.
    Demoted {
        /// The lease of the leader that stopped.
        epoch: u64,
        /// The end of its WAL.
        shutdown: Status,
    },
}

/// The outcome of a command that was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Done,
    /// The state had changed meanwhile; one sentence with the reason.
    Refused(Problem),
}

impl Outcome {
    pub fn refused(why: impl Into<Problem>) -> Outcome {
        Outcome::Refused(why.into())
    }
}
