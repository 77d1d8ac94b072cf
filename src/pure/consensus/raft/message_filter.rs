//! Rejects Raft messages that no correct peer sends and that would make raft-rs panic.
//!
//! Dropping a message is always safe in Raft, because it is equivalent to message loss. A message
//! from a correct peer is never dropped here, because such a peer acknowledges, commits and repeats
//! only entries that this log contains.
use std::collections::BTreeSet;

use raft::eraftpb::{ConfState, Entry, EntryType, Message, MessageType};
use raft::{Raft, StateRole};

use super::encoding;
use super::entry::{ENTRY_BYTES_MAX, payload};
use super::log::MemoryLog;
use crate::cluster::state::ClusterState;
use crate::cluster::state::command::Command;

/// An upper bound for indexes and terms, which raft-rs increments. Reaching it would take eight
/// years at one million increments per second.
pub const INDEX_OR_TERM_MAX: u64 = 1 << 48;
/// The maximum number of elections that a node may have missed: about two weeks at one per second.
/// Terms never decrease, so a member that sent a term close to [`INDEX_OR_TERM_MAX`] would disable
/// the group permanently.
const TERMS_MISSED_MAX: u64 = 1 << 20;

/// Returns the reason why `message` must not be passed to raft-rs, or `None` if it is acceptable.
pub fn rejection(raft: &Raft<MemoryLog>, message: &Message) -> Option<String> {
    let from = message.from;
    let what = implausible(message)
        .or_else(|| term_too_far_ahead(raft, message))
        .or_else(|| invalid_for_type(raft, message));
    what.map(|what| format!("rejected a Raft message from {from:016x}: it {what}"))
}

fn implausible(message: &Message) -> Option<String> {
    let meta = message.get_snapshot().get_metadata();
    let head = [
        (message.term, message.commit_term),
        (message.index, message.log_term),
        (message.commit, message.reject_hint),
        (meta.index, meta.term),
    ];
    let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
    head.into_iter()
        .chain(entries)
        .map(|(index, term)| index.max(term).max(message.request_snapshot))
        .filter(|value| *value >= INDEX_OR_TERM_MAX)
        .map(|value| format!("refers to index or term {value}, which is implausible"))
        .next()
}

/// Rejects a term that is too far ahead. A node that has just joined has no term yet and is exempt.
fn term_too_far_ahead(raft: &Raft<MemoryLog>, message: &Message) -> Option<String> {
    let (known, term) = (raft.term, message.term);
    let is_far = known > 0 && term > known.saturating_add(TERMS_MISSED_MAX);
    is_far.then(|| format!("has term {term}, but the last term known to this node is {known}"))
}

fn invalid_for_type(raft: &Raft<MemoryLog>, message: &Message) -> Option<String> {
    match message.get_msg_type() {
        MessageType::MsgHeartbeat => beyond_last_index(raft, message.commit),
        MessageType::MsgAppend => rewrites_history(raft, message),
        MessageType::MsgSnapshot => invalid_snapshot(message),
        MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse => {
            let leads = raft.state == StateRole::Leader && message.term == raft.term;
            leads.then(|| beyond_last_index(raft, message.index.max(message.commit))).flatten()
        }
        MessageType::MsgReadIndexResp => is_empty(message),
        MessageType::MsgPropose => is_empty(message)
            .or_else(|| has_a_term(message))
            .or_else(|| is_too_large(message))
            .or_else(|| is_too_deep(message))
            .or_else(|| unauthorized_proposal(message)),
        MessageType::MsgReadIndex => is_empty(message).or_else(|| has_a_term(message)),
        MessageType::MsgTransferLeader => transfer_to_non_leader(raft, message),
        MessageType::MsgTimeoutNow
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVoteResponse => makes_leader_too_early(raft, message),
        _ => None,
    }
}

fn is_empty(message: &Message) -> Option<String> {
    message.entries.is_empty().then(|| String::from("contains no entries"))
}

/// Rejects a message that has a term although it must be forwarded to the leader. raft-rs panics
/// when it forwards such a message.
fn has_a_term(message: &Message) -> Option<String> {
    let term = message.term;
    (term != 0).then(|| format!("has term {term}, but a forwarded message must not have a term"))
}

fn is_too_large(message: &Message) -> Option<String> {
    let bytes = message.entries.iter().map(|entry| entry.data.len()).max().unwrap_or(0);
    (bytes > ENTRY_BYTES_MAX).then(|| format!("proposes an entry of {bytes} bytes"))
}

/// A member that runs version 0.2.0 forwards proposals of any depth.
fn is_too_deep(message: &Message) -> Option<String> {
    let why = message.entries.iter().find_map(|entry| encoding::check_depth(&entry.data).err())?;
    Some(format!("proposes an entry in which {why}"))
}

