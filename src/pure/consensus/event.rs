//! Defines the consensus events that are written to the daemon's log.
//!
//! The log prints an event's [`Display`](fmt::Display) form. Code that depends on an event, such as
//! the simulator's checks and the tests, matches on its value. A message can therefore be reworded
//! without silently disabling a check.
use std::fmt;

use crate::cluster::failover::data_loss::Loss;
use crate::cluster::failover::phases::LeaderChange;
use crate::cluster::state::PromotionOrder;
use crate::cluster::state::command::Command;
use crate::cluster::state::{FailoverRequest, Sync};
use crate::cluster::{Millis, RaftId};
use crate::problem::Problem;
use crate::stored::lease_reason::Reason;

/// An event, as carried by [`Output::Event`](super::io::Output::Event).
#[derive(Clone, Debug, PartialEq)]
pub enum ConsensusEvent {
    /// Forming the Raft cluster is blocked until the operator intervenes.
    FoundingBlocked {
        /// The obstacle and its remedy.
        waits_for: String,
    },
    /// The initial voters are determined, and this node is one of them.
    Founded,
    /// This node asked a member for admission to an existing cluster.
    JoinRequested {
        /// The member's Raft address.
        addr: String,
        cluster_id: String,
    },
    /// The arbiter's first message reached this node.
    Joined,
    /// A member or the arbiter rejected this node's request to join.
    JoinRefused { reason: String },
    /// A joining node, or a change of this member's description, was rejected.
    NameRefused {
        /// The conflict and the remedy.
        reason: String,
    },
    /// A Raft message was dropped before raft-rs saw it.
    MessageRejected {
        /// The sender, and what is wrong with the message.
        rejection: Problem,
    },
    /// This node became the Raft leader.
    BecameArbiter { term: u64 },
    /// This node stepped down because a write to its Raft log has been pending for too long.
    SteppedDown,
    /// The arbiter cannot reach a live member, and transfers Raft leadership to a voter that can.
    LinkFailed { member: String, successor: String },
    /// All entries that were committed in an earlier daemon run have been applied again.
    Replayed { index: u64 },
    /// An entry was applied for the first time and changed the state. For an `EndLease`, this event
    /// and the next one have its inner command.
    Applied { index: u64, command: Box<Command> },
    /// An entry was applied for the first time, and its command was rejected.
    Refused { index: u64, command: Box<Command>, why: Problem },
    /// New information is available about the WAL that a new leader lacks.
    LossKnown { loss: Loss },
    /// The arbiter proposed the removal of a lost member at the operator's request.
    RemovalProposed { name: String, id: RaftId },
    /// The arbiter proposed the removal of a member that has returned with a new ID.
    ForgottenRemovalProposed { id: RaftId },
    /// The arbiter proposed to demote a voter that has been unreachable for a long time.
    DeadVoterDemotionProposed { id: RaftId },
    /// A member was removed.
    MemberRemoved { name: String, id: RaftId },
    /// A member became a voter or a learner.
    VoteChanged { name: String, votes: bool },
    /// This leader cannot reach an arbiter, and every member that could lead has promised to wait.
    FailsafeBegan,
    /// An arbiter is reachable again after `ms` milliseconds.
    FailsafeEnded { ms: Millis },
}

