//! Defines the consensus events that are written to the daemon's log.
//!
//! The log prints an event's [`Display`](fmt::Display) form. Code that depends on an event, such as
//! the simulator's checks and the tests, matches on its value. A message can therefore be reworded
//! without silently disabling a check.
use std::fmt;

use crate::cluster::failover::data_loss::Loss;
use crate::cluster::failover::phases::LeaderChange;
use crate::cluster::state::Order;
use crate::cluster::state::command::Command;
use crate::cluster::state::{Decision, FailoverRequest, Sync};
use crate::cluster::{Millis, RaftId};
use crate::problem::Problem;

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
        /// ID of the cluster.
        cluster_id: String,
    },
    /// The arbiter's first message reached this node.
    Joined,
    /// A member or the arbiter rejected this node's request to join.
    JoinRefused { reason: String },
    /// A joining node was rejected because of its name.
    NameRefused {
        /// The name, the member that already has it, and the remedy.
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
    /// An entry was applied for the first time and changed the state.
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
                write!(f, "does not found a cluster, and waits for {waits_for}")
            }
            Founded => f.write_str("the cluster is founded"),
            JoinRequested { addr, cluster_id } => {
                write!(f, "asks {addr} to be let into the cluster {cluster_id}")
            }
            Joined => f.write_str("was let into the cluster"),
            JoinRefused { reason } => write!(f, "was not let into the cluster: {reason}"),
            NameRefused { reason } => f.write_str(reason),
            MessageRejected { rejection } => write!(f, "{rejection}"),
            BecameArbiter { term } => write!(f, "is the arbiter of term {term}"),
            SteppedDown => {
                f.write_str("stops being the arbiter: its log has not been written for too long")
            }
            LinkFailed { member, successor } => write!(
                f,
                "cannot reach {member}, but {successor} can; transferring the arbiter role to \
                 {successor}; check the network between this node and {member}"
            ),
            Replayed { index } => write!(f, "knows again what was agreed on up to entry {index}"),
            Applied { index, command } => write!(f, "entry {index} applied: {}", Summary(command)),
            Refused { index, command, why } => {
                write!(f, "entry {index} ({}) changed nothing: {why}", Summary(command))
            }
            LossKnown { loss } => write!(f, "{loss}"),
            RemovalProposed { name, id } => {
                write!(f, "removes {name} ({id:016x}), as the operator ordered")
            }
            ForgottenRemovalProposed { id } => {
                write!(f, "removes {id:016x}, whose state directory is gone")
            }
            DeadVoterDemotionProposed { id } => write!(
                f,
                "takes the vote of {id:016x}, which has not answered for long: the next failure can be \
                 borne again; it votes again when it is back"
            ),
            MemberRemoved { name, id } => write!(f, "{name} ({id:016x}) is no longer a member"),
            FailsafeBegan => f.write_str(
                "continue to run as a leader because failsafe mode is enabled and all members are accessible",
            ),
            FailsafeEnded { ms } => {
                write!(f, "a majority answers again: failsafe mode was active for {ms} ms")
            }
            VoteChanged { name, votes } => {
                write!(f, "{name} is now a {}", if *votes { "voter" } else { "learner" })
            }
        }
    }
}

/// Formats a command as its name and identifying fields, without bulk data.
struct Summary<'a>(&'a Command);

