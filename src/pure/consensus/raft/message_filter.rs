//! Messages that no honest peer sends: raft-rs would end the process over it, so it is not let in.
//!
//! Dropping a message is always safe in Raft: it is as if the network had lost it. What an honest
//! peer sends is never dropped here: it acknowledges, commits and repeats only what this log holds.
use std::collections::BTreeSet;

use raft::eraftpb::{ConfState, Entry, EntryType, Message, MessageType};
use raft::{Raft, StateRole};

use super::encoding;
use super::entry::{ENTRY_BYTES_MAX, payload};
use super::log::MemoryLog;
use crate::cluster::state::ClusterState;
use crate::cluster::state::command::Command;

/// No index and no term gets there: at a million a second it takes eight years.
/// raft-rs adds to both.
pub const PLACE_MAX: u64 = 1 << 48;
/// Elections that a node can have missed: two weeks of them, one each second. Terms never fall again, so a member that
/// names one close to [`PLACE_MAX`] would end the group for good.
const TERMS_MISSED_MAX: u64 = 1 << 20;

/// The reason why this message must not be stepped; nothing when it may.
pub fn rejection(raft: &Raft<MemoryLog>, message: &Message) -> Option<String> {
    let from = message.from;
    let what = implausible(message)
        .or_else(|| leaves_terms_out(raft, message))
        .or_else(|| misfit(raft, message));
    what.map(|what| format!("a Raft message from {from:016x} was not believed: it {what}"))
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
        .filter(|place| *place >= PLACE_MAX)
        .map(|place| format!("is about index or term {place}, which is implausible"))
        .next()
}

/// A node that has just joined knows no term yet.
fn leaves_terms_out(raft: &Raft<MemoryLog>, message: &Message) -> Option<String> {
    let (known, term) = (raft.term, message.term);
    let is_far = known > 0 && term > known.saturating_add(TERMS_MISSED_MAX);
    is_far.then(|| format!("is of term {term}, and the last one that is known here is {known}"))
}

fn misfit(raft: &Raft<MemoryLog>, message: &Message) -> Option<String> {
    match message.get_msg_type() {
        MessageType::MsgHeartbeat => beyond(raft, message.commit),
        MessageType::MsgAppend => rewrites_history(raft, message),
        MessageType::MsgSnapshot => unfit_snapshot(message),
        MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse => {
            let leads = raft.state == StateRole::Leader && message.term == raft.term;
            leads.then(|| beyond(raft, message.index.max(message.commit))).flatten()
        }
        MessageType::MsgReadIndexResp => is_empty(message),
        MessageType::MsgPropose => is_empty(message)
            .or_else(|| has_a_term(message))
            .or_else(|| is_too_large(message))
            .or_else(|| is_too_deep(message))
            .or_else(|| not_its_own(message)),
        MessageType::MsgReadIndex => is_empty(message).or_else(|| has_a_term(message)),
        MessageType::MsgTransferLeader => asks_who_cannot(raft, message),
        MessageType::MsgTimeoutNow
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVoteResponse => makes_leader_too_early(raft),
        _ => None,
    }
}

fn is_empty(message: &Message) -> Option<String> {
    message.entries.is_empty().then(|| String::from("has nothing in it"))
}

/// A message that is passed on to the leader has none; raft-rs stops over passing on one that has.
fn has_a_term(message: &Message) -> Option<String> {
    let term = message.term;
    (term != 0).then(|| format!("is of term {term}, and what is passed on has none"))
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

/// A member proposes in its own name, never a membership, and never what the arbiter alone decides.
fn not_its_own(message: &Message) -> Option<String> {
    let from = message.from;
    let wrong = |entry: &Entry| {
        let plain = entry.get_entry_type() == EntryType::EntryNormal;
        let proposal = payload(entry).and_then(|data| encoding::check(data).ok());
        let decides = |command: &Command| {
            use Command::{
                DateEvents, Grant, KeepMember, LeaseOver, NobodyEligible, NoteDeadVoter,
            };
            // Else a member that is being removed could keep itself in.
            let is_of_members =
                matches!(command, KeepMember { .. } | NoteDeadVoter { .. } | DateEvents { .. });
            is_of_members
                || matches!(command, Grant { .. } | LeaseOver { .. } | NobodyEligible { .. })
        };
        !plain || proposal.is_none_or(|p| p.origin != from || decides(&p.command))
    };
    message.entries.iter().any(wrong).then(|| String::from("proposes what is not its own to say"))
}

/// A node that does not lead, or no longer leads once it knows this term, would pass that on.
fn asks_who_cannot(raft: &Raft<MemoryLog>, message: &Message) -> Option<String> {
    let leads = raft.state == StateRole::Leader && message.term <= raft.term;
    (!leads).then(|| String::from("asks for a transfer of what is not held here"))
}

/// An honest answer comes after the write: a vote is asked for when everything here is on disk. (A
/// leader already gets the other answers while it writes its first entry.)
fn makes_leader_too_early(raft: &Raft<MemoryLog>) -> Option<String> {
    let too_early = raft.state != StateRole::Leader && is_unwritten(raft);
    too_early.then(|| String::from("would make a leader of what is not written yet"))
}

/// raft-rs stops over a leader whose log is not on disk.
pub fn is_unwritten(raft: &Raft<MemoryLog>) -> bool {
    raft.raft_log.last_index() != raft.raft_log.persisted
}

fn beyond(raft: &Raft<MemoryLog>, index: u64) -> Option<String> {
    let last = raft.raft_log.last_index();
    (index > last).then(|| format!("counts on entry {index}, and the log here ends at {last}"))
}

/// Entries that are committed here never become others; and raft-rs takes an entry that is not
/// there for one of term 0, so nothing comes after an entry of no term.
fn rewrites_history(raft: &Raft<MemoryLog>, message: &Message) -> Option<String> {
    let log = &raft.raft_log;
    if message.index > 0 && message.log_term == 0 {
        return Some(format!("goes on after entry {}, of no term", message.index));
    }
    let settled = message.entries.iter().filter(|entry| entry.index <= log.committed);
    let other = settled
        .filter(|entry| log.term(entry.index).is_ok_and(|term| term != 0 && term != entry.term))
        .map(|entry| entry.index)
        .next()?;
    Some(format!("has another entry {other} than the one that is committed here"))
}

/// There is a voter, no id occurs twice, and no change is half done.
pub fn can_be(membership: &ConfState) -> bool {
    let all: Vec<u64> = membership.voters.iter().chain(&membership.learners).copied().collect();
    let different: BTreeSet<u64> = all.iter().copied().collect();
    let joint = !membership.voters_outgoing.is_empty()
        || !membership.learners_next.is_empty()
        || membership.auto_leave;
    let twice = different.len() < all.len();
    !(membership.voters.is_empty() || twice || joint || different.contains(&0))
}

/// It must be a cluster's state, with a membership that can be.
fn unfit_snapshot(message: &Message) -> Option<String> {
    let snapshot = message.get_snapshot();
    let meta = snapshot.get_metadata();
    if !can_be(meta.get_conf_state()) || meta.index == 0 || meta.term == 0 {
        return Some(format!("has a snapshot for voters {:?}", meta.get_conf_state().voters));
    }
    let state = serde_json::from_slice::<ClusterState>(&snapshot.data);
    state.err().map(|error| format!("has a snapshot that is no cluster's state: {error}"))
}

#[cfg(test)]
mod tests;