impl fmt::Display for ConsensusEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use ConsensusEvent::*;
        match self {
            FoundingBlocked { waits_for } => {
                write!(f, "could not form the Raft cluster; waiting for {waits_for}")
            }
            Founded => f.write_str("formed the Raft cluster"),
            JoinRequested { addr, cluster_id } => {
                write!(f, "asking {addr} for admission to the cluster {cluster_id}")
            }
            Joined => f.write_str("joined the cluster"),
            JoinRefused { reason } => write!(f, "could not join the cluster: {reason}"),
            NameRefused { reason } => f.write_str(reason),
            MessageRejected { rejection } => write!(f, "{rejection}"),
            BecameArbiter { term } => write!(f, "became the arbiter of term {term}"),
            SteppedDown => {
                f.write_str("stepping down as the arbiter: a write to the Raft log has been pending for \
                     too long")
            }
            LinkFailed { member, successor } => write!(
                f,
                "cannot reach {member}, but {successor} can; transferring the arbiter role to \
                 {successor}; check the network between this node and {member}"
            ),
            Replayed { index } => write!(f, "replayed the Raft log up to entry {index}"),
            Applied { command, .. } if changes_primary(command) => Summary(command).fmt(f),
            Applied { index, command } => write!(f, "entry {index} applied: {}", Summary(command)),
            Refused { index, command, why } => {
                write!(f, "entry {index} ({}) was rejected: {why}", Summary(command))
            }
            LossKnown { loss } => write!(f, "{loss}"),
            RemovalProposed { name, id } => {
                write!(f, "removing {name} ({id:016x}) at the operator's request")
            }
            ForgottenRemovalProposed { id } => {
                write!(f, "removing {id:016x}, which has lost its state directory")
            }
            DeadVoterDemotionProposed { id } => write!(
                f,
                "demoting voter {id:016x}, which has been unreachable for a long time, so that \
                 the cluster can tolerate another failure; it regains its vote when it returns"
            ),
            MemberRemoved { name, id } => write!(f, "{name} ({id:016x}) is no longer a member"),
            FailsafeBegan => f.write_str(
                "continue to run as a leader because failsafe mode is enabled and all members are accessible",
            ),
            FailsafeEnded { ms } => {
                write!(f, "a majority is reachable again; failsafe mode was active for {ms} ms")
            }
            VoteChanged { name, votes } => {
                write!(f, "{name} is now a {}", if *votes { "voter" } else { "learner" })
            }
        }
    }
}

/// Returns true for the steps of a change of primary, which operators read without Raft's details.
fn changes_primary(command: &Command) -> bool {
    use Command::*;
    matches!(command, Grant { .. } | LeaseOver { .. } | Release { .. } | NobodyEligible { .. })
}

/// Formats a command as its name and identifying fields, without bulk data.
struct Summary<'a>(&'a Command);

impl fmt::Display for Summary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use Command::*;
        match self.0 {
            SetMember { id, member } => write!(f, "set member {} {id:016x}", member.name),
            SetVote { id, vote } => {
                write!(f, "member {id:016x} is set to have {} vote", if *vote { "a" } else { "no" })
            }
            IssueToken { token } => write!(f, "token {} issued", token.id()),
            RevokeToken { key } => write!(f, "token with the key {key} revoked"),
            RemoveMember { id, .. } => write!(f, "remove member {id:016x}"),
            KeepMember { id, reason } => write!(f, "member {id:016x} was not removed: {reason}"),
            Grant { decision, .. } | NobodyEligible { decision } => {
                f.write_str(&decision.headline())
            }
            LeaseOver { reason, .. } => expiry(f, reason),
            Release { reason, .. } => release(f, reason),
            Retime { epoch, ttl_ms, .. } => write!(f, "ttl of epoch {epoch} is {ttl_ms} ms"),
            EndPause { .. } => {
                f.write_str("the pause has ended: the leader's guard has a deadline again")
            }
            LeaderIsDown { epoch } => declaration(f, *epoch),
            ReplaceLeader { epoch, candidate } => replacement(f, *epoch, candidate),
            Initialised { system_identifier, .. } => {
                write!(f, "cluster initialized, system identifier {system_identifier}")
            }
            InitialiseFailed { node, reason, .. } => {
                write!(f, "{node} failed to create the cluster: {reason}")
            }
            SetConfig { .. } => f.write_str("configuration replaced"),
            PatchConfig { .. } => f.write_str("configuration patched"),
            SetFailover { request }
            | SwitchToSite { request, .. }
            | SetDrainedSwitchover { request, .. } => failover(f, request),
            ClearFailover { .. } => f.write_str("failover request cleared"),
            SetSync { sync: None, .. } => f.write_str("synchronous mode is off"),
            SetSync { sync: Some(sync), .. } => synchronous(f, sync),
            SetFailsafe { members: None, .. } => f.write_str("failsafe mode is off"),
            SetFailsafe { members: Some(members), .. } => {
                write!(f, "failsafe mode: {} members may become the next leader", members.len())
            }
            AddHistory { row, timeline, .. } => {
                let (parent, lsn) = (row.timeline, row.lsn);
                write!(f, "timeline {timeline} branched off timeline {parent} at {lsn}")
            }
            NotePhases { change } => phases(f, change),
            NoteLoss { loss } => comparison(f, loss),
            NoteEvent { event } => {
                let by = event.operator.as_ref().map_or("an unknown user", |operator| &operator.by);
                write!(f, "{} by {by}", event.what)
            }
            NoteDeadVoter { id, silent_s } => {
                write!(f, "member {id:016x} was unreachable for {silent_s} s and loses its vote")
            }
            DateEvents { at } => write!(f, "membership changed at {at}"),
            SetDefaults { defaults } => write!(f, "unless they are set, {defaults}"),
            SetSortOrder { order, .. } => order.fmt(f),
            Rollout { change } => write!(f, "rolling restart: {change}"),
            Cutover(change) => write!(f, "cutover: {change}"),
            Peers(change) => change.fmt(f),
            EndLease { command, .. } => Summary(command).fmt(f),
            PromoteCluster { order } => promotion(f, order),
            LeaveStandby { .. } => f.write_str("this cluster is now a primary cluster"),
            Demoted { shutdown, .. } => {
                let (timeline, lsn) = (shutdown.timeline, shutdown.optime);
                write!(f, "the cluster was demoted on timeline {timeline} at {lsn}")
            }
        }
    }
}