impl fmt::Display for Summary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use Command::*;
        match self.0 {
            SetMember { id, member } => write!(f, "set member {} {id:016x}", member.name),
            SetVote { id, vote } => {
                write!(f, "member {id:016x} is to have {} vote", if *vote { "a" } else { "no" })
            }
            IssueToken { token } => write!(f, "token {} issued", token.id()),
            RevokeToken { key } => write!(f, "token with the key {key} revoked"),
            RemoveMember { id, .. } => write!(f, "remove member {id:016x}"),
            KeepMember { id, reason } => write!(f, "member {id:016x} stays: {reason}"),
            Grant { epoch, decision, .. } => grant(f, *epoch, decision),
            LeaseOver { epoch, reason, .. } => write!(f, "lease of epoch {epoch} over: {reason}"),
            Release { epoch, reason, .. } => {
                write!(f, "lease of epoch {epoch} released: {reason}")
            }
            Retime { epoch, ttl_ms, .. } => write!(f, "ttl of epoch {epoch} is {ttl_ms} ms"),
            EndPause { .. } => {
                f.write_str("the pause is over: the leader's guard has a deadline again")
            }
            LeaderIsDown { epoch } => {
                write!(
                    f,
                    "the operator says that the leader of epoch {epoch} is down: the pause is over"
                )
            }
            ReplaceLeader { epoch, candidate } => replacement(f, *epoch, candidate),
            Initialised { system_identifier, .. } => {
                write!(f, "cluster initialised, system identifier {system_identifier}")
            }
            InitialiseFailed { node, reason, .. } => {
                write!(f, "{node} failed to create the cluster: {reason}")
            }
            NobodyEligible { decision } => nobody_eligible(f, decision),
            SetConfig { .. } => f.write_str("configuration replaced"),
            PatchConfig { .. } => f.write_str("configuration patched"),
            SetFailover { request } => failover(f, request),
            ClearFailover { .. } => f.write_str("failover request cleared"),
            SetSync { sync: None, .. } => f.write_str("synchronous mode is off"),
            SetSync { sync: Some(sync), .. } => synchronous(f, sync),
            SetFailsafe { members: None, .. } => f.write_str("failsafe mode is off"),
            SetFailsafe { members: Some(members), .. } => {
                write!(f, "failsafe mode: {} members may lead next", members.len())
            }
            AddHistory { row, timeline, .. } => {
                write!(f, "timeline {timeline} began on {} at {}", row.timeline, row.lsn)
            }
            NotePhases { change } => phases(f, change),
            NoteLoss { loss } => {
                let member = loss.found.as_ref().map_or("nobody", |found| &found.member);
                write!(f, "{member} has compared its WAL with the leader's")
            }
            NoteEvent { event } => {
                let by = event.operator.as_ref().map_or("nobody", |operator| &operator.by);
                write!(f, "{} by {by}", event.what)
            }
            NoteDeadVoter { id, silent_s } => {
                write!(f, "member {id:016x} was silent for {silent_s} s and loses its vote")
            }
            DateEvents { at } => write!(f, "members came or went at {at}"),
            PromoteCluster { order } => promotion(f, order),
            LeaveStandby { .. } => f.write_str("this is a primary cluster from now on"),
            Demoted { shutdown, .. } => {
                let (timeline, lsn) = (shutdown.timeline, shutdown.optime);
                write!(f, "the cluster was demoted on timeline {timeline} at {lsn}")
            }
        }
    }
}

fn grant(f: &mut fmt::Formatter<'_>, epoch: u64, decision: &Decision) -> fmt::Result {
    let winner = decision.winner.as_deref().unwrap_or("nobody");
    write!(f, "grant of epoch {epoch} to {winner}: {}", decision.reason)?;
    let others = decision.verdicts.iter().filter(|v| v.member != winner);
    others.into_iter().try_for_each(|v| write!(f, "; {}: {}", v.member, v.rule))
}

fn nobody_eligible(f: &mut fmt::Formatter<'_>, decision: &Decision) -> fmt::Result {
    let why = decision.verdicts.iter().map(|v| format!("{} {}", v.member, v.rule));
    write!(f, "nobody may lead: {}", why.collect::<Vec<_>>().join(", "))
}

/// Formats the standbys from which the next leader may be chosen. The set is briefly empty while a
/// standby leaves a quorum, because some commits may exist only on that standby.
fn synchronous(f: &mut fmt::Formatter<'_>, sync: &Sync) -> fmt::Result {
    let (leader, standbys) = (&sync.leader, sync.sync_standby.join(", "));
    match sync.quorum {
        _ if standbys.is_empty() => write!(
            f,
            "no standby is known to hold all that {leader} acknowledged: none leads next by itself"
        ),
        0 => write!(f, "synchronous with {leader}: {standbys}"),
        lacking => write!(f, "synchronous with {leader}: all but {lacking} of {standbys}"),
    }
}

fn phases(f: &mut fmt::Formatter<'_>, change: &LeaderChange) -> fmt::Result {
    write!(f, "{} leads; ms since the leader before was last heard:", change.leader)?;
    let seen = change.phases.named().into_iter().filter_map(|(name, at)| Some((name, at?)));
    seen.into_iter().try_for_each(|(name, at)| write!(f, " {name}={at}"))
}

fn failover(f: &mut fmt::Formatter<'_>, request: &FailoverRequest) -> fmt::Result {
    let from = request.leader.as_deref().unwrap_or("whoever leads");
    let to = request.candidate.as_deref().unwrap_or("the best");
    write!(f, "failover requested from {from} to {to}")
}

fn replacement(f: &mut fmt::Formatter<'_>, epoch: u64, candidate: &str) -> fmt::Result {
    write!(f, "the operator says that the leader of epoch {epoch} is down: {candidate} is to lead")
}

fn promotion(f: &mut fmt::Formatter<'_>, order: &Order) -> fmt::Result {
    f.write_str("promotion of the cluster ordered")?;
    order.token.as_ref().map_or(Ok(()), |token| write!(f, ", not before {token}"))
}

#[cfg(test)]
mod tests;