/// Returns true for a command that no member other than the arbiter may propose.
fn is_arbiter_only(command: &Command) -> bool {
    use Command::{DateEvents, Grant, KeepMember, LeaseOver, NobodyEligible, NoteDeadVoter};
    match command {
        // Otherwise a member that is being removed could cancel its removal.
        KeepMember { .. } | NoteDeadVoter { .. } | DateEvents { .. } => true,
        Grant { .. } | LeaseOver { .. } | NobodyEligible { .. } => true,
        Command::SetDefaults { .. } => true,
        Command::EndLease { command, .. } => !matches!(**command, Command::Release { .. }),
        _ => false,
    }
}

/// Rejects a proposal that impersonates a member, changes the membership, or is arbiter-only.
fn unauthorized_proposal(message: &Message) -> Option<String> {
    let from = message.from;
    let wrong = |entry: &Entry| {
        let plain = entry.get_entry_type() == EntryType::EntryNormal;
        let proposal = payload(entry).and_then(|data| encoding::check(data).ok());
        !plain || proposal.is_none_or(|p| p.origin != from || is_arbiter_only(&p.command))
    };
    message
        .entries
        .iter()
        .any(wrong)
        .then(|| String::from("contains a proposal that the sender is not authorized to make"))
}

/// Rejects a transfer request if this node is not the leader, or would step down because the
/// message has a later term. Such a node would forward the request.
fn transfer_to_non_leader(raft: &Raft<MemoryLog>, message: &Message) -> Option<String> {
    let leads = raft.state == StateRole::Leader && message.term <= raft.term;
    (!leads)
        .then(|| String::from("requests a leadership transfer from a node that is not the leader"))
}

/// Rejects a message that could make this node leader before its log is persisted. A node requests
/// votes only when its log is on disk, so a correct response arrives after the write. A leader is
/// exempt, because it receives the remaining responses while it writes its first entry.
fn makes_leader_too_early(raft: &Raft<MemoryLog>, message: &Message) -> Option<String> {
    // Such a message makes even a leader campaign, and a single voter wins immediately.
    let campaigns = message.msg_type == MessageType::MsgTimeoutNow && message.term > raft.term;
    let too_early = (campaigns || raft.state != StateRole::Leader) && has_unpersisted_entries(raft);
    too_early.then(|| String::from("would make this node the leader before its log is persisted"))
}

/// raft-rs panics if a node with unpersisted entries becomes leader.
pub fn has_unpersisted_entries(raft: &Raft<MemoryLog>) -> bool {
    raft.raft_log.last_index() != raft.raft_log.persisted
}

fn beyond_last_index(raft: &Raft<MemoryLog>, index: u64) -> Option<String> {
    let last = raft.raft_log.last_index();
    (index > last).then(|| format!("refers to entry {index}, but the local log ends at {last}"))
}

/// Rejects an append that would change a committed entry or that follows an entry of term 0.
/// raft-rs reports term 0 for a missing entry, so no valid append follows one.
fn rewrites_history(raft: &Raft<MemoryLog>, message: &Message) -> Option<String> {
    let log = &raft.raft_log;
    if message.index > 0 && message.log_term == 0 {
        return Some(format!("appends after entry {}, which has no term", message.index));
    }
    let committed = message.entries.iter().filter(|entry| entry.index <= log.committed);
    let other = committed
        .filter(|entry| log.term(entry.index).is_ok_and(|term| term != 0 && term != entry.term))
        .map(|entry| entry.index)
        .next()?;
    Some(format!("conflicts with committed entry {other}"))
}

/// Returns true if the configuration has a voter, has no duplicate or zero ID, and is not joint.
pub fn is_valid_conf_state(membership: &ConfState) -> bool {
    let all: Vec<u64> = membership.voters.iter().chain(&membership.learners).copied().collect();
    let distinct: BTreeSet<u64> = all.iter().copied().collect();
    let joint = !membership.voters_outgoing.is_empty()
        || !membership.learners_next.is_empty()
        || membership.auto_leave;
    let has_duplicates = distinct.len() < all.len();
    !(membership.voters.is_empty() || has_duplicates || joint || distinct.contains(&0))
}

/// Rejects a snapshot that is not a cluster state with a valid membership.
fn invalid_snapshot(message: &Message) -> Option<String> {
    let snapshot = message.get_snapshot();
    let meta = snapshot.get_metadata();
    if !is_valid_conf_state(meta.get_conf_state()) || meta.index == 0 || meta.term == 0 {
        return Some(format!(
            "has an invalid snapshot for voters {:?}",
            meta.get_conf_state().voters
        ));
    }
    let state = serde_json::from_slice::<ClusterState>(&snapshot.data);
    state.err().map(|error| format!("has a snapshot that is not a valid cluster state: {error}"))
}

#[cfg(test)]
mod tests;