/// Formats the standbys from which the next leader may be chosen. The set is briefly empty while a
/// standby leaves a quorum, because some commits may exist only on that standby.
fn synchronous(f: &mut fmt::Formatter<'_>, sync: &Sync) -> fmt::Result {
    let (leader, standbys) = (&sync.leader, sync.sync_standby.join(", "));
    match sync.quorum {
        _ if standbys.is_empty() => write!(
            f,
            "no standby is known to have all commits that {leader} acknowledged, so none is \
             eligible for automatic failover"
        ),
        0 => write!(f, "synchronous with {leader}: {standbys}"),
        lacking => write!(f, "synchronous with {leader}: all but {lacking} of {standbys}"),
    }
}

fn expiry(f: &mut fmt::Formatter<'_>, reason: &str) -> fmt::Result {
    write!(f, "{}; starting failover", Reason::decode(reason).text)
}

fn release(f: &mut fmt::Formatter<'_>, reason: &str) -> fmt::Result {
    write!(f, "the primary released its lease: {}", Reason::decode(reason).text)
}

fn comparison(f: &mut fmt::Formatter<'_>, loss: &Loss) -> fmt::Result {
    let member = loss.found.as_ref().map_or("no member", |found| &found.member);
    write!(f, "{member} has compared its WAL with the leader's")
}

fn declaration(f: &mut fmt::Formatter<'_>, epoch: u64) -> fmt::Result {
    write!(f, "the operator declared the leader of epoch {epoch} down; the pause has ended")
}

fn phases(f: &mut fmt::Formatter<'_>, change: &LeaderChange) -> fmt::Result {
    write!(
        f,
        "{} is the leader; phase times in ms since the previous leader's last heartbeat:",
        change.leader
    )?;
    let seen = change.phases.named().into_iter().filter_map(|(name, at)| Some((name, at?)));
    seen.into_iter().try_for_each(|(name, at)| write!(f, " {name}={at}"))
}

fn failover(f: &mut fmt::Formatter<'_>, request: &FailoverRequest) -> fmt::Result {
    let from = request.leader.as_deref().unwrap_or("the current leader");
    let to = request.candidate.as_deref().unwrap_or("the best candidate");
    write!(f, "failover requested from {from} to {to}")
}

fn replacement(f: &mut fmt::Formatter<'_>, epoch: u64, candidate: &str) -> fmt::Result {
    write!(
        f,
        "the operator declared the leader of epoch {epoch} down and named {candidate} as its \
         successor"
    )
}

fn promotion(f: &mut fmt::Formatter<'_>, order: &PromotionOrder) -> fmt::Result {
    f.write_str("promotion of the cluster requested")?;
    order.token.as_ref().map_or(Ok(()), |token| write!(f, ", after replaying up to {token}"))
}

#[cfg(test)]
mod tests;
